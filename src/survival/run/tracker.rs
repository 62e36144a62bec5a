//! Follows every poll of a run: makes a fault of an action that turns out to hit Redis, and times
//! each recovery.

use super::{Goal, Run};
use crate::{
    base::wait::Poll,
    survival::{
        Result,
        effect::{Effect, EffectWatch, Recovery, has_ended},
        observation::Fault,
        view::{Member, View},
    },
};
use std::time::{Duration, Instant};

/// A command such as `CLUSTER FAILOVER` is answered at once, and takes effect within this time.
const LATE_EFFECT: Duration = Duration::from_secs(2);

/// What the polls have shown since the last fault or healing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Health {
    /// For [`Goal::Ready`].
    pub(crate) ready: Recovery,
    /// For [`Goal::Recovered`].
    pub(crate) recovered: Recovery,
    /// Each shard has a master that accepts writes, and that no fault holds.
    pub(crate) writable: Recovery,
    /// Each shard has a ready master that answers.
    pub(crate) reachable: Recovery,
    pub(crate) healed: Option<Instant>,
}

/// A step that may or may not hit Redis.
struct Action {
    step: usize,
    what: String,
    /// It may be meant to restart Redis. A restart after any other is a finding, unless a check
    /// takes it for its fault.
    may_be_meant: bool,
    watch: EffectWatch,
    /// Its index among the faults of the observation, once it is one.
    fault: Option<usize>,
    returned: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Tracker {
    pub(crate) health: Health,
    /// When the latest injected fault took effect, until a scenario takes it for its record.
    pub(crate) injected: Option<Instant>,
    /// The pods that ran on a node when it was stopped. Their unsynced writes stayed in the page
    /// cache.
    pub(crate) on_stopped_nodes: Vec<String>,
    /// The container of a Redis in a Compose project was stopped, so that its name did not resolve.
    pub(super) has_stopped_a_redis: bool,
    /// Whether the containers of a Compose project kept their addresses over `down` and `up`.
    /// `None` before that.
    pub(super) kept_addresses: Option<bool>,
    action: Option<Action>,
}

impl Tracker {
    /// Later changes are those of this fault, and not of an earlier action.
    pub(super) fn begin_injected_fault(&mut self) {
        self.health = Health::default();
        self.injected = Some(Instant::now());
        self.action = None;
    }

    pub(crate) fn record_healing(&mut self) {
        self.health = Health { healed: Some(Instant::now()), ..Health::default() };
        self.action = None;
    }

    /// The step of the watched action has ended.
    pub(crate) fn end_step(&mut self) {
        if let Some(action) = &mut self.action {
            action.returned.get_or_insert_with(Instant::now);
        }
    }

    pub(crate) fn forget_action(&mut self) {
        self.action = None;
    }

    /// Whether the watched action has had any effect, perhaps only that a server does not answer.
    pub(crate) fn is_disturbed(&self) -> bool {
        self.action.as_ref().is_some_and(|action| action.watch.effect.began.is_some())
    }

    /// The step and the effect of the watched action, if it is a fault.
    pub(crate) fn watched_fault(&self) -> Option<(usize, Effect)> {
        let action = self.action.as_ref().filter(|action| action.fault.is_some())?;
        Some((action.step, action.watch.effect.clone()))
    }
}

/// Compares later polls with the last one. An earlier action whose effect is still under way stays
/// the watched one.
pub(crate) fn watch_action(run: &Run, step: usize, what: &str, may_be_meant: bool) {
    let mut tracker = run.tracker.borrow_mut();
    let is_healthy = tracker.health.recovered.held_since.is_some() && !run.has_lasting_fault();
    if tracker.is_disturbed() && !is_healthy && !run.has_lasting_fault() {
        return;
    }

    let is_pending = |action: &Action| {
        action.may_be_meant
            && action.returned.is_some_and(|returned| returned.elapsed() < LATE_EFFECT)
    };
    if !may_be_meant && tracker.action.as_ref().is_some_and(is_pending) {
        return;
    }

    let watch = EffectWatch::new(run.view(), is_healthy, Instant::now());
    tracker.action = Some(Action {
        step,
        what: what.to_owned(),
        may_be_meant,
        watch,
        fault: None,
        returned: None,
    });
}

/// Waits for a late effect of the watched action, and counts it as a fault if it has disturbed
/// Redis.
pub(crate) async fn await_effect(run: &Run) -> Result {
    let action =
        run.tracker.borrow().action.as_ref().map(|action| (action.may_be_meant, action.returned));
    let Some((may_be_meant, returned)) = action else { return Ok(()) };
    if !may_be_meant && run.has_faults() {
        return Ok(());
    }

    let until = returned.unwrap_or_else(Instant::now) + LATE_EFFECT;
    run.watch(async |_| {
        let left = until.saturating_duration_since(Instant::now());
        let is_known = !may_be_meant || left.is_zero() || run.tracker.borrow().is_disturbed();
        Ok(if is_known {
            Poll::Ready(())
        } else {
            Poll::Pending("the last step to take effect".into(), left)
        })
    })
    .await?;

    // A Redis that has shut down is only silent until it is started again.
    if run.tracker.borrow().is_disturbed() {
        count_as_fault(run);
    }
    Ok(())
}

/// Adds the watched action to the faults of the observation. Until polls show its victims, it
/// counts as aimed at the master.
pub(crate) fn count_as_fault(run: &Run) {
    let mut tracker = run.tracker.borrow_mut();
    let Some(action) = &mut tracker.action else { return };
    let EffectWatch { effect, before, .. } = &action.watch;
    let mut observation = run.observation.borrow_mut();

    if action.fault.is_none() {
        let master = before
            .master(run.shards.borrow()[0].slot)
            .map_or_else(|| run.master().pod, |master| master.pod.clone());
        let pods = if effect.pods.is_empty() { vec![master.clone()] } else { Vec::new() };
        let position = observation.views.partition_point(|view| view.at_ms <= before.at_ms);
        observation.views.insert(position, before.clone());
        observation.after = None;
        action.fault = Some(observation.faults.len());
        observation.faults.push(Fault {
            at_ms: before.at_ms + 1,
            what: action.what.clone(),
            pods,
            master,
            ..Fault::default()
        });
    }

    if let Some(fault) = action.fault.and_then(|index| observation.faults.get_mut(index)) {
        fault.pods.extend(effect.pods.iter().cloned());
        fault.pods.sort();
        fault.pods.dedup();
    }
}

/// Takes in the poll that began `at` this time.
pub(super) fn record_poll(run: &Run, previous: &View, view: &View, at: Instant) {
    let problems = view.problems(&run.expected);
    let meets = |goal| !problems.iter().any(|problem| run.counts_for(goal, problem));
    // Cut links look healthy at first.
    record_effect(run, view, at, meets(Goal::Recovered) && !run.has_lasting_fault());

    let masters = run.masters(view);
    let is_reachable =
        masters.iter().all(|master| master.as_ref().is_some_and(|master| master.ready));
    let is_writable =
        masters.iter().all(|master| master.as_ref().is_some_and(|master| run.serves(master)));
    let has_any_ended = previous.members.iter().any(|old| has_ended(old, view));
    let has_master_ended =
        previous.masters().any(|(old, _)| has_ended(old, view) && !run.is_held(old));

    let health = &mut run.tracker.borrow_mut().health;
    health.ready.record(at, meets(Goal::Ready), has_any_ended);
    health.recovered.record(at, meets(Goal::Recovered), has_any_ended);
    health.writable.record(at, is_writable, has_master_ended);
    health.reachable.record(at, is_reachable, has_master_ended);
}

fn record_effect(run: &Run, view: &View, at: Instant, is_healthy: bool) {
    let mut tracker = run.tracker.borrow_mut();
    let Some(action) = &mut tracker.action else { return };
    let was_disturbed = action.watch.effect.began.is_some();
    let is_over =
        !action.may_be_meant && action.returned.is_some_and(|returned| at > returned + LATE_EFFECT);
    if is_over && !was_disturbed && action.fault.is_none() {
        tracker.action = None;
        return;
    }

    action.watch.record(view, at, is_healthy, |member| run.is_held(member));
    let has_victims = action.may_be_meant && !action.watch.effect.pods.is_empty();
    if action.may_be_meant && tracker.is_disturbed() && !was_disturbed {
        tracker.health = Health::default();
    }
    drop(tracker);

    // The rules excuse a restart that a fault explains, and must still report an OOM kill.
    if has_victims && !view.members.iter().any(was_oom_killed) {
        count_as_fault(run);
    }
}

fn was_oom_killed(member: &Member) -> bool {
    member.last_exit.as_ref().is_some_and(|(reason, _)| reason == "OOMKilled")
}
