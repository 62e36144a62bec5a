//! Tests whether the scenarios notice one built-in mutant, for the command `mutate`. This file
//! chooses the scenarios that must notice the mutant, and judges their results.
//!
//! The mutant's field `killer` names the step that must fail and the expected message. The mutant
//! is *killed* if a scenario fails in that way; that is one of its possible [`Fate`]s.

use super::experiment::{Experiment, ExperimentResults};
use crate::case::{Case, Subject};
use redis_conformance_plan::{built_in::BuiltIns, mutants::Mutant, spec::Scenario};
use redis_conformance_target::Manner;
use redis_conformance_verdicts::{
    Fate, MutantResult, Outcome, ScenarioResult,
    finding::{Finding, Severity},
    mistakes::MutationRun,
};
use std::{sync::Arc, time::Duration};

/// A mutant with the cases that must notice it.
#[derive(Debug)]
pub struct Trial {
    /// The mutant to try.
    pub mutant: &'static Mutant,
    /// The system whose manifests the mutant changes.
    pub system: String,
    /// The cases on the unchanged manifests.
    pub baseline: Vec<Case>,
    /// The same cases under the mutant, in the order in which they are worth trying.
    pub mutated: Vec<Case>,
}

impl Trial {
    /// Returns a trial for each selected mutant and each subject that has the mutant's guarantee.
    #[must_use]
    pub fn for_selected_mutants(
        built_ins: BuiltIns,
        subjects: &[Arc<Subject>],
        is_selected: impl Fn(&Mutant) -> bool,
    ) -> Vec<Self> {
        let mut trials = Vec::new();
        for mutant in built_ins.mutants().filter(|mutant| is_selected(mutant)) {
            for subject in subjects {
                trials.extend(Self::for_subject(mutant, subject));
            }
        }
        trials
    }

    /// Returns `None` if no scenario of the subject can kill the mutant.
    fn for_subject(mutant: &'static Mutant, subject: &Arc<Subject>) -> Option<Self> {
        let can_kill = |guarantee: &str, scenario: &Scenario| {
            guarantee == mutant.guarantee && has_step_containing(scenario, mutant.killer.step)
        };
        let repetitions = 1;
        let baseline = Case::of(std::slice::from_ref(subject), repetitions, can_kill);
        if baseline.is_empty() {
            return None;
        }

        // Try the last scenario first. A feature file begins with the general case and ends with
        // the special cases, and a mutant aims at a special case.
        let mut mutated: Vec<Case> = baseline
            .iter()
            .rev()
            .map(|case| Case { mutant: Some(mutant), ..case.clone() })
            .collect();
        // Quick scenarios go before slow ones, which may then never be needed. A scenario that
        // disturbs the whole cluster is slow because it runs alone. `false` sorts first.
        mutated.sort_by_key(|case| (case.is_tagged("long"), case.manner() == Manner::Disturbs));

        Some(Self { mutant, system: subject.system.name.clone(), baseline, mutated })
    }

    /// Judges the mutant, given the results without it and with it.
    #[must_use]
    pub(crate) fn judge(
        &self,
        baseline: &[ScenarioResult],
        mutated: &[ScenarioResult],
    ) -> MutantResult {
        MutantResult {
            system: self.system.clone(),
            mutant: self.mutant.name.into(),
            guarantee: self.mutant.guarantee.into(),
            change: self.mutant.what.into(),
            fate: self.fate(baseline, mutated),
            // The scenarios may run at the same time, so this is the longest and not the sum.
            took: mutated.iter().map(|result| result.took).max().unwrap_or(Duration::ZERO),
        }
    }

    /// Returns the error that `verify` reports in the scenario that killed the mutant.
    fn reported_error(&self, mutated: &[ScenarioResult]) -> Option<Finding> {
        let killing = mutated.iter().find(|result| self.fate_if_killed(result).is_some())?;
        let error =
            killing.findings().into_iter().find(|finding| finding.severity == Severity::Error)?;
        // `title()` derives a title if the finding states none. Store it in the finding.
        Some(Finding { title: Some(error.title()), ..error })
    }

    fn fate(&self, baseline: &[ScenarioResult], mutated: &[ScenarioResult]) -> Fate {
        if let Some(fate) = baseline.iter().find_map(fate_if_baseline_fails) {
            return fate;
        }
        if let Some(fate) = mutated.iter().find_map(|result| self.fate_if_killed(result)) {
            return fate;
        }
        fate_if_not_killed(mutated)
    }

    /// Returns [`Fate::Killed`] if the scenario failed at the step, and with the message, that the
    /// mutant expects.
    fn fate_if_killed(&self, result: &ScenarioResult) -> Option<Fate> {
        let Outcome::Failed { step, .. } = &result.outcome else { return None };
        let message = result.labelled_message();
        let expected = &self.mutant.killer;
        if !step.contains(expected.step) || !message.contains(expected.message) {
            return None;
        }

        Some(Fate::Killed { scenario: result.scenario.clone(), step: step.clone(), message })
    }
}

/// One scenario that notices the mutant is enough: the others run only if the first does not.
impl Experiment for Trial {
    fn baseline(&self) -> &[Case] {
        &self.baseline
    }

    /// No baseline is needed, because the mutant names the step that must fail, and its message.
    fn needs_baseline(&self) -> bool {
        false
    }

    fn first_round(&self, _: &ExperimentResults) -> Vec<Case> {
        self.mutated[..1].to_vec()
    }

    fn second_round(&self, results: &ExperimentResults) -> Vec<Case> {
        match self.fate(&results.baseline, &results.first_round) {
            Fate::Killed { .. } => Vec::new(),
            _ => self.mutated[1..].to_vec(),
        }
    }

    fn conclude(&self, results: &ExperimentResults, run: &mut MutationRun) {
        let mutated = [&results.first_round[..], &results.second_round].concat();
        let result = self.judge(&results.baseline, &mutated);

        // After an interruption only a kill counts: a scenario that did not run might have noticed
        // the mutant.
        if !run.mutation.interrupted || matches!(result.fate, Fate::Killed { .. }) {
            run.add_mutant(result, self.reported_error(&mutated));
        }
    }
}

fn has_step_containing(scenario: &Scenario, text: &str) -> bool {
    (0..scenario.steps.len()).any(|index| scenario.step_as_written(index).contains(text))
}

/// Returns the fate of a mutant whose scenario does not pass even on the unchanged manifests, or
/// `None` if it passes.
fn fate_if_baseline_fails(result: &ScenarioResult) -> Option<Fate> {
    match &result.outcome {
        Outcome::Passed => None,
        Outcome::Unsupported { capability, reason } => {
            Some(Fate::Undecided { reason: format!("{capability}: {reason}") })
        }
        _ => {
            let message =
                format!("the baseline does not hold: {}: {}", result.scenario, describe(result));
            Some(Fate::Broken { message })
        }
    }
}

/// Returns the fate of a mutant that none of these results has killed.
fn fate_if_not_killed(mutated: &[ScenarioResult]) -> Fate {
    let mut survival_reasons = Vec::new();
    let mut missing_capability = None;
    for result in mutated {
        match &result.outcome {
            // `Stillborn` means that the mutant never reached the guarantee, and so proves nothing.
            // For example, it keeps Redis from starting in `Given Redis runs`.
            Outcome::Failed { step, .. } if step.starts_with("Given ") => {
                let reason = format!("{step}: {}", result.labelled_message());
                return Fate::Stillborn { reason };
            }
            Outcome::Broken { message, .. } if result.mutant_changed_nothing => {
                return Fate::Stillborn { reason: message.clone() };
            }
            // `Broken` means that the test itself failed, so there is no verdict.
            Outcome::Broken { .. } => return Fate::Broken { message: describe(result) },
            Outcome::Unsupported { capability, reason } => {
                missing_capability = Some(format!("{capability}: {reason}"));
            }
            // The scenario passed, was skipped, or failed in another way than the mutant expects.
            _ => survival_reasons.push(format!("{}: {}", result.scenario, describe(result))),
        }
    }

    // The fate is undecided only if the target could run none of the scenarios.
    match missing_capability {
        Some(reason) if survival_reasons.is_empty() => Fate::Undecided { reason },
        _ => Fate::Survived { reason: survival_reasons.join("; ") },
    }
}

fn describe(result: &ScenarioResult) -> String {
    match &result.outcome {
        Outcome::Passed => "every step held".into(),
        Outcome::Failed { step, .. } => format!("failed at {step}: {}", result.labelled_message()),
        Outcome::Unsupported { capability, reason } => {
            format!("not tested: {capability}: {reason}")
        }
        Outcome::Skipped { reason } => format!("not tested: {reason}"),
        Outcome::Broken { step, message } => format!("no verdict at {step}: {message}"),
    }
}
