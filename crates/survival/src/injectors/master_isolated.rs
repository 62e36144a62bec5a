//! Injects the event `master-isolated`: the master is cut off from its replicas and Sentinels while
//! clients still reach it.

use crate::{
    Result, SurvivalError,
    run::{SurvivalRun, faults, inject},
};
use redis_conformance_base::capability::Capability;
use redis_conformance_observation::view::{HealthView, Member, RedisTopology};
use redis_conformance_target::Loss;

/// A replica counts as cut off if it hears nothing from its master for this long. A working link is
/// never so quiet, because a client keeps writing.
const CUT_OFF_AFTER_IDLE_SECONDS: u64 = 2;

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    run.target().capability(Capability::Partition).await?;
    let master = run.master();
    let view_before = run.view();
    let Some((_peers, links)) = inject::links_to_peers(&run.deployment, &master) else {
        run.recorder.skip_event(format!("all servers run in the pod {}", master.pod));
        return Ok(());
    };

    faults::begin_fault(run, std::slice::from_ref(&master), "is isolated");
    // No test connection is needed to prove the cut, because `await_isolation` proves it.
    let test_connection = None;
    inject::cut(run, std::slice::from_ref(&master), links, Loss::Every, test_connection).await?;
    await_isolation(run, &master, &view_before).await?;

    // With plain replication, only an operator could replace the master. The operator still
    // reaches the master and has no reason to replace it, so no election is awaited.
    let detects_failed_master = run.timeouts.failure_detection_ms > 0;
    if detects_failed_master && view_before.topology() != RedisTopology::Replicated {
        faults::await_election(run, &master).await?;
    }
    inject::heal(run).await
}

/// Waits until a peer reports that it has lost the master. `view_before` was taken before the cut.
async fn await_isolation(run: &SurvivalRun, master: &Member, view_before: &HealthView) -> Result {
    let timeout_ms = run.timeouts.takeover_ms(view_before) + run.timeouts.repl_timeout_ms;
    let awaited = format!("the peers of {} to lose it", master.pod);
    let is_noticed = async |view: &HealthView| Ok(is_isolation_noticed(view, master, view_before));
    if run.await_within(timeout_ms, &awaited, is_noticed).await? {
        return Ok(());
    }
    let view = run.view();
    Err(SurvivalError::Undecided(format!("nothing shows that {} is cut off: {view}", master.pod)))
}

/// Whether a replica, a Sentinel or a cluster node has noticed that the master is cut off.
fn is_isolation_noticed(view: &HealthView, master: &Member, view_before: &HealthView) -> bool {
    let replica_uids: Vec<&String> =
        view_before.replicas_of(master).map(|(replica, _)| &replica.uid).collect();
    let replica_has_noticed = view
        .redis()
        .filter(|(member, _)| replica_uids.contains(&&member.uid))
        .any(|(_, redis)| !redis.link_up || redis.idle_s >= CUT_OFF_AFTER_IDLE_SECONDS);

    // A Sentinel adds flags such as `s_down` to a master that it cannot reach.
    let sentinel_has_noticed = view.monitors().any(|(_, monitor)| monitor.flags != "master");

    let mut cluster_nodes = view.redis().flat_map(|(_, redis)| &redis.cluster);
    let cluster_has_noticed = cluster_nodes.any(|node| node.flags.contains("fail"));

    replica_has_noticed || sentinel_has_noticed || cluster_has_noticed
}
