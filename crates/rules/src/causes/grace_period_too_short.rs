//! Rule: the termination grace period ends before Redis has saved.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation, logs,
};
use redis_conformance_manifest::{Edit, Object};
use redis_conformance_observation::{
    capacity::format_size, events::Event, result::CapacityLimit, wordings::Logged,
};
use redis_conformance_verdicts::finding::Finding;
use serde_json::Value;

pub(crate) const RULE: CauseRule = CauseRule {
    id: "grace-period-too-short",
    title: "The grace period ends before Redis has saved",
    category: Category::DataRisk,
    explanation: "At SIGTERM Redis waits for its replicas and writes a snapshot. It is killed if \
                  the grace period ends first.",
    fix: "Raise `terminationGracePeriodSeconds`.",
    confirm,
    check,
    doubtful_events: &[Event::ContainerTerminated, Event::Rollout],
    bad_and_good_example: Some([
        "redis.conf: |\n  appendonly no\n  maxmemory 8gb",
        "redis.conf: |\n  appendonly no\n  maxmemory 8gb\npod: {terminationGracePeriodSeconds: \
         300}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// The cause that is reported when Redis is killed before its final save.
pub(super) const KILLED_BEFORE_SAVE: &str =
    "Redis was killed before it could save: SIGTERM did not end it within its grace period";

/// The speed at which a fast CPU core saves a data set of small keys: 100 MiB per second.
const SAVED_BYTES_PER_SECOND: u64 = 100 << 20;

/// Kubernetes' default for `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_SECONDS: u64 = 30;

/// The shortest grace period that a repair sets.
const MIN_REPAIRED_GRACE_SECONDS: u64 = 60;

/// Explains a test run that measured too slow a save, or that lost writes because Redis was killed
/// during a graceful stop.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if context.capacity_at_limit(CapacityLimit::GracePeriod).is_some() {
        let why = "the grace period may end before Redis has saved a full data set";
        return Some(point_at_grace_period(context, context.explain(why).predicted()));
    }

    let needs_final_save = !context.shard_with_loss_at_restart()?.persistence.append_only;
    let was_killed = context.observation.faults.iter().any(|fault| fault.outlived_grace);
    let is_graceful_stop = context.observation.event?.spec().graceful;
    if !(needs_final_save && was_killed && is_graceful_stop) {
        return None;
    }

    let log = context.log_before_event()?;
    // If the save ended, with or without success, or Redis exited, then it did not lack time.
    let has_finished = logs::final_save(log).is_some()
        || log.has(Logged::FinalSaveFailed)
        || log.has(Logged::Exits);
    if has_finished {
        return None;
    }

    let line = log.find(Logged::FinalSave).or_else(|| log.find(Logged::Sigterm))?;
    Some(point_at_grace_period(context, context.explain(KILLED_BEFORE_SAVE).quote(line)))
}

/// Points the explanation at the line of the grace period. For Compose, it also adds a fix with the
/// name that the field has there.
fn point_at_grace_period(context: &SymptomContext<'_>, explanation: Explanation) -> Explanation {
    let explanation = explanation.at(context.place_of_field("terminationGracePeriodSeconds"));
    if context.facts.redis_workload().is_some_and(Object::is_of_compose) {
        explanation.fix("Raise `stop_grace_period`.")
    } else {
        explanation
    }
}

/// Predicts from the manifests alone that a full data set takes too long to save.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let maxmemory = facts.redis.maxmemory().flatten()?;
    let (append_only, saves_snapshots) = facts.persistence()?;
    let needs_final_save = facts.is_persistent() && saves_snapshots && !append_only;
    let grace = grace_seconds(facts);
    let save_seconds = maxmemory / SAVED_BYTES_PER_SECOND;
    if !needs_final_save || grace >= save_seconds {
        return None;
    }

    let why = format!(
        "the grace period of {grace} s may end before Redis has saved {}",
        format_size(maxmemory)
    );
    Some(facts.blame_field("terminationGracePeriodSeconds", why))
}

/// Sets the grace period to three times its old value, or three times the estimated time of a full
/// save if that is longer.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let save_seconds = facts.redis.maxmemory().flatten().unwrap_or(0) / SAVED_BYTES_PER_SECOND;
    let tripled = grace_seconds(facts).max(save_seconds).saturating_mul(3);
    let new_grace = tripled.max(MIN_REPAIRED_GRACE_SECONDS);
    Some(vec![facts.set_in_pod("terminationGracePeriodSeconds", new_grace)?])
}

fn grace_seconds(facts: &ManifestFacts<'_>) -> u64 {
    let written = facts.field_value("terminationGracePeriodSeconds").and_then(Value::as_u64);
    written.unwrap_or(DEFAULT_GRACE_SECONDS)
}
