//! The events at a limit, on small data sets. `crates/rules/src/recorded.rs` has the cases that take long.

use crate::{alone, executable};
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::{Value, json};
use std::fs;

const CONTROL: &str = include_str!("../../fixtures/survival/control-single/redis.yaml");
const PROBE: &str = "          readinessProbe:";

/// The exit code and the report for the control with these replacements.
fn verify(changes: &[(&str, &str)], arguments: &str) -> (Option<i32>, Value) {
    let _alone = alone();
    let folder = tempfile::tempdir().expect("a folder");
    let manifests =
        changes.iter().fold(CONTROL.to_owned(), |text, (from, to)| text.replace(from, to));
    fs::write(folder.path().join("redis.yaml"), manifests).expect("written");
    let mut program = executable::command();
    let output = program
        .args(["verify", "redis.yaml", "--format", "json"])
        .args(arguments.split(' '))
        .current_dir(folder.path())
        .finish();
    (output.code, serde_json::from_str(&output.stdout).unwrap_or_default())
}

/// Severity, basis and id of each finding.
fn findings(report: &Value) -> Vec<String> {
    let words = |finding: &Value| {
        ["severity", "basis", "id"].map(|key| finding[key].as_str().unwrap_or_default()).join(" ")
    };
    report["findings"].as_array().into_iter().flatten().map(words).collect()
}

#[test]
#[ignore = "slow: fills the memory"]
fn a_healthy_redis_keeps_every_write_and_each_fault_is_proven() {
    let (exit, report) = verify(
        &[("64mb", "16mb")],
        "--event power-cut,memory-full,disk-full,restart-at-capacity --require power-cut",
    );
    assert_eq!((exit, findings(&report)), (Some(0), Vec::new()), "{report:#}");
    let results = &report["survival"][0]["results"];
    let measured = |event: &str, field: &str| &results[event]["capacity"][field];
    assert!(
        results.as_object().expect("results").values().all(|result| result["fate"] == "keeps"),
        "{results:#}"
    );
    assert_eq!(
        json!([measured("memory-full", "when_full"), measured("disk-full", "when_full")]),
        json!(["refuses", "ends"])
    );
    for (event, field) in [
        ("power-cut", "dropped_bytes"),
        ("memory-full", "peak_memory_bytes"),
        ("disk-full", "peak_disk_bytes"),
        ("restart-at-capacity", "save_cpu_ms"),
        ("restart-at-capacity", "load_cpu_ms"),
    ] {
        assert!(measured(event, field).is_u64(), "{event} {field}: {results:#}");
    }
}

#[rstest]
#[case::never_synced(&[("\"always\"", "\"no\"")], "--event power-cut --require power-cut", 1, "warning observed appendfsync-no")]
#[case::synced_each_second(&[("\"always\"", "everysec")], "--event power-cut --require power-cut", 1, "warning observed appendfsync-everysec")]
#[ignore = "slow: fills the memory"]
#[case::no_headroom(&[("256Mi", "48Mi")], "--event memory-full", 1, "error observed out-of-memory")]
#[ignore = "slow: fills the memory"]
#[case::evicts(&[("- \"64mb\"", "- 8mb\n            - --maxmemory-policy allkeys-lfu")], "--event memory-full --all-findings", 0, "warning observed eviction-drops-data")]
#[ignore = "slow: fills a volume"]
#[case::no_room_for_the_rewrite(&[("64mb", "16mb"), ("10Gi", "16Mi")], "--event disk-full", 1, "error observed claim-too-small")]
#[ignore = "slow: fills a volume"]
#[case::sample_of_a_claim(&[("64mb", "64gb"), ("256Mi", "128Gi")], "--event disk-full --data-budget 80MiB", 1, "error predicted claim-too-small")]
#[ignore = "slow: fills the memory"]
#[case::sample_of_memory(&[("64mb", "64gb"), ("256Mi", "64Gi")], "--event memory-full --data-budget 48MiB", 1, "error predicted out-of-memory")]
#[ignore = "slow: fills a volume"]
#[case::strict_liveness(
    &[("64mb", "8mb"), ("\"always\"", "everysec"), (PROBE, "          livenessProbe:"), ("      containers:", "      terminationGracePeriodSeconds: 2\n      containers:")],
    "--event disk-full",
    0,
    "warning observed probe-kills-on-full-volume"
)]
#[case::too_small_a_budget(&[], "--event memory-full --data-budget 1MiB", 4, "untested observed not-tested")]
fn each_limit_has_its_finding(
    #[case] changes: &[(&str, &str)],
    #[case] arguments: &str,
    #[case] code: i32,
    #[case] finding: &str,
) {
    let (exit, report) = verify(changes, arguments);
    let mut found = findings(&report);
    // Another event's rule may predict the same fault.
    found.retain(|other| !other.starts_with("warning predicted"));
    assert_eq!((exit, found), (Some(code), vec![finding.to_owned()]), "{report:#}");
}

#[test]
#[ignore = "slow: one more power cut"]
fn a_power_cut_with_no_write_to_lose_gives_no_verdict() {
    let await_clients = "until [ 0$(redis-cli dbsize) -gt 165 ]; do sleep 0.1; done";
    let refuse_writes = format!(
        "({await_clients}; mkdir /data/once && redis-cli config set min-replicas-to-write 1) >/dev/null 2>&1 &"
    );
    let hook = format!(
        "          lifecycle: {{postStart: {{exec: {{command: [sh, -c, '{refuse_writes}']}}}}}}\n{PROBE}"
    );
    let (exit, report) = verify(
        &[("\"always\"", "everysec"), (PROBE, &hook)],
        "--event power-cut --require power-cut",
    );
    assert!(
        exit == Some(3) && report.to_string().contains("no write after its last sync"),
        "{report:#}"
    );
}

#[test]
#[ignore = "slow: runs every default event"]
fn a_default_run_names_the_events_that_it_left_out_and_predicts_them() {
    let (exit, report) = verify(&[("256Mi", "64Mi")], "--no-config-limits");
    assert_eq!(
        (exit, findings(&report)),
        (Some(0), vec!["warning predicted out-of-memory".to_owned()]),
        "{report:#}"
    );
    assert_eq!(
        report["not_run"],
        json!(["power-cut", "memory-full", "disk-full", "restart-at-capacity"])
    );
}

#[rstest]
#[case("--data-size 1GiB")]
#[case("--event restart-at-capacity --data-size much")]
#[case("--event default --require power-cut")]
fn a_flag_that_would_have_no_effect_is_a_usage_error(#[case] arguments: &str) {
    assert_eq!(verify(&[], arguments).0, Some(2));
}
