//! One bad and one good worker, for any target.

use std::process::Output;

/// The arguments of `verify`.
pub(crate) const ARGUMENTS: [&str; 3] =
    ["fixtures/workers/shell", "--run-applications=good,stuck", "--event=pod-deleted"];

pub(crate) fn are_told_apart(output: &Output) {
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        text.contains("good  listens again after") && text.contains("stuck  NEVER LISTENS AGAIN")
    );
    assert_eq!(output.status.code(), Some(1));
}
