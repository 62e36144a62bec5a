//! Rule: the liveness probe restarts Redis while its volume is full.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::result::CapacityLimit;
use redis_conformance_verdicts::finding::Finding;
use serde_json::json;

pub(super) const RULE: CauseRule = CauseRule {
    id: "probe-kills-on-full-volume",
    title: "The liveness probe restarts a Redis that cannot write its files",
    explanation: "On a full volume Redis answers `PING` with `MISCONF` and keeps its data in \
                  memory. A restart frees no space, and loses what Redis could not write.",
    fix: "Let the liveness probe accept any answer: `redis-cli ping` without `-e` or `grep`, or a \
          `tcpSocket`.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "container: {livenessProbe: {exec: {command: [sh, -c, 'redis-cli ping | grep PONG']}}}",
        "container: {livenessProbe: {exec: {command: [redis-cli, ping]}}}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains a restart or lost writes, if the liveness probe failed on the full volume.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    // `capacity` holds the measurements of an event that filled Redis or its volume.
    let capacity = context.observation.capacity.as_ref()?;
    if !context.observation.ended_on_full_volume() {
        return None;
    }

    let probe_failed = capacity.probe("liveness")?.passes == Some(false);
    let restarted_or_lost_writes = context.capacity_at_limit(CapacityLimit::Liveness).is_some()
        || context.shard_with_lost_writes().is_some();
    if !probe_failed || !restarted_or_lost_writes {
        return None;
    }

    let why = "the liveness probe restarts Redis while its volume is full";
    Some(
        context
            .explain(why)
            .at(context.place_of_field("livenessProbe"))
            .quote(capacity.reply.as_deref()),
    )
}

/// Warns if the liveness probe of a persistent Redis accepts only `PONG`.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.is_persistent() || !facts.needs_pong("livenessProbe")? {
        return None;
    }

    let commands = facts.probe_commands("livenessProbe");
    if commands.iter().any(|command| command.contains_words("MISCONF")) {
        return None;
    }

    let why =
        "the liveness probe would restart Redis while its volume is full: it accepts only PONG";
    Some(facts.blame_field("livenessProbe", why))
}

/// Replaces the probe's command with a `ping` that accepts any answer.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let exec = json!({"command": ["redis-cli", "ping"]});
    Some(vec![facts.set_in_container("livenessProbe/exec", exec)?])
}
