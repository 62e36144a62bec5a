//! `--run-applications` with real queue libraries, and with applications that cannot be tested.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const LIBRARIES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/worker-libraries");
/// Scripts of workers: one that tries for ever, and one that ends with its first connection.
const LOOPS: &str = "while :; do redis-cli -u $$REDIS_URL blpop jobs 0; sleep 1; done";
const ONCE: &str =
    "until redis-cli -u $$REDIS_URL ping; do sleep 1; done; redis-cli -u $$REDIS_URL blpop jobs 0";

fn run(folder: &Path, arguments: &[&str]) -> Finished {
    let answer = executable::command().args(arguments).current_dir(folder).finish();
    println!("{}", answer.output);
    answer.on_one_line()
}

fn read(path: PathBuf) -> Value {
    serde_json::from_slice(&fs::read(path).expect("a file")).expect("JSON")
}

/// Whether the worker did one of the last jobs that went to the new Redis, by its own log.
fn did_a_job(evidence: &Path, name: &str) -> bool {
    let logs = fs::read_dir(evidence.join("logs"))
        .expect("logs")
        .map(|entry| entry.expect("an entry").path());
    let own = logs
        .filter(|path| path.file_name().is_some_and(|file| file.to_string_lossy().contains(name)));
    let log: String = own.map(|path| fs::read_to_string(path).expect("a log")).collect();
    let sent: Vec<&str> = log.lines().filter_map(|line| line.strip_prefix("sent ")).collect();
    let last: Vec<_> = sent.iter().rev().take(3).filter(|job| job[..8] != sent[0][..8]).collect();
    assert!(!last.is_empty(), "{name} sent no job after the fault:\n{log}");
    last.iter().any(|job| log.contains(&format!("done {job}\n")))
}

/// `UPDATE=1` records the first trial for the tests of the check.
#[rstest]
#[case::down(
    "libraries",
    "pod-deleted",
    "bullmq-old celery-old node-redis-gives-up stream-once subscriber-plain"
)]
#[case::empty("libraries", "container-killed", "stream-once subscriber-plain")]
#[case::half_open("libraries", "node-lost", "subscriber-handler")]
#[case::failover("sentinel", "failover", "asks-once")]
#[ignore = "slow: installs and runs real queue libraries"]
fn each_verdict_agrees_with_a_real_job(
    #[case] set: &str,
    #[case] event: &str,
    #[case] always_stuck: &str,
    #[values(1, 2, 3, 4, 5)] trial: u8,
) {
    assert!(
        Command::new(format!("{ROOT}/ci/worker-libraries"))
            .arg(LIBRARIES)
            .status()
            .expect("it starts")
            .success()
    );
    let folder = tempfile::tempdir().expect("a folder");
    let config = json!({"images": {"registry.example/workers:1": format!("{LIBRARIES}/run")}, "run-applications": true});
    fs::write(folder.path().join("redis-conformance.yaml"), config.to_string()).expect("written");
    let manifests = format!("{ROOT}/fixtures/workers/{set}");
    let code = run(
        folder.path(),
        &[
            "verify",
            &manifests,
            "--event",
            event,
            "--guarantee=GEN-21",
            "--report=json=report.json",
        ],
    )
    .code;
    let report = read(folder.path().join("report.json"));
    let scenario = &report["guarantees"][0]["scenarios"][0];
    assert_eq!(code, Some(1));
    let (evidence, mut jobs) =
        (folder.path().join(scenario["evidence"].as_str().expect("a folder")), BTreeMap::new());
    for worker in scenario["survival"]["workers"].as_array().expect("workers") {
        let name = worker["workload"]
            .as_str()
            .and_then(|workload| workload.rsplit('/').next())
            .expect("a name");
        jobs.insert(name, did_a_job(&evidence, name));
        assert_eq!(
            worker["result"],
            if jobs[name] { "listens-again" } else { "never-listens-again" },
            "{worker}"
        );
    }
    let stuck: BTreeSet<&str> = jobs.keys().copied().filter(|name| !jobs[name]).collect();
    println!("{event}: all {} verdicts agree; stuck: {stuck:?}", jobs.len());
    assert!(
        always_stuck.split(' ').all(|name| stuck.contains(name)) && stuck.len() < jobs.len(),
        "{stuck:?}"
    );
    if trial == 1 && env::var_os("UPDATE").is_some() {
        let recording = json!([jobs, read(evidence.join("observation.json"))["listening"]]);
        fs::write(
            format!("{ROOT}/fixtures/workers/observations/{event}.json"),
            recording.to_string(),
        )
        .expect("written");
    }
}

fn service(script: &str) -> Value {
    json!({"image": "busybox", "restart": "always", "command": ["sh", "-c", script], "environment": {"REDIS_URL": "redis://redis:6379"}})
}

fn changed(mut service: Value, field: &str, value: Value) -> Value {
    service[field] = value;
    service
}

fn write_project(folder: &Path, options: &str, mut services: Value) {
    let command = format!("redis-server --appendonly yes {options}");
    services["redis"] = json!({"image": "redis:7", "restart": "always", "command": command, "volumes": ["data:/data"]});
    fs::write(
        folder.join("compose.yaml"),
        format!("services: {services:#}\nvolumes: {{data: }}\n").replace("\n}", "\n }"),
    )
    .expect("written");
}

fn project(options: &str, services: Value) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    write_project(folder.path(), options, services);
    folder
}

fn verify(options: &str, services: Value, code: i32, expected: &[&str]) -> String {
    let Finished { code: exit, output: text, .. } = run(
        project(options, services).path(),
        &["verify", "--run-applications", ".", "--event", "pod-deleted"],
    );
    for part in expected.iter().chain(&["keeps all 300 writes"]) {
        assert!(text.contains(part), "{part:?} is missing");
    }
    assert_eq!(exit, Some(code));
    text
}

#[test]
fn without_an_image_or_client_list_nothing_is_guessed() {
    let services = json!({
        "private": changed(service("work"), "image", json!("registry.example/worker:1")),
        "built": {"build": ".", "depends_on": ["redis"]},
        "worker": service(LOOPS),
    });
    let expected = [
        "private not tested: the image",
        "built not tested: the image",
        "docker compose build built",
        "worker not tested: Redis refuses CLIENT LIST",
    ];
    verify("--user default on nopass ~* +@all -client", services, 4, &expected);
}

#[rstest]
#[case::never_by_default(&[], 0, "no acknowledged write is lost")]
#[case::a_wrong_name(&["--run-applications=wroker"], 4, "no application wroker")]
#[cfg_attr(feature = "kind", case::in_an_open_network(&["--run-applications", "--target=kind", "--allow-network"], 2, "name the workloads"))]
fn applications_run_only_as_asked(
    #[case] arguments: &[&str],
    #[case] code: i32,
    #[case] expected: &str,
) {
    let folder = project("", json!({"worker": service(LOOPS)}));
    let Finished { code: exit, output: text, .. } =
        run(folder.path(), &[&["verify", ".", "--event", "pod-deleted"], arguments].concat());
    assert!(exit == Some(code) && text.contains(expected) && !text.contains("listen"));
}

#[test]
#[ignore = "slow: waits for applications that never listen"]
fn one_that_crashes_polls_or_is_behind_a_proxy_is_not_tested() {
    let leaks = "A=sword; B=fish; echo cannot reach postgres://shop:$$A$$B@db/shop; echo password=$$B$$A; exit 3";
    let config = r"listen redis\n bind :6379\n server redis redis:6379\n";
    let services = json!({
        "crashes": service(leaks),
        "polls": service("redis-cli -u $$REDIS_URL -r -1 -i 1 lpop jobs"),
        "hidden": changed(service(&LOOPS.replace("-u $$REDIS_URL", "-h relay")), "depends_on", json!(["relay"])),
        "relay": {"image": "busybox", "expose": [6379], "command": ["sh", "-c", format!("printf '{config}' >/tmp/a; exec haproxy -f /tmp/a")]},
    });
    let folder = project("", services);
    let Finished { code, output: text, .. } = run(
        folder.path(),
        &["verify", ".", "--run-applications=crashes,polls,hidden", "--event", "pod-deleted"],
    );
    for part in [
        "crashes not tested: it does not start",
        "its log: cannot reach",
        "polls not tested: it polls",
        "a proxy may hide",
        "keeps all",
    ] {
        assert!(text.contains(part), "{part:?} is missing");
    }
    assert!(code == Some(4) && !text.contains("swordfish") && !text.contains("fishsword"));
    let in_evidence = Command::new("grep")
        .args(["-rE", "swordfish|fishsword"])
        .arg(folder.path())
        .status()
        .expect("it starts");
    assert_eq!(in_evidence.code(), Some(1));
}

#[test]
#[ignore = "slow: waits for a back-off"]
fn a_restart_is_a_recovery_and_a_web_server_is_no_worker() {
    let services =
        json!({"worker": service(&format!("{ONCE}; exit 7")), "web": service("sleep 999")});
    verify(
        "",
        services,
        0,
        &["worker listens again after", "exited with code 7 and was restarted", "web not tested"],
    );
}

#[test]
#[ignore = "slow: keeps Redis away"]
fn a_service_without_a_restart_policy_stays_down() {
    verify(
        "",
        json!({"worker": changed(service(ONCE), "restart", json!("no"))}),
        1,
        &["worker NEVER LISTENS AGAIN", "restart: unless-stopped"],
    );
}

#[rstest]
#[case::a_stuck_image([true, true], "stuck", 1, "never listens again")]
#[case::a_change_cannot_turn_them_off([true, false], "stuck", 1, "never listens again")]
#[case::nor_on([false, true], "stuck", 4, "`run-applications` in the config file was not used")]
#[case::a_missing_image([true, true], "missing", 4, "not available")]
#[case::a_good_image([true, true], "better", 0, "nothing got worse")]
#[ignore = "slow: runs the worker before and after the change"]
fn gate_tests_the_new_image_of_a_worker(
    #[case] are_on: [bool; 2],
    #[case] tag: &str,
    #[case] code: i32,
    #[case] expected: &str,
) {
    let folder = tempfile::tempdir().expect("a folder");
    let shop = folder.path();
    for (name, script) in [("good", LOOPS), ("stuck", &format!("{ONCE}; sleep 999"))] {
        fs::write(shop.join(name), format!("#!/bin/sh\n{}\n", script.replace("$$", "$")))
            .expect("written");
    }
    for (is_on, tag) in are_on.into_iter().zip(["good", tag]) {
        let images =
            json!({"worker:good": "./good", "worker:better": "./good", "worker:stuck": "./stuck"});
        fs::write(
            shop.join("redis-conformance.yaml"),
            json!({"run-applications": is_on, "images": images}).to_string(),
        )
        .expect("written");
        write_project(
            shop,
            "",
            json!({"worker": {"image": format!("worker:{tag}"), "environment": service("")["environment"]}}),
        );
        let commit = "chmod +x good stuck && git init -q && git add . && git -c user.name=Shop -c user.email=shop@example.com commit -qm Change";
        Command::new("sh").args(["-c", commit]).current_dir(shop).succeeds();
    }
    run(shop, &["gate", "--base", "HEAD~", "--event", "pod-deleted"]).is(code, &[expected]);
}
