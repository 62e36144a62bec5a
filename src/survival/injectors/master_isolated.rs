//! Injects the event `master-isolated`.

use crate::{
    base::wait::Poll,
    survival::{
        Error, Result,
        run::Run,
        view::{Topology, View},
    },
    targets::{Capability, Loss},
};

pub(super) async fn inject(run: &Run) -> Result {
    run.target().capability(Capability::Partition).await?;
    let (master, before) = (run.master(), run.view());
    let Some((_, links)) = run.links_to_peers(&master) else {
        run.skip(format!("all servers run in the pod {}", master.pod));
        return Ok(());
    };
    run.begin_fault(std::slice::from_ref(&master), "is isolated");
    run.cut(std::slice::from_ref(&master), links, Loss::Every, None).await?;
    // A client keeps writing, so a replica that hears nothing for two seconds is cut off.
    let is_noticed = |view: &View| {
        let mut replicas = view.redis().filter(|(member, _)| {
            before.replicas_of(&master).any(|(replica, _)| replica.uid == member.uid)
        });
        replicas.any(|(_, redis)| !redis.link_up || redis.idle_s >= 2)
            || view.monitors().any(|(_, monitor)| monitor.flags != "master")
            || view
                .redis()
                .flat_map(|(_, redis)| &redis.cluster)
                .any(|node| node.flags.contains("fail"))
    };
    let until = run.deployment.now_ms() + run.timeouts.election(&before) + run.timeouts.replication;
    run.watch(async |view| match (is_noticed(view), view.at_ms < until) {
        (true, _) => Ok(Poll::Ready(())),
        (false, true) => Ok(run.awaiting(format!("the peers of {} to lose it", master.pod), until)),
        (false, false) => {
            Err(Error::Undecided(format!("nothing shows that {} is cut off: {view}", master.pod)))
        }
    })
    .await?;
    // An operator still reaches the master, and has no reason to replace it.
    if run.timeouts.detection > 0 && before.topology() != Topology::Replicated {
        run.await_election(&master).await?;
    }
    run.heal().await
}
