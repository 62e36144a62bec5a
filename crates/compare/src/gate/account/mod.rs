//! The last stage of `gate`: holds the results against the plan, and records what became of each
//! edit that has an effect.
//!
//! The edits of a set are tested only if its runs gave every result that the plan expects. The exit
//! code follows from [`Changes::account`].

use super::{
    jobs::GateJob,
    judge::{ChangeJudge, accepted_reason},
    plan::{GatePlan, PlannedSet, SkipReason},
    predictions,
    request::GateRequest,
    results::SetResults,
    set::ComparedSet,
};
use redis_conformance_verdicts::{
    Outcome,
    change::{AccountedEdit, Change, Changes, EditState},
    survival::Event,
};

/// The results of a set whose jobs have all ended.
pub(super) struct FinishedSet {
    pub(super) results: SetResults,
    /// The name of the set that ran. It is another one if the two share a run.
    pub(super) tested_as: String,
}

/// Records the state of each edit. `finished` has an entry for each set that the plan runs, which
/// is `None` if the gate ended before its jobs did.
pub(super) fn record(
    judge: &ChangeJudge<'_>,
    plan: &GatePlan<'_>,
    finished: &[Option<FinishedSet>],
    changes: &mut Changes,
) {
    for (planned, finished) in plan.to_run.iter().zip(finished) {
        let state = match finished {
            Some(finished) => state_after_runs(planned, finished, judge.request, changes),
            None => EditState::NotTested { reason: "the gate ended early".into() },
        };
        record_edits(planned.set, &state, changes);
        let results = finished.as_ref().map(|finished| &finished.results);
        predictions::record(judge, planned.set, results, changes);
    }

    for (set, reason) in &plan.skipped {
        let state = match reason {
            SkipReason::CannotStart => {
                EditState::NotTested { reason: format!("Redis in {} cannot start", set.name) }
            }
            SkipReason::EqualSides => EditState::WithoutEffect {
                reason: "the target does not carry it out, and no scenario reads it".into(),
            },
            SkipReason::Deselected => {
                EditState::Accepted { reason: "--guarantee leaves out the events".into() }
            }
        };
        record_edits(set, &state, changes);
    }

    for (set, skipped) in &plan.needless_guarantees {
        changes.add_skipped(&set.name, skipped);
    }

    for set in judge.sets {
        record_losses(set, changes);
    }
    changes.accept(|id, path| accepted_reason(judge.configs, id, path));
}

/// Returns the state of the edits of a finished set. An untested one leaves the change undecided.
fn state_after_runs(
    planned: &PlannedSet<'_>,
    finished: &FinishedSet,
    request: &GateRequest<'_>,
    changes: &mut Changes,
) -> EditState {
    if let Some(reason) = why_untested(planned, &finished.results, request, changes) {
        changes.undecided.push(reason.clone());
        return EditState::NotTested { reason };
    }

    if has_verdict(&finished.results) || planned.set.rules.is_none() {
        EditState::Tested { by: finished.tested_as.clone() }
    } else if request.names_single_events() {
        EditState::Accepted { reason: "--event leaves out the Rules".into() }
    } else {
        // The events on the same manifests are another set, which has its own edits.
        EditState::WithoutEffect { reason: "no selected scenario can run here".into() }
    }
}

fn has_verdict(results: &SetResults) -> bool {
    let mut scenarios = results.change.scenarios.iter().chain(&results.replaced.scenarios);
    scenarios.any(|result| matches!(result.outcome, Outcome::Passed | Outcome::Failed { .. }))
}

fn why_untested(
    planned: &PlannedSet<'_>,
    results: &SetResults,
    request: &GateRequest<'_>,
    changes: &Changes,
) -> Option<String> {
    let name = &planned.set.name;
    if let Some(missing) = planned.missing_result(results, request) {
        return Some(format!(
            "the run of {name} gave no result for {missing}; please report this as a bug"
        ));
    }

    let verdict = results.change.clone().into_verdict();
    if let Some(reason) = verdict.first_event_beyond_the_target(&request.named_events()) {
        return Some(format!("{name}: {reason}"));
    }

    let selected = selected_events(planned, request);
    if let Some(reason) = planned.set.describe_untried_requirement(&results.change, &selected) {
        return Some(reason);
    }

    // `--guarantee` leaves out the events, so no other set tests these edits.
    let has_both_flags = request.names_single_events() && !request.selection.guarantees.is_empty();
    if has_both_flags && planned.set.rules.is_some() && !has_verdict(results) {
        return Some(format!(
            "--event and --guarantee together select no scenario of {name}; leave one of them out"
        ));
    }

    let is_from_its_runs = |change: &Change| change.system == *name && !change.is_predicted_loss;
    if planned.set.rules.is_some() || changes.changes.iter().any(is_from_its_runs) {
        None
    } else if planned.jobs.iter().all(GateJob::is_only_upgrade) {
        Some(format!(
            "{name} changed, and no upgrade could be tested on it; run gate without --event"
        ))
    } else {
        Some(format!("{name} changed, and none of the selected events could be tested on it"))
    }
}

/// Returns the events that the jobs of a set ask for on each version. With `--guarantee`, the run
/// chooses them itself, so none is certain.
fn selected_events(planned: &PlannedSet<'_>, request: &GateRequest<'_>) -> Vec<Event> {
    if !request.selection.guarantees.is_empty() {
        return Vec::new();
    }
    let mut events = Event::ALL.to_vec();
    events.retain(|event| !event.changes_manifests());
    events.retain(|event| planned.jobs.iter().any(|job| job.runs_event(*event)));
    events
}

fn record_edits(set: &ComparedSet, state: &EditState, changes: &mut Changes) {
    for set in set.with_copies() {
        for subject in set.edits_to_test() {
            let system = Some(set.name.clone());
            changes.edits.push(AccountedEdit {
                system,
                subject: Some(subject),
                state: state.clone(),
            });
        }
    }
}

/// Records the things that the change takes away. The files show them, so they need no run.
fn record_losses(set: &ComparedSet, changes: &mut Changes) {
    for loss in &set.losses {
        changes.edits.push(AccountedEdit {
            system: Some(set.name.clone()),
            subject: Some(format!("what the base provides for {}", loss.finding.subject)),
            state: EditState::Tested { by: set.name.clone() },
        });
    }
}

#[cfg(test)]
mod tests;
