//! Runs `verify` as a child process of a `cargo test` program, and passes each outcome to the test
//! that waits for it. There is one such process for each target.

use anyhow::Context as _;
use redis_conformance_base::trust::Trust;
use redis_conformance_scenario::protocol::{
    RunRequest, TestFilter, TestOutcome, VerifyCommand, VerifyOutput,
};
use redis_conformance_verdicts::Exit;
use std::{collections::BTreeMap, path::Path, sync::mpsc::Sender};
use tokio::runtime::Builder;

/// The `verify` process that runs all selected tests of one target.
pub(super) struct TargetRun {
    pub(super) target: String,
    pub(super) arguments: Vec<String>,
    pub(super) skipped: Vec<String>,
    pub(super) trust: Trust,
    /// The selected tests that have no outcome yet.
    pub(super) waiting: BTreeMap<String, Sender<TestOutcome>>,
}

/// The text that is printed after the results of the tests.
pub(super) struct Summary {
    pub(super) notes: Vec<String>,
    /// Why the run failed, if no test explains it.
    pub(super) failure: Option<String>,
}

/// A summary of the test outcomes that a run has sent.
#[derive(Default)]
struct OutcomeTally {
    /// For each note, the passed tests that have it.
    tests_by_note: BTreeMap<String, Vec<String>>,
    has_failed_test: bool,
}

impl OutcomeTally {
    fn add(&mut self, test: &str, outcome: &TestOutcome) {
        match outcome {
            TestOutcome::Passed { notes } => {
                for note in notes {
                    self.tests_by_note.entry(note.clone()).or_default().push(test.to_owned());
                }
            }
            TestOutcome::Incomplete { .. } => {}
            TestOutcome::Failed { .. } => self.has_failed_test = true,
        }
    }

    /// Returns each note once, with the first test that has it.
    fn notes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (note, tests) in &self.tests_by_note {
            lines.push(match tests.len() - 1 {
                0 => format!("{}: {note}", tests[0]),
                more => format!("{} and {more} more: {note}", tests[0]),
            });
        }
        lines
    }
}

impl TargetRun {
    /// Runs `verify` to its end. Tests that got no outcome by then fail.
    pub(super) fn execute(self, shows_log: bool) -> Summary {
        let Self { target, arguments, skipped, trust, mut waiting } = self;
        let request =
            RunRequest::Tests(TestFilter::new(waiting.keys().cloned().collect(), skipped));
        let command = VerifyCommand {
            request,
            arguments: &arguments,
            working_dir: Path::new("."),
            trust: &trust,
            shows_log,
        };

        let mut tally = OutcomeTally::default();
        let run = command.run(|test, outcome| {
            // An operator may add events that were not listed. The exit code covers them.
            let Some(sender) = waiting.remove(&test) else { return };
            tally.add(&test, &outcome);
            send(&sender, outcome);
        });
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .context("the asynchronous runtime does not start");
        let output = runtime.and_then(|runtime| runtime.block_on(run));

        for sender in waiting.values() {
            let report = format!("not tested: the run on {target} failed; its error is at the end");
            send(sender, TestOutcome::Failed { report });
        }

        let failure = match output {
            Ok(output) => unexplained_failure(&output, &tally, !waiting.is_empty()),
            Err(error) => Some(format!("error: the test program cannot run itself: {error:#}")),
        };
        Summary {
            notes: tally.notes(),
            failure: failure.map(|text| format!("The run on {target} FAILED:\n{text}")),
        }
    }
}

/// Returns why the run failed. `None` if it succeeded, or if a failed test explains it.
fn unexplained_failure(
    output: &VerifyOutput,
    tally: &OutcomeTally,
    lacks_outcomes: bool,
) -> Option<String> {
    if let Some(error) = &output.error {
        return Some(format!("error: {error}"));
    }
    if output.exit == Some(Exit::Bug) {
        return Some(output.explain_failure());
    }

    let succeeded = output.exit == Some(Exit::Conformant);
    if !lacks_outcomes && (succeeded || tally.has_failed_test) {
        return None;
    }

    match &output.report {
        Some(report) => Some(report.trim_end_matches('\n').to_owned()),
        None => Some(output.explain_failure()),
    }
}

fn send(sender: &Sender<TestOutcome>, outcome: TestOutcome) {
    if sender.send(outcome).is_err() {
        tracing::debug!("the test no longer waits for its outcome");
    }
}
