//! `verify --shard`: the shards together say what the whole run says.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use serde_json::Value;
use std::{fs, path::Path};
use tempfile::TempDir;

const REDIS: &str = include_str!("../../ci/bench/redis.yaml");
const CLAIM: &str = "persistentVolumeClaim: { claimName: data }";

fn verify(folder: &Path, arguments: &str) -> Finished {
    executable::command().arg("verify").args(arguments.split(' ')).current_dir(folder).finish()
}

/// The exit code and the JSON report of each shard.
fn shards(folder: &Path, arguments: &str, count: usize) -> Vec<(i32, Value)> {
    let runs = (1..=count).map(|number| {
        verify(folder, &format!("{arguments} --format json --shard {number}/{count}"))
    });
    runs.map(|run| (run.code.expect("an exit code"), run.json())).collect()
}

fn folder_with(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    files
        .iter()
        .for_each(|(name, text)| fs::write(folder.path().join(name), text).expect("written"));
    folder
}

#[test]
fn a_dry_run_counts_each_scenario_in_one_shard() {
    let count = |flag: &str| -> usize {
        let Finished { code, stdout: text, .. } =
            verify(Path::new(env!("CARGO_MANIFEST_DIR")), &format!("mcp --dry-run{flag}"));
        assert_eq!(code, Some(0), "{text}");
        text.split(' ').find_map(|word| word.parse().ok()).expect("a number")
    };
    let parts = [" --shard=1/2", " --shard=2/2"].map(count);
    assert!(!parts.contains(&0), "{parts:?}");
    assert_eq!(parts[0] + parts[1], count(""));
}

#[test]
fn a_required_event_fails_the_shard_that_loses_and_no_other() {
    let folder = folder_with(&[
        ("redis.yaml", &REDIS.replace(CLAIM, "emptyDir: {}")),
        ("redis-conformance.yaml", "limits: {redis.yaml: {require: [container-killed]}}"),
    ]);
    let runs = shards(
        folder.path(),
        "redis.yaml --event container-killed,pod-deleted --require pod-deleted --max-outage 1h",
        3,
    );
    let mut seen: Vec<(i32, Vec<&str>)> = Vec::new();
    for (code, report) in &runs {
        let events = report["survival"][0]["results"]
            .as_object()
            .into_iter()
            .flat_map(|results| results.keys().map(String::as_str));
        seen.push((*code, events.collect()));
    }
    seen.sort();
    assert_eq!(
        seen,
        [(0, vec![]), (0, vec!["container-killed"]), (1, vec!["pod-deleted"])],
        "{runs:#?}"
    );
    assert_eq!(
        runs[2].1["exit"]["reason"],
        "nothing ran here: there are more shards than tests (shard 3/3)"
    );
}

#[test]
fn an_error_that_only_check_finds_fails_a_shard() {
    let feature = "Feature: Shop\n@SHOP-1\nRule: There is a claim\nScenario: read\nGiven the manifests\nThen the object \"shop/PersistentVolumeClaim/data\" is present\n";
    let folder = folder_with(&[
        ("redis.yaml", &REDIS.replace("mountPath: /data", "mountPath: /elsewhere")),
        ("shop.feature", feature),
        (
            "redis-conformance.yaml",
            "systems: {shop: {features: shop.feature, manifests: redis.yaml}}",
        ),
    ]);
    assert_eq!(
        verify(folder.path(), "shop --guarantee SHOP-1").code,
        Some(0),
        "another narrowed run only warns"
    );
    let Finished { code, stdout: text, .. } = verify(folder.path(), "shop --shard 1/2");
    assert!(code == Some(1) && text.contains("the manifests have errors"), "{text}");
}
