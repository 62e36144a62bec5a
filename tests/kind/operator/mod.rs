//! A Redis that an operator runs. This test program is also that operator.

pub(crate) mod controller;

use crate::cluster::{Cluster, until};
use redis_conformance_testing::Finish as _;
use serde_json::{Value, json};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

const REDIS: &str = include_str!("../../../fixtures/operator/redis.yaml");
const OPERATOR: &str = include_str!("../../../fixtures/operator/operator.yaml");
const WITH: &str = "shop/redis.yaml --with operators/pair.yaml";

/// A repository with the resource and its operator, in both of which one text is replaced.
fn repository(cluster: &Cluster, from: &str, to: &str) -> PathBuf {
    let folder = tempfile::tempdir_in(cluster.folder.path()).expect("a folder").keep();
    write_repository(&folder, from, to);
    folder
}

pub(crate) fn write_repository(folder: &Path, from: &str, to: &str) {
    let config =
        json!({ "images": { "pair-operator:1": env::current_exe().expect("this program") } })
            .to_string();
    for (path, text) in [
        ("shop/redis.yaml", REDIS.replace(from, to)),
        ("operators/pair.yaml", OPERATOR.replace(from, to)),
        ("redis-conformance.yaml", config),
    ] {
        fs::create_dir_all(folder.join(path).with_file_name(""))
            .and_then(|()| fs::write(folder.join(path), text))
            .expect("written");
    }
}

fn verify(cluster: &Cluster, (from, to): (&str, &str), arguments: &str) -> Command {
    let mut command =
        cluster.run(&arguments.split(' ').chain(["--format", "json"]).collect::<Vec<_>>());
    command.current_dir(repository(cluster, from, to));
    command
}

fn nothing_is_left(cluster: &Cluster) {
    let installed = || {
        cluster.kubectl([
            "get",
            "crd,clusterroles,clusterrolebindings",
            "--selector",
            "redis-conformance.io/run",
            "--output",
            "name",
        ])
    };
    until("the operator and the namespaces to be gone", || {
        installed().is_empty() && cluster.left().is_empty()
    });
}

/// The report, if it has exactly these errors, each at the resource's line.
fn finds(cluster: &Cluster, fault: &str, arguments: &str, ids: &[&str]) -> Value {
    let output = verify(cluster, ("none", fault), arguments).finish();
    let report = output.json();
    let errors = report["findings"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|finding| finding["severity"] != "warning");
    let errors: Vec<Value> =
        errors.map(|finding| json!([finding["id"], finding["file"], finding["line"]])).collect();
    let expected: Vec<Value> = ids.iter().map(|id| json!([id, "shop/redis.yaml", 2])).collect();
    assert_eq!(
        (errors, output.code),
        (expected, Some(i32::from(!ids.is_empty()))),
        "{}\n{:#}",
        report["exit"],
        report["findings"]
    );
    nothing_is_left(cluster);
    report
}

pub(crate) fn fails_over(cluster: &Cluster) {
    let report = finds(cluster, "none", ". --event failover", &[]);
    let result = &report["survival"][0]["results"]["failover"];
    let masters: Vec<&Value> = result["failovers"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|failover| &failover["new_master"])
        .collect();
    assert_eq!(
        json!([result["fate"], result["clients"], masters]),
        json!(["keeps", "Service baskets", ["baskets-1", "baskets-0", "baskets-1"]])
    );
}

pub(crate) fn leaves_a_stale_label(cluster: &Cluster) {
    finds(
        cluster,
        "stale-label",
        &format!("{WITH} --event pod-deleted"),
        &["operator-master-label-stale"],
    );
}

pub(crate) fn labels_no_master(cluster: &Cluster) {
    let output =
        verify(cluster, ("none", "no-label"), &format!("{WITH} --event pod-deleted")).finish();
    let report = output.json();
    assert!(
        output.code == Some(1) && report["findings"].to_string().contains("Service baskets"),
        "{report:#}"
    );
    nothing_is_left(cluster);
}

pub(crate) fn restores_an_empty_master(cluster: &Cluster) {
    finds(
        cluster,
        "first-pod-is-master",
        &format!("{WITH} --event failover"),
        &["operator-restores-empty-master"],
    );
}

pub(crate) fn does_not_work(cluster: &Cluster) {
    for (change, paths, words) in [
        (("none", "none"), "shop/redis.yaml", "no CustomResourceDefinition"),
        (("value: runs", "value: crashes"), WITH, "unknown mode crashes"),
        (("none", "refuses"), WITH, "baskets: this resource is refused"),
    ] {
        let answer = verify(cluster, change, &format!("{paths} --event pod-deleted")).finish();
        let text = &answer.output;
        assert!(matches!(answer.code, Some(3 | 4)) && text.contains(words), "{words}: {text}");
        nothing_is_left(cluster);
    }
}

pub(crate) fn is_cleaned_up(cluster: &Cluster) {
    let mut run = verify(cluster, ("none", "none"), WITH)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("the program");
    until("the operator's pods", || {
        !cluster.objects(&["pods", "--all-namespaces", "--selector", "app=baskets"]).is_empty()
    });
    run.kill().and_then(|()| run.wait()).expect("killed");
    cluster.program(&["clean"]).succeeds();
    nothing_is_left(cluster);
}

pub(crate) fn is_gated(cluster: &Cluster) {
    let folder = repository(cluster, "none", "none");
    let git = |line: &str| {
        Command::new("git")
            .args(["-c", "user.name=test", "-c", "user.email=test@example.org"])
            .args(line.split(' '))
            .current_dir(&folder)
            .succeeds()
    };
    for line in ["init --quiet", "add --all", "commit --quiet --message before"] {
        git(line);
    }
    fs::write(folder.join("shop/redis.yaml"), REDIS.replace("64mb", "128mb")).expect("written");
    git("commit --quiet --all --message after");
    let mut gate = cluster.program(&[
        "gate",
        "--base",
        "HEAD~1",
        "--event",
        "upgrade",
        "--target",
        "kind",
        "--cluster-name",
        &cluster.name,
    ]);
    let output = gate
        .args(WITH.split(' '))
        .args(["--format", "json"])
        .current_dir(&folder)
        .env("XDG_CACHE_HOME", cluster.folder.path())
        .finish();
    let report = output.json();
    assert!(
        output.code == Some(0) && report["changes"].to_string().contains("upgrade"),
        "{report:#}"
    );
    nothing_is_left(cluster);
}
