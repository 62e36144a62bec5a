//! What could not be tried breaks no promise, and the report says why.

use crate::executable;
use redis_conformance_testing::Finish as _;
use serde_json::Value;
use std::fs;

/// A Redis with this container beside it, or with this start.
fn redis(start: &str, beside: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: redis}}
spec:
  serviceName: redis
  selector: {{matchLabels: {{app: redis}}}}
  template:
    metadata: {{labels: {{app: redis}}}}
    spec:
      containers:
      - {{name: redis, image: redis:7, {start}}}
{beside}
"
    )
}

/// The report of `verify` on these manifests, its exit code aside.
fn verify(manifests: &str, feature: Option<&str>, arguments: &[&str]) -> Value {
    let folder = tempfile::tempdir().expect("a folder");
    let write =
        |file: &str, text: &str| fs::write(folder.path().join(file), text).expect("written");
    write("redis.yaml", manifests);
    if let Some(feature) = feature {
        write("own.feature", feature);
        write(
            "redis-conformance.yaml",
            "systems: {own: {features: own.feature, manifests: redis.yaml}}",
        );
    }
    let subject = if feature.is_some() { "own" } else { "redis.yaml" };
    executable::command()
        .args(["verify", subject, "--format", "json"])
        .args(arguments)
        .current_dir(folder.path())
        .finish()
        .json()
}

#[test]
fn nobody_reaches_an_exporter_that_was_not_started() {
    let feature = "Feature: Who comes in

  @IN-1
  Rule: Prometheus reaches the exporter

    Scenario: somebody connects
      Given Redis runs
      Then new connections reach each Redis pod as listed
        | namespace | label           | port | comes through |
        | default   | app: shop       | 6379 | yes           |
        | default   | app: prometheus | 9121 | yes           |
";
    let exporter = "      - {name: exporter, image: \"example.org/exporter:1\", ports: [{containerPort: 9121}]}";
    let report = verify(&redis("", exporter), Some(feature), &[]);
    assert_eq!(report["guarantees"][0]["standing"], "not-proven", "{report:#}");
    assert!(report["guarantees"][0].to_string().contains("example.org/exporter:1"), "{report:#}");
}

#[test]
fn a_password_that_a_start_script_computes_is_not_told_as_missing() {
    let start = "command: [sh, -c, 'exec redis-server --requirepass \"$(hostname | sha256sum)\"']";
    let report = verify(&redis(start, ""), None, &["--event", "pod-deleted"]);
    let result = &report["survival"][0]["results"]["pod-deleted"];
    let reason = result["reason"].as_str().unwrap_or_default();
    assert!(
        reason.starts_with("Redis asks for a password that its start decides on: requirepass is"),
        "{report:#}"
    );
    assert_eq!(result["fate"], "not-tried");
}

#[rstest::rstest]
#[case::in_no_file("", 4, "Secret default/tls is in no file")]
#[case::written_empty(
    "---\n{apiVersion: v1, kind: Secret, metadata: {name: tls}, stringData: {tls.crt: '', tls.key: ''}}",
    1,
    "crash-loops"
)]
fn a_file_for_tls_that_cannot_be_generated_is_no_error(
    #[case] secret: &str,
    #[case] exit: u8,
    #[case] text: &str,
) {
    let start = "args: [--tls-port, '6380', --tls-auth-clients, 'no', --tls-cert-file, /tls/tls.crt, --tls-key-file, /tls/tls.key, \
        --tls-dh-params-file, /tls/params], volumeMounts: [{name: tls, mountPath: /tls}]";
    let volume = format!("      volumes: [{{name: tls, secret: {{secretName: tls}}}}]\n{secret}");
    let report = verify(&redis(start, &volume), None, &["--event", "pod-deleted"]);
    assert!(
        report["exit"]["code"] == exit && report["findings"].to_string().contains(text),
        "{report:#}"
    );
}

/// The result of one scenario with these steps.
fn scenario(manifests: &str, steps: &[&str]) -> Value {
    let feature =
        format!("Feature: Own\n@OWN-1\nRule: It holds\nScenario: one\n{}\n", steps.join("\n"));
    verify(manifests, Some(&feature), &[])["guarantees"][0]["scenarios"][0].clone()
}

/// Ignores the options that a variant adds: the command that gets them does not run.
const FIXED_START: &str = "command: [sh, -c, 'test -f /tmp/none && exec redis-server; printf \"%s-server --protected-mode no\" redis | sh']";

#[rstest::rstest]
#[case("password", "", "passed", "sets requirepass")]
#[case("password", FIXED_START, "skipped", "answers GET without a password")]
#[case("appendfsync-always", FIXED_START, "skipped", "had no effect")]
#[case(
    "tls",
    "readinessProbe: {periodSeconds: 1, exec: {command: [redis-cli, ping]}}",
    "passed",
    "turns TLS on"
)]
#[case("tls", FIXED_START, "skipped", "without TLS")]
fn a_derived_variant_counts_only_if_it_took_effect(
    #[case] name: &str,
    #[case] start: &str,
    #[case] outcome: &str,
    #[case] why: &str,
) {
    let certificate =
        if name == "tls" { "Given Redis has a certificate" } else { "Given the manifests" };
    let runs = format!("And Redis runs from the variant {name:?}");
    let service = "---\n{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}";
    let result = scenario(
        &redis(start, service),
        &[certificate, &runs, "Then Redis is ready within 60 seconds"],
    );
    assert!(result["outcome"] == outcome && result.to_string().contains(why), "{result:#}");
}

#[rstest::rstest]
#[case::of_a_variable("--requirepass $(echo $PASSWORD | cut -c1-)", "passed")]
#[case::computed_and_in_its_file(
    "--requirepass $(echo $PASSWORD | sha1sum | cut -c1-20)",
    "passed"
)]
#[case::only_as_a_hash(
    "--user default on \"#$(hostname | sha256sum | cut -c1-64)\" +@all",
    "skipped"
)]
fn a_sentinel_is_asked_with_its_own_password(#[case] password: &str, #[case] outcome: &str) {
    let sentinel = format!(
        "      - name: sentinel
        image: redis:7
        env: [{{name: PASSWORD, value: only-for-sentinel}}, {{name: IP, valueFrom: {{fieldRef: {{fieldPath: status.podIP}}}}}}]
        command:
        - sh
        - -c
        - |
          echo \"sentinel monitor m $IP 6379 1\" > /tmp/s.conf
          exec redis-server /tmp/s.conf --sentinel {password}"
    );
    let steps = ["Given Redis runs", "Then all Sentinels agree on the master and know each other"];
    let result = scenario(&redis("", &sentinel), &steps);
    assert_eq!(result["outcome"], outcome, "{result:#}");
}

#[rstest::rstest]
#[case("PING", "passed")]
#[case("FLUSHALL", "failed")]
fn a_backup_counts_only_if_a_new_redis_finds_the_data_in_it(
    #[case] before: &str,
    #[case] outcome: &str,
) {
    let steps = [
        "Given Redis runs",
        "And clients have written keys",
        "When the document's procedure is run\n\"\"\"",
        &format!(
            "for command in {before} SAVE; do kubectl exec -n $NAMESPACE $REDIS_POD -- $REDIS_CLI $command; done"
        ),
        "kubectl cp $NAMESPACE/$REDIS_POD:$DUMP ./a.rdb\n\"\"\"",
        "Then a new Redis that loads \"a.rdb\" has every acknowledged write",
    ];
    let result = scenario(
        &redis("args: [--port, '7000', --requirepass, 'two words', --dbfilename, b.rdb]", ""),
        &steps,
    );
    assert!(
        result["outcome"] == outcome && result["steps"].to_string().contains("a new Redis"),
        "{result:#}"
    );
}

/// The append-only file is on, and the start script deletes it.
const FORGETS: &str = "command: [sh, -c, 'rm -rf /data/*; exec redis-server --appendonly yes --appendfsync always --protected-mode no'], \
    volumeMounts: [{name: data, mountPath: /data}]";
const CLAIM: &str = "  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]";
const PROCEDURE: &str = "When the document's procedure is run\n\"\"\"\nkubectl delete pod -n $NAMESPACE $REDIS_POD\n\"\"\"";
const WRITTEN: &str = "Given clients have written keys";

#[rstest::rstest]
#[case::after_a_procedure(&[WRITTEN, PROCEDURE], true)]
#[case::flushed_before_the_writes(&["And \"FLUSHALL\" is sent to the master", WRITTEN, "When Redis is deleted"], true)]
#[case::another_database_flushed(&[WRITTEN, "And \"FLUSHDB\" is sent to the master in database 1", "When Redis is deleted"], true)]
#[case::flushed_on_purpose(&[WRITTEN, "And \"FLUSHDB\" is sent to the master", "When Redis is deleted"], false)]
fn a_loss_that_no_step_asks_about_is_a_warning(#[case] steps: &[&str], #[case] is_reported: bool) {
    let steps = [&["Given Redis runs"], steps, &["Then Redis recovers within 60 seconds"]].concat();
    let feature =
        format!("Feature: Own\n@OWN-1\nRule: It holds\nScenario: one\n{}\n", steps.join("\n"));
    let report = verify(&redis(FORGETS, CLAIM), Some(&feature), &[]);
    assert_eq!(report["guarantees"][0]["scenarios"][0]["outcome"], "passed", "{report:#}");
    assert_eq!(
        report["findings"].to_string().contains("Acknowledged writes were lost"),
        is_reported,
        "{report:#}"
    );
}

#[rstest::rstest]
#[case("", "the data directory is empty", true)]
#[case("", "the data directory does not hold \"dump.rdb\"", true)]
#[case("", "the data directory does not hold \"appendonlydir\"", false)]
#[case("args: [--save, '']", "the data directory is empty", false)]
fn a_directory_without_a_snapshot_may_still_get_one(
    #[case] start: &str,
    #[case] check: &str,
    #[case] is_in_part: bool,
) {
    let result = scenario(&redis(start, ""), &["Given Redis runs", &format!("Then {check}")]);
    assert!(
        result["outcome"] == "passed"
            && result.to_string().contains("a later snapshot") == is_in_part,
        "{result:#}"
    );
}

#[test]
fn writes_are_not_still_there_if_nothing_came_after_them() {
    let steps = [
        "Given Redis runs",
        "When \"PING\" is sent to Redis",
        WRITTEN,
        "Then no acknowledged writes are lost",
    ];
    let result = scenario(&redis("", ""), &steps);
    assert!(
        result["outcome"] == "broken" && result.to_string().contains("no fault follows the writes"),
        "{result:#}"
    );
}

#[test]
fn the_start_of_a_named_redis_is_no_recommendation() {
    let steps = [
        "Given the rest is only recommended",
        "And Redis \"redis\" runs",
        "Then Redis is ready within 60 seconds",
    ];
    let result =
        scenario(&redis("command: [sh, -c, 'test -f /tmp/none && exec redis-server']", ""), &steps);
    assert_eq!(result["outcome"], "failed", "{result:#}");
}
