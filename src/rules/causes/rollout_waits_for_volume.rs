//! The old pod holds the volume that the new one needs.

use crate::{
    manifest::{Source, applications::Use, json::list, roles::Volume},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, result::SymptomKind, view::ProblemKind},
};

pub(super) const RULE: Rule = Rule {
    id: "rollout-waits-for-volume",
    title: "The old pod holds the volume that the new one needs",
    explanation: "A rolling update stops the old pod once the new one is ready. On another node, \
                  the new one cannot attach a ReadWriteOnce volume until then.",
    fix: "Set `strategy.type` to `Recreate`.",
    confirm,
    check,
    race: |facts| Some(check(facts)?.of_event(Event::Rollout)),
    doubts: &[Event::Rollout],
    example: Some([
        "kind: Deployment\nredis.conf: maxmemory-policy allkeys-lru",
        "kind: Deployment\nredis.conf: maxmemory-policy allkeys-lru\nclaim: {accessModes: \
         [ReadWriteMany]}",
    ]),
    repair: Some(|facts, _| Some(vec![facts.recreate()?])),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let stuck = context.observation.stuck_rollout.as_ref().filter(|_| {
        context.symptom.kind == SymptomKind::StuckRollout || context.is(&[ProblemKind::NotReady])
    })?;
    let message = context
        .observation
        .warnings
        .iter()
        .map(|warning| &warning.message)
        .chain([stuck])
        .find(|message| message.contains("Multi-Attach"))?;
    let object = context.facts.workload(context.server())?.object;
    (object.kind() == "Deployment" && object.str_at("/spec/strategy/type") != Some("Recreate"))
        .then(|| {
            context
                .explain("the new pod cannot have the volume before the old one has ended")
                .about(object, "/spec/strategy")
                .quote(message.as_str())
        })
}

/// Where the data matters, `pods-overlap` reports the same rollout.
pub(super) fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let Volume::Claim { name, object: Some(claim) } = &facts.redis.data.volume else { return None };
    let (object, modes) = (facts.object()?, list(&facts.set.get(claim)?.json, "/spec/accessModes"));
    let stops_old_pod = object
        .at("/spec/strategy/rollingUpdate/maxUnavailable")
        .is_some_and(|most| most.as_u64() > Some(0) || *most == "100%");
    let waits = starts_new_pod_first(facts)
        && !stops_old_pod
        && modes.iter().all(|mode| *mode != "ReadWriteMany");
    let is_data_spare =
        facts.usage.kind() == Some(Use::Cache) || facts.persistence() == Some((false, false));
    (waits && is_data_spare).then(|| {
        let why = format!(
            "a rollout may hang: the new pod waits for claim {name}, which the old one holds \
             until the new one is ready"
        );
        facts
            .warn(why)
            .at(object.place_of("/spec/strategy"))
            .rests_on(Source::inferred("the new pod may get another node"))
    })
}

/// Whether it is a Deployment whose rollout has more pods than replicas.
pub(super) fn starts_new_pod_first(facts: &Facts<'_>) -> bool {
    facts
        .object()
        .filter(|object| object.kind() == "Deployment" && !object.is_of_compose())
        .is_some_and(|object| {
            let has_no_surge = object
                .at("/spec/strategy/rollingUpdate/maxSurge")
                .is_some_and(|surge| *surge == 0 || *surge == "0%");
            object.str_at("/spec/strategy/type") != Some("Recreate") && !has_no_surge
        })
}
