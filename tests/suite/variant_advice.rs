//! Advice from a variant is no edit of the system's own manifests.

use crate::executable;
use redis_conformance_testing::Finish as _;
use std::fs;

const REDIS: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  replicas: 3
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec: {containers: [{name: redis, image: 'redis:7'}]}
";
const BUDGET: &str = "apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: redis}
spec: {minAvailable: 1, selector: {matchLabels: {app: redis}}}
";
const CONFIG: &str = "systems:
  shop:
    features: shop.feature
    manifests: [redis.yaml, budget.yaml]
    variants: {eu: {manifests: [redis.yaml, budget.yaml]}, five: {manifests: [five.yaml, budget.yaml]}}
";

#[rstest::rstest]
#[case::own("the manifests", "Set `spec.minAvailable`")]
#[case::scaled(
    "the manifests of the variant 'five'",
    "Use `minAvailable: 2` only with `replicas: 5`"
)]
#[case::shared("the manifests of the variant 'eu'", "The variant eu shares this file")]
fn advice_names_the_manifests_that_it_is_for(#[case] given: &str, #[case] expected: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let write =
        |name: &str, text: &str| fs::write(folder.path().join(name), text).expect("written");
    let check = "the field '/spec/minAvailable' of the object 'pdb/redis' is 2";
    write(
        "shop.feature",
        &format!(
            "Feature: Shop\n@S-1\nRule: Two stay\nScenario: it is read\nGiven {given}\nThen {check}\n"
        ),
    );
    write("redis.yaml", REDIS);
    write("five.yaml", &REDIS.replace("replicas: 3", "replicas: 5"));
    write("budget.yaml", BUDGET);
    write("redis-conformance.yaml", CONFIG);

    let mut verify = executable::command();
    let output =
        verify.args(["verify", "shop", "--format", "json"]).current_dir(folder.path()).finish();
    assert!(output.stdout.contains(expected), "{output:?}");
}
