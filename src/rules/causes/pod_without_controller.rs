//! Nothing replaces a bare Pod.

use crate::{
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, result::SymptomKind, view::ProblemKind},
};

pub(super) const RULE: Rule = Rule {
    id: "pod-without-controller",
    title: "Nothing replaces a bare Pod",
    category: Category::CacheNeed,
    explanation: "A Pod that belongs to no workload is gone for good once it is deleted or \
                  evicted.",
    fix: "Run Redis in a StatefulSet. Keep its claim, or copy the data first.",
    confirm,
    check,
    doubts: &[Event::Rollout],
    example: Some(["kind: Pod", "kind: StatefulSet"]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context
        .problem_of(&[ProblemKind::MissingPod])
        .filter(|_| matches!(context.symptom.kind, SymptomKind::NotRecovered(_)))?;
    let object = context.facts.workload(context.server())?.object;
    let why = format!("{} is a Pod by itself: no controller creates it again", object.key());
    (object.kind() == "Pod").then(|| context.explain(why).at(object.place.clone()).endangers_data())
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    (facts.object()?.kind() == "Pod").then(|| {
        facts.warn("nothing would replace this Pod after its deletion or the loss of its node")
    })
}
