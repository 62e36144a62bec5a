//! Runs `verify` for one target, and passes each outcome to the test that waits for it.

use super::{
    PROGRAM,
    outcome::{Message, TestOutcome},
};
use crate::{cli::output::print_error, verdicts::Exit};
use std::{
    collections::BTreeMap,
    env,
    io::{self, BufRead as _, BufReader, Read},
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    sync::mpsc::Sender,
    thread,
};

/// How much of the log is shown if it has no error message.
const LAST_LINES: usize = 20;

pub(super) struct TargetRun {
    pub(super) target: String,
    pub(super) arguments: Vec<String>,
    /// The selected tests that have no outcome yet.
    pub(super) waiting: BTreeMap<String, Sender<TestOutcome>>,
}

/// What is printed after the results of the tests.
pub(super) struct Summary {
    pub(super) notes: Vec<String>,
    /// Why the run failed, if no test explains it.
    pub(super) failure: Option<String>,
}

/// The output of a `verify` that has ended.
#[derive(Default)]
struct Output {
    code: Option<i32>,
    report: Vec<String>,
    log: Vec<String>,
}

impl TargetRun {
    pub(super) fn execute(self, shows_progress: bool) -> Summary {
        let Self { target, arguments, mut waiting } = self;
        let (mut tests_by_note, mut has_failed_test) = (BTreeMap::<String, Vec<String>>::new(), false);
        let mut are_all_ignored = true;
        let output = verify(&arguments, shows_progress, |Message { test, outcome }| {
            // An operator may add events that were not listed. The exit code covers them.
            let Some(sender) = waiting.remove(&test) else { return };
            are_all_ignored &= matches!(outcome, TestOutcome::Incomplete { .. });
            match &outcome {
                TestOutcome::Passed { notes } => {
                    notes.iter().for_each(|note| tests_by_note.entry(note.clone()).or_default().push(test.clone()));
                }
                TestOutcome::Incomplete { .. } => {}
                TestOutcome::Failed { .. } => has_failed_test = true,
            }
            send(&sender, outcome);
        });
        let Output { code, report, log } = output.unwrap_or_else(|error| Output {
            log: vec![format!("error: the test program cannot run itself: {error}")],
            ..Output::default()
        });
        for sender in waiting.values() {
            send(sender, TestOutcome::Failed { report: format!("not tested: the run on {target} failed; its error is at the end") });
        }
        let error = log.iter().position(|line| line.starts_with("error: ") || line.starts_with("bug: "));
        // A run that tested no guarantee exits with 4, and its ignored tests give the reasons.
        let succeeded = code == Some(0) || are_all_ignored && error.is_none() && code == Some(Exit::Undecided.code().into());
        let failure = (!waiting.is_empty() || !succeeded && (error.is_some() || !has_failed_test)).then(|| {
            let lines = match error {
                Some(start) => &log[start..],
                None if report.is_empty() => &log[log.len().saturating_sub(LAST_LINES)..],
                None => &report[..],
            };
            format!("The run on {target} FAILED:\n{}", lines.join("\n"))
        });
        let notes = tests_by_note.into_iter().map(|(note, tests)| match tests.len() - 1 {
            0 => format!("{}: {note}", tests[0]),
            more => format!("{} and {more} more: {note}", tests[0]),
        });
        Summary { notes: notes.collect(), failure }
    }
}

fn send(sender: &Sender<TestOutcome>, outcome: TestOutcome) {
    if sender.send(outcome).is_err() {
        tracing::debug!("the test no longer waits for its outcome");
    }
}

fn verify(arguments: &[String], shows_progress: bool, mut receive: impl FnMut(Message)) -> io::Result<Output> {
    let ((stdout, to_stdout), (stderr, to_stderr)) = (io::pipe()?, io::pipe()?);
    let mut child =
        Command::new(env::current_exe()?).arg0(PROGRAM).args(arguments).stdin(Stdio::null()).stdout(to_stdout).stderr(to_stderr).spawn()?;
    let log = thread::spawn(move || {
        let show = |line: &io::Result<String>| line.iter().filter(|_| shows_progress).for_each(|line| print_error(line));
        lines(stderr).inspect(show).collect::<io::Result<_>>()
    });
    let mut report = Vec::new();
    for line in lines(stdout) {
        let line = line?;
        match serde_json::from_str(&line) {
            Ok(message) => receive(message),
            Err(_) => report.push(line),
        }
    }
    let code = child.wait()?.code();
    Ok(Output { code, report, log: log.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))? })
}

fn lines(stream: impl Read) -> impl Iterator<Item = io::Result<String>> {
    BufReader::new(stream).split(b'\n').map(|line| Ok(String::from_utf8_lossy(&line?).into_owned()))
}
