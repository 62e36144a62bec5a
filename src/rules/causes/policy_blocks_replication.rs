//! A NetworkPolicy keeps the Redis pods from each other.

use crate::{
    manifest::{
        Object, Source,
        network_policy::{Decision, Direction, Pod, decide},
        roles::Server,
    },
    rules::{Facts, Rule, context::Context, draft::Draft, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(in crate::rules) const RULE: Rule = Rule {
    id: "policy-blocks-replication",
    title: "A NetworkPolicy keeps the Redis pods from each other",
    explanation: "A policy that selects the Redis pods drops all traffic that it does not admit, \
                  also that of replicas and Sentinels.",
    fix: "Admit the Redis pods themselves on the ports of Redis and Sentinel.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npolicy: {ingress: [{from: \
         [{podSelector: {matchLabels: {app: shop}}}]}]}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npolicy: {ingress: [{from: \
         [{podSelector: {matchLabels: {app: redis}}}]}]}",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::SentinelWithoutPeers])?;
    let (policy, port) = (separating(context.facts, context.server())?, context.server().port);
    let why = format!(
        "the Sentinels do not reach each other: no NetworkPolicy admits their own pods at port \
         {port}"
    );
    Some(context.explain(why).at(policy.place_of("/spec/ingress")))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    if let Some(policy) = separating(facts, &facts.redis.server).filter(|_| facts.is_replicated()) {
        let why = "the replicas could not reach their master: no NetworkPolicy admits the Redis \
                   pods themselves";
        return Some(facts.warn(why).about(policy, "/spec"));
    }
    let mut sentinels = facts
        .sentinels()
        .into_iter()
        .map(|sentinel| &sentinel.server)
        .filter(|server| server.replicas > Some(1));
    let (policy, port) =
        sentinels.find_map(|server| Some((separating(facts, server)?, server.port)))?;
    let why = format!(
        "the Sentinels could not reach each other: no NetworkPolicy admits their own pods at port \
         {port}"
    );
    Some(facts.warn(why).about(policy, "/spec/ingress"))
}

/// No run enforces the policy of a network plugin, so none shows that the servers reach each other
/// under it.
pub(in crate::rules) fn undecided(facts: &Facts<'_>) -> Option<Draft> {
    let mut open = facts.usage.undecided_links.iter();
    let policy = &open
        .find(|link| {
            links(facts).iter().any(|(from, to)| from.id == link.from && to.id == link.to)
        })?
        .policy;
    let why = format!(
        "the servers may not reach each other: the files do not show that {} admits them",
        policy.title
    );
    let remedy = "Check that the policy admits the replicas and Sentinels. If it does, let a rule \
                  name their pods by their labels.";
    let source = Source::left_to_plugin(&policy.title, remedy);
    Some(Draft::new(&RULE, facts.warn(why).at(policy.place.clone()).predicted().fails(source)))
}

/// Which servers must connect to which.
fn links<'f>(facts: &'f Facts<'_>) -> Vec<(&'f Server, &'f Server)> {
    let own = &facts.redis.server;
    let mut links: Vec<(&Server, &Server)> = Vec::new();
    let follows_another =
        facts.redis.replicates && !facts.is_watched() && facts.roles.redis.len() > 1;
    if facts.is_replicated() && !follows_another {
        links.push((own, own));
    }
    for other in &facts.roles.redis {
        // Under Sentinels, or in a StatefulSet, the master is usually one of its own pods.
        let may_hold_master =
            !facts.roles.sentinels.is_empty() || other.server.id.workload.kind == "StatefulSet";
        let follows_by_script = other.replicates
            && !may_hold_master
            && other.server.configured_masters().next().is_none();
        if other.server.names_as_master(own) || follows_by_script && !facts.redis.replicates {
            links.push((&other.server, own));
        }
    }
    for sentinel in facts.sentinels() {
        links.extend([(&sentinel.server, own), (&sentinel.server, &sentinel.server)]);
    }
    links.retain(|(from, to)| from.id.workload != to.id.workload || to.replicas != Some(1));
    links
}

/// The first policy that selects the pods of this server, if none admits them to each other.
fn separating<'a>(facts: &Facts<'a>, server: &Server) -> Option<&'a Object> {
    let workload = facts.workload(server).filter(|_| server.port != 0)?;
    let pod = Pod::of(facts.set, &workload);
    match decide(facts.set, Direction::Ingress, &pod, &pod, server.port) {
        Decision::Denied(policy) => Some(policy),
        Decision::Open | Decision::Allowed | Decision::LeftToPlugin(_) | Decision::Unknown(_) => {
            None
        }
    }
}
