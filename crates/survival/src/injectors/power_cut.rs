//! Injects the event `power-cut`: all nodes of the deployment lose power while clients write.
//!
//! Killing a process does not lose its unsynced writes, because they stay in the page cache. So the
//! target watches the `fsync` calls on each data volume. It drops the unsynced data once the
//! processes have exited. A [`Disk`] is the state of one watched volume.

use crate::{
    Result, SurvivalError,
    run::{SurvivalRun, faults, shards},
};
use futures::future::{select_all, try_join_all};
use redis_conformance_base::{capability::Capability, wait};
use redis_conformance_observation::{observation::ShardRecord, view::Member};
use redis_conformance_target::Disk;
use redis_conformance_traffic::Progress;
use std::{collections::BTreeSet, time::Duration};
use tokio::sync::watch::Receiver;

/// How long clients write before the cut. This is longer than `appendfsync everysec` may lag.
const WRITING_MS: u64 = 3000;
/// How long to wait for the next sync. This is longer than the time between two syncs with
/// `appendfsync everysec`.
const NEXT_SYNC_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long to wait for a write after the last sync. With a longer wait, the cut could lose more
/// than `appendfsync everysec` allows.
const NEXT_WRITE_TIMEOUT: Duration = Duration::from_millis(500);

/// One watched volume for each Redis server that keeps its data on a volume.
#[derive(Default)]
struct WatchedDisks {
    all: Vec<Receiver<Disk>>,
    of_masters: Vec<Receiver<Disk>>,
}

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let target = run.target();
    let members = run.view().members;
    target.capability(Capability::PowerLoss).await?;

    let mut disks = watch_disks(run, &members).await?;
    run.await_within(WRITING_MS, "clients to write", async |_| Ok(false)).await?;
    block_syncs(&disks.all);
    let is_write_missing = await_worst_moment(run, &disks.all, disks.of_masters).await?;
    ensure_no_restart(run, &members)?;

    let nodes: BTreeSet<&String> =
        members.iter().map(|member| &member.node).filter(|node| !node.is_empty()).collect();
    faults::begin_fault(run, &members, "loses its power");
    try_join_all(nodes.iter().map(|node| target.stop_node(node))).await?;
    let dropped_bytes = record_dropped_data(run, &mut disks.all).await?;
    try_join_all(nodes.iter().map(|node| target.start_node(node))).await?;

    // If no write was at risk, even `appendfsync no` would lose nothing, and so would seem safe.
    if is_write_missing && dropped_bytes == 0 {
        return Err(SurvivalError::Undecided(
            "Redis acknowledged no write after its last sync, so a power cut could lose none"
                .into(),
        ));
    }
    Ok(())
}

/// Starts to watch the data volume of each Redis among the `members`.
async fn watch_disks(run: &SurvivalRun, members: &[Member]) -> Result<WatchedDisks> {
    let mut disks = WatchedDisks::default();
    for member in members {
        let Some(redis) = member.redis() else { continue };
        let Some(directory) =
            shards::directory_on_volume(&run.plan, &run.deployment, member).await?
        else {
            continue;
        };

        let disk = run.target().watch_disk(&run.deployment.container(member), &directory).await?;
        let is_master = redis.follows.is_none();
        if is_master {
            disks.of_masters.push(disk.clone());
        }
        disks.all.push(disk);
    }
    Ok(disks)
}

/// Blocks all further syncs. Stopping a node takes time, and a sync during that time would save
/// the writes that the power cut is meant to lose.
fn block_syncs(disks: &[Receiver<Disk>]) {
    for disk in disks {
        disk.borrow().block_syncs.notify_one();
    }
}

/// Waits for the moment at which a power cut loses most: a master has begun a sync that is blocked,
/// and has acknowledged a write that is not on the disk. Call this right after [`block_syncs`].
///
/// Returns `true` if such a write was expected, but none came. None is expected with
/// `appendfsync always`, for example, where Redis acknowledges a write only after its sync.
async fn await_worst_moment(
    run: &SurvivalRun,
    disks: &[Receiver<Disk>],
    master_disks: Vec<Receiver<Disk>>,
) -> Result<bool> {
    // Note how many writes are acknowledged now. Any later one cannot have been synced.
    let expects_writes = run.observation().shards.first().is_some_and(acknowledges_before_sync);
    let write_progress = if expects_writes { run.clients.redis.progress() } else { None };
    let progress_at_block = write_progress.as_ref().map(|write_progress| *write_progress.borrow());

    run.poll_during(await_next_sync(master_disks)).await?;

    if !disks.is_empty()
        && let Some(write_progress) = write_progress
        && let Some(progress_at_block) = progress_at_block
    {
        let has_written = await_next_write(write_progress, &progress_at_block).await;
        return Ok(!has_written);
    }
    Ok(false)
}

/// Whether Redis acknowledges a write before it syncs the append-only file.
fn acknowledges_before_sync(shard: &ShardRecord) -> bool {
    shard.persistence.append_only
        && shard.config.get("appendfsync").is_some_and(|policy| policy != "always")
}

/// Waits until one of the disks begins its next sync. That moment has the most unsynced writes.
async fn await_next_sync(mut disks: Vec<Receiver<Disk>>) -> Result {
    // A disk that has had no sync so far is not expected to begin one now.
    disks.retain(|disk| disk.borrow().has_synced);
    if disks.is_empty() {
        return Ok(());
    }

    let blocked_syncs = disks.iter_mut().map(|disk| Box::pin(await_blocked_sync(disk)));
    // If no sync follows, this moment is as bad as any.
    wait::at_most(NEXT_SYNC_TIMEOUT, "the next sync", select_all(blocked_syncs)).await;
    Ok(())
}

/// Waits until a thread is blocked in a sync of this disk, or until the watch has ended.
async fn await_blocked_sync(disk: &mut Receiver<Disk>) {
    _ = disk.wait_for(|disk| disk.is_sync_blocked).await;
}

/// Waits briefly for Redis to acknowledge more writes than `before` counts. Returns whether it did.
async fn await_next_write(mut write_progress: Receiver<Progress>, before: &Progress) -> bool {
    let next_write =
        write_progress.wait_for(|progress| progress.acknowledged > before.acknowledged);
    let result = wait::at_most(NEXT_WRITE_TIMEOUT, "a write after the last sync", next_write).await;
    matches!(result, Some(Ok(_)))
}

/// Fails if one of these Redis or Sentinel containers has restarted since the watch of its disk
/// began.
fn ensure_no_restart(run: &SurvivalRun, members: &[Member]) -> Result {
    let view = run.view();
    for member in members {
        if view.members.iter().any(|current| current.is_restart_of(member)) {
            return Err(SurvivalError::Undecided(format!(
                "{} restarted before the power cut, so its syncs are not known",
                member.pod
            )));
        }
    }
    Ok(())
}

/// Waits until each disk has dropped its unsynced data. Records the dropped bytes and the slowest
/// sync, and returns the dropped bytes.
async fn record_dropped_data(run: &SurvivalRun, disks: &mut [Receiver<Disk>]) -> Result<u64> {
    let mut dropped_bytes = 0;
    let mut slowest_sync = Duration::ZERO;
    for disk in disks {
        let state = await_final_state(disk, run.plan.start_timeout).await;
        // `dropped` is `None` if some process on the volume has not exited in time.
        let dropped = state.dropped.unwrap_or_else(|| Err("a process outlived its node".into()));
        match dropped {
            Ok(bytes) => dropped_bytes += bytes,
            Err(why) => {
                return Err(SurvivalError::Undecided(format!(
                    "unsynced data could not be dropped: {why}"
                )));
            }
        }
        slowest_sync = slowest_sync.max(state.slowest_sync);
    }

    run.recorder.update_capacity(|capacity| {
        capacity.dropped_bytes = Some(dropped_bytes);
        capacity.slowest_sync_ms = slowest_sync.as_millis().try_into().ok();
    });
    Ok(dropped_bytes)
}

/// Returns the state of the disk after its processes have exited. If the disk does not report that
/// in time, returns an empty state, whose `dropped` is `None`.
async fn await_final_state(disk: &mut Receiver<Disk>, timeout: Duration) -> Disk {
    let dropped = disk.wait_for(|disk| disk.dropped.is_some());
    match wait::at_most(timeout, "unsynced data to be dropped", dropped).await {
        Some(Ok(state)) => Disk::clone(&state),
        Some(Err(_)) | None => Disk::default(),
    }
}
