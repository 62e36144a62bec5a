//! Feeds the log of faults from every poll of a run, and notices actions that disturb Redis.
//!
//! An action is a scenario step, such as a command or a procedure, whose effect is not known in
//! advance. Only the latest action is watched. If the polls show that it has hit Redis, it is
//! logged as a fault.

use super::{SurvivalRun, WaitGoal, faults};
use crate::Result;
use redis_conformance_base::{assumption::Assumption, wait::Poll};
use redis_conformance_observation::{
    effect::{EffectWatch, has_ended},
    log::{Condition, Fact, FaultDetail, FaultLog, Health, Impact, Onset},
    view::{HealthView, Member},
};
use std::{
    cell::RefCell,
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// A command such as `CLUSTER FAILOVER` is answered at once, and takes effect within this time.
const MAX_EFFECT_DELAY: Duration = Duration::from_secs(2);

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
    /// The impact that the log has for it. `None` until the action counts as a fault.
    logged: Option<Impact>,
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
        let has_effect = self.watch.effect.began.is_some() || self.logged.is_some();
        let is_over = self.ended_at.is_some_and(|ended_at| now > ended_at + MAX_EFFECT_DELAY);
        !self.may_intend_restart && !has_effect && is_over
    }

    /// Adds the effect to the log, if the action counts as a fault and the effect is news.
    fn log_effect(&mut self, log: &FaultLog) {
        let (Some(logged), Some(began)) = (&mut self.logged, self.watch.effect.began) else {
            return;
        };
        let impact =
            if self.watch.effect.pods.is_empty() { Impact::Disturbed } else { Impact::Hit };
        if std::mem::replace(logged, impact) != impact {
            log.add_to_step(self.step, began, Fact::Affected(impact));
        }
    }
}

/// The log of a run's faults, and the action that the run watches.
#[derive(Default)]
pub struct Faults {
    log: FaultLog,
    action: RefCell<Option<WatchedAction>>,
    /// The assumptions about the workloads that form the Redis Cluster at `docker compose up`.
    setup_assumptions: RefCell<Vec<Assumption>>,
}

impl Faults {
    /// Starts a log of its own for a run whose times count from `clock_start`.
    pub(super) fn new(clock_start: Instant) -> Self {
        let faults = Self::default();
        faults.log.add_at(clock_start, Fact::RunBegan);
        faults
    }

    pub fn log(&self) -> &FaultLog {
        &self.log
    }

    /// Copies the entries so far to the log of the scenario, and adds to that log from now on.
    pub fn join(&mut self, log: &FaultLog) {
        log.append(&self.log);
        self.log = log.clone();
    }

    /// Starts to time the recovery from the healing of a fault, and stops watching any action.
    pub fn record_healing(&self) {
        self.forget_action();
        self.log.add(Fact::Healed);
    }

    /// Records that the step of the watched action has ended.
    pub fn end_step(&self) {
        if let Some(action) = &mut *self.action.borrow_mut() {
            action.ended_at.get_or_insert_with(Instant::now);
        }
    }

    pub fn forget_action(&self) {
        self.action.take();
    }

    /// Whether the watched action has had any effect, even if only that a server does not answer.
    pub fn is_disturbed(&self) -> bool {
        self.action.borrow().as_ref().is_some_and(|action| action.watch.effect.began.is_some())
    }

    /// Returns the step of the watched action and the start of its effect, if it counts as a fault.
    pub fn watched_fault(&self) -> Option<(usize, Option<Instant>)> {
        let action = self.action.borrow();
        let action = action.as_ref().filter(|action| action.logged.is_some())?;
        Some((action.step, action.watch.effect.began))
    }

    pub(super) fn add_setup_assumption(&self, assumption: Assumption) {
        self.setup_assumptions.borrow_mut().push(assumption);
    }

    pub fn setup_assumptions(&self) -> Vec<Assumption> {
        self.setup_assumptions.borrow().clone()
    }
}

/// Starts to watch a step: later polls are compared with the latest poll. If the effect of an
/// earlier action is still under way, that action stays the watched one.
pub fn watch_action(run: &SurvivalRun, step: usize, description: &str, may_intend_restart: bool) {
    // Keep the earlier action while Redis is still recovering from it. Under a lasting fault Redis
    // cannot recover, so the new step is watched anyway.
    let has_recovered = run.faults.log.recovery(Condition::Recovered).held_since.is_some();
    let has_lasting_fault = run.lasting.any();
    let is_recovering = run.faults.is_disturbed() && !has_recovered;
    if is_recovering && !has_lasting_fault {
        return;
    }

    // Also keep it if its effect may still come. A failover that shows just after
    // `CLUSTER FAILOVER` must not be blamed on a `SET` in the next step.
    let mut action = run.faults.action.borrow_mut();
    let expects_effect = action.as_ref().is_some_and(WatchedAction::may_still_take_effect);
    if expects_effect && !may_intend_restart {
        return;
    }

    let is_healthy = has_recovered && !has_lasting_fault;
    *action = Some(WatchedAction {
        step,
        description: description.to_owned(),
        may_intend_restart,
        watch: EffectWatch::new(run.view(), is_healthy, Instant::now()),
        logged: None,
        ended_at: None,
    });
}

/// Waits for a late effect of the watched action, and counts the action as a fault if it has
/// disturbed Redis.
pub async fn await_effect(run: &SurvivalRun) -> Result {
    let (may_intend_restart, ended_at) = match &*run.faults.action.borrow() {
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
        if may_wait && !run.faults.is_disturbed() {
            return Ok(Poll::Pending("the last step to take effect".into(), time_left));
        }
        Ok(Poll::Ready(()))
    })
    .await?;

    // A Redis that has shut down shows no restart until it is started again; it only stops
    // answering. So any disturbance counts.
    if run.faults.is_disturbed() {
        count_as_fault(run);
    }
    Ok(())
}

/// Logs the watched action as a fault, or its new victims if it already counts as one.
pub fn count_as_fault(run: &SurvivalRun) {
    let mut action = run.faults.action.borrow_mut();
    let Some(action) = &mut *action else { return };
    if action.logged.is_none() {
        action.logged = Some(Impact::None);
        log_suspicion(run, action);
    }
    action.log_effect(&run.faults.log);

    let known = BTreeSet::from_iter(run.latest_fault().pods);
    let hit = &action.watch.effect.pods;
    if !hit.is_subset(&known) {
        faults::add_detail(run, FaultDetail::Pods(known.union(hit).cloned().collect()));
    }
}

/// Logs the action as a new fault, and records the last poll before its effect. Until polls show
/// its victims, the fault counts as aimed at the master.
fn log_suspicion(run: &SurvivalRun, action: &WatchedAction) {
    let EffectWatch { effect, before, .. } = &action.watch;
    let master = match before.master(run.shards.get(0).slot) {
        Some(master) => master.pod.clone(),
        None => run.master().pod,
    };
    // Known victims are not listed here, because `count_as_fault` adds them next.
    let pods = if effect.pods.is_empty() { vec![master.clone()] } else { Vec::new() };

    // The fault is recorded after the fact. Put the last undisturbed poll in its place by time, and
    // date the fault just after it. Any recorded recovery is out of date now.
    let log = &run.faults.log;
    let onset = Onset { what: action.description.clone(), pods, master };
    log.add_to_step(action.step, log.instant(before.at_ms + 1), Fact::Suspected(Box::new(onset)));
    let mut observation = run.recorder.edit();
    let position = observation.views.partition_point(|view| view.at_ms <= before.at_ms);
    observation.views.insert(position, before.clone());
    observation.after = None;
    observation.faults = log.faults();
}

/// Logs `view`, the result of a poll that began at `polled_at`, and what it shows of the watched
/// action. `previous` is the result of the poll before it.
pub(super) fn record_poll(
    run: &SurvivalRun,
    previous: &HealthView,
    view: &HealthView,
    polled_at: Instant,
) {
    let problems = view.problems(&run.deployment.expected);
    let meets = |goal| !problems.iter().any(|problem| run.blocks_goal(goal, problem));
    // A lasting fault such as a network partition does not show in the first polls.
    let is_healthy = meets(WaitGoal::Recovered) && !run.lasting.any();
    record_effect(run, view, polled_at, is_healthy);

    let masters = run.refresh_masters(view);
    let health = Health {
        is_ready: meets(WaitGoal::Ready),
        is_recovered: meets(WaitGoal::Recovered),
        is_writable: run.all_masters_serve(&masters),
        is_reachable: masters.iter().all(|master| master.as_ref().is_some_and(|it| it.ready)),
        has_process_ended: previous.members.iter().any(|old| has_ended(old, view)),
        has_master_ended: previous
            .masters()
            .any(|(old, _)| has_ended(old, view) && !run.lasting.affects(old)),
    };
    run.faults.log.add_at(polled_at, Fact::Polled(health));
}

/// Updates the effect of the watched action from one poll.
fn record_effect(run: &SurvivalRun, view: &HealthView, polled_at: Instant, is_healthy: bool) {
    let mut watched = run.faults.action.borrow_mut();
    watched.take_if(|action| action.has_proved_harmless(polled_at));
    let Some(action) = &mut *watched else { return };

    let was_disturbed = action.watch.effect.began.is_some();
    action.watch.record(view, polled_at, is_healthy, |member| run.lasting.affects(member));
    action.log_effect(&run.faults.log);
    if !action.may_intend_restart {
        return;
    }

    // The effect begins with this poll, so the recovery is timed from here.
    if action.watch.effect.began.is_some() && !was_disturbed {
        run.faults.log.add_at(polled_at, Fact::Disturbed);
    }
    let has_victims = !action.watch.effect.pods.is_empty();
    // `count_as_fault` borrows the action again.
    drop(watched);

    // A restart that a fault explains is not reported as a problem. If the step made Redis run out
    // of memory, that must be reported, so the step does not count as a fault here.
    if has_victims && !view.members.iter().any(was_oom_killed) {
        count_as_fault(run);
    }
}

fn was_oom_killed(member: &Member) -> bool {
    member.last_exit.as_ref().is_some_and(|(reason, _)| reason == "OOMKilled")
}
