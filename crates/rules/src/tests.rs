//! Tests the rules that no recorded incident covers, and keeps `docs/reference/rules.md` current.

use super::*;
use redis_conformance_manifest::{
    ManifestSet, ObjectIndex, Roles, applications::RedisUsage, pointer,
};
use redis_conformance_observation::{
    result::{Severity, SymptomKind},
    view::{HealthProblem, ProblemKind as Kind},
};
use rstest::rstest;
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[test]
fn each_rule_has_a_title_of_its_own() {
    let mut titles = BTreeSet::new();
    for rule in CauseRule::all() {
        assert!(
            redis_conformance_verdicts::title::is_title(&crate::title(rule.id).expect("a title"))
                && titles.insert(rule.title),
            "{}: {}",
            rule.id,
            rule.title
        );
    }
}

#[test]
fn the_page_of_rules_is_current() {
    let ids = manual::ids();
    assert!(ids.windows(2).all(|pair| pair[0] != pair[1]));
    let mut page =
        "<!-- Generated from crates/rules/src; run UPDATE=1 cargo test -p redis-conformance-rules to update \
                    it. -->\n# Rules\n\nEach finding has one of these ids. It is `observed` if \
                    the run proves it, and `predicted` if it is a risk. `redis-conformance \
                    explain ID` gives the reason, the fix and an example.\n\nSuch an example shows what differs \
                    from a StatefulSet of one Redis with `appendonly yes`, a claim of 1Gi at \
                    `/data` and a Service. With `sentinel.conf` there are three pods, each with a \
                    Sentinel that runs from a copy of that file. `null` removes a field.\n\nThese \
                    ids have no rule: `not-tested` (a Redis could not be tested), \
                    `connection-not-tested` (no run can try it), `survival` (a \
                    failure without a known cause), and for `--max-outage`, `--max-loss` and \
                    `--require`: `outage-too-long`, `loss-too-large`, `limit-not-measured`, \
                    `required-event-failed` and `required-event-not-tried`.\n\n"
            .to_owned();
    for with_one_initial in ids.chunk_by(|one, other| one.chars().next() == other.chars().next()) {
        page.push_str("* `");
        page.push_str(&with_one_initial.join("`, `"));
        page.push_str("`\n");
    }
    redis_conformance_testing::same_as_file("docs/reference/rules.md", &page);
}

const MANIFESTS: &str = "
apiVersion: v1
kind: ConfigMap
metadata: {name: conf}
data:
  redis.conf: |
    maxmemory 1mb
  sentinel.conf: |
    sentinel monitor m a 6379 1
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  template:
    spec:
      volumes: [{name: conf, configMap: {name: conf}}]
      containers:
      - {name: redis, image: redis, volumeMounts: [{name: conf, mountPath: /conf}], FIELDS}
      - {name: sentinel, image: redis, volumeMounts: [{name: conf, mountPath: /conf}], args: \
                         [redis-sentinel, /conf/sentinel.conf]}
";
const PASSWORD: &str = "args: [--requirepass, example]";

fn findings(fields: &str, changes: &Value, kinds: &[SymptomKind]) -> Vec<Finding> {
    diagnosis(fields, changes, kinds).findings
}

fn diagnosis(fields: &str, changes: &Value, kinds: &[SymptomKind]) -> ObservationDiagnosis {
    diagnosis_of(&MANIFESTS.replace("FIELDS", fields), changes, kinds)
}

fn diagnosis_of(manifests: &str, changes: &Value, kinds: &[SymptomKind]) -> ObservationDiagnosis {
    diagnosis_for(&RedisUsage::default(), manifests, changes, kinds)
}

/// Diagnoses a rollout that replaces pod `a` by `b`. `changes` maps pointers into the observation
/// to values. The last symptom is an error.
fn diagnosis_for(
    usage: &RedisUsage,
    manifests: &str,
    changes: &Value,
    kinds: &[SymptomKind],
) -> ObservationDiagnosis {
    let set = ManifestSet::parse(manifests, "r.yaml").unwrap();
    let roles = Roles::of(&set);
    let key = &roles.redis[0].server.id.workload;
    let workload = key.to_string();
    let settled = |pod: &str| {
        json!({"view": {"at_ms": 0, "members": [
            {"workload": workload, "namespace": key.namespace, "pod": pod, "uid": pod, "run_id": pod, "ip": pod, "container": "redis", "state": {"redis": {}}},
            {"workload": workload, "pod": "s", "container": "sentinel", "is_sentinel": true,
                "state": {"sentinel": {"monitors": [{"host": pod, "run_id": pod, "quorum": 1, "reachable_replicas": ["c"]}]}}},
        ]}})
    };
    let mut observation = json!({
        "event": "rollout", "before": settled("a"), "after": settled("b"), "faults": [{"master": "a", "outlived_grace": true}],
        "shards": [{"pod": "a", "persistence": {"storage": "claim", "snapshots": true}, "read_back": {"pod": "b"}}],
        "logs": [
            {"pod": "a", "container": "redis", "before_event": true},
            {"pod": "b", "container": "redis", "lines": ["1:M 01 Jan 2026 10:00:05.000 * Server initialized"]},
        ],
    });
    for (at, value) in changes.as_object().unwrap() {
        let at = at
            .replace("REDIS", "/after/view/members/0")
            .replace("MONITOR", "/after/view/members/1/state/sentinel/monitors/0");
        pointer::set(&mut observation, &at, value.clone());
    }
    let severity =
        |kind| if kinds.last() == Some(kind) { Severity::Error } else { Severity::Warning };
    let symptoms: Vec<_> = kinds
        .iter()
        .map(|kind| Symptom { kind: kind.clone(), severity: severity(kind), text: "seen".into() })
        .collect();
    diagnose(
        &ManifestFacts::new(&ObjectIndex::new(&set), &roles, &roles.redis[0], usage),
        &serde_json::from_value(observation).unwrap(),
        &symptoms,
    )
}

fn ids(findings: &[Finding]) -> Vec<&str> {
    findings.iter().map(|finding| finding.id.as_str()).collect()
}

fn problem(kind: Kind) -> SymptomKind {
    SymptomKind::NotRecovered(HealthProblem {
        kind,
        workload: String::new(),
        pod: "b".into(),
        container: "redis".into(),
        text: "seen".into(),
    })
}

#[test]
fn a_cluster_is_not_sent_to_the_sentinels() {
    let node = json!({"redis": {"cluster": [{"flags": "myself,master", "slots": [[0, 16383]]}]}});
    let found = findings(PASSWORD, &json!({"REDIS/state": node}), &[problem(Kind::SeveralMasters)]);
    assert!(found[0].text.contains("slots") && found[0].fix.is_none(), "{found:?}");
}

fn saved_at(second: u8) -> Value {
    json!([
        "Saving the final RDB",
        format!("1:M 01 Jan 2026 10:00:0{second}.000 * DB saved on disk")
    ])
}

const LOST: SymptomKind = SymptomKind::Lost { shard: 0 };
const NOT_PROMOTED: SymptomKind = SymptomKind::NotPromoted { fault: 0 };

fn sentinel(pod: &str, monitor: &Value) -> Value {
    json!({"workload": "Deployment default/redis", "pod": pod, "container": "sentinel", "is_sentinel": true,
        "state": {"sentinel": {"monitors": [monitor]}}})
}

#[rstest]
#[case::as_declared(1, true)]
#[case::two_did_not_start(3, false)]
fn too_few_sentinels_are_blamed_only_if_all_of_them_ran(
    #[case] replicas: u64,
    #[case] is_blamed: bool,
) {
    let manifests = MANIFESTS
        .replace("FIELDS", PASSWORD)
        .replace("spec:\n  template:", &format!("spec:\n  replicas: {replicas}\n  template:"));
    let changes = json!({"/before/view/members/1/state/sentinel/monitors/0/quorum": 2});

    let found = diagnosis_of(&manifests, &changes, &[NOT_PROMOTED]).findings;

    assert_eq!(ids(&found).contains(&"sentinel-quorum-unreachable"), is_blamed, "{found:?}");
}

#[test]
fn a_master_without_replicas_is_not_told_to_lower_the_quorum() {
    let monitor = "/before/view/members/1/state/sentinel/monitors/0";
    let changes = json!({
        format!("{monitor}/quorum"): 2,
        format!("{monitor}/reachable_replicas"): [],
        "MONITOR/reachable_replicas": [],
    });
    assert_eq!(ids(&findings(PASSWORD, &changes, &[NOT_PROMOTED])), ["no-promotable-replica"]);
}

#[rstest]
#[case("user default on >example", true)]
#[case("user default on >example\n    sentinel sentinel-pass other", true)]
#[case("user default on >example\n    sentinel sentinel-pass example", false)]
#[case("user default on nopass", false)]
#[case("requirepass example", false)]
fn sentinels_with_an_acl_need_a_login_for_each_other(#[case] lines: &str, #[case] is_blamed: bool) {
    let manifests = MANIFESTS
        .replace("FIELDS", "")
        .replace("sentinel monitor", &format!("{lines}\n    sentinel monitor"));
    let changes = json!({"MONITOR/other_sentinels": 2});

    let found = diagnosis_of(&manifests, &changes, &[problem(Kind::SentinelWithoutPeers)]).findings;

    assert_eq!(ids(&found).contains(&"sentinel-cannot-log-in"), is_blamed, "{found:?}");
}

fn sentinel_log(pod: &str, id: &str) -> Value {
    json!({"pod": pod, "container": "sentinel", "lines": [format!("1:X 01 Jan 2026 10:00:05.000 * Sentinel ID is {id}")]})
}

#[rstest]
#[case(Kind::SentinelWithoutMaster, "b", ("t", "1"), "sentinels-share-id")]
#[case(Kind::SentinelWithoutMaster, "b", ("t", "2"), "sentinel-monitors-wrong-address")]
#[case::its_predecessor(Kind::SentinelWithoutMaster, "b", ("gone", "1"), "sentinel-monitors-wrong-address")]
#[case::in_its_own_pod(Kind::SentinelWithoutMaster, "127.0.0.1", ("t", "1"), "sentinel-monitors-wrong-address")]
#[case(Kind::ReplicaNotSynced, "b", ("t", "1"), "sentinels-share-id")]
#[case(Kind::ReplicaNotSynced, "b", ("t", "2"), "cause-unknown")]
fn sentinels_with_one_id_explain_a_monitored_replica(
    #[case] kind: Kind,
    #[case] host: &str,
    #[case] other: (&str, &str),
    #[case] id: &str,
) {
    let changes = json!({"REDIS/state/redis": {"follows": "c", "link_up": true}, "MONITOR/host": host,
        "/after/view/members/2": sentinel("t", &json!({"host": host})), "/logs": [sentinel_log("s", "1"), sentinel_log(other.0, other.1)]});
    assert_eq!(ids(&findings("", &changes, &[problem(kind)])), [id]);
}

/// Diagnoses a symptom of Sentinels that share an id and monitor `a`.
fn beside_a_shared_id(
    quorum: u64,
    replicas: &[&str],
    effect: SymptomKind,
    changes: &Value,
) -> ObservationDiagnosis {
    let monitor =
        json!({"host": "a", "run_id": "a", "quorum": quorum, "reachable_replicas": replicas});
    let mut all = json!({"/before/view/members/1": sentinel("s", &monitor), "/before/view/members/2": sentinel("t", &monitor),
        "/logs/0/lines": saved_at(4), "/logs/2": sentinel_log("s", "1"), "/logs/3": sentinel_log("t", "1")});
    all.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    let (pod, container) = ("s".into(), "sentinel".into());
    let alone = HealthProblem {
        kind: Kind::SentinelWithoutPeers,
        workload: String::new(),
        pod,
        container,
        text: "seen".into(),
    };
    diagnosis("", &all, &[SymptomKind::Unhealthy(alone), effect])
}

#[rstest]
#[case::each_fails_over_alone(1, &["c"], problem(Kind::NoMaster), json!({"REDIS/state/redis/follows": "b"}), None)]
#[case::none_has_a_quorum(2, &["c"], problem(Kind::NoMaster), json!({"REDIS/state/redis/follows": "b"}), Some("no-master"))]
#[case::none_knows_a_replica(1, &[], problem(Kind::NoMaster), json!({"REDIS/state/redis/follows": "b"}), Some("no-master"))]
#[case::the_roles_are_right(1, &["c"], problem(Kind::SentinelWithoutMaster), json!({"MONITOR/host": "localhost"}), Some("sentinel-monitors-wrong-address"))]
#[case::two_masters_lose_writes(1, &["c"], SymptomKind::LostInFlight { shard: 0, two_masters: true }, json!({"/before/view/members/3": {"pod": "c", "state": {"redis": {"follows": "a"}}}}), None)]
#[case::a_loss_without_a_failover(2, &["c"], LOST, json!({}), Some("cause-unknown"))]
#[case::a_loss_at_an_upgrade(1, &["c"], LOST, json!({"/event": "upgrade"}), Some("cause-unknown"))]
#[case::a_loss_with_a_cause_of_its_own(1, &["c"], LOST, json!({"/shards/0/persistence/snapshots": false}), Some("persistence-off"))]
fn only_wrong_roles_follow_from_sentinels_that_act_alone(
    #[case] quorum: u64,
    #[case] replicas: &[&str],
    #[case] effect: SymptomKind,
    #[case] changes: Value,
    #[case] other: Option<&str>,
) {
    let findings = beside_a_shared_id(quorum, replicas, effect, &changes).findings;
    let expected = BTreeSet::from_iter(other.into_iter().chain(["sentinels-share-id"]));
    assert_eq!(BTreeSet::from_iter(ids(&findings)), expected);
}

#[test]
fn an_unexplained_loss_gets_the_cause_of_sentinels_that_act_alone() {
    let ObservationDiagnosis { findings, causes, .. } =
        beside_a_shared_id(1, &["c"], LOST, &json!({}));
    assert_eq!(ids(&findings), ["sentinels-share-id"]);
    assert!(matches!(&causes[..], [cause] if cause.text.contains("the same id")), "{causes:?}");
}

#[rstest]
#[case("data-on-temporary-volume", LOST, json!({"/shards/0/persistence/storage": "host-path", "REDIS/node": "other"}))]
#[case("persistence-off", LOST, json!({"/shards/0/persistence/snapshots": false}))]
#[case("snapshot-only", LOST, json!({"/event": "container-killed"}))]
#[case("pods-overlap", LOST, json!({"/logs/0/lines": saved_at(6)}))]
#[case("cause-unknown", LOST, json!({"/logs/0/lines": saved_at(4)}))]
#[case("sigterm-not-delivered", LOST, json!({"/logs/0/lines": ["7:M Ready to accept connections"]}))]
#[case("grace-period-too-short", LOST, json!({"/logs/0/lines": ["Received SIGTERM"]}))]
#[case("out-of-memory", problem(Kind::NotReady), json!({"REDIS/last_exit": ["OOMKilled", 137]}))]
#[case("container-does-not-start", problem(Kind::NotReady), json!({"REDIS/awaited_init_container": "wait"}))]
#[case("probe-cannot-log-in", problem(Kind::NotReady), json!({"/refused_probes": [{"pod": "b", "container": "redis", "field": "startupProbe"}]}))]
#[case("pod-not-created", problem(Kind::MissingPod), json!({"/warnings": [{"object": "redis-5d", "reason": "FailedCreate", "message": ""}]}))]
#[case("pod-not-created", SymptomKind::StuckRollout,
    json!({"REDIS/uid": "a", "/warnings": [{"object": "redis-5d", "reason": "FailedCreate", "message": ""}]}))]
#[case("rollout-waits-for-volume", SymptomKind::StuckRollout, json!({"/stuck_rollout": "Multi-Attach error"}))]
#[case("replica-cannot-log-in", problem(Kind::ReplicaNotSynced), json!({"/logs/1/lines": ["-NOAUTH"]}))]
#[case("cause-unknown", problem(Kind::ReplicaNotSynced), json!({"/logs/1/lines": ["-NOAUTH", "Finished with success"]}))]
#[case("replica-cannot-connect", problem(Kind::ReplicaNotSynced), json!({"REDIS/state/redis/follows": "a"}))]
#[case("cause-unknown", problem(Kind::SentinelWithoutPeers), json!({"REDIS/state/redis/follows": "s",
    "/after/view/members/1/state": {"redis": {"follows": "c"}}}))]
#[case("replica-follows-old-master", problem(Kind::SentinelWithoutPeers), json!({"REDIS/state/redis/follows": "s", "/faults/0/master": "s",
    "/after/view/members/1/state": {"redis": {"follows": "c"}}}))]
#[case("replica-follows-old-master", problem(Kind::SentinelWithoutPeers), json!({"REDIS/state/redis/follows": "first.shop", "/faults/0/master": "s",
    "/after/view/members/1/own_services": [{"name": "first", "namespace": "shop"}], "/after/view/members/1/state": {"redis": {"follows": "c"}}}))]
#[case("no-master", problem(Kind::NoMaster), json!({"REDIS/state/redis/follows": "b"}))]
#[case("too-few-replicas-to-write", problem(Kind::RefusesWrites), json!({"REDIS/state/redis/refuses": "NOREPLICAS"}))]
#[case("sentinel-cannot-log-in", problem(Kind::SentinelWithoutMaster), json!({"MONITOR/run_id": ""}))]
#[case("sentinel-monitors-wrong-address", problem(Kind::SentinelWithoutMaster), json!({"MONITOR/host": "a"}))]
#[case("no-promotable-replica", NOT_PROMOTED, json!({"REDIS/state/redis": {"follows": "a", "never_promoted": true}}))]
#[case("no-automatic-failover", NOT_PROMOTED, json!({"/topology": "replicated"}))]
#[case("cluster-node-loses-identity", problem(Kind::ClusterSplit),
    json!({"/topology": "cluster", "REDIS/state/redis/cluster": [{"id": "new", "flags": "myself"}]}))]
fn a_rule_needs_all_of_its_evidence(
    #[case] id: &str,
    #[case] kind: SymptomKind,
    #[case] evidence: Value,
) {
    let kinds = [kind];
    assert_eq!(ids(&findings(PASSWORD, &evidence, &kinds)), [id]);
    for key in evidence.as_object().unwrap().keys() {
        let mut less = evidence.clone();
        less.as_object_mut().unwrap().remove(key);
        assert_eq!(ids(&findings(PASSWORD, &less, &kinds)), ["cause-unknown"], "without {key}");
    }
}

#[rstest]
#[case::refused_before("-NOAUTH", "replica-cannot-log-in")]
#[case::not_refused("", "replica-cannot-connect")]
fn a_replica_that_has_just_restarted_keeps_its_refused_login(
    #[case] earlier_line: &str,
    #[case] id: &str,
) {
    let changes = json!({
        "REDIS/state/redis/follows": "a",
        "/logs/0/pod": "b",
        "/logs/0/lines": [earlier_line],
        "/logs/1/lines": ["Unable to connect to MASTER"],
    });
    assert_eq!(ids(&findings(PASSWORD, &changes, &[problem(Kind::ReplicaNotSynced)])), [id]);
}

#[rstest]
#[case::with_its_old_settings(true, false, "replica-cannot-connect")]
#[case::with_its_new_settings(false, false, "replica-cannot-log-in")]
#[case::left_running(true, true, "replica-cannot-log-in")]
fn after_an_upgrade_only_a_login_with_the_current_settings_counts(
    #[case] was_refused_before: bool,
    #[case] was_left_running: bool,
    #[case] id: &str,
) {
    let changes = json!({
        "/event": "upgrade",
        "REDIS/state/redis/follows": "a",
        "/logs/0/pod": "b",
        "/logs/0/before_event": was_refused_before,
        "/logs/1/before_event": was_left_running,
        "/logs/0/lines": ["-NOAUTH"],
        "/logs/1/lines": ["Unable to connect to MASTER"],
    });
    assert_eq!(ids(&findings(PASSWORD, &changes, &[problem(Kind::ReplicaNotSynced)])), [id]);
}

const FLUSH: &str = "for node in a b c; do redis-cli -h $node flushall; done";
const RESET: &str = "redis-cli -h a cluster reset hard";

#[rstest]
#[case::a_flush(FLUSH, LOST, json!({}), "set-up-resets-cluster")]
#[case::a_reset(RESET, problem(Kind::ClusterSplit), json!({}), "set-up-resets-cluster")]
#[case::a_reset_gives_a_new_id(RESET, problem(Kind::ClusterSplit),
    json!({"REDIS/state/redis/cluster": [{"id": "new", "flags": "myself"}]}), "set-up-resets-cluster")]
#[case::after_a_check("redis-cli -h a cluster info | grep -q ok || redis-cli -h a flushall", LOST, json!({}), "cause-unknown")]
#[case::a_flush_splits_nothing(FLUSH, problem(Kind::ClusterSplit), json!({}), "cause-unknown")]
#[case::it_did_not_run_again(FLUSH, LOST, json!({"/rerun_setups": []}), "cause-unknown")]
#[case::another_one_ran_again(FLUSH, LOST, json!({"/rerun_setups": ["Job default/other"]}), "cause-unknown")]
#[case::only_words("echo redis-cli flushall # redis-cli cluster reset", LOST, json!({}), "cause-unknown")]
#[case::nothing_was_saved(FLUSH, LOST, json!({"/shards/0/persistence/snapshots": false}), "persistence-off")]
fn a_set_up_is_blamed_if_it_ran_again_and_wipes_the_nodes(
    #[case] script: &str,
    #[case] kind: SymptomKind,
    #[case] changes: Value,
    #[case] id: &str,
) {
    let container = json!({"name": "join", "image": "redis", "command": ["sh", "-c", script]});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "join"},
        "spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}});
    let manifests = format!("{}---\n{job}\n", MANIFESTS.replace("FIELDS", PASSWORD));
    let mut all = json!({"/topology": "cluster", "/rerun_setups": ["Job default/join"]});
    all.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());

    let found = diagnosis_of(&manifests, &all, &[kind]).findings;
    assert_eq!(found[0].id, id, "{found:?}");
    assert_eq!(found[0].subject == "Job default/join", id == "set-up-resets-cluster");
}

#[rstest]
#[case::after_its_restart("b", "cause-unknown")]
#[case::only_before_its_restart("a", "cluster-node-loses-identity")]
fn a_node_that_restarted_with_its_old_id_has_kept_its_file(#[case] run_id: &str, #[case] id: &str) {
    let old_node = json!([{"id": "old", "flags": "myself"}]);
    let seen = json!({"pod": run_id, "run_id": run_id, "state": {"redis": {"cluster": old_node}}});
    let changes = json!({
        "/topology": "cluster",
        "/before/view/members/0/state/redis/cluster": old_node,
        "/views": [{"at_ms": 1, "members": [seen]}],
        "REDIS/state/redis/cluster": [{"id": "new", "flags": "myself"}],
    });
    assert_eq!(ids(&findings(PASSWORD, &changes, &[problem(Kind::ClusterSplit)])), [id]);
}

#[rstest]
#[case::wiped(None, "promoted", 1, true)]
#[case::the_stale_master_has_caught_up(Some("b"), "promoted", 1, false)]
#[case::demoted_without_a_restart(None, "b", 1, false)]
#[case::no_failover(None, "promoted", 0, false)]
fn a_stale_master_wipes_a_successor_that_restarts(
    #[case] follows: Option<&str>,
    #[case] run_id: &str,
    #[case] epoch: u64,
    #[case] is_cause: bool,
) {
    let stale = |redis: Value| json!({"pod": "a", "run_id": "returned", "state": {"redis": redis}});
    let successor = json!({"workload": "Deployment default/redis", "pod": "b", "container": "redis", "run_id": run_id, "state": {"redis": {}}});
    let changes = json!({
        "/views": [
            {"at_ms": 1, "members": [stale(json!({"replication_id": "alone"})), successor, sentinel("s", &json!({"host": "b", "epoch": epoch}))]},
            {"at_ms": 2, "members": [stale(json!({"follows": follows}))]},
        ],
        "REDIS/state/redis": {"follows": "a", "link_up": true, "replication_id": "shared"},
        "/after/view/members/1": stale(json!({"replication_id": "shared"})),
    });
    let found = findings(PASSWORD, &changes, &[LOST]);
    assert_eq!(ids(&found).contains(&"stale-master-wipes-successor"), is_cause, "{found:?}");
}

#[rstest]
#[case(PASSWORD, json!({"/shards/0/config_file": ""}), &["config-file-not-read"])]
#[case::a_copy("args: [sh, -c, 'cp /conf/* /tmp; redis-server --include /tmp/redis.conf']", json!({"/shards/0/config_file": ""}), &[])]
#[case("args: [--include, /conf/redis.conf]", json!({"/shards/0/config_file": ""}), &[])]
#[case("args: [/conf/redis.conf, --maxmemory, 1m]", json!({"/shards/0/config": {"maxmemory": "1000000"}}), &["setting-without-effect"])]
#[case("args: [/conf/redis.conf]", json!({"/shards/0/config": {"maxmemory": "1048576"}}), &[])]
#[case("env: [{name: REDIS_PASSWORD, value: example}]", json!({}), &["variable-without-effect"])]
#[case("env: [{name: REDIS_PASSWORD, value: example}], args: [--requirepass, $(REDIS_PASSWORD)]", json!({}), &[])]
fn configuration_without_effect_is_reported(
    #[case] fields: &str,
    #[case] changes: Value,
    #[case] expected: &[&str],
) {
    assert_eq!(ids(&findings(fields, &changes, &[])), expected);
}

#[test]
fn an_unanswered_request_without_the_password_is_not_tested() {
    let login = json!({"workload": "", "container": "redis", "has_requirepass": true, "unanswered": "no answer"});
    let found = findings(PASSWORD, &json!({"/open_logins": [login]}), &[]);
    assert_eq!((ids(&found), found[0].severity), (vec!["password-not-tested"], Severity::Untested));
}

#[rstest]
#[case(json!(["b", "c", "b"]), "b", "sentinel-knows-redis-twice")]
#[case(json!(["b", "c", "c"]), "b", "no-master")]
#[case(json!(["b", "c", "b"]), "a", "no-master")]
fn the_sentinels_are_blamed_for_a_redis_that_follows_itself_if_they_listed_it_twice(
    #[case] listed: Value,
    #[case] follows: &str,
    #[case] id: &str,
) {
    let changes =
        json!({"REDIS/state/redis/follows": follows, "MONITOR/reachable_replicas": listed});
    assert_eq!(ids(&findings(PASSWORD, &changes, &[problem(Kind::NoMaster)])), [id]);
}

#[rstest]
#[case::listed_twice(json!(["b", "b"]), "b", "sentinel-knows-redis-twice")]
#[case::listed_once(json!(["b"]), "b", "cause-unknown")]
#[case::the_master_is_gone(json!(["b"]), "a", "no-promotable-replica")]
fn sentinels_that_chose_a_replica_did_not_lack_one(
    #[case] listed: Value,
    #[case] master: &str,
    #[case] id: &str,
) {
    let earlier = sentinel("s", &json!({"host": "a", "reachable_replicas": listed}));
    let changes = json!({
        "/views": [{"at_ms": 1, "members": [earlier]}],
        "REDIS/state/redis/follows": master,
        "MONITOR/host": master,
        "MONITOR/run_id": master,
        "MONITOR/reachable_replicas": [],
    });
    assert_eq!(ids(&findings(PASSWORD, &changes, &[NOT_PROMOTED])), [id]);
}

#[rstest]
#[case::in_a_new_pod(json!({}), "data-on-temporary-volume")]
#[case::the_old_pod_is_ending(json!({"REDIS/uid": "a", "REDIS/terminating": true}), "data-on-temporary-volume")]
#[case::in_the_same_pod(json!({"REDIS/uid": "a"}), "cause-unknown")]
fn a_temporary_volume_explains_a_loss_only_if_its_pod_went(
    #[case] mut changes: Value,
    #[case] id: &str,
) {
    changes["/event"] = json!("failover");
    changes["/shards/0/persistence"] = json!({"storage": "empty-dir", "append_only": true});
    assert_eq!(ids(&findings(PASSWORD, &changes, &[LOST])), [id]);
}

#[rstest]
#[case::it_loaded_no_keys(0, "", "persistence-off")]
#[case::it_loaded_keys(300, "", "empty-master-wipes-replicas")]
#[case::it_caught_up(0, "Successful partial resynchronization", "empty-master-wipes-replicas")]
fn a_restarted_replica_is_wiped_only_if_it_had_keys(
    #[case] keys: u64,
    #[case] answer: &str,
    #[case] id: &str,
) {
    let loaded = format!("Done loading RDB, keys loaded: {keys}, keys expired: 0.");
    let lines = [
        loaded.as_str(),
        "Trying a partial resynchronization (request 57cc6b84:2292).",
        answer,
        "Full resync from primary: 310c9020:2291",
        "Done loading RDB, keys loaded: 0, keys expired: 0.",
        "PRIMARY <-> REPLICA sync: Finished with success",
    ];
    let changes = json!({
        "/shards/0/persistence/snapshots": false,
        "/before/view/members/0/state/redis/replication_id": "57cc6b84",
        "/logs/2": {"pod": "c", "container": "redis", "lines": lines},
    });
    assert_eq!(ids(&findings(PASSWORD, &changes, &[LOST])), [id]);
}

#[rstest]
#[case::wiped(PASSWORD, 0, "b", "empty-master-wipes-replicas")]
#[case::it_kept_data(PASSWORD, 5, "b", "cause-unknown")]
#[case::in_a_new_pod(PASSWORD, 0, "gone", "cause-unknown")]
#[case::with_an_append_only_file(
    "args: [--requirepass, example, --appendonly, 'yes']",
    0,
    "b",
    "cause-unknown"
)]
fn a_replica_that_is_promoted_empty_wipes_the_old_master(
    #[case] fields: &str,
    #[case] keys: u64,
    #[case] old_uid: &str,
    #[case] id: &str,
) {
    let replica = json!({"pod": "b", "uid": old_uid, "run_id": "first", "state": {"redis": {"follows": "a"}}});
    let restarted =
        json!({"pod": "b", "run_id": "b", "state": {"redis": {"follows": "a", "keys": keys}}});
    let old_master =
        |redis: Value| json!({"pod": "a", "run_id": "returned", "state": {"redis": redis}});
    let changes = json!({
        "/event": "failover",
        "/shards/0/persistence/append_only": true,
        "/before/view/members/2": replica,
        "/views": [{"at_ms": 1, "members": [old_master(json!({"follows": "a", "keys": 300})), restarted]}],
        "/after/view/members/2": old_master(json!({"follows": "b", "link_up": true})),
    });
    assert_eq!(ids(&findings(fields, &changes, &[LOST])), [id]);
}

#[rstest]
#[case::a_stand_in("sh: 1: nc: not found", &[], Severity::Untested)]
#[case::without_a_shell("exec: \"nc\": executable file not found in $PATH", &[], Severity::Untested)]
#[case::the_image_itself("sh: 1: nc: not found", &["redis"], Severity::Error)]
#[case::a_script_of_the_manifests("sh: 1: /health/ping.sh: not found", &[], Severity::Error)]
#[case::a_refused_login("NOAUTH", &[], Severity::Error)]
fn a_probe_that_lacks_a_tool_of_its_image_is_no_error(
    #[case] output: &str,
    #[case] pulled: &[&str],
    #[case] severity: Severity,
) {
    let warning = json!({"object": "b", "reason": "Unhealthy", "message": format!("Readiness probe failed: {output}")});
    let found = findings(
        PASSWORD,
        &json!({"/warnings": [warning], "/pulled": pulled}),
        &[problem(Kind::NotReady)],
    );
    assert_eq!((ids(&found), found[0].severity), (vec!["readiness-probe-fails"], severity));
    assert_eq!(found[0].to_string().contains("install nc"), severity == Severity::Untested);
}

fn event(pod: &str, reason: &str, message: &str) -> Value {
    json!([{"object": pod, "container": "redis", "reason": reason, "message": message}])
}

fn restarted(container: &str, reason: &str) -> Value {
    json!([{"container": container, "count": 1, "last_exit": [reason, 137]}])
}

#[rstest]
#[case::as_a_kubelet_reports_it(json!({"/warnings": event("a", "FailedPreStopHook", "PreStopHook failed")}), "Warning hook-fails")]
#[case::without_time(json!({"/warnings": event("a", "FailedPreStopHook", ""), "/event": "pod-force-deleted"}), "")]
#[case::of_the_old_manifests(json!({"/warnings": event("a", "FailedPreStopHook", ""), "/event": "upgrade"}), "")]
#[case::of_an_application(json!({"/warnings": event("shop", "FailedPreStopHook", "")}), "")]
#[case::without_a_tool(json!({"/warnings": event("a", "FailedPreStopHook", "sh: 1: nc: not found")}), "Untested hook-fails")]
#[case(json!({"/warnings": event("b", "FailedPostStartHook", "")}), "Warning hook-fails")]
#[case(json!({"/warnings": event("b", "FailedMount", "")}), "")]
#[case(json!({"/warnings": event("b", "Evicted", "")}), "Warning warning-event")]
#[case(json!({"REDIS/restarted": restarted("metrics", "OOMKilled")}), "Warning unplanned-restart")]
#[case::beside_the_victim(json!({"REDIS/restarted": restarted("metrics", "OOMKilled"), "/faults/0/pods": ["b"], "/event": "container-killed"}),
    "Warning unplanned-restart")]
#[case::before_the_fault(json!({"/before/view/members/0/restarted": restarted("redis", "Error"), "/faults/0/pods": ["a"]}),
    "Warning unplanned-restart")]
#[case::by_the_fault(json!({"REDIS/restarted": restarted("redis", "Error"), "/faults/0/pods": ["b"]}), "")]
#[case(json!({"/faults/0/overdue": [["a", "redis"]]}), "Warning killed-after-grace-period")]
#[case(json!({"/faults/0/overdue": [["a", "redis"]], "/logs/0/lines": ["7:M Server initialized"]}), "Warning sigterm-not-delivered")]
#[case::just_in_time(json!({"/faults/0/overdue": [["a", "redis"]], "/logs/0/lines": ["Redis is now ready to exit"]}), "")]
fn what_the_fault_does_not_explain_gets_a_finding(#[case] changes: Value, #[case] expected: &str) {
    let found: Vec<String> = findings(PASSWORD, &changes, &[])
        .iter()
        .map(|finding| format!("{:?} {}", finding.severity, finding.id))
        .collect();
    assert_eq!(found.join(", "), expected);
}

#[rstest]
#[case::stand_in(&["redis"], "the stand-in for its image crashed", true)]
#[case::existing_cluster(&[], "the server crashed", false)]
fn only_a_crash_of_a_stand_in_is_a_hint(
    #[case] stand_ins: &[&str],
    #[case] words: &str,
    #[case] is_hint: bool,
) {
    let crashed = json!([{"container": "redis", "count": 1, "last_exit": ["Error", 139]}]);
    let changes = json!({
        "/before/view/members/0/restarted": crashed,
        "/faults/0/pods": ["a"],
        "/stand_ins": stand_ins,
    });
    let usage = RedisUsage { hides_findings: true, ..RedisUsage::default() };
    let manifests = MANIFESTS.replace("FIELDS", PASSWORD);
    let found = diagnosis_for(&usage, &manifests, &changes, &[]).findings;
    assert_eq!(ids(&found), ["unplanned-restart"]);
    assert!(found[0].text.contains(words), "{found:?}");
    assert_eq!(found[0].is_hint, is_hint);
}

#[rstest]
#[case("", "", "data", true)]
#[case("", "--rdb-version-check, relaxed", "data", false)]
#[case("", "", "empty", false)]
#[case("--save, ''", "", "data", false)]
#[case("--appendonly, 'yes', --aof-use-rdb-preamble, 'no'", "", "data", false)]
fn the_tags_warn_only_of_files_that_would_be_refused(
    #[case] old: &str,
    #[case] new: &str,
    #[case] claim: &str,
    #[case] warns: bool,
) {
    let [old, new] =
        [("redis:8", old, "data"), ("valkey/valkey:9", new, claim)].map(|(image, args, claim)| {
            let container = format!(
                "{{name: redis, image: '{image}', args: [{args}], volumeMounts: [{{name: data, \
                 mountPath: /data}}]}}"
            );
            let spec = format!(
                "{{containers: [{container}], volumes: [{{name: data, persistentVolumeClaim: \
                 {{claimName: {claim}}}}}]}}"
            );
            ManifestSet::parse(
                &format!("{{apiVersion: v1, kind: Pod, metadata: {{name: redis}}, spec: {spec}}}"),
                "r.yaml",
            )
            .unwrap()
        });
    let roles = Roles::of(&new);
    let index = ObjectIndex::new(&new);
    let usage = RedisUsage::default();
    let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
    assert_eq!(
        ids(&findings_from_image_tags(&facts, Roles::of(&old).redis.first()))
            == ["data-format-unreadable"],
        warns
    );
}

#[test]
fn consequences_fold_into_their_cause_with_the_worst_severity() {
    let kinds =
        [Kind::NoMaster, Kind::Crash, Kind::Crash, Kind::SentinelWithoutMaster].map(problem);
    let found = findings(PASSWORD, &json!({"REDIS/state": {"crashing": "exit 1"}}), &kinds);
    assert_eq!(
        (ids(&found), found[0].severity),
        (vec!["container-does-not-start"], Severity::Error)
    );
}

#[rstest]
#[case("rollout", "Recreate")]
#[case("pod-deleted", "Use a StatefulSet")]
fn the_fix_for_overlapping_pods_depends_on_the_event(#[case] event: &str, #[case] fix: &str) {
    let found =
        findings(PASSWORD, &json!({"/event": event, "/logs/0/lines": saved_at(6)}), &[LOST]);
    assert!(found[0].fix.as_ref().unwrap().text.contains(fix), "{found:?}");
}

#[rstest]
#[case::of_the_other_pod("claim data-b", false)]
#[case::of_another_template("claim store-b", true)]
fn a_claim_is_new_only_if_its_name_changed(#[case] claim: &str, #[case] is_new: bool) {
    let changes = json!({
        "/event": "upgrade", "/shards/0/persistence/source": "claim data-a",
        "/upgrade": {"shards": [{"pod": "b", "persistence": {"storage": "claim", "snapshots": true, "source": claim}}]},
    });
    let found = findings(PASSWORD, &changes, &[LOST]);
    assert_eq!(ids(&found).contains(&"volume-replaced"), is_new, "{found:?}");
}

#[test]
fn each_start_in_a_script_is_made_to_follow_the_current_master() {
    let text = "
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  replicas: 3
  template:
    spec:
      containers:
      - {name: sentinel, image: redis, command: [sh, -c, 'echo sentinel monitor m redis-0.redis \
                6379 2 > /s.conf; redis-sentinel /s.conf']}
      - name: redis
        image: redis
        command:
        - sh
        - -c
        - |
          if [ $HOSTNAME = redis-0 ]; then
            exec redis-server --appendonly yes
          fi
          exec redis-server --replicaof redis-0.redis 6379
";
    let finding = crate::failed_start("StatefulSet default/redis".into(), String::new(), None);
    let edits = super::repairs::repair_edits_of_rule(
        &ManifestSet::parse(text, "a.yaml").unwrap(),
        &RedisUsage::default(),
        &Finding { id: "second-master".into(), ..finding },
    );
    let fixed = redis_conformance_manifest::Edit::apply(text, &edits.unwrap()).unwrap();
    assert_eq!(
        (fixed.matches("get-master-addr-by-name m").count(), fixed.matches(" ${role:-}\n").count()),
        (2, 2),
        "{fixed}"
    );
}

#[rstest]
#[case::immutable(Some("spec.serviceName"), "spec: Forbidden", "kubectl delete --cascade=orphan")]
#[case::selector(
    Some("spec.selector.matchLabels.app"),
    "spec: Forbidden",
    "give the running pods the new labels"
)]
#[case::label_of_a_claim(
    Some("spec.volumeClaimTemplates[0].metadata.labels.chart"),
    "spec: Forbidden",
    "--cascade=orphan"
)]
#[case::other_claims(
    Some("spec.volumeClaimTemplates[0].metadata.name"),
    "spec: Forbidden",
    "move the data"
)]
#[case::invalid(None, "volumeMounts[0].name: Not found", "Correct what")]
#[case::default_in_the_way(
    None,
    "spec.updateStrategy.rollingUpdate: Invalid value",
    "rollingUpdate: null"
)]
fn only_an_immutable_field_is_a_reason_to_delete(
    #[case] field: Option<&str>,
    #[case] reason: &str,
    #[case] advice: &str,
) {
    let refused = json!({"/upgrade": {"refused": [{"object": "StatefulSet default/redis", "field": field, "reason": reason}]}});
    let found = findings(PASSWORD, &refused, &[SymptomKind::Refused { update: 0 }]);
    let text = &found[0].fix.as_ref().unwrap().text;
    assert!(
        text.contains(advice)
            && text.contains("delete") == field.is_some_and(|field| !field.ends_with(".name")),
        "{text}"
    );
}
