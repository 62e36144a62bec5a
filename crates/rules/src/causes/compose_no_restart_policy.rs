//! Rule: Docker does not start the Compose service of Redis again after a reboot.

use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{Edit, Object};
use redis_conformance_observation::events::Event;
use redis_conformance_verdicts::{finding::Finding, rule_ids};

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::COMPOSE_NO_RESTART_POLICY,
    title: "The service stays down after a reboot",
    category: Category::CacheNeed,
    explanation: "After a reboot Docker starts only containers with `restart: always` or \
                  `unless-stopped`. The test starts Redis anyway, to check its data.",
    fix: "Set `restart: unless-stopped`.",
    predict,
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Predicts this from the Compose file alone. It is only a hint unless the data must be kept, the
/// user has stated what Redis is used for, or the project is meant to keep running.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let service = facts.objects.get(&server.id.workload).and_then(Object::compose);
    let Some(place) = service.and_then(|it| it.missing_restart_policy.clone()) else {
        return Vec::new();
    };

    let keeps_data = facts.usage.needs_data()
        && facts.is_persistent()
        && server.config.is_on("appendonly", /* default */ false);
    let outage_matters =
        keeps_data || facts.usage.is_stated() || service.is_some_and(|it| it.runs_unattended);

    let why = "Redis would stay down after a reboot of the host: the service has no restart \
               policy that starts it again";
    vec![
        facts
            .blame_redis(why)
            .at(place)
            .for_event(Event::NodeRebooted)
            .only_hint_if(!outage_matters),
    ]
}

/// Adds the key `restart` to the service. If that edit does not fit, changes the existing value.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    const POLICY: &str = "unless-stopped";
    let service = facts.redis_workload()?;

    // A key of the service itself also overrides one that it takes from a YAML anchor.
    let add_key = Edit::Set {
        place: service.place.clone(),
        is_entry: false,
        keys: vec!["restart".into()],
        value: POLICY.into(),
    };
    let change_value = Edit::Set {
        place: service.compose()?.missing_restart_policy.clone()?,
        is_entry: false,
        keys: Vec::new(),
        value: POLICY.into(),
    };
    Some(vec![Edit::FirstOf(vec![add_key, change_value])])
}
