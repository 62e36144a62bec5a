//! Notices pods that last until the end of their grace period, whatever deleted them. A pod takes
//! its exit codes with it, so time decides.

use super::Run;
use crate::{
    survival::{fault::grace_period, view::View},
    targets::status::{ContainerKind, ContainerStatus},
};
use serde_json::Value;
use std::{collections::BTreeMap, time::Duration};

/// The kubelet gives every container this long, and may report its end as much later.
const LEAST_GRACE: Duration = Duration::from_secs(2);

/// The pods of the last poll, by UID.
pub(super) type Sightings = BTreeMap<String, Sighting>;

#[derive(Default)]
pub(super) struct Sighting {
    pod: String,
    grace: Duration,
    /// The last poll at which it was not terminating.
    serving_ms: u64,
    /// The first poll at which it was.
    terminating_ms: Option<u64>,
    last_ms: u64,
    /// The containers that were last seen to keep it from ending, and when.
    running: (Vec<String>, u64),
}

impl Sighting {
    fn update(&mut self, pod: &Value, is_terminating: bool, at_ms: u64) {
        self.last_ms = at_ms;
        if !is_terminating {
            self.serving_ms = at_ms;
            return;
        }
        self.terminating_ms.get_or_insert(at_ms);
        // Native sidecars get SIGTERM only after the other containers have ended.
        let running = ContainerStatus::lasting(pod).filter(ContainerStatus::is_running);
        let has_main = running.clone().any(|status| status.kind == ContainerKind::Main);
        let names: Vec<String> = running
            .filter(|status| !has_main || status.kind == ContainerKind::Main)
            .map(|status| status.name.into())
            .collect();
        // After the deadline, the containers that are killed together end one by one.
        if !names.is_empty() && self.terminating_for(at_ms) < self.grace.max(LEAST_GRACE) {
            self.running = (names, at_ms);
        }
    }

    fn terminating_for(&self, until_ms: u64) -> Duration {
        Duration::from_millis(until_ms.saturating_sub(self.terminating_ms.unwrap_or(until_ms)))
    }

    /// `None` if the pod ended in time. Otherwise the containers that were seen to run until the
    /// end. A pause between polls proves nothing.
    fn overdue(self, fault_ms: u64, gone_ms: u64) -> Option<Vec<(String, String)>> {
        let at_most = Duration::from_millis(gone_ms.saturating_sub(self.serving_ms.max(fault_ms)));
        if at_most < self.grace || self.terminating_for(self.last_ms) + LEAST_GRACE < self.grace / 2
        {
            return None;
        }
        let ran = self.terminating_for(self.running.1);
        let is_proven = ran
            >= (self.grace / 2)
                .max(self.grace.saturating_sub(2 * LEAST_GRACE))
                .max(LEAST_GRACE / 2);
        Some(
            self.running
                .0
                .into_iter()
                .filter(|_| is_proven)
                .map(|name| (self.pod.clone(), name))
                .collect(),
        )
    }
}

impl Run {
    /// Adds to the latest fault the pods that have gone since the last poll and took their whole
    /// grace period.
    pub(super) fn record_overdue(&self, view: &View) {
        let mut sightings = self.sightings.borrow_mut();
        for member in &view.members {
            let pod = self.deployment.pod(member);
            let new = || Sighting {
                pod: member.pod.clone(),
                grace: grace_period(&pod.json),
                serving_ms: view.at_ms,
                ..Sighting::default()
            };
            sightings.entry(member.uid.clone()).or_insert_with(new).update(
                &pod.json,
                member.terminating,
                view.at_ms,
            );
        }
        let is_graceful =
            self.observation.borrow().event.is_some_and(|event| event.spec().graceful);
        let (left, gone): (Sightings, Sightings) = std::mem::take(&mut *sightings)
            .into_iter()
            .partition(|(_, pod)| pod.last_ms == view.at_ms);
        *sightings = left;
        for pod in gone.into_values().filter(|_| is_graceful) {
            self.update_fault(|fault| {
                if let Some(containers) = pod.overdue(fault.at_ms, self.deployment.now_ms()) {
                    fault.outlived_grace = true;
                    fault.overdue.extend(containers);
                }
            });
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
        let mut sighting = Sighting { grace: Duration::from_secs(30), ..Sighting::default() };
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
            .overdue(0, gone_s * 1000)
            .map(|all| all.into_iter().map(|(_, name)| name).collect::<Vec<_>>().join(" "));
        assert_eq!(names.as_deref(), expected);
    }
}
