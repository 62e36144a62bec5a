//! The steps for any application pass, fail and refuse as `steps.feature` says.

use serde_json::Value;
use std::process::Command;

#[test]
#[ignore = "slow: runs many scenarios in real time"]
fn each_scenario_has_the_outcome_in_its_name() {
    let evidence = tempfile::tempdir().expect("a folder");
    let mut program = Command::new(env!("CARGO_BIN_EXE_redis-conformance"));
    program.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/application"));
    let output = program.args(["verify", "notes", "--format", "json", "--evidence"]).arg(evidence.path()).output().expect("the program");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr)));
    let scenarios = report["guarantees"][0]["scenarios"].as_array().expect("scenarios");
    assert_eq!(scenarios.len(), 14);
    for scenario in scenarios {
        let (outcome, part) = scenario["scenario"].as_str().and_then(|name| name.split_once(':')).expect("an outcome and a message");
        let message = scenario["message"].as_str().unwrap_or_default();
        assert!(scenario["outcome"] == outcome && message.contains(part.trim()), "{scenario:#}");
    }
    let notes = scenarios[0]["notes"].to_string();
    assert!(notes.contains("notes was scaled") && !notes.contains("calculator was scaled"), "{notes}");
    let is_written = |text| Command::new("grep").args(["-rqF", text]).arg(evidence.path()).status().expect("grep").success();
    assert!(is_written("stored for [redacted]") && !is_written("planted-4711"));
}
