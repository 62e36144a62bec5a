//! Chooses the events on request that a change gives reason to run.

use super::set::Set;
use crate::{
    manifest::{Index, ManifestSet, Roles, roles::Redis},
    verdict::survival::Event,
};
use serde_json::{Value, json};

/// What decides an event for one Redis.
fn deciding(event: Event, set: &ManifestSet, redis: &Redis) -> Value {
    let (id, config) = (&redis.server.id, &redis.server.config);
    let settings = |names: &[&str]| json!(names.iter().map(|name| config.setting(name).map(|setting| &setting.values)).collect::<Vec<_>>());
    let field = |pointer: String| set.get(&id.workload).and_then(|workload| workload.at(&pointer));
    let of_container = |name: &str| field(format!("{}/{name}", id.pointer));
    match event {
        Event::PowerCut => settings(&["appendfsync", "no-appendfsync-on-rewrite", "aof-load-truncated"]),
        // Without `maxmemory` the result is known at any limit, and a rule predicts it.
        Event::MemoryFull if redis.maxmemory() == Some(None) => Value::Null,
        Event::MemoryFull => json!([settings(&["maxmemory", "maxmemory-policy"]), redis.memory_limit(&Index::of(set))]),
        Event::DiskFull => {
            let names = ["maxmemory", "auto-aof-rewrite-percentage", "auto-aof-rewrite-min-size", "stop-writes-on-bgsave-error"];
            json!([settings(&names), redis.claim_size(&Index::of(set)).map(|(bytes, _)| bytes)])
        }
        Event::RestartAtCapacity => {
            let grace = id.pointer.rsplit_once("/containers/").and_then(|(pod, _)| field(format!("{pod}/terminationGracePeriodSeconds")));
            let probes = ["startupProbe", "livenessProbe", "readinessProbe"].map(of_container);
            json!([settings(&["maxmemory"]), probes, grace])
        }
        _ => Value::Null,
    }
}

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
        after.redis.iter().any(|now| {
            let same = before.redis.iter().find(|redis| redis.server.id.workload == now.server.id.workload);
            let only = before.redis.first().filter(|_| before.redis.len() == 1 && after.redis.len() == 1);
            same.or(only).is_some_and(|was| deciding(*event, old, was) != deciding(*event, new, now))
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
    fn a_change_runs_the_events_that_it_decides(#[case] from: &str, #[case] to: &str, #[case] events: &[Event]) {
        let old = include_str!("../../fixtures/survival/control-single/redis.yaml");
        let [old, new] = [old, &old.replace(from, to)].map(|text| ManifestSet::parse(text, "redis.yaml").expect("a set"));
        assert_eq!(touched(&old, &new), events);
    }
}
