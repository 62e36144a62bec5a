//! Works out from a series of polls how an action affected Redis, and when Redis was healthy again.
//!
//! An *action* is a scenario step whose effect is not known in advance, such as a Redis command or
//! a shell script from a runbook. The caller does the polling and passes in each result as a view.

use super::view::{HealthView, Member};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// The observed effect of one action on Redis.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActionEffect {
    /// When the effect began, taken as the last poll at which Redis was undisturbed. `None` if
    /// Redis is still undisturbed.
    pub began: Option<Instant>,
    /// The pods whose Redis or Sentinel has ended, or has lost the role of master.
    pub pods: BTreeSet<String>,
}

/// Compares each poll with the deployment as it was before an action.
#[derive(Debug)]
pub struct EffectWatch {
    pub effect: ActionEffect,
    /// The last poll that showed no effect.
    pub before: HealthView,
    undisturbed_at: Instant,
    /// Whether the deployment was healthy in `before`. If not, an earlier fault may explain new
    /// roles and problems.
    was_healthy: bool,
}

impl EffectWatch {
    pub fn new(before: HealthView, was_healthy: bool, now: Instant) -> Self {
        Self { effect: ActionEffect::default(), before, undisturbed_at: now, was_healthy }
    }

    /// Records one poll. `is_under_lasting_fault` selects the members that an earlier, unhealed
    /// fault affects. They are ignored, because their end is not an effect of this action.
    pub fn record(
        &mut self,
        view: &HealthView,
        polled_at: Instant,
        is_healthy: bool,
        is_under_lasting_fault: impl Fn(&Member) -> bool,
    ) {
        for old in self.before.members.iter().filter(|old| !is_under_lasting_fault(old)) {
            let was_up = old.answers() && !old.terminating;
            let is_demoted = self.was_healthy && loses_master_role(old, view);
            if is_demoted || (was_up && has_ended(old, view)) {
                self.effect.pods.insert(old.pod.clone());
            }
        }

        let became_unhealthy = self.was_healthy && !is_healthy;
        let is_disturbed = !self.effect.pods.is_empty() || became_unhealthy;
        if is_disturbed {
            self.effect.began = Some(self.undisturbed_at);
        } else if self.effect.began.is_none() && is_healthy {
            // Nothing has happened so far, so later polls are compared with this one.
            *self = Self::new(view.clone(), is_healthy, polled_at);
        }
    }
}

fn same_container<'v>(old: &Member, view: &'v HealthView) -> Option<&'v Member> {
    view.members.iter().find(|member| member.uid == old.uid && member.container == old.container)
}

/// Whether the process that ran in `old` has ended by the time of `view`, or its pod has begun to
/// terminate.
pub fn has_ended(old: &Member, view: &HealthView) -> bool {
    let Some(member) = same_container(old, view) else { return true };

    // Prefer the `run_id`: it shows a restart before the pod's status counts it.
    let has_restarted = match (&old.run_id, &member.run_id) {
        (Some(old_id), Some(id)) => old_id != id,
        _ => member.is_restart_of(old),
    };
    let began_terminating = member.terminating && !old.terminating;
    has_restarted || began_terminating
}

/// Whether `old` was a master that is now a replica, or that a Sentinel is failing over.
fn loses_master_role(old: &Member, view: &HealthView) -> bool {
    let was_master = old.redis().is_some_and(|redis| redis.follows.is_none());
    if !was_master {
        return false;
    }

    let is_replica = same_container(old, view)
        .and_then(Member::redis)
        .is_some_and(|redis| redis.follows.is_some());
    if is_replica {
        return true;
    }

    view.monitors().any(|(_, monitor)| {
        monitor.points_to(old) && monitor.flags.contains("failover_in_progress")
    })
}

/// Tracks when a condition, such as "Redis is healthy", became true. The exact moment lies between
/// two polls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The last poll at which the condition did not hold.
    pub last_failing_poll: Option<Instant>,
    /// The first poll since which the condition has held; `None` if it does not hold now.
    pub held_since: Option<Instant>,
    /// A lower bound of the time for which the condition did not hold: the total time between
    /// successive polls at which it did not.
    pub failed_at_least: Duration,
    /// An upper bound of that time. It adds the gaps to the polls before and after the failing
    /// polls.
    pub failed_at_most: Duration,
    /// The time of the latest poll.
    pub polled_at: Option<Instant>,
}

impl Recovery {
    /// Records one poll. `was_interrupted` says that a process has ended since the last poll, even
    /// if a new one has replaced it.
    pub fn record(&mut self, polled_at: Instant, holds: bool, was_interrupted: bool) {
        let previous_poll = self.polled_at.replace(polled_at);
        let held_throughout = holds && !was_interrupted && self.held_since.is_some();
        if held_throughout {
            return;
        }

        if let Some(previous_poll) = previous_poll {
            self.failed_at_most += polled_at.saturating_duration_since(previous_poll);
        }
        if holds {
            self.held_since = Some(polled_at);
            return;
        }

        if self.held_since.is_none()
            && let Some(missed_at) = self.last_failing_poll
        {
            self.failed_at_least += polled_at.saturating_duration_since(missed_at);
        }
        self.last_failing_poll = Some(polled_at);
        self.held_since = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn master_with(changes: &Value) -> HealthView {
        let mut member = json!({"pod": "redis-0", "uid": "a", "run_id": "1", "ready": true, "state": {"redis": {}}});
        member
            .as_object_mut()
            .expect("an object")
            .extend(changes.as_object().expect("an object").clone());
        serde_json::from_value(json!({"at_ms": 0, "members": [member]})).expect("a view")
    }

    #[rstest::rstest]
    #[case::nothing(json!({}), true, false)]
    #[case::a_restart_between_two_polls(json!({"run_id": "2"}), true, true)]
    #[case::a_late_count_of_an_earlier_restart(json!({"restarts": 1}), true, false)]
    #[case::a_restart_without_a_run_id(json!({"restarts": 1, "run_id": null}), true, true)]
    #[case::a_new_pod(json!({"uid": "b"}), false, true)]
    #[case::a_pod_that_still_answers(json!({"terminating": true}), true, true)]
    #[case::a_demotion(json!({"state": {"redis": {"follows": "redis-1"}}}), true, true)]
    #[case::a_demotion_by_an_earlier_fault(json!({"state": {"redis": {"follows": "redis-1"}}}), false, false)]
    fn an_effect_is_an_end_or_a_new_role(
        #[case] changes: Value,
        #[case] was_healthy: bool,
        #[case] has_effect: bool,
    ) {
        let now = Instant::now();
        let mut watch = EffectWatch::new(master_with(&json!({})), was_healthy, now);
        watch.record(&master_with(&changes), now, was_healthy, |_| false);
        assert_eq!(
            (watch.effect.began.is_some(), watch.effect.pods.len()),
            (has_effect, usize::from(has_effect))
        );
    }

    #[test]
    fn it_begins_at_the_last_poll_before_the_first_problem() {
        let start = Instant::now();
        let view = master_with(&json!({}));
        let mut watch = EffectWatch::new(view.clone(), true, start);
        for (second, is_healthy) in (1..).zip([true, true, false, true, false]) {
            watch.record(&view, start + Duration::from_secs(second), is_healthy, |_| false);
        }
        assert_eq!(
            watch.effect,
            ActionEffect { began: Some(start + Duration::from_secs(2)), pods: BTreeSet::new() }
        );
    }

    #[test]
    fn every_series_of_ten_polls_gives_the_end_of_its_last_outage() {
        let start = Instant::now();
        let at = |poll: usize| start + Duration::from_secs(poll as u64);
        for bits in 0..1024 {
            let polls: Vec<bool> = (0..10).map(|poll| bits & (1 << poll) != 0).collect();
            let mut recovery = Recovery::default();
            for (poll, holds) in polls.iter().enumerate() {
                recovery.record(at(poll), *holds, false);
            }

            let missed = polls.iter().rposition(|holds| !holds);
            let held_since = polls[9].then(|| at(missed.map_or(0, |poll| poll + 1)));
            let missed_for = Duration::from_secs(
                polls.windows(2).filter(|pair| !pair.contains(&true)).count() as u64,
            );
            let missed_at_most = Duration::from_secs(
                polls.windows(2).filter(|pair| pair.contains(&false)).count() as u64,
            );
            assert_eq!(
                recovery,
                Recovery {
                    last_failing_poll: missed.map(at),
                    held_since,
                    failed_at_least: missed_for,
                    failed_at_most: missed_at_most,
                    polled_at: Some(at(9))
                },
                "{polls:?}"
            );
        }
    }
}
