//! Chooses the events on request that a change gives reason to run.

use super::set::Set;
use crate::{
    manifest::{ManifestSet, Roles},
    verdicts::survival::Event,
};

impl Set {
    /// The events on request for which the change touches a deciding setting.
    pub(super) fn touched_events(&self) -> Vec<Event> {
        let [Some(old), Some(new)] = &self.states else { return Vec::new() };
        touched(&old.needed, &new.needed)
    }
}

fn touched(old: &ManifestSet, new: &ManifestSet) -> Vec<Event> {
    let (before, after) = (Roles::of(old), Roles::of(new));
    let is_touched = |event: &Event| {
        let decided_by = event.traits().decided_by;
        after.redis.iter().any(|now| {
            let same = before
                .redis
                .iter()
                .find(|redis| redis.server.id.workload == now.server.id.workload);
            let only =
                before.redis.first().filter(|_| before.redis.len() == 1 && after.redis.len() == 1);
            same.or(only).is_some_and(|was| decided_by(old, was) != decided_by(new, now))
        })
    };
    Event::ALL.iter().copied().filter(is_touched).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("\"always\"", "everysec", &[Event::PowerCut])]
    #[case("256Mi", "64Mi", &[Event::MemoryFull])]
    #[case("64mb", "1gb", &[Event::MemoryFull, Event::DiskFull, Event::RestartAtCapacity])]
    #[case("10Gi", "1Gi", &[Event::DiskFull])]
    #[case("failureThreshold: 3", "failureThreshold: 1", &[Event::RestartAtCapacity])]
    #[case("redis:7-alpine", "redis:7", &[])]
    fn a_change_runs_the_events_that_it_decides(
        #[case] from: &str,
        #[case] to: &str,
        #[case] events: &[Event],
    ) {
        let old = include_str!("../../../fixtures/survival/control-single/redis.yaml");
        let [old, new] = [old, &old.replace(from, to)]
            .map(|text| ManifestSet::parse(text, "redis.yaml").expect("a set"));
        assert_eq!(touched(&old, &new), events);
    }
}
