//! A NetworkPolicy keeps the Redis pods from each other.

use crate::{
    manifest::{
        Object,
        network_policy::{Decision, Direction, Pod, decide},
        roles::Server,
    },
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "policy-blocks-replication",
    explanation: "A policy that selects the Redis pods drops all traffic that it does not admit, also that of replicas and Sentinels.",
    fix: "Admit the Redis pods themselves on the ports of Redis and Sentinel.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npolicy: {ingress: [{from: [{podSelector: {matchLabels: {app: shop}}}]}]}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npolicy: {ingress: [{from: [{podSelector: {matchLabels: {app: redis}}}]}]}",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::SentinelWithoutPeers])?;
    let (policy, port) = (separating(context.facts, context.server())?, context.server().port);
    let why = format!("the Sentinels do not reach each other: no NetworkPolicy admits their own pods at port {port}");
    Some(context.explain(why).at(policy.place_of("/spec/ingress")))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    if let Some(policy) = separating(facts, &facts.redis.server).filter(|_| facts.is_replicated()) {
        let why = "the replicas could not reach their master: no NetworkPolicy admits the Redis pods themselves";
        return Some(facts.warn(why).about(policy, "/spec"));
    }
    let mut sentinels = facts.sentinels().into_iter().map(|sentinel| &sentinel.server).filter(|server| server.replicas > Some(1));
    let (policy, port) = sentinels.find_map(|server| Some((separating(facts, server)?, server.port)))?;
    let why = format!("the Sentinels could not reach each other: no NetworkPolicy admits their own pods at port {port}");
    Some(facts.warn(why).about(policy, "/spec/ingress"))
}

/// The first policy that selects the pods of this server, if none admits them to each other.
fn separating<'a>(facts: &Facts<'a>, server: &Server) -> Option<&'a Object> {
    let workload = facts.workload(server).filter(|_| server.port != 0)?;
    let pod = Pod::of(facts.set, &workload);
    match decide(facts.set, Direction::Ingress, &pod, &pod, server.port) {
        Decision::Denied(policy) => Some(policy),
        Decision::Open | Decision::Allowed | Decision::LeftToPlugin(_) | Decision::Unknown(_) => None,
    }
}
