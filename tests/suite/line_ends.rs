//! A script with Windows line ends is named as the cause wherever a container runs it, and a message
//! shows a character that cannot be seen.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use serde_json::{Value, json};
use std::fs;
use tempfile::TempDir;

const START: &str = "#!/bin/sh\nset -e\nexec redis-server --appendonly yes --maxmemory 100mb\n";
const PING: &str = "#!/bin/sh\nredis-cli ping\n";
const KUSTOMIZATION: &str =
    "resources: [redis.yaml]\nconfigMapGenerator: [{name: scripts, files: [run.sh]}]\n";

fn crlf(text: &str) -> String {
    text.replace('\n', "\r\n")
}

/// A Redis that mounts the ConfigMap `scripts`. `change` has fields of its container, or `init`.
fn redis(mut change: Value) -> String {
    let mounts = json!([{"name": "data", "mountPath": "/data"}, {"name": "scripts", "mountPath": "/opt/bin"}]);
    let mut container = json!({"name": "redis", "image": "redis:7", "volumeMounts": mounts});
    let change = change.as_object_mut().expect("a map");
    let init = change.remove("init").map(|command| {
        json!({"name": "prepare", "image": "redis:7", "command": command, "volumeMounts": mounts})
    });
    if !change.contains_key("command") {
        container["args"] = json!(["--appendonly", "yes", "--maxmemory", "100mb"]);
    }
    container.as_object_mut().expect("a map").append(change);

    let labels = json!({"app": "redis"});
    let pod = json!({
        "initContainers": Vec::from_iter(init),
        "containers": [container],
        "volumes": [{"name": "scripts", "configMap": {"name": "scripts", "defaultMode": 0o755}}],
    });
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let spec = json!({
        "serviceName": "redis",
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    });
    json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "redis"}, "spec": spec})
        .to_string()
}

fn folder(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, text) in files {
        fs::write(folder.path().join(name), text).expect("written");
    }
    folder
}

fn kustomization(change: Value, script: &str) -> TempDir {
    let redis = redis(change);
    folder(&[("kustomization.yaml", KUSTOMIZATION), ("redis.yaml", &redis), ("run.sh", script)])
}

fn run(folder: &TempDir, arguments: &[&str]) -> Finished {
    executable::command().args(arguments).current_dir(folder).finish().on_one_line()
}

fn assert_names(printed: &str, rule: &str, place: &str) {
    for expected in [&format!("[{rule}]"), place, "carriage return (CRLF)", "LF line ends"] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
    assert!(!printed.contains("lacks"), "{printed}");
}

fn probe() -> Value {
    json!({"exec": {"command": ["sh", "-c", "/opt/bin/run.sh"]}, "periodSeconds": 1, "failureThreshold": 1})
}

fn hook(name: &str) -> Value {
    json!({"lifecycle": {name: {"exec": {"command": ["sh", "-c", "/opt/bin/run.sh"]}}}})
}

#[rstest]
#[case::start(json!({"command": ["sh", "/opt/bin/run.sh"]}), START, "container-does-not-start", 2, 1)]
#[case::entry_point(json!({"command": ["/opt/bin/run.sh"]}), START, "container-does-not-start", 1, 1)]
#[case::last_option(json!({"command": ["bash", "/opt/bin/run.sh"]}), START, "container-does-not-start", 3, 1)]
#[case::init(json!({"init": ["/opt/bin/run.sh"]}), PING, "container-does-not-start", 1, 1)]
#[case::startup(json!({"startupProbe": probe()}), PING, "probe-kills-redis", 1, 1)]
#[case::post_start(hook("postStart"), PING, "hook-fails", 1, 1)]
#[case::pre_stop(hook("preStop"), PING, "hook-fails", 1, 0)]
fn a_script_with_crlf_is_named_with_its_line(
    #[case] change: Value,
    #[case] script: &str,
    #[case] rule: &str,
    #[case] line: u32,
    #[case] exit: i32,
    #[values(&["check", "."], &["verify", ".", "--event", "pod-deleted"])] command: &[&str],
) {
    let Finished { code, output: printed, .. } =
        run(&kustomization(change, &crlf(script)), command);
    assert_names(&printed, rule, &format!("run.sh:{line}"));
    assert_eq!(code, Some(exit), "{printed}");
    assert!(exit == 0 || !printed.contains("keeps all"), "{printed}");
}

#[test]
fn check_names_the_script_of_a_readiness_probe() {
    let folder = kustomization(json!({"readinessProbe": probe()}), &crlf(PING));
    assert_names(&run(&folder, &["check", "."]).output, "readiness-probe-fails", "run.sh:1");
}

#[test]
fn a_script_in_quotes_is_named_by_its_key() {
    let redis = redis(json!({"command": ["sh", "/opt/bin/run.sh"]}));
    let map = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: scripts}\ndata:\n  run.sh: ";
    let folder =
        folder(&[("redis.yaml", &redis), ("map.yaml", &format!("{map}{:?}", crlf(START)))]);
    assert_names(&run(&folder, &["check", "."]).output, "container-does-not-start", "map.yaml:5");
}

#[rstest]
fn a_script_that_compose_mounts_is_named(
    #[values(&["check", "."], &["verify", ".", "--event", "container-killed"])] command: &[&str],
) {
    let compose = "services:\n  redis:\n    image: redis:7\n    command: sh /run.sh\n    volumes: \
                   ['./run.sh:/run.sh']\n";
    let Finished { code, output: printed, .. } =
        run(&folder(&[("compose.yaml", compose), ("run.sh", &crlf(START))]), command);
    assert_names(&printed, "container-does-not-start", "run.sh:2");
    assert_eq!(code, Some(1), "{printed}");
}

#[rstest]
#[case::nothing_runs_it(json!({}), START)]
#[case::a_config(json!({"command": ["redis-server", "/opt/bin/run.sh"]}), "appendonly yes\n")]
#[case::only_comments(json!({"command": ["sh", "/opt/bin/run.sh"]}), "#!/bin/sh\n\nexec redis-server --appendonly yes")]
#[case::converted(json!({"command": ["sh", "-c", "tr -d '\\r' </opt/bin/run.sh >/tmp/s; exec sh /tmp/s"]}), START)]
fn crlf_that_does_no_harm_is_no_finding(#[case] change: Value, #[case] file: &str) {
    let Finished { code, output: printed, .. } =
        run(&kustomization(change, &crlf(file)), &["check", "."]);
    assert!(code == Some(0) && !printed.contains("CRLF"), "{printed}");
}

fn system(steps: &str) -> TempDir {
    let feature = format!("Feature: F\n@SHOP-1\nRule: R\nScenario: s\nGiven Redis runs\n{steps}\n");
    let folder = kustomization(json!({}), "");
    let config = "systems: {shop: {features: shop.feature, manifests: .}}\n";
    fs::write(folder.path().join("redis-conformance.yaml"), config).expect("written");
    fs::write(folder.path().join("shop.feature"), feature).expect("written");
    folder
}

#[test]
fn a_failed_comparison_shows_the_invisible_characters_of_both_values() {
    let steps = "When \"EVAL 'return string.char(111, 110, 101, 13)' 0\" is sent to Redis\n\
                 Then the answer is \"one\u{200b}\"";
    let Finished { code, output: printed, .. } = run(&system(steps), &["verify"]);
    assert!(code == Some(1) && printed.contains(r#"one\r; expected "one\u{200b}""#), "{printed}");
}

#[test]
fn an_unknown_step_shows_its_invisible_character() {
    let Finished { output: printed, .. } =
        run(&system("Then Redis\u{a0}is nice"), &["verify", "--dry-run"]);
    assert!(printed.contains(r"Redis\u{a0}is nice"), "{printed}");
}
