//! Cluster nodes look for each other at old addresses.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    verdicts::finding::Finding,
};
use serde_json::json;

pub(super) const RULE: Rule = Rule {
    id: "cluster-stale-addresses",
    title: "Cluster nodes look for each other at old addresses",
    explanation: "`nodes.conf` stores IP addresses. When all pods get new ones at once, no node \
                  finds another and the cluster answers `CLUSTERDOWN`.",
    fix: "Run `CLUSTER MEET` with the peers' current addresses at each start, or announce a \
          stable address for each pod.",
    confirm,
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if !context.is_cluster_broken() {
        return None;
    }
    let view = context.view();
    let moved = |id: &str, ip: &str| {
        context.observation.before.view.members.iter().any(|old| old.ip == ip)
            && view.redis().any(|(member, redis)| {
                member.ip != ip && redis.myself().is_some_and(|node| node.id == id)
            })
    };
    let (member, node) = view.redis().find_map(|(member, redis)| {
        Some((
            member,
            redis
                .cluster
                .iter()
                .find(|node| !node.flags.contains("myself") && moved(&node.id, &node.ip))?,
        ))
    })?;
    let explanation = context.explain(
        "the cluster does not form again: the pods have new addresses and nodes.conf has the old \
         ones",
    );
    let explanation = Explanation {
        evidence: vec![format!(
            "{} looks for node {} at {} ({})",
            member.pod, node.id, node.ip, node.flags
        )],
        ..explanation
    };
    Some(
        explanation
            .at(context
                .setting("cluster-config-file")
                .or_else(|| context.setting("cluster-enabled")))
            .quote(context.cluster_down()),
    )
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (server, port) = (&facts.redis.server, facts.redis.server.port);
    let first =
        facts.pod_name(server, 0).filter(|_| facts.value("lifecycle/postStart").is_none())?;
    let (peer, last) = (first.replacen("-0.", "-$ordinal.", 1), facts.pods() - 1);
    let login = match &facts.redis.password {
        Some(password) => {
            let variables = facts.set.environment(&facts.container(server)?);
            let is_known = password.value.is_some() || password.source.is_some();
            let variable = variables.iter().find(|variable| {
                is_known
                    && (&variable.value, &variable.source) == (&password.value, &password.source)
            })?;
            format!("export REDISCLI_AUTH=\"${}\"\n", variable.name)
        }
        None => String::new(),
    };
    let script = format!(
        "# Find the other nodes at their new addresses. A node that knows none is left alone.
{login}for round in $(seq 30); do
  sleep 2
  redis-cli -p {port} cluster nodes | grep -qE 'fail|noaddr' || continue
  for ordinal in $(seq 0 {last}); do
    for ip in $(getent hosts {peer} | cut -d ' ' -f 1); do
      # Meeting a known address again would disturb an election.
      redis-cli -p {port} cluster nodes | grep -qF \" $ip:\" || redis-cli -p {port} cluster meet \
         $ip {port}
    done
  done
done >/dev/null 2>&1 &
"
    );
    Some(vec![facts.set_in_container(
        "lifecycle/postStart",
        json!({"exec": {"command": ["sh", "-c", script]}}),
    )?])
}
