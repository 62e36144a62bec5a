//! `verify PATH` keeps the findings of `check` that its events can neither confirm nor refute.

use super::Repository;
use rstest::rstest;

const REDIS: &str = "
{apiVersion: v1, kind: Service, metadata: {name: jobs}, spec: {type: ClusterIP, selector: {app: jobs}, ports: [{port: 6379}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: jobs}
spec:
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers: [{name: redis, image: 'redis:7'}]
";
/// It exits at the host name, before it finds that its config file is read-only.
const SENTINEL: &str = "
{apiVersion: v1, kind: ConfigMap, metadata: {name: watch}, data: {sentinel.conf: sentinel monitor jobs jobs 6379 1}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: watch}
spec:
  selector: {matchLabels: {app: watch}}
  template:
    metadata: {labels: {app: watch}}
    spec:
      containers:
        - name: sentinel
          image: redis:7
          command: [redis-sentinel, /conf/sentinel.conf]
          volumeMounts: [{name: conf, mountPath: /conf}]
      volumes: [{name: conf, configMap: {name: watch}}]
";

#[rstest]
#[case::open("NodePort", true)]
#[case::closed("ClusterIP", false)]
fn an_open_port_stays_a_warning(#[case] service_type: &str, #[case] is_open: bool) {
    let repository = Repository::of(&[("redis.yaml", &REDIS.replace("ClusterIP", service_type))]);
    let answer = repository.run("verify . --event container-killed --strict");
    answer.passes();
    let is_reported = answer.stdout.contains("warning[exposed-without-password]");
    assert_eq!(is_reported, is_open, "{}", answer.output);
}

#[test]
fn one_fault_of_a_sentinel_does_not_hide_the_next() {
    Repository::of(&[("redis.yaml", REDIS), ("sentinel.yaml", SENTINEL)])
        .run("verify . --event container-killed --event failover")
        .is(1, &["error[sentinel-cannot-resolve]", "error[sentinel-config-read-only]"]);
}
