//! Rule: one container is meant to run both Redis and Sentinel, but only Redis runs.

use crate::{Category, CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::view::{Member, ProblemKind};

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinel-never-starts",
    title: "The container starts Redis, but never its Sentinel",
    category: Category::Sentinel,
    explanation: "The command of the Redis container also starts Sentinel, and no Sentinel \
                  answers. After `redis-server &&`, it would start only when Redis has ended.",
    fix: "Run Sentinel in a container of its own.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains a container in which Redis answers and its second server does not.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::NotReady]) {
        return None;
    }

    let redis = context.affected_member().filter(|member| member.redis().is_some())?;
    let members = context.view().members.iter();
    let mut in_same_container =
        members.filter(|member| member.uid == redis.uid && member.container == redis.container);
    if in_same_container.all(Member::answers) {
        return None;
    }

    let why = "Sentinel does not start: it shares its container with Redis, and only Redis answers";
    let place = context.facts.line_mentioning(context.server(), &["redis-sentinel ", "--sentinel"]);
    Some(context.explain(why).at(place))
}
