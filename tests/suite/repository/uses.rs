//! Which findings a Redis gets for its use.

use super::Repository;
use redis_conformance_testing::Finished;
use rstest::rstest;

const DEVELOPMENT: &str =
    "services:\n  web: {build: .}\n  redis: {image: 'redis:7', ports: ['127.0.0.1:6379:6379']}\n";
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
    ids_in("findings", repository, command)
}

fn ids_in(list: &str, repository: &Repository, command: &str) -> Vec<String> {
    let report = repository.run(&format!("{command} --format json")).json();
    let findings = report[list].as_array().expect("a list");
    findings.iter().filter_map(|finding| Some(finding["id"].as_str()?.to_owned())).collect()
}

#[rstest]
#[ignore = "slow: several runs for each case"]
fn a_chosen_loss_is_reported_and_is_a_finding_only_on_request(
    #[values(DEVELOPMENT, SNAPSHOTS)] compose: &str,
) {
    let (repository, verify) =
        (Repository::of(&[("compose.yaml", compose)]), "verify --event container-killed");
    repository.run(verify).is(0, &["LOSES all 300 writes", "which passes because"]);
    assert_eq!(ids(&repository, verify), [""; 0]);
    assert!(
        ids(&repository, &format!("{verify} --all-findings")).contains(&"snapshot-only".to_owned())
    );
    repository.run(&format!("{verify} --require container-killed")).is(1, &["[snapshot-only]"]);
    repository.write(&[("redis-conformance.yaml", "uses: {redis: queue}\n")]);
    repository.run(verify).is(1, &["error[snapshot-only]"]);
}

#[rstest]
#[case::a_restart_policy(DEVELOPMENT.replace("build: .", "build: ., restart: always"))]
#[case::rare_snapshots(SNAPSHOTS.replace("30 1", "900 1"))]
#[case::snapshots_of_many_changes(SNAPSHOTS.replace("30 1", "60 10000"))]
fn any_other_loss_of_unknown_use_is_a_hint_whose_cause_is_shown(#[case] compose: String) {
    Repository::of(&[("compose.yaml", &compose)]).run("verify --event container-killed").is(
        0,
        &["Writes are lost because appendonly is off", "Advice: Run", "1 hint (snapshot-only)"],
    );
}

#[test]
fn the_loss_of_a_queue_is_a_finding() {
    let compose = DEVELOPMENT
        .replace("build: .", "build: ., environment: {CELERY_BROKER_URL: 'redis://redis'}");
    Repository::of(&[("compose.yaml", &compose)])
        .run("verify --event container-killed")
        .is(0, &["warning[snapshot-only]"]);
}

const BROKER: &str = "services:
  redis: {image: 'redis:7', restart: always, command: --appendonly yes}
  worker: {image: shop, restart: always, environment: {CELERY_BROKER_URL: 'redis://redis'}}
";
const WORKER: &str = "{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: worker}, spec: {containers: [{name: a, image: shop, env: [{name: CELERY_BROKER_URL, value: 'redis://redis'}]}]}}
";

fn broker_in_a_pod() -> String {
    format!("{TEMPORARY}---\n{WORKER}")
}

#[rstest]
#[case::compose("compose.yaml", BROKER.into(), 1)]
#[case::kubernetes("prod/all.yaml", broker_in_a_pod(), 1)]
#[case::saving_is_off("compose.yaml", BROKER.replace("--appendonly yes", "[--save, '']"), 0)]
#[case::only_results("compose.yaml", BROKER.replace("BROKER_URL", "RESULT_BACKEND"), 0)]
#[case::a_file_for_development("compose.dev.yaml", BROKER.into(), 0)]
#[case::a_folder_for_development("dev/all.yaml", broker_in_a_pod(), 0)]
fn a_broker_that_loses_all_jobs_at_a_restart_is_an_error(
    #[case] file: &str,
    #[case] manifests: String,
    #[case] exit: i32,
) {
    let words = if exit == 1 { "error[data-on-temporary-volume]" } else { "writes are lost" };
    Repository::of(&[(file, &manifests)])
        .run("verify . --event pod-deleted --all-findings")
        .is(exit, &[words]);
}

fn gate(file: &str, [before, after]: [&str; 2], event: &str) -> Finished {
    let repository = Repository::of(&[(file, before)]);
    repository.commit();
    repository.write(&[(file, after)]);
    repository.commit();
    repository.run(&format!("gate --base HEAD~ --event {event}"))
}

#[rstest]
#[case::a_broker("compose.yaml", "CELERY_BROKER_URL", 1)]
#[case::an_unknown_use("compose.yaml", "REDIS_URL", 1)]
#[case::a_cache("compose.yaml", "CACHE_URL", 0)]
#[case::for_development("compose.dev.yaml", "CELERY_BROKER_URL", 0)]
fn a_redis_without_a_volume_that_stops_saving_is_worse_unless_its_data_does_not_matter(
    #[case] file: &str,
    #[case] variable: &str,
    #[case] exit: i32,
) {
    let before = BROKER.replace("CELERY_BROKER_URL", variable);
    let after = before.replace("--appendonly yes", "[--save, '']");
    let words = if exit == 1 {
        "worse than before"
    } else {
        "nothing got worse; service redis loses writes"
    };
    gate(file, [&before, &after], "container-killed").is(exit, &[words]);
}

#[test]
fn a_name_alone_does_not_let_a_workload_stop_saving() {
    let before = TEMPORARY.replace("metadata: {name: redis}", "metadata: {name: cache}");
    let after = before.replace("volumeMounts", "args: [--save, ''], volumeMounts");
    gate("all.yaml", [&before, &after], "container-terminated").is(1, &["worse than before"]);
}

#[rstest]
#[case::a_new_redis("compose.yaml", "services: {web: {image: shop}}".into(), BROKER.into(), 1)]
#[case::a_new_client("compose.yaml", BROKER.replace("CELERY_BROKER", "REDIS"), BROKER.into(), 1)]
#[case::an_old_broker("compose.yaml", BROKER.replace("yes", "yes --hz 20"), BROKER.into(), 0)]
#[case::for_development("dev/all.yaml", TEMPORARY.into(), broker_in_a_pod(), 0)]
fn a_change_must_not_add_a_broker_that_loses_all_jobs(
    #[case] file: &str,
    #[case] before: String,
    #[case] after: String,
    #[case] exit: i32,
) {
    let words = if exit == 1 { "error[data-on-temporary-volume]" } else { "nothing got worse" };
    gate(file, [&before, &after], "pod-deleted").is(exit, &[words]);
}

#[test]
fn a_redis_of_unknown_use_gets_one_hint_for_its_losses() {
    let (repository, verify) = (
        Repository::of(&[("redis.yaml", TEMPORARY)]),
        "verify --event container-killed,pod-deleted",
    );
    assert_eq!(ids_in("hints", &repository, verify), ["data-on-temporary-volume"]);
    repository
        .run(&format!("{verify} --all-findings"))
        .is(0, &["[data-on-temporary-volume]", "[snapshot-only]"]);
}

#[rstest]
#[case("queue", "", "hints")]
#[case("queue", "--maxmemory 0", "hints")]
#[case("queue", "--maxmemory-policy volatile-lru", "findings")]
#[case("cache", "", "findings")]
fn unbounded_memory_matters_if_redis_is_meant_to_fill_up(
    #[case] kind: &str,
    #[case] setting: &str,
    #[case] list: &str,
) {
    let compose = SNAPSHOTS.replace("--save 30 1", &format!("--appendonly yes {setting}"));
    let repository = Repository::of(&[
        ("compose.yaml", &compose),
        ("redis-conformance.yaml", &format!("uses: {{redis: {kind}}}\n")),
    ]);
    assert_eq!(ids_in(list, &repository, "check"), ["memory-unbounded"]);
}

#[rstest]
fn a_low_memory_request_matters_unless_redis_is_a_cache(#[values("cache", "queue")] kind: &str) {
    let redis = TEMPORARY.replace(
        "volumeMounts",
        "args: [--maxmemory, 64mb], resources: {requests: {memory: 32Mi}}, volumeMounts",
    );
    let repository = Repository::of(&[
        ("redis.yaml", &redis),
        ("redis-conformance.yaml", &format!("uses: {{redis: {kind}}}\n")),
    ]);
    assert_eq!(
        ids(&repository, "check").contains(&"memory-request-below-maxmemory".to_owned()),
        kind == "queue"
    );
}
