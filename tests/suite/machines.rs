//! A limit of the machine is never the fault of the manifests, and never a pass.

use crate::{executable, trace::Trace};
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use std::{fs, process::Command};

/// Each runs the program, which is `"$@"`, on such a machine. The mount and the limits are those of
/// new namespaces.
const WITHOUT_CGROUP: &str = r#"[ "$(id -u)" = 0 ] || user=--map-root-user
    exec unshare $user --mount sh -ec 'mount -t tmpfs -o ro none /sys/fs/cgroup; exec "$@"' sh "$@""#;
const WITHOUT_NAMESPACES: &str = r#"exec unshare --map-root-user sh -ec 'echo 0 >/proc/sys/user/max_user_namespaces; exec "$@"' sh "$@""#;

const PING: &str = r#"Then Redis answers "PING" with "PONG""#;
const CONFIG: (&str, &str) =
    ("redis-conformance.yaml", "systems: {shop: {features: shop.feature, manifests: redis.yaml}}");

/// A Redis behind a Service, with further fields for its container and its pod.
fn redis(container: &str, pod: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: redis}}
spec:
  selector: {{matchLabels: {{app: redis}}}}
  template:
    metadata: {{labels: {{app: redis}}}}
    spec:
      containers:
      - name: redis
        image: redis:7
        {container}
      {pod}
---
{{apiVersion: v1, kind: Service, metadata: {{name: redis}}, spec: {{selector: {{app: redis}}, ports: [{{port: 6379}}]}}}}
"
    )
}

fn feature(steps: &str) -> String {
    format!(
        "Feature: Shop\n@SHOP-1\nRule: It holds\nScenario: it is tried\nGiven Redis runs\n{steps}\n"
    )
}

/// Asserts the exit code, and returns all output with single spaces between its words.
fn run(machine: &str, files: &[(&str, &str)], arguments: &str, exit: i32) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, text) in files {
        fs::write(folder.path().join(name), text).expect("written");
    }
    let mut command = Command::new("sh");
    command.args(["-c", machine, "sh", executable::PATH]).args(arguments.split(' '));
    let answer = command.current_dir(folder.path()).finish().on_one_line();
    answer.is(exit, &[]);
    answer.output
}

#[rstest]
#[case::enough(
    "resources: {limits: {memory: 32Mi}}\n        readinessProbe: {exec: {command: [redis-cli, ping]}}",
    "",
    0
)]
#[case::redis_needs_more("resources: {limits: {memory: 2Mi}}", "", 1)]
#[case::an_init_container_needs_more(
    "",
    "initContainers: [{name: seed, image: 'redis:7', resources: {limits: {memory: 8Mi}}, command: [sh, -c, 'all=`seq 4000000`; sleep 9']}]",
    1
)]
fn memory_limits_hold_without_a_cgroup(
    #[case] container: &str,
    #[case] pod: &str,
    #[case] exit: i32,
) {
    let output = run(
        WITHOUT_CGROUP,
        &[("redis.yaml", &redis(container, pod))],
        "verify --event pod-deleted,rollout",
        exit,
    );
    assert_eq!(output.contains("OOMKilled"), exit == 1, "{output}");
    assert_eq!(output.matches("Memory limits were only polled").count(), 1, "{output}");
}

#[rstest]
#[case("verify .", true)]
#[case("verify shop", true)]
#[case("fix", true)]
#[case("demo --tour", false)]
fn without_namespaces_the_files_are_still_checked(#[case] arguments: &str, #[case] predicts: bool) {
    let files = [
        CONFIG,
        ("shop.feature", &feature(PING)),
        ("redis.yaml", &redis("args: [--apendonly, 'yes']", "")),
    ];
    let output = run(WITHOUT_NAMESPACES, &files, arguments, 3);
    assert!(
        output.contains("no namespaces")
            && output.contains("Nothing was tested. `redis-conformance check`"),
        "{output}"
    );
    assert_eq!(output.matches("[misspelt-setting]").count(), usize::from(predicts), "{output}");
}

/// The local target drops packets, so a `redis-cli` that goes to a closed port stands for a policy
/// that rejects them.
#[rstest]
#[case::rejected("1", 0)]
#[case::reached("8379", 1)]
fn a_rejected_connection_has_reached_no_pod(#[case] port: &str, #[case] exit: i32) {
    let container = "env: [{name: PATH, value: '/tools:/usr/local/bin:/usr/bin:/bin'}]\n        volumeMounts: [{name: a, mountPath: /tools}]";
    let script =
        format!(r"#!/bin/sh\nexec /usr/local/bin/redis-cli `echo $* | sed s/8379/{port}/`");
    let manifests = format!(
        "{}---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}, data: {{redis-cli: \"{script}\"}}}}",
        redis(container, "volumes: [{name: a, configMap: {name: a, defaultMode: 365}}]")
    );
    let feature = feature(
        r#"Then no Redis pod reaches a pod in namespace "default" with the label "app: web""#,
    );
    let output = run(
        r#"exec "$@""#,
        &[CONFIG, ("shop.feature", &feature), ("redis.yaml", &manifests)],
        "verify shop",
        exit,
    );
    assert_eq!(output.contains("redis-0 reaches a pod"), exit == 1, "{output}");
}

#[rstest]
#[case::soft("-Sn 64")]
#[case::hard("-n 128")]
fn a_sound_redis_passes_with_few_open_files(#[case] limit: &str) {
    let arguments = "verify --jobs 40 --event container-killed,container-terminated,pod-deleted,pod-force-deleted,rollout,node-drained";
    run(&format!(r#"ulimit {limit}; exec "$@""#), &[("redis.yaml", &redis("", ""))], arguments, 0);
}

#[rstest]
#[case::the_run_lacks_files(32, PING, 3)]
#[case::redis_lacks_files(
    1024,
    r#"Then the setting "maxclients" of each Redis is at least 5000"#,
    3
)]
#[case::another_cause(1024, r#"Then the setting "appendonly" of each Redis is "yes""#, 1)]
fn a_failure_for_want_of_files_is_no_verdict(
    #[case] limit: u32,
    #[case] check: &str,
    #[case] exit: i32,
) {
    let files = [CONFIG, ("shop.feature", &feature(check)), ("redis.yaml", &redis("", ""))];
    let output = run(&format!(r#"ulimit -n {limit}; exec "$@""#), &files, "verify shop", exit);
    assert_eq!(output.contains(&format!("limit of {limit} open files")), exit == 3, "{output}");
}

/// The evidence is written last, so at some low limit it is the first to lack a file.
#[test]
fn evidence_that_lacks_a_file_names_the_limit() {
    let at_that_limit = r#"for limit in $(seq 8 24); do
        output=$(ulimit -n $limit; "$@" 2>&1); code=$?
        case $output in *result.json*) echo "$output"; exit $code ;; esac
    done"#;
    let files = [CONFIG, ("shop.feature", &feature(PING)), ("redis.yaml", &redis("", ""))];
    let output = run(at_that_limit, &files, "verify shop", 3);
    assert!(output.contains("evidence was lost"), "{output}");
    assert!(output.contains("open files may be the cause"), "{output}");
}

#[rstest]
#[case::beside_others(8, true)]
#[case::alone(1, false)]
fn only_an_outage_that_was_measured_alone_is_too_long(#[case] jobs: u8, #[case] is_repeated: bool) {
    let arguments = format!("verify --event pod-deleted,rollout --max-outage 1ms --jobs {jobs}");
    let output = run(r#"exec "$@""#, &[("redis.yaml", &redis("", ""))], &arguments, 1);
    assert!(output.contains("outage-too-long"), "{output}");
    assert_eq!(output.contains("it ran again alone"), is_repeated, "{output}");
}

#[rstest]
#[case::only_late("PING", 0)]
#[case::late_and_lost("FLUSHALL", 1)]
fn a_late_scenario_runs_again_unless_a_later_step_fails(#[case] command: &str, #[case] exit: i32) {
    let folder = tempfile::tempdir().expect("a folder");
    let once = folder.path().join("once");
    let mut first_attempt = Trace::at(&once);
    first_attempt.write("yes\n");
    let steps = format!(
        r#"And clients keep writing keys
When the document's procedure is run
"""
if read -r -t 0.2 <{once:?}; then
  kubectl exec redis-0 -- redis-cli {command}
  kubectl exec redis-0 -- redis-cli CLIENT PAUSE 5000
  kubectl exec redis-0 -- redis-cli PING
fi
"""
Then the outage lasts at most 3 seconds
And no acknowledged writes are lost
Scenario: another one
Given Redis runs
{PING}"#
    );
    let output = run(
        r#"exec "$@""#,
        &[CONFIG, ("shop.feature", &feature(&steps)), ("redis.yaml", &redis("", ""))],
        "verify shop",
        exit,
    );
    assert!(output.contains("clients could not write for"), "{output}");
    assert_eq!(output.contains("it ran again alone"), exit == 0, "{output}");
}
