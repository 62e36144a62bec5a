//! The claim cannot hold a full data set and its rewrite.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, capacity::size, result::Limit, wordings::Logged},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "claim-too-small",
    title: "The claim cannot hold a full data set and its rewrite",
    explanation: "Redis writes a new snapshot or append-only file before it deletes the old one. \
                  On a full volume it answers `MISCONF`, or exits with `appendfsync always`.",
    fix: "Make the claim three times as large as `maxmemory`. A StatefulSet's \
          `volumeClaimTemplates` cannot change: resize its claims, delete it with \
          `--cascade=orphan`, and apply it again.",
    predict,
    confirm,
    example: Some(["redis.conf: maxmemory 2gb", "redis.conf: maxmemory 256mb"]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let capacity = context.limit(Limit::Claim)?;
    let (claim, place) = context.redis()?.claim_size(context.facts.set)?;
    let logged = context.observation.logged(Logged::NoSpace);
    let allowed = capacity
        .maxmemory_bytes
        .map(|bytes| format!("; maxmemory is {}", size(bytes)))
        .unwrap_or_default();
    let explanation = context.explain(format!(
        "the claim of {} cannot hold the data set and its rewrite{allowed}",
        size(claim)
    ));
    Some(
        explanation
            .at(place)
            .quote(capacity.reply.as_deref().or(logged))
            .predicted_if(capacity.predicted_for_bytes.is_some()),
    )
}

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let (redis, config) = (facts.redis, &facts.redis.server.config);
    let Some((maxmemory, (claim, place))) =
        redis.maxmemory().flatten().zip(redis.claim_size(facts.set))
    else {
        return Vec::new();
    };
    let is_too_small =
        claim <= maxmemory && (config.is_on("appendonly", false) || !config.saves().is_empty());
    let why = format!(
        "the claim of {} may not hold a full data set and its rewrite: maxmemory is {}",
        size(claim),
        size(maxmemory)
    );
    Vec::from_iter(
        is_too_small
            .then(|| Explanation::new(&redis.server, why).at(place).of_event(Event::DiskFull)),
    )
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (claim, place) = facts.redis.claim_size(facts.set)?;
    let data =
        facts.redis.maxmemory().flatten().or(facts.redis.memory_limit(facts.set)).unwrap_or(claim);
    Some(vec![Edit::Set {
        place,
        is_entry: false,
        keys: Vec::new(),
        value: format!("{}Gi", data.saturating_mul(3).div_ceil(1 << 30)).into(),
    }])
}
