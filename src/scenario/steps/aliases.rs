//! Released step texts that mean the same as a step of the vocabulary. Each comment names that step.

use crate::{
    scenario::steps::{Step, World, data, faults, redis::redis_runs, words},
    survival::run::{Data, FaultKind, Victim},
};
use cucumber::{given, then, when};
use std::time::{Duration, Instant};

/// Same as `Redis runs`.
#[given("Redis runs from the manifests")]
async fn redis_runs_from_the_manifests(world: &mut World) -> Step {
    redis_runs(world).await
}

/// Same as `clients have written streams`.
#[given("clients have written streams with groups and pending entries")]
async fn clients_have_written_streams(world: &mut World) -> Step {
    world.write(words::STREAMS).await
}

/// Same as `clients have written keys`, and stream entries too.
#[given("clients have written to it")]
async fn clients_have_written_to_it(world: &mut World) -> Step {
    if world.engine.impossible.is_some() { Ok(()) } else { world.write(Data::MIXED).await }
}

/// Same as `Redis is deleted`.
#[when("the Redis pod is deleted")]
#[when("the Redis pod is deleted in order")]
async fn the_redis_pod_is_deleted(world: &mut World) -> Step {
    world.inject(Victim::Redis, FaultKind::Delete).await
}

/// Same as `Redis is force-deleted`.
#[when("the Redis pod is deleted by force")]
async fn the_redis_pod_is_deleted_by_force(world: &mut World) -> Step {
    world.inject(Victim::Redis, FaultKind::ForceDelete).await
}

/// Same as `Redis is killed`.
#[when("the Redis pod is killed")]
#[when("the Redis container is killed")]
async fn the_redis_container_is_killed(world: &mut World) -> Step {
    world.inject(Victim::Redis, FaultKind::Kill).await
}

/// Same as `Redis is terminated`.
#[when("the Redis container is terminated")]
async fn the_redis_container_is_terminated(world: &mut World) -> Step {
    world.inject(Victim::Redis, FaultKind::Terminate).await
}

/// Same as `Redis is isolated`.
#[when("Redis is cut off from every other pod")]
async fn redis_is_cut_off(world: &mut World) -> Step {
    world.inject(Victim::Redis, FaultKind::Disconnect).await
}

/// Same as `Redis is rolled out`.
#[when("Redis is rolled out anew")]
async fn redis_is_rolled_out_anew(world: &mut World) -> Step {
    faults::redis_is_rolled_out(world).await
}

/// Same as `the master is killed`.
#[when("the master's container is killed")]
async fn the_masters_container_is_killed(world: &mut World) -> Step {
    world.inject(Victim::Master, FaultKind::Kill).await
}

/// Same as `the old master is killed`.
#[when("the old master's container is killed")]
async fn the_old_masters_container_is_killed(world: &mut World) -> Step {
    world.inject(Victim::OldMaster, FaultKind::Kill).await
}

/// Same as `the master is terminated`.
#[when("the master's container is terminated")]
async fn the_masters_container_is_terminated(world: &mut World) -> Step {
    world.inject(Victim::Master, FaultKind::Terminate).await
}

/// Same as `the master is deleted`.
#[when("the master's pod is deleted")]
async fn the_masters_pod_is_deleted(world: &mut World) -> Step {
    world.inject(Victim::Master, FaultKind::Delete).await
}

/// Same as `the master is force-deleted`.
#[when("the master's pod is deleted by force")]
async fn the_masters_pod_is_deleted_by_force(world: &mut World) -> Step {
    world.inject(Victim::Master, FaultKind::ForceDelete).await
}

/// Same as `the master is isolated`.
#[when("the master is cut off from every other Redis and Sentinel")]
async fn the_master_is_cut_off(world: &mut World) -> Step {
    world.inject(Victim::Master, FaultKind::Isolate).await
}

/// Same as `a replica is isolated`.
#[when("a replica is cut off from every other Redis and Sentinel")]
async fn a_replica_is_cut_off(world: &mut World) -> Step {
    world.inject(Victim::Replica, FaultKind::Isolate).await
}

/// Same as `the node of Redis is lost`.
#[when("the node that runs Redis is lost")]
async fn the_node_of_redis_is_lost(world: &mut World) -> Step {
    world.inject(Victim::Redis, FaultKind::LoseNode).await
}

/// Same as `the node of the master is lost`.
#[when("the node that runs the master is lost")]
async fn the_node_of_the_master_is_lost(world: &mut World) -> Step {
    world.inject(Victim::Master, FaultKind::LoseNode).await
}

/// Same as `the node of Redis is drained`.
#[when("the node that runs Redis is drained")]
async fn the_node_of_redis_is_drained(world: &mut World) -> Step {
    faults::the_node_is_drained(world, words::Victim(Victim::Redis)).await
}

/// Same as `the fault is healed`.
#[when("the lost node comes back")]
#[when("the drained node takes pods again")]
async fn the_node_comes_back(world: &mut World) -> Step {
    world.heal().await
}

/// Same as `the fault is healed`, for the network only.
#[when("every link is open again")]
#[when("the way to Redis is open again")]
async fn every_link_is_open_again(world: &mut World) -> Step {
    world.a_fault_is_healed("links are open again");
    world.run().await?.heal_links().await?;
    world.fault.began = Some(Instant::now());
    Ok(())
}

/// Same as `the fault lasts for 10 seconds`.
#[when(expr = "that lasts for {int} seconds more")]
async fn that_lasts(world: &mut World, seconds: u64) -> Step {
    Ok(world.run().await?.pass(Duration::from_secs(seconds)).await?)
}

/// Same as `Redis is ready within 60 seconds`.
/// Fix with probes, without a lasting fault: Shorten the delays of the probes, and let the readiness probe pass once Redis answers.
/// Fix with a start script, without a lasting fault: Shorten any wait in the start script.
/// Fix with a lasting fault: Heal the fault in an earlier step, or expect only that Redis recovers.
/// Fix otherwise: Check the pod's events and log in the evidence, and correct what holds it back.
#[then(expr = "Redis is ready again within {int} seconds")]
async fn redis_is_ready_again(world: &mut World, seconds: u64) -> Step {
    world.premise_of_change();
    world.is_ready_within(Duration::from_secs(seconds), "the document").await
}

/// Same as `Redis is ready within 60 seconds`, with a limit that follows from its probes and grace period.
/// Fix: Check the pod's events and log in the evidence, and correct what holds it back.
#[then("Redis serves again within the time that its manifests give")]
async fn redis_serves_again(world: &mut World) -> Step {
    world.premise_of_change();
    // The kubelet waits 10 s before it restarts a container that has crashed before.
    let limit = world.stage.start_limit()? + world.stage.grace()? + Duration::from_secs(10);
    world.is_ready_within(limit, "the probes and grace period of its manifests").await
}

/// Same as `no acknowledged writes are lost`.
/// Unsafe fix without a persistent volume: Keep the data directory on a persistent volume.
/// Unsafe fix without `appendonly yes`: Set `appendonly yes`.
/// Fix without `appendfsync always`: Set `appendfsync always`.
/// Fix with replicas: Let clients confirm their writes with `WAIT`.
#[then("every acknowledged write is still there")]
async fn every_write_is_still_there(world: &mut World) -> Step {
    let (_, comparison) = world.comparison().await?;
    world.premise_of_change();
    data::none_is_lost(world, &comparison).await
}

/// Same as `all acknowledged writes are lost`.
#[then("every acknowledged write is lost")]
async fn every_write_is_lost(world: &mut World) -> Step {
    let (ledger, comparison) = world.comparison().await?;
    data::all_are_lost(world, &ledger, &comparison, u64::MAX)
}
