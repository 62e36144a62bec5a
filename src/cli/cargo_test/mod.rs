//! Guarantees and events as tests of `cargo test`. One `verify` for each target serves all its
//! tests.
//!
//! Each `verify` runs as a child process, and each test only waits for its outcome from that
//! process.

mod child;
mod flags;
mod outcome;
mod plan;

use super::{
    CliArguments, CliCommand, CommandError, hidden, output::print_error, parse, print_problem,
    report_file, shard, target,
};
use anyhow::Context as _;
use child::TargetRun;
use clap::Parser as _;
use flags::Flags;
use libtest_mimic::{Completion, Trial};
pub(super) use plan::TestPlan;
use redis_conformance_base::output::Syntax;
use redis_conformance_scenario::{
    case::Case,
    protocol::{PROGRAM_NAME, RunRequest, TestFilter, TestOutcome},
};
use redis_conformance_verdicts::Exit;
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    ffi::OsString,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{self, ExitCode},
    sync::mpsc,
    thread,
};

/// Explains why a test that could not check everything fails under nextest.
const INCOMPLETE_IN_NEXTEST: &str = "Nothing was violated, but nextest cannot skip a test that \
                                     has started, and would show it as passed. Use a target that \
                                     can test all of it, or leave it out: cargo nextest run -E \
                                     'not test(=NAME)'";

/// The `main` of a test program in which each guarantee and each event is a test.
///
/// Add a test without Cargo's harness to `Cargo.toml`:
///
/// ```toml
/// [[test]]
/// name = "redis"
/// harness = false
/// ```
///
/// This is all of `tests/redis.rs`:
///
/// ```no_run
/// fn main() -> std::process::ExitCode {
///     redis_conformance::cargo_test(&[])
/// }
/// ```
///
/// The tests come from the `redis-conformance.yaml` beside `Cargo.toml`: the guarantees of its
/// `systems`, such as `local::shop::SHOP-1`, and the events on its paths, such as
/// `local::k8s::pod-deleted`. The features `docker`, `kind` and `k3d` add the same tests on these
/// targets.
///
/// `arguments` are those of `redis-conformance verify`, such as
/// `&["deploy", "--require", "pod-deleted"]`.
///
/// `REDIS_CONFORMANCE_SHARD=2/3` leaves only the tests of that shard, as `--shard` does.
///
/// With `--cli` as its first argument, the test program is the command-line program:
/// `cargo test --test redis -- --cli verify --dry-run`. [`Steps`](crate::Steps) adds steps in Rust.
///
/// Call it first in `main`, before any thread exists: the test program starts itself again for
/// parts of its work.
pub fn cargo_test(arguments: &[&str]) -> ExitCode {
    // The test program starts itself under the name `redis-conformance` to run `verify`.
    if env::args_os().next().is_some_and(|name| Path::new(&name).ends_with(PROGRAM_NAME)) {
        return super::main();
    }
    if env::args_os().nth(1).is_some_and(|first| first == "--cli") {
        return exec_as_cli();
    }
    if let Some(code) = hidden::run_internal_command() {
        return code;
    }

    run(arguments, &Flags::parse()).unwrap_or_else(|problem| print_problem(&problem).into())
}

/// Replaces this process with the command-line program. Returns only if that fails.
fn exec_as_cli() -> ExitCode {
    // The program reads its arguments again in each process that it starts, so `--cli` must go.
    let error = match env::current_exe() {
        Ok(path) => {
            process::Command::new(path).arg0(PROGRAM_NAME).args(env::args_os().skip(2)).exec()
        }
        Err(error) => error,
    };
    let error = anyhow::Error::from(error).context("the test program cannot run itself");
    print_problem(&error.into()).into()
}

/// Plans the tests for the `verify` arguments of the test program, and runs the selected ones.
fn run(arguments: &[&str], flags: &Flags) -> Result<ExitCode, CommandError> {
    if !flags.common.list {
        let words = ["verify"].iter().chain(arguments);
        report_file::empty_earlier_reports(words.map(OsString::from))?;
    }
    let shard_flag =
        if has_flag(arguments, "--shard") { None } else { shard::flag_from_environment()? };
    let shard_arguments = Vec::from_iter(shard_flag.as_deref());
    let arguments = &[shard_arguments.as_slice(), arguments].concat();

    let command_line = [PROGRAM_NAME, "verify"].into_iter().chain(arguments.iter().copied());
    let Ok(mut parsed) = parse(command_line.map(OsString::from)) else {
        // `parse` has printed the error.
        return Ok(Exit::Usage.into());
    };
    if let CliCommand::Verify(verify) = &mut parsed.command {
        // The plan must list all tests, so ask for a test run with an empty list of tests to skip.
        verify.request = Some(RunRequest::Tests(TestFilter::Skip(Vec::new())));
    }
    let CliArguments { command: CliCommand::Verify(verify), .. } = &parsed else {
        return Ok(Exit::Usage.into());
    };

    let selection = verify.check(&parsed)?;
    let cases = verify.planned_cases(&parsed)?;
    if !flags.common.list {
        print_notes(&cases, verify.shard);
    }

    let targets = if has_flag(arguments, "--target") {
        vec![selection.place.target.as_str()]
    } else {
        target::cargo_test_targets()
    };
    if targets.is_empty() {
        return Err(CommandError::usage(
            "pods need Linux; enable the feature docker or kind of redis-conformance",
        ));
    }

    let mut trials = Vec::new();
    let mut runs = Vec::new();
    for name in targets {
        let target_args = target::TargetArgs { target: name.to_owned(), ..selection.place.clone() };
        let mut run = TargetRun {
            target: name.to_owned(),
            arguments: verify_arguments(arguments, flags, &target_args),
            skipped: Vec::new(),
            trust: selection.trust.clone(),
            waiting: BTreeMap::new(),
        };
        trials.extend(register_tests(plan::tests(&cases, &target_args), flags, &mut run));
        // A target whose tests are all filtered out is not started, and need not work on this
        // machine.
        if !run.waiting.is_empty() {
            target::check(&target_args).with_context(|| {
                format!(
                    "the tests on {name} cannot run; to leave them out, run: cargo test -- --skip \
                     {name}::"
                )
            })?;
            runs.push(run);
        }
    }

    Ok(run_and_report(runs, trials, flags))
}

/// Whether the arguments have this flag, alone or as `flag=value`.
fn has_flag(arguments: &[&str], flag: &str) -> bool {
    arguments.iter().any(|argument| argument.split('=').next() == Some(flag))
}

/// Prints the notes on the systems under test, each once, and names the shard if there is one.
fn print_notes(cases: &[Case], shard: Option<shard::ShardNumber>) {
    let notes: BTreeSet<String> = cases.iter().flat_map(|case| case.subject.remarks()).collect();
    for note in notes {
        print_error(&format!("note: {note}"));
    }
    if let Some(shard) = shard {
        print_error(&format!(
            "note: this is shard {shard}; the tests of other shards are left out"
        ));
    }
}

/// Returns the arguments of `verify` for one target: the given ones, and `--target` and `--jobs`
/// unless they are among them.
fn verify_arguments(
    given: &[&str],
    flags: &Flags,
    target_args: &target::TargetArgs,
) -> Vec<String> {
    let mut arguments: Vec<String> = given.iter().map(ToString::to_string).collect();
    if !has_flag(given, "--target") {
        let name = &target_args.target;
        arguments.push(format!("--target={name}"));
    }
    if !has_flag(given, "--jobs")
        && let Some(jobs) = flags.common.test_threads.or_else(|| default_jobs(flags, target_args))
    {
        arguments.push(format!("--jobs={}", jobs.clamp(1, 64)));
    }
    arguments
}

/// Returns a `Trial`, libtest-mimic's form of a test, for each test. It also enters each test in
/// `run`: as waiting for an outcome if it is selected, and otherwise as skipped.
fn register_tests(tests: Vec<plan::Test>, flags: &Flags, run: &mut TargetRun) -> Vec<Trial> {
    let mut trials = Vec::new();
    for test in tests {
        let (sender, receiver) = mpsc::channel();
        // A variant tests a guarantee in an additional way, and runs only on request.
        let trial = waiting_trial(&test.name, receiver).with_ignored_flag(test.is_variant);
        if flags.runs(&trial) {
            run.waiting.insert(test.name, sender);
        } else {
            run.skipped.push(test.name);
        }
        trials.push(trial);
    }
    trials
}

/// Executes the runs one after the other on a second thread, while libtest-mimic reports the
/// outcomes of their tests.
fn run_and_report(runs: Vec<TargetRun>, trials: Vec<Trial>, flags: &Flags) -> ExitCode {
    let shows_progress = flags.shows_progress();
    let runner = thread::spawn(move || {
        runs.into_iter().map(|run| run.execute(shows_progress)).collect::<Vec<_>>()
    });
    let mut conclusion = libtest_mimic::run(&flags.for_report(&trials), trials);

    let summaries = runner.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    for summary in summaries {
        for note in &summary.notes {
            print_error(note);
        }
        if let Some(failure) = &summary.failure {
            print_error(failure);
            conclusion.num_failed += 1;
        }
    }
    conclusion.exit_code()
}

/// Returns the `--jobs` for a run without `--test-threads`. `None` leaves the default of `verify`.
/// Prints a note if `RUST_TEST_THREADS` lowers the number.
fn default_jobs(flags: &Flags, target_args: &target::TargetArgs) -> Option<usize> {
    let usual_jobs = super::selection_args::default_room(target_args).max();
    if let Some(max_threads) = flags.most_threads
        && max_threads < usual_jobs
        && !flags.common.list
    {
        print_error(&format!(
            "note: RUST_TEST_THREADS lowers --jobs on {} from {usual_jobs} to {max_threads}",
            target_args.target
        ));
        return Some(max_threads);
    }
    None
}

/// Returns a test that only waits for its outcome from the run. libtest-mimic prints its name and
/// its texts, so they are escaped here.
fn waiting_trial(name: &str, outcome: mpsc::Receiver<TestOutcome>) -> Trial {
    let escape = |text: &str| Syntax::Text.escape(text);
    Trial::ignorable_test(escape(name), move || match outcome.recv()? {
        TestOutcome::Passed { .. } => Ok(Completion::Completed),
        TestOutcome::Incomplete { reason } if env::var_os("NEXTEST").is_some() => {
            Err(escape(&format!("incomplete: {reason}\n{INCOMPLETE_IN_NEXTEST}")).into())
        }
        TestOutcome::Incomplete { reason } => Ok(Completion::ignored_with(escape(&reason))),
        TestOutcome::Failed { report } => Err(escape(&report).into()),
    })
}
