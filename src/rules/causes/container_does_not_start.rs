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
    let Some(crash) = context.crash() else { return Some(context.explain(&problem.text)) };
    let explanation = context.explain(&crash.text).at(crash.place.clone());
    let resolves = context.facts.mention(context.server(), &["resolve-hostnames yes"]).is_some();
    Some(match (crash.text.contains("Can't resolve"), resolves) {
        (true, false) => explanation.fix("Add `sentinel resolve-hostnames yes` (Redis 6.2 or later)."),
        (true, true) => explanation.fix("Check the master's name. A pod that is not ready has one only with `publishNotReadyAddresses`."),
        (false, _) => explanation,
    })
}
