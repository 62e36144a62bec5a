//! The JSON report has an entry under `survival` for each member of a set.

use crate::{fields::are_as_listed, shop};
use serde_json::json;
use std::fs;

const PROJECT: &str = "volumes: {one: {}, two: {}}
services:
  main:
    image: redis:7.0
    restart: always
    volumes: [one:/data]
    command: --appendonly yes --repl-diskless-sync-delay 0
  copy:
    image: redis:7.0
    restart: always
    volumes: [two:/data]
    command: --appendonly yes --repl-diskless-sync-delay 0 --replicaof main 6379
";

#[test]
fn a_member_without_a_run_has_an_entry_that_names_the_one_that_ran() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("compose.yaml"), PROJECT).expect("written");
    let line = "redis-conformance verify . --event container-terminated --format json";
    let report = shop::run(folder.path(), line).json();
    are_as_listed(include_str!("sets.tsv"), std::slice::from_ref(&report));

    let entries = report["survival"].as_array().expect("a list");
    let names: Vec<_> =
        entries.iter().map(|entry| [&entry["redis"], &entry["represented_by"]]).collect();
    let [main, copy] = ["Deployment default/main", "Deployment default/copy"];
    assert_eq!(json!(names), json!([[main, null], [copy, main]]));
    assert_eq!(entries[0]["results"], entries[1]["results"]);
    assert_eq!(report["guarantees"][0]["scenarios"].as_array().map(Vec::len), Some(1));
}
