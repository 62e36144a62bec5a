//! Holds the findings that `check` has only after the change against the runs.
//!
//! A new error of `check` blocks the change unless a run refutes it, or has judged the same cause.
//! A run that a fault of the base stops early does neither, so that fault cannot hide the new one.

use super::{
    judge::{ChangeJudge, RedisPair, accepted_reason, is_of_set, redis_pairs, reported_for},
    request::GateRequest,
    results::SetResults,
    set::ComparedSet,
    side::ComparedSide,
    state::DeploymentState,
    uses::JudgedUses,
    version::Side,
};
use redis_conformance_manifest::{ObjectIndex, Roles};
use redis_conformance_observation::result::Fate;
use redis_conformance_plan::config_file::Config;
use redis_conformance_rules::{self as rules, Category, category};
use redis_conformance_scenario::protocol::RunResults;
use redis_conformance_verdicts::{
    Outcome,
    change::Changes,
    finding::{Basis, Finding, Severity},
    rule_ids::{OLD_DATA_NOT_PERSISTENT, RACES, REFERENCE_MISSING, VOLUME_REPLACED},
    survival::Survival,
};
use std::collections::BTreeSet;

/// Gives each set of events that needs a run its new errors, and its new warnings about lost data.
pub(super) fn compare(sets: &mut [ComparedSet], sides: &[ComparedSide<'_>; 2]) {
    let configs = sides.each_ref().map(|side| side.config.clone());
    for set in sets.iter_mut().filter(|set| set.rules.is_none() && set.needs_run()) {
        let mut findings = new_findings(set, &configs);
        // The comparison of what both versions provide knows more about these.
        findings.retain(|new| set.losses.iter().all(|loss| loss.finding.id != new.id));
        set.predictions = findings;
    }
}

fn new_findings(set: &ComparedSet, configs: &[Config; 2]) -> Vec<Finding> {
    let Some(new_state) = &set.states[Side::Change] else { return Vec::new() };
    let uses = JudgedUses::for_set(set, configs);
    let mut findings = check(new_state, &uses, &configs[Side::Change]);
    findings.retain(|finding| is_error(finding) || is_about_loss(finding));

    let Some(old_state) = &set.states[Side::Base] else { return findings };
    if findings.is_empty() {
        return findings;
    }

    // An object that the change no longer has may have been renamed.
    let objects = &new_state.rendered.manifests.objects;
    let remaining: BTreeSet<String> =
        objects.iter().map(|object| object.key().to_string()).collect();
    let mut unmatched_old = check(old_state, &uses, &configs[Side::Base]);
    findings.retain(|new| {
        let position = unmatched_old.iter().position(|old| {
            let has_same_subject = old.subject == new.subject || !remaining.contains(&old.subject);
            old.id == new.id && old.severity >= new.severity && has_same_subject
        });
        position.map(|position| unmatched_old.remove(position)).is_none()
    });
    findings
}

/// Applies the rules of `check` under the uses with which the runs judge both versions.
fn check(state: &DeploymentState, uses: &JudgedUses, config: &Config) -> Vec<Finding> {
    let mut config = config.clone();
    config.all_findings |= !uses.are_all_caches;
    if let Some(stated) = &uses.stated {
        config.uses.clone_from(stated);
    }

    let index = ObjectIndex::new(&state.rendered.manifests);
    let roles = Roles::from_index(&index);
    rules::check(&index, &roles, |redis| config.usage(&state.applications, redis))
}

fn is_error(finding: &Finding) -> bool {
    finding.severity == Severity::Error
}

fn is_about_loss(finding: &Finding) -> bool {
    !finding.is_hint && category(&finding.id).is_loss()
}

/// Marks the warnings that the change has not brought, where no run of the base has shown that.
pub(super) fn mark_old_warnings(judge: &ChangeJudge<'_>, changes: &mut Changes) {
    let edits_redis = judge.sets.iter().any(|set| set.rules.is_none());
    for set in judge.sets {
        if let Some(base) = &set.states[Side::Base] {
            let uses = JudgedUses::for_set(set, judge.configs);
            let old = check(base, &uses, &judge.configs[Side::Base]);
            changes.mark_old_warnings(|new| {
                let is_in_base = old.iter().any(|old| old.has_cause_of(&new.finding));
                is_of_set(new, set) && (is_in_base || is_loss_at_each_restart(&new.finding, set))
            });
        } else if !edits_redis {
            // The change only declares a system for manifests that were there.
            changes.mark_old_warnings(|new| is_of_set(new, set) && new.finding.is_from_rule());
        }
    }
}

/// Whether the upgrade loses data that no volume keeps in either version.
fn is_loss_at_each_restart(finding: &Finding, set: &ComparedSet) -> bool {
    let stays_temporary = |RedisPair { before, after }: &RedisPair| {
        after.server.id.workload.to_string() == finding.subject
            && before.data.volume == after.data.volume
            && !after.data.volume.outlives_the_pod()
    };
    finding.id == OLD_DATA_NOT_PERSISTENT && redis_pairs(set).iter().any(stays_temporary)
}

/// Prints the new errors before anything runs. A run may refute one, or make a warning of it.
pub(super) fn announce(judge: &ChangeJudge<'_>) {
    for set in judge.sets {
        for error in set.predictions.iter().filter(|finding| is_error(finding)) {
            if accepted_reason(judge.configs, &error.id, Some(&set.name)).is_none() {
                let place = error.place.as_ref().map(|place| format!(" ({place})"));
                (judge.request.progress)(&format!(
                    "the files predict a new error in {}: {}{}",
                    set.name,
                    error.title(),
                    place.unwrap_or_default()
                ));
            }
        }
    }
}

/// Adds the predictions that the runs have not settled. `results` is `None` if the gate ended
/// before the jobs of the set did. All its predictions are then warnings.
pub(super) fn record(
    judge: &ChangeJudge<'_>,
    set: &ComparedSet,
    results: Option<&SetResults>,
    changes: &mut Changes,
) {
    let Some(state) = &set.states[Side::Change] else { return };
    for predicted in &set.predictions {
        let mut finding = predicted.clone();
        finding.accepted = accepted_reason(judge.configs, &finding.id, Some(&set.name));

        match results {
            Some(_) if !is_error(predicted) => continue,
            None if add_to_replaced_volume(predicted, set, changes) => continue,
            Some(results) if is_refuted(predicted, &results.change) => continue,
            Some(_) if runs_default_events(judge.request) => {}
            // As in `verify`, the exit code of a narrowed run is about the selected tests.
            _ => finding.severity = Severity::Warning,
        }
        changes.add_prediction(reported_for(finding, set, state));
    }
}

/// If a finding says that this Redis leaves its volume, adds what the new one loses to its text.
/// Returns whether it did.
fn add_to_replaced_volume(predicted: &Finding, set: &ComparedSet, changes: &mut Changes) -> bool {
    let of_set = changes.findings.iter_mut().filter(|reported| reported.system == set.name);
    let replaced = of_set
        .map(|reported| &mut reported.finding)
        .find(|finding| finding.id == VOLUME_REPLACED && finding.subject == predicted.subject);
    match replaced {
        Some(finding) if category(&predicted.id) == Category::NoVolume => {
            finding.text = format!("{} {}", finding.text, predicted.text);
            true
        }
        _ => false,
    }
}

fn runs_default_events(request: &GateRequest<'_>) -> bool {
    !request.names_single_events() && request.selection.guarantees.is_empty()
}

/// Whether Redis passed every event that can run here, including those at which the fault would
/// show, and no result repeats the prediction.
fn is_refuted(predicted: &Finding, run: &RunResults) -> bool {
    // No event closes an open port, and a run makes up the objects that are missing.
    let is_beyond_runs =
        matches!(category(&predicted.id), Category::OpenPort | Category::OpenLogin)
            || predicted.id == REFERENCE_MISSING;
    if is_beyond_runs || RACES.contains(&predicted.id.as_str()) {
        return false;
    }

    let has_passed = run
        .scenarios
        .iter()
        .all(|scenario| matches!(scenario.outcome, Outcome::Passed | Outcome::Unsupported { .. }));
    let results = run.scenarios.iter().filter_map(|scenario| scenario.survival.as_deref());
    let tried: Vec<&Survival> = results.filter(|result| result.fate != Fate::NotTried).collect();
    let has_tried_its_events = !tried.is_empty()
        && predicted.events.iter().all(|event| tried.iter().any(|result| result.event == *event));

    let mut findings = tried.iter().flat_map(|result| &result.details.findings);
    let is_repeated =
        findings.any(|found| found.basis == Basis::Predicted && found.has_cause_of(predicted));
    has_passed && has_tried_its_events && !is_repeated
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::{Verdict, survival::Event};
    use rstest::rstest;

    const QUORUM: &str = "sentinel-quorum-unreachable";

    fn kept(event: Event) -> Survival {
        Survival::sample(event, Fate::Keeps, None)
    }

    fn repeating(id: &str) -> Survival {
        let mut result = kept(Event::Failover).with(id, Severity::Warning, "It would fail.");
        result.details.findings[0].basis = Basis::Predicted;
        result
    }

    #[rstest]
    #[case::its_event_passes(QUORUM, kept(Event::Failover), true)]
    #[case::another_event_passes(QUORUM, kept(Event::PodDeleted), false)]
    #[case::it_is_not_tried(QUORUM, Survival::sample(Event::Failover, Fate::NotTried, None), false)]
    #[case::another_fault(QUORUM, kept(Event::Failover).with("other", Severity::Error, "No."), false)]
    #[case::the_run_repeats_it(QUORUM, repeating(QUORUM), false)]
    #[case::a_race("pods-overlap", kept(Event::Failover), false)]
    #[case::an_open_port("exposed-without-password", kept(Event::Failover), false)]
    fn only_a_run_that_gets_so_far_refutes_an_error(
        #[case] id: &str,
        #[case] result: Survival,
        #[case] expected: bool,
    ) {
        let predicted = repeating(id).details.findings.remove(0);
        let scenarios = Verdict::of_events([result]).scenarios;
        let run = RunResults { scenarios, ..RunResults::default() };
        assert_eq!(is_refuted(&predicted, &run), expected);
    }
}
