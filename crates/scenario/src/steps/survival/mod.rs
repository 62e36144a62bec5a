//! Steps that drive the survival engine: deploy, write, inject an event, and judge.
//!
//! The engine (`redis_conformance_survival`) tests whether Redis and its data survive faults, and a
//! [`SurvivalRun`] is its work on one Redis. `verify PATH` runs scenarios that are tagged with an
//! event, and reports them in its table of events.

mod applications;
pub(super) mod deploy;
pub(super) mod diagnose;
pub(super) mod interventions;
pub(crate) mod judge;
pub(super) mod traffic;
mod upgrade;
mod values;
pub(crate) mod whole_run;
pub mod workers;

use crate::steps::{Failure, StepResult, World, later_loss};
use cucumber::{given, then, when};
pub(super) use diagnose::unless_stalled;
use redis_conformance_evidence::Evidence;
use redis_conformance_manifest::{Object, roles};
use redis_conformance_observation::{events::Event, result::EventVerdict};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival as survival;
use redis_conformance_survival::{
    injectors,
    run::{FaultInjector, SurvivalRun, clients::WritingClient as _, event},
};
use redis_conformance_traffic::{Comparison, Ledger, Observation, json_lines};
use redis_conformance_verdicts::survival::Survival;
use std::{rc::Rc, time::Duration};

const NEEDS_WRITES: &str = "this step needs: Given clients have written keys";

/// The state of the survival engine in one scenario.
#[derive(Default)]
pub(super) struct SurvivalState {
    /// The run of the Redis under test; `None` until a step needs it.
    pub(super) run: Option<Rc<SurvivalRun>>,
    /// The runs of other Redis workloads that a request has named. No fault hits them.
    pub(super) other_runs: Vec<Rc<SurvivalRun>>,
    /// Whether the last fault was a whole event, from which the deployment must recover.
    pub(super) is_after_event: bool,
    /// The last comparison of the recorded writes with the data in Redis.
    pub(super) last_comparison: Option<Comparison>,
    /// All writes of the clients. Filled in when the scenario ends.
    pub(super) ledger: Ledger,
    /// The roles of the servers over time. Filled in when the scenario ends.
    pub(super) observed: Option<Observation>,
    /// The longest outage that a step has allowed the applications.
    pub(super) application_outage_limit: Option<Duration>,
    /// The objects that were applied last.
    applied_objects: Vec<Object>,
    /// Why the scenario's event cannot happen, if that is clear without deploying.
    pub(super) impossible_event_reason: Option<String>,
    /// The Redis of the old manifests that an upgrade replaces.
    redis_before_upgrade: Option<roles::Redis>,
    /// The scenario's row in the table of events, once the event is judged.
    event_row: Option<Survival>,
}

impl SurvivalState {
    /// Stops the clients that the scenario has left running, and saves their records as evidence.
    /// Returns the run, if there was one.
    pub(super) async fn stop(&mut self, evidence: &Evidence) -> Option<Rc<SurvivalRun>> {
        let run = self.run.take()?;

        let clients_stopped = run.stop_clients().await;
        let observer_stopped = run.role_recording.stop().await;
        match clients_stopped.and(observer_stopped) {
            Ok(observed) => self.observed = observed,
            Err(error) => {
                evidence.timeline("clients", serde_json::json!({ "error": error.to_string() }));
            }
        }

        let with_background_writes = true;
        self.ledger = run.ledger(with_background_writes);
        if !self.ledger.writes.is_empty() {
            // The requests come before the writes to Redis, because a long file is cut.
            let mut lines = json_lines(&self.ledger.workloads);
            for client in run.clients.applications() {
                lines.extend(client.ledger().to_json_lines());
            }
            lines.extend(json_lines(&self.ledger.writes));
            evidence.file("ledger.jsonl", lines);
        }
        if let Some(observed) = &self.observed {
            evidence.file("members.jsonl", json_lines(&observed.spans));
            evidence.file("sentinels.jsonl", json_lines(&observed.published));
        }
        Some(run)
    }
}

/// Returns the run. After an event, fails unless the deployment has recovered from that event.
pub(super) async fn recovered_run(world: &mut World) -> StepResult<Rc<SurvivalRun>> {
    let run = world.get_or_start_run().await?;
    if world.engine.is_after_event
        && let Some(symptom) = event::await_recovery_and_find_error(&run).await?
    {
        let failure = Failure::violated(&symptom.text);
        return Err(world.with_findings(&run, failure, vec![symptom]).await);
    }
    Ok(run)
}

/// Injects the faults of an event.
pub(super) async fn inject_event(world: &mut World, event: Event) -> StepResult {
    let is_in_event_table = world.stage.case.tagged_event().is_some();
    let faults = match injectors::split_faults(event) {
        // The table of events tests `failover` in two scenarios. This one crashes the master, and
        // another one injects the last fault, the freeze, into a fresh deployment.
        Some([first_faults, _last_fault]) if is_in_event_table => first_faults,
        _ => injectors::injector_for(event),
    };
    inject_faults(world, event, faults).await
}

/// Injects these faults of an event, and records them. Before that, it fails unless Redis has
/// recovered from any earlier event.
async fn inject_faults(world: &mut World, event: Event, faults: FaultInjector) -> StepResult {
    // Later steps may check that applications listen again, so record their state before the fault.
    Box::pin(workers::watch_listeners(world)).await?;
    let run = recovered_run(world).await?;
    if event.changes_manifests() {
        upgrade::prepare_upgrade(world, &run).await?;
    }
    // If the scenario allows the loss of the last 5 seconds, some writes must be older than that.
    // Otherwise its check could not fail.
    world.age_writes(&run).await?;

    let is_in_event_table = world.stage.case.tagged_event().is_some();
    // In a scenario of that table, no other step injects or measures anything.
    let is_only_action = is_in_event_table;
    event::inject(&run, event, faults, is_only_action).await?;
    let run = upgrade::run_after_event(world, run);
    world.record_faults(&run);
    world.engine.is_after_event = true;

    // An event may be impossible, such as a failover without replicas. The table of `verify PATH`
    // just says so in its row. But a user's guarantee must not pass without its event.
    match &run.observation().skipped {
        Some(reason) if !is_in_event_table => {
            Err(Failure::skipped(format!("{event} cannot happen: {reason}")))
        }
        _ => Ok(()),
    }
}

impl From<survival::SurvivalError> for Failure {
    fn from(error: survival::SurvivalError) -> Self {
        match error {
            survival::SurvivalError::Fault(error) => (*error).into(),
            survival::SurvivalError::Untested(reason) => Self::skipped(reason),
            other => Self::broken(other.to_string()),
        }
    }
}

declare!(redis_runs_with_only_what_it_needs: StartsRedis, DeploysOneRedis);
/// Applies only what Redis needs and waits until it has settled. Works for every topology; the
/// scenario runs once for each Redis workload.
#[given("Redis runs with only what it needs")]
async fn redis_runs_with_only_what_it_needs(world: &mut World) -> StepResult {
    deploy::deploy_needed(world).await
}

declare!(it_happens: InjectsFault, InjectsEvent);
/// Injects an event, such as `pod-deleted` or `failover`, while a client writes. `verify --help`
/// lists all events.
#[when(expr = "{string} happens to it")]
async fn it_happens(world: &mut World, event: String) -> StepResult {
    let event: Event = event.parse().map_err(Failure::broken)?;
    if world.engine.impossible_event_reason.is_some() {
        return Ok(());
    }
    inject_event(world, event).await
}

declare!(its_last_fault_happens: InjectsFault, InjectsEndOfEvent);
/// Injects only the last fault of an event that has several, so that it meets the pods of the first
/// start: of `failover`, the freeze.
#[when(expr = "the last fault of {string} happens to it")]
async fn its_last_fault_happens(world: &mut World, event: String) -> StepResult {
    let event: Event = event.parse().map_err(Failure::broken)?;
    if world.engine.impossible_event_reason.is_some() {
        return Ok(());
    }

    let last_fault = match injectors::split_faults(event) {
        Some([_first_faults, last_fault]) => last_fault,
        None => injectors::injector_for(event),
    };
    inject_faults(world, event, last_fault).await
}

/// Fails if Redis does not recover, or loses writes that the manifests or a stated use promise to
/// keep. Without a promise it is not tested.
#[then("what was acknowledged is kept as far as the manifests promise")]
async fn kept_as_far_as_promised(world: &mut World) -> StepResult {
    if world.engine.impossible_event_reason.is_some() {
        return Ok(());
    }

    if world.applications_under_traffic().iter().any(|client| !client.plan.only_reads) {
        return Err(Failure::broken(
            "the manifests promise nothing about requests to an application; write: Then no \
             acknowledged writes are lost",
        ));
    }

    let run = world.engine.run.clone().ok_or_else(|| Failure::broken(NEEDS_WRITES))?;
    if run.observation().shards.iter().all(|shard| shard.acknowledged == 0) {
        return Err(Failure::broken(NEEDS_WRITES));
    }
    if run.observation().event.is_none() {
        return Err(Failure::broken("no earlier step ended Redis"));
    }

    // `World::get_or_start_run` can reload the run only while there is no other reference to it.
    drop(run);
    let run = world.get_or_start_run().await?;
    judge::judge(world, &run).await?;

    // The table of events shows the loss itself, and gives no tick.
    if world.stage.case.tagged_event().is_some() {
        return Ok(());
    }
    judge::require_promised_data(world, &run)
}

declare!(no_write_is_lost: ChecksWrites);
/// Fails if Redis does not recover from the event or loses any acknowledged write, even one that
/// its settings allow it to lose.
#[then("no write that was acknowledged before or during the event is lost")]
async fn no_write_is_lost(world: &mut World) -> StepResult {
    let run = world.engine.run.clone().filter(|run| run.observation().event.is_some());
    let run = run.ok_or_else(|| {
        Failure::broken("this step needs an event: When \"power-cut\" happens to it")
    })?;
    // Judging reads the writes back. An earlier step may have done that already.
    if run.observation().shards.iter().all(|shard| shard.read_back.is_none()) {
        judge::judge(world, &run).await?;
    } else {
        // An application may have restarted since.
        for client in run.clients.applications() {
            client.read_back(&run).await?;
        }
    }

    let event_verdict = redis_conformance_observation::check::check(&run.observation());
    traffic::require_complete_read_back(world, &run)?;
    match describe_loss(&event_verdict).or_else(|| traffic::describe_loss(&run)) {
        Some(loss) => {
            let failure = diagnose::lost_writes_failure(world, &run, loss).await;
            Err(traffic::with_lost_request(world, &run, failure))
        }
        // All writes are kept. The report still mentions code that could delete keys in bulk later.
        None => {
            traffic::qualify_unless_restarted(world);
            Box::pin(later_loss::qualify_deletions(world)).await
        }
    }
}

/// Says how many acknowledged writes are lost; `None` if all are kept.
fn describe_loss(event_verdict: &EventVerdict) -> Option<String> {
    // `in_flight` covers the writes that clients made during the event.
    if let Some(in_flight) = &event_verdict.in_flight
        && in_flight.lost > 0
    {
        let allowed = match &in_flight.allowed_by {
            Some(setting) => format!(", as {setting} allows"),
            None => String::new(),
        };
        return Some(format!(
            "the last {} acknowledged writes are lost ({} ms){allowed}",
            in_flight.lost, in_flight.lost_ms
        ));
    }

    if event_verdict.lost == 0 {
        return None;
    }
    Some(format!(
        "{} of {} acknowledged writes are lost",
        event_verdict.lost, event_verdict.acknowledged
    ))
}
