//! A power cut loses the writes since the last sync.

use crate::{
    manifest::Edit,
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
    verdicts::{finding::Finding, rule_ids},
};

pub(super) const RULE: Rule = Rule {
    id: rule_ids::APPENDFSYNC_EVERYSEC,
    title: "A power cut loses the writes since the last sync",
    category: Category::DataRisk,
    explanation: "By default Redis syncs its append-only file once a second. A power cut loses \
                  the writes of up to two seconds.",
    fix: "Set `appendfsync always` if no write may be lost. Each write then waits for the disk.",
    confirm,
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    unsynced(
        context,
        "everysec",
        "appendfsync everysec loses the writes since the last sync at a power cut, up to 2 s",
    )
}

/// Explains a loss at a power cut that this policy accounts for.
pub(super) fn unsynced(context: &Context<'_>, policy: &str, why: &str) -> Option<Explanation> {
    let shard = context.shard().filter(|shard| {
        shard.persistence.append_only
            && matches!(context.symptom.kind, SymptomKind::LostInFlight { .. })
    })?;
    let dropped =
        context.observation.capacity.as_ref()?.dropped_bytes.filter(|bytes| *bytes > 0)?;
    if shard.config.get("appendfsync").map_or("everysec", String::as_str) != policy {
        return None;
    }
    let place = context.setting("appendfsync").or_else(|| context.setting("appendonly"));
    Some(Explanation {
        evidence: vec![format!("{dropped} bytes were not synced")],
        ..context.explain(why).at(place)
    })
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    facts.configure("appendfsync", "always")
}
