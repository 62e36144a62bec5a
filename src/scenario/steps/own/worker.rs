//! The thread on which the Rust steps of one scenario run. A panic or a blocking call there
//! stops no other scenario.

use super::register::{RustStep, RustStepFunction, StepInvocation};
use crate::{
    base::wait::at_most,
    scenario::{
        protocol::PendingRequest,
        steps::{Failure, StepResult},
    },
};
use cucumber::gherkin;
use futures::FutureExt as _;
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
    /// Receives the message and the location of each panic. Set only on the threads of a worker.
    static PANICS: RefCell<Option<UnboundedSender<String>>> = const { RefCell::new(None) };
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
    /// Each function gets a clone, through which it sends to `questions`.
    question_sender: UnboundedSender<PendingRequest>,
    pub(super) questions: UnboundedReceiver<PendingRequest>,
    panics: UnboundedReceiver<String>,
    /// Closed once the state of the steps is dropped.
    ended: oneshot::Receiver<()>,
}

impl StepWorker {
    pub(super) fn start() -> StepResult<Self> {
        let (jobs, job_receiver) = unbounded_channel();
        let (question_sender, questions) = unbounded_channel();
        let (panic_sender, panics) = unbounded_channel();
        let (alive, ended) = oneshot::channel::<()>();

        let builder = thread::Builder::new().name(THREAD_NAME.into()).stack_size(STACK_SIZE);
        let spawned = builder.spawn(move || {
            run_thread(job_receiver, panic_sender);
            drop(alive);
        });
        spawned.map_err(|error| {
            Failure::broken(format!("the thread for steps in Rust does not start: {error}"))
        })?;
        Ok(Self { jobs, question_sender, questions, panics, ended })
    }

    /// Starts the function of the step, and returns a receiver for its result. Dropping the
    /// receiver ends the function at its next `await`.
    pub(super) fn call(
        &self,
        rust_step: &'static RustStep,
        step: &gherkin::Step,
    ) -> oneshot::Receiver<StepResult> {
        let invocation = StepInvocation {
            asks: self.question_sender.clone(),
            arguments: rust_step.arguments(&step.value),
            doc_string: step.docstring.as_deref().map(doc_string_body),
            table: step.table.as_ref().map(|table| table.rows.clone()).unwrap_or_default(),
        };

        let (result_sender, result) = oneshot::channel();
        let job = StepJob { function: rust_step.function.as_ref(), invocation, result_sender };
        if self.jobs.send(job).is_err() {
            tracing::debug!("the thread has ended, which the receiver shows");
        }
        result
    }

    /// Returns the first panic of a function or a task since the last call, and drops the others.
    pub(super) fn take_panic(&mut self) -> Option<Failure> {
        let first = self.panics.try_recv().ok()?;
        while self.panics.try_recv().is_ok() {}
        Some(Failure::violated(first))
    }

    /// Stops the thread. One that is blocked is left behind, and ends with the run.
    pub(super) async fn end(self) {
        drop(self.jobs);
        drop(self.questions);
        at_most(DROP_TIMEOUT, "the state of the steps to be dropped", self.ended).await;
    }
}

/// Drops the rest of the opening line, such as the `json` of `"""json`, which the parser keeps.
fn doc_string_body(text: &str) -> String {
    let body = text.split_once('\n').map_or(text, |(_, body)| body);
    body.trim_end().to_owned()
}

/// The body of the worker thread. It has a runtime of its own.
fn run_thread(jobs: UnboundedReceiver<StepJob>, panics: UnboundedSender<String>) {
    let collect_panics = move || PANICS.set(Some(panics.clone()));
    collect_panics();

    let runtime = Builder::new_current_thread()
        .enable_all()
        .thread_name(THREAD_NAME)
        .on_thread_start(collect_panics)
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
    let mut state = None;
    while let Some(StepJob { function, invocation, mut result_sender }) = jobs.recv().await {
        let call = AssertUnwindSafe(function.invoke(&mut state, invocation)).catch_unwind();
        let returned = tokio::select! {
            returned = call => returned,
            () = result_sender.closed() => return,
        };

        // A task that the function has just spawned gets its turn within the step.
        yield_now().await;

        let result = returned.unwrap_or_else(|_| Err(Failure::violated("the step panicked")));
        if result_sender.send(result).is_err() {
            return;
        }
    }
}

/// For the panic hook: passes a panic of the team's code to the scenario of this thread. The report
/// of the scenario removes secrets from the message.
pub(crate) fn record_panic(panic: &PanicHookInfo<'_>) {
    let location = panic.location().map(|location| format!(" (at {location})")).unwrap_or_default();
    let text = format!("{}{location}", panic.payload_as_str().unwrap_or("the step panicked"));

    let sender = PANICS.try_with(|sender| sender.borrow().clone()).ok().flatten();
    let is_delivered = sender.is_some_and(|sender| sender.send(text).is_ok());
    if !is_delivered {
        tracing::debug!("the thread that panicked belongs to no running scenario");
    }
}
