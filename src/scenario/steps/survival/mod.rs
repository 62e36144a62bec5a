//! Steps that drive the survival engine: deploy, write, inject an event, and judge.

mod applications;
pub(super) mod deploy;
pub(super) mod diagnose;
pub(super) mod interventions;
pub(crate) mod judge;
mod upgrade;
mod values;
pub(crate) mod whole_run;
pub(crate) mod workers;

use crate::{
    manifest::{Object, roles},
    plan::spec::declare,
    report::evidence::Evidence,
    scenario::steps::{Failure, Step, World, later_loss},
    survival,
    survival::{
        Event, injectors,
        run::{Inject, Run},
        traffic::{Comparison, Ledger, Observation, json_lines},
    },
    verdicts::{history::Outage, survival::Survival},
};
use cucumber::{given, then, when};
pub(super) use diagnose::unless_stalled;
use std::rc::Rc;

const NEEDS_WRITES: &str = "this step needs: Given clients have written keys";

/// The engine's state in one scenario.
#[derive(Default)]
pub(super) struct Engine {
    pub(super) run: Option<Rc<Run>>,
    /// Of other Redis in the manifests that a request has named. No fault hits them.
    pub(super) others: Vec<Rc<Run>>,
    /// The last fault was a whole event, from which the deployment must recover.
    pub(super) is_after_event: bool,
    /// The last comparison of the writes with what Redis has.
    pub(super) compared: Option<Comparison>,
    /// All writes, and the roles over time, once the scenario is over.
    pub(super) ledger: Ledger,
    pub(super) observed: Option<Observation>,
    pub(super) outages: Vec<Outage>,
    /// What was applied last.
    objects: Vec<Object>,
    /// Why the scenario's event cannot happen, if that is clear without deploying.
    pub(super) impossible: Option<String>,
    /// The Redis of the old manifests that an upgrade replaces.
    upgraded: Option<roles::Redis>,
    result: Option<Survival>,
}

impl Engine {
    /// Stops the clients that a scenario has left running, and keeps their records. Returns their
    /// run.
    pub(super) async fn stop(&mut self, evidence: &Evidence) -> Option<Rc<Run>> {
        let run = self.run.take()?;
        match run.stop_clients().await.and(run.stop_observing().await) {
            Ok(observed) => self.observed = observed,
            Err(error) => {
                evidence.timeline("clients", serde_json::json!({ "error": error.to_string() }));
            }
        }
        self.ledger = run.ledger(true);
        if !self.ledger.writes.is_empty() {
            evidence.file("ledger.jsonl", self.ledger.to_json_lines());
        }
        if let Some(observed) = &self.observed {
            evidence.file("members.jsonl", json_lines(&observed.spans));
            evidence.file("sentinels.jsonl", json_lines(&observed.published));
        }
        Some(run)
    }
}

/// The run. After an event, fails unless the deployment has recovered from it.
pub(super) async fn recovered_run(world: &mut World) -> Step<Rc<Run>> {
    let run = world.run().await?;
    if world.engine.is_after_event
        && let Some(symptom) = run.recovery_error().await?
    {
        return Err(world
            .with_findings(&run, Failure::violated(&symptom.text), vec![symptom])
            .await);
    }
    Ok(run)
}

pub(super) async fn inject_event(world: &mut World, event: Event) -> Step {
    // The table of events has another scenario for the last fault.
    let parts = injectors::parts(event).filter(|_| world.stage.case.tagged_event().is_some());
    inject_faults(world, event, parts.map_or(injectors::whole(event), |[first, _]| first)).await
}

async fn inject_faults(world: &mut World, event: Event, faults: Inject) -> Step {
    Box::pin(workers::watch_listeners(world)).await?;
    let run = recovered_run(world).await?;
    if event.changes_manifests() {
        upgrade::prepare_upgrade(world, &run).await?;
    }
    world.age_writes(&run).await?;
    run.inject(event, faults, world.stage.case.tagged_event().is_some()).await?;
    let run = upgrade::follow(world, run);
    world.record_faults(&run);
    world.engine.is_after_event = true;
    // The table of `verify PATH` has a row for an event that cannot happen. A guarantee of the
    // user's must not pass without it.
    match &run.observation.borrow().skipped {
        Some(reason) if world.stage.case.tagged_event().is_none() => {
            Err(Failure::skipped(format!("{event} cannot happen: {reason}")))
        }
        _ => Ok(()),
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

declare!(redis_runs_with_only_what_it_needs: StartsRedis, DeploysOneRedis);
/// Applies only what Redis needs and waits until it has settled. Works for every topology; the
/// scenario runs once for each Redis workload.
#[given("Redis runs with only what it needs")]
async fn redis_runs_with_only_what_it_needs(world: &mut World) -> Step {
    deploy::deploy_needed(world).await
}

declare!(it_happens: InjectsFault, InjectsEvent);
/// Injects an event, such as `pod-deleted` or `failover`, while a client writes. `verify --help`
/// lists all events.
#[when(expr = "{string} happens to it")]
async fn it_happens(world: &mut World, event: String) -> Step {
    let event: Event = event.parse().map_err(Failure::broken)?;
    if world.engine.impossible.is_some() { Ok(()) } else { inject_event(world, event).await }
}

declare!(its_last_fault_happens: InjectsFault, InjectsEndOfEvent);
/// Injects only the last fault of an event that has several, so that it meets the pods of the first
/// start: of `failover`, the freeze.
#[when(expr = "the last fault of {string} happens to it")]
async fn its_last_fault_happens(world: &mut World, event: String) -> Step {
    let event: Event = event.parse().map_err(Failure::broken)?;
    let fault = injectors::parts(event).map_or(injectors::whole(event), |[_, last]| last);
    if world.engine.impossible.is_some() {
        Ok(())
    } else {
        inject_faults(world, event, fault).await
    }
}

/// Reads back all acknowledged writes. A loss fails only if the manifests promise to keep the data.
/// After an event, Redis must also recover.
#[then("what was acknowledged is kept as far as the manifests promise")]
async fn kept_as_far_as_promised(world: &mut World) -> Step {
    if world.engine.impossible.is_some() {
        return Ok(());
    }
    let run = world.engine.run.clone().ok_or_else(|| Failure::broken(NEEDS_WRITES))?;
    if run.observation.borrow().shards.iter().all(|shard| shard.acknowledged == 0) {
        return Err(Failure::broken(NEEDS_WRITES));
    }
    if run.observation.borrow().event.is_none() {
        return Err(Failure::broken("no earlier step ended Redis"));
    }
    drop(run);
    let run = world.run().await?;
    judge::judge(world, &run).await
}

declare!(no_write_is_lost: ChecksWrites);
/// Fails if Redis does not recover from the event or loses any acknowledged write, even one that
/// its settings allow it to lose.
#[then("no write that was acknowledged before or during the event is lost")]
async fn no_write_is_lost(world: &mut World) -> Step {
    let run = world.engine.run.clone().filter(|run| run.observation.borrow().event.is_some());
    let run = run.ok_or_else(|| {
        Failure::broken("this step needs an event: When \"power-cut\" happens to it")
    })?;
    if run.observation.borrow().shards.iter().all(|shard| shard.read_back.is_none()) {
        judge::judge(world, &run).await?;
    }
    let checked = survival::check::check(&run.observation.borrow());
    let seen = match checked.in_flight.filter(|writes| writes.lost > 0) {
        Some(writes) => {
            let allowed = writes
                .allowed_by
                .map(|setting| format!(", as {setting} allows"))
                .unwrap_or_default();
            format!(
                "the last {} acknowledged writes are lost ({} ms){allowed}",
                writes.lost, writes.lost_ms
            )
        }
        None if checked.lost > 0 => {
            format!("{} of {} acknowledged writes are lost", checked.lost, checked.acknowledged)
        }
        None => return Box::pin(later_loss::qualify_deletions(world)).await,
    };
    Err(diagnose::lost(world, &run, seen).await)
}
