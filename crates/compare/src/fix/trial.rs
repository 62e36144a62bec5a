//! Runs `verify` on a copy, and judges whether a change helped and whether its rollout is safe.
//!
//! Each such run of the `fix` command is a trial.

use redis_conformance_base::trust::Trust;
use redis_conformance_manifest::applications::UseOrigin;
use redis_conformance_rules as rules;
use redis_conformance_rules::{Category, push_new};
use redis_conformance_scenario::{
    problem::CommandError,
    protocol::{CompareOptions, RunRequest, VerifyCommand},
};
use redis_conformance_verdicts::{
    Ending, Exit, Reported, ScenarioResult, Standing, Verdict,
    change::{Changes, Turn},
    finding::{Basis, Finding, Severity},
    survival::{Details, Event, Survival},
};
use std::{cmp::Reverse, collections::BTreeSet, path::Path};

/// The order in which exit codes outweigh each other when results are merged. A code that is not in
/// this list counts as worse than all of these.
const EXITS_WORST_FIRST: [Exit; 4] =
    [Exit::Violated, Exit::Unusable, Exit::Undecided, Exit::Conformant];

/// The result of one `verify`.
#[derive(Clone)]
pub(super) struct FixTrial {
    /// The results of the scenarios that ran.
    pub(super) verdict: Verdict,
    /// The exit code, with its reason.
    pub(super) ending: Ending,
    /// Whether only some of the selected events ran, to save time.
    pub(super) is_partial: bool,
}

impl FixTrial {
    /// A result without scenarios, for a deployment that did not run.
    pub(super) fn without_run(exit: Exit, reason: String) -> Self {
        Self { is_partial: false, verdict: Verdict::default(), ending: Ending { exit, reason } }
    }

    /// Merges the results of several deployments, and keeps the worst ending.
    pub(super) fn merge(trials: Vec<Self>) -> Self {
        // An unlisted exit code has the rank `None`, which sorts before all others.
        let rank = |exit: Exit| EXITS_WORST_FIRST.iter().position(|known| *known == exit);
        let worst = trials.iter().map(|trial| &trial.ending).min_by_key(|ending| rank(ending.exit));
        let ending =
            worst.cloned().unwrap_or(Ending { exit: Exit::Undecided, reason: String::new() });

        let scenarios = trials.into_iter().flat_map(|trial| trial.verdict.scenarios).collect();
        Self { is_partial: false, verdict: Verdict { scenarios, ..Verdict::default() }, ending }
    }

    /// Runs `verify` with these arguments in `folder`.
    pub(super) async fn run(
        trust: &Trust,
        folder: &Path,
        comparison: CompareOptions,
        arguments: &[String],
    ) -> Result<Self, CommandError> {
        let command = VerifyCommand {
            request: RunRequest::Compare(comparison),
            arguments,
            working_dir: folder,
            trust,
            shows_log: false,
        };
        let output = command.run(|_test_name, _outcome| {}).await?;

        let exit = output.exit.unwrap_or(Exit::Unusable);
        if exit == Exit::Interrupted {
            return Err(CommandError::interrupted());
        }
        let Some((results, reason)) = output.results else {
            return Err(CommandError { exit, error: anyhow::anyhow!(output.explain_failure()) });
        };

        let mut scenarios = results.scenarios;
        for survival in scenarios.iter_mut().flat_map(|scenario| &mut scenario.survival) {
            promote_hints(&mut survival.details);
        }
        Ok(Self {
            is_partial: false,
            verdict: Verdict { scenarios, ..Verdict::default() },
            ending: Ending { exit, reason },
        })
    }

    /// Returns the findings to fix, in the order in which to try them: errors, the causes of losses
    /// at required events, and predictions.
    ///
    /// Predictions count because a run may miss the fault by luck, and the next `fix` would then
    /// change more.
    pub(super) fn failures(&self, required: &[Event]) -> Vec<Reported> {
        let findings = self.verdict.findings();
        let causes = self.causes_of_forbidden_losses(&findings, required);

        let mut failures = Vec::new();
        for (index, reported) in findings.into_iter().enumerate() {
            let finding = &reported.finding;
            let is_error = finding.severity == Severity::Error;
            if is_error || causes.contains(&index) || is_open_prediction(finding, required) {
                failures.push(reported);
            }
        }

        // Errors go first, and then faults of the Sentinels. Such a fault can hold up an election
        // for several times `failover-timeout`, in every trial that has it.
        failures.sort_by_key(|Reported { finding, .. }| {
            let is_error = finding.severity == Severity::Error;
            let is_about_sentinel = rules::category(&finding.id) == Category::Sentinel;
            Reverse((is_error, is_about_sentinel))
        });
        failures
    }

    /// Returns the indices of the `findings` that explain a loss at a required event, or a loss
    /// that breaks a limit of the config file.
    fn causes_of_forbidden_losses(&self, findings: &[Reported], required: &[Event]) -> Vec<usize> {
        let mut causes = Vec::new();
        for redis in self.verdict.survivals() {
            for (event, result) in &redis.results {
                if !result.worst.fails_requirement() {
                    continue;
                }
                let breaks_a_limit =
                    result.findings.iter().any(|&index| is_broken_limit(&findings[index].finding));
                if required.contains(event) || breaks_a_limit {
                    causes.extend(result.relevant_finding_indices(findings));
                }
            }
        }
        causes
    }

    /// Returns why `after` is no improvement on this trial, or `None` if the `fixed` finding is
    /// gone and nothing got worse.
    pub(super) fn why_not_improved(
        &self,
        after: &Self,
        fixed: &Reported,
        required: &[Event],
    ) -> Option<String> {
        if after.failures(required).iter().any(|failure| is_same_finding(failure, fixed)) {
            return Some("the finding is still there".into());
        }
        self.harm(after)
    }

    /// Returns what is worse in `after`, or why `after` cannot be judged. `None` means no harm.
    pub(super) fn harm(&self, after: &Self) -> Option<String> {
        if after.is_inconclusive() {
            return Some(after.ending.reason.clone());
        }

        // Compare the two trials event by event, as `gate` compares two versions.
        let mut comparison = Changes::default();
        let unnamed_system = "";
        comparison.add(
            unnamed_system,
            &self.verdict_comparable_to(after),
            &after.verdict_comparable_to(self),
        );

        // Suppose that `pod deleted` failed before the fix, and now fails with another error. That
        // is no harm, because the fixed error had hidden the new one. It counts only if the data
        // fares worse too.
        let regression = comparison.turned(&[Turn::Worse]).find(|result| {
            let event_name = &result.what;
            result.fate_got_worse() || !self.has_failed_at(event_name)
        })?;

        // Use the first explanation that exists: the result's own, its findings, or the run's.
        let mut reasons = regression.why.clone();
        if reasons.is_empty() {
            for &index in &regression.findings {
                let text = &comparison.findings[index].finding.text;
                reasons.push(text.trim_end_matches('.').to_owned());
            }
        }
        if reasons.is_empty() {
            reasons.push(after.ending.reason.clone());
        }
        Some(format!("{} got worse: {}", regression.what, reasons.join("; ")))
    }

    /// Whether the trial says nothing about the manifests. That is so if the test itself broke in a
    /// scenario, or if the run neither passed nor failed and Redis never acknowledged a write.
    fn is_inconclusive(&self) -> bool {
        let passed_or_failed = matches!(self.ending.exit, Exit::Conformant | Exit::Violated);
        let has_writes = self.verdict.event_results().any(|(_, result)| result.acknowledged > 0);
        let mut scenarios = self.verdict.scenarios.iter();
        let is_broken = scenarios.any(|scenario| scenario.outcome.standing() == Standing::Broken);
        let has_evidence = passed_or_failed || has_writes;
        is_broken || !has_evidence
    }

    /// Whether the scenario of an event is violated. `event_name` is as in reports: `pod deleted`.
    fn has_failed_at(&self, event_name: &str) -> bool {
        self.verdict.event_results().any(|(scenario, result)| {
            result.event.words() == event_name && scenario.outcome.standing() == Standing::Violated
        })
    }

    /// Returns the events that ran.
    pub(super) fn events(&self) -> BTreeSet<Event> {
        self.verdict.event_results().map(|(_, result)| result.event).collect()
    }

    /// Returns this trial's verdict. If `other` ran only some of the events, the result is limited
    /// to those, so that the two can be compared.
    fn verdict_comparable_to(&self, other: &Self) -> Verdict {
        let mut verdict = self.verdict.clone();
        if other.is_partial {
            let events = other.events();
            verdict.scenarios.retain(|scenario| {
                scenario.survival.as_ref().is_some_and(|result| events.contains(&result.event))
            });
        }
        verdict
    }

    /// Returns a small set of events that includes the `required` ones and shows all these
    /// `failures`. Returns `None` if running only these saves nothing.
    pub(super) fn events_showing(
        &self,
        failures: &[Reported],
        required: &[Event],
    ) -> Option<BTreeSet<Event>> {
        let ran = self.events();
        let mut chosen: BTreeSet<Event> = required.iter().copied().collect();

        // Begin with the failures that show at the fewest events. Their events may also show the
        // other failures.
        let mut events_by_failure: Vec<&Vec<Event>> =
            failures.iter().map(|failure| &failure.finding.events).collect();
        events_by_failure.sort_by_key(|events| events.len());
        for events in events_by_failure {
            let is_shown = events.iter().any(|event| chosen.contains(event));
            if !is_shown {
                // If none of the failure's events ran, fall back on any event that did.
                let event = events.iter().find(|event| ran.contains(event)).or(ran.first())?;
                chosen.insert(*event);
            }
        }

        // A partial trial has already left out events, so its count is no measure of a full run.
        let saves_events = self.is_partial || chosen.len() < ran.len();
        saves_events.then_some(chosen)
    }

    /// For a trial of the upgrade, keeps only the results of the workloads that the change may
    /// alter. If another Redis loses data at a restart, it did so before the change too.
    pub(super) fn limited_to_workloads(mut self, workloads: &BTreeSet<String>) -> Self {
        self.verdict.scenarios.retain(|scenario| {
            scenario.survival.as_ref().is_none_or(|survival| workloads.contains(&survival.redis))
        });
        self
    }

    /// For a trial of the upgrade, returns why the rollout endangers existing data and what to do.
    /// The list is empty if the rollout is safe.
    pub(super) fn migration_steps(&self, fixed: &Finding) -> Vec<String> {
        let findings = self.verdict.findings();
        let is_update_refused =
            findings.iter().any(|reported| rules::is_refused_update(&reported.finding));
        if self.shows_that_data_is_kept() && !is_update_refused {
            return Vec::new();
        }

        let mut steps = Vec::new();
        for Reported { finding, .. } in findings {
            if is_observed_at_rollout(&finding) {
                push_new(&mut steps, finding.text);
                if let Some(fix) = finding.fix {
                    push_new(&mut steps, fix.text);
                }
            }
        }
        if steps.is_empty() {
            steps.push(format!(
                "The rollout did not show that the data is kept: {}.",
                self.ending.reason
            ));
        }

        if let Some(fix) = &fixed.fix
            && !fix.safe_for_existing_data
        {
            push_new(&mut steps, fix.text.clone());
        }
        steps.push("Back the data up before the rollout.".into());
        steps
    }

    /// Whether this trial of the upgrade has results, and each Redis with data came through safely.
    fn shows_that_data_is_kept(&self) -> bool {
        // An upgrade that was not tried shows nothing. But if the old manifests do not even run,
        // there is no data to keep, and that counts as a result.
        let has_results = self.verdict.event_results().next().is_some()
            || self.verdict.scenarios.iter().any(ScenarioResult::has_no_data_to_keep);
        let mut with_data =
            self.verdict.event_results().filter(|(scenario, _)| !scenario.has_no_data_to_keep());
        has_results && with_data.all(|(_, result)| is_safe_upgrade(result))
    }
}

/// Turns hints into ordinary findings. Otherwise a fix that merely turns a hint into a warning
/// would seem to bring a new finding, and would count as harm.
///
/// A hint stays one where the files accept the risk: in a Compose project for development, and for
/// an observed loss of data that the Redis may lose.
fn promote_hints(details: &mut Details) {
    for finding in &mut details.findings {
        let is_accepted_loss = details.may_lose_data && finding.basis == Basis::Observed;
        let stays_a_hint = details.for_development || is_accepted_loss;
        if !stays_a_hint {
            finding.is_hint = false;
        }
    }
}

/// Whether the finding reports that a limit of the config file, such as the longest outage, was
/// exceeded. It is recognised as an error that points at no line of the manifests. The finding that
/// explains its cause, and that needs the fix, is only a warning.
fn is_broken_limit(finding: &Finding) -> bool {
    finding.place.is_none() && finding.severity == Severity::Error
}

/// Whether a finding is predicted for an event that is required or that runs by default, and the
/// user has not accepted it.
fn is_open_prediction(finding: &Finding, required: &[Event]) -> bool {
    let is_relevant = |event: &Event| required.contains(event) || !event.is_opt_in();
    finding.accepted.is_none()
        && finding.basis == Basis::Predicted
        && finding.events.iter().any(is_relevant)
}

fn is_same_finding(left: &Reported, right: &Reported) -> bool {
    if left.finding.id != right.finding.id || left.finding.subject != right.finding.subject {
        return false;
    }

    // One container can have several reasons not to start. Those findings share an id and a
    // subject, and differ only in the lines of the manifests that they quote.
    let is_failed_start = rules::category(&left.finding.id) == Category::Start;
    !is_failed_start || left.excerpt == right.excerpt
}

fn is_observed_at_rollout(finding: &Finding) -> bool {
    finding.basis == Basis::Observed && finding.events.iter().any(|event| event.changes_manifests())
}

/// Whether Redis had data, came back, and lost nothing that its use needs.
fn is_safe_upgrade(result: &Survival) -> bool {
    // A use such as "cache" excuses a loss only if it was stated. An inferred use may be wrong.
    let details = &result.details;
    let is_use_stated =
        details.purpose.as_ref().is_some_and(|purpose| purpose.origin == UseOrigin::Stated);
    let may_lose_data = details.may_lose_data && is_use_stated;

    let keeps_needed_data = !result.fails_requirement() || may_lose_data;
    result.acknowledged > 0 && keeps_needed_data && !result.stays_down()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollout_that_was_not_tried_is_not_safe() {
        let fixed =
            redis_conformance_rules::failed_start("redis".into(), "it does not start".into(), None);
        let steps =
            FixTrial::without_run(Exit::Unusable, "no scenario ran".into()).migration_steps(&fixed);
        assert_eq!(steps[0], "The rollout did not show that the data is kept: no scenario ran.");
    }
}
