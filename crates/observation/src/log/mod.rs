//! The one record of a scenario's faults: an append-only log whose entries all have the monotonic
//! clock of this process.
//!
//! The engine adds its polls and the faults that it injects, and steps add what they did and
//! checked. Everything else is a query, which reads nothing but the entries. So no check asks which
//! kind of step caused a fault. Steps are identified by their index in the scenario.

mod effects;
mod entry;
mod recovery;
#[cfg(test)]
mod tests;

use crate::observation::InjectedFault;
pub use effects::StepEffect;
use entry::Entry;
pub use entry::{Fact, FaultDetail, Health, Impact, Item, Onset, RecoveryLimit, WorkloadEffect};
pub use recovery::{Condition, POLL_GAP, Recovery, Timing};
use redis_conformance_manifest::ObjectKey;
use std::{
    cell::{Cell, Ref, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::{Duration, Instant},
};

/// A handle of the log. A clone adds to the same entries.
#[derive(Clone, Debug, Default)]
pub struct FaultLog {
    entries: Rc<RefCell<Vec<Entry>>>,
    step: Rc<Cell<usize>>,
}

/// The kind of a moment that the timeline of a report shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Milestone {
    Fault,
    Healed,
    Ready,
}

/// Adding entries.
impl FaultLog {
    /// Makes this the step to which later entries belong.
    pub fn enter_step(&self, step: usize) {
        self.step.set(step);
    }

    pub fn add(&self, fact: Fact) {
        self.add_at(Instant::now(), fact);
    }

    pub fn add_at(&self, at: Instant, fact: Fact) {
        self.add_to_step(self.step.get(), at, fact);
    }

    pub fn add_to_step(&self, step: usize, at: Instant, fact: Fact) {
        self.entries.borrow_mut().push(Entry { at, step, fact });
    }

    /// Adds the entries that a run made before it joined this log.
    pub fn append(&self, other: &Self) {
        for entry in other.entries.borrow().iter() {
            self.add_at(entry.at, entry.fact.clone());
        }
    }

    /// Returns what `select` makes of the entries, oldest first.
    fn select<T, C: FromIterator<T>>(&self, select: impl FnMut(&Entry) -> Option<T>) -> C {
        self.entries.borrow().iter().filter_map(select).collect()
    }

    /// Returns the steps that have this fact, each with the time of its last such entry.
    fn steps_with(&self, fact: &Fact) -> BTreeMap<usize, Instant> {
        self.select(|entry| (entry.fact == *fact).then_some((entry.step, entry.at)))
    }

    /// Returns the entries after the last one for which `is_start` holds, or else all.
    fn since(&self, is_start: impl Fn(&Fact) -> bool) -> Ref<'_, [Entry]> {
        Ref::map(self.entries.borrow(), |entries| {
            entries.rsplit(|entry| is_start(&entry.fact)).next().unwrap_or_default()
        })
    }
}

/// The faults of Redis, and what the current run has done.
impl FaultLog {
    /// Returns the moment that is this many milliseconds after the start of the run. The times of
    /// an observation count from there.
    pub fn instant(&self, at_ms: u64) -> Instant {
        let start = self.steps_with(&Fact::RunBegan).into_values().next_back();
        start.expect("a run adds its start first") + Duration::from_millis(at_ms)
    }

    /// Returns the injected and suspected faults as an observation stores them.
    pub fn faults(&self) -> Vec<InjectedFault> {
        let run_start = self.instant(0);
        let mut faults: Vec<InjectedFault> = Vec::new();
        for entry in self.entries.borrow().iter() {
            match (&entry.fact, faults.last_mut()) {
                (Fact::Injected(onset) | Fact::Suspected(onset), _) => {
                    let Onset { what, pods, master } = (**onset).clone();
                    let at_ms = (entry.at - run_start).as_millis().try_into().unwrap_or(u64::MAX);
                    faults.push(InjectedFault { at_ms, what, pods, master, ..Default::default() });
                }
                (Fact::Detail(detail), Some(fault)) => add_detail(fault, (**detail).clone()),
                _ => {}
            }
        }
        faults
    }

    /// Whether the current run has added this fact.
    pub fn has(&self, fact: &Fact) -> bool {
        self.since(is_run_start).iter().any(|entry| entry.fact == *fact)
    }

    pub fn has_stopped_a_node(&self) -> bool {
        self.since(is_run_start).iter().any(|entry| matches!(entry.fact, Fact::NodeStopped(_)))
    }

    /// Whether Compose containers kept their addresses at the last `down`; `None` without one.
    pub fn kept_addresses(&self) -> Option<bool> {
        self.since(is_run_start).iter().rev().find_map(|entry| match entry.fact {
            Fact::AddressesKept(are_kept) => Some(are_kept),
            _ => None,
        })
    }

    /// Whether the pod's Compose container has ended, and nothing has started it since.
    pub fn is_left_stopped(&self, pod: &str) -> bool {
        let (start, stop) = (Fact::StartRequested(pod.into()), Fact::LeftStopped(pod.into()));
        self.since(|fact| *fact == start || is_run_start(fact))
            .iter()
            .any(|entry| entry.fact == stop)
    }

    /// Counts the faults since a start of this pod was last requested, or else all.
    pub fn faults_since_start_of(&self, pod: &str) -> usize {
        let start = Fact::StartRequested(pod.into());
        self.since(|fact| *fact == start).iter().filter_map(|entry| onset(&entry.fact)).count()
    }
}

/// Recovery.
impl FaultLog {
    /// Returns what the polls have shown since the last fault or healing.
    pub fn recovery(&self, condition: Condition) -> Recovery {
        Recovery::of(&self.entries.borrow(), condition)
    }

    /// Returns when each fault began that the step injected before its last one, as when it
    /// deletes each pod in turn, and what the polls showed until the next one.
    pub fn earlier_recoveries(
        &self,
        effect: &StepEffect,
        condition: Condition,
    ) -> Vec<(Instant, Recovery)> {
        let entries = self.entries.borrow();
        let faults = effect.earlier_faults.iter();
        faults.map(|&(began, end)| (began, Recovery::of(&entries[..end], condition))).collect()
    }

    /// Returns the effect of each step, by its index.
    pub fn effects(&self) -> BTreeMap<usize, StepEffect> {
        effects::by_step(&self.entries.borrow())
    }

    /// Returns the effect of the last step that had any on Redis.
    pub fn last_redis_fault(&self) -> Option<StepEffect> {
        self.effects().into_values().rfind(StepEffect::concerns_redis)
    }

    /// Returns the fault that a check of recovery is about: the last one of Redis.
    ///
    /// Returns `None` if there is none, or if an operation has followed its check. For example,
    /// Redis is killed and checked, and then a procedure deletes no pod. The next check is about
    /// that procedure, and must not take credit for the kill.
    pub fn fault_awaiting_recovery(&self) -> Option<StepEffect> {
        let fault = self.last_redis_fault()?;
        let is_superseded = fault.first_check.is_some_and(|check| {
            self.steps_with(&Fact::Operation).range(check + 1..).next().is_some()
        });
        if is_superseded { None } else { Some(fault) }
    }

    /// Returns when the last fault took effect or was healed. Without a fault, returns when the
    /// last operation was run.
    pub fn last_fault_or_healing(&self) -> Option<Instant> {
        self.effects().values().filter_map(StepEffect::recovery_start).max().or_else(|| {
            let (operation, _) = self.steps_with(&Fact::Operation).pop_last()?;
            self.steps_with(&Fact::Acted).remove(&operation)
        })
    }

    /// Returns the pod that a step has accepted as the new master since the last fault of Redis.
    pub fn accepted_new_master(&self) -> Option<String> {
        self.since(|fact| onset(fact).is_some()).iter().rev().find_map(|entry| match &entry.fact {
            Fact::NewMaster(pod) => Some(pod.clone()),
            _ => None,
        })
    }
}

/// Premises: what must have happened for a passed check to prove anything.
impl FaultLog {
    /// Returns when the last fault took effect, among the steps from `first_step` on. Without a
    /// fault, returns when the last `When` among those steps started.
    pub fn last_change_since(&self, first_step: usize) -> Option<Instant> {
        let last_fault = self.effects().range(first_step..).rev().find_map(|(_, step)| step.began);
        last_fault
            .or_else(|| Some(*self.steps_with(&Fact::StepStarted).range(first_step..).last()?.1))
    }

    /// Whether a `When` or a fault came before this step.
    pub fn has_when_or_fault_before(&self, step: usize) -> bool {
        self.steps_with(&Fact::StepStarted).range(..step).next().is_some()
            || self.effects().range(..step).any(|(_, effect)| effect.began.is_some())
    }

    /// Whether the last `When` before this step failed.
    pub fn has_failed_before(&self, step: usize) -> bool {
        let failed = self.steps_with(&Fact::StepFailed);
        let started = self.steps_with(&Fact::StepStarted);
        started.range(..step).next_back().is_some_and(|(last, _)| failed.contains_key(last))
    }

    /// Returns when a step from `first_step` on first did anything that may be a fault.
    pub fn first_action_since(&self, first_step: usize) -> Option<Instant> {
        self.steps_with(&Fact::Acted).range(first_step..).next().map(|(_, at)| *at)
    }

    pub fn is_operation(&self, step: usize) -> bool {
        self.steps_with(&Fact::Operation).contains_key(&step)
    }

    pub fn has_operation_before(&self, step: usize) -> bool {
        self.steps_with(&Fact::Operation).range(..step).next().is_some()
    }

    /// Whether a step may have copied files, such as a snapshot for a backup. A step that runs a
    /// program may, and one that only sends a command to Redis may not.
    pub fn may_have_copied_files(&self) -> bool {
        // Pods are watched during a step that runs a program, but not during a Redis command.
        let effects = self.effects();
        self.steps_with(&Fact::Acted).keys().any(|step| !effects[step].workloads.is_empty())
    }

    pub fn has_hit_redis_since(&self, first_step: usize) -> bool {
        self.effects().range(first_step..).any(|(_, effect)| effect.impact == Impact::Hit)
    }

    pub fn has_hit_anything_since(&self, first_step: usize) -> bool {
        self.effects().range(first_step..).any(|(_, effect)| effect.has_hit_anything())
    }

    /// Whether a step from `first_step` on has ended a process of the workload.
    pub fn has_ended_since(&self, workload: &ObjectKey, first_step: usize) -> bool {
        self.effects()
            .range(first_step..)
            .filter_map(|(_, effect)| effect.workloads.get(workload))
            .any(|effect| effect.has_lost_process)
    }

    /// Returns the workloads to which a step has sent a request.
    pub fn requested_workloads(&self) -> BTreeSet<ObjectKey> {
        self.select(|entry| match &entry.fact {
            Fact::Requested(workload) => Some(workload.clone()),
            _ => None,
        })
    }

    /// Whether an operation has left the workload's processes running, so that the same processes
    /// answered requests before and after it.
    ///
    /// For example, a scenario sends a request to `shop`, runs a procedure that was meant to
    /// restart `shop` but deletes no pod, and sends another request. The second answer proves
    /// nothing about a restart.
    pub fn has_spared(&self, workload: &ObjectKey) -> bool {
        let requests = self.steps_with(&Fact::Requested(workload.clone()));
        let Some(last_request) = requests.keys().next_back() else { return false };

        // Only the last fault or operation before the workload's last request counts.
        let effects = self.effects();
        let cause = effects
            .range(..last_request)
            .rfind(|(step, effect)| self.is_operation(**step) || effect.has_hit_anything());
        let Some((&step, effect)) = cause else { return false };

        // Look for a restart since the last request before that step, or since the first step if
        // there was no such request.
        let previous_request = requests.range(..step).next_back().map_or(0, |(step, _)| *step);
        self.is_operation(step)
            && effect.workloads.contains_key(workload)
            && !self.has_ended_since(workload, previous_request)
    }
}

/// The timeline of a report.
impl FaultLog {
    /// Returns the descriptions of the faults of Redis since the last [`Fact::Published`].
    pub fn unpublished_faults(&self) -> Vec<String> {
        let entries = self.since(|fact| *fact == Fact::Published);
        entries.iter().filter_map(|entry| Some(onset(&entry.fact)?.what.clone())).collect()
    }

    /// Returns each published fault, each healing and each recovery, in the order of the log.
    pub fn timeline(&self) -> Vec<(Instant, Milestone, String)> {
        let mut timeline = Vec::new();
        let mut unpublished = Vec::new();
        for &Entry { at, ref fact, .. } in self.entries.borrow().iter() {
            match fact {
                Fact::Injected(onset) | Fact::Suspected(onset) => {
                    unpublished.push((at, Milestone::Fault, onset.what.clone()));
                }
                Fact::Published => timeline.append(&mut unpublished),
                Fact::Began(what) => timeline.push((at, Milestone::Fault, what.clone())),
                Fact::Healing(what) => timeline.push((at, Milestone::Healed, what.clone())),
                Fact::Ready => timeline.push((at, Milestone::Ready, READY.into())),
                Fact::ProbesDue => {
                    let mut early = timeline.iter_mut().filter(|(ready_at, ..)| *ready_at < at);
                    if let Some(ready) = early.rfind(|(_, kind, _)| *kind == Milestone::Ready) {
                        *ready = (at, Milestone::Ready, READY_ON_A_CLUSTER.into());
                    }
                }
                _ => {}
            }
        }
        timeline
    }

    /// Returns the last limit of a recovery, and the moment from which it counts.
    pub fn recovery_limit(&self) -> Option<(Instant, RecoveryLimit)> {
        self.entries.borrow().iter().rev().find_map(|entry| match &entry.fact {
            Fact::Limited(limit) => Some((entry.at, (**limit).clone())),
            _ => None,
        })
    }

    /// Returns each check of an application's item, oldest first.
    pub fn items(&self) -> Vec<Item> {
        self.select(|entry| match &entry.fact {
            Fact::Item(item) => Some((**item).clone()),
            _ => None,
        })
    }
}

/// The description of [`Fact::Ready`].
pub const READY: &str = "Redis is ready again";
const READY_ON_A_CLUSTER: &str =
    "a cluster would find Redis ready; the test did not wait for its probes";

fn is_run_start(fact: &Fact) -> bool {
    *fact == Fact::RunBegan
}

fn onset(fact: &Fact) -> Option<&Onset> {
    if let Fact::Injected(onset) | Fact::Suspected(onset) = fact { Some(onset) } else { None }
}

fn add_detail(fault: &mut InjectedFault, detail: FaultDetail) {
    match detail {
        FaultDetail::Pods(pods) => fault.pods = pods,
        FaultDetail::Election(election) => fault.election = election,
        FaultDetail::Waits(waits) => fault.waits = waits,
        FaultDetail::Clients(problem, view) => {
            // The rules that explain a failure need the pods' labels as they are at the end of the
            // wait.
            if problem.is_some()
                && let Some(election) = &mut fault.election
            {
                election.view = view;
            }
            fault.waits = problem.is_some();
            fault.stranded = problem;
        }
        FaultDetail::OutlivedGrace(containers) => {
            fault.outlived_grace = true;
            fault.overdue.extend(containers);
        }
        FaultDetail::Graceful => fault.was_graceful = true,
        FaultDetail::Stop(pod) => fault.stops.push(pod),
    }
}
