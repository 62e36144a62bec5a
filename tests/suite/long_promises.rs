//! Guarantees about jobs, alerts, long times and other workloads hold on their manifests, and not
//! after a break.

use crate::executable;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use std::fs;

/// A Redis with a claim and without `CONFIG`, a CronJob and alerts.
const KUBERNETES: &str = r#"{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - name: redis
        image: redis:7.0
        args: [--save, "600 1", --rename-command, CONFIG, ""]
        resources: {limits: {memory: 128Mi}}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: count}
spec:
  schedule: "0 3 * * *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: OnFailure
          containers: [{name: count, image: "redis:7.0", command: [redis-cli, -h, redis, INCR, runs]}]
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: mail}
spec:
  groups:
  - name: mail
    rules:
    - {alert: Backlog, expr: 'waiting{queue="mail"} > 500', for: 5m}
    - {record: "errors:rate", expr: "sum(rate(errors_total[2m]))"}
    - {alert: Errors, expr: "errors:rate > 1"}
    - {alert: Full, expr: used / size > 0.9, for: 2h}
"#;

const COMPOSE: &str = r#"services:
  redis: {image: "redis:7.0", restart: always, command: redis-server --repl-diskless-sync-delay 0}
"#;

/// Runs the steps, which ` / ` separates. The guarantee must have this standing, and this text in
/// its JSON.
#[track_caller]
fn verify(manifests: &str, steps: &str, (standing, text): (&str, &str)) {
    let (folder, file) = (
        tempfile::tempdir().expect("a folder"),
        if manifests.starts_with("services:") { "compose.yaml" } else { "redis.yaml" },
    );
    let feature =
        format!("Feature: F\n@A-1\nRule: R\nScenario: s\n{}\n", steps.replace(" / ", "\n"));
    let config = format!("systems: {{own: {{features: own.feature, manifests: {file}}}}}");
    for (name, text) in [
        (file, manifests),
        ("own.feature", feature.as_str()),
        ("redis-conformance.yaml", config.as_str()),
    ] {
        fs::write(folder.path().join(name), text).expect("written");
    }
    let mut program = executable::command();
    let report =
        program.args(["verify", "own", "--format", "json"]).current_dir(&folder).finish().json();
    let guarantee = &report["guarantees"][0];
    assert!(
        guarantee["standing"] == standing && guarantee.to_string().contains(text),
        "{guarantee:#}"
    );
}

#[track_caller]
fn changed(manifests: &str, (from, to): (&str, &str)) -> String {
    assert!(manifests.contains(from), "{from}");
    manifests.replacen(from, to, 1)
}

#[rstest]
#[case::as_written(("", ""), ("holds", ""))]
#[case::another_command(("INCR", "DECR"), ("violated", "fails at"))]
#[case::image_without_program((r#"count, image: "redis:7.0""#, "count, image: example.invalid/count"), ("broken", "example.invalid/count"))]
fn kubectl_starts_a_cron_job_by_hand(#[case] change: (&str, &str), #[case] expected: (&str, &str)) {
    let commands = "kubectl create job now --from=cronjob/count / kubectl wait --for=condition=complete job/now --timeout=60s";
    let block = format!("\"\"\" / {commands} / test \"$(kubectl logs job/now)\" = 1 / \"\"\"");
    let steps = format!(
        r#"Given Redis runs / When the document's commands are run / {block} / Then Redis answers "GET runs" with "1""#
    );
    verify(&changed(KUBERNETES, change), &steps, expected);
}

#[rstest]
#[case::cron_job(KUBERNETES.into(), ("holds", ""))]
#[case::compose(format!("{COMPOSE}  count: {{image: 'redis:7.0', command: redis-cli -h redis INCR runs}}"), ("holds", ""))]
#[case::it_fails(changed(KUBERNETES, ("redis-cli, -h, redis, INCR, runs", "sh, -c, 'echo no space; exit 3'")), ("violated", "no space"))]
#[case::no_image(format!("{COMPOSE}  count: {{image: example.invalid/count}}"), ("not-proven", "example.invalid/count"))]
fn a_job_runs_as_often_as_a_step_says(#[case] manifests: String, #[case] expected: (&str, &str)) {
    let runs = r#"When the Job "count" is run 2 times at once / Then each answer is a success"#;
    verify(
        &manifests,
        &format!(r#"Given Redis runs / {runs} / And Redis answers "GET runs" with "2""#),
        expected,
    );
}

#[rstest]
#[case(r#"When the metric "waiting{queue='mail'}" is 600 / Then the alert "Backlog" fires within 5 minutes"#, ("holds", ""))]
#[case(r#"When the metric "waiting{queue='mail'}" is 600 / Then the alert "Backlog" fires within 4 minutes"#, ("violated", "waits for 5m"))]
#[case(r#"When the metric "waiting{queue='mail'}" is 600 / Then the alert "Backlog" does not fire within 4 minutes"#, ("holds", ""))]
#[case(r#"When the metric "waiting{queue='mail'}" is 600 / Then the alert "Errors" fires within 9 minutes"#, ("violated", "errors_total"))]
#[case(r#"When the metric "waiting{queue='mail'}" is 600 / Then the alert "Gone" fires within 9 minutes"#, ("violated", "no alert Gone"))]
#[case(r#"When the metric "waiting{queue='mail'}" is 600 / Then no alert fires"#, ("violated", "an alert fires: Backlog"))]
#[case(r#"Given the metric "waiting{queue='mail'}" is 600 / When the metric "waiting{queue='mail'}" is 500 / Then no alert fires"#, ("holds", ""))]
#[case(r#"When the metric "waiting" is 600 / Then the alert "Backlog" fires within 9 minutes"#, ("undecided", "these labels"))]
#[case(r#"When the metric "waiting" is 600 / Then no alert fires"#, ("undecided", "these labels"))]
#[case(r#"When the metric "wating" is 600 / Then no alert fires"#, ("undecided", "no alert reads wating"))]
#[case(r#"When the metric "errors_total" rises by 90 every 1 minute / Then the alert "Errors" fires within 2 minutes"#, ("holds", ""))]
#[case(r#"When the metric "errors_total" rises by 30 every 1 minute / Then no alert fires"#, ("holds", ""))]
#[case(r#"When the metric "used" is 95 / Then no alert fires"#, ("undecided", "`size`"))]
#[case(r#"Given the metric "size" is 100 / When the metric "used" is 95 / Then no alert fires"#, ("violated", "an alert fires: Full"))]
#[case(r#"When the metric "rate(used[1m])" is 1 / Then no alert fires"#, ("broken", "is no series"))]
#[case("Given the manifests / Then no alert fires at 5 mails", ("broken", "connected clients"))]
fn an_alert_is_tried_on_the_metrics_that_steps_state(
    #[case] steps: &str,
    #[case] expected: (&str, &str),
) {
    verify(KUBERNETES, steps, expected);
}

#[rstest]
#[case::save_rule(("", ""), ("holds", r#""by":"the save rules""#))]
#[case::append_only(("--save, \"600 1\"", "--appendonly, 'yes'"), ("holds", r#""by":"appendfsync""#))]
#[case::no_rule(("600 1", ""), ("violated", "takes no snapshot"))]
#[case::late_rule(("600 1", "901 1"), ("violated", "takes no snapshot"))]
#[case::rule_for_many_changes(("600 1", "600 100"), ("holds-in-part", "a quiet application"))]
#[case::no_volume(("mountPath: /data", "mountPath: /backup"), ("violated", "had saved before the fault"))]
fn a_long_bound_is_judged_by_the_settings_and_a_short_run(
    #[case] change: (&str, &str),
    #[case] expected: (&str, &str),
) {
    let steps = "Given Redis runs / And clients keep writing keys / When Redis is killed";
    verify(
        &changed(KUBERNETES, change),
        &format!("{steps} / Then at most 15 minutes of acknowledged writes are lost"),
        expected,
    );
}

#[rstest]
#[case::harmful(r#"When the command "redis-cli flushdb" is run in the workload "redis" / Then no"#, ("violated", "lost"))]
#[case::harmless(r#"When the command "redis-cli ping" is run in the workload "redis" / Then no"#, ("holds", ""))]
#[case::wait("When 10 ms have passed / Then no", ("broken", "no fault follows"))]
fn any_action_may_come_between_the_writes_and_their_check(
    #[case] action: &str,
    #[case] expected: (&str, &str),
) {
    verify(
        COMPOSE,
        &format!(
            "Given Redis runs / And clients have written keys / {action} acknowledged writes are lost"
        ),
        expected,
    );
}

#[rstest]
#[case(1, ("holds", ""))]
#[case(2, ("violated", "2 Redis are asked for"))]
fn replicas_are_counted_without_sentinels(#[case] replicas: u8, #[case] expected: (&str, &str)) {
    let manifests = format!(
        "{COMPOSE}  copy: {{image: 'redis:7.0', restart: always, command: redis-server --replicaof redis 6379}}"
    );
    verify(
        &manifests,
        &format!("Given Redis runs / Then there is one master with {replicas} replicas"),
        expected,
    );
}

#[rstest]
#[case(6379, ("holds", ""))]
#[case(6380, ("violated", "redis_up 0"))]
fn an_exporter_in_a_service_of_its_own_is_read(#[case] port: u16, #[case] expected: (&str, &str)) {
    let exporter = format!(
        "metrics: {{image: 'oliver006/redis_exporter:v1.55.0', command: ['--redis.addr=redis://redis:{port}']}}"
    );
    verify(
        &format!("{COMPOSE}  {exporter}"),
        "Given Redis runs / Then each exporter says that its Redis is up",
        expected,
    );
}

#[rstest]
#[case(2, ("holds", ""))]
#[case(1, ("violated", "100 percent"))]
fn a_start_script_reads_the_memory_limit_of_its_container(
    #[case] divisor: u8,
    #[case] expected: (&str, &str),
) {
    let script = format!(
        "exec redis-server --protected-mode no --maxmemory $(expr $(cat /sys/fs/cgroup/memory.max) / {divisor})"
    );
    let manifests = changed(
        KUBERNETES,
        (
            r#"args: [--save, "600 1", --rename-command, CONFIG, ""]"#,
            &format!("command: [sh, -c, '{script}']"),
        ),
    );
    verify(
        &manifests,
        "Given Redis runs / Then its container may have 200 percent of maxmemory",
        expected,
    );
}

#[test]
fn a_stopped_workload_stays_away_until_the_fault_is_healed() {
    let script =
        "trap exit TERM; while true; do redis-cli -h redis SET alive 1 PX 500; sleep 0.1; done";
    let manifests = format!(
        "{COMPOSE}  worker: {{image: 'redis:7.0', restart: always, command: [sh, -c, '{script}']}}"
    );
    let asks = r#"And "EXISTS alive" is sent to the master / Then the answer is"#;
    let away = format!(
        r#"When the workload "worker" is stopped / And 600 ms have passed / {asks} 0 for 1 s"#
    );
    verify(
        &manifests,
        &format!("Given Redis runs / {away} / When the fault is healed / {asks} 1 within 30 s"),
        ("holds", ""),
    );
}
