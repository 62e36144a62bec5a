//! Turns a new error about lost writes into a warning, if the base lost more at the same event.
//!
//! A first claim, for example, lets two pods overlap on one volume. That is no regression, because
//! each new pod of the base began empty.

use redis_conformance_manifest::applications::Use;
use redis_conformance_observation::{events::Event, result::Fate};
use redis_conformance_rules::{Category, category};
use redis_conformance_verdicts::{
    Outcome, Standing, Verdict,
    finding::{Basis, Finding, Severity},
    survival::Survival,
};

/// How much one event loses. The least comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LossExtent {
    Nothing,
    /// Only writes that were made during the event.
    InFlight,
    SomeEarlierWrites,
    /// All writes of the test. A snapshot may still hold older ones.
    AllEarlierWrites,
    /// All data of any age, because no volume keeps it.
    AllData,
}

impl LossExtent {
    /// Returns `None` if the event says nothing about the data.
    fn of(result: &Survival) -> Option<Self> {
        if matches!(result.fate, Fate::NotTried | Fate::NeverStarts) {
            return None;
        }

        let lacks_volume = result.details.findings.iter().any(shows_missing_volume);
        Some(if !result.loses_earlier_writes() {
            if result.lost_in_flight().is_some() { Self::InFlight } else { Self::Nothing }
        } else if lacks_volume {
            Self::AllData
        } else if result.lost < result.acknowledged {
            Self::SomeEarlierWrites
        } else {
            Self::AllEarlierWrites
        })
    }
}

fn shows_missing_volume(finding: &Finding) -> bool {
    finding.basis == Basis::Observed && category(&finding.id) == Category::NoVolume
}

/// Lowers each new error of `after` that is about a loss which the `base` exceeds.
pub(super) fn excuse(after: &mut Verdict, base: &Verdict) {
    let old_results: Vec<&Survival> =
        base.scenarios.iter().filter_map(|scenario| scenario.survival.as_deref()).collect();

    for scenario in &mut after.scenarios {
        let Some(result) = scenario.survival.as_deref_mut() else { continue };
        if scenario.outcome.standing() == Standing::Broken || !base_lost_more(result, &old_results)
        {
            continue;
        }

        let findings = &mut result.details.findings;
        let mut has_excused = false;
        for finding in findings.iter_mut() {
            if is_error_about_loss(finding) && !is_error_of_base(finding, &old_results) {
                finding.severity = Severity::Warning;
                has_excused = true;
            }
        }
        if has_excused && findings.iter().all(|finding| finding.severity == Severity::Warning) {
            scenario.outcome = Outcome::Passed;
        }
    }
}

/// Eviction is another kind of harm, and is not ranked against the loss at a fault.
pub(super) fn is_error_about_loss(finding: &Finding) -> bool {
    let category = category(&finding.id);
    let is_about_loss =
        category.is_loss() || matches!(category, Category::DataRisk | Category::DataLeftBehind);
    finding.severity == Severity::Error && is_about_loss
}

fn is_error_of_base(finding: &Finding, old_results: &[&Survival]) -> bool {
    let mut old_findings = old_results.iter().flat_map(|old| &old.details.findings);
    old_findings.any(|old| old.severity == Severity::Error && old.has_cause_of(finding))
}

/// Whether the change makes a broker of a Redis that was no queue.
fn becomes_broker(new: &Survival, old_results: &[&Survival]) -> bool {
    let is_broker = new.details.purpose.as_ref().is_some_and(|purpose| purpose.names_broker);
    let was_queue = old_results
        .iter()
        .filter(|old| old.redis == new.redis)
        .filter_map(|old| old.details.purpose.as_ref())
        .any(|purpose| purpose.kind == Use::Queue);
    is_broker && !was_queue
}

fn base_lost_more(new: &Survival, old_results: &[&Survival]) -> bool {
    let Some(new_loss) = LossExtent::of(new) else { return false };
    let old_loss_at = |event: Event| {
        let is_counterpart = |old: &&&Survival| old.redis == new.redis && old.event == event;
        old_results.iter().filter(is_counterpart).filter_map(|old| LossExtent::of(old)).min()
    };

    // The base lost all its data too, but no jobs.
    if new_loss == LossExtent::AllData && becomes_broker(new, old_results) {
        return false;
    }

    // An upgrade replaces the pods as a rollout does.
    let event = if new.event == Event::Upgrade { Event::Rollout } else { new.event };
    match old_loss_at(event) {
        Some(LossExtent::AllData) => true,
        // Data that an upgrade leaves behind is lost once, whatever a rollout loses each time.
        Some(_) if new.event == Event::Upgrade && new_loss > LossExtent::InFlight => false,
        Some(old_loss) => old_loss > new_loss,
        // Only the change brings this event up, as a first replica brings up the failover.
        None => {
            event != Event::Rollout && old_loss_at(Event::PodDeleted) == Some(LossExtent::AllData)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::{Exit, change::Changes};
    use rstest::rstest;

    const NO_VOLUME: &str = "data-on-no-volume";
    const OVERLAP: &str = "pods-overlap";
    const SNAPSHOT: &str = "snapshot-only";

    fn result((event, lost, id): (Event, usize, &str), severity: Severity) -> Verdict {
        let fate = if lost > 0 { Fate::Loses } else { Fate::Keeps };
        let survival = Survival { lost, ..Survival::sample(event, fate, None) };
        Verdict::of_events([survival.with(id, severity, "It is lost.")])
    }

    #[rstest]
    #[case::a_first_claim((Event::Rollout, 300, NO_VOLUME), (Event::Rollout, 300, OVERLAP), false)]
    #[case::a_part((Event::Rollout, 300, SNAPSHOT), (Event::Rollout, 20, OVERLAP), false)]
    #[case::as_much((Event::Rollout, 300, SNAPSHOT), (Event::Rollout, 300, OVERLAP), true)]
    #[case::a_smaller_part((Event::Rollout, 30, SNAPSHOT), (Event::Rollout, 20, OVERLAP), true)]
    #[case::a_kept_base((Event::Rollout, 0, SNAPSHOT), (Event::Rollout, 20, OVERLAP), true)]
    #[case::no_loss((Event::Rollout, 300, NO_VOLUME), (Event::Rollout, 0, "rollout-hangs"), true)]
    #[case::a_new_event((Event::PodDeleted, 300, NO_VOLUME), (Event::Failover, 9, OVERLAP), false)]
    #[case::a_new_event_of_a_store((Event::PodDeleted, 0, SNAPSHOT), (Event::Failover, 9, OVERLAP), true)]
    fn a_new_cause_is_worse_unless_the_base_lost_more(
        #[case] old: (Event, usize, &str),
        #[case] new: (Event, usize, &str),
        #[case] is_worse: bool,
    ) {
        let before = result(old, Severity::Warning);
        let mut after = result(new, Severity::Error);
        excuse(&mut after, &before);

        let mut changes = Changes::default();
        changes.add_events("k8s", &before, &after);
        assert_eq!(changes.exit(false).exit == Exit::Violated, is_worse, "{changes:?}");
    }
}
