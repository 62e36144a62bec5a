//! Works out from a series of polls how an action affected Redis.
//!
//! An *action* is a scenario step whose effect is not known in advance, such as a Redis command or
//! a shell script from a runbook. The caller does the polling and passes in each result as a view.

use super::view::{HealthView, Member};
use std::{collections::BTreeSet, time::Instant};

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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::time::Duration;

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
}
