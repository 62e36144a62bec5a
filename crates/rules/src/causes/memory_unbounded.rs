//! Rule: nothing limits the memory of Redis.

use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{Edit, Quantity, applications::Use};
use redis_conformance_observation::{
    events::{Event, FilledResource},
    observation::EventObservation,
};
use redis_conformance_verdicts::finding::Finding;

pub(crate) const RULE: CauseRule = CauseRule {
    id: "memory-unbounded",
    title: "Nothing limits the memory of Redis",
    category: Category::CacheNeed,
    explanation: "Without `maxmemory` and a memory limit, Redis grows until its node runs out of \
                  memory and kills it or its neighbours.",
    fix: "Set `maxmemory`, and a memory limit of twice that.",
    predict,
    inspect,
    check,
    bad_and_good_example: Some(["container: {resources: {}}", "redis.conf: maxmemory 1gb"]),
    trial_repair: Some(trial_repair),
    ..CauseRule::FALLBACK
};

const EXAMPLE_SIZE_MIB: u64 = 256;
const NO_LIMIT_MESSAGE: &str =
    "Redis may fill its {node}: it has neither maxmemory nor a memory limit";

/// Warns after a test run that filled the memory, if it found neither limit.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let Some(measurements) = &observation.capacity else { return Vec::new() };
    let has_limit =
        measurements.maxmemory_bytes.is_some() || measurements.memory_limit_bytes.is_some();
    if has_limit || !observation.event_fills(FilledResource::Memory) {
        return Vec::new();
    }
    vec![
        facts
            .blame_setting("maxmemory", facts.words().fill(NO_LIMIT_MESSAGE))
            .predicted()
            .for_event(Event::MemoryFull),
    ]
}

/// Reports the result of `check` for a cache, which grows without end. This way `verify` shows it
/// after a test run too, and not only the command `check`.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    if facts.usage.kind() != Some(Use::Cache) {
        return Vec::new();
    }
    let Some(explanation) = check(facts) else { return Vec::new() };
    vec![explanation.fix("Set `maxmemory` and `maxmemory-policy allkeys-lru`.")]
}

/// Returns edits that follow the advice. The size is the memory request, or else an example.
fn trial_repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let request = facts.field_value("resources/requests/memory");
    let request_mib = request.and_then(|request| Some(Quantity::of(request).ok()?.units() >> 20));
    let size_mib = request_mib.filter(|mib| *mib > 0).unwrap_or(EXAMPLE_SIZE_MIB);

    let mut edits = facts.set_redis_setting("maxmemory", &format!("{size_mib}mb"))?;
    if facts.usage.kind() == Some(Use::Cache) {
        edits.extend(facts.set_redis_setting("maxmemory-policy", "allkeys-lru")?);
    } else {
        let limit = format!("{}Mi", size_mib.saturating_mul(2));
        edits.push(facts.set_in_container("resources/limits/memory", limit)?);
    }
    Some(edits)
}

/// Reports manifests that set no limit of any kind. It is only a hint if the lack of a limit seems
/// deliberate, or if Redis is not expected to fill up.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    // Report nothing if only the running container knows `maxmemory`.
    let maxmemory = facts.redis.maxmemory()?;
    let has_limit = maxmemory.is_some()
        || facts.redis.memory_limit(facts.objects).is_some()
        || !facts.objects.of_kind("LimitRange", &server.id.workload.namespace).is_empty();
    if has_limit {
        return None;
    }

    let is_deliberate =
        server.config.value("maxmemory") == Some("0") && !facts.usage.is_explicit_cache();
    let explanation = facts.blame_setting("maxmemory", facts.words().fill(NO_LIMIT_MESSAGE));
    Some(explanation.only_hint_if(is_deliberate || !is_expected_to_fill(facts)))
}

/// Whether Redis is expected to fill up: a client uses it as a cache, or it has an eviction policy.
pub(super) fn is_expected_to_fill(facts: &ManifestFacts<'_>) -> bool {
    let policy = facts.known_setting_or("maxmemory-policy", "noeviction");
    facts.usage.is_explicit_cache() || policy.is_some_and(|policy| policy != "noeviction")
}
