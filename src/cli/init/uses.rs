//! Writes the key `uses` of the config file, which states each Redis as a cache, a queue or a
//! store.

use super::DiscoveredRedis;
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::inventory::CandidateKind;
use redis_conformance_plan::config_file::Use;
use std::{collections::BTreeMap, fmt::Write as _};

/// Returns the key with its lines. A name whose use is unclear gets a comment instead.
pub(super) fn yaml(discovered: &[DiscoveredRedis<'_>], redactor: &Redactor) -> String {
    let mut by_name: BTreeMap<&str, Vec<&DiscoveredRedis<'_>>> = BTreeMap::new();
    for redis in discovered {
        by_name.entry(&redis.workload.name).or_default().push(redis);
    }

    let mut text = "# What each Redis is used for: cache, queue or store.\nuses:\n".to_owned();
    for (name, namesakes) in by_name {
        let lines = lines_by_key(&namesakes, redactor);
        if lines.is_empty() {
            let reason = if namesakes.iter().any(|redis| redis.usage.purpose.is_some()) {
                "several Redis have this name, and their uses differ"
            } else {
                "nothing shows its use"
            };
            let _ = writeln!(text, "  # {name}: store # {reason}");
        }
        text.extend(lines.into_values());
    }
    text
}

/// Returns the lines for several Redis of one name.
fn lines_by_key(
    namesakes: &[&DiscoveredRedis<'_>],
    redactor: &Redactor,
) -> BTreeMap<String, String> {
    let mut lines = BTreeMap::new();
    for redis in namesakes {
        let Some(purpose) = &redis.usage.purpose else { continue };
        let Some(key) = key_for(redis, namesakes) else { continue };

        let evidence = redactor.text(&purpose.evidence).replace(char::is_control, " ");
        let line = format!("  {key}: {} # {evidence}\n", purpose.kind);
        lines.entry(key).or_insert(line);
    }
    lines
}

/// Returns the shortest key that names `redis` and no Redis of another use. Failing that, it may
/// also name those that `redis` outweighs.
fn key_for(redis: &DiscoveredRedis<'_>, namesakes: &[&DiscoveredRedis<'_>]) -> Option<String> {
    let others: Vec<_> =
        namesakes.iter().filter(|other| other.usage.kind() != redis.usage.kind()).collect();
    let is_named = |other: &DiscoveredRedis<'_>, key: &String| keys(other).contains(key);

    let exact =
        keys(redis).into_iter().find(|key| !others.iter().any(|other| is_named(other, key)));
    exact.or_else(|| {
        keys(redis)
            .into_iter()
            .find(|key| others.iter().all(|other| !is_named(other, key) || outweighs(redis, other)))
    })
}

/// Returns each key that names the Redis.
fn keys(redis: &DiscoveredRedis<'_>) -> [String; 3] {
    let workload = &redis.workload;
    [
        workload.name.clone(),
        format!("{}/{}", workload.namespace, workload.name),
        format!("{}/{}", workload.kind, workload.name),
    ]
}

/// Whether the use of `redis` may be stated for `other` too. That of a cache never may, because it
/// hides lost data.
fn outweighs(redis: &DiscoveredRedis<'_>, other: &DiscoveredRedis<'_>) -> bool {
    let is_compose =
        |redis: &DiscoveredRedis<'_>| redis.deployment.candidate.kind == CandidateKind::Compose;
    if redis.usage.kind() == Some(Use::Cache) {
        return false;
    }
    if is_compose(redis) == is_compose(other) {
        return other.usage.purpose.is_none();
    }
    is_compose(other)
}
