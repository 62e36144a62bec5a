//! The thread on which the steps in Rust of one scenario run. A panic or a blocking call there
//! stops no other scenario.

use super::register::{Function, Invocation, RustStep};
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
    cell::RefCell,
    iter,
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

const THREAD: &str = "own-steps";
/// As much as `main` has.
const STACK: usize = 8 << 20;
/// How long the state may take to be dropped.
const LAST_DROP: Duration = Duration::from_secs(5);

thread_local! {
    /// Takes the message and the line of each panic, on the threads of a worker.
    static PANICS: RefCell<Option<UnboundedSender<String>>> = const { RefCell::new(None) };
}

type Job = (&'static dyn Function, Invocation, oneshot::Sender<Step>);

pub(super) struct Worker {
    jobs: UnboundedSender<Job>,
    asks: UnboundedSender<Question>,
    pub(super) questions: UnboundedReceiver<Question>,
    panics: UnboundedReceiver<String>,
    /// Closed once the state is dropped.
    ended: oneshot::Receiver<()>,
}

impl Worker {
    pub(super) fn start() -> Step<Self> {
        let ((jobs, waiting), (asks, questions), (alive, ended)) =
            (unbounded_channel(), unbounded_channel(), oneshot::channel::<()>());
        let (sender, panics) = unbounded_channel::<String>();
        let collect_panics = move || PANICS.set(Some(sender.clone()));
        let thread =
            thread::Builder::new().name(THREAD.into()).stack_size(STACK).spawn(move || {
                collect_panics();
                match Builder::new_current_thread()
                    .enable_all()
                    .thread_name(THREAD)
                    .on_thread_start(collect_panics)
                    .build()
                {
                    Ok(runtime) => runtime.block_on(work(waiting)),
                    Err(error) => {
                        tracing::warn!(%error, "the runtime for steps in Rust does not start");
                    }
                }
                drop(alive);
            });
        thread.map_err(|error| {
            Failure::broken(format!("the thread for steps in Rust does not start: {error}"))
        })?;
        Ok(Self { jobs, asks, questions, panics, ended })
    }

    /// Calls the function. Dropping the receiver ends it at its next `await`.
    pub(super) fn call(
        &self,
        own: &'static RustStep,
        step: &gherkin::Step,
    ) -> oneshot::Receiver<Step> {
        // The parser keeps the rest of the opening line, such as the `json` of `"""json`.
        let below = |text: &str| {
            text.split_once('\n').map_or(text, |(_, below)| below).trim_end().to_owned()
        };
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

    /// The first panic of a function or a task since the last call of this.
    pub(super) fn take_panic(&mut self) -> Option<Failure> {
        iter::from_fn(|| self.panics.try_recv().ok())
            .reduce(|first, _| first)
            .map(Failure::violated)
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
        // A task that the function has just spawned gets its turn within the step.
        yield_now().await;
        if done
            .send(returned.unwrap_or_else(|_| Err(Failure::violated("the step panicked"))))
            .is_err()
        {
            return;
        }
    }
}

/// For the panic hook: passes a panic of the team's code to the scenario of this thread. Its report
/// takes the secrets out.
pub(crate) fn record_panic(panic: &PanicHookInfo<'_>) {
    let at = panic.location().map(|location| format!(" (at {location})")).unwrap_or_default();
    let text = format!("{}{at}", panic.payload_as_str().unwrap_or("the step panicked"));
    let sender = PANICS.try_with(|sender| sender.borrow().clone()).ok().flatten();
    if sender.is_none_or(|sender| sender.send(text).is_err()) {
        tracing::debug!("the thread that panicked belongs to no running scenario");
    }
}
