//! The kernel kills a container that exceeds its memory limit.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "out-of-memory",
    explanation: "The container ended as `OOMKilled`. Redis needs memory beyond `maxmemory` for buffers and for the fork that saves.",
    fix: "Raise the memory limit, or keep less data.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::Crash, ProblemKind::NotReady]).filter(|_| context.is_down())?;
    context.member()?.last_exit.as_ref().filter(|(reason, _)| reason == "OOMKilled")?;
    Some(
        context
            .explain(format!("the container {} runs out of memory: OOMKilled", context.server().id.name))
            .at(context.field("resources/limits/memory")),
    )
}
