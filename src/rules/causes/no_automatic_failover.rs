//! Nothing can take over from the master.

use crate::{
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::view::{Member, Topology},
};

pub(super) const RULE: Rule = Rule {
    id: "no-automatic-failover",
    title: "Nothing can take over from the master",
    explanation: "Replication alone promotes no replica. A Redis Cluster needs a replica of the \
                  lost master and a majority of its masters.",
    fix: "Add three Sentinels, and let clients ask them for the master.",
    confirm,
    check,
    example: Some([
        "redis.conf: replicaof redis-0.redis 6379",
        "redis.conf: replicaof redis-0.redis 6379\nsentinel.conf: sentinel monitor m 10.0.0.1 \
         6379 2",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let fault = context.fault().filter(|_| context.is_not_promoted())?;
    let before = &context.observation.before.view;
    let explanation = match context.observation.topology {
        Topology::Replicated => context
            .explain("this is plain replication, without Sentinels or any other automatic failover")
            .at(context.replicaof()),
        Topology::Cluster => {
            let id = &context.member()?.redis()?.replication_id;
            let is_left = |member: &Member| !fault.pods.contains(&member.pod);
            let (why, fix) = if !before
                .redis()
                .any(|(member, redis)| redis.replication_id == *id && is_left(member))
            {
                (
                    "the master's shard has no replica left",
                    "Give each master a replica on another node.",
                )
            } else if context.view().masters().filter(|(member, _)| is_left(member)).count() * 2
                <= before.masters().count()
            {
                (
                    "the remaining masters are no majority of the cluster",
                    "Spread at least three masters over different nodes.",
                )
            } else {
                let place = context.setting("cluster-replica-no-failover").filter(|_| {
                    context.server().config.is_on("cluster-replica-no-failover", false)
                })?;
                return Some(
                    context
                        .explain("cluster-replica-no-failover is on")
                        .at(place)
                        .fix("Remove `cluster-replica-no-failover`."),
                );
            };
            context
                .explain(why)
                .fix(fix)
                .at(context.facts.workload_field(context.server(), "/spec/replicas"))
        }
        _ => return None,
    };
    Some(explanation.roles(context.view()))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_manual = facts.redis.server.config.setting("replicaof").is_some()
        && facts.has_no_sentinel_anywhere();
    is_manual.then(|| {
        facts
            .warn("nothing would promote a replica if the master fails: there are no Sentinels")
            .at(Facts::setting(&facts.redis.server, "replicaof"))
            .hint_if(!facts.usage.needs_data())
    })
}
