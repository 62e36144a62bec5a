//! Steps that drive the survival engine: deploy, write, inject an event, and judge.

mod deploy;
mod judge;
mod upgrade;
mod values;

use crate::{
    manifest::Object,
    steps::{Failure, Step, World, faults::Instance},
    survival::{self, Event, events::Destroys, run::Run},
    verdict::survival::Survival,
};
use cucumber::{given, then, when};
use std::{fmt, rc::Rc, time::Duration};

const NEEDS_WRITES: &str = "this step needs: Given clients have written to it";

/// The engine's state in one scenario.
#[derive(Default)]
pub(super) struct Trial {
    run: Option<Rc<Run>>,
    /// What was applied last.
    objects: Vec<Object>,
    /// Why the scenario's event cannot happen, if that is clear without deploying.
    impossible: Option<String>,
    result: Option<Survival>,
}

impl fmt::Debug for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trial").field("result", &self.result).finish_non_exhaustive()
    }
}

impl Trial {
    /// Stops the clients that a scenario has left writing.
    pub(super) async fn stop(&mut self) {
        if let Some(run) = self.run.take()
            && let Err(error) = run.stop_clients().await
        {
            tracing::debug!(%error, "the clients of a finished scenario did not stop");
        }
    }

    /// The run, if it has had an event. Fails unless the deployment has recovered from it.
    pub(super) async fn recovered(&self) -> Step<Option<Rc<Run>>> {
        let Some(run) = self.run.clone().filter(|run| run.observation.borrow().event.is_some()) else { return Ok(None) };
        run.recovery_error().await?.map_or(Ok(Some(run)), |error| Err(Failure::violated(error)))
    }
}

impl From<survival::Error> for Failure {
    fn from(error: survival::Error) -> Self {
        match error {
            survival::Error::Fault(error) => (*error).into(),
            survival::Error::Untested(reason) => Self::skipped(reason),
            other => Self::broken(other.to_string()),
        }
    }
}

/// Applies only what Redis needs and waits until it has settled. Works for every topology; the scenario runs once for each Redis workload.
#[given("Redis runs with only what it needs")]
async fn redis_runs_with_only_what_it_needs(world: &mut World) -> Step {
    world.deploy_needed().await
}

/// Writes 300 strings and stream entries to each master and records them. Works with any manifests.
#[given("clients have written to it")]
async fn clients_have_written(world: &mut World) -> Step {
    if world.trial.impossible.is_none() {
        world.trial.recovered().await?;
        let ledger = world.engine().await?.write().await?;
        world.data.record(ledger, world.stage.evidence());
    }
    Ok(())
}

/// Injects an event, such as `pod-deleted` or `failover`, while a client writes. `verify --help` lists all events.
#[when(expr = "{string} happens to it")]
async fn it_happens(world: &mut World, event: String) -> Step {
    let event: Event = event.parse().map_err(Failure::broken)?;
    if world.trial.impossible.is_some() {
        return Ok(());
    }
    world.trial.recovered().await?;
    let run = world.engine().await?;
    if event.spec().destroys == Destroys::Container && !event.is_on_request() {
        world.fault.ended = run.victims().first().map(|victim| Instance::of(&run.deployment.pod(victim).json, &victim.container));
    }
    let earlier = run.observation.borrow().faults.len();
    if event == Event::Upgrade {
        world.prepare_upgrade(&run).await?;
    }
    run.inject(event).await?;
    let run = world.follow(run);
    let observation = run.observation.borrow();
    for fault in &observation.faults[earlier..] {
        world.a_fault_began(&fault.what, Duration::from_millis(run.deployment.now_ms() - fault.at_ms));
        world.fault.outlived_its_grace |= fault.outlived_grace;
    }
    // The table of `verify PATH` has a row for an event that cannot happen. A guarantee of the user's must not pass without it.
    match &observation.skipped {
        Some(reason) if world.stage.case.event().is_none() => Err(Failure::skipped(format!("{event} cannot happen: {reason}"))),
        _ => Ok(()),
    }
}

/// Reads back all acknowledged writes. A loss fails only if the manifests promise to keep the data. After an event, Redis must also recover.
#[then("what was acknowledged is kept as far as the manifests promise")]
async fn kept_as_far_as_promised(world: &mut World) -> Step {
    if world.trial.impossible.is_some() {
        return Ok(());
    }
    let run = world.trial.run.clone().ok_or_else(|| Failure::broken(NEEDS_WRITES))?;
    let by_engine = run.observation.borrow().event;
    let written: usize = run.observation.borrow().shards.iter().map(|shard| shard.acknowledged).sum();
    if written == 0 {
        return Err(Failure::broken(NEEDS_WRITES));
    }
    if by_engine.is_none() || world.data.has_more_than(written) {
        let event = by_engine.or(world.fault.end).ok_or_else(|| Failure::broken("no earlier step ended Redis"))?;
        let (_, comparison) = world.comparison().await?;
        match run.observation.borrow().shards[0].persistence.promise(event) {
            _ if comparison.is_whole() => world.stage.note(format!("keeps: {comparison}")),
            Some(promise) => {
                return Err(Failure::violated(format!("{promise}, and yet: {comparison}")).pointing_to(world.stage.place_of_data()));
            }
            None => world.stage.note(format!("loses, as the manifests promise nothing here: {comparison}")),
        }
    }
    if by_engine.is_some() { world.judge(&run).await } else { Ok(()) }
}

/// Fails if Redis does not recover from the event or loses any acknowledged write, even one that its settings allow it to lose.
#[then("no write that was acknowledged before or during the event is lost")]
async fn no_write_is_lost(world: &mut World) -> Step {
    let run = world.trial.run.clone().filter(|run| run.observation.borrow().event.is_some());
    let run = run.ok_or_else(|| Failure::broken("this step needs an event: When \"power-cut\" happens to it"))?;
    if run.observation.borrow().shards.iter().all(|shard| shard.read_back.is_none()) {
        world.judge(&run).await?;
    }
    let checked = survival::check::check(&run.observation.borrow());
    match checked.in_flight.filter(|writes| writes.lost > 0) {
        Some(writes) => {
            let allowed = writes.allowed_by.map(|setting| format!(", as {setting} allows")).unwrap_or_default();
            Err(Failure::violated(format!("the last {} acknowledged writes are lost ({} ms){allowed}", writes.lost, writes.lost_ms)))
        }
        None if checked.lost > 0 => {
            Err(Failure::violated(format!("{} of {} acknowledged writes are lost", checked.lost, checked.acknowledged)))
        }
        None => Ok(()),
    }
}
