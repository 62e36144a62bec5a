//! Says on the line of a guarantee where its fault was milder than its words, or than in production.

use super::{
    record::{self, FaultRecord},
    retried,
    watch::unfinished_rollout,
};
use crate::{
    base::assumption::{Assumption, Effect, Kind},
    manifest::ObjectKey,
    plan::spec::Property,
    scenario::steps::{Failure, Step, World},
    survival::{
        Event,
        observation::Shard,
        persistence::{Persistence, Storage},
        run::Run,
    },
};
use cucumber::gherkin::StepType;
use std::collections::BTreeSet;

/// `phrase` stands on the line of the guarantee.
pub(in crate::scenario::steps) fn qualify(world: &mut World, phrase: &str, reason: impl Into<String>) {
    world.stage.assumed.add(Assumption::new(Kind::Caveat, Effect::Helps, phrase, reason));
}

/// For a scenario whose steps have passed.
pub(crate) async fn qualify_pass(world: &mut World) -> Step {
    Box::pin(retried::qualify_pass(world)).await?;
    if world.stage.case.tagged_event().is_some() {
        return Ok(());
    }
    record::update(world);

    let is_empty = |world: &World| !world.fault.records.values().any(FaultRecord::has_hit_anything);
    // No step shows whether a team meant its operation as a restart. Those of the built-in documents are known.
    let is_backup = world.stage.case.scenario.steps.last().is_some_and(|step| Property::ChecksBackup.is_of(step));
    let may_mean_restart = world.fault.has_operation_before(world.step) && !is_backup && !world.stage.case.is_built_in();
    if let Some(reason) = unfinished_rollout(world).await? {
        qualify(world, "before the end of the rollout", reason);
    } else if may_mean_restart && is_empty(world) {
        qualify_unless_redis_was_hit(world, 0);
    } else if may_mean_restart {
        qualify_spared_pods(world).await?;
    }

    if world.fault.has_read_stale_replica {
        let reason = "a replica answered before it had the data of its master; first wait with: Then Redis recovers within 60 seconds";
        qualify(world, "before the replicas synchronised", reason);
    }

    let mut checks = world.stage.case.scenario.steps.iter().filter(|step| step.ty == StepType::Then);
    let may_check_data = checks.any(|step| !Property::IgnoresData.is_of(step));
    if may_check_data && world.engine.run.as_deref().is_some_and(rests_on_page_cache) {
        let reason = "the lost node kept the writes that Redis had not synced; test their loss with: When \"power-cut\" happens to it";
        qualify(world, "without a power cut", reason);
    }
    Ok(())
}

/// Names the workloads whose old pods outlived an operation that may have been meant to replace them.
async fn qualify_spared_pods(world: &mut World) -> Step {
    let spared: Vec<ObjectKey> = world.fault.requests.keys().filter(|key| world.fault.has_spared(key)).cloned().collect();
    for workload in &spared {
        let again = if world.fault.has_ended_since(workload, 0) { " again" } else { "" };
        let reason = format!("{workload} answered from the pods that it had before");
        qualify(world, &format!("{} did not restart{again}", workload.name), reason);
    }

    let target = world.stage.target().await?;
    let mut held_back = BTreeSet::new();
    for record in world.fault.records.values().filter(|record| record.is_operation) {
        held_back.extend(record.pods.held_back(target.as_ref()).await?);
    }
    for workload in held_back.iter().filter(|workload| !spared.contains(workload)) {
        qualify(world, "with old pods left", format!("`partition`, `paused` or `OnDelete` kept {workload} from replacing all its pods"));
    }
    Ok(())
}

/// For a check that data or readiness has outlasted the steps from this one on.
pub(in crate::scenario::steps) fn qualify_unless_redis_was_hit(world: &mut World, step: usize) {
    // A restore needs no restart.
    if world.grounds.data_was_deleted {
        return;
    }
    if world.fault.has_hit_redis_since(step) {
        if world.fault.awaiting_recovery().is_none() {
            qualify(world, "Redis did not restart again", "the commands since the check of the last fault ended no Redis");
        }
    } else if world.fault.records.range(step..).any(|(_, record)| record.has_hit_anything()) {
        qualify(world, "Redis did not restart", "the steps before the check ended no Redis, and no master changed");
    } else {
        qualify(world, "nothing restarted", "the steps before the check ended no process, and no master changed");
    }
}

/// Fails if a check of the data would read a pod that should have been replaced.
pub(in crate::scenario::steps) async fn require_finished_rollout(world: &mut World) -> Step {
    match unfinished_rollout(world).await? {
        Some(reason) => Err(Failure::skipped(format!("only the old pods could be read: {reason}"))),
        None => Ok(()),
    }
}

/// Whether a master has read its data from a node that was stopped, and would lose some at a power cut.
fn rests_on_page_cache(run: &Run) -> bool {
    let stopped = &run.tracker.borrow().on_stopped_nodes;
    let observation = run.observation.borrow();
    for (shard, master) in observation.shards.iter().zip(run.shard_masters()) {
        let has_run_elsewhere = observation.before.view.redis().any(|(old, _)| old.pod == master.pod && !stopped.contains(&old.pod));
        let syncs_later = shard.persistence.append_only && shard.config.get("appendfsync").is_none_or(|policy| policy != "always");
        if !stopped.is_empty() && !has_run_elsewhere && syncs_later {
            return true;
        }
    }
    false
}

/// For a check that all writes are lost.
pub(in crate::scenario::steps) fn qualify_total_loss(world: &mut World) {
    let Some(run) = world.engine.run.clone().filter(|_| !world.grounds.data_was_deleted) else { return };
    let observation = run.observation.borrow();
    let has_same_pod = observation.before.view.redis().any(|(old, _)| old.uid == run.master().uid);
    let event = observation.event.unwrap_or(if has_same_pod { Event::ContainerKilled } else { Event::PodForceDeleted });
    if observation.shards.iter().any(|shard| would_keep_a_snapshot(shard, event)) {
        let reason = "the fault came before a save rule took a snapshot; older writes would survive on the volume";
        qualify(world, "only before the first snapshot", reason);
    }
}

fn would_keep_a_snapshot(shard: &Shard, event: Event) -> bool {
    let persistence = &shard.persistence;
    let is_on_volume = persistence.storage != Storage::BesideClaim && !persistence.has_misplaced_volume;
    let with_file = Persistence { append_only: true, ..persistence.clone() };
    let keeps_files = persistence.source.is_some() || is_on_volume && with_file.promise(event).is_some();
    let has_only_snapshots = persistence.snapshots && !persistence.append_only;
    has_only_snapshots && keeps_files && !event.spec().graceful
}

/// For a check of recovery: the run starts a Compose service again that Docker would leave stopped.
pub(super) fn qualify_restart_without_policy(world: &mut World, run: &Run) -> Step {
    let observation = run.observation.borrow();
    let Some(fault) = observation.faults.last() else { return Ok(()) };
    let was_started_on_purpose = !fault.stops.is_empty() || world.fault.last_of_redis().is_some_and(|record| record.healed.is_some());
    let has_restarted = run.view().redis().any(|(member, _)| member.restarts > 0 && fault.pods.contains(&member.pod));
    if has_restarted && !was_started_on_purpose && world.stage.redis_object()?.missing_restart_policy().is_some() {
        qualify(world, "restarted by the test", "Docker leaves this Redis stopped; set `restart: unless-stopped`");
    }
    Ok(())
}
