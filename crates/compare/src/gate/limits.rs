//! Finds the `limits` of the config file that cover a Redis of a compared set.
//!
//! The entries of both versions count, so that a change cannot lift a limit that it misses.

use super::{set::ComparedSet, version::Side};
use redis_conformance_plan::config_file::PathLimits;
use redis_conformance_scenario::protocol::RunResults;
use redis_conformance_verdicts::survival::Event;

impl ComparedSet {
    /// Returns the entries of each version for a Redis workload.
    pub(super) fn limits_for(&self, redis: &str) -> [Vec<PathLimits>; 2] {
        Side::BOTH.map(|side| self.limits_on_side(side, redis))
    }

    /// Includes the entries of the overlays that are tested as this set. The scenarios of a system
    /// are not held to limits.
    fn limits_on_side(&self, side: Side, redis: &str) -> Vec<PathLimits> {
        if self.rules.is_some() {
            return Vec::new();
        }
        let states = self.with_copies().filter_map(|set| set.states[side].as_ref());
        states.flat_map(|state| state.limits_for(redis)).cloned().collect()
    }

    /// Whether an event of these results has a measured time that is over a limit.
    pub(super) fn has_time_over_limit(&self, results: &RunResults) -> bool {
        for event in results.scenarios.iter().filter_map(|result| result.survival.as_deref()) {
            if self
                .limits_for(&event.redis)
                .iter()
                .flatten()
                .any(|limits| event.has_time_over(limits))
            {
                return true;
            }
        }
        false
    }

    /// Describes the first of the `selected` events that only the change's config file requires of
    /// a Redis, and that the `results` of the change have not tried on it.
    pub(super) fn describe_untried_requirement(
        &self,
        results: &RunResults,
        selected: &[Event],
    ) -> Option<String> {
        let verdict = results.clone().into_verdict();
        for (_, survival) in verdict.event_results() {
            let redis = &survival.redis;
            let [old, new] = self.limits_for(redis);
            for &event in selected {
                let requires = |entry: &PathLimits| entry.requires(event.name());
                let is_new = new.iter().any(requires) && !old.iter().any(requires);
                if is_new && !verdict.has_tried(redis, event) {
                    return Some(format!(
                        "the change requires {event} of {redis} in {}, which could not be tested; \
                         remove it from `require`, or make that event possible",
                        self.name
                    ));
                }
            }
        }
        None
    }

    /// Returns the events that run only on request, and that a limit requires.
    pub(super) fn required_optional_events(&self) -> Vec<Event> {
        let workloads = self.states.iter().flatten().flat_map(|state| &state.redis_workloads);
        let entries: Vec<PathLimits> =
            workloads.flat_map(|redis| self.limits_for(redis)).flatten().collect();

        let mut events = Event::ALL.to_vec();
        events.retain(|event| event.is_opt_in() && !event.changes_manifests());
        events.retain(|event| entries.iter().any(|entry| entry.requires(event.name())));
        events
    }
}
