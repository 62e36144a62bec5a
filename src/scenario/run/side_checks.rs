//! Finds the guarantees of which only side checks could run. They are not tested, whatever those
//! checks say.

use crate::{
    plan::spec::Property,
    scenario::case::{Case, METRICS, VARIANT},
    targets::Capability,
    verdicts::{Outcome, ScenarioResult, finding::Gap},
};
use cucumber::gherkin::StepType;
use std::collections::BTreeMap;

/// The tag of a side check that its steps do not show as one.
const SIDE_CHECK: &str = "side-check";

/// How far a scenario goes. One that goes less far than another cannot replace it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Depth {
    /// It only reads the manifests.
    Reads,
    /// It looks at a running deployment.
    Runs,
    /// It has a `When` step.
    Acts,
}

impl Depth {
    pub(super) fn of(case: &Case) -> Self {
        let depths = case.scenario.steps.with_roles().map(|(step, role)| match role {
            StepType::When => Self::Acts,
            StepType::Given if Property::StartsRedis.is_of(step) => Self::Runs,
            StepType::Given | StepType::Then => Self::Reads,
        });
        depths.max().unwrap_or(Self::Reads)
    }
}

/// Marks each scenario that could not run and that no passed one replaces. Each result belongs to
/// the case with the same index.
pub(crate) fn mark_untried(cases: &[Case], results: &mut [ScenarioResult]) {
    let key = |case: &Case| (case.subject.system.name.clone(), case.guarantee.clone());
    let mut deepest = BTreeMap::<_, Option<Depth>>::new();
    for (case, _) in
        cases.iter().zip(results.iter()).filter(|(_, result)| result.outcome == Outcome::Passed)
    {
        let known = deepest.entry(key(case)).or_default();
        *known = (*known).max((!case.is_tagged(SIDE_CHECK)).then(|| Depth::of(case)));
    }
    for (case, result) in cases.iter().zip(results) {
        let (Outcome::Unsupported { capability, .. }, Some(passed)) =
            (&result.outcome, deepest.get(&key(case)))
        else {
            continue;
        };
        let needed = if case.is_tagged(VARIANT) || case.is_tagged(SIDE_CHECK) {
            Depth::Reads
        } else {
            Depth::of(case)
        };
        let lacks_exporter =
            case.is_tagged(METRICS) && matches!(capability, Capability::Program(_));
        if *passed < Some(needed) || lacks_exporter {
            result.gap = Some(Gap::OnlySideChecks);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::spec::Scenario,
        verdicts::{Standing, Verdict},
    };
    use cucumber::gherkin::Step;
    use std::sync::Arc;

    fn scenario((depth, tag): (Depth, &str)) -> Case {
        let (ty, text) = match depth {
            Depth::Reads => (StepType::Given, "the manifests"),
            Depth::Runs => (StepType::Given, "Redis runs"),
            Depth::Acts => (StepType::When, "Redis is killed"),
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
    #[case::nothing_ran((Depth::Reads, ""), (Depth::Runs, ""), Standing::NotProven)]
    #[case::nothing_restarted((Depth::Runs, ""), (Depth::Acts, ""), Standing::NotProven)]
    #[case::tagged((Depth::Acts, SIDE_CHECK), (Depth::Reads, ""), Standing::NotProven)]
    #[case::no_exporter((Depth::Runs, METRICS), (Depth::Runs, METRICS), Standing::NotProven)]
    #[case::one_of_two_faults((Depth::Acts, ""), (Depth::Acts, ""), Standing::HoldsInPart)]
    #[case::a_further_way((Depth::Runs, ""), (Depth::Acts, VARIANT), Standing::HoldsInPart)]
    #[case::only_the_side_check_is_missing((Depth::Reads, ""), (Depth::Runs, SIDE_CHECK), Standing::HoldsInPart)]
    fn a_side_check_makes_no_guarantee_hold(
        #[case] passed: (Depth, &str),
        #[case] untried: (Depth, &str),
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
