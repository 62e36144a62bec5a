//! The grace period ends before Redis has saved.

use crate::{
    manifest::Edit,
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation, logs},
    survival::{Event, capacity::size, result::Limit, wordings::Logged},
    verdicts::finding::Finding,
};
use serde_json::Value;

pub(in crate::rules) const RULE: Rule = Rule {
    id: "grace-period-too-short",
    title: "The grace period ends before Redis has saved",
    category: Category::DataRisk,
    explanation: "At SIGTERM Redis waits for its replicas and writes a snapshot. It is killed if \
                  the grace period ends first.",
    fix: "Raise `terminationGracePeriodSeconds`.",
    confirm,
    check,
    doubts: &[Event::ContainerTerminated, Event::Rollout],
    example: Some([
        "redis.conf: |\n  appendonly no\n  maxmemory 8gb",
        "redis.conf: |\n  appendonly no\n  maxmemory 8gb\npod: {terminationGracePeriodSeconds: \
         300}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if context.limit(Limit::GracePeriod).is_some() {
        let explanation = context
            .explain("the grace period may end before Redis has saved a full data set")
            .predicted();
        return Some(advise(context, explanation));
    }
    context.restarted_shard().filter(|shard| !shard.persistence.append_only)?;
    context.observation.faults.iter().find(|fault| fault.outlived_grace)?;
    context.observation.event.filter(|event| event.spec().graceful)?;
    let log = context.old_log().filter(|log| {
        logs::final_save(log).is_none()
            && !log.has(Logged::FinalSaveFailed)
            && !log.has(Logged::Exits)
    })?;
    let line = log.find(Logged::FinalSave).or_else(|| log.find(Logged::Sigterm))?;
    Some(advise(context, context.explain(KILLED).quote(line)))
}

fn advise(context: &Context<'_>, explanation: Explanation) -> Explanation {
    let explanation = explanation.at(context.field("terminationGracePeriodSeconds"));
    if context.facts.is_compose(context.server()) {
        explanation.fix("Raise `stop_grace_period`.")
    } else {
        explanation
    }
}

pub(super) const KILLED: &str =
    "Redis was killed before it could save: SIGTERM did not end it within its grace period";

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let bytes = facts
        .redis
        .maxmemory()
        .flatten()
        .filter(|_| facts.is_persistent() && facts.persistence() == Some((false, true)))?;
    let why = format!(
        "the grace period of {} s may end before Redis has saved {}",
        grace(facts),
        size(bytes)
    );
    (grace(facts) < bytes / SAVED_PER_SECOND)
        .then(|| facts.warn_at("terminationGracePeriodSeconds", why))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let needed = facts.redis.maxmemory().flatten().unwrap_or(0) / SAVED_PER_SECOND;
    Some(vec![facts.set_in_pod(
        "terminationGracePeriodSeconds",
        grace(facts).max(needed).saturating_mul(3).max(60),
    )?])
}

/// Bytes of small keys that a fast core saves.
const SAVED_PER_SECOND: u64 = 100 << 20;

fn grace(facts: &Facts<'_>) -> u64 {
    facts.value("terminationGracePeriodSeconds").and_then(Value::as_u64).unwrap_or(30)
}
