//! Runs a team's own code in a scenario: its steps in Rust, and its commands on this machine. Both
//! reach the deployment on loopback.
//!
//! The team is the user of this tool, and a Rust step is a Gherkin step that the team implements
//! with a Rust function. That function runs on a worker thread. It sends requests to the scenario:
//! to run built-in steps, or to open a port. This file answers the requests until the function
//! returns.

pub(super) mod command;
mod inner;
pub(super) mod ports;
mod register;
mod worker;

use crate::{
    protocol::{
        Hidden, ParsedStep, PendingRequest, ScenarioReply, ScenarioRequest, ScenarioRequestError,
        send_scenario_reply,
    },
    steps::{Failure, StepResult, World, stage::ScenarioStage},
};
pub(crate) use command::LocalCommand;
use cucumber::{gherkin, step::Context};
use futures::future::LocalBoxFuture;
pub use gherkin::StepType as Keyword;
pub use inner::{STEP_SYNTAX_ADVICE, parse_steps};
use redis_conformance_base::wait::at_most;
use redis_conformance_plan::spec::{Property, StepLine};
use redis_conformance_verdicts::step_and_message;
pub(crate) use register::registration_errors;
pub use register::{RustStep, RustStepFunction, StepInvocation, register, rust_steps};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;
use worker::StepWorker;
pub use worker::record_panic;

/// The step function that every Rust step shares. It looks up the team's function and calls it.
pub(super) fn call_rust_step(
    world: &mut World,
    context: Context,
) -> LocalBoxFuture<'_, StepResult> {
    let step = context.step;
    Box::pin(async move { run_rust_step(world, &step).await })
}

impl ScenarioStage {
    /// Whether the scenario runs a Rust step or a local command. Such code may use any application
    /// of the manifests.
    pub(in crate::steps) fn has_own_code(&self) -> bool {
        self.case.scenario.steps.iter().any(|step| {
            Property::RunsLocalCommand.applies_to(step) || RustStep::find(step).is_some()
        })
    }
}

impl World {
    /// Fails if an async task that a Rust step spawned has panicked since the last Rust step.
    pub(crate) fn check_own_tasks(&mut self) -> StepResult {
        let worker = self.state.get_mut::<Option<StepWorker>>();
        let Some(panic) = worker.as_mut().and_then(StepWorker::take_panic) else {
            return Ok(());
        };
        // The task may have panicked only because the pod that relays its connections has ended.
        // The result is then inconclusive.
        let failure = panic
            .prefixed_by("a task of a step in Rust panicked")
            .undecided_if(ports::relay_problem(self));
        Err(self.reassess_failure(failure))
    }

    /// Whether the team's code has run built-in steps. The feature does not list those steps, so
    /// earlier steps could not prepare for them.
    pub(in crate::steps) fn has_inserted_steps(&self) -> bool {
        self.inserted_step_count > 0
    }
}

/// Calls the team's function for this step on the worker thread, and answers its requests.
async fn run_rust_step(world: &mut World, step: &gherkin::Step) -> StepResult {
    // After Redis has failed to start, the scenario goes on with only the checks that read files.
    if world.stage.reads_only_files {
        return Err(Failure::broken("Redis did not start"));
    }
    let rust_step =
        RustStep::find(step).ok_or_else(|| Failure::broken("the step has no function"))?;
    let source_lines = world.stage.case.scenario.source_lines(world.step_index);
    // Create the flag that records a connection of the team's code. Once the flag exists, the
    // scenario passes only if that code uses the deployment.
    world.premises.own_code_connected.get_or_insert_default();
    ports::update_routes(world).await?;

    // All Rust steps of a scenario share one worker. It is taken out of `world` for this step, so
    // that both can be borrowed at once, and is put back below.
    let mut worker = match world.state.get_mut::<Option<StepWorker>>().take() {
        Some(worker) => worker,
        None => StepWorker::start()?,
    };
    let result_receiver = worker.call(rust_step, step);

    // The built-in steps that the function runs are inserted after this step. One that sends a
    // request looks at its next step for the check of the answer. If the function ends with such a
    // request, and the feature goes on with a check, the two would be taken for a pair. So a copy
    // of this step, which never runs, separates them while the function runs.
    let separator = vec![step.clone()].into();
    Arc::make_mut(&mut world.stage.case.scenario).steps.insert(world.step_index + 1, separator);
    let result = Box::pin(serve_requests(world, &mut worker, rust_step, result_receiver)).await;
    // `step_index` has advanced with each inserted step, so the separator still comes next.
    let separator_range = world.step_index + 1..world.step_index + 2;
    Arc::make_mut(&mut world.stage.case.scenario).steps.remove(separator_range);
    *world.state.get_mut::<Option<StepWorker>>() = Some(worker);

    result.map_err(|failure| with_step_location(failure, &source_lines))
}

/// Begins the message of a violation with the file and line of the step.
///
/// Two kinds of failure stay as they are, because reports add the line to them anyway. One is a
/// failure that gives no verdict. The other is that of a step inside a definition (a step that
/// stands for a list of steps), which has several `source_lines`.
fn with_step_location(failure: Failure, source_lines: &[StepLine]) -> Failure {
    match source_lines {
        [StepLine { place, .. }] if failure.is_violation() => {
            failure.prefixed_by(&format!("{}:{}", place.file.display(), place.line))
        }
        _ => failure,
    }
}

/// Answers the requests of the team's function until it returns or times out. If a request fails,
/// the first such failure is the result of the step, even if the function handles the error.
async fn serve_requests(
    world: &mut World,
    worker: &mut StepWorker,
    rust_step: &RustStep,
    mut result_receiver: oneshot::Receiver<StepResult>,
) -> StepResult {
    let started = Instant::now();
    let timeout = register::timeout();
    let mut first_failed_request: Option<Failure> = None;

    let function_result = loop {
        let time_left = timeout.saturating_sub(started.elapsed());
        let event = next_event(world, worker, &mut result_receiver);
        let (request, reply_sender) =
            match at_most(time_left, "the function of the step", event).await {
                Some(WorkerEvent::Requested(pending)) => pending,
                Some(WorkerEvent::Returned(result)) => break result,
                None => break Err(timed_out(rust_step, timeout)),
            };

        let reply = Box::pin(reply_to(world, request)).await;
        if first_failed_request.is_none() {
            first_failed_request = reply.as_ref().err().cloned();
        }
        send_scenario_reply(
            reply_sender,
            reply.map_err(|failure| to_request_error(world, failure)),
        );
    };

    // A failed request takes precedence over a panic, and a panic over what the function returned.
    let panic = worker.take_panic();
    if let Some(failure) = first_failed_request {
        return Err(failure);
    }
    let result = match panic {
        Some(panic) => Err(panic),
        None => function_result,
    };

    // If the pod that relays the connections has ended, the deployment may not be to blame.
    result.map_err(|failure| failure.undecided_if(ports::relay_problem(world)))
}

/// The next thing that the team's function does on the worker thread.
enum WorkerEvent {
    Requested(PendingRequest),
    Returned(StepResult),
}

/// Waits until the function sends a request or returns. Meanwhile it keeps the master's loopback
/// port routed to the current master.
async fn next_event(
    world: &World,
    worker: &mut StepWorker,
    result_receiver: &mut oneshot::Receiver<StepResult>,
) -> WorkerEvent {
    let thread_ended = |_| Err(Failure::broken("the thread for steps in Rust has ended"));
    tokio::select! {
        biased;
        result = result_receiver => WorkerEvent::Returned(result.unwrap_or_else(thread_ended)),
        Some(pending) = worker.requests.recv() => WorkerEvent::Requested(pending),
        never = ports::follow_master(world) => match never {},
    }
}

fn timed_out(rust_step: &RustStep, timeout: Duration) -> Failure {
    let remedy = "if it needs longer, raise Steps::timeout";
    Failure::broken(format!(
        "the step of {} has not returned within {timeout:?}; {remedy}",
        rust_step.location
    ))
}

/// Executes one request of the team's function.
async fn reply_to(world: &mut World, request: ScenarioRequest) -> StepResult<ScenarioReply> {
    match request {
        ScenarioRequest::Steps(text) => {
            // The steps may contain a password, which reports must hide.
            world.evidence().redactor().learn_from_output(text.as_bytes());
            let steps = parse_steps(&text).map_err(Failure::broken)?;
            reply_to_steps(world, &steps, &[]).await
        }
        ScenarioRequest::StepBefore { step, later } => {
            reply_to_parsed_step(world, step, later).await
        }
        ScenarioRequest::Earlier => reply_for_earlier_steps(world).await,
        ScenarioRequest::Answers => {
            world.premises.rust_step_used_scenario = true;
            Ok(ScenarioReply::Answers(super::last_answers(world)?))
        }
        ScenarioRequest::Service(name) => {
            Ok(ScenarioReply::Address(ports::open_port_for_service_name(world, &name).await?))
        }
        ScenarioRequest::Master => {
            Ok(ScenarioReply::Url(Hidden(ports::open_master_port(world).await?.url())))
        }
    }
}

/// Runs one built-in step for a team that uses a Cucumber runner of its own. `later` holds the
/// remaining steps of that runner's scenario, with `None` for each step that the team implements.
async fn reply_to_parsed_step(
    world: &mut World,
    step: ParsedStep,
    later: Vec<Option<ParsedStep>>,
) -> StepResult<ScenarioReply> {
    let is_last_built_in = later.iter().all(Option::is_none);
    let steps = inner::restore_steps(world, step, later)?;
    let (current, later_steps) = steps.split_at(1);
    let reply = reply_to_steps(world, current, later_steps).await?;

    // Cucumber has no result for a check that holds only in part, and would show it as passed.
    if current[0].ty == Keyword::Then || is_last_built_in {
        inner::require_complete(world)?;
    }
    Ok(reply)
}

/// Returns the outcome of the steps that ran before the team's code, as if that code had run them.
async fn reply_for_earlier_steps(world: &mut World) -> StepResult<ScenarioReply> {
    if let Some(failure) = world.stage.limit_hit().await {
        return Err(failure);
    }
    // A premise is something that must have happened for a check to prove anything.
    if let Some(premise) = world.premises.unmet.first() {
        return Err(Failure::skipped(premise.reason()));
    }
    Ok(ScenarioReply::Done(inner::take_new_notes(world)))
}

/// Runs built-in steps for the team's code, and replies with their notes and warnings. The `later`
/// steps are not run, but `steps` may prepare for them.
async fn reply_to_steps(
    world: &mut World,
    steps: &[gherkin::Step],
    later: &[gherkin::Step],
) -> StepResult<ScenarioReply> {
    world.premises.rust_step_used_scenario = true;
    let steps_result = inner::run_steps(world, steps, later).await;
    // Even a failed step may have changed the master, so the routes are updated in any case.
    let ports_result = ports::update_routes(world).await;

    // If the test machine refused something that a cluster would allow, neither result says
    // anything about the manifests. So that is reported first.
    if let Some(failure) = world.stage.limit_hit().await {
        return Err(failure);
    }
    steps_result?;
    ports_result?;
    Ok(ScenarioReply::Done(inner::take_new_notes(world)))
}

/// Converts a failure to the error that the team's code receives, with its fix and without secrets.
fn to_request_error(world: &World, failure: Failure) -> ScenarioRequestError {
    // A difference between the test and production may have caused the failure.
    let failure = world.reassess_failure(failure);

    // `at` makes the outcome of a scenario that failed at the named step. Only the message of that
    // outcome is needed here, so the name is empty.
    let outcome = failure.clone().at(String::new());
    let (_, message) = step_and_message(&outcome);
    let mut error =
        ScenarioRequestError::explained(message, failure.findings(), failure.is_violation());

    if failure.findings().is_empty()
        && let Some(fix) = failure.fix()
    {
        error.text.push_str(&format!("\n  fix: {}", fix.text));
    }
    ScenarioRequestError { text: world.evidence().redactor().text(&error.text), ..error }
}

/// Drops the state of the Rust steps, and then closes the ports.
pub(in crate::steps) async fn end_own_code(world: &mut World) {
    if let Some(worker) = world.state.get_mut::<Option<StepWorker>>().take() {
        worker.end().await;
    }
    ports::close_ports(world);
}
