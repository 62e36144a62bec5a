//! Chooses the optional events that a change gives reason to run.
//!
//! Events such as `memory-full` normally run only when the user names them. `gate` also runs such
//! an event if the change alters a setting that decides its outcome, for example the memory limit.

use super::set::ComparedSet;
use redis_conformance_manifest::{ManifestSet, ObjectIndex, Roles, roles::Redis};
use redis_conformance_survival::run::full_data_size;
use redis_conformance_verdicts::survival::Event;

impl ComparedSet {
    /// Returns the optional events for which the change alters a deciding setting.
    pub(super) fn affected_optional_events(&self) -> Vec<Event> {
        let [Some(old), Some(new)] = &self.states else { return Vec::new() };
        events_with_changed_settings(&old.needed_objects, &new.needed_objects)
    }

    /// Returns the size of a full data set after the change, if the base has no bound from which a
    /// run could take one. The base is filled as far, so that both versions run the same events.
    pub(super) fn data_size_for_base(&self) -> Option<u64> {
        let [Some(old), Some(new)] = &self.states else { return None };
        let has_stated_size = old.rendered.subject.config.data_size.is_some();
        if has_stated_size || largest_data_size(&old.needed_objects).is_some() {
            return None;
        }
        largest_data_size(&new.needed_objects)
    }
}

fn largest_data_size(set: &ManifestSet) -> Option<u64> {
    let index = ObjectIndex::new(set);
    let size_of = |redis: &Redis| {
        full_data_size(None, redis.memory_limit(&index), redis.maxmemory().flatten())
    };
    Roles::of(set).redis.iter().filter_map(size_of).max()
}

fn events_with_changed_settings(old: &ManifestSet, new: &ManifestSet) -> Vec<Event> {
    let old_roles = Roles::of(old);
    let new_roles = Roles::of(new);

    let mut events = Vec::new();
    for event in Event::ALL.iter().copied() {
        let deciding_settings = event.traits().deciding_settings;
        for new_redis in &new_roles.redis {
            if let Some(old_redis) = predecessor(new_redis, &old_roles, &new_roles)
                && deciding_settings(old, old_redis) != deciding_settings(new, new_redis)
            {
                events.push(event);
                break;
            }
        }
    }
    events
}

/// Returns the Redis of the base that becomes `redis`: the one in the same workload, or the only
/// one if both versions have just one.
fn predecessor<'r>(redis: &Redis, old_roles: &'r Roles, new_roles: &Roles) -> Option<&'r Redis> {
    if old_roles.redis.len() == 1 && new_roles.redis.len() == 1 {
        return old_roles.redis.first();
    }
    old_roles.redis.iter().find(|old| old.server.id.workload == redis.server.id.workload)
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
        let old = include_str!("../../../../fixtures/survival/control-single/redis.yaml");
        let [old, new] = [old, &old.replace(from, to)]
            .map(|text| ManifestSet::parse(text, "redis.yaml").expect("a set"));
        assert_eq!(events_with_changed_settings(&old, &new), events);
    }
}
