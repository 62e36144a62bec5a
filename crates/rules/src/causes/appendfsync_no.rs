//! Rule: Redis does not sync its append-only file, and leaves that to the kernel.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::events::Event;
use redis_conformance_verdicts::{finding::Finding, rule_ids};

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::APPENDFSYNC_NO,
    title: "Redis leaves it to the kernel when writes reach the disk",
    category: Category::DataRisk,
    explanation: "With `appendfsync no`, and during a save with `no-appendfsync-on-rewrite yes`, \
                  Redis does not sync. A power cut loses what the kernel has not written yet, \
                  usually 30 s.",
    fix: "Set `appendfsync everysec`, or `always` if no write may be lost.",
    predict,
    confirm,
    bad_and_good_example: Some(["redis.conf: appendfsync no", "redis.conf: appendfsync everysec"]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains writes that a power cut lost in a test run.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let why = "appendfsync no never syncs, so a power cut loses up to 30 s of writes";
    super::appendfsync_everysec::explain_unsynced_writes(context, "no", why)
}

/// Predicts such a loss from the settings in the manifests alone.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let config = &facts.redis.server.config;
    if !config.is_on("appendonly", /* default */ false) {
        return Vec::new();
    }

    match config.value("appendfsync") {
        Some("no") => {
            let why = "a power cut may lose 30 s of writes: appendfsync is no";
            vec![facts.blame_setting("appendfsync", why).for_event(Event::PowerCut)]
        }
        Some("always") if config.is_on("no-appendfsync-on-rewrite", /* default */ false) => {
            // This names no event that would test it, because no test run cuts the power during a
            // save.
            let why = "a power cut during a save may lose writes in spite of appendfsync always: \
                       no-appendfsync-on-rewrite is on";
            let fix = "Set `no-appendfsync-on-rewrite no`.";
            vec![facts.blame_setting("no-appendfsync-on-rewrite", why).fix(fix)]
        }
        _ => Vec::new(),
    }
}

/// Changes the settings so that Redis syncs every write, also during a save.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    match facts.redis.server.config.value("appendfsync") {
        Some("always") => facts.set_redis_setting("no-appendfsync-on-rewrite", "no"),
        _ => facts.set_redis_setting("appendfsync", "always"),
    }
}
