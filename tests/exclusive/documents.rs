//! Runs the built-in documents as a user does.

use serde_json::Value;
use std::process::Command;

/// Where evidence outlives a test that fails; the program keeps that of its last runs there.
const EVIDENCE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/features");

/// Runs the program in the checkout and reads its JSON.
pub(crate) fn run(arguments: &[&str]) -> (Option<i32>, Value) {
    let output = Command::new(env!("CARGO_BIN_EXE_redis-conformance"))
        .args(arguments)
        .args(["--format", "json", "--evidence", EVIDENCE])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("the program");
    let stderr = String::from_utf8_lossy(&output.stderr);
    let report = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{arguments:?} gives no report ({error}): {stderr}"));
    println!("{arguments:?} ends with {:?}; its evidence is in {EVIDENCE}", output.status.code());
    (output.status.code(), report)
}
