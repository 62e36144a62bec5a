//! Which findings a Redis gets for its use.

use super::Repository;
use rstest::rstest;

const DEVELOPMENT: &str = "services:\n  web: {build: .}\n  redis: {image: 'redis:7', ports: ['127.0.0.1:6379:6379']}\n";
const SNAPSHOTS: &str = "services:\n  redis: {image: 'redis:7', restart: always, command: --save 30 1, volumes: ['./data:/data']}\n";
const TEMPORARY: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      volumes: [{name: data, emptyDir: {}}]
      containers: [{name: redis, image: 'redis:7', volumeMounts: [{name: data, mountPath: /data}]}]
";

fn ids(repository: &Repository, command: &str) -> Vec<String> {
    let report = repository.run(&format!("{command} --format json")).json();
    let findings = report["findings"].as_array().expect("findings");
    findings.iter().filter_map(|finding| Some(finding["id"].as_str()?.to_owned())).collect()
}

#[rstest]
#[ignore = "slow: several runs for each case"]
fn a_chosen_loss_is_reported_and_is_a_finding_only_on_request(#[values(DEVELOPMENT, SNAPSHOTS)] compose: &str) {
    let (repository, verify) = (Repository::of(&[("compose.yaml", compose)]), "verify --event container-killed");
    repository.run(verify).is(0, &["LOSES all 300 writes", "which passes because"]);
    assert_eq!(ids(&repository, verify), [""; 0]);
    assert!(ids(&repository, &format!("{verify} --all-findings")).contains(&"snapshot-only".to_owned()));
    repository.run(&format!("{verify} --require container-killed")).is(1, &["[snapshot-only]"]);
    repository.write(&[("redis-conformance.yaml", "uses: {redis: queue}\n")]);
    repository.run(verify).is(1, &["error[snapshot-only]"]);
}

#[rstest]
#[case::a_restart_policy(DEVELOPMENT.replace("build: .", "build: ., restart: always"))]
#[case::a_queue(DEVELOPMENT.replace("build: .", "build: ., environment: {CELERY_BROKER_URL: 'redis://redis'}"))]
#[case::rare_snapshots(SNAPSHOTS.replace("30 1", "900 1"))]
#[case::snapshots_of_many_changes(SNAPSHOTS.replace("30 1", "60 10000"))]
fn any_other_loss_is_a_finding(#[case] compose: String) {
    Repository::of(&[("compose.yaml", &compose)]).run("verify --event container-killed").is(0, &["warning[snapshot-only]"]);
}

#[test]
fn a_redis_of_unknown_use_gets_one_finding_for_its_losses() {
    let (repository, verify) = (Repository::of(&[("redis.yaml", TEMPORARY)]), "verify --event container-killed,pod-deleted");
    assert_eq!(ids(&repository, verify), ["data-on-temporary-volume"]);
    repository.run(&format!("{verify} --all-findings")).is(0, &["[data-on-temporary-volume]", "[snapshot-only]"]);
}

#[rstest]
#[case::forgotten("", &["memory-unbounded"])]
#[case::chosen("--maxmemory 0", &[])]
fn a_queue_may_choose_unbounded_memory(#[case] setting: &str, #[case] expected: &[&str]) {
    let compose = SNAPSHOTS.replace("--save 30 1", &format!("--appendonly yes {setting}"));
    let repository = Repository::of(&[("compose.yaml", &compose), ("redis-conformance.yaml", "uses: {redis: queue}\n")]);
    assert_eq!(ids(&repository, "check"), expected);
}

#[rstest]
fn a_low_memory_request_matters_unless_redis_is_a_cache(#[values("cache", "queue")] kind: &str) {
    let redis = TEMPORARY.replace("volumeMounts", "args: [--maxmemory, 64mb], resources: {requests: {memory: 32Mi}}, volumeMounts");
    let repository = Repository::of(&[("redis.yaml", &redis), ("redis-conformance.yaml", &format!("uses: {{redis: {kind}}}\n"))]);
    assert_eq!(ids(&repository, "check").contains(&"memory-request-below-maxmemory".to_owned()), kind == "queue");
}
