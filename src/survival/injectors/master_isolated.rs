//! Injects the event `master-isolated`: the master is cut off from its replicas and Sentinels while
//! clients still reach it.

use crate::{
    base::wait::Poll,
    survival::{
        Result, SurvivalError,
        run::SurvivalRun,
        view::{HealthView, Member, RedisTopology},
    },
    targets::{Capability, Loss},
};

/// A client keeps writing, so a replica that hears nothing from its master for this long is cut
/// off.
const CUT_OFF_AFTER_IDLE_SECONDS: u64 = 2;

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    run.target().capability(Capability::Partition).await?;
    let master = run.master();
    let before = run.view();
    let Some((_, links)) = run.links_to_peers(&master) else {
        run.skip(format!("all servers run in the pod {}", master.pod));
        return Ok(());
    };

    run.begin_fault(std::slice::from_ref(&master), "is isolated");
    run.cut(std::slice::from_ref(&master), links, Loss::Every, None).await?;
    await_isolation(run, &master, &before).await?;

    // An operator still reaches the master, and has no reason to replace it.
    if run.timeouts.detection > 0 && before.topology() != RedisTopology::Replicated {
        run.await_election(&master).await?;
    }
    run.heal().await
}

/// Waits until a peer reports that it has lost the master. `before` is the view before the cut.
async fn await_isolation(run: &SurvivalRun, master: &Member, before: &HealthView) -> Result {
    let until = run.deployment.now_ms() + run.timeouts.election(before) + run.timeouts.replication;
    run.watch(async |view| {
        if is_isolation_noticed(view, master, before) {
            Ok(Poll::Ready(()))
        } else if view.at_ms < until {
            Ok(run.awaiting(format!("the peers of {} to lose it", master.pod), until))
        } else {
            Err(SurvivalError::Undecided(format!(
                "nothing shows that {} is cut off: {view}",
                master.pod
            )))
        }
    })
    .await
}

/// Whether a replica, a Sentinel or a cluster node has noticed that the master is cut off.
fn is_isolation_noticed(view: &HealthView, master: &Member, before: &HealthView) -> bool {
    let replica_uids: Vec<&String> =
        before.replicas_of(master).map(|(replica, _)| &replica.uid).collect();
    let by_replica = view
        .redis()
        .filter(|(member, _)| replica_uids.contains(&&member.uid))
        .any(|(_, redis)| !redis.link_up || redis.idle_s >= CUT_OFF_AFTER_IDLE_SECONDS);

    let by_sentinel = view.monitors().any(|(_, monitor)| monitor.flags != "master");

    let mut cluster_nodes = view.redis().flat_map(|(_, redis)| &redis.cluster);
    let by_cluster = cluster_nodes.any(|node| node.flags.contains("fail"));

    by_replica || by_sentinel || by_cluster
}
