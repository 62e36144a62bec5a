//! Finds the guarantees for which only side checks could run.
//!
//! A side check is a scenario that does less than the guarantee's main one, such as reading the
//! manifests instead of killing Redis. If the target cannot run the main scenario, the guarantee
//! counts as not tested, even if its side checks pass.

use crate::case::{Case, METRICS_TAG, VARIANT_TAG};
use cucumber::gherkin::StepType;
use redis_conformance_base::capability::Capability;
use redis_conformance_plan::spec::Property;
use redis_conformance_verdicts::{Outcome, ScenarioResult, finding::GuaranteeGap};
use std::collections::BTreeMap;

/// The tag for a side check that cannot be recognised by its steps.
const SIDE_CHECK: &str = "side-check";

/// How far a scenario goes. A scenario cannot replace one that goes further.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ScenarioDepth {
    /// It only reads the manifests.
    Reads,
    /// It inspects a running deployment.
    Runs,
    /// It has a `When` step.
    Acts,
}

impl ScenarioDepth {
    /// Returns the depth of the step that goes furthest.
    pub(super) fn from_case(case: &Case) -> Self {
        let depths = case.scenario.steps.with_roles().map(|(step, role)| match role {
            StepType::When => Self::Acts,
            StepType::Given if Property::StartsRedis.applies_to(step) => Self::Runs,
            StepType::Given | StepType::Then => Self::Reads,
        });
        depths.max().unwrap_or(Self::Reads)
    }
}

/// Marks each scenario that the target could not run, unless a passed scenario of the same
/// guarantee replaces it. Each result belongs to the case with the same index.
pub fn mark_untried(cases: &[Case], results: &mut [ScenarioResult]) {
    let passed_depths = deepest_passes(cases, results);

    for (case, result) in cases.iter().zip(results) {
        let Outcome::Unsupported { capability, .. } = &result.outcome else { continue };
        let Some(passed_depth) = passed_depths.get(&GuaranteeKey::new(case)) else { continue };

        // A variant only tests the guarantee in an additional way.
        let is_optional = case.is_tagged(VARIANT_TAG) || case.is_tagged(SIDE_CHECK);
        let needed_depth =
            if is_optional { ScenarioDepth::Reads } else { ScenarioDepth::from_case(case) };
        let is_replaced = passed_depth.is_some_and(|depth| depth >= needed_depth);
        // No other scenario replaces one about metrics whose exporter program is missing.
        let lacks_exporter =
            case.is_tagged(METRICS_TAG) && matches!(capability, Capability::Program(_));
        if !is_replaced || lacks_exporter {
            result.gap = Some(GuaranteeGap::OnlySideChecks);
        }
    }
}

/// Returns the greatest depth of a passed scenario, for each guarantee that has one. The depth is
/// `None` if all its passed scenarios are tagged as side checks.
fn deepest_passes(
    cases: &[Case],
    results: &[ScenarioResult],
) -> BTreeMap<GuaranteeKey, Option<ScenarioDepth>> {
    let mut depths: BTreeMap<GuaranteeKey, Option<ScenarioDepth>> = BTreeMap::new();
    for (case, result) in cases.iter().zip(results) {
        if result.outcome != Outcome::Passed {
            continue;
        }

        let deepest = depths.entry(GuaranteeKey::new(case)).or_default();
        if !case.is_tagged(SIDE_CHECK) {
            *deepest = (*deepest).max(Some(ScenarioDepth::from_case(case)));
        }
    }
    depths
}

/// Identifies a guarantee across systems.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GuaranteeKey {
    system: String,
    id: String,
}

impl GuaranteeKey {
    fn new(case: &Case) -> Self {
        Self { system: case.subject.system.name.clone(), id: case.guarantee.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cucumber::gherkin::Step;
    use redis_conformance_plan::spec::Scenario;
    use redis_conformance_verdicts::{Standing, Verdict};
    use std::sync::Arc;

    fn scenario((depth, tag): (ScenarioDepth, &str)) -> Case {
        let (ty, text) = match depth {
            ScenarioDepth::Reads => (StepType::Given, "the manifests"),
            ScenarioDepth::Runs => (StepType::Given, "Redis runs"),
            ScenarioDepth::Acts => (StepType::When, "Redis is killed"),
        };
        let (sample, step) = (
            Case::sample("a", &[tag]),
            Step::builder().keyword(String::new()).ty(ty).value(text.into()).build(),
        );
        Case {
            scenario: Arc::new(Scenario {
                steps: vec![step].into(),
                ..sample.scenario.as_ref().clone()
            }),
            ..sample
        }
    }

    #[rstest::rstest]
    #[case::nothing_ran((ScenarioDepth::Reads, ""), (ScenarioDepth::Runs, ""), Standing::NotProven)]
    #[case::nothing_restarted((ScenarioDepth::Runs, ""), (ScenarioDepth::Acts, ""), Standing::NotProven)]
    #[case::tagged((ScenarioDepth::Acts, SIDE_CHECK), (ScenarioDepth::Reads, ""), Standing::NotProven)]
    #[case::no_exporter((ScenarioDepth::Runs, METRICS_TAG), (ScenarioDepth::Runs, METRICS_TAG), Standing::NotProven)]
    #[case::one_of_two_faults((ScenarioDepth::Acts, ""), (ScenarioDepth::Acts, ""), Standing::HoldsInPart)]
    #[case::a_further_way((ScenarioDepth::Runs, ""), (ScenarioDepth::Acts, VARIANT_TAG), Standing::HoldsInPart)]
    #[case::only_the_side_check_is_missing((ScenarioDepth::Reads, ""), (ScenarioDepth::Runs, SIDE_CHECK), Standing::HoldsInPart)]
    fn a_side_check_makes_no_guarantee_hold(
        #[case] passed: (ScenarioDepth, &str),
        #[case] untried: (ScenarioDepth, &str),
        #[case] standing: Standing,
    ) {
        let lacking = Outcome::Unsupported {
            capability: Capability::Program("shop".into()),
            reason: String::new(),
        };
        let mut scenarios = vec![
            ScenarioResult::sample("A-1", Outcome::Passed),
            ScenarioResult::sample("A-1", lacking),
        ];
        mark_untried(&[passed, untried].map(scenario), &mut scenarios);
        let verdict = Verdict { scenarios, ..Verdict::default() };
        assert_eq!(
            (verdict.guarantees()[0].standing, verdict.is_fully_tested()),
            (standing, false)
        );
    }
}
