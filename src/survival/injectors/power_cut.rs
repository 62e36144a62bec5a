//! Injects the event `power-cut`.

use crate::{
    base::wait::Poll,
    survival::{Error, Result, observation::Shard, run::Run, traffic::Progress, view::Member},
    targets::{Capability, Disk},
};
use futures::future::{select_all, try_join_all};
use std::{collections::BTreeSet, time::Duration};
use tokio::sync::watch::Receiver;

/// Longer than `appendfsync everysec` may be behind.
const WRITING_MS: u64 = 3000;
/// Longer than the time between two syncs of `appendfsync everysec`.
const NEXT_SYNC: Duration = Duration::from_millis(1500);
/// A longer wait could lose more than `appendfsync everysec` allows.
const NEXT_WRITE: Duration = Duration::from_millis(500);

pub(super) async fn inject(run: &Run) -> Result {
    let (target, members) = (run.target(), run.view().members);
    target.capability(Capability::PowerLoss).await?;
    let (mut disks, mut of_masters) = (Vec::new(), Vec::new());
    for member in members.iter().filter(|member| member.redis().is_some()) {
        if let Some(directory) = run.directory_on_volume(member).await? {
            let disk = target.watch_disk(&run.deployment.container(member), &directory).await?;
            if member.redis().is_some_and(|redis| redis.follows.is_none()) {
                of_masters.push(disk.clone());
            }
            disks.push(disk);
        }
    }
    let until = run.deployment.now_ms() + WRITING_MS;
    run.watch(async |view| {
        Ok(if view.at_ms < until {
            run.awaiting("clients to write", until)
        } else {
            Poll::Ready(())
        })
    })
    .await?;
    // Stopping a node takes time, in which a sync would save everything.
    for disk in &disks {
        disk.borrow().hold.notify_one();
    }
    let client = run
        .write_progress()
        .filter(|_| run.observation.borrow().shards.first().is_some_and(syncs_later));
    let held = client.as_ref().map(|client| *client.borrow());
    run.during(next_sync(of_masters)).await?;
    let is_idle = match client.zip(held) {
        Some((client, held)) if !disks.is_empty() => !writes_again(client, &held).await,
        _ => false,
    };
    let has_restarted = |old: &&Member| run.view().members.iter().any(|now| now.is_restart_of(old));
    if let Some(member) = members.iter().find(has_restarted) {
        return Err(Error::Undecided(format!(
            "{} restarted before the power cut, so its syncs are not known",
            member.pod
        )));
    }
    let nodes: BTreeSet<&String> =
        members.iter().map(|member| &member.node).filter(|node| !node.is_empty()).collect();
    run.begin_fault(&members, "loses its power");
    try_join_all(nodes.iter().map(|node| target.stop_node(node))).await?;
    let (mut dropped, mut slowest) = (0, Duration::ZERO);
    for disk in &mut disks {
        let ended = crate::base::wait::at_most(
            run.plan.start_timeout,
            "unsynced data to be dropped",
            disk.wait_for(|disk| disk.dropped.is_some()),
        );
        let disk = ended.await.and_then(|disk| disk.ok().as_deref().cloned()).unwrap_or_default();
        let bytes = disk.dropped.unwrap_or_else(|| Err("a process outlived its node".into()));
        dropped += bytes.map_err(|why| {
            Error::Undecided(format!("unsynced data could not be dropped: {why}"))
        })?;
        slowest = slowest.max(disk.slowest_sync);
    }
    run.measure(|capacity| {
        (capacity.dropped_bytes, capacity.slowest_sync_ms) =
            (Some(dropped), slowest.as_millis().try_into().ok());
    });
    try_join_all(nodes.iter().map(|node| target.start_node(node))).await?;
    // Without a write to lose, every setting would pass.
    if is_idle && dropped == 0 {
        return Err(Error::Undecided(
            "Redis acknowledged no write after its last sync, so a power cut could lose none"
                .into(),
        ));
    }
    Ok(())
}

/// Returns when one of the disks begins its next sync: the moment with the most unsynced writes.
async fn next_sync(mut disks: Vec<Receiver<Disk>>) -> Result {
    disks.retain(|disk| disk.borrow().has_synced);
    if !disks.is_empty() {
        let held = disks
            .iter_mut()
            .map(|disk| Box::pin(async move { disk.wait_for(|disk| disk.is_held).await.is_ok() }));
        // If no sync follows, this moment is as bad as any.
        crate::base::wait::at_most(NEXT_SYNC, "the next sync", select_all(held)).await;
    }
    Ok(())
}

/// Whether Redis acknowledges a write before it syncs the append-only file.
fn syncs_later(shard: &Shard) -> bool {
    shard.persistence.append_only
        && shard.config.get("appendfsync").is_some_and(|policy| policy != "always")
}

async fn writes_again(mut client: Receiver<Progress>, before: &Progress) -> bool {
    let written =
        async { client.wait_for(|now| now.acknowledged > before.acknowledged).await.is_ok() };
    crate::base::wait::at_most(NEXT_WRITE, "a write after the last sync", written).await
        == Some(true)
}
