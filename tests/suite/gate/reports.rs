//! What the reports of `gate` hold, also after an error or with odd names.

use super::{CLAIM, between, forgetful, gate, history, quick};
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use serde_json::Value;
use std::{collections::BTreeSet, fs};

#[test]
fn an_error_replaces_an_older_comment() {
    let shop = history(&[("a/r.yaml", CLAIM)], &[("a/r.yaml", "redis: [\n")]);
    fs::write(shop.path().join("comment.md"), "nothing got worse").expect("written");
    gate(shop.path(), &quick(&["--report", "markdown=comment.md"])).is(3, &["a/r.yaml"]);
    let comment = fs::read_to_string(shop.path().join("comment.md")).expect("a comment");
    assert!(
        comment.starts_with("<!-- redis-conformance gate -->")
            && comment.contains("a/r.yaml")
            && !comment.contains("worse"),
        "{comment}"
    );
}

#[test]
fn a_red_gate_leaves_its_whole_report_in_the_evidence() {
    let shop = history(&[("a/r.yaml", CLAIM)], &[("a/r.yaml", &forgetful())]);
    // With both verdicts in the shared cache, the gate would start nothing and leave no evidence.
    let cache = tempfile::tempdir().expect("a folder");
    let mut command =
        super::command(shop.path(), &quick(&["--format", "json", "--evidence", "kept"]));
    let answer = command.env("XDG_CACHE_HOME", cache.path()).finish();
    for name in ["report.txt", "report.html"] {
        let mut printed = answer.output.lines().filter_map(|line| line.strip_prefix("report: "));
        let path = printed
            .find(|path| path.starts_with("kept/") && path.ends_with(name))
            .expect(&answer.output);
        let report = fs::read_to_string(shop.path().join(path)).expect("a report");
        assert!(report.contains("keeps all writes → LOSES writes"), "{report}");
        answer.is(1, &[&format!("/{name}")]);
    }
}

#[test]
fn a_gate_without_a_problem_leaves_no_report() {
    let shop = history(&[("a/r.yaml", CLAIM)], &[("README.md", "Shop\n")]);
    let Finished { code, output, .. } = gate(shop.path(), &quick(&[]));
    assert!(code == Some(0) && !output.contains("report.txt"), "{output}");
    assert!(!shop.path().join(".redis-conformance/evidence/latest/report.txt").exists());
}

#[test]
fn too_many_pods_are_refused_with_the_limit() {
    let many = CLAIM.replace("  serviceName", "  replicas: 5000\n  serviceName");
    between(&[], &[("a/r.yaml", &many)], &[])
        .is(4, &["asks for 5000 pods (a/r.yaml:5:3) and the limit is 30"]);
}

#[test]
fn aliases_that_multiply_are_refused_before_kustomize_reads_them() {
    let levels: Vec<String> = (1..12)
        .map(|level| {
            format!("  a{level}: &a{level} [{}]", vec![format!("*a{}", level - 1); 9].join(", "))
        })
        .collect();
    let bomb = format!("{CLAIM}extra:\n  a0: &a0 x\n{}\n", levels.join("\n"));
    let before = [("k/kustomization.yaml", "resources: [r.yaml]\n"), ("k/r.yaml", CLAIM)];
    let output = between(&before, &[("k/r.yaml", &bomb)], &[]);
    output.is(3, &["k/r.yaml"]);
    output.is(3, &["alias"]);
}

#[test]
fn findings_have_their_own_fingerprints_and_paths_from_the_top() {
    let two =
        |text: &str| ["redis-1", "redis-2"].map(|name| text.replace("jobs", name)).join("---\n");
    let shop = history(&[("svc/k/r.yaml", &two(CLAIM))], &[("svc/k/r.yaml", &two(&forgetful()))]);
    gate(
        &shop.path().join("svc"),
        &quick(&["./k", "--report", "gitlab=quality.json", "--report", "junit=junit.xml"]),
    )
    .is(1, &["LOSES writes"]);
    let read =
        |name: &str| fs::read_to_string(shop.path().join("svc").join(name)).expect("a report");
    let issues: Vec<Value> = serde_json::from_str(&read("quality.json")).expect("JSON");
    let all = |pointer: &str| {
        issues.iter().filter_map(|issue| issue.pointer(pointer)?.as_str()).collect::<BTreeSet<_>>()
    };
    assert!(issues.len() >= 2 && all("/fingerprint").len() == issues.len(), "{issues:#?}");
    assert_eq!(all("/location/path"), BTreeSet::from(["svc/k/r.yaml"]));
    let junit = read("junit.xml");
    assert!(
        junit
            .lines()
            .filter(|line| line.contains("<testsuite"))
            .map(|line| line.contains(" errors=\""))
            .eq([true; 2]),
        "{junit}"
    );
}

#[rstest]
#[case::a_command_of_the_runner("::warning::x", "text", "\n::warning::")]
#[case::an_older_command_of_the_runner("##[warning]x", "text", "##[warning]")]
#[case::a_link("www.example.com", "markdown", "www.example")]
fn a_name_stays_text(#[case] folder: &str, #[case] format: &str, #[case] active: &str) {
    let answer = between(
        &[(&format!("{folder}/r.yaml"), "kind: Pod\nmetadata: {name: redis\n")],
        &[("README.md", "Shop\n")],
        &["--format", format],
    );
    answer.is(0, &["\u{2060}"]);
    assert!(!answer.output.replace("\n  ", "\n").contains(active), "{}", answer.output);
}

#[test]
fn the_command_to_try_it_repeats_every_option() {
    let shop = history(&[("a/r.yaml", CLAIM), ("v.yaml", "a: 1\n")], &[("a/r.yaml", &forgetful())]);
    gate(shop.path(), &quick(&["--values", "v.yaml", "--strict", "--format", "markdown"])).is(
        1,
        &["redis-conformance gate --base main --event container-killed --strict --values v.yaml"],
    );
}

#[rstest]
#[case::of_its_redis("Then the field \"/image\" of the Redis container is \"redis:7\"", "a/r.yaml")]
#[case::the_config_file_if_it_cannot_be_read("", "redis-conformance.yaml")]
fn the_annotation_of_a_system_names_a_file(#[case] check: &str, #[case] file: &str) {
    let config = "systems: {jobs: {features: jobs.feature, manifests: a}}\n";
    let rule = |id: u8| {
        format!("@JOB-{id}\nRule: It is read {id}\nScenario: it\nGiven the manifests\n{check}\n")
    };
    let [both, first] =
        [rule(1) + &rule(2), rule(1)].map(|rules| format!("Feature: Jobs\n{rules}"));
    let before =
        [("a/r.yaml", CLAIM), ("redis-conformance.yaml", config), ("jobs.feature", &*both)];

    let answer = between(&before, &[("jobs.feature", &first)], &["--format", "github"]);
    answer.is(4, &[&format!(" file={file},")]);
    assert!(!answer.output.contains("file=jobs,"), "{}", answer.output);
}

#[rstest]
#[case::only_an_old_loss("", "### ✅ Redis: nothing got worse\n")]
#[case::a_first_policy(
    "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p}, spec: {podSelector: {}, ingress: [{from: [{podSelector: {}}]}]}}\n",
    "### ⚠️ Redis: nothing got worse; new warning: The change closes a way to Redis\n"
)]
fn the_heading_names_only_what_the_change_brings(#[case] more: &str, #[case] heading: &str) {
    let before =
        super::layers::REDIS.replace("persistentVolumeClaim: {claimName: jobs}", "emptyDir: {}");
    let after = before.replace("'yes'", "'yes', --hz, '20'") + more;
    let shop = history(&[("a/r.yaml", &before)], &[("a/r.yaml", &after)]);
    gate(shop.path(), &["--base", "main", "--event", "upgrade", "--format", "markdown"])
        .is(0, &[heading]);
}

#[test]
fn a_setting_that_a_patch_drops_is_reported_at_the_patch() {
    let patch = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: jobs}\n\
        spec: {template: {spec: {containers: [{name: redis, args: [--hz, '20']}]}}}\n";
    let base = [
        ("k/kustomization.yaml", "resources: [r.yaml]\n"),
        ("k/r.yaml", CLAIM),
        ("prod/kustomization.yaml", "resources: [../k]\n"),
    ];
    let change = [
        ("prod/kustomization.yaml", "resources: [../k]\npatches: [{path: args.yaml}]\n"),
        ("prod/args.yaml", patch),
    ];
    let report = between(&base, &change, &["--format", "json"]).json();
    let first = &report["findings"][0];
    assert_eq!(first["id"], "snapshot-only", "{report:#}");
    assert_eq!(first["file"], "prod/args.yaml", "{report:#}");
}
