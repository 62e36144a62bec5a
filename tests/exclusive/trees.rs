//! Trees in other people's style: right ones hold, and each wrong one fails exactly the promises
//! that it breaks.

use crate::{alone, executable};
use redis_conformance_testing::Finish as _;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::Path,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

/// How many trees are held against their document at once. They mostly wait for what their fields
/// impose, more than a minute each.
const AT_ONCE: usize = 8;
/// How many Redis of each at once, beside two that only wait: 48 in all. With 64 probes missed
/// their time-outs, and what the machine could not do was told of the trees.
const JOBS: &str = "4";

/// One row of `fixtures/trees/expected.tsv`.
struct Expected {
    tree: String,
    document: String,
    fails: BTreeSet<String>,
    exit: i32,
}

fn expected() -> Vec<Expected> {
    let text = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/trees/expected.tsv"),
    )
    .expect("the expectations");
    let rows: Vec<Expected> = text
        .lines()
        .skip(1)
        .filter(|line| !line.is_empty())
        .map(|line| {
            let cells: Vec<&str> = line.split('\t').collect();
            let [tree, document, fails, exit] = cells[..] else {
                panic!("a row needs four cells: {line:?}")
            };
            Expected {
                tree: tree.into(),
                document: document.into(),
                fails: fails.split(' ').filter(|id| *id != "-").map(ToOwned::to_owned).collect(),
                exit: exit.parse().expect("an exit code"),
            }
        })
        .collect();
    assert!(rows.len() >= 6, "the issue asks for right and wrong trees in three styles");
    rows
}

/// The guarantees of a document that features hold.
fn guarantees(document: &str) -> Vec<String> {
    let catalogue = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("features/catalogue.tsv"),
    )
    .expect("a list");
    let of_it = catalogue
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .filter(|(_, rest)| rest.split('\t').next() == Some(document));
    of_it.map(|(id, _)| id.to_owned()).collect()
}

/// What differs from the expectation, one line each.
fn differences(row: &Expected) -> Vec<String> {
    let system = row.document.split('/').next().expect("a system");
    let tree = Path::new("fixtures/trees").join(&row.tree);
    let evidence = tempfile::tempdir().expect("a folder");
    let output = executable::command()
        .args(["verify", system, "--jobs", JOBS, "--format", "json", "--manifests"])
        .arg(&tree)
        .args(guarantees(&row.document).iter().flat_map(|id| ["--guarantee", id]))
        .arg("--evidence")
        .arg(evidence.path())
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .finish();
    let report: Value = match serde_json::from_str(&output.stdout) {
        Ok(report) => report,
        Err(error) => {
            let (words, folder) = (output.stderr, evidence.keep());
            return vec![format!(
                "{}: no report ({error}): {words}; the evidence stays: {}",
                row.tree,
                folder.display()
            )];
        }
    };
    let list = |value: &Value, name: &str| value[name].as_array().cloned().unwrap_or_default();
    let mut wrong = Vec::new();
    let mut seen = BTreeSet::new();
    for guarantee in list(&report, "guarantees") {
        let id = guarantee["id"].as_str().expect("an id").to_owned();
        let is_expected = row.fails.contains(&id);
        let scenarios = list(&guarantee, "scenarios");
        if !is_expected && !scenarios.iter().any(|scenario| scenario["outcome"] == "passed") {
            wrong.push(format!("{id} is proven by no scenario and should hold"));
        }
        for scenario in scenarios {
            let told = format!("{id}, {}: {}", scenario["scenario"], scenario["message"]);
            match scenario["outcome"].as_str() {
                Some("passed" | "unsupported") => {}
                Some("failed") if is_expected => {
                    // Whoever has to mend it must be told where.
                    if list(&scenario, "manifests").is_empty() {
                        wrong.push(format!("fails without a place in the manifests: {told}"));
                    }
                }
                Some("failed") => wrong.push(format!("fails and should not: {told}")),
                other => wrong.push(format!("{other:?}: {told}")),
            }
        }
        if is_expected && guarantee["standing"] != "violated" {
            wrong.push(format!("{id} is {} and should be violated", guarantee["standing"]));
        }
        seen.insert(id);
    }
    wrong.extend(row.fails.difference(&seen).map(|id| format!("{id} was not tested")));
    if seen.is_empty() {
        wrong.push("nothing was tried".into());
    }
    let code = row.exit;
    if output.code != Some(code) {
        let (reason, words) = (&report["exit"]["reason"], output.stderr);
        wrong.push(format!(
            "exit code {:?} and not {code}: {reason}; {}",
            output.code,
            words.lines().last().unwrap_or_default()
        ));
    }
    if !wrong.is_empty() {
        wrong.push(format!("the evidence stays: {}", evidence.keep().display()));
    }
    wrong.into_iter().map(|words| format!("{}: {words}", row.tree)).collect()
}

#[test]
#[ignore = "slow: runs a document for each tree"]
fn each_tree_fails_exactly_the_promises_that_it_breaks() {
    let _alone = alone();
    let (rows, next, wrong) = (expected(), AtomicUsize::new(0), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some(row) = rows.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let found = differences(row);
                    wrong.lock().expect("no thread panicked").extend(found);
                }
            });
        }
    });
    let wrong = wrong.into_inner().expect("no thread panicked");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
