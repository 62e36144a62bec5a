//! Rule: no replica is promoted when the master fails: there are no Sentinels, or the Redis Cluster
//! cannot elect one.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::{
    observation::InjectedFault,
    view::{Member, RedisTopology},
};

pub(crate) const RULE: CauseRule = CauseRule {
    id: "no-automatic-failover",
    title: "Nothing can take over from the master",
    explanation: "Replication alone promotes no replica. A Redis Cluster needs a replica of the \
                  lost master and a majority of its masters.",
    fix: "Add three Sentinels, and let clients ask them for the master.",
    confirm,
    check,
    bad_and_good_example: Some([
        "redis.conf: replicaof redis-0.redis 6379",
        "redis.conf: replicaof redis-0.redis 6379\nsentinel.conf: sentinel monitor m 10.0.0.1 \
         6379 2",
    ]),
    ..CauseRule::FALLBACK
};

/// Explains a test run in which the master was kept down and no replica took over.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let fault = context.fault()?;
    if !context.is_not_promoted() {
        return None;
    }

    let explanation = match context.observation.topology {
        RedisTopology::Replicated => {
            let why =
                "this is plain replication, without Sentinels or any other automatic failover";
            context.explain(why).at(context.place_of_replicaof())
        }
        RedisTopology::Cluster => explain_cluster(context, fault)?,
        _ => return None,
    };
    Some(explanation.with_member_states(context.view()))
}

/// Explains why a Redis Cluster promoted no replica after this fault.
fn explain_cluster(context: &SymptomContext<'_>, fault: &InjectedFault) -> Option<Explanation> {
    let view_before = &context.observation.before.view;
    let replication_id = &context.affected_member()?.redis()?.replication_id;
    let survived = |member: &Member| !fault.pods.contains(&member.pod);
    let replicas_place = context.facts.place_of_workload_field(context.server(), "/spec/replicas");

    // The failed master and its replicas share a replication id.
    let mut shard_members =
        view_before.redis().filter(|(_, redis)| redis.replication_id == *replication_id);
    if !shard_members.any(|(member, _)| survived(member)) {
        let why = "the master's shard has no replica left";
        let fix = "Give each master a replica on another node.";
        return Some(context.explain(why).fix(fix).at(replicas_place));
    }

    let remaining_masters = context.view().masters().filter(|(member, _)| survived(member)).count();
    let has_majority = remaining_masters * 2 > view_before.masters().count();
    if !has_majority {
        let why = "the remaining masters are no majority of the cluster";
        let fix = "Spread at least three masters over different nodes.";
        return Some(context.explain(why).fix(fix).at(replicas_place));
    }

    let place = context.place_of_setting("cluster-replica-no-failover")?;
    if !context.server().config.is_on("cluster-replica-no-failover", /* default */ false) {
        return None;
    }
    let why = "cluster-replica-no-failover is on";
    Some(context.explain(why).at(place).fix("Remove `cluster-replica-no-failover`."))
}

/// Predicts from the manifests alone that a replica is never promoted. It is only a hint unless the
/// data is known to be needed.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let replicaof_line = ManifestFacts::place_of_setting(&facts.redis.server, "replicaof")?;
    if !facts.has_no_sentinel_anywhere() {
        return None;
    }
    let why = "nothing would promote a replica if the master fails: there are no Sentinels";
    Some(facts.blame_redis(why).at(replicaof_line).only_hint_if(!facts.usage.needs_data()))
}
