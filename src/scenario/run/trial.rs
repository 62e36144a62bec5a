//! Says which scenarios must notice a mutant; its fate follows from their results alone.

use super::experiment::{Experiment, Seen};
use crate::{
    plan::{built_in::BuiltIns, mutants::Mutant},
    scenario::case::{Case, Subject},
    targets::Manner,
    verdicts::{
        Fate, MutantResult, Outcome, ScenarioResult,
        finding::{Finding, Severity},
        mistakes::MutationRun,
    },
};
use std::{sync::Arc, time::Duration};

/// A mutant with the cases that must notice it.
#[derive(Debug)]
pub struct Trial {
    /// Which mutant.
    pub mutant: &'static Mutant,
    /// The system whose manifests it changes.
    pub system: String,
    /// Its scenarios, unchanged.
    pub baseline: Vec<Case>,
    /// The same under the mutant, in the order in which they are worth trying.
    pub mutated: Vec<Case>,
}

impl Trial {
    /// The trials of every mutant that `selected` takes and whose guarantee one of the subjects
    /// has.
    #[must_use]
    pub(crate) fn among(
        built_ins: BuiltIns,
        subjects: &[Arc<Subject>],
        selected: impl Fn(&Mutant) -> bool,
    ) -> Vec<Self> {
        let mut trials = Vec::new();
        for mutant in built_ins.mutants().filter(|mutant| selected(mutant)) {
            for subject in subjects {
                let baseline = Case::of(std::slice::from_ref(subject), 1, |guarantee, scenario| {
                    guarantee == mutant.guarantee
                        && (0..scenario.steps.len())
                            .any(|index| scenario.written(index).contains(mutant.killer.step))
                });
                if baseline.is_empty() {
                    continue;
                }
                // A document states the rule first and the special cases, at which such a mutant
                // aims, afterwards.
                let mut mutated: Vec<Case> = baseline
                    .iter()
                    .rev()
                    .map(|case| Case { mutant: Some(mutant), ..case.clone() })
                    .collect();
                // The quickest first: the others may never be needed.
                mutated.sort_by_key(|case| {
                    (case.is_tagged("long"), case.manner() == Manner::Disturbs)
                });
                trials.push(Self {
                    mutant,
                    system: subject.system.name.clone(),
                    baseline,
                    mutated,
                });
            }
        }
        trials
    }

    /// What became of the mutant, given the results of its baseline and of itself.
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
            took: mutated.iter().map(|result| result.took).max().unwrap_or(Duration::ZERO),
        }
    }

    /// The error that `verify` reports in the scenario that killed the mutant.
    fn answer(&self, mutated: &[ScenarioResult]) -> Option<Finding> {
        let killing = mutated.iter().find(|result| {
            matches!(self.fate(&[], std::slice::from_ref(result)), Fate::Killed { .. })
        })?;
        let error =
            killing.findings().into_iter().find(|finding| finding.severity == Severity::Error)?;
        Some(Finding { title: Some(error.title()), ..error })
    }

    fn fate(&self, baseline: &[ScenarioResult], mutated: &[ScenarioResult]) -> Fate {
        let killer = &self.mutant.killer;
        for result in baseline {
            match &result.outcome {
                Outcome::Passed => {}
                Outcome::Unsupported { capability, reason } => {
                    return Fate::Undecided { reason: format!("{capability}: {reason}") };
                }
                other => {
                    return Fate::Broken {
                        message: format!(
                            "the baseline does not hold: {}: {}",
                            result.scenario,
                            words(other)
                        ),
                    };
                }
            }
        }
        for result in mutated {
            if let Outcome::Failed { step, message } = &result.outcome
                && step.contains(killer.step)
                && message.contains(killer.message)
            {
                return Fate::Killed {
                    scenario: result.scenario.clone(),
                    step: step.clone(),
                    message: message.clone(),
                };
            }
        }
        let (mut reasons, mut lacking) = (Vec::new(), None);
        for result in mutated {
            match &result.outcome {
                Outcome::Failed { step, message } if step.starts_with("Given ") => {
                    return Fate::Stillborn { reason: format!("{step}: {message}") };
                }
                Outcome::Broken { message, .. } if message == NOTHING_TO_CHANGE => {
                    return Fate::Stillborn { reason: message.clone() };
                }
                Outcome::Broken { .. } => return Fate::Broken { message: words(&result.outcome) },
                Outcome::Unsupported { capability, reason } => {
                    lacking = Some(format!("{capability}: {reason}"));
                }
                other => reasons.push(format!("{}: {}", result.scenario, words(other))),
            }
        }
        match lacking {
            Some(reason) if reasons.is_empty() => Fate::Undecided { reason },
            _ => Fate::Survived { reason: reasons.join("; ") },
        }
    }
}

/// One scenario that notices the mutant is enough: the others run only if the first does not.
impl Experiment for Trial {
    fn baseline(&self) -> &[Case] {
        &self.baseline
    }

    /// The mutant names the step that must fail, and its message.
    fn needs_baseline(&self) -> bool {
        false
    }

    fn first_round(&self, _: &Seen) -> Vec<Case> {
        self.mutated[..1].to_vec()
    }

    fn second_round(&self, seen: &Seen) -> Vec<Case> {
        match self.fate(&seen.baseline, &seen.first_round) {
            Fate::Killed { .. } => Vec::new(),
            _ => self.mutated[1..].to_vec(),
        }
    }

    fn conclude(&self, seen: &Seen, run: &mut MutationRun) {
        let mutated = [&seen.first_round[..], &seen.second_round].concat();
        let result = self.judge(&seen.baseline, &mutated);
        // After an interruption, what else might have noticed was not tried.
        if !run.mutation.interrupted || matches!(result.fate, Fate::Killed { .. }) {
            run.add_mutant(result, self.answer(&mutated));
        }
    }
}

/// What a case says whose mutant did not find what it changes.
pub const NOTHING_TO_CHANGE: &str = "the mutant found nothing to change";

fn words(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Passed => "every step held".into(),
        Outcome::Failed { step, message } => format!("failed at {step}: {message}"),
        Outcome::Unsupported { capability, reason } => {
            format!("not tested: {capability}: {reason}")
        }
        Outcome::Skipped { reason } => format!("not tested: {reason}"),
        Outcome::Broken { step, message } => format!("no verdict at {step}: {message}"),
    }
}
