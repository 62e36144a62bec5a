//! The thread on which the Rust steps of one scenario run. A Rust step is a Gherkin step that a
//! team, the user of this tool, implements with a Rust function. A panic or a blocking call on this
//! thread stops no other scenario.
//!
//! The steps of a scenario share one value of the team's own type, their state, which lives on this
//! thread.

use super::register::{RustStep, RustStepFunction, StepInvocation};
use crate::{
    protocol::PendingRequest,
    steps::{Failure, StepResult},
};
use cucumber::gherkin;
use futures::FutureExt as _;
use redis_conformance_base::wait::at_most;
use std::{
    cell::RefCell,
    panic::{AssertUnwindSafe, PanicHookInfo},
    thread,
    time::Duration,
};
use tokio::{
    runtime::Builder,
    sync::{
        mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
        oneshot,
    },
    task::yield_now,
};

const THREAD_NAME: &str = "own-steps";
/// 8 MiB, as the main thread has.
const STACK_SIZE: usize = 8 << 20;
/// How long the state of the steps may take to be dropped.
const DROP_TIMEOUT: Duration = Duration::from_secs(5);

thread_local! {
    /// Takes the message and the location of each panic to the scenario. It is set only on a worker
    /// thread and on the threads of its runtime.
    static PANIC_SENDER: RefCell<Option<UnboundedSender<String>>> = const { RefCell::new(None) };
}

/// One call that the worker thread is to make.
struct StepJob {
    function: &'static dyn RustStepFunction,
    invocation: StepInvocation,
    result_sender: oneshot::Sender<StepResult>,
}

/// The scenario's handle to its worker thread.
pub(super) struct StepWorker {
    jobs: UnboundedSender<StepJob>,
    /// Each function gets a clone of this sender, with which it sends requests to the scenario.
    request_sender: UnboundedSender<PendingRequest>,
    /// The requests of the running function, such as to run a built-in step.
    pub(super) requests: UnboundedReceiver<PendingRequest>,
    panics: UnboundedReceiver<String>,
    /// This channel closes once the thread has dropped the state of the steps.
    ended: oneshot::Receiver<()>,
}

impl StepWorker {
    pub(super) fn start() -> StepResult<Self> {
        let (jobs, job_receiver) = unbounded_channel();
        let (request_sender, requests) = unbounded_channel();
        let (panic_sender, panics) = unbounded_channel();
        let (alive_guard, ended) = oneshot::channel::<()>();

        let builder = thread::Builder::new().name(THREAD_NAME.into()).stack_size(STACK_SIZE);
        let spawned = builder.spawn(move || {
            run_thread(job_receiver, panic_sender);
            drop(alive_guard);
        });
        spawned.map_err(|error| {
            Failure::broken(format!("the thread for steps in Rust does not start: {error}"))
        })?;
        Ok(Self { jobs, request_sender, requests, panics, ended })
    }

    /// Starts the function of the step, and returns a receiver for its result. Dropping the
    /// receiver ends the function at its next `await`.
    pub(super) fn call(
        &self,
        rust_step: &'static RustStep,
        step: &gherkin::Step,
    ) -> oneshot::Receiver<StepResult> {
        let invocation = StepInvocation {
            requests: self.request_sender.clone(),
            arguments: rust_step.arguments(&step.value),
            doc_string: step.docstring.as_deref().map(doc_string_body),
            table: step.table.as_ref().map_or_default(|table| table.rows.clone()),
        };

        let (result_sender, result) = oneshot::channel();
        let job = StepJob { function: rust_step.function.as_ref(), invocation, result_sender };
        if self.jobs.send(job).is_err() {
            tracing::debug!("the thread has ended, which the receiver shows");
        }
        result
    }

    /// Returns the first panic of a function or a task since this method was last called, as a
    /// violation. Discards any further panics.
    pub(super) fn take_panic(&mut self) -> Option<Failure> {
        let first = self.panics.try_recv().ok()?;
        while self.panics.try_recv().is_ok() {}
        Some(Failure::violated(first))
    }

    /// Stops the thread. A thread that is blocked is left behind, and ends with the run.
    pub(super) async fn end(self) {
        // Closing the job channel ends the loop of the thread.
        drop(self.jobs);
        drop(self.requests);
        at_most(DROP_TIMEOUT, "the state of the steps to be dropped", self.ended).await;
    }
}

/// Returns the content of a Gherkin doc string. The parser keeps the rest of the opening line, such
/// as the `json` of `"""json`, so this function removes it.
fn doc_string_body(text: &str) -> String {
    let body = text.split_once('\n').map_or(text, |(_, body)| body);
    body.trim_end().to_owned()
}

/// The body of the worker thread, which has a Tokio runtime of its own.
fn run_thread(jobs: UnboundedReceiver<StepJob>, panics: UnboundedSender<String>) {
    // This thread and each thread that its runtime starts, as for `spawn_blocking`, must send their
    // panics to the scenario.
    let install_panic_sender = move || PANIC_SENDER.set(Some(panics.clone()));
    install_panic_sender();

    let runtime = Builder::new_current_thread()
        .enable_all()
        .thread_name(THREAD_NAME)
        .on_thread_start(install_panic_sender)
        .build();
    match runtime {
        Ok(runtime) => runtime.block_on(run_jobs(jobs)),
        Err(error) => {
            tracing::warn!(%error, "the runtime for steps in Rust does not start");
        }
    }
}

/// Runs one job after the other, until the scenario ends or no longer waits for a result.
async fn run_jobs(mut jobs: UnboundedReceiver<StepJob>) {
    // The team's own value, which the steps share. There is none before the first step.
    let mut state = None;
    while let Some(StepJob { function, invocation, mut result_sender }) = jobs.recv().await {
        let call = AssertUnwindSafe(function.invoke(&mut state, invocation)).catch_unwind();
        let result_or_panic = tokio::select! {
            result_or_panic = call => result_or_panic,
            () = result_sender.closed() => return,
        };

        // A task that the function has just spawned has not run yet. Let it run now, so that an
        // immediate panic in it fails this step and not a later one.
        yield_now().await;

        let result =
            result_or_panic.unwrap_or_else(|_| Err(Failure::violated("the step panicked")));
        if result_sender.send(result).is_err() {
            return;
        }
    }
}

/// Passes a panic of the team's code to the scenario that owns this thread. The panic hook calls
/// it. The report of the scenario removes secrets from the message.
pub fn record_panic(panic: &PanicHookInfo<'_>) {
    let location = panic.location().map_or_default(|location| format!(" (at {location})"));
    let text = format!("{}{location}", panic.payload_as_str().unwrap_or("the step panicked"));

    let sender = PANIC_SENDER.try_with(|sender| sender.borrow().clone()).ok().flatten();
    let is_delivered = sender.is_some_and(|sender| sender.send(text).is_ok());
    if !is_delivered {
        tracing::debug!("the thread that panicked belongs to no running scenario");
    }
}
