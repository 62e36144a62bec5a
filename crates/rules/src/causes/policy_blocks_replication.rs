//! Rule: a NetworkPolicy blocks the traffic between the Redis pods, or between the Sentinels.

use crate::{
    CauseRule, ManifestFacts, context::SymptomContext, draft::FindingDraft,
    explanation::Explanation,
};
use redis_conformance_manifest::{
    FactSource, Object,
    network_policy::{Direction, PolicyDecision, PolicyPod, decide},
    roles::{ContainerId, Server},
};
use redis_conformance_observation::view::ProblemKind;

pub(crate) const RULE: CauseRule = CauseRule {
    id: "policy-blocks-replication",
    title: "A NetworkPolicy keeps the Redis pods from each other",
    explanation: "A policy that selects the Redis pods drops all traffic that it does not admit, \
                  also that of replicas and Sentinels.",
    fix: "Admit the Redis pods themselves on the ports of Redis and Sentinel, for ingress and for \
          egress.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npolicy: {ingress: [{from: \
         [{podSelector: {matchLabels: {app: shop}}}]}]}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npolicy: {ingress: [{from: \
         [{podSelector: {matchLabels: {app: redis}}}]}]}",
    ]),
    ..CauseRule::FALLBACK
};

/// A connection that replication or Sentinel needs.
struct ServerLink<'a> {
    from: &'a Server,
    to: &'a Server,
}

/// A policy that lets no pod of a workload connect to another one.
struct BlockingPolicy<'a> {
    policy: &'a Object,
    direction: Direction,
}

impl BlockingPolicy<'_> {
    /// Blames the policy's rules. `effect` says what the servers cannot do.
    fn explain(&self, server: &Server, effect: &str) -> Explanation {
        let lack = match self.direction {
            Direction::Ingress => "admits their own pods",
            Direction::Egress => "lets them out to their own pods",
        };
        let why = format!("{effect}: no NetworkPolicy {lack} at port {}", server.port);
        Explanation::new(server, why).at(self.policy.place_of(self.direction.rules_pointer()))
    }
}

/// Explains Sentinels that do not reach their peers, and replicas that do not reach a master in
/// their own workload.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let effect = if context.has_problem(&[ProblemKind::SentinelWithoutPeers]) {
        "the Sentinels do not reach each other"
    } else if context.has_problem(&[ProblemKind::ReplicaNotSynced]) && follows_own_pod(context) {
        "the replicas do not reach their master"
    } else {
        return None;
    };
    Some(blocking_policy(context.facts, context.server())?.explain(context.server(), effect))
}

/// Whether the only master is another pod of the affected replica's workload.
fn follows_own_pod(context: &SymptomContext<'_>) -> bool {
    let Some(replica) = context.affected_member() else { return false };
    let masters: Vec<_> = context.view().masters().collect();
    matches!(masters[..], [(master, _)] if master.workload == replica.workload)
}

/// Warns if a policy separates the Redis pods, or else the pods of a Sentinel workload.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let redis = &facts.redis.server;
    if let Some(blocking) = blocking_policy(facts, redis)
        && must_connect(facts, &redis.id, &redis.id)
        && facts.is_replicated()
    {
        let explanation = blocking.explain(redis, "the replicas could not reach their master");
        return Some(explanation.blame_object(blocking.policy, "/spec"));
    }

    for sentinel in facts.sentinels() {
        let server = &sentinel.server;
        if server.replicas > Some(1)
            && let Some(blocking) = blocking_policy(facts, server)
        {
            let explanation = blocking.explain(server, "the Sentinels could not reach each other");
            let rules = blocking.direction.rules_pointer();
            return Some(explanation.blame_object(blocking.policy, rules));
        }
    }
    None
}

/// Reports a policy of a network plugin, such as Cilium or Calico, that may block a connection
/// between the servers.
///
/// Runs do not enforce such policies, so a run cannot show that the connection works.
pub(crate) fn warn_of_plugin_policy(facts: &ManifestFacts<'_>) -> Option<FindingDraft> {
    // These are the connections for which the manifests do not show what such a policy decides.
    let undecided_links = &facts.usage.undecided_links;
    let link = undecided_links.iter().find(|link| must_connect(facts, &link.from, &link.to))?;
    let policy = &link.policy;

    let why = format!(
        "the servers may not reach each other: the files do not show that {} admits them",
        policy.title
    );
    let remedy = "Check that the policy admits the replicas and Sentinels. If it does, let a rule \
                  name their pods by their labels.";
    let source = FactSource::left_to_plugin(&policy.title, remedy);
    Some(FindingDraft::new(
        &RULE,
        facts.blame_redis(why).at(policy.place.clone()).predicted().mark_as_failure(source),
        facts.words(),
    ))
}

fn must_connect(facts: &ManifestFacts<'_>, from: &ContainerId, to: &ContainerId) -> bool {
    required_links(facts).iter().any(|link| link.from.id == *from && link.to.id == *to)
}

/// Returns the connections to the Redis under test, and those between its Sentinels.
fn required_links<'a>(facts: &ManifestFacts<'a>) -> Vec<ServerLink<'a>> {
    let tested = &facts.redis.server;
    let mut links = Vec::new();

    let follows_another_workload =
        facts.redis.replicates && !facts.is_watched_by_sentinels() && facts.roles.redis.len() > 1;
    if facts.is_replicated() && !follows_another_workload {
        links.push(ServerLink { from: tested, to: tested });
    }

    for other in &facts.roles.redis {
        // Under Sentinels, or in a StatefulSet, the master is usually one of the workload's own
        // pods.
        let may_hold_master =
            !facts.roles.sentinels.is_empty() || other.server.id.workload.kind == "StatefulSet";
        let follows_by_script = other.replicates
            && !may_hold_master
            && other.server.configured_masters().next().is_none();
        let may_follow_tested = follows_by_script && !facts.redis.replicates;
        if other.server.names_as_master(tested) || may_follow_tested {
            links.push(ServerLink { from: &other.server, to: tested });
        }
    }

    for sentinel in facts.sentinels() {
        links.push(ServerLink { from: &sentinel.server, to: tested });
        links.push(ServerLink { from: &sentinel.server, to: &sentinel.server });
    }

    // Within a workload that has a single pod, no traffic leaves that pod.
    links
        .retain(|link| link.from.id.workload != link.to.id.workload || link.to.replicas != Some(1));
    links
}

/// Returns the first policy that selects the server's pods, if no policy lets these pods connect to
/// each other.
fn blocking_policy<'a>(facts: &ManifestFacts<'a>, server: &Server) -> Option<BlockingPolicy<'a>> {
    // Port 0 turns off the listener without TLS.
    if server.port == 0 {
        return None;
    }

    let workload = facts.workload(server)?;
    let pod = PolicyPod::for_workload(facts.objects, &workload);
    for direction in Direction::BOTH {
        if let PolicyDecision::Denied(policy) =
            decide(facts.objects, direction, &pod, &pod, server.port)
        {
            return Some(BlockingPolicy { policy, direction });
        }
    }
    None
}
