//! Finds the `limits` of the config file that cover a Redis of a compared set.
//!
//! The entries of both versions count, so that a change cannot lift a limit that it misses.

use super::{set::ComparedSet, state::DeploymentState};
use redis_conformance_plan::config_file::PathLimits;
use redis_conformance_scenario::protocol::RunResults;
use redis_conformance_verdicts::survival::Event;
use std::path::Path;

impl ComparedSet {
    /// Returns the entries for a Redis workload, also those of the overlays that are tested as this
    /// set. The scenarios of a system are not held to limits.
    pub(super) fn limits_for(&self, redis: &str) -> Vec<PathLimits> {
        if self.rules.is_some() {
            return Vec::new();
        }
        let states = self.with_copies().flat_map(|set| &set.states).flatten();
        states.flat_map(|state| limits_in_version(state, redis)).cloned().collect()
    }

    /// Whether an event of these results has a measured time that is over a limit.
    pub(super) fn has_time_over_limit(&self, results: &RunResults) -> bool {
        for event in results.scenarios.iter().filter_map(|result| result.survival.as_deref()) {
            if self.limits_for(&event.redis).iter().any(|limits| event.has_time_over(limits)) {
                return true;
            }
        }
        false
    }

    /// Returns the events that run only on request, and that a limit requires.
    pub(super) fn required_optional_events(&self) -> Vec<Event> {
        let workloads = self.states.iter().flatten().flat_map(|state| &state.redis_workloads);
        let entries: Vec<PathLimits> = workloads.flat_map(|redis| self.limits_for(redis)).collect();

        let mut events = Event::ALL.to_vec();
        events.retain(|event| event.is_opt_in() && !event.changes_manifests());
        events.retain(|event| entries.iter().any(|entry| entry.requires(event.name())));
        events
    }
}

/// As in `verify`, an entry covers the tested path, or the file that defines the workload.
fn limits_in_version<'s>(state: &'s DeploymentState, redis: &str) -> Vec<&'s PathLimits> {
    let mut paths: Vec<&Path> = state.paths.iter().map(Path::new).collect();
    for object in &state.needed_objects.objects {
        if object.key().to_string() == redis {
            paths.push(object.place.file.as_path());
        }
    }
    state.rendered.subject.config.limits_at(&paths)
}
