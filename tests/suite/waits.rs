//! Waits that a run leaves out, and what it says about the others.

use crate::executable;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use redis_conformance_testing::Finished;
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Child, Stdio},
};
use tempfile::TempDir;

/// `verify` on the manifests of [`write_manifests`].
fn verify(delay: u64, fields: &str, arguments: &str) -> (Child, TempDir) {
    start(write_manifests(delay, fields), arguments)
}

/// A Redis behind a Service, which is ready after `delay` seconds and has these further fields.
fn write_manifests(delay: u64, fields: &str) -> TempDir {
    let manifests = format!(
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
        readinessProbe: {{tcpSocket: {{port: 6379}}, initialDelaySeconds: {delay}}}
        {fields}
---
{{apiVersion: v1, kind: Service, metadata: {{name: redis}}, spec: {{selector: {{app: redis}}, ports: [{{port: 6379}}]}}}}
"
    );
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("redis.yaml"), manifests).expect("written");
    folder
}

fn start(folder: TempDir, arguments: &str) -> (Child, TempDir) {
    let mut command = executable::command();
    command
        .args(["verify", "--format", "json"])
        .args(arguments.split_whitespace())
        .current_dir(folder.path());
    (command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program"), folder)
}

fn report((child, _folder): (Child, TempDir)) -> Value {
    Finished::of(child).json()
}

#[test]
fn the_delay_of_a_probe_is_in_the_outage_and_not_in_the_run() {
    let report =
        report(verify(300, "", "--event container-killed,pod-deleted,rollout --max-outage 200s"));
    let results = report["survival"][0]["results"].as_object().expect("results");
    let minutes: Vec<_> = results
        .values()
        .map(|result| result["down_ms"].as_u64().map(|ms| (ms + 1000) / 60_000))
        .collect();
    assert_eq!(json!([minutes, report["exit"]["code"]]), json!([[5, 5, 5], 1]), "{results:#?}");
    assert!(report["run"]["took_ms"].as_u64().is_some_and(|ms| ms < 300_000));
    for guarantee in report["guarantees"].as_array().expect("guarantees") {
        let ms = |pointer: &str| {
            guarantee["scenarios"][0].pointer(pointer).and_then(Value::as_f64).expect("a time")
        };
        let (chart, table) = (
            ms("/history/outage/until_ms") - ms("/history/outage/from_ms"),
            ms("/survival/down_ms"),
        );
        assert!((chart - table).abs() < 1.0, "the chart has {chart} ms, the table {table} ms");
    }
}

/// `kind_ms` is the shortest outage that was measured on kind, which needs 3 s to replace a pod.
#[rstest::rstest]
#[case("readinessProbe", 5, 30, 32_400)]
#[case("startupProbe", 0, 30, 32_100)]
#[case("readinessProbe", 5, 10, 13_000)]
#[case("startupProbe", 0, 10, 12_000)]
#[case("readinessProbe", 10, 10, 13_100)]
#[case("readinessProbe", 0, 10, 3_100)]
fn an_outage_lasts_until_the_tick_of_a_probe(
    #[case] probe: &str,
    #[case] delay: u64,
    #[case] period: u64,
    #[case] kind_ms: u64,
) {
    let folder = write_manifests(delay, "");
    let file = folder.path().join("redis.yaml");
    let manifests = fs::read_to_string(&file).expect("read");
    let opening = format!("{probe}: {{periodSeconds: {period}, ");
    fs::write(file, manifests.replace("readinessProbe: {", &opening)).expect("written");

    let report = report(start(folder, "--event pod-deleted"));
    let down_ms = report["survival"][0]["results"]["pod-deleted"]["down_ms"].as_u64();
    assert!(down_ms.is_some_and(|ms| ms.abs_diff(kind_ms) <= 4000), "{report:#}");
}

#[test]
#[ignore = "slow: waits for a crash loop"]
fn a_probe_that_kills_redis_before_it_is_ready_is_not_skipped() {
    let liveness = "livenessProbe: {tcpSocket: {port: 1}, initialDelaySeconds: 3, periodSeconds: 1, failureThreshold: 1}";
    let report = report(verify(300, liveness, "--event pod-deleted"));
    let fate = &report["survival"][0]["results"]["pod-deleted"]["fate"];
    assert_eq!(
        json!([fate, report["findings"][0]["id"]]),
        json!(["never-starts", "probe-kills-redis"]),
        "{report:#}"
    );
}

/// The event takes less time than the probe's delay, and the pod is ready all the while.
#[rstest::rstest]
#[case::a_command_on_another_port("exec: {command: [redis-cli, -p, '6380', ping]}", true)]
#[case::http_to_redis("httpGet: {port: 6379}", true)]
#[case::a_command_that_hangs("exec: {command: [sleep, '600']}", true)]
#[case::a_command_that_passes("exec: {command: [redis-cli, ping]}", false)]
#[case::a_script_that_is_not_mounted("exec: {command: [sh, -c, /health/ping]}", true)]
fn a_liveness_probe_that_fails_is_awaited(#[case] handler: &str, #[case] kills: bool) {
    let delay = if kills { 8 } else { 600 };
    let liveness =
        format!("livenessProbe: {{{handler}, initialDelaySeconds: {delay}, failureThreshold: 1}}");
    let report = report(verify(0, &liveness, "--event pod-deleted"));

    let mut findings = report["findings"].as_array().into_iter().flatten();
    let error = findings.find(|finding| finding["severity"] == "error");
    assert_eq!(
        json!([error.map(|error| &error["id"]), report["exit"]["code"]]),
        if kills { json!(["probe-kills-redis", 1]) } else { json!([null, 0]) },
        "{report:#}"
    );
}

#[test]
fn a_liveness_probe_that_logs_in_by_a_literal_variable_passes() {
    let fields = "args: [--requirepass, '$(WORD)']
        env: [{name: WORD, value: only-for-this-test}]
        livenessProbe: {exec: {command: [sh, -c, 'redis-cli -a $(WORD) ping | grep -q PONG']}, periodSeconds: 1, timeoutSeconds: 10}";
    let report = report(verify(0, fields, "--event pod-deleted"));
    assert_eq!(report["exit"]["code"], 0, "{report:#}");
}

#[rstest::rstest]
#[case::a_vendor_may_ship_it("vendor/redis:7", "[sh, -c, /health/ping]", 600)]
#[case::a_kubelet_counts_no_command_that_cannot_start("redis:7", "[/health/ping]", 8)]
fn a_missing_program_of_a_liveness_probe_need_not_kill(
    #[case] image: &str,
    #[case] command: &str,
    #[case] delay: u64,
) {
    let fields = format!(
        "command: [redis-server, --protected-mode, 'no', --dir, /tmp]
        livenessProbe: {{exec: {{command: {command}}}, initialDelaySeconds: {delay}, failureThreshold: 1}}
      terminationGracePeriodSeconds: 1"
    );
    let folder = write_manifests(0, &fields);
    let file = folder.path().join("redis.yaml");
    let manifests = fs::read_to_string(&file).expect("read").replace("redis:7", image);
    fs::write(file, manifests).expect("written");
    let server = which::which("redis-server").expect("Redis");
    let config = json!({ "images": { "vendor/redis:7": server } }).to_string();
    fs::write(folder.path().join("redis-conformance.yaml"), config).expect("written");

    let report = report(start(folder, "redis.yaml --event pod-deleted"));
    assert_eq!(report["exit"]["code"], 0, "{report:#}");
}

#[rstest::rstest]
#[case::its_port(9121, 600, 0)]
#[case::another_port(6380, 8, 1)]
fn a_sidecar_without_an_image_excuses_only_a_probe_of_its_port(
    #[case] port: u16,
    #[case] delay: u64,
    #[case] code: u8,
) {
    let fields = format!(
        "livenessProbe: {{tcpSocket: {{port: {port}}}, initialDelaySeconds: {delay}, failureThreshold: 1}}
      - {{name: agent, image: registry.example/agent, ports: [{{containerPort: 9121}}]}}"
    );
    let report = report(verify(0, &fields, "--event pod-deleted"));
    assert_eq!(report["exit"]["code"], code, "{report:#}");
}

#[rstest::rstest]
#[case::by_default("Given Redis runs\nThen clients reach Redis through a Service", 300, "", false)]
#[case::in_real_time(
    "Given Redis runs\nThen clients reach Redis through a Service",
    4,
    "--real-time",
    true
)]
#[case::a_bounded_start(
    "When the manifests are applied\nThen Redis is ready within 60 seconds",
    4,
    "",
    true
)]
#[case::after_a_fault(
    "Given Redis runs\nWhen Redis is deleted\nThen Redis is ready within 60 seconds",
    4,
    "",
    true
)]
fn a_feature_skips_only_the_delays_of_a_start_that_it_does_not_measure(
    #[case] steps: &str,
    #[case] delay: u64,
    #[case] flags: &str,
    #[case] waits: bool,
) {
    let folder = write_manifests(delay, "");
    let feature = format!("Feature: F\n@SHOP-1\nRule: R\nScenario: S\n{steps}\n");
    fs::write(folder.path().join("shop.feature"), feature).expect("written");
    let config = "systems: {shop: {manifests: redis.yaml, features: shop.feature}}";
    fs::write(folder.path().join("redis-conformance.yaml"), config).expect("written");

    let report = report(start(folder, &format!("shop {flags}")));
    let has_waited = report["run"]["took_ms"].as_u64().map(|ms| ms >= delay * 1000);
    assert_eq!(json!([report["exit"]["code"], has_waited]), json!([0, waits]), "{report:#}");
}

/// The replica looks for its master once, before the master's Service has an address.
#[test]
fn no_wait_is_skipped_while_a_start_script_runs() {
    let script = "sleep 2; if timeout 2 redis-cli -h redis ping; then exec redis-server --replicaof redis 6379; fi; exec redis-server";
    let replica = format!(
        "
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: replica}}
spec:
  selector: {{matchLabels: {{app: replica}}}}
  template:
    metadata: {{labels: {{app: replica}}}}
    spec:
      containers:
      - name: redis
        image: redis:7
        command: [sh, -c, '{script}']"
    );
    let report = report(verify(300, &replica, "--event container-terminated"));
    assert_eq!(report["exit"]["code"], 1, "{report:#}");
    assert!(report["run"]["took_ms"].as_u64().is_some_and(|ms| ms < 300_000));
}

/// The script crashes if Redis is behind its Service before the delay of the probe.
#[test]
fn no_wait_is_skipped_while_a_script_goes_on_beside_redis() {
    let command = "command: [sh, -c, 'redis-server & sleep 2; timeout 2 redis-cli -h redis ping && exit 1; wait']
      terminationGracePeriodSeconds: 1";
    let report = report(verify(300, command, "--event container-killed"));
    let result = &report["survival"][0]["results"]["container-killed"];
    assert_eq!(json!([report["exit"]["code"], result["fate"]]), json!([0, "loses"]), "{report:#}");
    assert!(report["run"]["took_ms"].as_u64().is_some_and(|ms| (4000..300_000).contains(&ms)));
}

#[rstest::rstest]
#[case::it_crashes("args: [--apendonly, 'yes']", "--jobs 1", "misspelt-setting")]
#[ignore = "slow: waits for the end of a start"]
#[case::it_hangs("command: [sh, -c, 'sleep 3600; exec redis-server']", "--jobs 8", "cause-unknown")]
fn a_redis_that_does_not_start_is_awaited_for_one_event_and_fails_all(
    #[case] fault: &str,
    #[case] jobs: &str,
    #[case] finding: &str,
) {
    let report = report(verify(0, fault, jobs));
    let scenarios = || {
        report["guarantees"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|guarantee| guarantee["scenarios"].as_array())
            .flatten()
    };
    let awaited = scenarios()
        .filter(|scenario| {
            !scenario["notes"].to_string().contains("it did not start for the event")
        })
        .count();
    let failed =
        scenarios().filter(|scenario| scenario["survival"]["fate"] == "never-starts").count();
    assert_eq!(
        json!([awaited, failed, report["findings"][0]["id"]]),
        json!([1, 8, finding]),
        "{report:#}"
    );
}

/// A line of progress comes every 15 s, so a wait for the whole first start would fill three.
#[test]
#[ignore = "slow: a start script sleeps"]
fn a_slow_start_is_not_awaited_twice() {
    let command = "command: [sh, -c, 'sleep 47; exec redis-server']";
    let (child, _folder) = verify(0, command, "--event container-killed,pod-deleted --jobs 8");
    let output = child.wait_with_output().expect("the program ends");
    let progress = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{progress}");
    let waits = progress.matches("the deployment of the first event").count();
    assert!((1..=2).contains(&waits), "{progress}");
}

#[test]
#[ignore = "slow: waits 15 s for a line of progress"]
fn in_real_time_the_log_says_what_is_awaited_and_sigterm_gives_a_report() {
    let (mut child, folder) = verify(300, "", "--event pod-deleted --real-time");
    let mut lines =
        BufReader::new(child.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(
        lines
            .any(|line| line.contains("waits for redis-0 to be ready, ")
                && line.ends_with(" s left)"))
    );
    let terminate =
        || kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM).expect("it runs");
    terminate();
    assert!(lines.any(|line| line.starts_with("interrupted")));
    // `timeout` sends it twice.
    terminate();
    assert_eq!(report((child, folder))["run"]["interrupted"], true);
}
