//! Rule: the nodes of a Redis Cluster look for each other at old addresses.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::view::{ClusterNode, HealthView, Member};
use redis_conformance_verdicts::finding::Finding;
use serde_json::json;

pub(super) const RULE: CauseRule = CauseRule {
    id: "cluster-stale-addresses",
    title: "Cluster nodes look for each other at old addresses",
    explanation: "`nodes.conf` stores IP addresses. When all pods get new ones at once, no node \
                  finds another and the cluster answers `CLUSTERDOWN`.",
    fix: "Run `CLUSTER MEET` with the peers' current addresses at each start, or announce a \
          stable address for each {pod}.",
    confirm,
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains a cluster that did not form again after the event, if a node still lists the old
/// address of a peer.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.is_cluster_broken() {
        return None;
    }
    let (member, peer) = find_stale_peer(&context.observation.before.view, context.view())?;

    let why = context.facts.words().fill(
        "the cluster does not form again: the {pod}s have new addresses and nodes.conf has the old \
         ones",
    );
    let evidence =
        vec![format!("{} looks for node {} at {} ({})", member.pod, peer.id, peer.ip, peer.flags)];
    let place = context
        .place_of_setting("cluster-config-file")
        .or_else(|| context.place_of_setting("cluster-enabled"));
    let explanation = Explanation { evidence, ..context.explain(why) };
    Some(explanation.at(place).quote(context.cluster_down_error()))
}

/// Returns the first member whose `CLUSTER NODES` lists a peer at an old address, and that entry.
fn find_stale_peer<'v>(
    before: &HealthView,
    now: &'v HealthView,
) -> Option<(&'v Member, &'v ClusterNode)> {
    for (member, redis) in now.redis() {
        for peer in &redis.cluster {
            if !peer.flags.contains("myself") && has_moved(peer, before, now) {
                return Some((member, peer));
            }
        }
    }
    None
}

/// Whether the peer is listed at an address from before the event, and now runs at another one.
fn has_moved(peer: &ClusterNode, before: &HealthView, now: &HealthView) -> bool {
    let is_old_address = before.members.iter().any(|member| member.ip == peer.ip);
    let mut at_other_addresses = now.redis().filter(|(member, _)| member.ip != peer.ip);
    is_old_address
        && at_other_addresses
            .any(|(_, redis)| redis.myself().is_some_and(|node| node.id == peer.id))
}

/// Adds a `postStart` hook that runs `CLUSTER MEET` with the current address of each pod.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    let first_pod_host = facts.pod_dns_name(server, 0)?;
    if facts.field_value("lifecycle/postStart").is_some() {
        return None;
    }

    let port = server.port;
    let peer_host = first_pod_host.replacen("-0.", "-$ordinal.", 1);
    let last_ordinal = facts.pod_count() - 1;
    let login = login_line(facts)?;
    let script = format!(
        "# Find the other nodes at their new addresses. A node that knows none is left alone.
{login}for round in $(seq 30); do
  sleep 2
  redis-cli -p {port} cluster nodes | grep -qE 'fail|noaddr' || continue
  for ordinal in $(seq 0 {last_ordinal}); do
    for ip in $(getent hosts {peer_host} | cut -d ' ' -f 1); do
      # Meeting a known address again would disturb an election.
      redis-cli -p {port} cluster nodes | grep -qF \" $ip:\" || redis-cli -p {port} cluster meet \
         $ip {port}
    done
  done
done >/dev/null 2>&1 &
"
    );

    let hook = json!({"exec": {"command": ["sh", "-c", script]}});
    Some(vec![facts.set_in_container("lifecycle/postStart", hook)?])
}

/// Returns the shell line that gives `redis-cli` the password, or an empty string if Redis has
/// none. Returns `None` if no variable of the container is known to hold the password.
fn login_line(facts: &ManifestFacts<'_>) -> Option<String> {
    let Some(password) = &facts.redis.password else { return Some(String::new()) };
    if password.value.is_none() && password.source.is_none() {
        return None;
    }

    let variables = facts.objects.environment(&facts.container(&facts.redis.server)?);
    let variable = variables
        .iter()
        .find(|variable| variable.value == password.value && variable.source == password.source)?;
    Some(format!("export REDISCLI_AUTH=\"${}\"\n", variable.name))
}
