//! Runs `verify` on a copy, and judges whether a change helped and whether its rollout is safe.

use crate::{
    base::trust::Trust,
    manifest::applications::Origin,
    rules::{self, Category},
    scenario::{
        problem::Problem,
        protocol::{Call, Comparison, Request},
    },
    verdicts::{
        Ending, Exit, Reported, ScenarioResult, Standing, Verdict,
        change::{Changes, Turn},
        finding::{Basis, Finding, Severity},
        survival::{Details, Event},
    },
};
use std::{collections::BTreeSet, path::Path};

/// The result of one `verify`.
#[derive(Clone)]
pub(super) struct Trial {
    pub(super) verdict: Verdict,
    pub(super) ending: Ending,
    /// Only some of the selected events ran.
    pub(super) is_partial: bool,
}

/// Makes findings of the hints that the files do not accept. A repair can turn a hint into a
/// warning, and is no worse for that.
fn count_hints(details: &mut Details) {
    for finding in &mut details.findings {
        finding.is_hint &=
            details.for_development || details.may_lose_data && finding.basis == Basis::Observed;
    }
}

impl Trial {
    pub(super) fn without_run(exit: Exit, reason: String) -> Self {
        Self { is_partial: false, verdict: Verdict::default(), ending: Ending { exit, reason } }
    }

    /// The results of several deployments, with the worst ending.
    pub(super) fn together(trials: Vec<Self>) -> Self {
        let rank = |exit: Exit| {
            [Exit::Violated, Exit::Unusable, Exit::Undecided, Exit::Conformant]
                .iter()
                .position(|known| *known == exit)
        };
        let ending = trials
            .iter()
            .map(|trial| &trial.ending)
            .min_by_key(|ending| rank(ending.exit))
            .cloned();
        let verdict = Verdict {
            scenarios: trials.into_iter().flat_map(|trial| trial.verdict.scenarios).collect(),
            ..Verdict::default()
        };
        Self {
            is_partial: false,
            verdict,
            ending: ending.unwrap_or(Ending { exit: Exit::Undecided, reason: String::new() }),
        }
    }

    pub(super) async fn run(
        trust: &Trust,
        folder: &Path,
        comparison: Comparison,
        arguments: &[String],
    ) -> Result<Self, Problem> {
        let call = Call {
            request: Request::Compare(comparison),
            arguments,
            folder,
            trust,
            shows_log: false,
        };
        let ended = call.run(|_, _| {}).await?;
        let exit = ended.exit.unwrap_or(Exit::Unusable);
        if exit == Exit::Interrupted {
            return Err(Problem::interrupted());
        }
        let Some((results, reason)) = ended.results else {
            return Err(Problem { exit, error: anyhow::anyhow!(ended.failure()) });
        };
        let (mut scenarios, ending) = (results.scenarios, Ending { exit, reason });
        scenarios
            .iter_mut()
            .flat_map(|scenario| &mut scenario.survival)
            .for_each(|survival| count_hints(&mut survival.details));
        Ok(Self { is_partial: false, verdict: Verdict { scenarios, ..Verdict::default() }, ending })
    }

    /// The findings that fail the run: errors, and the causes of losses at required events. Also
    /// what is predicted for a required event or for one that ran: a run may miss it by luck, and
    /// the next `fix` would then change more.
    pub(super) fn failures(&self, required: &[Event]) -> Vec<Reported> {
        let (findings, survivals) = (self.verdict.findings(), self.verdict.survivals());
        let is_failed = |ids: &[usize]| {
            ids.iter().any(|&index| {
                findings[index].finding.place.is_none()
                    && findings[index].finding.severity == Severity::Error
            })
        };
        // A limit of the config file adds an error without a line, and its cause is a warning.
        let results = survivals.iter().flat_map(|redis| &redis.results);
        let lost = results.filter(|(event, result)| {
            result.worst.loses() && (required.contains(event) || is_failed(&result.findings))
        });
        let causes: Vec<usize> =
            lost.flat_map(|(_, result)| result.explained_by(&findings)).collect();
        let is_predicted = |finding: &Finding| {
            finding.basis == Basis::Predicted
                && finding
                    .events
                    .iter()
                    .any(|event| required.contains(event) || !event.is_on_request())
        };
        let fails = |(index, Reported { finding, .. }): &(usize, &Reported)| {
            finding.severity == Severity::Error
                || causes.contains(index)
                || finding.accepted.is_none() && is_predicted(finding)
        };
        let mut failures: Vec<Reported> = findings
            .iter()
            .enumerate()
            .filter(fails)
            .map(|(_, reported)| reported.clone())
            .collect();
        // Errors go first. A fault of the Sentinels can hold up an election for several times
        // `failover-timeout`, in every trial that has it.
        failures.sort_by_key(|Reported { finding, .. }| {
            (
                finding.severity != Severity::Error,
                rules::category(&finding.id) != Category::Sentinel,
            )
        });
        failures
    }

    /// Why `after` is no improvement on this trial; `None` if the finding is gone and nothing got
    /// worse.
    pub(super) fn objection(
        &self,
        after: &Self,
        fixed: &Reported,
        required: &[Event],
    ) -> Option<String> {
        let is_same = |other: &Reported| {
            // A container can have several reasons not to start.
            let is_start = rules::category(&other.finding.id) == Category::Start;
            (&other.finding.id, &other.finding.subject)
                == (&fixed.finding.id, &fixed.finding.subject)
                && (!is_start || other.excerpt == fixed.excerpt)
        };
        if after.failures(required).iter().any(is_same) {
            return Some("the finding is still there".into());
        }
        self.harm(after)
    }

    /// What is worse in `after`, or why nobody can say.
    pub(super) fn harm(&self, after: &Self) -> Option<String> {
        if !matches!(after.ending.exit, Exit::Conformant | Exit::Violated)
            && after.verdict.events().all(|(_, result)| result.acknowledged == 0)
            || after
                .verdict
                .scenarios
                .iter()
                .any(|scenario| scenario.outcome.standing() == Standing::Broken)
        {
            return Some(after.ending.reason.clone());
        }
        let mut changes = Changes::default();
        changes.add("", &self.at_events_of(after), &after.at_events_of(self));
        // A new error at an event that failed before was hidden by the fixed one.
        let has_failed = |what: &str| {
            self.verdict.events().any(|(scenario, result)| {
                result.event.words() == what && scenario.outcome.standing() == Standing::Violated
            })
        };
        let worse = changes
            .turned(&[Turn::Worse])
            .find(|change| change.fate_got_worse() || !has_failed(&change.what))?;
        let findings = worse
            .findings
            .iter()
            .map(|index| changes.findings[*index].finding.text.trim_end_matches('.').to_owned());
        let why = if worse.why.is_empty() { findings.collect() } else { worse.why.clone() };
        Some(format!(
            "{} got worse: {}",
            worse.what,
            if why.is_empty() { after.ending.reason.clone() } else { why.join("; ") }
        ))
    }

    pub(super) fn events(&self) -> BTreeSet<Event> {
        self.verdict.events().map(|(_, result)| result.event).collect()
    }

    /// Without the events that a partial trial has left out.
    fn at_events_of(&self, other: &Self) -> Verdict {
        let (mut verdict, events) = (self.verdict.clone(), other.events());
        verdict.scenarios.retain(|scenario| {
            !other.is_partial
                || scenario.survival.as_ref().is_some_and(|result| events.contains(&result.event))
        });
        verdict
    }

    /// Few events at which all these findings showed; `None` if that saves nothing.
    pub(super) fn events_showing(
        &self,
        failures: &[Reported],
        required: &[Event],
    ) -> Option<BTreeSet<Event>> {
        let (ran, mut chosen) = (self.events(), BTreeSet::from_iter(required.iter().copied()));
        let mut lists: Vec<&Vec<Event>> =
            failures.iter().map(|failure| &failure.finding.events).collect();
        lists.sort_by_key(|events| events.len());
        for events in lists {
            if !events.iter().any(|event| chosen.contains(event)) {
                chosen.insert(*events.iter().find(|event| ran.contains(event)).or(ran.first())?);
            }
        }
        (self.is_partial || chosen.len() < ran.len()).then_some(chosen)
    }

    /// Only the results of these workloads: a neighbour loses at a restart what it lost before.
    pub(super) fn of_workloads(mut self, workloads: &BTreeSet<String>) -> Self {
        self.verdict.scenarios.retain(|scenario| {
            scenario.survival.as_ref().is_none_or(|survival| workloads.contains(&survival.redis))
        });
        self
    }

    /// For a trial of the upgrade: why the rollout endangers existing data, and what to do. Empty
    /// if it is safe.
    pub(super) fn migration(&self, fixed: &Finding) -> Vec<String> {
        let mut results =
            self.verdict.events().filter(|(scenario, _)| !scenario.has_no_data_to_keep());
        // An upgrade that was not tried shows nothing.
        let has_results = self.verdict.events().next().is_some()
            || self.verdict.scenarios.iter().any(ScenarioResult::has_no_data_to_keep);
        // An inferred use may be wrong.
        let may_lose = |details: &Details| {
            details.may_lose_data
                && details.purpose.as_ref().is_some_and(|known| known.origin == Origin::Stated)
        };
        let keeps_data = results.all(|(_, result)| {
            result.acknowledged > 0
                && (!result.loses() || may_lose(&result.details))
                && !result.stays_down()
        });
        let findings = self.verdict.findings();
        let is_refused =
            findings.iter().any(|reported| rules::is_refused_update(&reported.finding));
        if has_results && keeps_data && !is_refused {
            return Vec::new();
        }
        let is_of_rollout = |finding: &&Finding| {
            finding.basis == Basis::Observed
                && finding.events.iter().any(|event| event.changes_manifests())
        };
        let of_rollout = findings.iter().map(|reported| &reported.finding).filter(is_of_rollout);
        let mut steps: Vec<String> = of_rollout
            .flat_map(|finding| {
                [Some(finding.text.clone()), finding.fix.clone().map(|fix| fix.text)]
            })
            .flatten()
            .collect();
        if steps.is_empty() {
            steps.push(format!(
                "The rollout did not show that the data is kept: {}.",
                self.ending.reason
            ));
        }
        steps.extend(
            fixed.fix.iter().filter(|fix| !fix.safe_for_existing_data).map(|fix| fix.text.clone()),
        );
        let mut seen = BTreeSet::new();
        steps.retain(|step| seen.insert(step.clone()));
        steps.push("Back the data up before the rollout.".into());
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollout_that_was_not_tried_is_not_safe() {
        let fixed = crate::rules::failed_start("redis".into(), "it does not start".into(), None);
        let steps = Trial::without_run(Exit::Unusable, "no scenario ran".into()).migration(&fixed);
        assert_eq!(steps[0], "The rollout did not show that the data is kept: no scenario ran.");
    }
}
