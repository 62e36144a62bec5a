//! Runs a team's own code in a scenario: its steps in Rust, and its commands on this machine. Both
//! reach the deployment on loopback.
//!
//! The function of a Rust step runs on a worker thread. It sends requests to the scenario: to run
//! built-in steps, or to open a port. This file answers them until the function returns.

pub(super) mod command;
mod inner;
pub(super) mod ports;
mod register;
mod worker;

use crate::{
    base::wait::at_most,
    plan::spec::{Property, StepLine},
    scenario::{
        protocol::{
            Hidden, ParsedStep, PendingRequest, ScenarioReply, ScenarioRequest,
            ScenarioRequestError, send_scenario_reply,
        },
        steps::{Failure, StepResult, World, stage::ScenarioStage},
    },
    verdicts::step_and_message,
};
pub(crate) use command::LocalCommand;
use cucumber::{gherkin, step::Context};
use futures::future::LocalBoxFuture;
pub(crate) use gherkin::StepType as Keyword;
pub(crate) use inner::{STEP_FORM, parse_steps};
pub(crate) use register::{
    RustStep, RustStepFunction, StepInvocation, register, registration_errors, rust_steps,
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;
use worker::StepWorker;
pub(crate) use worker::record_panic;

/// The step function that every Rust step shares. It looks up the team's function and calls it.
pub(super) fn call_rust_step(
    world: &mut World,
    context: Context,
) -> LocalBoxFuture<'_, StepResult> {
    let step = context.step;
    Box::pin(async move { run_rust_step(world, &step).await })
}

impl ScenarioStage {
    /// Whether the scenario has code of the team, which may use any application.
    pub(in crate::scenario::steps) fn has_own_code(&self) -> bool {
        self.case.scenario.steps.iter().any(|step| {
            Property::RunsLocalCommand.applies_to(step) || RustStep::find(step).is_some()
        })
    }
}

impl World {
    /// Fails if a task has panicked since the last Rust step.
    pub(crate) fn check_own_tasks(&mut self) -> StepResult {
        let worker = self.state.get_mut::<Option<StepWorker>>();
        let Some(panic) = worker.as_mut().and_then(StepWorker::take_panic) else {
            return Ok(());
        };
        let failure = panic
            .within("a task of a step in Rust panicked")
            .undecided_if(ports::relay_problem(self));
        Err(self.reassess_failure(failure))
    }

    /// Whether the team's code has run steps, which the steps before them could not prepare for.
    pub(in crate::scenario::steps) fn has_inserted_steps(&self) -> bool {
        self.inserted > 0
    }
}

async fn run_rust_step(world: &mut World, step: &gherkin::Step) -> StepResult {
    if world.stage.reads_only_files {
        return Err(Failure::broken("Redis did not start"));
    }
    let rust_step =
        RustStep::find(step).ok_or_else(|| Failure::broken("the step has no function"))?;
    let lines = world.stage.case.scenario.lines(world.step);
    world.grounds.reached.get_or_insert_default();
    ports::update_routes(world).await?;

    let mut worker = match world.state.get_mut::<Option<StepWorker>>().take() {
        Some(worker) => worker,
        None => StepWorker::start()?,
    };
    let returned = worker.call(rust_step, step);

    // A step that sends a request reads the next step to find its check. After the steps that the
    // function runs, that must not be a check of the feature, so a copy of this step goes between.
    let copy = vec![step.clone()].into();
    Arc::make_mut(&mut world.stage.case.scenario).steps.insert(world.step + 1, copy);
    let result = Box::pin(serve(world, &mut worker, rust_step, returned)).await;
    Arc::make_mut(&mut world.stage.case.scenario).steps.remove(world.step + 1..world.step + 2);
    *world.state.get_mut::<Option<StepWorker>>() = Some(worker);

    result.map_err(|failure| with_line(failure, &lines))
}

/// Puts the line of the step before a violation. Reports name that line themselves only if the step
/// is in a definition or gives no verdict.
fn with_line(failure: Failure, lines: &[StepLine]) -> Failure {
    match lines {
        [StepLine { place, .. }] if failure.is_violation() => {
            failure.within(&format!("{}:{}", place.file.display(), place.line))
        }
        _ => failure,
    }
}

/// Answers the requests of the function until it returns. The first request that fails decides the
/// step, however the function handles that.
async fn serve(
    world: &mut World,
    worker: &mut StepWorker,
    rust_step: &RustStep,
    mut returned: oneshot::Receiver<StepResult>,
) -> StepResult {
    let started = Instant::now();
    let timeout = register::timeout();
    let mut first_failure: Option<Failure> = None;

    let result = loop {
        let time_left = timeout.saturating_sub(started.elapsed());
        let event = next_event(world, worker, &mut returned);
        let (request, reply_sender) =
            match at_most(time_left, "the function of the step", event).await {
                Some(WorkerEvent::Asked(question)) => question,
                Some(WorkerEvent::Returned(result)) => break result,
                None => break Err(timed_out(rust_step, timeout)),
            };

        let reply = Box::pin(reply_to(world, request)).await;
        if first_failure.is_none() {
            first_failure = reply.as_ref().err().cloned();
        }
        send_scenario_reply(reply_sender, reply.map_err(|failure| refusal(world, failure)));
    };

    let result = match worker.take_panic() {
        Some(panic) => Err(panic),
        None => result,
    };
    match first_failure {
        Some(failure) => Err(failure),
        None => result.map_err(|failure| failure.undecided_if(ports::relay_problem(world))),
    }
}

/// An action of the function of a Rust step.
enum WorkerEvent {
    Asked(PendingRequest),
    Returned(StepResult),
}

/// Waits until the function sends a request or returns. The ports follow the master meanwhile.
async fn next_event(
    world: &World,
    worker: &mut StepWorker,
    returned: &mut oneshot::Receiver<StepResult>,
) -> WorkerEvent {
    let thread_ended = |_| Err(Failure::broken("the thread for steps in Rust has ended"));
    tokio::select! {
        biased;
        result = returned => WorkerEvent::Returned(result.unwrap_or_else(thread_ended)),
        Some(question) = worker.questions.recv() => WorkerEvent::Asked(question),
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

async fn reply_to(world: &mut World, request: ScenarioRequest) -> StepResult<ScenarioReply> {
    match request {
        ScenarioRequest::Steps(text) => {
            world.evidence().redactor().learn_from_output(text.as_bytes());
            let steps = parse_steps(&text).map_err(Failure::broken)?;
            reply_to_steps(world, &steps, &[]).await
        }
        ScenarioRequest::StepBefore { step, later } => {
            reply_to_parsed_step(world, step, later).await
        }
        ScenarioRequest::Earlier => reply_for_earlier_steps(world).await,
        ScenarioRequest::Answers => {
            world.grounds.has_asked = true;
            Ok(ScenarioReply::Answers(super::last_answers(world)?))
        }
        ScenarioRequest::Service(name) => {
            Ok(ScenarioReply::Address(ports::port_of_service(world, &name).await?))
        }
        ScenarioRequest::Master => {
            Ok(ScenarioReply::Url(Hidden(ports::port_of_master(world).await?.url())))
        }
    }
}

/// Runs one step for the team's own Cucumber. A `None` in `later` is a step of the team.
async fn reply_to_parsed_step(
    world: &mut World,
    step: ParsedStep,
    later: Vec<Option<ParsedStep>>,
) -> StepResult<ScenarioReply> {
    let is_last_built_in = later.iter().all(Option::is_none);
    let steps = inner::restore_steps(world, step, later)?;
    let reply = reply_to_steps(world, &steps[..1], &steps[1..]).await?;
    if steps[0].ty == Keyword::Then || is_last_built_in {
        inner::require_complete(world)?;
    }
    Ok(reply)
}

/// Replies for the steps before the team's code, as if that code had run them.
async fn reply_for_earlier_steps(world: &mut World) -> StepResult<ScenarioReply> {
    if let Some(failure) = world.stage.limit_hit().await {
        return Err(failure);
    }
    if let Some(premise) = world.grounds.unmet.first() {
        return Err(Failure::skipped(premise.reason()));
    }
    Ok(ScenarioReply::Done(inner::new_notes(world)))
}

async fn reply_to_steps(
    world: &mut World,
    steps: &[gherkin::Step],
    later: &[gherkin::Step],
) -> StepResult<ScenarioReply> {
    world.grounds.has_asked = true;
    let steps_result = inner::run_steps(world, steps, later).await;
    let ports_result = ports::update_routes(world).await;

    if let Some(failure) = world.stage.limit_hit().await {
        return Err(failure);
    }
    steps_result?;
    ports_result?;
    Ok(ScenarioReply::Done(inner::new_notes(world)))
}

/// Converts a failure to the error that the team's code receives, with its fix and without secrets.
fn refusal(world: &World, failure: Failure) -> ScenarioRequestError {
    let failure = world.reassess_failure(failure);
    let outcome = failure.clone().at(String::new());
    let (_, message) = step_and_message(&outcome);
    let mut refusal =
        ScenarioRequestError::explained(message, failure.findings(), failure.is_violation());

    if failure.findings().is_empty()
        && let Some(fix) = failure.fix()
    {
        refusal.text.push_str(&format!("\n  fix: {}", fix.text));
    }
    ScenarioRequestError { text: world.evidence().redactor().text(&refusal.text), ..refusal }
}

/// Drops the state of the Rust steps, and then closes the ports.
pub(in crate::scenario::steps) async fn end_own_code(world: &mut World) {
    if let Some(worker) = world.state.get_mut::<Option<StepWorker>>().take() {
        worker.end().await;
    }
    ports::close_ports(world);
}
