//! Whatever else a change does, one harmful part is enough to drop it.

use super::*;
use proptest::{prelude::*, sample::subsequence};
use redis_conformance_manifest::pointer;
use serde_json::{Value, json};

const SUBJECT: &str = "Deployment default/redis";
const SET: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  replicas: 2
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - name: redis
        image: redis:8
        args: [--requirepass, example, --appendonly, 'yes', --maxmemory, 64mb, --tls-port, '6380', \
                   --port, '0', --loglevel, notice]
        volumeMounts: [{name: data, mountPath: /data}]
      - {name: backup, image: busybox, volumeMounts: [{name: data, mountPath: /data}]}
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
apiVersion: v1
kind: Pod
metadata: {name: other, annotations: {checksum/config: old}}
spec:
  containers: [{name: redis, image: redis, args: [/conf/redis.conf], volumeMounts: [{name: conf, \
                   mountPath: /conf}]}]
  volumes: [{name: conf, configMap: {name: conf}}]
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: conf}, data: {redis.conf: maxmemory 1gb}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed}, spec: \
                   {podSelector: {}}}
---
{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: \
                   [{port: 6380}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: replica}, spec: {containers: [{name: redis, image: \
                   redis, args: [--replicaof, redis, '6380']}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {web.conf: old}}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers: [{name: web, image: web, volumeMounts: [{name: conf, mountPath: /conf}]}]
  volumes: [{name: conf, configMap: {name: web}}]
";

/// The index of an object, a pointer in which `REDIS` is the container under repair, and its new
/// value.
type Change = (usize, &'static str, Value);

fn harmless() -> Vec<Change> {
    vec![
        (0, "REDIS/args/11", "warning".into()),
        (0, "REDIS/args/5", "128mb".into()),
        (0, "REDIS/command", json!(["sh", "-c", "exec docker-entrypoint.sh \"$@\"", "sh"])),
        (0, "/spec/replicas", 3.into()),
        (0, "/spec/template/spec/securityContext/fsGroup", 999.into()),
        (1, "/metadata/annotations/checksum~1config", "new".into()),
        (5, "/spec/restartPolicy", "Always".into()),
    ]
}

fn harmful() -> Vec<(Change, &'static str)> {
    vec![
        ((0, "REDIS/args/1", "".into()), "the login"),
        ((0, "REDIS/args/7", "0".into()), "the login"),
        ((0, "REDIS/args/9", "6379".into()), "TLS"),
        ((0, "REDIS/args/3", "no".into()), "the persistence"),
        (
            (0, "/spec/template/spec/volumes/0", json!({"name": "data", "emptyDir": {}})),
            "the persistence",
        ),
        ((0, "/spec/replicas", 1.into()), "the replication"),
        ((0, "REDIS/command", json!(["redis-server"])), "the privileges"),
        (
            (0, "/spec/template/spec/containers/1/volumeMounts/0/mountPath", "/other".into()),
            "container backup",
        ),
        ((1, "/spec/restartPolicy", "Never".into()), "Pod default/other"),
        ((2, "/data/redis.conf", "maxmemory 2gb".into()), "Pod default/other"),
        ((3, "/spec/ingress", json!([{}])), "NetworkPolicy"),
        ((6, "/data/web.conf", "new".into()), "container web"),
    ]
}

fn judged(changes: impl IntoIterator<Item = Change>) -> Result<AcceptedRepair, String> {
    let before = ManifestSet::parse(SET, "a.yaml").expect("a set");
    let mut after = before.clone();
    for (index, at, value) in changes {
        pointer::set(
            &mut after.objects[index].json,
            &at.replace("REDIS", "/spec/template/spec/containers/0"),
            value,
        );
    }
    judge(&before, &after, SUBJECT)
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(128))]

    #[test]
    fn a_change_passes_until_one_part_of_it_does_harm(
        changes in subsequence(harmless(), 0..=7),
        (harm, reason) in prop::sample::select(harmful()),
    ) {
        prop_assert_eq!(judged(changes.clone()).map(|passed| [passed.risks, passed.initial_data_changes].concat()), Ok(Vec::new()));
        let dropped = judged(changes.into_iter().chain([harm])).err().unwrap_or_default();
        prop_assert!(dropped.contains(reason), "{}", dropped);
    }
}

#[test]
fn a_lower_maxmemory_is_a_risk_and_recreate_needs_a_patch() {
    let passed =
        judged([(0, "REDIS/args/5", "32mb".into()), (0, "/spec/strategy/type", "Recreate".into())])
            .expect("it passes");
    assert!(
        passed.risks[0].contains("below 32 MiB")
            && passed.preparations[0].contains("kubectl patch deployment redis"),
        "{passed:?}"
    );
}

#[rstest::rstest]
fn converting_the_snapshot_is_a_risk_whatever_a_sidecar_copies(
    #[values("dump.rdb", "appendonly.aof")] file: &str,
) {
    let yaml = SET.replacen(
        "image: busybox,",
        &format!("image: busybox, command: [cp, /data/{file}, /backups],"),
        1,
    );
    let before = ManifestSet::parse(&yaml, "a.yaml").expect("a set");
    let mut after = before.clone();
    let init = json!([{"name": "convert-snapshot", "image": "redis:8", "command": ["cp", "dump.rdb", "appendonly.aof"]}]);
    pointer::set(&mut after.objects[0].json, "/spec/template/spec/initContainers", init);
    let risks = |after| judge(&before, after, SUBJECT).expect("it passes").risks.concat();
    assert_eq!(risks(&before), "");
    assert!(risks(&after).contains("Redis loads the old append-only file"));
}

#[test]
fn no_pod_behind_a_service_for_writes_becomes_a_replica() {
    let script = "case $HOSTNAME in *-0) ;; *) role='--replicaof redis-0.redis 6380' ;; \
                  esac\nexec docker-entrypoint.sh \"$@\" $role";
    let follow: Change = (0, "REDIS/command", json!(["sh", "-c", script, "sh"]));
    let dropped = judged([follow.clone()]).expect_err("it is dropped");
    assert!(
        dropped.starts_with("Service default/redis would send writes to replicas"),
        "{dropped}"
    );
    judged([follow, (4, "/spec/clusterIP", "None".into())]).expect("a headless Service passes");
}

#[test]
fn the_patch_names_the_namespace() {
    let set = ManifestSet::parse(
        &SET.replacen("{name: redis}", "{name: redis, namespace: shop}", 1),
        "a.yaml",
    )
    .expect("a set");
    let mut new = set.objects[0].clone();
    pointer::set(&mut new.json, "/spec/strategy/type", "Recreate".into());
    assert!(
        strategy_patch((&set.objects[0], &new))
            .is_some_and(|step| step.contains("deployment redis --namespace shop "))
    );
}

#[rstest::rstest]
fn sentinels_are_repaired_unless_they_watch_a_cluster(#[values("yes", "no")] cluster: &str) {
    let workload = |name: &str, arguments: &str| {
        let pod = format!(
            "{{metadata: {{labels: {{app: {name}}}}}, spec: {{containers: [{{name: a, image: \
             redis, args: [{arguments}]}}]}}}}"
        );
        let spec = format!(
            "{{serviceName: {name}, selector: {{matchLabels: {{app: {name}}}}}, template: {pod}}}"
        );
        format!(
            "---\n{{apiVersion: apps/v1, kind: StatefulSet, metadata: {{name: {name}}}, spec: \
             {spec}}}\n"
        )
    };
    let yaml = workload("redis", &format!("--cluster-enabled, '{cluster}'"))
        + &workload(
            "sentinel",
            "redis-sentinel, /a.conf, --sentinel monitor m redis-0.redis 6379 2",
        );
    let set = ManifestSet::parse(&yaml, "a.yaml").expect("a set");
    let reason = judge(&set, &set, "StatefulSet default/sentinel").err();
    assert_eq!(
        reason.map(|reason| reason.contains("watch StatefulSet default/redis, a Cluster")),
        (cluster == "yes").then_some(true)
    );
}

#[rstest::rstest]
#[case("apendonly yes", "appendonly yes", "ignores a snapshot")]
#[case("appendonly yes # on", "appendonly yes", "ignores a snapshot")]
#[case("\u{feff}appendonly yes", "appendonly yes", "ignores a snapshot")]
#[case("dbfilname a.rdb", "dbfilename a.rdb", "dbfilename")]
#[case("apendfilename a.aof", "appendfilename a.aof", "appendfilename")]
#[case("appenddirname a # b", "appenddirname a", "appenddirname")]
#[case("dir /data/a # b", "dir /data/a", "to dir")]
#[case("replicof a 1", "replicaof a 1", "replicaof")]
#[case("databses 1", "databases 1", "databases")]
#[case("maxmemory 1mb # b", "maxmemory 1mb", "below 1 MiB")]
#[case("maxmemory-polcy allkeys-lru", "maxmemory-policy allkeys-lru", "deletes keys")]
#[case("dbfilname dump.rdb", "dbfilename dump.rdb", "")]
#[case("loglevl notice", "loglevel notice", "")]
fn a_setting_that_comes_into_force_may_harm_earlier_data(
    #[case] before: &str,
    #[case] after: &str,
    #[case] expected: &str,
) {
    let [before, after] = [before, after].map(|config| {
        let mut set = ManifestSet::parse(SET, "a.yaml").expect("a set");
        set.objects[2].json["data"]["redis.conf"] = config.into();
        set
    });
    let passed = judge(&before, &after, "Pod default/other").expect("it passes");
    let steps = [passed.risks, passed.initial_data_changes].concat().concat();
    assert!(steps.contains(expected) && steps.is_empty() == expected.is_empty(), "{steps}");
}

#[rstest::rstest]
#[case("REDIS/volumeMounts/0/subPath", "redis")]
#[case("REDIS/workingDir", "/data/redis")]
#[case("/spec/template/spec/volumes/0/persistentVolumeClaim/claimName", "other")]
fn another_directory_has_other_data(#[case] at: &'static str, #[case] value: &str) {
    assert!(
        judged([(0, at, value.into())])
            .expect("it passes")
            .initial_data_changes
            .concat()
            .contains("the data directory")
    );
}

#[test]
fn a_file_that_is_no_longer_removed_is_other_data() {
    let [before, after] = ["rm /data/dump.rdb", "true"].map(|script| {
        let init = format!(
            "initContainers: [{{name: tidy, image: busybox, command: [sh, -c, \
                 '{script}']}}]\n      containers:"
        );
        ManifestSet::parse(&SET.replacen("containers:", &init, 1), "a.yaml").expect("a set")
    });
    assert!(
        judge(&before, &after, SUBJECT)
            .expect("it passes")
            .initial_data_changes
            .concat()
            .contains("removed until now")
    );
}

#[rstest::rstest]
#[case("command: [cat, /conf/redis.conf]", false)]
#[case("livenessProbe: {exec: {command: [cat, /conf/redis.conf]}}", true)]
fn a_sidecar_reads_the_files_that_its_start_names(#[case] field: &str, #[case] passes: bool) {
    let sidecar = format!(
        "containers: [{{name: side, image: busybox, {field}, volumeMounts: [{{name: conf, \
         mountPath: /conf}}]}}, "
    );
    let before =
        ManifestSet::parse(&SET.replacen("containers: [", &sidecar, 1), "a.yaml").expect("a set");
    let mut after = before.clone();
    after.objects[2].json["data"]["redis.conf"] = "maxmemory 2gb".into();
    assert_eq!(judge(&before, &after, "Pod default/other").is_ok(), passes);
}
