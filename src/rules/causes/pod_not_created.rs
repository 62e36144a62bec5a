//! The API server refuses the pods of a workload.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "pod-not-created",
    explanation: "The controller reports `FailedCreate`, for example because of a quota, a Pod Security level or a missing \
        ServiceAccount. The finding quotes the reason.",
    fix: "",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::MissingPod])?;
    let object = context.facts.workload(context.server())?.object;
    let is_own = |name: &str| {
        name == object.name() || object.kind() == "Deployment" && name.rsplit_once('-').is_some_and(|(owner, _)| owner == object.name())
    };
    let warning = context.observation.warnings.iter().rfind(|warning| warning.reason == "FailedCreate" && is_own(&warning.object))?;
    let lacks = if context.view().members.iter().any(|member| member.workload == object.key().to_string()) { "lacks a" } else { "has no" };
    Some(context.explain(format!("{} {lacks} pod: {}", object.key(), warning.message)).at(object.place.clone()))
}
