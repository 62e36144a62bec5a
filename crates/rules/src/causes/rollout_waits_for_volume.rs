//! Rule: a rolling update hangs because the old pod holds the volume that the new pod needs.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{FactSource, applications::Use, json::list, roles::Volume};
use redis_conformance_observation::{events::Event, result::SymptomKind, view::ProblemKind};

pub(super) const RULE: CauseRule = CauseRule {
    id: "rollout-waits-for-volume",
    title: "The old pod holds the volume that the new one needs",
    explanation: "A rolling update stops the old pod once the new one is ready. On another node, \
                  the new one cannot attach a ReadWriteOnce volume until then.",
    fix: "Set `strategy.type` to `Recreate`.",
    confirm,
    check,
    // The risk depends on timing or on the scheduler, so a passing rollout does not refute it.
    timing_risk: |facts| Some(check(facts)?.for_event(Event::Rollout)),
    // With this cause, only a run can show whether Redis keeps its data at these events.
    doubtful_events: &[Event::Rollout],
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "kind: Deployment\nredis.conf: maxmemory-policy allkeys-lru",
        "kind: Deployment\nredis.conf: maxmemory-policy allkeys-lru\nclaim: {accessModes: \
         [ReadWriteMany]}",
    ]),
    repair: Some(|facts, _| Some(vec![facts.set_recreate_strategy()?])),
    ..CauseRule::FALLBACK
};

/// Explains a stuck rollout of a Deployment with a `Multi-Attach` error.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let stuck_reason = context.observation.stuck_rollout.as_ref()?;
    if context.symptom.kind != SymptomKind::StuckRollout
        && !context.has_problem(&[ProblemKind::NotReady])
    {
        return None;
    }

    let warning_messages = context.observation.warnings.iter().map(|warning| &warning.message);
    let message =
        warning_messages.chain([stuck_reason]).find(|message| message.contains("Multi-Attach"))?;

    let object = context.facts.workload(context.server())?.object;
    if object.kind() != "Deployment" || object.str_at("/spec/strategy/type") == Some("Recreate") {
        return None;
    }

    let why = "the new pod cannot have the volume before the old one has ended";
    Some(context.explain(why).blame_object(object, "/spec/strategy").quote(message.as_str()))
}

/// Warns if a rollout needs the claim in two pods at once, and the claim is not `ReadWriteMany`.
pub(super) fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let Volume::Claim { name, object: Some(claim) } = &facts.redis.data.volume else { return None };
    let object = facts.redis_workload()?;
    let access_modes = list(&facts.objects.get(claim)?.json, "/spec/accessModes");

    let can_share_claim = access_modes.iter().any(|mode| *mode == "ReadWriteMany");
    let may_stop_old_pod = object
        .at("/spec/strategy/rollingUpdate/maxUnavailable")
        .is_some_and(|limit| limit.as_u64() > Some(0) || *limit == "100%");
    if !starts_new_pod_first(facts) || may_stop_old_pod || can_share_claim {
        return None;
    }

    // If the data matters, `pods-overlap` reports the same rollout.
    let is_cache = facts.usage.kind() == Some(Use::Cache);
    let persists_nothing =
        facts.persistence().is_some_and(|(append_only, snapshots)| !append_only && !snapshots);
    if !is_cache && !persists_nothing {
        return None;
    }

    let why = format!(
        "a rollout may hang: the new pod waits for claim {name}, which the old one holds until \
         the new one is ready"
    );
    let source = FactSource::inferred("the new pod may get another node");
    Some(facts.blame_redis(why).at(object.place_of("/spec/strategy")).with_fact_source(source))
}

/// Whether Redis runs in a Deployment whose rollout starts a new pod before it stops an old one.
pub(super) fn starts_new_pod_first(facts: &ManifestFacts<'_>) -> bool {
    let Some(object) = facts.redis_workload() else { return false };
    if object.kind() != "Deployment" || !object.platform().has_rollouts {
        return false;
    }

    let has_no_surge = object
        .at("/spec/strategy/rollingUpdate/maxSurge")
        .is_some_and(|surge| *surge == 0 || *surge == "0%");
    object.str_at("/spec/strategy/type") != Some("Recreate") && !has_no_surge
}
