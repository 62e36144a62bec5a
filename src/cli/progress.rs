//! Shows the progress of a run, and cancels the run on Ctrl-C or another termination signal.

use anyhow::Context as _;
use redis_conformance_base::output::Stream;
use redis_conformance_report::{ColorWhen, Progress, Screen, Style, show};
use redis_conformance_scenario::protocol::RunMessage;
use redis_conformance_verdicts::progress::Event;
use std::{
    io,
    sync::LazyLock,
    thread::{self, JoinHandle},
    time::Instant,
};
use tokio::{
    runtime::Runtime,
    signal::unix::{SignalKind, signal},
    sync::mpsc::{UnboundedReceiver, UnboundedSender},
};
use tokio_util::sync::CancellationToken;

/// Cancels the run. Like a signal, it applies to the whole process.
static INTERRUPT: LazyLock<CancellationToken> = LazyLock::new(CancellationToken::new);

/// Shows events until the last one, on a thread of its own: a terminal that blocks must not stop
/// the run.
pub(super) fn show_progress(
    runtime: &Runtime,
    events: UnboundedReceiver<Event>,
    color: ColorWhen,
) -> anyhow::Result<JoinHandle<()>> {
    let style = Style::of(&io::stderr(), color);
    on_thread(runtime, async move {
        show(events, Progress::new(style, Instant::now()), Stream::Stderr).await;
    })
}

/// Shows no progress. Instead it tells the program that started this process what a long run is
/// waiting for.
pub(super) fn send_waits_to_caller(
    runtime: &Runtime,
    events: UnboundedReceiver<Event>,
) -> anyhow::Result<JoinHandle<()>> {
    on_thread(
        runtime,
        show(events, WaitReporter(Progress::new(Style::PLAIN, Instant::now())), Stream::Stdout),
    )
}

/// A screen that emits only the reminders of a long wait, as messages for the calling program.
struct WaitReporter(Progress);

impl Screen for WaitReporter {
    fn take(&mut self, event: Event, now: Instant) -> Vec<String> {
        self.0.take(event, now);
        Vec::new()
    }

    fn frame(&self, _now: Instant) -> Vec<String> {
        Vec::new()
    }

    fn is_live(&self) -> bool {
        false
    }

    fn reminder(&self, now: Instant) -> Vec<String> {
        self.0.reminder(now).into_iter().flat_map(|text| RunMessage::Waiting(text).line()).collect()
    }
}

/// Does the work on a thread of its own.
pub(super) fn on_thread(
    runtime: &Runtime,
    work: impl Future<Output = ()> + Send + 'static,
) -> anyhow::Result<JoinHandle<()>> {
    let handle = runtime.handle().clone();
    let thread = thread::Builder::new().name("progress".into());
    thread
        .spawn(move || handle.block_on(work))
        .context("the thread that shows progress does not start")
}

/// Ends the run as Ctrl-C does, also one that is still being prepared.
pub(super) fn interrupt() {
    INTERRUPT.cancel();
}

/// Returns a token that is cancelled by [`interrupt`].
pub(super) fn interruption() -> CancellationToken {
    INTERRUPT.child_token()
}

/// Returns a token that is cancelled by the first SIGINT, SIGTERM or SIGHUP, or by [`interrupt`].
pub(super) fn cancelled_by_signals(
    runtime: &Runtime,
    events: &UnboundedSender<Event>,
) -> anyhow::Result<CancellationToken> {
    let cancel = interruption();
    let _entered = runtime.enter();
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        let mut signals = signal(kind).context("signals cannot be handled")?;
        let cancel = cancel.clone();
        let events = events.clone();
        runtime.spawn(async move {
            if signals.recv().await.is_some() {
                cancel.cancel();
                send(&events, Event::Interrupted { doing: Vec::new() });
            }
        });
    }
    Ok(cancel)
}

/// Sends an event to the progress display, if that is still running.
pub(super) fn send(events: &UnboundedSender<Event>, event: Event) {
    if events.send(event).is_err() {
        tracing::debug!("nobody shows progress any more");
    }
}
