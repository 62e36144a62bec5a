//! A file that may hold a Redis or a promise, and that was not read or run, is not a pass.

use super::Repository;
use rstest::rstest;

const REDIS: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: jobs}\nspec: {containers: [{name: redis, image: 'redis:7'}]}\n";
/// A deployment without a finding, beside which a skipped file would go unnoticed.
const OTHER_REDIS: (&str, &str) =
    ("other/compose.yaml", "services:\n  pages:\n    image: redis:7\n");

fn cluster(spec: &str) -> String {
    format!(
        "apiVersion: apps.kubeblocks.io/v1\nkind: Cluster\nmetadata: {{name: db}}\nspec: {spec}\n"
    )
}

#[rstest]
#[case("{clusterDef: redis}", 4)]
#[case("{clusterDefinitionRef: redis}", 4)]
#[case("{componentSpecs: [{name: a, componentDef: redis-7}]}", 4)]
#[case("{shardings: [{name: a, template: {componentDef: redis-cluster-7}}]}", 4)]
#[case("{clusterDef: mysql, componentSpecs: [{name: beside-redis}]}", 0)]
fn a_cluster_of_kubeblocks_is_a_redis_if_its_definition_is(#[case] spec: &str, #[case] exit: i32) {
    let files = [("a/pod.yaml", REDIS), ("b/db.yaml", &cluster(spec)), OTHER_REDIS];
    Repository::of(&files).run("check").is(exit, &[]);
}

#[test]
fn gate_does_not_pass_an_edited_cluster_of_kubeblocks() {
    let repository = Repository::of(&[("db.yaml", &cluster("{clusterDef: redis, topology: a}"))]);
    repository.commit();
    repository.write(&[("db.yaml", &cluster("{clusterDef: redis, topology: b}"))]);
    repository.commit();
    repository.run("gate --base HEAD~1").is(4, &["Cluster db"]);
}

/// Comments of more than 16 MiB.
fn padding() -> String {
    format!("#{}\n", "-".repeat(1023)).repeat(16 << 10)
}

#[rstest]
#[case::at_its_start(REDIS, "", 4)]
#[case::at_its_end("", REDIS, 4)]
#[case::nowhere(&REDIS.replace("redis", "nginx"), "", 0)]
fn a_file_beyond_the_limit_decides_if_it_has_a_redis(
    #[case] start: &str,
    #[case] end: &str,
    #[case] exit: i32,
) {
    let repository = Repository::of(&[OTHER_REDIS]);
    repository.commit();
    repository.write(&[("k8s/jobs.yaml", &[start, &padding(), end].concat())]);
    repository.commit();
    repository.run("check -v").is(exit, &["jobs.yaml"]);
    repository.run("gate --base HEAD~1").is(exit, &[]);
}

const BASE: [(&str, &str); 3] = [
    ("k/base/kustomization.yaml", "resources: [pod.yaml]\n"),
    ("k/base/pod.yaml", REDIS),
    OTHER_REDIS,
];
const OVERLAY: &str = "k/overlays/prod/kustomization.yaml";
const WITH_A_TAB: &str = "namespace: shop\nresources:\n\t- ../../base\n";

#[rstest]
#[case::a_tab(WITH_A_TAB)]
#[case::an_open_bracket("resources: [../../base\n")]
#[case::a_misspelt_key("resource: [../../base]\n")]
#[case::a_wrong_depth("resources: [../base]\n")]
fn an_overlay_that_does_not_build_decides_if_its_base_has_a_redis(#[case] text: &str) {
    let repository = Repository::of(&BASE);
    repository.write(&[(OVERLAY, text)]);
    repository.run("check").is(1, &["k/overlays/prod"]);
    repository.write(&[("k/base/pod.yaml", &REDIS.replace("redis", "nginx"))]);
    repository.run("check").passes();
}

#[test]
fn verify_fails_for_an_overlay_that_kustomize_refuses_and_tests_the_rest() {
    let repository = Repository::of(&BASE);
    repository.write(&[(OVERLAY, WITH_A_TAB)]);
    repository.run("verify --event container-killed").is(1, &["k/overlays/prod", "pages"]);
}

#[test]
fn gate_reports_a_broken_overlay_if_the_change_can_affect_it() {
    let repository = Repository::of(&BASE);
    repository.commit();
    let gate = |file: &str, text: &str| {
        repository.write(&[(file, text)]);
        repository.commit();
        repository.run("gate --base HEAD~1 --event container-killed")
    };
    gate(OVERLAY, WITH_A_TAB).is(1, &["k/overlays/prod"]);
    gate("README.md", "Shop\n").passes();
    gate("k/base/kustomization.yaml", "resources: [pod.yaml]\nbuildMetadata: []\n")
        .is(4, &["k/overlays/prod"]);
}

const FEATURE: &str = r#"Feature: Names
  @step
  Scenario: the shop is read
    Given the manifests

  @SHOP-1
  Rule: The pod keeps its name
    Scenario: the name is read
      Given the shop is read
      Then the object "Pod/jobs" has "jobs" at "/metadata/name"
"#;
const SYSTEM: [(&str, &str); 3] = [
    ("redis-conformance.yaml", "systems: {shop: {features: features, manifests: k8s}}\n"),
    ("features/names.feature", FEATURE),
    ("k8s/pod.yaml", REDIS),
];

#[rstest]
#[case::an_id_on_the_scenario("@SHOP-2\nScenario: s\nGiven Redis runs\nThen it is fine", 2)]
#[case::a_rule_without_an_id("Rule: R\nScenario: s\nGiven Redis runs\nThen it is fine", 2)]
#[case::a_defined_step("Scenario: s\nGiven the shop is read\nThen it is fine", 2)]
#[case::another_suite("Scenario: Redis runs\nGiven a basket\nThen the answer is \"OK\"", 0)]
fn a_feature_without_an_id_is_skipped_only_if_its_steps_are_not_ours(
    #[case] text: &str,
    #[case] exit: i32,
) {
    let repository = Repository::of(&SYSTEM);
    repository.write(&[("features/data/more.feature", &format!("Feature: More\n{text}\n"))]);
    repository.run("verify --dry-run").is(exit, &["features/data"]);
}

#[rstest]
#[case::broken(&FEATURE.replace("@SHOP-1", ""))]
#[case::too_large(&[FEATURE, &padding()].concat())]
fn gate_passes_no_change_while_the_features_cannot_be_read(#[case] feature: &str) {
    let repository = Repository::of(&SYSTEM);
    repository.write(&[("features/names.feature", feature)]);
    repository.commit();
    repository.write(&[("k8s/README.md", "A runbook that a scenario may read\n")]);
    repository.commit();
    repository.run("gate --base HEAD~1").is(4, &["names.feature"]);
}
