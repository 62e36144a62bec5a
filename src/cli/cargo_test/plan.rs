//! Groups scenarios into the tests of `cargo test`, and sends a test's outcome to the test program
//! once all its scenarios have finished.

use super::outcome::test_outcome;
use crate::cli::target::TargetArgs;
use redis_conformance_base::capability::Capability;
use redis_conformance_images::Programs;
use redis_conformance_report::RunReport;
use redis_conformance_scenario::{
    case::{Case, VARIANT_TAG},
    protocol::{RunMessage, TestFilter},
};
use redis_conformance_verdicts::{Outcome, ScenarioResult, survival::Event};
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
    /// The programs that this machine cannot give to the target. The nodes of a cluster that it
    /// creates run only Linux programs.
    unusable_programs: Option<Programs>,
}

impl Test {
    fn for_case(case: &Case, target_args: &TargetArgs) -> Self {
        let is_variant = case.is_tagged(VARIANT_TAG);
        let id = case.test_id();
        let suffix = if is_variant { "::variants" } else { "" };
        let config = &case.subject.config;
        let needs_linux = !cfg!(target_os = "linux") && target_args.creates_cluster();
        Self {
            name: format!("{}::{}::{id}{suffix}", target_args.target, case.subject.system.name),
            is_variant,
            unusable_programs: needs_linux.then(|| Programs::new(config.built_ins, &config.images)),
        }
    }

    /// Whether the scenario needs an example server that this machine cannot give to the target.
    fn lacks_example_server(&self, result: &ScenarioResult) -> bool {
        let Outcome::Unsupported { capability: Capability::Program(image), .. } = &result.outcome
        else {
            return false;
        };
        self.unusable_programs.as_ref().is_some_and(|programs| programs.has_example_name(image))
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
    /// The test of each case.
    tests: Vec<Test>,
    /// The results by test name and index of the case. `None` until the case has finished.
    results: BTreeMap<String, BTreeMap<usize, Option<ScenarioResult>>>,
    /// The events that the test filter left out for at least one path of manifests.
    pub(in crate::cli) skipped_events: BTreeSet<Event>,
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
        plan.skipped_events = skipped.filter_map(|case| case.tagged_event()).collect();

        plan.tests = cases.iter().map(|case| Test::for_case(case, target_args)).collect();
        for (index, test) in plan.tests.iter().enumerate() {
            plan.results.entry(test.name.clone()).or_default().insert(index, None);
        }
        plan
    }

    /// Records the result of the case at `index`. If that completes its test, sends the test's
    /// outcome to the test program. `build_report` makes a report from the results of that test.
    pub(in crate::cli) fn record(
        &mut self,
        index: usize,
        result: &ScenarioResult,
        build_report: impl FnOnce(Vec<ScenarioResult>) -> RunReport,
    ) -> io::Result<()> {
        let Some(test) = self.tests.get(index) else { return Ok(()) };
        let results = self.results.entry(test.name.clone()).or_default();
        results.insert(index, Some(result.clone()));
        if results.values().any(Option::is_none) {
            return Ok(());
        }

        let scenarios: Vec<_> = std::mem::take(results).into_values().flatten().collect();
        // The guarantee has a test of its own, so the target need not support any of its variants.
        let is_excused =
            test.is_variant || scenarios.iter().any(|result| test.lacks_example_server(result));
        let outcome = test_outcome(&build_report(scenarios), is_excused);
        RunMessage::Test { name: test.name.clone(), outcome }.send()
    }
}
