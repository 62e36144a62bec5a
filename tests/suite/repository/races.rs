//! A race that can lose writes is forced where a cluster forces it, and a lucky run proves nothing.

use super::Repository;

const OVERLAP: &str = "apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {selector: {app: redis}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - {name: redis, image: 'redis:7', command: [sh, -c, 'exec redis-server'], volumeMounts: [{name: data, mountPath: /data}]}
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
";

/// A second pod starts Redis only after the first has saved, which the rules cannot see.
fn lucky() -> Repository {
    let wait = "mkdir /data/first || until test -e /data/dump.rdb; do sleep 0.1; done; exec";
    Repository::of(&[("k8s/redis.yaml", &OVERLAP.replace("exec", wait))])
}

#[test]
fn the_new_pod_of_a_rollout_loads_before_the_old_one_saves() {
    Repository::of(&[("redis.yaml", OVERLAP)])
        .run("verify . --event rollout")
        .is(1, &["error[pods-overlap]"]);
}

#[rstest::rstest]
#[case::nothing_is_required("", "{}", 0)]
#[case::require("--require rollout", "{}", 4)]
#[case::max_loss("--max-loss 1s", "{}", 4)]
#[case::strict("--strict", "{}", 4)]
#[case::a_stated_use("", "uses: {redis: store}", 4)]
fn a_lucky_run_meets_no_requirement(#[case] flags: &str, #[case] config: &str, #[case] exit: i32) {
    let repository = lucky();
    repository.write(&[("redis-conformance.yaml", config)]);
    let answer = repository.run(&format!("verify k8s --event rollout {flags}"));
    answer.is(exit, &["warning[pods-overlap]", "not proven: a race"]);
    assert!(!answer.output.contains("no acknowledged write is lost"), "{}", answer.output);
}

#[test]
fn a_lucky_scenario_holds_in_part() {
    let feature = "Feature: F\n@SHOP-1\nRule: R\nScenario: s\nGiven Redis runs\nAnd clients have written keys\n\
        When Redis is rolled out\nThen no acknowledged writes are lost\n";
    let repository = lucky();
    repository.write(&[
        ("redis-conformance.yaml", "systems: {shop: {features: f.feature, manifests: k8s}}\n"),
        ("f.feature", feature),
    ]);
    repository.run("verify shop").is(4, &["SHOP-1 in part", "pods-overlap"]);
}
