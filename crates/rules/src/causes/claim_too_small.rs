//! Rule: the PersistentVolumeClaim cannot hold a full data set and its rewrite.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::{
    capacity::format_size, events::Event, result::CapacityLimit, wordings::Logged,
};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "claim-too-small",
    title: "The {claim} cannot hold a full data set and its rewrite",
    explanation: "Redis writes a new snapshot or append-only file before it deletes the old one. \
                  On a full volume it answers `MISCONF`, or exits with `appendfsync always`.",
    fix: "Make the claim three times as large as `maxmemory`. A StatefulSet's \
          `volumeClaimTemplates` cannot change: resize its claims, delete it with \
          `--cascade=orphan`, and apply it again.",
    predict,
    confirm,
    bad_and_good_example: Some(["redis.conf: maxmemory 2gb", "redis.conf: maxmemory 256mb"]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

const GIBIBYTE: u64 = 1 << 30;

/// Explains a test run whose measurements show that the claim is too small.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let measurements = context.capacity_at_limit(CapacityLimit::Claim)?;
    let (claim_bytes, place) = context.redis()?.claim_size(context.facts.objects)?;
    let log_line = context.observation.logged(Logged::NoSpace);

    let maxmemory_note = match measurements.maxmemory_bytes {
        Some(bytes) => format!("; maxmemory is {}", format_size(bytes)),
        None => String::new(),
    };
    let why = format!(
        "the {} of {} cannot hold the data set and its rewrite{maxmemory_note}",
        context.facts.words().claim,
        format_size(claim_bytes)
    );
    let error = measurements.reply.as_deref().or(log_line);
    // If the run could only write a sample, its result is scaled up to the full data set.
    let is_predicted = measurements.predicted_for_bytes.is_some();
    Some(context.explain(why).at(place).quote(error).predicted_if(is_predicted))
}

/// Predicts a full volume from the manifests alone, if the claim is no larger than `maxmemory`.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let redis = facts.redis;
    let Some(maxmemory) = redis.maxmemory().flatten() else { return Vec::new() };
    let Some((claim_bytes, place)) = redis.claim_size(facts.objects) else { return Vec::new() };

    let config = &redis.server.config;
    let writes_files =
        config.is_on("appendonly", /* default */ false) || !config.saves().is_empty();
    if claim_bytes > maxmemory || !writes_files {
        return Vec::new();
    }

    let why = format!(
        "the {} of {} may not hold a full data set and its rewrite: maxmemory is {}",
        facts.words().claim,
        format_size(claim_bytes),
        format_size(maxmemory)
    );
    vec![Explanation::new(&redis.server, why).at(place).for_event(Event::DiskFull)]
}

/// Makes the claim three times as large as the largest data set.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (claim_bytes, place) = facts.redis.claim_size(facts.objects)?;
    let maxmemory = facts.redis.maxmemory().flatten();
    let data_bytes = maxmemory.or(facts.redis.memory_limit(facts.objects)).unwrap_or(claim_bytes);

    let gibibytes = data_bytes.saturating_mul(3).div_ceil(GIBIBYTE);
    let value = format!("{gibibytes}Gi").into();
    Some(vec![Edit::Set { place, is_entry: false, keys: Vec::new(), value }])
}
