//! The line of `check` says what a Redis keeps and who reaches it.

use super::{BARE, ONLY_DATA, SENTINELS, set};
use crate::predict;
use redis_conformance_manifest::{ObjectIndex, Roles, applications::ApplicationAnalysis};

const EMPTY_DIR: &str = "volume: {emptyDir: {}, persistentVolumeClaim: null}";
const SNAPSHOTS: &str = "redis.conf: appendonly no";
const HOST_VOLUME: &str = "more: [{apiVersion: v1, kind: PersistentVolume, metadata: {name: \
                           disk}, spec: {storageClassName: standard, capacity: {storage: 1Gi}, \
                           accessModes: [ReadWriteOnce], hostPath: {path: /kv}}}]";

#[rstest::rstest]
#[case(
    "redis.conf: appendfsync always",
    "keeps all at a container restart, a kill and a rollout (append-only file on claim data); no \
     client in these files names"
)]
#[case("{}", "keeps all at a container restart and a rollout, all but the last writes at a kill (")]
#[case(
    &format!("{SENTINELS}\n{EMPTY_DIR}\nredis.conf: appendfsync always"),
    "all but the last writes at a kill"
)]
#[case(
    SNAPSHOTS,
    "keeps all at a container restart and a rollout, its last snapshot at a kill (snapshots on \
     claim data)"
)]
#[case(
    EMPTY_DIR,
    "keeps all at a container restart, all but the last writes at a kill, nothing at a rollout \
     (append-only file on an emptyDir)"
)]
#[case(BARE, "keeps nothing at a container restart, a kill and a rollout (no volume)")]
#[case(
    "redis.conf: |\n  appendonly no\n  save ''",
    "keeps nothing at a container restart, a kill and a rollout (persistence is off)"
)]
#[case(
    "redis.conf: |\n  appendonly no\n  shutdown-on-sigterm nosave",
    "keeps its last snapshot at a container restart, a kill and"
)]
#[case(
    "kind: Deployment",
    "keeps all at a container restart, all but the last writes at a kill (append-only file on \
     claim data), unknown at a rollout (see pods-"
)]
#[case(
    "volume: {hostPath: {path: /kv}, persistentVolumeClaim: null}",
    "unknown at a rollout (it may move to another node)"
)]
#[case(
    HOST_VOLUME,
    "(append-only file on a hostPath behind claim data), unknown at a rollout (it may move to \
     another node)"
)]
#[case(&format!("{SNAPSHOTS}\ncontainer: {{image: 'redis:6.0.16'}}"), "(persistence is off)")]
#[case(&format!("{SNAPSHOTS}\ncontainer: {{image: 'redis:6'}}"), "its last snapshot at a kill")]
#[case("redis.conf: include /other.conf", "what it keeps is unknown (the files do not show")]
#[case("redis.conf: apendfsync always", "what it keeps is unknown (see misspelt-setting)")]
#[case("redis.conf: replicaof other 6379", "what it keeps is unknown (it copies its master)")]
#[case(
    "container: {lifecycle: {postStart: {exec: {command: [redis-cli, flushall]}}}}",
    "is unknown (a hook runs at its start)"
)]
#[case(&format!("{SNAPSHOTS}\npod: {{terminationGracePeriodSeconds: 0}}"), "and a rollout (it may not save when it stops)")]
#[case(
    "redis.conf: |\n  appendonly no\n  save ''\n  shutdown-on-sigterm save",
    "keeps all at a container restart and a rollout"
)]
#[case(
    "redis.conf: dbfilename ${POD}.rdb",
    "unknown at a rollout (the next pod may read other files)"
)]
#[case(&format!("pod: {{initContainers: [{{name: a, image: a, {ONLY_DATA}}}]}}"), "unknown at a rollout (an init container mounts its data)")]
#[case(&format!("pod: {{initContainers: [{{name: a, image: a, command: [chown, '1', /data], {ONLY_DATA}}}]}}"), "and a rollout, all but the last writes at a kill (append-")]
#[case("pod: {hostNetwork: true}\nredis.conf: requirepass example", "; open to other machines")]
#[case("spec: {replicas: 0}", "what it keeps is unknown (it has 0 replicas)")]
#[case(&format!("{SENTINELS}\n{EMPTY_DIR}"), "unknown at a rollout (append-only file on an emptyDir, and a replica may take over)")]
#[case("application: {REDIS_HOST: redis}", "; reached by Pod default/shop; no password")]
#[case("application: {REDIS_URL: 'redis://redis:1'}", "; Pod default/shop may fail to reach it")]
#[case("service: {type: NodePort}", "; open to other machines; no password")]
#[case("service: {type: NodePort}\nredis.conf: requirepass --masterauth", "; no password")]
#[case("service: {selector: {app: other}}", "; no Service leads to it")]
fn one_line_says_what_redis_keeps_and_who_reaches_it(#[case] example: &str, #[case] words: &str) {
    let set = set(example);
    let applications = ApplicationAnalysis::from_set(&set);
    let (_, lines) = predict(&ObjectIndex::new(&set), &Roles::of(&set), |redis| {
        applications.usage(redis, None, true)
    });
    assert!(lines.len() == 1 && lines[0].text.contains(words), "{lines:#?}");
}

#[test]
fn a_generated_password_may_begin_with_dashes() {
    let set = set("service: {type: NodePort}\nredis.conf: requirepass --Xy7example");
    let applications = ApplicationAnalysis::from_set(&set);
    let (_, lines) = predict(&ObjectIndex::new(&set), &Roles::of(&set), |redis| {
        applications.usage(redis, None, true)
    });
    assert!(lines.len() == 1 && !lines[0].text.contains("no password"), "{lines:#?}");
}
