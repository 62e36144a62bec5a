//! Rule: the new Redis pod starts before the old one has stopped, and misses its last writes.

use super::rollout_waits_for_volume;
use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation, logs,
};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::{
    events::{Event, PodReplacement},
    result::SymptomKind,
    view::{HealthView, Member},
    wordings::Logged,
};
use redis_conformance_verdicts::{finding::Finding, rule_ids, survival::Cause};

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::PODS_OVERLAP,
    title: "The new pod starts before the old one has stopped",
    category: Category::DataRisk,
    explanation: "A Deployment starts the new pod while the old one still runs, so the new Redis \
                  misses what the old one writes or saves afterwards. `Recreate` prevents this in \
                  a rollout, but not when a pod is deleted or evicted.",
    fix: "Set `strategy.type` to `Recreate`. A StatefulSet also covers deleted pods.",
    confirm,
    check,
    // The risk depends on timing or on the scheduler, so a passing rollout does not refute it.
    timing_risk: |facts| Some(check(facts)?.for_event(Event::Rollout)),
    // With this cause, only a run can show whether Redis keeps its data at these events.
    doubtful_events: &[Event::Rollout],
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "kind: Deployment",
        "kind: Deployment\nspec: {strategy: {type: Recreate}}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains lost writes of a Redis that no replica can replace, if its old and its new pod
/// overlapped.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let shard = context.shard_with_lost_writes()?;
    let old_master = context.affected_member()?;
    let event = context.observation.event?;
    let before = &context.observation.before.view;
    let has_replicas = before.replicas().next().is_some();
    if has_replicas && context.observation.can_promote() {
        return None;
    }

    let save_line = context.log_before_event().and_then(logs::final_save);
    let start_line = context.log_after_event().and_then(|log| log.find(Logged::Initialized));
    // With replicas, a new pod may be one of them. Then only the logs show an overlap.
    let ran_together = !has_replicas
        && context.views_since_event().any(|view| has_old_and_new_pod(view, before, old_master));
    let started_before_save = match (start_line, save_line) {
        (Some(start_line), Some(save_line)) => logs::in_order(start_line, save_line),
        _ => ran_together && event.spec().graceful,
    };

    let overlapped = ran_together || started_before_save;
    // `LostInFlight` means that only writes made during the event are missing.
    let (why, strategy_hint) = match context.symptom.kind {
        SymptomKind::LostInFlight { two_masters, .. }
            if overlapped || (two_masters && !has_replicas) =>
        {
            ("the new pod starts while the old one still takes writes", "")
        }
        SymptomKind::Lost { .. } if started_before_save && !shard.persistence.append_only => {
            ("the new pod starts before the old one has saved", ": set strategy.type to Recreate")
        }
        _ => return None,
    };

    let evidence = [start_line, save_line].into_iter().flatten().map(str::to_owned).collect();
    let explanation = Explanation { evidence, ..context.explain(why) };
    add_advice(context, event, explanation, strategy_hint)
}

/// Whether the old master answers in this view, and so does a Redis in a pod that is new.
fn has_old_and_new_pod(view: &HealthView, before: &HealthView, old_master: &Member) -> bool {
    let has_old_pod = view.redis().any(|(member, _)| member.uid == old_master.uid);
    let has_new_pod = view.redis().any(|(member, _)| is_new_pod(member, before));
    has_old_pod && has_new_pod
}

fn is_new_pod(member: &Member, before: &HealthView) -> bool {
    before.members.iter().all(|old| old.uid != member.uid)
}

/// Adds the advice that fits the way in which the event replaced the pod. If the Deployment's
/// strategy is to blame, `strategy_hint` is appended to the report's `causes` entry.
fn add_advice(
    context: &SymptomContext<'_>,
    event: Event,
    explanation: Explanation,
    strategy_hint: &str,
) -> Option<Explanation> {
    let object = context.facts.workload(context.server())?.object;
    let replacement = event.traits().replacement;

    let is_rollout = replacement == Some(PodReplacement::ByStrategy) || event.changes_manifests();
    let has_rolling_strategy =
        object.kind() == "Deployment" && object.str_at("/spec/strategy/type") != Some("Recreate");
    if is_rollout && has_rolling_strategy {
        let place = object.place_of("/spec/strategy");
        let text = format!("{}{strategy_hint}", explanation.why);
        let cause = Cause { text, place: Some(place.clone()) };
        return Some(Explanation { reported_cause: Some(cause), ..explanation.at(place) });
    }

    if replacement == Some(PodReplacement::Forced) || object.kind() == "StatefulSet" {
        return Some(explanation.fix("Do not force-delete a pod while its Redis still runs."));
    }

    let fix = "Use a StatefulSet with the same claim: it waits until the old pod is gone.";
    Some(explanation.blame_object(object, "/kind").fix(fix).fix_endangers_data())
}

/// Warns if a rollout would run two Redis on one volume, or behind one Service.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    // If the rollout would hang on its volume, the other rule reports that.
    if !rollout_waits_for_volume::starts_new_pod_first(facts)
        || rollout_waits_for_volume::check(facts).is_some()
    {
        return None;
    }

    let strategy_place = facts.redis_workload().map(|object| object.place_of("/spec/strategy"));
    if facts.is_persistent() {
        let why = "a rollout would start the new pod on the volume of the old one, which still \
                   writes";
        return Some(facts.blame_redis(why).at(strategy_place));
    }

    let is_single_redis = facts.pod_count() == 1 && !facts.redis.replicates;
    if !is_single_redis {
        return None;
    }

    let service = facts.redis.server.services.first()?;
    let why = format!(
        "a rollout would put two Redis behind Service {}: clients of one miss the keys and \
         messages of the other",
        service.key.name
    );
    let is_hint = true;
    Some(facts.blame_redis(why).at(strategy_place).only_hint_if(is_hint))
}

/// Sets the Deployment's strategy to `Recreate`.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    Some(vec![facts.set_recreate_strategy()?])
}
