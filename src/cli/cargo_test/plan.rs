//! Which test each scenario belongs to, and when a test is complete.

use crate::{
    cli::target::TargetArgs,
    report::RunReport,
    scenario::{
        case::{Case, VARIANT},
        protocol::{RunMessage, TestFilter, TestOutcome},
    },
    verdicts::{ScenarioResult, survival::Event},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

/// One test of `cargo test`, such as `local::shop::SHOP-1`.
pub(super) struct Test {
    pub(super) name: String,
    pub(super) is_variant: bool,
}

impl Test {
    fn for_case(case: &Case, place: &TargetArgs) -> Self {
        let is_variant = case.is_tagged(VARIANT);
        let id = case.test_id();
        let suffix = if is_variant { "::variants" } else { "" };
        Self {
            name: format!("{}::{}::{id}{suffix}", place.target, case.subject.system.name),
            is_variant,
        }
    }
}

/// The tests on a target, in the order of the features.
pub(super) fn tests(cases: &[Case], place: &TargetArgs) -> Vec<Test> {
    let mut seen = BTreeSet::new();
    cases
        .iter()
        .map(|case| Test::for_case(case, place))
        .filter(|test| seen.insert(test.name.clone()))
        .collect()
}

/// The tests of one run. It is empty unless a test program started the run.
#[derive(Default)]
pub(in crate::cli) struct TestPlan {
    /// The test of each case.
    tests: Vec<Test>,
    /// The results by test name and index of the case. `None` until the case has finished.
    results: BTreeMap<String, BTreeMap<usize, Option<ScenarioResult>>>,
    /// Events that a filter left out for some path.
    pub(in crate::cli) skipped_events: BTreeSet<Event>,
}

impl TestPlan {
    /// Removes the cases of skipped tests, and plans the others.
    pub(in crate::cli) fn select(
        filter: Option<TestFilter>,
        place: &TargetArgs,
        cases: &mut Vec<Case>,
    ) -> Self {
        let mut plan = Self::default();
        let Some(filter) = filter else { return plan };

        let skipped =
            cases.extract_if(.., |case| !filter.selects(&Test::for_case(case, place).name));
        plan.skipped_events = skipped.filter_map(|case| case.tagged_event()).collect();

        plan.tests = cases.iter().map(|case| Test::for_case(case, place)).collect();
        for (index, test) in plan.tests.iter().enumerate() {
            plan.results.entry(test.name.clone()).or_default().insert(index, None);
        }
        plan
    }

    /// Records the result of a case. If that completes its test, sends the outcome of the run that
    /// `judge` makes of its scenarios.
    pub(in crate::cli) fn record(
        &mut self,
        index: usize,
        result: &ScenarioResult,
        judge: impl FnOnce(Vec<ScenarioResult>) -> RunReport,
    ) -> io::Result<()> {
        let Some(test) = self.tests.get(index) else { return Ok(()) };
        let results = self.results.entry(test.name.clone()).or_default();
        results.insert(index, Some(result.clone()));
        if results.values().any(Option::is_none) {
            return Ok(());
        }

        let scenarios = std::mem::take(results).into_values().flatten().collect();
        let outcome = TestOutcome::from_run(&judge(scenarios), test.is_variant);
        RunMessage::Test { name: test.name.clone(), outcome }.send()
    }
}
