//! Follows every poll of a run, to time each recovery and to notice actions that disturb Redis.
//!
//! An action is a scenario step, such as a command or a procedure, whose effect is not known in
//! advance. The tracker watches the latest action. If the polls show that it has hit Redis, the
//! action is recorded as a fault.

use super::{SurvivalRun, WaitGoal};
use crate::Result;
use redis_conformance_base::{assumption::Assumption, wait::Poll};
use redis_conformance_observation::{
    effect::{ActionEffect, EffectWatch, Recovery, has_ended},
    observation::{EventObservation, InjectedFault},
    view::{HealthView, Member},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

/// A command such as `CLUSTER FAILOVER` is answered at once, and takes effect within this time.
const MAX_EFFECT_DELAY: Duration = Duration::from_secs(2);

/// When the deployment recovered since the last fault or healing. Each [`Recovery`] tracks when one
/// condition became true.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecoveryTimes {
    /// The deployment meets [`WaitGoal::Ready`].
    pub ready: Recovery,
    /// The deployment meets [`WaitGoal::Recovered`].
    pub recovered: Recovery,
    /// Each shard has a master that accepts writes and is not under a lasting fault.
    pub writable: Recovery,
    /// Each shard has a ready master that answers.
    pub reachable: Recovery,
    /// When the last fault was healed.
    pub healed_at: Option<Instant>,
}

/// A step that may or may not hit Redis.
struct WatchedAction {
    /// The index of the step in its scenario.
    step: usize,
    /// The text that names the action in reports if it counts as a fault.
    description: String,
    /// Whether the step may be meant to restart Redis, as `SHUTDOWN` is and `SET` is not.
    ///
    /// If Redis restarts after a step such as `SET`, that is a finding. The exception is a scenario
    /// that goes on to check the recovery from that step, and so treats it as its fault.
    may_intend_restart: bool,
    /// Compares the polls with the last poll before the action.
    watch: EffectWatch,
    /// The index among the faults of the observation, once the action counts as a fault.
    fault_index: Option<usize>,
    /// When the step ended. `None` while it runs.
    ended_at: Option<Instant>,
}

impl WatchedAction {
    /// Whether the step may be meant to restart Redis, and ended so recently that its effect may
    /// still come.
    fn may_still_take_effect(&self) -> bool {
        self.may_intend_restart
            && self.ended_at.is_some_and(|ended_at| ended_at.elapsed() < MAX_EFFECT_DELAY)
    }

    /// Whether the step is not meant to restart Redis, and had no effect in the time that an effect
    /// may take.
    fn has_proved_harmless(&self, now: Instant) -> bool {
        let has_effect = self.watch.effect.began.is_some() || self.fault_index.is_some();
        let is_over = self.ended_at.is_some_and(|ended_at| now > ended_at + MAX_EFFECT_DELAY);
        !self.may_intend_restart && !has_effect && is_over
    }
}

/// The facts that a run collects from its polls and faults, including the action that it watches.
#[derive(Default)]
pub struct RunTracker {
    pub recovery_times: RecoveryTimes,
    /// When the latest injected fault took effect. A scenario takes this value out when it records
    /// the fault.
    pub injected_at: Option<Instant>,
    /// The pods that ran on a node when it was stopped. Their unsynced writes stayed in the page
    /// cache.
    pub pods_on_stopped_nodes: Vec<String>,
    /// For each pod that a procedure or a healing has started, the number of faults until then.
    pub(super) faults_before_start: BTreeMap<String, usize>,
    /// The pods of a set whose Compose container has ended and stays down for lack of a restart
    /// policy.
    pub(super) pods_left_stopped: BTreeSet<String>,
    /// Whether the run has deleted a pod gracefully, which `failover` does only in some cases.
    pub has_deleted_gracefully: bool,
    /// Whether a Redis container of a Compose project was stopped, so that its name did not
    /// resolve.
    pub(super) has_stopped_a_redis: bool,
    /// Whether the containers of a Compose project kept their addresses over `down` and `up`.
    /// `None` if there was no `down`.
    pub(super) kept_addresses: Option<bool>,
    /// The assumptions about the workloads that form the Redis Cluster at `docker compose up`.
    pub setup_assumptions: Vec<Assumption>,
    /// The latest action, as long as it is watched.
    action: Option<WatchedAction>,
}

impl RunTracker {
    /// Attributes all later changes to a new injected fault, and not to an earlier action.
    pub(super) fn begin_injected_fault(&mut self) {
        self.recovery_times = RecoveryTimes::default();
        self.injected_at = Some(Instant::now());
        self.action = None;
    }

    /// Starts to time the recovery from the healing of a fault, and stops watching any action.
    pub fn record_healing(&mut self) {
        self.recovery_times =
            RecoveryTimes { healed_at: Some(Instant::now()), ..RecoveryTimes::default() };
        self.action = None;
    }

    /// Records that the step of the watched action has ended.
    pub fn end_step(&mut self) {
        if let Some(action) = &mut self.action {
            action.ended_at.get_or_insert_with(Instant::now);
        }
    }

    pub fn forget_action(&mut self) {
        self.action = None;
    }

    /// Whether the watched action has had any effect, even if only that a server does not answer.
    pub fn is_disturbed(&self) -> bool {
        self.action.as_ref().is_some_and(|action| action.watch.effect.began.is_some())
    }

    /// Returns the step and the effect of the watched action, if the action counts as a fault.
    pub fn watched_fault(&self) -> Option<(usize, ActionEffect)> {
        let action = self.action.as_ref().filter(|action| action.fault_index.is_some())?;
        Some((action.step, action.watch.effect.clone()))
    }
}

/// Starts to watch a step: later polls are compared with the latest poll. If the effect of an
/// earlier action is still under way, that action stays the watched one.
pub fn watch_action(run: &SurvivalRun, step: usize, description: &str, may_intend_restart: bool) {
    let mut tracker = run.tracker.borrow_mut();

    // Keep the earlier action while Redis is still recovering from it. Under a lasting fault Redis
    // cannot recover, so the new step is watched anyway.
    let has_recovered = tracker.recovery_times.recovered.held_since.is_some();
    let has_lasting_fault = run.has_lasting_fault();
    let is_recovering = tracker.is_disturbed() && !has_recovered;
    if is_recovering && !has_lasting_fault {
        return;
    }

    // Also keep it if its effect may still come. A failover that shows just after
    // `CLUSTER FAILOVER` must not be blamed on a `SET` in the next step.
    let expects_effect = tracker.action.as_ref().is_some_and(WatchedAction::may_still_take_effect);
    if expects_effect && !may_intend_restart {
        return;
    }

    let is_healthy = has_recovered && !has_lasting_fault;
    tracker.action = Some(WatchedAction {
        step,
        description: description.to_owned(),
        may_intend_restart,
        watch: EffectWatch::new(run.view(), is_healthy, Instant::now()),
        fault_index: None,
        ended_at: None,
    });
}

/// Waits for a late effect of the watched action, and counts the action as a fault if it has
/// disturbed Redis.
pub async fn await_effect(run: &SurvivalRun) -> Result {
    let (may_intend_restart, ended_at) = match &run.tracker.borrow().action {
        Some(action) => (action.may_intend_restart, action.ended_at),
        None => return Ok(()),
    };
    // A step such as `SET` is taken for a fault only if the run has no other.
    if !may_intend_restart && run.has_faults() {
        return Ok(());
    }

    let deadline = ended_at.unwrap_or_else(Instant::now) + MAX_EFFECT_DELAY;
    run.watch(async |_| {
        let time_left = deadline.saturating_duration_since(Instant::now());
        let may_wait = may_intend_restart && !time_left.is_zero();
        if may_wait && !run.tracker.borrow().is_disturbed() {
            return Ok(Poll::Pending("the last step to take effect".into(), time_left));
        }
        Ok(Poll::Ready(()))
    })
    .await?;

    // A Redis that has shut down shows no restart until it is started again; it only stops
    // answering. So any disturbance counts.
    if run.tracker.borrow().is_disturbed() {
        count_as_fault(run);
    }
    Ok(())
}

/// Adds the watched action to the faults of the observation, or updates its victims if it is
/// already there.
pub fn count_as_fault(run: &SurvivalRun) {
    let mut tracker = run.tracker.borrow_mut();
    let Some(action) = &mut tracker.action else { return };
    let mut observation = run.recorder.edit();

    if action.fault_index.is_none() {
        action.fault_index = Some(observation.faults.len());
        push_fault(run, action, &mut observation);
    }

    if let Some(index) = action.fault_index
        && let Some(fault) = observation.faults.get_mut(index)
    {
        fault.pods.extend(action.watch.effect.pods.iter().cloned());
        fault.pods.sort();
        fault.pods.dedup();
    }
}

/// Adds the action to the observation as a new fault, with the last poll before its effect. Until
/// polls show its victims, the fault counts as aimed at the master.
fn push_fault(run: &SurvivalRun, action: &WatchedAction, observation: &mut EventObservation) {
    let EffectWatch { effect, before, .. } = &action.watch;
    let slot = run.shards.get(0).slot;
    let master_pod = match before.master(slot) {
        Some(master) => master.pod.clone(),
        None => run.master().pod,
    };
    // Known victims are not listed here, because `count_as_fault` adds them next.
    let victim_pods = if effect.pods.is_empty() { vec![master_pod.clone()] } else { Vec::new() };

    // The fault is recorded after the fact. Put the last undisturbed poll in its place by time, and
    // date the fault just after it. Any recorded recovery is out of date now.
    let position = observation.views.partition_point(|view| view.at_ms <= before.at_ms);
    observation.views.insert(position, before.clone());
    observation.after = None;
    observation.faults.push(InjectedFault {
        at_ms: before.at_ms + 1,
        what: action.description.clone(),
        pods: victim_pods,
        master: master_pod,
        ..InjectedFault::default()
    });
}

/// Updates the watched action and the recovery times from `view`, the result of a poll that began
/// at `polled_at`. `previous` is the result of the poll before it.
pub(super) fn record_poll(
    run: &SurvivalRun,
    previous: &HealthView,
    view: &HealthView,
    polled_at: Instant,
) {
    let problems = view.problems(&run.deployment.expected);
    let meets = |goal| !problems.iter().any(|problem| run.blocks_goal(goal, problem));
    // A lasting fault such as a network partition does not show in the first polls.
    let is_healthy = meets(WaitGoal::Recovered) && !run.has_lasting_fault();
    record_effect(run, view, polled_at, is_healthy);

    let masters = run.refresh_masters(view);
    let is_reachable =
        masters.iter().all(|master| master.as_ref().is_some_and(|master| master.ready));
    let is_writable = run.all_masters_serve(&masters);

    // A process may have ended and been replaced between two polls. That interrupts a condition,
    // even if it holds at both.
    let has_any_process_ended = previous.members.iter().any(|old| has_ended(old, view));
    let has_master_ended =
        previous.masters().any(|(old, _)| has_ended(old, view) && !run.is_under_lasting_fault(old));

    let recovery_times = &mut run.tracker.borrow_mut().recovery_times;
    recovery_times.ready.record(polled_at, meets(WaitGoal::Ready), has_any_process_ended);
    recovery_times.recovered.record(polled_at, meets(WaitGoal::Recovered), has_any_process_ended);
    recovery_times.writable.record(polled_at, is_writable, has_master_ended);
    recovery_times.reachable.record(polled_at, is_reachable, has_master_ended);
}

/// Updates the effect of the watched action from one poll.
fn record_effect(run: &SurvivalRun, view: &HealthView, polled_at: Instant, is_healthy: bool) {
    let mut tracker = run.tracker.borrow_mut();
    let Some(action) = &mut tracker.action else { return };
    if action.has_proved_harmless(polled_at) {
        tracker.action = None;
        return;
    }

    let was_disturbed = action.watch.effect.began.is_some();
    action.watch.record(view, polled_at, is_healthy, |member| run.is_under_lasting_fault(member));
    if !action.may_intend_restart {
        return;
    }

    let has_victims = !action.watch.effect.pods.is_empty();
    // The effect begins with this poll, so the recovery is timed from here.
    if tracker.is_disturbed() && !was_disturbed {
        tracker.recovery_times = RecoveryTimes::default();
    }
    // `count_as_fault` borrows the tracker again.
    drop(tracker);

    // A restart that a fault explains is not reported as a problem. If the step made Redis run out
    // of memory, that must be reported, so the step does not count as a fault here.
    if has_victims && !view.members.iter().any(was_oom_killed) {
        count_as_fault(run);
    }
}

fn was_oom_killed(member: &Member) -> bool {
    member.last_exit.as_ref().is_some_and(|(reason, _)| reason == "OOMKilled")
}
