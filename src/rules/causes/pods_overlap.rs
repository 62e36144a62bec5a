//! The new pod runs before the old one has stopped.

use super::rollout_waits_for_volume;
use crate::{
    manifest::Edit,
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation, logs},
    survival::{Event, events::Replacement, result::SymptomKind, wordings::Logged},
    verdicts::{finding::Finding, rule_ids, survival::Cause},
};

pub(super) const RULE: Rule = Rule {
    id: rule_ids::PODS_OVERLAP,
    title: "The new pod starts before the old one has stopped",
    category: Category::DataRisk,
    explanation: "A Deployment starts the new pod while the old one still runs, so the new Redis \
                  misses what the old one writes or saves afterwards. `Recreate` prevents this in \
                  a rollout, but not when a pod is deleted or evicted.",
    fix: "Set `strategy.type` to `Recreate`. A StatefulSet also covers deleted pods.",
    confirm,
    check,
    race: |facts| Some(check(facts)?.of_event(Event::Rollout)),
    doubts: &[Event::Rollout],
    example: Some(["kind: Deployment", "kind: Deployment\nspec: {strategy: {type: Recreate}}"]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (shard, old, event) = (context.shard()?, context.member()?, context.observation.event?);
    let before = &context.observation.before.view;
    if before.replicas().next().is_some() {
        return None;
    }
    let saved = context.old_log().and_then(logs::final_save);
    let started = context.new_log().and_then(|log| log.find(Logged::Initialized));
    let both_ran = context.later_views().any(|view| {
        view.redis().any(|(member, _)| member.uid == old.uid)
            && view
                .redis()
                .any(|(member, _)| before.members.iter().all(|known| known.uid != member.uid))
    });
    let early = started.zip(saved).map_or(both_ran && event.spec().graceful, |(started, saved)| {
        logs::in_order(started, saved)
    });
    let (why, hint) = match context.symptom.kind {
        SymptomKind::LostInFlight { two_masters, .. } if two_masters || both_ran || early => {
            ("the new pod starts while the old one still takes writes", "")
        }
        SymptomKind::Lost { .. } if early && !shard.persistence.append_only => {
            ("the new pod starts before the old one has saved", ": set strategy.type to Recreate")
        }
        _ => return None,
    };
    let object = context.facts.workload(context.server())?.object;
    let explanation = Explanation {
        evidence: started.into_iter().chain(saved).map(str::to_owned).collect(),
        ..context.explain(why)
    };
    let replacement = event.traits().replacement;
    Some(
        if (replacement == Some(Replacement::ByStrategy) || event.changes_manifests())
            && object.kind() == "Deployment"
            && object.str_at("/spec/strategy/type") != Some("Recreate")
        {
            let place = object.place_of("/spec/strategy");
            Explanation {
                released: Some(Cause { text: format!("{why}{hint}"), place: Some(place.clone()) }),
                ..explanation.at(place)
            }
        } else if replacement == Some(Replacement::Forced) || object.kind() == "StatefulSet" {
            explanation.fix("Do not force-delete a pod while its Redis still runs.")
        } else {
            explanation
                .about(object, "/kind")
                .fix("Use a StatefulSet with the same claim: it waits until the old pod is gone.")
                .endangers_data()
        },
    )
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let place = || Some(facts.object()?.place_of("/spec/strategy"));
    if !rollout_waits_for_volume::starts_new_pod_first(facts)
        || rollout_waits_for_volume::check(facts).is_some()
    {
        return None;
    }
    if facts.is_persistent() {
        return Some(
            facts
                .warn(
                    "a rollout would start the new pod on the volume of the old one, which still \
                     writes",
                )
                .at(place()),
        );
    }
    let service = facts
        .redis
        .server
        .services
        .first()
        .filter(|_| facts.pods() == 1 && !facts.redis.replicates)?;
    let why = format!(
        "a rollout would put two Redis behind Service {}: clients of one miss the keys and \
         messages of the other",
        service.key.name
    );
    Some(facts.warn(why).at(place()).hint_if(true))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    Some(vec![facts.recreate()?])
}
