//! Adds to the log of faults what steps do, and writes each fault and healing to the evidence.
//!
//! The [`SurvivalRun`] adds its own entries: the faults that it injects, and its polls of Redis.

use super::pods::PodWatch;
use crate::steps::World;
use redis_conformance_base::assumption::{Assumption, VerdictTopic};
use redis_conformance_manifest::ObjectKey;
use redis_conformance_observation::log::{Fact, Impact, Item, READY};
use redis_conformance_survival::run::{SurvivalRun, compose};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

/// What steps need in order to go on with a fault, such as to await its rollout or to heal it.
#[derive(Debug, Default)]
pub(in crate::steps) struct FaultState {
    /// The pods of all workloads since the start of each step that may end one, by its index.
    pub(super) pod_watches: BTreeMap<usize, PodWatch>,
    /// The steps whose rollout the next step waits for.
    pub(super) awaited_rollouts: BTreeSet<usize>,
    /// Why the rollout of the last operation does not finish.
    pub(super) stuck_rollout: Option<String>,
    /// The applications that are stopped, each with the replicas that it had.
    pub(in crate::steps) stopped_applications: BTreeMap<ObjectKey, u64>,
    /// Whether the last request to the replicas came before they had synchronised with a master
    /// that was hit.
    pub(in crate::steps) has_read_stale_replica: bool,
    /// The number of crashes that do not count as an effect of a fault, by the uid of the pod. It
    /// covers the Compose applications that have no restart policy.
    ///
    /// For a pod that ran before the first fault, these are its crashes until then. For a later
    /// pod, they are its crashes until it was first seen running.
    pub(super) baseline_crash_counts: BTreeMap<String, i64>,
    /// The caveats for Cluster set-ups that were restarted after a crash before the first fault.
    pub(super) early_setup_caveats: BTreeMap<ObjectKey, Assumption>,
}

impl World {
    /// Writes the run's new faults to the evidence, and records how they differed from real ones.
    pub(in crate::steps) fn record_faults(&mut self, run: &SurvivalRun) {
        for description in self.fault_timeline.unpublished_faults() {
            publish(self, Fact::Published, "fault", &description);
        }

        self.stage.assumptions.extend(compose::dns_lookup_assumption(run));
        self.stage.assumptions.extend(compose::reboot_address_assumption(run));
        self.stage.assumptions.extend(compose::down_address_assumption(run));
        self.stage.assumptions.extend(run.faults.setup_assumptions());
        if self.fault_timeline.has(&Fact::DeletedGracefully) {
            self.stage.assumptions.mark_topic(VerdictTopic::Stop);
        }
    }

    /// Records that Redis has recovered, if there was a fault.
    pub(in crate::steps) fn record_redis_recovery(&self) {
        if self.fault_timeline.last_fault_or_healing().is_some() {
            publish(self, Fact::Ready, "recovery", READY);
        }
    }
}

/// Calls [`World::record_faults`] with the scenario's run, if it has one.
pub(super) fn update(world: &mut World) {
    if let Some(run) = world.engine.run.clone() {
        world.record_faults(&run);
    }
}

/// Completes the record of the action that caused a failover, once a step has seen the new master.
pub(super) fn record_failover(world: &World, run: &SurvivalRun, began: Instant) {
    let log = &world.fault_timeline;

    // If a command caused the failover, the new master proves that it has hit Redis. The run need
    // not watch that command any longer.
    if let Some((step, effect_began)) = run.faults.watched_fault() {
        log.add_to_step(step, effect_began.unwrap_or(began), Fact::Affected(Impact::Hit));
    }
    run.faults.forget_action();

    log.add(Fact::Timed);
    log.add(Fact::NewMaster(run.master().pod));
    if let Some((_, limit)) = log.recovery_limit() {
        record_bounded_time(world, began + limit.time);
    }
}

/// Records that the current check has held the time since the last fault of Redis to its limit.
/// A check may run after its `deadline`, and has not bounded the time since then.
pub(super) fn record_bounded_time(world: &World, deadline: Instant) {
    world.fault_timeline.add_at(deadline.min(Instant::now()), Fact::Bounded);
}

/// Records that the current step lets Redis come back. The recovery from the last fault counts from
/// `healed` now, so any earlier check of that fault is forgotten.
pub fn restart_recovery_clock(world: &World, healed: Instant) {
    world.fault_timeline.add_at(healed, Fact::Restored);
}

/// Records a fault that the run does not inject, such as the restart of an application.
pub fn record_fault_start(world: &World, description: &str) {
    publish(world, Fact::Began(description.to_owned()), "fault", description);
}

/// Marks the current step as one that heals a fault.
pub fn record_healing_step(world: &World, description: &str) {
    publish(world, Fact::Healing(description.to_owned()), "healed", description);
}

/// Records whether an application still has an item that it was given. `holder` is the application,
/// `kind` says what the item is, such as a `tenant`, and `name` identifies it. Does nothing before
/// the first fault.
pub fn record_item(world: &World, holder: &str, kind: &str, name: &str, is_kept: bool) {
    if !world.fault_timeline.timeline().is_empty() {
        let item = Item { holder: holder.into(), kind: kind.into(), name: name.into(), is_kept };
        world.fault_timeline.add(Fact::Item(Box::new(item)));
    }
}

/// Adds the fact to the log, and its description to the timeline file of the scenario.
fn publish(world: &World, fact: Fact, label: &str, description: &str) {
    world.fault_timeline.add(fact);
    world.evidence().timeline(label, json!({ label: description }));
}
