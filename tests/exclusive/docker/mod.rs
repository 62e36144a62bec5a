//! The lane in Docker: the same verdicts as on this machine, and nothing left behind, whatever ends
//! a run.
//!
//! Needs Docker and a static busybox. The image is made from the program under test and the
//! programs of this machine.

#[path = "../../support/built.rs"]
mod built;
mod compose;
mod fixture;
mod images;
#[path = "../../support/mcp.rs"]
mod mcp;
#[path = "../../support/workers.rs"]
mod workers;

use crate::{alone, documents, examples::try_page, executable, report};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use redis_conformance_testing::{Finish as _, Finished};
use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::{Command, Stdio},
    sync::{MutexGuard, Once},
    time::Duration,
};

const IMAGE: &str = concat!(
    "redis-conformance-node:",
    env!("CARGO_PKG_VERSION"),
    "-",
    env!("REDIS_CONFORMANCE_BUILD")
);
const LABEL: &str = "redis-conformance.io/node";

/// Takes the machine, since each test counts what is in Docker, and builds the image once.
fn ready() -> MutexGuard<'static, ()> {
    static BUILT: Once = Once::new();
    let alone = alone();
    BUILT.call_once_force(|_| {
        let answers = Command::new("docker").arg("info").output().is_ok_and(|output| output.status.success());
        assert!(answers, "`docker info` fails: run `sudo systemctl start docker`, or leave these tests out with `--skip in_docker_`");
        // Each build has an image of its own, and they would fill the disk. The first run builds
        // that of this one.
        for image in docker(&["image", "ls", "--format", "{{.Repository}}:{{.Tag}}", "redis-conformance-node:*"]).lines() {
            docker(&["image", "rm", "--force", image]);
        }
        let evidence = tempfile::tempdir().expect("a folder");
        program(&["verify", "k8s/mcp/base", "--target", "docker", "--event", "container-killed", "--evidence"]).arg(evidence.path()).succeeds();
    });
    alone
}

/// Makes the image from the programs of this machine, and loads it into Docker.
fn load(image: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let mut images = Command::new("ci/images");
    images.arg(folder.path()).arg(image).env("REDIS_CONFORMANCE", executable::PATH);
    let archive = images.current_dir(env!("CARGO_MANIFEST_DIR")).succeeds();
    docker(&["load", "--input", archive.trim()]);
}

fn docker(arguments: &[&str]) -> String {
    Command::new("docker").args(arguments).succeeds()
}

/// Our containers, and the volumes and networks that no container uses.
fn left() -> [String; 3] {
    let unused = "dangling=true";
    [
        docker(&["ps", "--all", "--quiet", "--filter", &format!("label={LABEL}")]),
        docker(&["volume", "ls", "--quiet", "--filter", unused]),
        docker(&["network", "ls", "--quiet", "--filter", unused]),
    ]
}

fn program(arguments: &[&str]) -> Command {
    let mut command = executable::command();
    command.args(arguments).current_dir(env!("CARGO_MANIFEST_DIR"));
    command
}

/// Waits for a condition that holds soon.
fn until(what: &str, holds: impl Fn() -> bool) {
    let looks = Until::within(Duration::from_secs(60)).every(Duration::from_millis(100));
    let look = || async { if holds() { Look::Ready(()) } else { Look::NotYet("not yet".into()) } };
    let met = looks.met(what, || async { Ok::<_, TimedOut>(look().await) });
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(met).expect("it holds in time");
}

/// Waits until a Redis runs in our container, and gives the container's id.
fn container_with_redis() -> String {
    let container =
        || docker(&["ps", "--quiet", "--filter", &format!("label={LABEL}")]).trim().to_owned();
    until("a Redis in the container", || {
        let id = container();
        !id.is_empty() && docker(&["top", &id]).contains("redis-server")
    });
    container()
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_the_documents_give_the_same_warnings_and_leave_nothing() {
    let _alone = ready();
    let before = left();
    documents::have_one_warning_on("docker");
    assert_eq!(left(), before, "something of ours stays in Docker");
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_the_verdicts_are_those_of_this_machine() {
    let _alone = ready();
    let before = left();
    for words in [&["k8s/mcp"][..], &["aikernel", "--tags", "@HA-4 and @killed"]] {
        let [here, there] = ["local", "docker"].map(|target| {
            let folder = tempfile::tempdir().expect("a folder");
            let (file, evidence) =
                (folder.path().join("report.json"), folder.path().join("evidence"));
            let mut run = program(&["verify"]);
            run.args(words)
                .args([
                    "--target",
                    target,
                    "--report",
                    &format!("json={}", file.display()),
                    "--evidence",
                ])
                .arg(&evidence);
            let answer = run.finish();
            let owner = |path: &Path| fs::metadata(path).expect("it came back").uid();
            assert_eq!(owner(&file), owner(folder.path()), "the report belongs to the user");
            let runs: Vec<_> = fs::read_dir(&evidence)
                .expect("evidence came back")
                .map(|entry| entry.expect("an entry").path())
                .collect();
            assert!(!runs.is_empty(), "no evidence came back: {}", answer.output);
            let report =
                serde_json::from_str(&fs::read_to_string(&file).expect("a report")).expect("JSON");
            let outcomes = report::outcomes(&report).into_iter();
            let outcomes: Vec<_> = outcomes
                .map(|(id, all)| {
                    (id, all.into_iter().map(|(outcome, _)| outcome).collect::<Vec<_>>())
                })
                .collect();
            (answer.code, outcomes)
        });
        assert!(!here.1.is_empty(), "{words:?} ran nothing");
        assert_eq!(here, there, "{words:?}: on this machine (left) and in Docker (right)");
    }
    assert_eq!(left(), before, "something of ours stays in Docker");
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_a_killed_or_interrupted_run_leaves_nothing() {
    let _alone = ready();
    let before = left();
    for (signal, code) in [("KILL", None), ("INT", Some(130))] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut run = program(&["verify", "aikernel", "--target", "docker", "--evidence"]);
        let mut run = run
            .arg(folder.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program starts");
        container_with_redis();
        Command::new("kill").args(["-s", signal, &run.id().to_string()]).succeeds();
        assert_eq!(run.wait().expect("it ends").code(), code);
        until("the container to be gone", || left() == before);
    }
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_manifests_come_by_standard_input() {
    let _alone = ready();
    let folder = tempfile::tempdir().expect("a folder");
    let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\nspec:\n  containers:\n  - {name: redis, image: 'redis:7-alpine'}\n";
    let file = folder.path().join("pod.yaml");
    fs::write(&file, pod).expect("written");
    let mut run = program(&[
        "verify",
        "-",
        "--event",
        "container-killed",
        "--target",
        "docker",
        "--evidence",
    ]);
    let answer = run.arg(folder.path()).stdin(fs::File::open(&file).expect("a file")).finish();
    answer.is(0, &["container killed"]);
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_a_container_that_ends_during_the_run_gives_no_verdict() {
    let _alone = ready();
    let before = left();
    let folder = tempfile::tempdir().expect("a folder");
    let mut run = program(&["verify", "aikernel", "--target", "docker", "--evidence"]);
    let run = run
        .arg(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program starts");
    docker(&["kill", &container_with_redis()]);
    Finished::of(run).is(3, &["the container ended before the run did"]);
    until("the container to be gone", || left() == before);
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_clean_removes_a_container_that_no_run_holds() {
    let _alone = ready();
    let id = docker(&["create", "--label", LABEL, IMAGE]);
    until("clean to remove it", || program(&["clean"]).succeeds().contains(&id[..12]));
    assert_eq!(left()[0], "");
}

#[test]
fn a_docker_that_is_not_there_is_named_with_the_remedy() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent_host = format!("tcp://{}", silent.local_addr().expect("an address"));
    for (host, remedy) in [
        (silent_host.as_str(), "deadline has elapsed"),
        ("unix:///nowhere/docker.sock", "unset it"),
        ("tcp://127.0.0.1:1", "unset it"),
        ("nonsense", "unset it"),
    ] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut run = program(&["verify", "k8s/mcp", "--target", "docker", "--evidence"]);
        let output = run.arg(folder.path()).env("DOCKER_HOST", host).finish();
        output.is(3, &[]);
        let words = &output.stderr;
        assert!(
            words.contains(&format!("Docker does not answer at {host}")) && words.contains(remedy),
            "{words}"
        );
    }
}

#[test]
#[ignore = "slow: needs Docker"]
fn in_docker_a_stuck_worker_is_found() {
    let (_alone, evidence) = (ready(), tempfile::tempdir().expect("a folder"));
    let output = program(&["verify", "--target=docker", "--evidence"])
        .arg(evidence.path())
        .args(workers::ARGUMENTS)
        .finish();
    workers::are_told_apart(&output);
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_the_example_of_the_manual_runs() {
    let _alone = ready();
    let folder = tempfile::tempdir().expect("a folder");
    let wrong = try_page(Path::new("docs/targets/docker.md"), folder.path(), None);
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
