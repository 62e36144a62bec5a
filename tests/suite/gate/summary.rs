//! "What changed for Redis" shows each edit once, as its author made it.

use super::{CLAIM, Files, between, gate, history};
use redis_conformance_testing::Finished;
use rstest::rstest;

const BASE: &str = "resources: [r.yaml]
configMapGenerator: [{name: config, files: [r.conf], envs: [r.env]}]\nsecretGenerator: [{name: login, envs: [login.env]}]\n";
const OVERLAY: &str = "resources: [../base]\nnamespace: one\n";
const FORGETS: &str = "appendonly no\nsave \"\"\n";

fn with_overlays(after: Files<'_>) -> Finished {
    let start = "/c/r.conf], envFrom: [{secretRef: {name: login}}], volumeMounts: [{name: c, mountPath: /c}, ";
    let redis = CLAIM.replace("--appendonly, 'yes'], volumeMounts: [", start);
    let redis = redis.replace(
        "      containers:",
        "      volumes: [{name: c, configMap: {name: config}}]\n      containers:",
    );
    let before = [
        ("k/base/kustomization.yaml", BASE),
        ("k/base/r.yaml", &redis),
        ("k/base/r.conf", "appendonly yes\nsave \"\"\n"),
        ("k/base/r.env", "QUORUM=2\n"),
        ("k/base/login.env", "WORD=Dummy-first-7\n"),
        ("k/one/kustomization.yaml", OVERLAY),
        ("k/two/kustomization.yaml", &OVERLAY.replace("one", "two")),
    ];
    between(&before, after, &[])
}

#[track_caller]
fn expect_only_line(Finished { output: report, .. }: &Finished, words: &str) {
    let section = report.lines().skip_while(|line| *line != "What changed for Redis").skip(1);
    let lines: Vec<&str> = section.take_while(|line| !line.is_empty()).collect();
    assert!(lines.len() == 1 && lines[0].contains(words) && !report.contains("Dummy-"), "{report}");
}

#[rstest]
#[case("k/base/r.env", "QUORUM=3\n", "two/config: QUORUM: 2 → 3 (k/base/r.env; in ")]
#[case(
    "k/base/r.env",
    "QUORUM=https://example.org/Dummy-hook\n",
    "two/config: QUORUM differs (k/base/r.env; in "
)]
#[case("k/base/r.conf", FORGETS, "two/config: r.conf: appendonly yes → no (k/base/r.conf; in ")]
#[case(
    "k/base/login.env",
    "WORD=Dummy-other-8\n",
    "two/login: WORD differs (k/base/login.env; in "
)]
fn an_edit_of_a_generated_object_is_one_line_for_all_overlays(
    #[case] file: &str,
    #[case] text: &str,
    #[case] words: &str,
) {
    expect_only_line(&with_overlays(&[(file, text)]), words);
}

#[rstest]
#[case::merged(
    "configMapGenerator: [{name: config, behavior: merge, files: [r.conf]}]",
    "k/one/r.conf",
    FORGETS
)]
#[case::patched(
    "patches: [{path: p.yaml}]",
    "k/one/p.yaml",
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: config}\ndata:\n  r.conf: |\n    appendonly no\n    save \"\"\n"
)]
fn the_file_of_an_overlay_is_blamed_and_not_that_of_the_base(
    #[case] field: &str,
    #[case] file: &str,
    #[case] text: &str,
) {
    let answer = with_overlays(&[
        ("k/one/kustomization.yaml", &format!("{OVERLAY}{field}\n")),
        (file, text),
    ]);
    expect_only_line(&answer, &format!("appendonly yes → no ({file}; in k/one)"));
    answer.is(1, &[&format!("{file}:")]);
    assert!(!answer.output.contains("base/r.conf"), "{}", answer.output);
}

#[test]
fn a_system_shows_the_edit_of_an_object_that_redis_does_not_need() {
    let alert = "apiVersion: monitoring.coreos.com/v1\nkind: PrometheusRule\nmetadata: {name: jobs}
spec: {groups: [{name: jobs, rules: [{alert: Down, expr: up == 0, for: 1m}]}]}\n";
    let feature = "Feature: Jobs\n@JOB-1\nRule: It runs\nScenario: one\nGiven Redis runs\nThen Redis is ready within 60 seconds\n";
    let config = "systems: {jobs: {manifests: a, features: f}}\n";
    let before = [
        ("a/r.yaml", CLAIM),
        ("a/m.yaml", alert),
        ("f/a.feature", feature),
        ("redis-conformance.yaml", config),
    ];
    let output = gate(
        history(&before, &[("a/m.yaml", &alert.replace("1m", "50m"))]).path(),
        &["--base", "main"],
    );
    expect_only_line(&output, "rules[Down].for: 1m → 50m (a/m.yaml; in jobs)");
}
