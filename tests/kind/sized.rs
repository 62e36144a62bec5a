//! A cluster that a run creates for itself has the workers that its scenarios need.

use crate::executable;
use redis_conformance_testing::Finish as _;
use serde_json::Value;
use std::{fs, path::Path};

/// The number of workers in the evidence of each scenario that runs pods, by guarantee.
fn workers(guarantees: &str) -> Vec<(String, usize)> {
    let evidence = tempfile::tempdir().expect("a folder");
    let mut command = executable::command();
    command.args([
        "verify",
        "mcp",
        "aikernel",
        "--guarantee",
        guarantees,
        "--tags",
        "not @variant",
        "--target",
        "kind",
        "--format",
        "json",
    ]);
    let report = command.arg("--evidence").arg(evidence.path()).finish().json();
    assert_eq!(report["exit"]["code"], 0, "{}", report["exit"]);
    let all = report["guarantees"].as_array().expect("guarantees").iter();
    let scenarios = all.flat_map(|guarantee| guarantee["scenarios"].as_array().expect("scenarios"));
    let count = |scenario: &Value| {
        let nodes = fs::read(Path::new(scenario["evidence"].as_str()?).join("node.json")).ok()?;
        Some((
            scenario["guarantee"].as_str()?.to_owned(),
            serde_json::from_slice::<Vec<Value>>(&nodes).expect("nodes").len(),
        ))
    };
    scenarios.filter_map(count).collect()
}

pub(crate) fn has_few_workers() {
    assert_eq!(workers("HA-3"), [("HA-3".into(), 3)]);
    assert_eq!(workers("MCP-P13,HA-20"), [("MCP-P13".into(), 3), ("HA-20".into(), 5)]);
}
