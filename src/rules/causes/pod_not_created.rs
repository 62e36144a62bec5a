//! The API server refuses the pods of a workload.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::{result::SymptomKind, view::ProblemKind},
};

pub(super) const RULE: Rule = Rule {
    id: "pod-not-created",
    title: "The API server refuses the pods of a workload",
    explanation: "The controller reports `FailedCreate`, for example because of a quota, a Pod \
                  Security level or a missing ServiceAccount. The finding quotes the reason.",
    fix: "Give the pod what the reason asks for, or change the rule of the namespace that refuses \
          it.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let object = context.facts.workload(context.server())?.object;
    let (workload, before) = (object.key().to_string(), &context.observation.before.view.members);
    let pods: Vec<_> =
        context.view().members.iter().filter(|member| member.workload == workload).collect();
    // A rolling update keeps the old pod until it has a new one.
    let is_rolling = context.symptom.kind == SymptomKind::StuckRollout
        || context.observation.upgrade.is_some() && context.is(&[ProblemKind::NotReady]);
    let lacks = if context.is(&[ProblemKind::MissingPod]) {
        if pods.is_empty() { "has no" } else { "lacks a" }
    } else if is_rolling && pods.iter().all(|pod| before.iter().any(|old| old.uid == pod.uid)) {
        "gets no new"
    } else {
        return None;
    };
    let is_own = |name: &str| {
        name == object.name()
            || object.kind() == "Deployment"
                && name.rsplit_once('-').is_some_and(|(owner, _)| owner == object.name())
    };
    let warning = context
        .observation
        .warnings
        .iter()
        .rfind(|warning| warning.reason == "FailedCreate" && is_own(&warning.object))?;
    Some(
        context
            .explain(format!("{workload} {lacks} pod: {}", warning.message))
            .at(object.place.clone()),
    )
}
