//! Changes that leave the objects of Redis as they are need no pod and no `accept`.

use super::{CLAIM, CONFIG, Files, between, forgetful, gate, git, history, layers::NOTHING, quick};
use redis_conformance_testing::Finished;
use rstest::rstest;

const KUSTOMIZATION: &str = "resources: [r.yaml]\n";
const OVERLAY: &str = "{namespace: work, resources: [../../base]}\n";
const OVERLAYS: [(&str, &str); 4] = [
    ("k/base/r.yaml", CLAIM),
    ("k/base/kustomization.yaml", KUSTOMIZATION),
    ("k/overlays/east/kustomization.yaml", OVERLAY),
    ("k/overlays/west/kustomization.yaml", OVERLAY),
];

#[track_caller]
fn expect_no_run(answer: &Finished) {
    answer.is(0, &[NOTHING]);
    assert!(!answer.output.contains("before and after the change"), "{}", answer.output);
}

#[rstest]
#[case::into_plain_files(&[("k/r.yaml", &*CLAIM.replace("{name: jobs}", "{name: jobs, namespace: work}"))])]
#[case::into_one_kustomization(&[("k/r.yaml", CLAIM), ("k/kustomization.yaml", "{namespace: work, resources: [r.yaml]}")])]
#[case::into_their_base(&[("k/base/r.yaml", CLAIM), ("k/base/kustomization.yaml", "{namespace: work, resources: [r.yaml]}")])]
fn overlays_are_flattened(#[case] flat: Files<'_>) {
    let removed = OVERLAYS.map(|(name, _)| (name, ""));
    between(&OVERLAYS, &[&removed, flat].concat(), &[]).is(0, &["conformant"]);
}

#[test]
fn a_kustomization_gives_way_to_its_folder() {
    let before = [("k/a/r.yaml", CLAIM), ("k/kustomization.yaml", "resources: [a/r.yaml]\n")];
    expect_no_run(&between(&before, &[("k/kustomization.yaml", "")], &[]));
}

#[rstest]
#[case::one_of_two(&[("k/overlays/east/kustomization.yaml", "")])]
#[case::with_their_namespace(&[("k/overlays/east/kustomization.yaml", ""), ("k/overlays/west/kustomization.yaml", "")])]
fn a_removed_overlay_is_gone(#[case] after: Files<'_>) {
    between(&OVERLAYS, after, &[]).is(4, &["no longer in the manifests"]);
}

#[test]
fn blank_lines_start_no_pod() {
    let redis = CLAIM
        .replace("--appendonly, 'yes'", "/c/r.conf")
        .replace("volumeMounts: [", "volumeMounts: [{name: c, mountPath: /c}, ")
        .replace(
            "      containers:",
            "      volumes: [{name: c, configMap: {name: jobs}}]\n      containers:",
        );
    let config = CONFIG.replace("'appendonly yes'", r#""appendonly yes\nhz 10\n""#);
    let spaced = [redis.replace('\n', "\n\n"), config.replace(r"\nhz", r"\n\nhz")];
    expect_no_run(&between(
        &[("a/r.yaml", &redis), ("a/c.yaml", &config)],
        &[("a/r.yaml", &spaced[0]), ("a/c.yaml", &spaced[1])],
        &[],
    ));
}

#[rstest]
#[case::unrelated("docs/theme", 0)]
#[case::in_a_folder_of_manifests("deploy/queue/theme", 4)]
#[case::named_by_a_kustomization("vendor/shared", 4)]
#[case::loaded_by_a_chart_at_the_top("charts/queue", 4)]
#[case::named_after_redis("vendor/redis-chart", 4)]
fn a_submodule_that_is_not_checked_out(#[case] path: &str, #[case] exit: i32) {
    let mut files = vec![("k/kustomization.yaml", "resources: [../vendor/shared]\n")];
    if path.starts_with("charts/") {
        files.push(("Chart.yaml", "{apiVersion: v2, name: shop, version: 1.0.0}\n"));
    }
    let shop = history(&files, &[]);
    let entry = format!("160000,{},{path}", "1".repeat(40));
    git(shop.path(), &["update-index", "--add", "--cacheinfo", &entry]);
    git(shop.path(), &["commit", "--quiet", "--message", "Add a submodule"]);
    gate(shop.path(), &quick(&[])).is(exit, &["is a submodule that is not here"]);
}

#[rstest]
#[case::its_section("for 10Gi", "for 20Gi", 4, "its promise changes with STORAGE.md")]
#[case::another_section("Ann", "Bob", 1, "worse than before: MCP-P1")]
fn a_built_in_guarantee_follows_its_document(
    #[case] old: &str,
    #[case] new: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let document = "# Redis Persistence Setup for MCP Servers\n## Redis PersistentVolumeClaim
### Size\nIt asks for 10Gi.\n## Authors\nAnn\n";
    let claim = "apiVersion: v1\nkind: PersistentVolumeClaim
metadata: {name: redis-data-pvc, namespace: mcp}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}\n";
    let config = "systems: {mcp: {manifests: a, documents: [STORAGE.md]}}\n";
    let shop = history(
        &[
            ("a/r.yaml", CLAIM),
            ("a/c.yaml", claim),
            ("STORAGE.md", document),
            ("redis-conformance.yaml", config),
        ],
        &[
            ("a/c.yaml", &claim.replace("10Gi", "20Gi")),
            ("STORAGE.md", &document.replace(old, new)),
        ],
    );

    let answer =
        gate(shop.path(), &["mcp", "--base", "main", "--guarantee", "MCP-P1"]).on_one_line();
    answer.is(exit, &[words]);
    assert_eq!(answer.output.contains("copy sources/features/mcp"), exit == 4, "{}", answer.output);
}

#[rstest]
#[case::harmless(CLAIM.replace("'yes'", "'yes', --hz, '20'"), 0, "nothing got worse")]
#[case::harmful(forgetful(), 1, "keeps all writes → LOSES writes")]
fn a_flat_folder_with_other_objects_is_compared_with_its_overlays(
    #[case] redis: String,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let redis = redis.replace("{name: jobs}", "{name: jobs, namespace: work}");
    let removed = OVERLAYS.map(|(name, _)| (name, ""));
    let after = [&removed[..], &[("k/r.yaml", &*redis)]].concat();
    let answer = between(&OVERLAYS, &after, &[]);
    answer.is(exit, &[words]);
    assert!(!answer.output.contains("no longer in the manifests"), "{}", answer.output);
}

#[test]
fn the_template_of_a_readme_configures_no_redis() {
    let readme = |size: &str| format!("Set:\nimage: redis:7\nmaxmemory {size}\n");
    let name = "chart/README.md.gotmpl";
    expect_no_run(&between(&[(name, &readme("1gb"))], &[(name, &readme("2gb"))], &[]));
}

#[test]
fn a_submodule_that_no_step_runs_stops_no_command() {
    let feature = r#"Feature: Jobs
@JOB-1
Rule: A snapshot can be taken
Scenario: by hand
Given Redis runs
When the document's commands are run
"""
kubectl exec jobs-0 -- redis-cli SAVE
"""
Then the setting "appendonly" of Redis is "yes"
"#;
    let config = "systems: {jobs: {features: jobs.feature, manifests: a}}\n";
    let shop = history(
        &[("a/r.yaml", CLAIM), ("jobs.feature", feature), ("redis-conformance.yaml", config)],
        &[("a/r.yaml", &CLAIM.replace("'yes'", "'yes', --hz, '20'"))],
    );
    let entry = format!("160000,{},paint", "1".repeat(40));
    std::fs::create_dir(shop.path().join("paint")).expect("made");
    git(shop.path(), &["update-index", "--add", "--cacheinfo", &entry]);
    git(shop.path(), &["commit", "--quiet", "--message", "Add a submodule"]);
    gate(shop.path(), &["jobs", "--base", "main", "--guarantee", "JOB-1"])
        .is(0, &["as good as before: JOB-1"]);
}
