//! The one record of what each step did to the deployment. Checks read it, and never ask which kind
//! of step it was.

use super::pods::PodWatch;
use crate::{
    manifest::ObjectKey,
    scenario::steps::World,
    survival::{
        observation::Fault,
        run::{Run, tracker::Health},
    },
    verdicts::history::{Contents, Event, EventKind, Limit},
};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

/// What one step did. It is empty if nothing was seen to happen.
#[derive(Debug, Default)]
pub(super) struct FaultRecord {
    /// When it started, if it is a `When` that does more than wait.
    pub(super) started: Option<Instant>,
    /// The team's code may go on after a step that failed.
    pub(super) has_failed: bool,
    /// When the step acted, after its preparations.
    pub(super) acted: Option<Instant>,
    /// It is run for its effect, which only watching can show: a procedure, a variant, or a command
    /// such as `SHUTDOWN`.
    pub(super) is_operation: bool,
    /// When the fault took effect.
    pub(super) began: Option<Instant>,
    pub(super) healed: Option<Instant>,
    pub(super) on_redis: Impact,
    /// The faults that the step injected before its last one.
    pub(super) earlier: Vec<EarlierFault>,
    pub(super) pods: PodWatch,
    /// No rollout of it is left to wait for.
    pub(super) is_rolled_out: bool,
    /// It ended an earlier fault.
    pub(super) is_healing: bool,
    /// The first check after it.
    pub(super) checked_by: Option<usize>,
    /// A step has held its recovery to a limit.
    pub(super) is_timed: bool,
}

/// One of several faults of a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct EarlierFault {
    pub(super) began: Instant,
    /// What polls showed until the next fault. It is empty if the step did not wait for a recovery.
    pub(super) health: Health,
}

/// What a step did to the Redis and Sentinels of the scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Impact {
    #[default]
    None,
    /// They were not healthy for a time, and kept their processes and roles.
    Disturbed,
    /// A process ended, a master lost its role, or a fault was injected with proof.
    Hit,
}

impl FaultRecord {
    /// The moment from which recovery counts.
    pub(super) fn clock(&self) -> Option<Instant> {
        self.healed.max(self.began)
    }

    pub(super) fn has_hit_anything(&self) -> bool {
        let is_of_application = self.began.is_some() && self.on_redis == Impact::None;
        self.on_redis == Impact::Hit || is_of_application || self.pods.ended().next().is_some()
    }
}

/// What was broken and healed in this scenario.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// By the index of the step.
    pub(super) records: BTreeMap<usize, FaultRecord>,
    /// Each fault, each healing and each recovery, in order, for reports.
    pub(in crate::scenario::steps) events: Vec<Event>,
    /// How long recovery from the last fault may take.
    pub(in crate::scenario::steps) limit: Option<Limit>,
    /// What applications had before the faults and after them, for reports.
    pub(in crate::scenario::steps) contents: Vec<Contents>,
    /// The pod that a step has accepted as the new master since the last fault.
    pub(super) promoted: Option<String>,
    /// How many faults of the run are among the events.
    recorded: usize,
    /// The applications that are stopped, each with the replicas that it had.
    pub(in crate::scenario::steps) stopped: BTreeMap<ObjectKey, u64>,
    /// The steps that sent a request to each workload.
    pub(in crate::scenario::steps) requests: BTreeMap<ObjectKey, BTreeSet<usize>>,
    /// The last request to the replicas came before they had synchronised with a master that was
    /// hit.
    pub(in crate::scenario::steps) has_read_stale_replica: bool,
    /// Why the rollout of the last operation does not finish.
    pub(super) stuck_rollout: Option<String>,
    /// The restart counts of the Compose applications without a restart policy that ran before the
    /// first fault, by the uid of the pod.
    pub(super) restarts_before: BTreeMap<String, u64>,
}

impl Timeline {
    /// When the last fault took effect or was healed. Without one, when the last operation was run.
    pub(crate) fn began(&self) -> Option<Instant> {
        let of_fault = self.records.values().filter_map(FaultRecord::clock).max();
        of_fault.or_else(|| self.records.values().rfind(|record| record.is_operation)?.acted)
    }

    /// When the last fault of this step or a later one took effect. Without one, when the last
    /// `When` of them started.
    pub(in crate::scenario::steps) fn last_change_since(&self, step: usize) -> Option<Instant> {
        let records = || self.records.range(step..).rev().map(|(_, record)| record);
        records()
            .find_map(|record| record.began)
            .or_else(|| records().find_map(|record| record.started))
    }

    /// Whether a `When` or a fault came before this step.
    pub(in crate::scenario::steps) fn has_acted_before(&self, step: usize) -> bool {
        self.records
            .range(..step)
            .any(|(_, record)| record.started.is_some() || record.began.is_some())
    }

    /// Whether the last `When` before this step failed.
    pub(in crate::scenario::steps) fn has_failed_before(&self, step: usize) -> bool {
        self.records
            .range(..step)
            .rfind(|(_, record)| record.started.is_some())
            .is_some_and(|(_, record)| record.has_failed)
    }

    /// When a step first did anything that may be a fault.
    pub(in crate::scenario::steps) fn first_action_since(&self, step: usize) -> Option<Instant> {
        self.records.range(step..).find_map(|(_, record)| record.acted)
    }

    /// Whether an operation was run before this step.
    pub(in crate::scenario::steps) fn has_operation_before(&self, step: usize) -> bool {
        self.records.range(..step).any(|(_, record)| record.is_operation)
    }

    /// Whether a step has run a program, and not only sent commands to Redis.
    pub(in crate::scenario::steps) fn may_have_copied_files(&self) -> bool {
        self.records.values().any(|record| record.acted.is_some() && !record.pods.is_empty())
    }

    /// Whether a fault of this step or a later one has hit Redis.
    pub(in crate::scenario::steps) fn has_hit_redis_since(&self, step: usize) -> bool {
        self.records.range(step..).any(|(_, record)| record.on_redis == Impact::Hit)
    }

    /// Whether the last fault before its last request was an operation, and the same processes
    /// answered before and after that.
    pub(super) fn has_spared(&self, workload: &ObjectKey) -> bool {
        let Some(requests) = self.requests.get(workload) else { return false };
        let Some(last_request) = requests.last() else { return false };
        let mut earlier = self.records.range(..last_request);
        let Some((step, record)) =
            earlier.rfind(|(_, record)| record.is_operation || record.has_hit_anything())
        else {
            return false;
        };

        let previous_request = requests.range(..step).next_back().copied().unwrap_or(0);
        record.is_operation
            && record.pods.watches(workload)
            && !self.has_ended_since(workload, previous_request)
    }

    pub(super) fn has_ended_since(&self, workload: &ObjectKey, step: usize) -> bool {
        self.records
            .range(step..)
            .flat_map(|(_, record)| record.pods.ended())
            .any(|ended| ended == workload)
    }

    pub(super) fn last_of_redis(&mut self) -> Option<&mut FaultRecord> {
        self.records.values_mut().rfind(|record| record.on_redis != Impact::None)
    }

    /// The fault that a check of recovery is about. One that has been checked does not stand in for
    /// a later operation without an effect.
    pub(super) fn awaiting_recovery(&mut self) -> Option<&mut FaultRecord> {
        let operation =
            self.records.iter().rfind(|(_, record)| record.is_operation).map(|(step, _)| *step);
        let record = self.last_of_redis()?;
        if record.checked_by.is_some() && record.checked_by < operation {
            None
        } else {
            Some(record)
        }
    }
}

/// The record of the step that runs.
pub(super) fn current(world: &mut World) -> &mut FaultRecord {
    world.fault.records.entry(world.step).or_default()
}

impl World {
    /// Adds to the records what the run has seen since the last call.
    pub(in crate::scenario::steps) fn record_faults(&mut self, run: &Run) {
        let observation = run.observation.borrow();
        let known = std::mem::replace(&mut self.fault.recorded, observation.faults.len());
        let faults = observation.faults.get(known..).unwrap_or_default();
        let age = |fault: &Fault| {
            Duration::from_millis(run.deployment.now_ms().saturating_sub(fault.at_ms))
        };
        for fault in faults {
            add_event(self, EventKind::Fault, &fault.what, age(fault));
            self.fault.promoted = None;
        }

        self.stage.assumed.extend(run.lookup_of_stopped_name());
        self.stage.assumed.extend(run.addresses_after_reboot());
        self.stage.assumed.extend(run.addresses_after_down());

        let mut tracker = run.tracker.borrow_mut();
        if let Some(began) = tracker.injected.take() {
            let record = current(self);
            record.began = Some(began);
            record.on_redis = Impact::Hit;
            let earlier = faults
                .iter()
                .rev()
                .skip(1)
                .filter_map(|fault| Instant::now().checked_sub(age(fault)));
            record
                .earlier
                .extend(earlier.map(|began| EarlierFault { began, health: Health::default() }));
        }
        if let Some((step, effect)) =
            tracker.watched_fault().filter(|(_, effect)| effect.began.is_some())
        {
            let record = self.fault.records.entry(step).or_default();
            record.began = effect.began;
            record.on_redis = if effect.pods.is_empty() { Impact::Disturbed } else { Impact::Hit };
        }
        if let Some(healed) = tracker.health.healed.take() {
            record_healing_of_redis(self, healed);
        }
    }

    pub(in crate::scenario::steps) fn redis_is_back(&mut self) {
        if self.fault.began().is_some() {
            add_event(self, EventKind::Ready, "Redis is ready again", Duration::ZERO);
        }
    }
}

/// [`World::record_faults`] for the scenario's run, if it has one.
pub(super) fn update(world: &mut World) {
    if let Some(run) = world.engine.run.clone() {
        world.record_faults(&run);
    }
}

/// Before the present step injects a further fault, keeps the recovery from its last one.
pub(super) fn keep_last_recovery(world: &mut World, run: &Run) {
    let record = current(world);
    if let Some(began) = record.clock() {
        record.earlier.push(EarlierFault { began, health: run.tracker.borrow().health });
    }
}

/// A step has seen the new master. That completes the record of the action that caused the
/// failover.
pub(super) fn record_failover(world: &mut World, run: &Run, began: Instant) {
    world.record_faults(run);
    let mut tracker = run.tracker.borrow_mut();
    if let Some((step, _)) = tracker.watched_fault() {
        let record = world.fault.records.entry(step).or_default();
        record.began.get_or_insert(began);
        record.on_redis = Impact::Hit;
    }
    tracker.forget_action();
    if let Some(record) = world.fault.last_of_redis() {
        record.is_timed = true;
    }
}

/// The present step lets Redis come back, so its recovery counts from this moment.
pub(crate) fn record_healing_of_redis(world: &mut World, healed: Instant) {
    current(world).is_healing = true;
    if let Some(record) = world.fault.last_of_redis() {
        record.healed = Some(healed);
        record.is_timed = false;
        record.checked_by = None;
    }
}

/// Records a fault that the run does not inject, such as the restart of an application.
pub(crate) fn a_fault_begins(world: &mut World, what: &str) {
    current(world).began = Some(Instant::now());
    add_event(world, EventKind::Fault, what, Duration::ZERO);
}

pub(crate) fn a_fault_is_healed(world: &mut World, what: &str) {
    current(world).is_healing = true;
    add_event(world, EventKind::Healed, what, Duration::ZERO);
}

/// Records whether an application still has an item that it was given, such as the `tenant` with
/// this name.
pub(crate) fn record_item(world: &mut World, holder: &str, item: &str, name: &str, is_kept: bool) {
    if world.fault.events.is_empty() {
        return;
    }
    let all = &mut world.fault.contents;
    let index = all.iter().position(|contents| contents.holder == holder).unwrap_or(all.len());
    if index == all.len() {
        all.push(Contents {
            holder: holder.to_owned(),
            item: item.to_owned(),
            ..Contents::default()
        });
    }

    let contents = &mut all[index];
    contents.before.insert(name.to_owned());
    if is_kept {
        contents.after.insert(name.to_owned());
    } else {
        contents.after.remove(name);
    }
}

fn add_event(world: &mut World, kind: EventKind, what: &str, ago: Duration) {
    world.fault.events.push(Event {
        at: world.stage.evidence().clock().elapsed().saturating_sub(ago),
        kind,
        what: what.to_owned(),
    });
    let kind = match kind {
        EventKind::Fault => "fault",
        EventKind::Healed => "healed",
        _ => "recovery",
    };
    world.stage.evidence().timeline(kind, json!({ kind: what }));
}
