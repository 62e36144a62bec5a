//! Runs a team's own code in a scenario: its steps in Rust, and its commands on this machine. Both
//! reach the deployment on loopback.

pub(super) mod command;
mod inner;
pub(super) mod ports;
mod register;
mod worker;

use crate::{
    base::wait::at_most,
    plan::spec::{Line, Property},
    scenario::{
        protocol::{Ask, Hidden, Refusal, Reply, answer},
        steps::{Failure, Step, World, stage::Stage},
    },
    verdicts::step_and_message,
};
pub(crate) use command::LocalCommand;
use cucumber::{gherkin, step::Context};
use futures::future::LocalBoxFuture;
pub(crate) use gherkin::StepType as Keyword;
pub(crate) use inner::{STEP_FORM, parse_steps};
pub(crate) use register::{Function, Invocation, RustStep, mistakes, register, rust_steps};
use std::{sync::Arc, time::Instant};
use tokio::sync::oneshot;
use worker::Worker;
pub(crate) use worker::record_panic;

/// The function of every step in Rust.
pub(super) fn call_rust_step(
    world: &mut World,
    Context { step, .. }: Context,
) -> LocalBoxFuture<'_, Step> {
    Box::pin(async move { call(world, &step).await })
}

impl Stage {
    /// Whether the scenario has code of the team, which may use any application.
    pub(in crate::scenario::steps) fn has_own_code(&self) -> bool {
        self.case
            .scenario
            .steps
            .iter()
            .any(|step| Property::RunsLocalCommand.is_of(step) || RustStep::of(step).is_some())
    }
}

impl World {
    /// Fails if a task has panicked since the last step in Rust.
    pub(crate) fn check_own_tasks(&mut self) -> Step {
        let Some(failure) =
            self.state.get_mut::<Option<Worker>>().as_mut().and_then(Worker::take_panic)
        else {
            return Ok(());
        };
        Err(self.explained(
            failure
                .within("a task of a step in Rust panicked")
                .undecided_if(ports::broken_port(self)),
        ))
    }

    /// Whether the team's code has run steps, which the steps before them could not see coming.
    pub(in crate::scenario::steps) fn has_inserted_steps(&self) -> bool {
        self.inserted > 0
    }
}

async fn call(world: &mut World, step: &gherkin::Step) -> Step {
    if world.stage.reads_only_files {
        return Err(Failure::broken("Redis did not start"));
    }
    let own = RustStep::of(step).ok_or_else(|| Failure::broken("the step has no function"))?;
    let lines = world.stage.case.scenario.lines(world.step);
    world.grounds.reached.get_or_insert_default();
    ports::point_ports(world).await?;
    let mut worker =
        world.state.get_mut::<Option<Worker>>().take().map_or_else(Worker::start, Ok)?;
    let done = worker.call(own, step);
    // A request looks at the next step. Behind those of the function, that must not be a check of
    // the feature.
    Arc::make_mut(&mut world.stage.case.scenario)
        .steps
        .insert(world.step + 1, vec![step.clone()].into());
    let result = Box::pin(serve(world, &mut worker, own, done)).await;
    Arc::make_mut(&mut world.stage.case.scenario).steps.remove(world.step + 1..world.step + 2);
    *world.state.get_mut::<Option<Worker>>() = Some(worker);
    // Reports name the line of a step only if it is in a definition or gives no verdict.
    result.map_err(|failure| match &lines[..] {
        [Line { place, .. }] if failure.is_violation() => {
            failure.within(&format!("{}:{}", place.file.display(), place.line))
        }
        _ => failure,
    })
}

/// Replies to the function until it returns. The first ask that fails decides the step, whatever
/// the function makes of it.
async fn serve(
    world: &mut World,
    worker: &mut Worker,
    own: &RustStep,
    mut done: oneshot::Receiver<Step>,
) -> Step {
    let (began, timeout, mut first_failure) =
        (Instant::now(), register::timeout(), None::<Failure>);
    let result = loop {
        let next = async {
            tokio::select! {
                biased;
                result = &mut done => Err(result),
                Some(question) = worker.questions.recv() => Ok(question),
                never = ports::follow_master(world) => match never {},
            }
        };
        let (ask, asker) = match at_most(
            timeout.saturating_sub(began.elapsed()),
            "the function of the step",
            next,
        )
        .await
        {
            Some(Ok(question)) => question,
            Some(Err(result)) => {
                break result.unwrap_or_else(|_| {
                    Err(Failure::broken("the thread for steps in Rust has ended"))
                });
            }
            None => {
                let remedy = "if it needs longer, raise Steps::timeout";
                break Err(Failure::broken(format!(
                    "the step of {} has not returned within {timeout:?}; {remedy}",
                    own.location
                )));
            }
        };
        let replied = Box::pin(reply_to(world, ask)).await;
        first_failure = first_failure.or_else(|| replied.as_ref().err().cloned());
        answer(asker, replied.map_err(|failure| refusal(world, failure)));
    };
    let result = worker.take_panic().map_or(result, Err);
    first_failure.map_or_else(
        || result.map_err(|failure| failure.undecided_if(ports::broken_port(world))),
        Err,
    )
}

async fn reply_to(world: &mut World, ask: Ask) -> Step<Reply> {
    Ok(match ask {
        Ask::Steps(text) => {
            world.evidence().redactor().learn_from_output(text.as_bytes());
            reply_to_steps(world, &parse_steps(&text).map_err(Failure::broken)?, &[]).await?
        }
        Ask::StepBefore { step, later } => {
            let is_last_built_in = later.iter().all(Option::is_none);
            let steps = inner::restore_steps(world, step, later)?;
            let reply = reply_to_steps(world, &steps[..1], &steps[1..]).await?;
            if steps[0].ty == Keyword::Then || is_last_built_in {
                inner::require_complete(world)?;
            }
            reply
        }
        Ask::Earlier => {
            let unmet =
                world.grounds.unmet.first().map(|premise| Failure::skipped(premise.reason()));
            world.stage.limit_hit().await.or(unmet).map_or(Ok(()), Err)?;
            Reply::Done(inner::new_notes(world))
        }
        Ask::Answers => {
            world.grounds.has_asked = true;
            Reply::Answers(super::last_answers(world)?)
        }
        Ask::Service(name) => Reply::Address(ports::port_of_service(world, &name).await?),
        Ask::Master => Reply::Url(Hidden(ports::port_of_master(world).await?.url())),
    })
}

async fn reply_to_steps(
    world: &mut World,
    steps: &[gherkin::Step],
    later: &[gherkin::Step],
) -> Step<Reply> {
    world.grounds.has_asked = true;
    let result = inner::run_steps(world, steps, later).await;
    let result = result.and(ports::point_ports(world).await);
    world.stage.limit_hit().await.map_or(result, Err)?;
    Ok(Reply::Done(inner::new_notes(world)))
}

fn refusal(world: &World, failure: Failure) -> Refusal {
    let failure = world.explained(failure);
    let outcome = failure.clone().at(String::new());
    let mut refusal = Refusal::explained(
        step_and_message(&outcome).1,
        failure.findings(),
        failure.is_violation(),
    );
    refusal.text.extend(
        failure
            .fix()
            .filter(|_| failure.findings().is_empty())
            .map(|fix| format!("\n  fix: {}", fix.text)),
    );
    Refusal { text: world.evidence().redactor().text(&refusal.text), ..refusal }
}

/// Drops the state of the steps in Rust, and then closes the ports.
pub(in crate::scenario::steps) async fn end_own_code(world: &mut World) {
    if let Some(worker) = world.state.get_mut::<Option<Worker>>().take() {
        worker.end().await;
    }
    ports::close_ports(world);
}
