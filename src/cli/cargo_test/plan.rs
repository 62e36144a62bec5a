//! Groups scenarios into the tests of `cargo test`, and sends a test's outcome to the test program
//! once all its scenarios have finished.

use super::outcome::test_outcome;
use crate::cli::target::TargetArgs;
use redis_conformance_report::RunReport;
use redis_conformance_scenario::{
    case::{Case, VARIANT_TAG},
    protocol::{RunMessage, TestFilter},
    run::mark_untried,
};
use redis_conformance_verdicts::{ScenarioResult, survival::Event};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

/// One test of `cargo test`, such as `local::shop::SHOP-1`.
pub(super) struct Test {
    pub(super) name: String,
    /// Whether its scenarios test a guarantee in an additional way. Such a test is ignored by
    /// default.
    pub(super) is_variant: bool,
}

impl Test {
    fn for_case(case: &Case, target_args: &TargetArgs) -> Self {
        let is_variant = case.is_tagged(VARIANT_TAG);
        let id = case.test_id();
        let suffix = if is_variant { "::variants" } else { "" };
        Self {
            name: format!("{}::{}::{id}{suffix}", target_args.target, case.subject.system.name),
            is_variant,
        }
    }
}

/// Returns the tests on one target, each once, in the order of the feature files.
pub(super) fn tests(cases: &[Case], target_args: &TargetArgs) -> Vec<Test> {
    let mut seen = BTreeSet::new();
    cases
        .iter()
        .map(|case| Test::for_case(case, target_args))
        .filter(|test| seen.insert(test.name.clone()))
        .collect()
}

/// The tests of one run. It is empty unless a test program started the run.
#[derive(Default)]
pub(in crate::cli) struct TestPlan {
    /// Each case with its test.
    tests: Vec<(Case, Test)>,
    /// The results by test name and index of the case. `None` until the case has finished.
    results: BTreeMap<String, BTreeMap<usize, Option<ScenarioResult>>>,
    /// The events that the test filter left out for at least one path of manifests.
    pub(in crate::cli) skipped_events: BTreeSet<Event>,
    /// The systems of which the test filter left out a test that runs by default.
    pub(in crate::cli) narrowed_systems: BTreeSet<String>,
}

impl TestPlan {
    /// Removes the cases of skipped tests, and plans the others.
    pub(in crate::cli) fn select(
        filter: Option<TestFilter>,
        target_args: &TargetArgs,
        cases: &mut Vec<Case>,
    ) -> Self {
        let mut plan = Self::default();
        let Some(filter) = filter else { return plan };

        let skipped =
            cases.extract_if(.., |case| !filter.selects(&Test::for_case(case, target_args).name));
        for case in skipped {
            plan.skipped_events.extend(case.tagged_event());
            if !case.is_tagged(VARIANT_TAG) {
                plan.narrowed_systems.insert(case.subject.system.name.clone());
            }
        }

        plan.tests =
            cases.iter().map(|case| (case.clone(), Test::for_case(case, target_args))).collect();
        for (index, (_, test)) in plan.tests.iter().enumerate() {
            plan.results.entry(test.name.clone()).or_default().insert(index, None);
        }
        plan
    }

    /// Marks the results of variants, whose guarantees have tests of their own. Each result belongs
    /// to the case with the same index.
    pub(in crate::cli) fn mark_variants(&self, results: &mut [ScenarioResult]) {
        for ((_, test), result) in self.tests.iter().zip(results) {
            result.has_main_test = test.is_variant;
        }
    }

    /// Records the result of the case at `index`. If that completes its test, sends the test's
    /// outcome to the test program. `build_report` makes a report from the results of that test.
    pub(in crate::cli) fn record(
        &mut self,
        index: usize,
        result: &ScenarioResult,
        build_report: impl FnOnce(Vec<ScenarioResult>) -> RunReport,
    ) -> io::Result<()> {
        let Some((_, test)) = self.tests.get(index) else { return Ok(()) };
        let results = self.results.entry(test.name.clone()).or_default();
        results.insert(index, Some(result.clone()));
        if results.values().any(Option::is_none) {
            return Ok(());
        }

        let cases: Vec<Case> = results.keys().map(|&index| self.tests[index].0.clone()).collect();
        let mut scenarios: Vec<_> = std::mem::take(results).into_values().flatten().collect();
        mark_untried(&cases, &mut scenarios);
        for scenario in &mut scenarios {
            scenario.has_main_test = test.is_variant;
        }

        let outcome = test_outcome(&build_report(scenarios));
        RunMessage::Test { name: test.name.clone(), outcome }.send()
    }
}
