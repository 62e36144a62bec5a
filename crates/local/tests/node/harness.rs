//! Enters the node, and runs the tests in it.

use crate::{control, runtime};
use anyhow::Result;
use futures::future::LocalBoxFuture;
use libtest_mimic::{Arguments, Completion, Failed, Trial};
use redis_conformance_images as image;
use redis_conformance_local::node;
use std::{ffi::OsString, process::ExitCode, sync::LazyLock, time::Duration};
use tokio::{runtime::Runtime, sync::Semaphore};

pub(crate) struct Test {
    pub(crate) path: &'static str,
    pub(crate) is_slow: bool,
    pub(crate) body: fn() -> LocalBoxFuture<'static, Result<()>>,
}

/// Lists the tests of a file. They run by the `start` of the module above it.
macro_rules! tests {
    ($($(#[ignore = $reason:literal])? $name:ident),* $(,)?) => {
        pub(crate) const TESTS: &[$crate::Test] = &[$($crate::Test {
            path: concat!(module_path!(), "::", stringify!($name)),
            is_slow: !concat!($($reason)?).is_empty(),
            body: || Box::pin(super::start($name())),
        }),*];
    };
}
pub(crate) use tests;

/// Why this machine cannot run a test.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unavailable(String);

/// With `?`, reports the test as ignored unless this machine has one of the runtime's `facts()`.
pub(crate) fn needs(fact: &Result<(), String>) -> Result<(), Unavailable> {
    fact.clone().map_err(Unavailable)
}

/// How many clusters run at once.
const AT_ONCE: u8 = 8;

pub(crate) fn main() -> ExitCode {
    image::multicall().or_else(|| node::dispatch(inside)).unwrap_or_else(outside)
}

/// Enters the node only if something is to run, so that `--list` and filters for other tests work
/// on any machine.
fn outside() -> ExitCode {
    if !matches!(std::env::args().nth(1).as_deref(), Some("--exit" | "--wait" | "--stubborn")) {
        let (options, trials) = (Arguments::from_args(), trials());
        if options.list
            || trials
                .iter()
                .all(|trial| options.is_filtered_out(trial) || options.is_ignored(trial))
        {
            return libtest_mimic::run(&options, trials).exit_code();
        }
    }
    node::enter(std::env::args_os().skip(1).collect()).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(3)
    })
}

/// `--exit`, `--wait` and `--stubborn` are for the runs that a test starts.
fn inside(arguments: Vec<OsString>) -> ExitCode {
    let words: Vec<String> =
        arguments.into_iter().filter_map(|argument| argument.into_string().ok()).collect();
    match words.first().map(String::as_str) {
        Some("--exit") => return ExitCode::from(words[1].parse::<u8>().unwrap_or(1)),
        Some("--wait") => return wait_for_a_signal(false),
        Some("--stubborn") => return wait_for_a_signal(true),
        _ => {}
    }
    let level = std::env::var("RUST_LOG")
        .ok()
        .and_then(|level| level.parse().ok())
        .unwrap_or(tracing::Level::ERROR);
    tracing_subscriber::fmt().with_max_level(level).with_writer(std::io::stderr).init();
    let mut options = Arguments::from_iter(["node".to_owned()].into_iter().chain(words));
    options.test_threads.get_or_insert(AT_ONCE.into());
    libtest_mimic::run(&options, trials()).exit_code()
}

/// The runtime's tests count processes and descriptors, so each takes all slots.
fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for (files, slots, seconds) in [(runtime::TESTS, AT_ONCE, 60), (control::TESTS, 1, 120)] {
        for test in files.iter().copied().flatten() {
            let trial = Trial::ignorable_test(test.path.trim_start_matches("node::"), move || {
                run(test, slots, Duration::from_secs(seconds))
            });
            trials.push(trial.with_ignored_flag(test.is_slow));
        }
    }
    trials
}

fn run(test: &Test, slots: u8, timeout: Duration) -> Result<Completion, Failed> {
    static RUNTIME: LazyLock<Runtime> =
        LazyLock::new(|| Runtime::new().expect("a runtime can be made"));
    static SLOTS: Semaphore = Semaphore::const_new(AT_ONCE as usize);
    RUNTIME.block_on(async {
        let _slots = SLOTS.acquire_many(slots.into()).await?;
        let result = tokio::time::timeout(timeout, (test.body)()).await;
        match result.map_err(|_| format!("not done within {timeout:?}"))? {
            Ok(()) => Ok(Completion::Completed),
            Err(error) if error.is::<Unavailable>() => Ok(Completion::ignored_with(error)),
            Err(error) => Err(format!("{error:#}").into()),
        }
    })
}

/// What a harness does that is interrupted: it ends in order, or does not. By SIGTERM, since a
/// shell may have started us in the background, where SIGINT is ignored.
fn wait_for_a_signal(stubborn: bool) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime can be made");
    runtime.block_on(async {
        let mut asked = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())
            .expect("signals can be had");
        println!("waiting in {}", node::run_directory().display());
        loop {
            asked.recv().await;
            println!("interrupted");
            if !stubborn {
                return ExitCode::from(130);
            }
        }
    })
}
