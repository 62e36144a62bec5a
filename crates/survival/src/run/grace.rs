//! Notices pods that use up their whole termination grace period, whatever deleted them. Such a pod
//! is called overdue, and is added to the record of the latest fault.
//!
//! The exit codes of a pod disappear with the pod, so this is decided from the times of the polls
//! that saw it. Each field that ends in `_ms` holds the time of such a poll.

use super::{SurvivalRun, faults};
use crate::fault::grace_period;
use redis_conformance_observation::{log::FaultDetail, view::HealthView};
use redis_conformance_target::status::{ContainerKind, ContainerStatus};
use serde_json::Value;
use std::{cell::RefCell, collections::BTreeMap, time::Duration};

/// The kubelet gives every container at least this long to exit, and may report the exit this much
/// later.
const MIN_GRACE: Duration = Duration::from_secs(2);

/// The pods of the last poll, by UID.
#[derive(Default)]
pub(super) struct PodSightings(RefCell<BTreeMap<String, PodSighting>>);

/// The times at which polls saw one pod, and in which state.
#[derive(Default)]
struct PodSighting {
    pod: String,
    grace: Duration,
    /// The last poll at which the pod was not terminating.
    last_serving_ms: u64,
    /// The first poll at which the pod was terminating.
    first_terminating_ms: Option<u64>,
    /// The last poll at which the pod existed.
    last_seen_ms: u64,
    /// The containers that were last seen to keep the pod from ending.
    blocking_containers: Vec<String>,
    /// The poll that saw those containers.
    blockers_seen_ms: u64,
}

impl PodSighting {
    fn update(&mut self, pod: &Value, is_terminating: bool, at_ms: u64) {
        self.last_seen_ms = at_ms;
        if !is_terminating {
            self.last_serving_ms = at_ms;
            return;
        }
        self.first_terminating_ms.get_or_insert(at_ms);

        // Only polls before the deadline count. At the deadline, `redis` and a sidecar may be
        // killed together, but their exits are reported one by one. A later poll would blame only
        // the last.
        let is_before_deadline = self.terminating_for(at_ms) < self.grace.max(MIN_GRACE);
        let containers = containers_that_delay_termination(pod);
        if is_before_deadline && !containers.is_empty() {
            self.blocking_containers = containers;
            self.blockers_seen_ms = at_ms;
        }
    }

    /// Returns how long the pod had been seen terminating at this time.
    fn terminating_for(&self, until_ms: u64) -> Duration {
        let since_ms = self.first_terminating_ms.unwrap_or(until_ms);
        Duration::from_millis(until_ms.saturating_sub(since_ms))
    }

    /// Decides whether a pod that is now gone was overdue. `fault_ms` is when the fault began, and
    /// `gone_ms` is when the pod was found to be gone.
    ///
    /// Returns `None` if the pod was not overdue, or if the polls do not prove it. Otherwise
    /// returns the pod name and container name of each container that ran until the end of the
    /// grace period. That list is empty if no container can be blamed.
    fn overdue_containers(self, fault_ms: u64, gone_ms: u64) -> Option<Vec<(String, String)>> {
        let earliest_deletion_ms = self.last_serving_ms.max(fault_ms);
        let longest_possible_termination =
            Duration::from_millis(gone_ms.saturating_sub(earliest_deletion_ms));
        if longest_possible_termination < self.grace {
            return None;
        }

        // A gap between polls proves nothing. A pod that was seen terminating once, and was gone at
        // the next poll 40 s later, may have ended at once. So it must have been seen terminating
        // for about half of its grace period.
        let seen_terminating_for = self.terminating_for(self.last_seen_ms);
        if seen_terminating_for + MIN_GRACE < self.grace / 2 {
            return None;
        }

        // A container is blamed only if a poll saw it running close to the deadline: in the last 4
        // s, as after 26 s of 30 s. For a short grace period it must be in the second half, and
        // after at least 1 s. If all containers ended earlier, the kubelet was slow to remove the
        // pod.
        let close_to_deadline =
            self.grace.saturating_sub(2 * MIN_GRACE).max(self.grace / 2).max(MIN_GRACE / 2);
        if self.terminating_for(self.blockers_seen_ms) < close_to_deadline {
            return Some(Vec::new());
        }
        Some(self.blocking_containers.into_iter().map(|name| (self.pod.clone(), name)).collect())
    }
}

/// Returns the names of the running main containers, or of the running native sidecars if there are
/// none. Native sidecars get SIGTERM only after the other containers have ended.
fn containers_that_delay_termination(pod: &Value) -> Vec<String> {
    let running = ContainerStatus::long_running(pod).filter(ContainerStatus::is_running);
    let has_main = running.clone().any(|status| status.kind == ContainerKind::Main);
    running
        .filter(|status| !has_main || status.kind == ContainerKind::Main)
        .map(|status| status.name.into())
        .collect()
}

/// Adds to the latest fault the pods that have gone since the last poll and took their whole
/// grace period.
pub(super) fn record_overdue(run: &SurvivalRun, view: &HealthView) {
    let mut sightings = run.pod_sightings.0.borrow_mut();
    for member in &view.members {
        let pod = run.deployment.pod(member);
        let sighting = sightings.entry(member.uid.clone()).or_insert_with(|| PodSighting {
            pod: member.pod.clone(),
            grace: grace_period(&pod.json),
            last_serving_ms: view.at_ms,
            ..PodSighting::default()
        });
        sighting.update(&pod.json, member.terminating, view.at_ms);
    }

    // A pod that this poll did not see is gone.
    let gone: Vec<_> = sightings.extract_if(.., |_, pod| pod.last_seen_ms != view.at_ms).collect();

    // The grace period matters only for an event in which Redis gets SIGTERM.
    let is_graceful = run.observation().event.is_some_and(|event| event.spec().graceful);
    if !is_graceful {
        return;
    }

    for (_uid, sighting) in gone {
        let fault_ms = run.latest_fault().at_ms;
        if let Some(overdue) = sighting.overdue_containers(fault_ms, run.deployment.now_ms()) {
            faults::add_detail(run, FaultDetail::OutlivedGrace(overdue));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case::ends_at_once(&[], 1, None)]
    #[case::ends_late(&[(0, "redis"), (27, "redis")], 28, None)]
    #[case::nobody_polled(&[(0, "redis")], 40, None)]
    #[case::is_killed(&[(0, "redis log"), (29, "redis")], 31, Some("redis"))]
    #[case::the_kubelet_is_slow(&[(0, "redis"), (2, ""), (29, "")], 31, Some(""))]
    #[case::both_are_killed(&[(0, "redis log"), (29, "redis log"), (30, "log"), (31, "")], 32, Some("redis log"))]
    fn only_what_runs_until_the_end_is_overdue(
        #[case] polls: &[(u64, &str)],
        #[case] gone_s: u64,
        #[case] expected: Option<&str>,
    ) {
        let mut sighting = PodSighting { grace: Duration::from_secs(30), ..PodSighting::default() };
        for (second, running) in polls {
            let statuses: Vec<Value> = running
                .split_whitespace()
                .map(|name| json!({"name": name, "state": {"running": {}}}))
                .collect();
            sighting.update(
                &json!({"status": {"containerStatuses": statuses}}),
                true,
                second * 1000,
            );
        }
        let names = sighting
            .overdue_containers(0, gone_s * 1000)
            .map(|all| all.into_iter().map(|(_, name)| name).collect::<Vec<_>>().join(" "));
        assert_eq!(names.as_deref(), expected);
    }
}
