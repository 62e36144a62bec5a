//! What `gate` need not run, and how it reads manifests that build only as a repaired copy.

use super::{CLAIM, Files, between, command, forgetful, gate, history};
use crate::trace::Trace;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::{Value, json};
use std::fs;

const BUILDS: &str = "resources: [r.yaml, login.yaml]\n";
const DEFINES_TWICE: &str = "resources: [r.yaml, login.yaml]
secretGenerator: [{name: login, literals: [password=placeholder]}]
generatorOptions: {disableNameSuffixHash: true}
";
const LOGIN: &str = "{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: placeholder}}\n";

/// The report of a gate that has no cached verdicts.
fn report(before: &str, after: &str, arguments: &[&str]) -> Value {
    let shop = history(&[("a/r.yaml", before)], &[("a/r.yaml", after)]);
    let cache = tempfile::tempdir().expect("a folder");
    let arguments = [&["--base", "main", "--format", "json"], arguments].concat();
    command(shop.path(), &arguments).env("XDG_CACHE_HOME", cache.path()).finish().json()
}

#[test]
fn the_base_runs_only_where_the_change_is_not_clean() {
    let harmless = CLAIM.replace("'yes'", "'yes', --hz, '20'");
    let report = report(CLAIM, &harmless, &["--event", "pod-deleted", "--event", "node-drained"]);
    let skipped = json!([
        {"system": "a", "reason": "change-is-clean", "guarantees": [], "events": ["pod-deleted"]}
    ]);
    assert_eq!(report["skipped_runs"], skipped, "{report:#}");
    let before = [0, 1].map(|index| &report["changes"][index]["before"]);
    assert_eq!(before, [&Value::Null, &json!("waits")], "{report:#}");
    assert_eq!(report["exit"]["code"], 0, "{report:#}");
}

#[test]
fn a_pod_annotation_gets_only_the_upgrade() {
    let annotated = CLAIM.replace("{labels:", "{annotations: {team: shop}, labels:");
    let report = report(CLAIM, &annotated, &[]);
    assert_eq!(report["skipped_runs"][0]["reason"], "sides-are-equal", "{report:#}");
    assert_eq!(report["changes"].as_array().map(Vec::len), Some(1), "{report:#}");
    assert_eq!(report["exit"]["code"], 0, "{report:#}");
}

#[rstest]
#[case::an_annotation("{labels:", "{annotations: {team: shop}, labels:", Value::Null)]
#[case::a_label("{labels: {", "{labels: {team: shop, ", json!({"lost": 0}))]
fn only_an_edit_that_the_target_carries_out_is_rolled_back(
    #[case] from: &str,
    #[case] to: &str,
    #[case] rollback: Value,
) {
    let shop = history(&[("old/r.yaml", CLAIM)], &[("new/r.yaml", &CLAIM.replace(from, to))]);
    let mut verify = crate::executable::command();
    verify.args("verify new --from old --event upgrade --format json".split(' '));
    let report = verify.current_dir(shop.path()).finish().json();
    let result = &report["survival"][0]["results"]["upgrade"];
    assert_eq!([&result["fate"], &result["rollback"]], [&json!("keeps"), &rollback], "{report:#}");
}

#[test]
#[ignore = "slow: a failover that does not happen"]
fn with_fail_fast_an_event_that_confirms_a_new_error_ends_the_gate() {
    let file =
        concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/survival/control-sentinel/redis.yaml");
    let sound = fs::read_to_string(file).expect("a fixture");
    let unreachable = sound.replace("$lead 6379 2", "$lead 6379 4");
    let shop = history(&[("a/r.yaml", &sound)], &[("a/r.yaml", &unreachable)]);
    let answer = gate(shop.path(), &["--base", "main", "--fail-fast", "--event", "failover"]);
    answer.is(1, &["sentinel-quorum-unreachable", "Not run, because of --fail-fast"]);
    assert!(!answer.output.contains("repeating"), "{}", answer.output);
}

#[rstest]
#[case::a_harmful_edit(DEFINES_TWICE, DEFINES_TWICE, true, 1, "a repaired copy was compared")]
#[case::the_repair(DEFINES_TWICE, BUILDS, false, 0, "nothing")]
#[case::a_repair_with_harm(DEFINES_TWICE, BUILDS, true, 1, "LOSES writes")]
#[case::a_new_build_error(BUILDS, DEFINES_TWICE, false, 1, "login")]
fn both_sides_are_read_from_a_repaired_copy(
    #[case] before: &str,
    #[case] after: &str,
    #[case] is_harmful: bool,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let redis = if is_harmful { forgetful() } else { CLAIM.to_owned() };
    let base: Files<'_> =
        &[("k/kustomization.yaml", before), ("k/r.yaml", CLAIM), ("k/login.yaml", LOGIN)];
    between(base, &[("k/kustomization.yaml", after), ("k/r.yaml", &redis)], &[]).is(exit, &[words]);
}

#[test]
fn a_build_error_in_place_of_another_is_new() {
    let secrets = format!("{LOGIN}---\n{}", LOGIN.replace("login", "queue"));
    let base: Files<'_> =
        &[("k/kustomization.yaml", DEFINES_TWICE), ("k/r.yaml", CLAIM), ("k/login.yaml", &secrets)];
    let swapped = DEFINES_TWICE.replace("name: login", "name: queue");
    between(base, &[("k/kustomization.yaml", &swapped)], &[]).is(1, &["queue"]);
}

#[test]
fn a_new_folder_that_builds_only_as_a_repaired_copy_fails() {
    let files =
        [("k/kustomization.yaml", DEFINES_TWICE), ("k/r.yaml", CLAIM), ("k/login.yaml", LOGIN)];
    between(&[], &files, &[]).is(1, &["login"]);
}

#[rstest]
#[case::a_copy(false, 1)]
#[case::a_move(true, 0)]
fn an_old_build_error_in_a_new_folder(#[case] is_moved: bool, #[case] exit: i32) {
    let base: Files<'_> =
        &[("k/kustomization.yaml", DEFINES_TWICE), ("k/r.yaml", CLAIM), ("k/login.yaml", LOGIN)];
    let mut change =
        vec![("n/kustomization.yaml", DEFINES_TWICE), ("n/r.yaml", CLAIM), ("n/login.yaml", LOGIN)];
    if is_moved {
        change.extend(base.iter().map(|(file, _text)| (*file, "")));
    }
    between(base, &change, &[]).is(exit, &[]);
}

#[rstest]
#[case::by_its_run("late\n", false)]
#[case::and_after_all_other_runs("late\nlate\n", true)]
fn a_late_scenario_is_repeated(#[case] delays: &str, #[case] is_repeated_by_gate: bool) {
    let folder = tempfile::tempdir().expect("a folder");
    let once = folder.path().join("once");
    let mut late_attempts = Trace::at(&once);
    late_attempts.write(delays);
    let feature = format!(
        r#"Feature: Jobs
@JOB-1
Rule: It answers
Scenario: once
Given Redis runs
And clients keep writing keys
When the document's procedure is run
"""
if read -r -t 0.2 <{once:?}; then
  kubectl exec jobs-0 -- redis-cli CLIENT PAUSE 5000
  kubectl exec jobs-0 -- redis-cli PING
fi
"""
Then the outage lasts at most 3 seconds
"#
    );
    let before = [
        ("redis-conformance.yaml", "systems: {depot: {features: depot.feature, manifests: a}}"),
        ("depot.feature", &feature),
        ("a/r.yaml", CLAIM),
    ];
    let harmless = CLAIM.replace("'yes'", "'yes', --hz, '20'");
    let shop = history(&before, &[("a/r.yaml", &harmless)]);
    let report =
        gate(shop.path(), &["--base", "main", "--guarantee", "JOB-1", "--format", "json"]).json();
    assert_eq!(late_attempts.read(), "", "an attempt was not delayed");
    assert_eq!(report["exit"]["code"], 0, "{report:#}");
    assert_eq!(report.to_string().contains("a race decides it"), is_repeated_by_gate, "{report:#}");
}

#[rstest]
#[case::equal("limits: {dev: {max-outage: 9m}, prod: {max-outage: 9m}}", "prod")]
#[case::of_one_overlay("limits: {prod: {max-outage: 9m}}", "k")]
fn overlays_share_a_run_only_under_the_same_limits(#[case] config: &str, #[case] follower: &str) {
    let base: Files<'_> = &[
        ("redis-conformance.yaml", config),
        ("k/kustomization.yaml", "resources: [r.yaml]\n"),
        ("k/r.yaml", CLAIM),
        ("dev/kustomization.yaml", "resources: [../k]\nnamespace: staging\n"),
        ("prod/kustomization.yaml", "resources: [../k]\nnamespace: production\n"),
    ];
    let harmless = CLAIM.replace("'yes'", "'yes', --hz, '20'");
    let report = between(base, &[("k/r.yaml", &harmless)], &["--format", "json"]).json();
    let shared = json!([{"system": "dev", "shared_by": [follower]}]);
    assert_eq!(report["shared_runs"], shared, "{report:#}");
}
