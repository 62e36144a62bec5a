//! Runs the built-in documents as a user does, on this machine or in Docker.

use crate::executable;
use redis_conformance_testing::Finish as _;
use serde_json::Value;

/// Where evidence outlives a test that fails; the program keeps that of its last runs there.
const EVIDENCE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/features");

/// Runs the program in the checkout and reads its JSON.
pub(crate) fn run(arguments: &[&str]) -> (Option<i32>, Value) {
    let output = executable::command()
        .args(arguments)
        .args(["--format", "json", "--evidence", EVIDENCE])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .finish();
    let report = output.json();
    println!("{arguments:?} ends with {:?}; its evidence is in {EVIDENCE}", output.code);
    (output.code, report)
}

/// Asserts that the example manifests follow every recommendation of the documents but one.
pub(crate) fn have_one_warning_on(target: &str) {
    // More Redis at once keep both processors of a small machine busy, and Sentinels waiting.
    let (code, report) =
        run(&["verify", "mcp", "agentsmith", "aikernel", "--target", target, "--jobs", "12"]);
    assert_eq!(
        (code, report["run"]["target"].as_str()),
        (Some(0), Some(target)),
        "{}",
        report["exit"]
    );
    let findings = report["findings"].as_array().expect("findings").iter();
    let warnings: Vec<String> =
        findings.map(|finding| format!("{} {}", finding["id"], finding["text"])).collect();
    let expected = [("HA-14", "placeholder")];
    let is_there = |(id, text): &(&str, &str)| {
        warnings.iter().any(|warning| warning.contains(id) && warning.contains(text))
    };
    assert!(warnings.len() == expected.len() && expected.iter().all(is_there), "{warnings:#?}");
}
