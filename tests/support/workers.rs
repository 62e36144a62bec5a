//! One bad and one good worker, for any target.

use redis_conformance_testing::Finished;

/// The arguments of `verify`.
pub(crate) const ARGUMENTS: [&str; 3] =
    ["fixtures/workers/shell", "--run-applications=good,stuck", "--event=pod-deleted"];

pub(crate) fn are_told_apart(output: &Finished) {
    let text = &output.stdout;
    println!("{text}{}", output.stderr);
    assert!(
        text.contains("good  listens again after") && text.contains("stuck  NEVER LISTENS AGAIN")
    );
    output.is(1, &[]);
}
