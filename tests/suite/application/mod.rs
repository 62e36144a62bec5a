//! The steps for any application pass, fail and refuse as `steps.feature` says.

use crate::executable;
use redis_conformance_testing::Finish as _;
use serde_json::Value;
use std::{path::Path, process::Command};

/// The report on a system whose config file is in this folder, below that of this file.
fn verify(folder: &str, system: &str, evidence: &Path) -> Value {
    let mut program = executable::command();
    program.current_dir(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/suite/application").join(folder),
    );
    program.args(["verify", system, "--format", "json", "--evidence"]).arg(evidence).finish().json()
}

#[test]
fn a_request_uses_the_cookies_and_values_of_earlier_answers() {
    let evidence = tempfile::tempdir().expect("a folder");
    let report = verify("sessions", "portal", evidence.path());
    let scenarios = report["guarantees"][0]["scenarios"].as_array().expect("scenarios");
    assert_eq!(scenarios.len(), 6);
    for scenario in scenarios {
        let mut result = scenario.clone();
        let name = result["scenario"].take();
        let (outcome, part) =
            name.as_str().and_then(|name| name.split_once(':')).expect("an outcome and a text");
        assert!(
            result["outcome"] == outcome && result.to_string().contains(part.trim()),
            "{scenario:#}"
        );
        assert_eq!(
            result["qualifiers"].to_string().contains("cookie"),
            part.contains("although"),
            "{scenario:#}"
        );
    }
}

#[test]
#[ignore = "slow: runs many scenarios in real time"]
fn each_scenario_has_the_outcome_in_its_name() {
    let evidence = tempfile::tempdir().expect("a folder");
    let report = verify(".", "notes", evidence.path());
    let scenarios = report["guarantees"][0]["scenarios"].as_array().expect("scenarios");
    assert_eq!(scenarios.len(), 14);
    for scenario in scenarios {
        let (outcome, part) = scenario["scenario"]
            .as_str()
            .and_then(|name| name.split_once(':'))
            .expect("an outcome and a message");
        let message = scenario["message"].as_str().unwrap_or_default();
        assert!(scenario["outcome"] == outcome && message.contains(part.trim()), "{scenario:#}");
    }
    let notes = scenarios[0]["notes"].to_string();
    assert!(
        notes.contains("notes was scaled") && !notes.contains("calculator was scaled"),
        "{notes}"
    );
    let is_written = |text| {
        Command::new("grep")
            .args(["-rqF", text])
            .arg(evidence.path())
            .status()
            .expect("grep")
            .success()
    };
    assert!(is_written("stored for [redacted]") && !is_written("planted-4711"));
}
