//! Runs `verify` for one target, and passes each outcome to the test that waits for it.

use crate::{
    base::trust::Trust,
    scenario::protocol::{Call, Ended, Request, TestFilter, TestOutcome},
    verdicts::Exit,
};
use anyhow::Context as _;
use std::{collections::BTreeMap, path::Path, sync::mpsc::Sender};
use tokio::runtime::Builder;

pub(super) struct TargetRun {
    pub(super) target: String,
    pub(super) arguments: Vec<String>,
    pub(super) skipped: Vec<String>,
    pub(super) trust: Trust,
    /// The selected tests that have no outcome yet.
    pub(super) waiting: BTreeMap<String, Sender<TestOutcome>>,
}

/// What is printed after the results of the tests.
pub(super) struct Summary {
    pub(super) notes: Vec<String>,
    /// Why the run failed, if no test explains it.
    pub(super) failure: Option<String>,
}

impl TargetRun {
    pub(super) fn execute(self, shows_log: bool) -> Summary {
        let Self { target, arguments, skipped, trust, mut waiting } = self;
        let (mut tests_by_note, mut has_failed_test) =
            (BTreeMap::<String, Vec<String>>::new(), false);
        let mut are_all_ignored = true;
        let request = Request::Tests(TestFilter::new(waiting.keys().cloned().collect(), skipped));
        let call = Call {
            request,
            arguments: &arguments,
            folder: Path::new("."),
            trust: &trust,
            shows_log,
        };
        let run = call.run(|test, outcome| {
            // An operator may add events that were not listed. The exit code covers them.
            let Some(sender) = waiting.remove(&test) else { return };
            are_all_ignored &= matches!(outcome, TestOutcome::Incomplete { .. });
            match &outcome {
                TestOutcome::Passed { notes } => {
                    notes.iter().for_each(|note| {
                        tests_by_note.entry(note.clone()).or_default().push(test.clone());
                    });
                }
                TestOutcome::Incomplete { .. } => {}
                TestOutcome::Failed { .. } => has_failed_test = true,
            }
            send(&sender, outcome);
        });
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .context("the asynchronous runtime does not start");
        let ended = runtime.and_then(|runtime| runtime.block_on(run));
        for sender in waiting.values() {
            send(
                sender,
                TestOutcome::Failed {
                    report: format!(
                        "not tested: the run on {target} failed; its error is at the end"
                    ),
                },
            );
        }
        let failure = match ended {
            Ok(ended) => failure(&ended, !waiting.is_empty(), are_all_ignored, has_failed_test),
            Err(error) => Some(format!("error: the test program cannot run itself: {error:#}")),
        };
        let notes = tests_by_note.into_iter().map(|(note, tests)| match tests.len() - 1 {
            0 => format!("{}: {note}", tests[0]),
            more => format!("{} and {more} more: {note}", tests[0]),
        });
        Summary {
            notes: notes.collect(),
            failure: failure.map(|text| format!("The run on {target} FAILED:\n{text}")),
        }
    }
}

/// Why the run failed, if no test explains it.
fn failure(
    ended: &Ended,
    lacks_outcomes: bool,
    are_all_ignored: bool,
    has_failed_test: bool,
) -> Option<String> {
    if let Some(error) = &ended.error {
        return Some(format!("error: {error}"));
    }
    if ended.exit == Some(Exit::Bug) {
        return Some(ended.failure());
    }
    // A run that tested no guarantee exits with 4, and its ignored tests give the reasons.
    let succeeded = ended.exit == Some(Exit::Conformant)
        || are_all_ignored && ended.exit == Some(Exit::Undecided);
    if !lacks_outcomes && (succeeded || has_failed_test) {
        return None;
    }
    Some(
        ended
            .report
            .as_ref()
            .map_or_else(|| ended.failure(), |report| report.trim_end_matches('\n').to_owned()),
    )
}

fn send(sender: &Sender<TestOutcome>, outcome: TestOutcome) {
    if sender.send(outcome).is_err() {
        tracing::debug!("the test no longer waits for its outcome");
    }
}
