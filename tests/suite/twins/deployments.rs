//! Each scenario of deployments.txt runs on manifests where its English is true, and on some where
//! it is false or true of nothing.

use crate::executable;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::Value;
use std::fs;

/// The YAML for a call such as `route(redis ; 6379)`.
fn part(call: &str) -> String {
    let (name, arguments) =
        call.strip_suffix(')').and_then(|call| call.split_once('(')).expect("a call");
    let mut parts = include_str!("deployment_parts.yaml").split("--- # ");
    let part = parts.find(|part| part.starts_with(&format!("{name}:"))).expect("a known part");

    let mut yaml = format!("# {part}");
    let mut arguments = arguments.split(" ;").map(str::trim);
    for number in 1..=4 {
        yaml = yaml.replace(&format!("${number}"), arguments.next().unwrap_or_default());
    }
    yaml
}

/// The guarantee in the report.
fn verify(steps: &str, parts: &str) -> Value {
    let folder = tempfile::tempdir().expect("a folder");
    let manifests = parts.split(" + ").map(part).collect::<Vec<_>>().join("---\n");
    let feature =
        format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{}\n", steps.replace(" / ", "\n"));
    let config = "systems: {own: {features: own.feature, manifests: all.yaml}}".to_owned();
    for (name, text) in
        [("all.yaml", manifests), ("own.feature", feature), ("redis-conformance.yaml", config)]
    {
        fs::write(folder.path().join(name), text).expect("written");
    }

    let mut program = executable::command();
    program
        .args(["verify", "own", "--guarantee", "A-1", "--format", "json"])
        .env("REDIS_CONFORMANCE_WITHOUT_REGISTRY", "1");
    if steps.contains("its applications run") {
        program.arg("--run-applications");
    }
    let report = program.current_dir(&folder).finish().json();
    report["guarantees"][0].clone()
}

fn verdict(guarantee: &Value) -> &str {
    match guarantee["standing"].as_str().unwrap_or_default() {
        "holds" if guarantee["scenarios"][0]["qualifiers"][0].is_null() => "plain",
        "holds" => "remark",
        other => other,
    }
}

fn run_group(group: &str) {
    let mut steps = None;
    let mut tried = 0;
    let mut wrong = Vec::new();
    for (line, text) in (1..).zip(include_str!("deployments.txt").lines()) {
        if !text.starts_with(' ') {
            steps = text.strip_prefix(&format!("{group}: "));
            continue;
        }
        let Some(steps) = steps else { continue };
        let [expected, words, parts] = text.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            panic!("line {line}")
        };

        let guarantee = verify(steps, parts);
        if verdict(&guarantee) != expected || !guarantee.to_string().contains(words) {
            wrong.push(format!(
                "deployments.txt:{line}: expected {expected} and {words:?}: {guarantee}"
            ));
        }
        tried += 1;
    }
    assert!(tried > 0 && wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_check_of_the_files_holds_only_where_its_english_is_true() {
    run_group("files");
}

#[test]
fn an_alert_waits_for_the_interval_of_its_group() {
    run_group("alerts");
}

#[test]
fn a_loss_of_a_teams_own_keys_says_that_a_snapshot_would_keep_older_ones() {
    run_group("losses");
}

#[rstest]
#[ignore = "slow: starts a deployment for each line"]
fn a_check_of_a_run_holds_only_where_its_english_is_true(
    #[values("access", "placement", "replicas", "nothing", "jobs", "tls", "memory")] group: &str,
) {
    run_group(group);
}

#[rstest]
#[ignore = "slow: injects a fault for each line, and waits in real time"]
fn a_check_after_a_fault_holds_only_where_its_english_is_true(
    #[values(
        "later",
        "listeners",
        "clocks",
        "probes",
        "budgets",
        "partitions",
        "storage",
        "rollouts",
        "failovers",
        "volumes",
        "applications",
        "sentinels",
        "restarts",
        "quorums"
    )]
    group: &str,
) {
    run_group(group);
}
