//! Parses the flags and environment variables of libtest, Rust's default test harness.
//!
//! `cargo test` gives the same ones to every test program of a crate, so ours must accept them too.
//! libtest-mimic defines most of them and reports the outcomes. It calls a test a `Trial`.

use clap::{Parser, builder::Resettable};
use libtest_mimic::{Arguments, Trial};
use std::env;

/// Runs each guarantee and each event as a test.
#[derive(Debug, Parser)]
#[command(mut_arg("quiet", |flag| flag.conflicts_with(Resettable::Reset)))]
#[command(mut_arg("nocapture", |flag| flag.visible_alias("no-capture").help("Show what each scenario waits for")))]
#[command(mut_arg("test_threads", |flag| flag.help("Maximum number of Redis and Sentinel pods at once")))]
#[command(args_override_self = true)]
pub(super) struct Flags {
    #[command(flatten)]
    pub(super) common: Arguments,

    /// Also run the tests that match one of these filters.
    filters: Vec<String>,

    /// It is meant for other tests too, so it only lowers the number of pods.
    #[arg(long, env = "RUST_TEST_THREADS", value_name = "RUST_TEST_THREADS", hide = true)]
    pub(super) most_threads: Option<usize>,

    /// These have no effect: one run serves all tests, in its own order.
    #[arg(long = "shuffle", hide = true)]
    #[arg(aliases = ["ensure-time", "exclude-should-panic", "fail-fast", "force-run-in-process", "report-time"])]
    _without_effect: bool,

    #[arg(long = "shuffle-seed", hide = true)]
    _seed: Option<u64>,
}

impl Flags {
    /// Whether the user asked for live output, by `--nocapture` or `RUST_TEST_NOCAPTURE`.
    pub(super) fn shows_progress(&self) -> bool {
        self.common.nocapture
            || env::var_os("RUST_TEST_NOCAPTURE").is_some_and(|value| value != "0")
    }

    /// Whether the test is executed, and not just listed, filtered out or ignored.
    pub(super) fn runs(&self, trial: &Trial) -> bool {
        !self.common.list && self.selects(trial) && !self.common.is_ignored(trial)
    }

    /// Whether the test matches libtest-mimic's own filter or one of the additional filters.
    fn selects(&self, trial: &Trial) -> bool {
        let mut with_other_filters = self
            .filters
            .iter()
            .map(|filter| Arguments { filter: Some(filter.clone()), ..self.common.clone() });
        !self.common.is_filtered_out(trial)
            || with_other_filters.any(|arguments| !arguments.is_filtered_out(trial))
    }

    /// The arguments with which libtest-mimic reports the selected tests.
    pub(super) fn for_report(&self, trials: &[Trial]) -> Arguments {
        // Each test only waits for its outcome. With a thread for each, the outcomes appear as they
        // come.
        let test_threads = Some(trials.len().max(2));
        let quiet = self.common.quiet && self.common.format.is_none();
        let arguments = Arguments { test_threads, quiet, ..self.common.clone() };
        if self.filters.is_empty() {
            return arguments;
        }

        // libtest-mimic takes one filter, but any number of names to skip.
        let skip = trials
            .iter()
            .filter(|trial| !self.selects(trial))
            .map(|trial| trial.name().to_owned())
            .collect();
        Arguments { filter: None, exact: true, skip, ..arguments }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("--no-capture --nocapture", "a ab b c")]
    #[case("a c", "a ab c")]
    #[case("a --exact b c", "a b c")]
    #[case("a b --skip ab --skip c", "a b")]
    #[case("-q --format terse --color never --show-output --test-threads 2 c", "c")]
    #[case("-Z unstable-options --report-time --shuffle --shuffle-seed 7 --fail-fast b", "ab b")]
    fn the_tests_that_run_are_those_that_are_reported(#[case] line: &str, #[case] expected: &str) {
        let flags = Flags::try_parse_from(["test"].into_iter().chain(line.split(' '))).unwrap();
        let trials = ["a", "ab", "b", "c"].map(|name| Trial::test(name, || Ok(())));
        for trial in &trials {
            let is_expected = expected.split(' ').any(|name| name == trial.name());
            assert_eq!(flags.runs(trial), is_expected, "{}", trial.name());
            assert_eq!(
                flags.for_report(&trials).is_filtered_out(trial),
                !is_expected,
                "{}",
                trial.name()
            );
        }
    }
}
