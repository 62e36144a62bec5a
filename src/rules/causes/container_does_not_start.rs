//! A container crash-loops or cannot run.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "container-does-not-start",
    explanation: "Redis, Sentinel, an init container or a sidecar crash-loops, or the kubelet cannot run it. The finding quotes the \
        error.",
    fix: "",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::Crash])?;
    Some(context.crash().map_or_else(|| context.explain(&problem.text), |crash| context.explain(&crash.text).at(crash.place.clone())))
}
