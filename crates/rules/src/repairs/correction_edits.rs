//! Applies the corrections of a failed step to objects in memory, so that the advice to make them
//! can be checked before it is shown.
//!
//! A *correction* is a value that a step of a feature file expected for a setting or a field, and
//! did not find. A [`Finding`] carries the corrections in its fix. `facts` describes a set from the
//! view of the Redis under test.

use super::concerned_redis;
use crate::ManifestFacts;
use redis_conformance_manifest::{
    Edit, ManifestSet, ObjectIndex, Roles, pointer, roles, roles::Server,
};
use redis_conformance_verdicts::finding::{Correction, Finding};

/// The options of Sentinel whose line names a master.
pub(super) const PER_MASTER_OPTIONS: [&str; 4] =
    ["quorum", "down-after-milliseconds", "failover-timeout", "parallel-syncs"];

/// Whether `name` is an option of Sentinel that advice can set.
pub fn is_sentinel_option(name: &str) -> bool {
    PER_MASTER_OPTIONS.contains(&name)
        || ["resolve-hostnames", "announce-hostnames"].contains(&name)
}

/// Returns the server to which this setting belongs: the first Sentinel, or the Redis under test.
pub(super) fn server_with_setting<'a>(facts: &ManifestFacts<'a>, name: &str) -> Option<&'a Server> {
    if is_sentinel_option(name) {
        facts.sentinels().into_iter().next().map(|sentinel| &sentinel.server)
    } else {
        Some(&facts.redis.server)
    }
}

/// Applies all corrections of the finding to a set. The set must come from
/// [`with_field_addresses`](redis_conformance_manifest::with_field_addresses), which prepares it for edits in
/// memory.
///
/// Returns the edits of the settings, and the corrected set. `None` if the corrected set still
/// lacks one of the values.
pub(super) fn apply(
    mut set: ManifestSet,
    facts: &ManifestFacts<'_>,
    finding: &Finding,
) -> Option<(Vec<Edit>, ManifestSet)> {
    let mut edits = Vec::new();
    for correction in &finding.fix.as_ref()?.corrections {
        match correction {
            Correction::Setting { name, value } => {
                let new_edits =
                    with_facts_of(&set, facts, finding, |facts| setting_edits(facts, name, value));
                edits.extend(new_edits?);
            }
            Correction::Field { object: key, pointer, value } => {
                let object = set.objects.iter_mut().find(|object| object.key() == *key)?;
                match value {
                    Some(value) => _ = pointer::set(&mut object.json, pointer, value.clone()),
                    None => _ = pointer::remove(&mut object.json, pointer),
                }
            }
        }
    }

    let after = set.edited(&edits)?;
    has_all_corrections(&after, facts, finding).then_some((edits, after))
}

/// Whether the set has each value that the corrections of the finding ask for.
pub(super) fn has_all_corrections(
    set: &ManifestSet,
    facts: &ManifestFacts<'_>,
    finding: &Finding,
) -> bool {
    let mut corrections = finding.fix.iter().flat_map(|fix| &fix.corrections);
    let has_each = with_facts_of(set, facts, finding, |facts| {
        Some(corrections.all(|correction| is_in_manifests(facts, correction)))
    });
    has_each == Some(true)
}

/// Calls `query` with the facts about the finding's Redis as it is in `set`. The given `facts` are
/// about the original set, and only supply the root folder and the usage. `None` if `set` has no
/// such Redis, or `query` returns `None`.
fn with_facts_of<T>(
    set: &ManifestSet,
    facts: &ManifestFacts<'_>,
    finding: &Finding,
    query: impl FnOnce(&ManifestFacts<'_>) -> Option<T>,
) -> Option<T> {
    let index = ObjectIndex::with_root(set, facts.objects.root);
    let roles = Roles::from_index(&index);
    let redis = concerned_redis(&roles, finding).next()?;
    query(&ManifestFacts::new(&index, &roles, redis, facts.usage))
}

/// Whether the manifests have the value that the correction asks for.
pub(super) fn is_in_manifests(facts: &ManifestFacts<'_>, correction: &Correction) -> bool {
    match correction {
        Correction::Setting { name, value } => {
            written_value(facts, name).is_some_and(|written| is_same_value(&written, value))
        }
        Correction::Field { object: key, pointer, value } => {
            facts.objects.get(key).is_some_and(|object| object.at(pointer) == value.as_ref())
        }
    }
}

/// Whether two values are the same text, or the same size in different units.
fn is_same_value(left: &str, right: &str) -> bool {
    left == right || roles::bytes(left).is_some_and(|size| roles::bytes(right) == Some(size))
}

/// Returns the value that the manifests give a setting of Redis or Sentinel.
fn written_value(facts: &ManifestFacts<'_>, name: &str) -> Option<String> {
    let config = &server_with_setting(facts, name)?.config;
    if is_sentinel_option(name) {
        config.sentinel_option(name)?.values.last().cloned()
    } else if name == "save" {
        let save_points: Vec<String> = config
            .saves()
            .iter()
            .map(|(seconds, changes)| format!("{seconds} {changes}"))
            .collect();
        Some(save_points.join(" "))
    } else {
        Some(config.setting(name)?.values.join(" "))
    }
}

/// Returns the edits that give a setting this value. An option of Sentinel is only changed and
/// never added, so the manifests must have its line already.
fn setting_edits(facts: &ManifestFacts<'_>, name: &str, value: &str) -> Option<Vec<Edit>> {
    let config = &server_with_setting(facts, name)?.config;
    if is_sentinel_option(name) {
        let line = config.sentinel_option(name)?;
        // The value is the last word. The word before it makes the replaced text more specific.
        let [.., previous_word, old_value] = &line.values[..] else { return None };
        let from = format!("{previous_word} {old_value}");
        let to = format!("{previous_word} {value}");
        return Some(vec![Edit::replace(&line.place, "", &from, to)]);
    }

    match config.setting(name) {
        // A value of several words, such as that of `save`, is replaced as a whole.
        Some(line) if line.values.len() > 1 => {
            Some(vec![Edit::replace(&line.place, name, &line.values.join(" "), value)])
        }
        _ => facts.set_redis_setting(name, value),
    }
}
