//! Rule: Redis runs in a bare Pod, which no controller replaces.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_observation::{events::Event, result::SymptomKind, view::ProblemKind};

pub(super) const RULE: CauseRule = CauseRule {
    id: "pod-without-controller",
    title: "Nothing replaces a bare Pod",
    category: Category::CacheNeed,
    explanation: "A Pod that belongs to no workload is gone for good once it is deleted or \
                  evicted.",
    fix: "Run Redis in a StatefulSet. Keep its claim, or copy the data first.",
    confirm,
    check,
    // With this cause, only a run can show whether Redis keeps its data at these events.
    doubtful_events: &[Event::Rollout],
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some(["kind: Pod", "kind: StatefulSet"]),
    ..CauseRule::FALLBACK
};

/// Explains a Pod that did not come back after the event.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let is_not_recovered = matches!(context.symptom.kind, SymptomKind::NotRecovered(_));
    if !is_not_recovered || !context.has_problem(&[ProblemKind::MissingPod]) {
        return None;
    }

    let object = context.facts.workload(context.server())?.object;
    if object.kind() != "Pod" {
        return None;
    }

    let why = format!("{} is a Pod by itself: no controller creates it again", object.key());
    Some(context.explain(why).at(object.place.clone()).fix_endangers_data())
}

/// Warns if Redis runs in a bare Pod.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if facts.redis_workload()?.kind() != "Pod" {
        return None;
    }

    Some(
        facts.blame_redis(
            "nothing would replace this Pod after its deletion or the loss of its node",
        ),
    )
}
