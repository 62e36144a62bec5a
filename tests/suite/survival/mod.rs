//! What the program says of small manifest sets: the fate of acknowledged writes at each event,
//! with its cause, and the exit code.

use crate::executable;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::Value;
use std::fs;

/// A Deployment of one Redis with these arguments and this volume at this path.
fn deployment(arguments: &str, volume: &str, path: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: Deployment
metadata: {{name: redis}}
spec:
  selector: {{matchLabels: {{app: redis}}}}
  template:
    metadata: {{labels: {{app: redis}}}}
    spec:
      containers:
      - name: redis
        image: redis:7
        args: [{arguments}]
        volumeMounts:
        - {{name: data, mountPath: {path}}}
      volumes:
      - name: data
        {volume}
"
    )
}

const AOF: &str = "--appendonly, 'yes'";
const EMPTY: &str = "emptyDir: {}";
const CLAIM: &str = "persistentVolumeClaim: {claimName: data}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";

/// The report of `verify` and its exit code.
fn verify(manifests: &str, arguments: &[&str]) -> (Value, Option<i32>) {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("redis.yaml"), manifests).expect("written");
    let output = executable::command()
        .args(["verify", "redis.yaml", "--format", "json"])
        .args(arguments)
        .current_dir(folder.path())
        .finish();
    (output.json(), output.code)
}

/// The fate at each event, in the order of the names of the events.
fn fates(report: &Value) -> Vec<(String, String)> {
    let results =
        report["survival"][0]["results"].as_object().unwrap_or_else(|| panic!("{report:#}"));
    results
        .iter()
        .map(|(event, result)| {
            (event.clone(), result["fate"].as_str().unwrap_or_default().to_owned())
        })
        .collect()
}

#[rstest]
#[case::a_claim_with_an_append_only_file(AOF, CLAIM, "/data", ["keeps", "keeps", "keeps", "keeps", "waits", "waits", "keeps", "keeps"], None, 0)]
#[ignore = "slow: runs every default event"]
#[case::an_empty_dir(AOF, EMPTY, "/data", ["keeps", "keeps", "loses", "loses", "loses", "loses", "keeps", "loses"], Some(("the data directory /data is an emptyDir", 16)), 0)]
#[ignore = "slow: runs every default event"]
#[case::a_claim_beside_the_data("", CLAIM, "/elsewhere", ["loses"; 8], Some(("the data directory /data is on no volume; claim data is mounted at /elsewhere", 14)), 1)]
fn each_event_has_a_fate_and_each_loss_a_cause(
    #[case] arguments: &str,
    #[case] volume: &str,
    #[case] path: &str,
    #[case] expected: [&str; 8],
    #[case] cause: Option<(&str, u64)>,
    #[case] code: i32,
) {
    // With a rolling update, two Redis would write to the claim and sometimes lose data.
    let manifests =
        deployment(arguments, volume, path).replace("\n---", "\n  strategy: {type: Recreate}\n---");
    let (report, exit) = verify(&manifests, &[]);
    let events = [
        "container-killed",
        "container-terminated",
        "pod-deleted",
        "pod-force-deleted",
        "node-drained",
        "node-lost",
        "node-rebooted",
        "rollout",
    ];
    let mut expected: Vec<(String, String)> = events
        .into_iter()
        .zip(expected)
        .map(|(event, fate)| (event.to_owned(), fate.to_owned()))
        .collect();
    let mut seen = fates(&report);
    expected.sort();
    seen.sort();
    assert_eq!(seen, expected, "{:#}", report["survival"]);
    let first = &report["survival"][0]["causes"][0];
    assert_eq!(first["text"].as_str().zip(first["line"].as_u64()), cause);
    assert_eq!(exit, Some(code), "{}", report["exit"]);
}

#[test]
fn a_redis_that_ends_at_its_start_is_quoted_at_once() {
    let (report, exit) =
        verify(&deployment("--apendonly, 'yes'", EMPTY, "/data"), &["--event", "pod-deleted"]);
    assert_eq!(fates(&report), [("pod-deleted".to_owned(), "never-starts".to_owned())]);
    let told = report["survival"][0]["causes"][0]["text"].as_str().unwrap_or_default();
    assert!(told.contains("apendonly"), "{told}");
    assert_eq!(exit, Some(1));
    assert!(
        report["run"]["took_ms"].as_u64().is_some_and(|took| took < 30_000),
        "a crash loop ends the wait: {}",
        report["run"]
    );
}

#[rstest]
#[case::kept("container-killed", 0)]
#[case::lost("pod-deleted", 1)]
fn what_is_required_decides_the_exit_code(#[case] event: &str, #[case] code: i32) {
    let manifests = deployment(AOF, EMPTY, "/data");
    let (report, exit) = verify(&manifests, &["--event", event, "--require", event]);
    assert_eq!(exit, Some(code), "{}", report["exit"]);
    assert_eq!(verify(&manifests, &["--event", event]).1, Some(0), "nobody promised to keep it");
}

/// A feature of a user's own may name each end by a phrase of its own.
#[test]
fn a_feature_can_name_each_end() {
    let folder = tempfile::tempdir().expect("a folder");
    let write =
        |file: &str, text: &str| fs::write(folder.path().join(file), text).expect("written");
    write("redis.yaml", &deployment(AOF, CLAIM, "/data"));
    write("ends.feature", include_str!("ends.feature"));
    write(
        "redis-conformance.yaml",
        "systems: {ends: {features: ends.feature, manifests: redis.yaml}}",
    );
    let answer = executable::command().args(["verify", "ends"]).current_dir(folder.path()).finish();
    answer.is(0, &["1 guarantee: 1 holds · 4 scenarios"]);
}

/// Master and replicas are workloads of their own. The master's pod comes back empty, after
/// Sentinels have chosen another one.
#[test]
#[ignore = "slow: runs Sentinels"]
fn the_master_that_sentinels_chose_is_asked_and_not_the_old_one() {
    let (report, exit) = verify(include_str!("master-alone.yaml"), &["--event", "pod-deleted"]);
    let master = report["survival"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|redis| redis["redis"] == "StatefulSet default/redis-master");
    let result = &master.unwrap_or_else(|| panic!("{report:#}"))["results"]["pod-deleted"];
    assert_eq!(
        (result["fate"].as_str(), result["acknowledged"].as_u64(), exit),
        (Some("keeps"), Some(300), Some(0)),
        "{report:#}"
    );
}

#[rstest]
#[case::in_a_loop("until no-such-tool; do sleep 0.1; done", "not-tried", 4)]
#[case::once("no-such-tool; sleep 3", "keeps", 0)]
#[ignore = "slow: waits for an init container"]
fn a_tool_that_a_stand_in_lacks_is_not_blamed_on_the_manifests(
    #[case] script: &str,
    #[case] fate: &str,
    #[case] code: i32,
) {
    let init = format!(
        "initContainers: [{{name: wait, image: busybox, command: [sh, -c, '{script}']}}]\n      containers:"
    );
    let (report, exit) = verify(
        &deployment(AOF, CLAIM, "/data").replace("containers:", &init),
        &["--event", "container-killed"],
    );
    assert_eq!((fates(&report)[0].1.as_str(), exit), (fate, Some(code)), "{report:#}");
    assert_eq!(
        report.to_string().contains("no-such-tool: not found, at redis.yaml:9"),
        fate == "not-tried",
        "{report:#}"
    );
}

#[rstest]
#[case::a_module(AOF, "--loadmodule, /usr/local/lib/redis/modules/no-such.so")]
#[ignore = "slow: waits for a probe"]
#[case::a_tool_of_a_probe(
    "image:",
    "startupProbe: {exec: {command: [sh, -c, no-such]}, periodSeconds: 1}\n        image:"
)]
fn what_only_the_image_may_have_is_not_tested(#[case] from: &str, #[case] to: &str) {
    let (report, exit) = verify(
        &deployment(AOF, CLAIM, "/data").replace(from, to),
        &["--event", "container-killed"],
    );
    assert_eq!((fates(&report)[0].1.as_str(), exit), ("not-tried", Some(4)), "{report:#}");
    assert!(report["findings"][0]["text"].to_string().contains("no-such"), "{report:#}");
}

#[rstest]
#[ignore = "slow: runs every default event"]
#[case::a_single_redis("control-single", "EVENTS-1", &["passed"; 8])]
#[ignore = "slow: runs a Redis Cluster"]
#[case::a_cluster_that_cannot_survive_new_addresses("cluster-six", "EVENTS-2", &["passed", "passed", "failed"])]
#[ignore = "slow: runs Sentinels"]
#[case::sentinels_behind_a_proxy("haproxy", "EVENTS-2", &["passed"; 3])]
#[case::events_that_cannot_happen("control-single", "EVENTS-2", &["skipped"; 3])]
fn every_event_works_in_a_feature_of_the_user(
    #[case] set: &str,
    #[case] guarantee: &str,
    #[case] expected: &[&str],
) {
    let (folder, root) = (tempfile::tempdir().expect("a folder"), env!("CARGO_MANIFEST_DIR"));
    let config = format!(
        "systems: {{own: {{features: {root}/tests/suite/survival/events.feature, manifests: {root}/fixtures/survival/{set}}}}}"
    );
    fs::write(folder.path().join("redis-conformance.yaml"), config).expect("written");
    let mut program = executable::command();
    let report = program
        .args(["verify", "own", "--guarantee", guarantee, "--format", "json"])
        .current_dir(folder.path())
        .finish()
        .json();
    let scenarios = report["guarantees"][0]["scenarios"].as_array().expect("scenarios");
    let outcomes: Vec<_> =
        scenarios.iter().filter_map(|scenario| scenario["outcome"].as_str()).collect();
    assert_eq!(
        outcomes,
        expected,
        "{:#?}",
        scenarios
            .iter()
            .map(|scenario| (&scenario["message"], &scenario["reason"]))
            .collect::<Vec<_>>()
    );
}

#[rstest]
#[case::a_failover_of_a_single_redis("", "", "failover", "is a single Redis")]
#[case::too_many_pods(
    "  selector:",
    "  replicas: 5000\n  selector:",
    "pod-deleted",
    "asks for 5000 pods (redis.yaml:5"
)]
#[case::only_sentinels(AOF, "redis-sentinel, /data/sentinel.conf", "failover", "only Sentinels")]
#[case::a_master_in_no_file(
    AOF,
    "--replicaof, elsewhere, '6379'",
    "pod-deleted",
    "follows elsewhere"
)]
fn what_cannot_be_tested_is_not_tried_with_a_reason(
    #[case] from: &str,
    #[case] to: &str,
    #[case] event: &str,
    #[case] reason: &str,
) {
    let (report, exit) =
        verify(&deployment(AOF, EMPTY, "/data").replacen(from, to, 1), &["--event", event]);
    assert_eq!((fates(&report)[0].1.as_str(), exit), ("not-tried", Some(4)), "{report:#}");
    assert!(
        report["survival"][0]["results"][event]["reason"]
            .as_str()
            .is_some_and(|text| text.contains(reason)),
        "{report:#}"
    );
}

#[rstest]
#[case::its_defaults("default", "default: {memory: 256Mi}", "keeps")]
#[case::a_limit_that_refuses_the_pod("default", "max: {memory: 1Mi}", "never-starts")]
#[case::another_namespace("other", "max: {memory: 1Mi}", "keeps")]
fn a_limit_range_is_applied(#[case] namespace: &str, #[case] limit: &str, #[case] fate: &str) {
    let range = format!(
        "{{apiVersion: v1, kind: LimitRange, metadata: {{name: l, namespace: {namespace}}}, spec: {{limits: [{{type: Container, {limit}}}]}}}}"
    );
    let redis = deployment(AOF, EMPTY, "/data")
        .replace("image:", "resources: {requests: {memory: 64Mi}}\n        image:");
    let (report, _) = verify(&format!("{redis}---\n{range}"), &["--event", "container-killed"]);
    assert_eq!(fates(&report)[0].1, fate, "{report:#}");
}

#[rstest]
#[case("pod-deleted", "--max-outage=1ms", Some("outage-too-long"))]
#[case("pod-deleted", "--max-outage=60s", None)]
#[case("pod-deleted", "--max-loss=1s", Some("loss-too-large"))]
#[case("container-killed", "--max-loss=3s", None)]
fn a_limit_that_is_exceeded_is_an_error(
    #[case] event: &str,
    #[case] limit: &str,
    #[case] error: Option<&str>,
) {
    let (report, exit) = verify(&deployment(AOF, EMPTY, "/data"), &["--event", event, limit]);
    let found = report["findings"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|finding| finding["severity"] == "error");
    assert_eq!(
        (found.and_then(|finding| finding["id"].as_str()), exit),
        (error, Some(i32::from(error.is_some()))),
        "{report:#}"
    );
}

#[test]
fn a_volume_at_etc_does_not_hide_the_resolver() {
    let init = "initContainers: [{name: i, image: redis:7, command: [grep, nameserver, /etc/resolv.conf], volumeMounts: [{name: data, mountPath: /etc}]}]";
    let manifests = deployment(AOF, EMPTY, "/data")
        .replace("containers:", &format!("{init}\n      containers:"));
    let (report, exit) = verify(&manifests, &["--event", "container-killed"]);
    assert_eq!(exit, Some(0), "{report:#}");
}

/// The second crash would show the fault only if the Sentinels did not promote the first master
/// again.
#[test]
#[ignore = "slow: runs Sentinels"]
fn a_replica_with_a_fixed_master_is_found_before_the_second_crash() {
    let (report, exit) = verify(
        include_str!("../../../fixtures/survival/monitor-by-name/redis.yaml"),
        &["--event", "failover"],
    );
    let crashes = report["survival"][0]["results"]["failover"]["failovers"].as_array();
    let crashes = crashes.map(|faults| {
        faults.iter().filter(|fault| fault["fault"].to_string().contains("crashes")).count()
    });
    assert_eq!(
        (report["findings"][0]["id"].as_str(), crashes, exit),
        (Some("replica-follows-old-master"), Some(1), Some(1)),
        "{report:#}"
    );
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn a_replica_that_follows_the_headless_service_of_the_first_master_gets_its_cause() {
    let manifests = include_str!("first-master-by-service.yaml");
    let (report, exit) = verify(manifests, &["--event", "failover"]);

    let findings = report["findings"].as_array().expect("findings");
    let errors: Vec<_> = findings.iter().filter(|finding| finding["severity"] == "error").collect();
    let [error] = errors[..] else { panic!("{report:#}") };
    assert_eq!((error["id"].as_str(), exit), (Some("replica-follows-old-master"), Some(1)));

    let line_number = error["line"].as_u64().expect("a line");
    let line = (1..).zip(manifests.lines()).find(|(number, _)| *number == line_number);
    assert!(line.is_some_and(|(_, text)| text.contains("--replicaof")), "{error:#}");
}

#[rstest]
#[case::that_start_only_once("cat >>", 1)]
#[case::that_write_their_file_once("[ -e /data/sentinel.conf ] || cat >", 0)]
#[ignore = "slow: rolls five pods"]
fn a_rollout_restarts_the_sentinels_of_another_workload(#[case] write: &str, #[case] exit: i32) {
    let (report, code) = verify(
        &include_str!("sentinels-apart.yaml").replace("cat >>", write),
        &["--event", "rollout"],
    );
    let errors = report["findings"]
        .as_array()
        .expect("findings")
        .iter()
        .filter(|finding| finding["severity"] == "error");
    let subjects: Vec<&Value> = errors.map(|error| &error["subject"]).collect();
    assert!(
        code == Some(exit)
            && subjects.iter().all(|subject| *subject == "StatefulSet default/sentinel"),
        "{:#}",
        report["findings"]
    );
}
