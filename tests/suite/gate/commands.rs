//! A command that names a Service of Redis is a client.

use super::{CLAIM, between, provides::SERVICE};
use redis_conformance_testing::Finished;
use rstest::rstest;

const BACKUP: &str = "apiVersion: batch/v1\nkind: CronJob\nmetadata: {name: backup}
spec:\n  schedule: 0 3 1 1 *\n  jobTemplate:\n    spec:\n      template:\n        spec:
          restartPolicy: Never
          volumes: [{name: s, configMap: {name: scripts}}]
          initContainers: [{name: wait, image: busybox, command: [sh, -c, 'FIRST']}]
          containers: [{name: save, image: 'redis:7', command: [sh, -c, 'MAIN'], volumeMounts: [{name: s, mountPath: /s}]}]
---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: scripts}\ndata:
  save.sh: |\n    FROM=jobs\n    redis-cli -h \"$FROM\" --rdb /tmp/a
  save.py: |\n    store = redis.Redis(host=\"jobs\", port=6379)\n";
const CONNECTS: &str = "CronJob default/backup still connects to it";
const NAMES: &str = "CronJob default/backup still names it";

fn renamed(before: &str, after: &str) -> Finished {
    let service = SERVICE.replace("name: jobs", "name: queue");
    between(
        &[("a/r.yaml", CLAIM), ("a/v.yaml", SERVICE), ("a/b.yaml", before)],
        &[("a/v.yaml", &service), ("a/b.yaml", after)],
        &[],
    )
}

#[rstest]
#[case::host("MAIN", "redis-cli -h jobs save", 1, CONNECTS)]
#[case::url("MAIN", "redis-cli -u redis://jobs.default.svc:6379 save", 1, "backup")]
#[case::init_container("FIRST", "until nc -z jobs 6379; do sleep 1; done", 1, CONNECTS)]
#[case::mounted_script("MAIN", "sh /s/save.sh", 1, CONNECTS)]
#[case::another_language("MAIN", "python /s/save.py", 4, NAMES)]
fn a_command_must_follow_a_renamed_service(
    #[case] at: &str,
    #[case] command: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let backup = BACKUP.replace(at, command);
    renamed(&backup, &backup).is(exit, &[words]);
    renamed(&backup, &backup.replace("jobs", "queue")).is(0, &["nothing got worse"]);
}

#[test]
fn a_message_a_key_and_an_unused_script_are_no_clients() {
    let backup = BACKUP.replace("MAIN", "echo redis-cli -h jobs; redis-cli -h HOST llen jobs");
    renamed(&backup.replace("HOST", "jobs"), &backup.replace("HOST", "queue"))
        .is(0, &["nothing got worse"]);
}
