//! Rule: with `appendfsync everysec`, a power cut loses the writes since the last sync.
//!
//! The rule for `appendfsync no` shares the detection in this file.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::result::SymptomKind;
use redis_conformance_verdicts::{finding::Finding, rule_ids};

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::APPENDFSYNC_EVERYSEC,
    title: "A power cut loses the writes since the last sync",
    category: Category::DataRisk,
    explanation: "By default Redis syncs its append-only file once a second. A power cut loses \
                  the writes of up to two seconds.",
    fix: "Set `appendfsync always` if no write may be lost. Each write then waits for the disk.",
    confirm,
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let why = "appendfsync everysec loses the writes since the last sync at a power cut, up to 2 s";
    explain_unsynced_writes(context, "everysec", why)
}

/// Explains writes that a test run made during a power cut, and lost because they were not synced
/// yet. Returns `None` unless `appendfsync` is set to `policy`.
pub(super) fn explain_unsynced_writes(
    context: &SymptomContext<'_>,
    policy: &str,
    why: &str,
) -> Option<Explanation> {
    let shard = context.shard_with_lost_writes()?;
    let lost_only_new_writes = matches!(context.symptom.kind, SymptomKind::LostInFlight { .. });
    if !shard.persistence.append_only || !lost_only_new_writes {
        return None;
    }

    let measurements = context.observation.capacity.as_ref()?;
    let dropped_bytes = measurements.dropped_bytes?;
    let actual_policy = shard.config.get("appendfsync").map_or("everysec", String::as_str);
    if dropped_bytes == 0 || actual_policy != policy {
        return None;
    }

    let place =
        context.place_of_setting("appendfsync").or_else(|| context.place_of_setting("appendonly"));
    let evidence = vec![format!("{dropped_bytes} bytes were not synced")];
    Some(Explanation { evidence, ..context.explain(why).at(place) })
}

fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    facts.set_redis_setting("appendfsync", "always")
}
