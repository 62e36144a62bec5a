//! One container is meant to run Redis and Sentinel, and only Redis runs.

use crate::{
    rules::{Category, Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-never-starts",
    title: "The container starts Redis, but never its Sentinel",
    category: Category::Sentinel,
    explanation: "The command of the Redis container also starts Sentinel, and no Sentinel \
                  answers. After `redis-server &&`, it would start only when Redis has ended.",
    fix: "Run Sentinel in a container of its own.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::NotReady])?;
    let redis = context.member().filter(|member| member.redis().is_some())?;
    context.view().members.iter().find(|member| {
        (&member.uid, &member.container) == (&redis.uid, &redis.container) && !member.answers()
    })?;
    let why = "Sentinel does not start: it shares its container with Redis, and only Redis answers";
    Some(
        context
            .explain(why)
            .at(context.facts.mention(context.server(), &["redis-sentinel ", "--sentinel"])),
    )
}
