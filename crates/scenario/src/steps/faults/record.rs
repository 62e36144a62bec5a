//! Records what each step of a scenario did to the deployment. Checks read these records, and never
//! ask which kind of step caused a fault. Steps are identified by their index in the scenario.
//!
//! A fault is either injected, with proof that it happened, or is the effect of an *operation*. An
//! operation is a shell procedure, a changed variant of the manifests that a step applies, or a
//! command such as `SHUTDOWN`. Only polls can show its effect.
//!
//! The [`SurvivalRun`] injects the faults and polls Redis. Its `tracker` watches the effect of the
//! last operation, and the recovery from the last fault.

use super::pods::PodWatch;
use crate::steps::World;
use redis_conformance_base::assumption::{Assumption, VerdictTopic};
use redis_conformance_manifest::ObjectKey;
use redis_conformance_observation::observation::InjectedFault;
use redis_conformance_survival::run::{SurvivalRun, tracker::RecoveryTimes};
use redis_conformance_verdicts::history::{Contents, Event, EventKind, Limit};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

/// The effects of one step. It is empty if nothing was seen to happen.
///
/// The first times follow each other. For example, a step with a shell procedure starts, prepares
/// the clients, and then takes its action: it runs the script. The fault begins when Redis is
/// affected.
#[derive(Debug, Default)]
pub(super) struct FaultRecord {
    /// When the step started. It is set only for a `When` step that does more than wait.
    pub(super) step_started_at: Option<Instant>,
    /// Whether the step failed. A scenario that a user drives from Rust code may go on after that.
    pub(super) has_failed: bool,
    /// When the step sent its command or ran its procedure, after its preparations.
    pub(super) action_taken_at: Option<Instant>,
    /// Whether the step is an operation: a procedure, a changed variant of the manifests or a
    /// command such as `SHUTDOWN`, whose effect only polls can show.
    pub(super) is_operation: bool,
    /// When the fault took effect.
    pub(super) fault_began_at: Option<Instant>,
    /// When a step healed the fault.
    pub(super) fault_healed_at: Option<Instant>,
    pub(super) redis_impact: RedisImpact,
    /// The faults that the step injected before its last one.
    pub(super) earlier_faults: Vec<EarlierFault>,
    /// Tracks the pods of all workloads from the start of the step.
    pub(super) pods: PodWatch,
    /// Whether later steps no longer wait for a rollout that this step caused. The rollout may have
    /// finished or be stuck.
    pub(super) is_rollout_wait_over: bool,
    /// Whether the step ended an earlier fault.
    pub(super) is_healing: bool,
    /// The index of the first `Then` step after the fault.
    pub(super) first_check_step: Option<usize>,
    /// Whether a step has checked the recovery from the fault against a time limit.
    pub(super) is_recovery_timed: bool,
    /// The end of the last check that held the time since the fault to a limit of its own.
    pub(super) bounded_until: Option<Instant>,
    /// Whether a step has checked the recoveries from `earlier_faults` against a time limit.
    pub(super) are_earlier_faults_timed: bool,
}

/// The moment from which the time until Redis is ready counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClockStart {
    pub(super) at: Instant,
    /// Names the moment in a message, such as `the fault`.
    pub(super) description: &'static str,
}

/// A fault after which the same step injected another one.
#[derive(Clone, Copy, Debug)]
pub(super) struct EarlierFault {
    pub(super) began: Instant,
    /// When polls saw Redis recover before the next fault. It is empty if the step did not wait for
    /// a recovery.
    pub(super) recovery_times: RecoveryTimes,
}

/// The effect of a step on the Redis and Sentinels of the scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RedisImpact {
    #[default]
    None,
    /// They were unhealthy for a time, but kept their processes and roles.
    Disturbed,
    /// A process ended, a master lost its role, or a fault was injected with proof.
    Hit,
}

impl FaultRecord {
    /// Returns the moment from which recovery counts: the fault or its healing, whichever is later.
    pub(super) fn recovery_start(&self) -> Option<Instant> {
        self.fault_healed_at.max(self.fault_began_at)
    }

    /// Returns where the part of the outage begins that no check has bounded yet.
    pub(super) fn unbounded_since(&self) -> Option<ClockStart> {
        let moments = [
            (self.fault_began_at, "the fault"),
            (self.fault_healed_at, "the healing of the fault"),
            (self.bounded_until, "the end of the last check with a time limit"),
        ];
        moments
            .into_iter()
            .filter_map(|(at, description)| Some(ClockStart { at: at?, description }))
            .max_by_key(|start| start.at)
    }

    /// Whether the step hit Redis, injected a fault into an application, or ended any process.
    pub(super) fn has_hit_anything(&self) -> bool {
        // A fault that began without any effect on Redis was aimed at an application.
        let hit_application =
            self.fault_began_at.is_some() && self.redis_impact == RedisImpact::None;
        self.redis_impact == RedisImpact::Hit
            || hit_application
            || self.pods.with_ended_process().next().is_some()
    }
}

/// The faults and healings of one scenario.
#[derive(Debug, Default)]
pub struct FaultTimeline {
    /// The record of each step, by its index.
    pub(super) records: BTreeMap<usize, FaultRecord>,
    /// Each fault, each healing and each recovery, in order, for reports.
    pub(in crate::steps) events: Vec<Event>,
    /// How long recovery from the last fault may take.
    pub(in crate::steps) recovery_limit: Option<Limit>,
    /// The items that applications had before the faults and after them, for reports.
    pub(in crate::steps) application_contents: Vec<Contents>,
    /// The pod that a step has accepted as the new master since the last fault.
    pub(super) accepted_new_master: Option<String>,
    /// How many of the run's faults have been added to `events` so far.
    recorded_fault_count: usize,
    /// The applications that are stopped, each with the replicas that it had.
    pub(in crate::steps) stopped_applications: BTreeMap<ObjectKey, u64>,
    /// The steps that sent a request to each workload.
    pub(in crate::steps) request_steps: BTreeMap<ObjectKey, BTreeSet<usize>>,
    /// Whether the last request to the replicas came before they had synchronised with a master
    /// that was hit.
    pub(in crate::steps) has_read_stale_replica: bool,
    /// Why the rollout of the last operation does not finish.
    pub(super) stuck_rollout: Option<String>,
    /// The number of crashes that do not count as an effect of a fault, by the uid of the pod. It
    /// covers the Compose applications that have no restart policy.
    ///
    /// For a pod that ran before the first fault, these are its crashes until then. For a later
    /// pod, they are its crashes until it was first seen running.
    pub(super) baseline_crash_counts: BTreeMap<String, i64>,
    /// The caveats for Cluster set-ups that were restarted after a crash before the first fault.
    pub(super) early_setup_caveats: BTreeMap<ObjectKey, Assumption>,
}

impl FaultTimeline {
    /// Returns when the last fault took effect or was healed. Without a fault, returns when the
    /// last operation was run.
    pub fn last_fault_or_healing(&self) -> Option<Instant> {
        let last_fault = self.records.values().filter_map(FaultRecord::recovery_start).max();
        last_fault
            .or_else(|| self.records.values().rfind(|record| record.is_operation)?.action_taken_at)
    }

    /// Returns when the last fault took effect, among the steps from `first_step` on. Without a
    /// fault, returns when the last `When` among those steps started.
    pub(in crate::steps) fn last_change_since(&self, first_step: usize) -> Option<Instant> {
        let newest_first = || self.records.range(first_step..).rev().map(|(_, record)| record);
        let last_fault = newest_first().find_map(|record| record.fault_began_at);
        last_fault.or_else(|| newest_first().find_map(|record| record.step_started_at))
    }

    /// Whether a `When` or a fault came before this step.
    pub(in crate::steps) fn has_when_or_fault_before(&self, step: usize) -> bool {
        self.records
            .range(..step)
            .any(|(_, record)| record.step_started_at.is_some() || record.fault_began_at.is_some())
    }

    /// Whether the last `When` before this step failed.
    pub(in crate::steps) fn has_failed_before(&self, step: usize) -> bool {
        self.records
            .range(..step)
            .rfind(|(_, record)| record.step_started_at.is_some())
            .is_some_and(|(_, record)| record.has_failed)
    }

    /// Returns when a step from `first_step` on first did anything that may be a fault.
    pub(in crate::steps) fn first_action_since(&self, first_step: usize) -> Option<Instant> {
        self.records.range(first_step..).find_map(|(_, record)| record.action_taken_at)
    }

    /// Whether an operation was run before this step.
    pub(in crate::steps) fn has_operation_before(&self, step: usize) -> bool {
        self.records.range(..step).any(|(_, record)| record.is_operation)
    }

    /// Whether a step may have copied files, such as a snapshot for a backup. A step that runs a
    /// program may, and one that only sends a command to Redis may not.
    pub(in crate::steps) fn may_have_copied_files(&self) -> bool {
        // Pods are watched during a step that runs a program, but not during a Redis command.
        self.records
            .values()
            .any(|record| record.action_taken_at.is_some() && !record.pods.is_empty())
    }

    /// Whether the fault of a step from `first_step` on has hit Redis.
    pub(in crate::steps) fn has_hit_redis_since(&self, first_step: usize) -> bool {
        self.records.range(first_step..).any(|(_, record)| record.redis_impact == RedisImpact::Hit)
    }

    /// Whether an operation has left the workload's processes running, so that the same processes
    /// answered requests before and after it.
    ///
    /// For example, a scenario sends a request to `shop`, runs a procedure that was meant to
    /// restart `shop` but deletes no pod, and sends another request. The second answer proves
    /// nothing about a restart.
    pub(super) fn has_spared(&self, workload: &ObjectKey) -> bool {
        let Some(request_steps) = self.request_steps.get(workload) else { return false };
        let Some(last_request_step) = request_steps.last() else { return false };

        // Only the last fault or operation before the workload's last request counts.
        let mut earlier_records = self.records.range(..last_request_step);
        let Some((step, record)) =
            earlier_records.rfind(|(_, record)| record.is_operation || record.has_hit_anything())
        else {
            return false;
        };

        // Look for a restart since the last request before that step, or since the first step if
        // there was no such request.
        let previous_request_step = request_steps.range(..step).next_back().copied().unwrap_or(0);
        record.is_operation
            && record.pods.watches(workload)
            && !self.has_ended_since(workload, previous_request_step)
    }

    /// Whether a step from `first_step` on has ended a process of the workload.
    pub(super) fn has_ended_since(&self, workload: &ObjectKey, first_step: usize) -> bool {
        self.records
            .range(first_step..)
            .flat_map(|(_, record)| record.pods.with_ended_process())
            .any(|ended| ended == workload)
    }

    /// Returns the record of the last step that had any effect on Redis.
    pub(super) fn last_redis_record(&mut self) -> Option<&mut FaultRecord> {
        self.records.values_mut().rfind(|record| record.redis_impact != RedisImpact::None)
    }

    /// Returns the fault that a check of recovery is about: the last one that had an effect on
    /// Redis.
    ///
    /// Returns `None` if there is none, or if an operation has followed its check. For example,
    /// Redis is killed and checked, and then a procedure deletes no pod. The next check is about
    /// that procedure, and must not take credit for the kill.
    pub(super) fn fault_awaiting_recovery(&mut self) -> Option<&mut FaultRecord> {
        let last_operation_step =
            self.records.iter().rfind(|(_, record)| record.is_operation).map(|(step, _)| *step);
        let record = self.last_redis_record()?;
        if let Some(check_step) = record.first_check_step
            && last_operation_step.is_some_and(|operation_step| check_step < operation_step)
        {
            return None;
        }
        Some(record)
    }
}

/// Returns the record of the current step, and creates it if needed.
pub(super) fn current(world: &mut World) -> &mut FaultRecord {
    world.fault_timeline.records.entry(world.step_index).or_default()
}

impl World {
    /// Adds to the records what the run has seen since the last call.
    pub(in crate::steps) fn record_faults(&mut self, run: &SurvivalRun) {
        let observation = run.observation();
        let already_recorded = std::mem::replace(
            &mut self.fault_timeline.recorded_fault_count,
            observation.faults.len(),
        );
        let new_faults = observation.faults.get(already_recorded..).unwrap_or_default();
        for fault in new_faults {
            add_event(self, EventKind::Fault, &fault.what, fault_age(run, fault));
            self.fault_timeline.accepted_new_master = None;
        }

        // Each assumption is a way in which the faults so far have differed from real ones.
        self.stage.assumptions.extend(run.dns_lookup_assumption());
        self.stage.assumptions.extend(run.reboot_address_assumption());
        self.stage.assumptions.extend(run.down_address_assumption());
        self.stage.assumptions.extend(run.tracker.borrow().setup_assumptions.clone());
        if run.tracker.borrow().has_deleted_gracefully {
            self.stage.assumptions.mark_topic(VerdictTopic::Stop);
        }

        // The tracker may have seen an injection, the effect of an operation, and a healing. The
        // times of the injection and the healing are taken out of it, so that each is recorded only
        // once.
        let mut tracker = run.tracker.borrow_mut();
        if let Some(began) = tracker.injected_at.take() {
            record_injection(current(self), run, began, new_faults);
        }
        if let Some((step, effect)) = tracker.watched_fault()
            && effect.began.is_some()
        {
            let record = self.fault_timeline.records.entry(step).or_default();
            record.fault_began_at = effect.began;
            // `effect.pods` lists the pods that the operation has hit.
            record.redis_impact =
                if effect.pods.is_empty() { RedisImpact::Disturbed } else { RedisImpact::Hit };
        }
        if let Some(healed) = tracker.recovery_times.healed_at.take() {
            restart_recovery_clock(self, healed);
        }
    }

    /// Adds the recovery of Redis to the events, if there was a fault.
    pub(in crate::steps) fn record_redis_recovery(&mut self) {
        if self.fault_timeline.last_fault_or_healing().is_some() {
            add_event(self, EventKind::Ready, "Redis is ready again", Duration::ZERO);
        }
    }
}

/// Records that the run has injected these faults. The last of them took effect at `began`.
fn record_injection(
    record: &mut FaultRecord,
    run: &SurvivalRun,
    began: Instant,
    faults: &[InjectedFault],
) {
    record.fault_began_at = Some(began);
    record.redis_impact = RedisImpact::Hit;

    // All faults but the last are earlier ones, such as the first nodes of a step that drains each.
    for earlier in faults.iter().rev().skip(1) {
        if let Some(began) = Instant::now().checked_sub(fault_age(run, earlier)) {
            record
                .earlier_faults
                .push(EarlierFault { began, recovery_times: RecoveryTimes::default() });
        }
    }
}

fn fault_age(run: &SurvivalRun, fault: &InjectedFault) -> Duration {
    Duration::from_millis(run.deployment.now_ms().saturating_sub(fault.at_ms))
}

/// Calls [`World::record_faults`] with the scenario's run, if it has one.
pub(super) fn update(world: &mut World) {
    if let Some(run) = world.engine.run.clone() {
        world.record_faults(&run);
    }
}

/// Saves the recovery from the current step's last fault, before the step injects another one.
pub(super) fn save_as_earlier_fault(world: &mut World, run: &SurvivalRun) {
    let record = current(world);
    if let Some(began) = record.recovery_start() {
        record
            .earlier_faults
            .push(EarlierFault { began, recovery_times: run.tracker.borrow().recovery_times });
    }
}

/// Completes the record of the action that caused a failover, once a step has seen the new master.
pub(super) fn record_failover(world: &mut World, run: &SurvivalRun, began: Instant) {
    world.record_faults(run);

    // If a command caused the failover, the new master proves that it has hit Redis. The tracker
    // need not watch that command any longer.
    let mut tracker = run.tracker.borrow_mut();
    if let Some((step, _)) = tracker.watched_fault() {
        let record = world.fault_timeline.records.entry(step).or_default();
        record.fault_began_at.get_or_insert(began);
        record.redis_impact = RedisImpact::Hit;
    }
    tracker.forget_action();
    drop(tracker);

    if let Some(record) = world.fault_timeline.last_redis_record() {
        record.is_recovery_timed = true;
    }
    if let Some(Limit { span, .. }) = &world.fault_timeline.recovery_limit {
        record_bounded_time(world, began + span.until.saturating_sub(span.from));
    }
}

/// Records that the current check has held the time since the last fault of Redis to its limit.
/// A check may run after its `deadline`, and has not bounded the time since then.
pub(super) fn record_bounded_time(world: &mut World, deadline: Instant) {
    update(world);
    if let Some(record) = world.fault_timeline.last_redis_record() {
        record.bounded_until = record.bounded_until.max(Some(deadline.min(Instant::now())));
    }
}

/// Records that the current step lets Redis come back. The recovery from the last fault counts from
/// `healed` now, so any earlier check of that fault is forgotten.
pub fn restart_recovery_clock(world: &mut World, healed: Instant) {
    current(world).is_healing = true;
    if let Some(record) = world.fault_timeline.last_redis_record() {
        record.fault_healed_at = Some(healed);
        record.is_recovery_timed = false;
        record.first_check_step = None;
    }
}

/// Records a fault that the run does not inject, such as the restart of an application.
pub fn record_fault_start(world: &mut World, description: &str) {
    current(world).fault_began_at = Some(Instant::now());
    add_event(world, EventKind::Fault, description, Duration::ZERO);
}

/// Marks the current step as one that heals a fault, and adds the healing to the report's events.
pub fn record_healing_step(world: &mut World, description: &str) {
    current(world).is_healing = true;
    add_event(world, EventKind::Healed, description, Duration::ZERO);
}

/// Records whether an application still has an item that it was given. `holder` is the application,
/// `item_kind` says what the item is, such as a `tenant`, and `name` identifies it. Does nothing
/// before the first fault.
pub fn record_item(world: &mut World, holder: &str, item_kind: &str, name: &str, is_kept: bool) {
    if world.fault_timeline.events.is_empty() {
        return;
    }

    let holders = &mut world.fault_timeline.application_contents;
    let index = match holders.iter().position(|contents| contents.holder == holder) {
        Some(index) => index,
        None => {
            holders.push(Contents {
                holder: holder.to_owned(),
                item: item_kind.to_owned(),
                ..Contents::default()
            });
            holders.len() - 1
        }
    };

    let contents = &mut holders[index];
    contents.before.insert(name.to_owned());
    if is_kept {
        contents.after.insert(name.to_owned());
    } else {
        contents.after.remove(name);
    }
}

/// Adds an event to the report's events and to the timeline file of the scenario. `age` is how long
/// ago the event happened.
fn add_event(world: &mut World, kind: EventKind, description: &str, age: Duration) {
    let at = world.stage.evidence().clock().elapsed().saturating_sub(age);
    world.fault_timeline.events.push(Event { at, kind, what: description.to_owned() });

    let label = match kind {
        EventKind::Fault => "fault",
        EventKind::Healed => "healed",
        _ => "recovery",
    };
    world.stage.evidence().timeline(label, json!({ label: description }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::no_check(None, None, 0, "the fault")]
    #[case::a_check(None, Some(5), 5, "the end of the last check with a time limit")]
    #[case::healed_after_a_check(Some(9), Some(5), 9, "the healing of the fault")]
    fn time_that_a_check_has_bounded_is_not_counted_again(
        #[case] healed: Option<u64>,
        #[case] bounded: Option<u64>,
        #[case] expected: u64,
        #[case] description: &'static str,
    ) {
        let began = Instant::now();
        let after = |seconds| began + Duration::from_secs(seconds);
        let record = FaultRecord {
            fault_began_at: Some(began),
            fault_healed_at: healed.map(after),
            bounded_until: bounded.map(after),
            ..FaultRecord::default()
        };
        assert_eq!(record.unbounded_since(), Some(ClockStart { at: after(expected), description }));
    }
}
