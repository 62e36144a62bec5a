//! The thread on which the steps in Rust of one scenario run. A panic or a blocking call there stops no other scenario.

use super::register::{Function, Invocation, RustStep, rust_steps};
use crate::{
    base::wait::at_most,
    scenario::{
        protocol::Question,
        steps::{Failure, Step},
    },
};
use cucumber::gherkin;
use futures::FutureExt as _;
use std::{
    cell::Cell,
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
};

const THREAD: &str = "own-steps";
/// As much as `main` has.
const STACK: usize = 8 << 20;
/// How long the state may take to be dropped.
const LAST_DROP: Duration = Duration::from_secs(5);

thread_local! {
    /// The message and the line of the last panic.
    static PANIC: Cell<Option<String>> = const { Cell::new(None) };
}

type Job = (&'static dyn Function, Invocation, oneshot::Sender<Step>);

pub(super) struct Worker {
    jobs: UnboundedSender<Job>,
    asks: UnboundedSender<Question>,
    pub(super) questions: UnboundedReceiver<Question>,
    /// Closed once the state is dropped.
    ended: oneshot::Receiver<()>,
}

impl Worker {
    pub(super) fn start() -> Step<Self> {
        let ((jobs, waiting), (asks, questions), (alive, ended)) = (unbounded_channel(), unbounded_channel(), oneshot::channel::<()>());
        let thread = thread::Builder::new().name(THREAD.into()).stack_size(STACK).spawn(move || {
            match Builder::new_current_thread().enable_all().thread_name(THREAD).build() {
                Ok(runtime) => runtime.block_on(work(waiting)),
                Err(error) => tracing::warn!(%error, "the runtime for steps in Rust does not start"),
            }
            drop(alive);
        });
        thread.map_err(|error| Failure::broken(format!("the thread for steps in Rust does not start: {error}")))?;
        Ok(Self { jobs, asks, questions, ended })
    }

    /// Calls the function. Dropping the receiver ends it at its next `await`.
    pub(super) fn call(&self, own: &'static RustStep, step: &gherkin::Step) -> oneshot::Receiver<Step> {
        // The parser keeps the rest of the opening line, such as the `json` of `"""json`.
        let below = |text: &str| text.split_once('\n').map_or(text, |(_, below)| below).trim_end().to_owned();
        let invocation = Invocation {
            asks: self.asks.clone(),
            arguments: own.arguments(&step.value),
            doc_string: step.docstring.as_deref().map(below),
            table: step.table.iter().flat_map(|table| table.rows.clone()).collect(),
        };
        let (sender, done) = oneshot::channel();
        if self.jobs.send((own.function.as_ref(), invocation, sender)).is_err() {
            tracing::debug!("the thread has ended, which the receiver shows");
        }
        done
    }

    /// A thread that is blocked is left behind, and ends with the run.
    pub(super) async fn end(self) {
        drop((self.jobs, self.questions));
        at_most(LAST_DROP, "the state of the steps to be dropped", self.ended).await;
    }
}

async fn work(mut jobs: UnboundedReceiver<Job>) {
    let mut kept = None;
    while let Some((function, invocation, mut done)) = jobs.recv().await {
        let returned = tokio::select! {
            returned = AssertUnwindSafe(function.invoke(&mut kept, invocation)).catch_unwind() => returned,
            () = done.closed() => return,
        };
        let result = returned.unwrap_or_else(|_| Err(Failure::violated(PANIC.take().unwrap_or_else(|| "the step panicked".into()))));
        if done.send(result).is_err() {
            return;
        }
    }
}

/// For the panic hook: whether this is the team's code, on its thread or on one without a name that it may have started.
/// Keeps the message for the report, where secrets are taken out.
pub(crate) fn panic_of_a_step(panic: &PanicHookInfo<'_>) -> bool {
    if rust_steps().is_empty() || thread::current().name().is_some_and(|name| name != THREAD) {
        return false;
    }
    let at = panic.location().map(|location| format!(" (at {location})")).unwrap_or_default();
    PANIC.set(Some(format!("{}{at}", panic.payload_as_str().unwrap_or("the step panicked"))));
    true
}
