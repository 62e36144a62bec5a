//! The program that runs inside a client pod: JSON lines in, JSON lines out, Redis and HTTP on the
//! other side.
//!
//! It knows nothing of the rest of the crate but how to wait, so that it can be built as a small
//! static program of its own.

mod ask;
mod connection;
mod discovery;
pub(crate) mod fill;
mod hold;
mod http;
mod observe;
mod output;
mod pipeline;
mod read_back;
mod relay;
mod resp;
mod stream;
mod tls;
pub(crate) mod value;
pub(crate) mod wire;
mod writer;

use ask::Sessions;
use connection::Lost;
pub(super) use connection::connect_failed;
pub(crate) use connection::{is_unresolved, was_not_sent};
use discovery::connect;
pub use observe::NOBODYS;
use output::{OutputClosed, Sink};
use relay::Relays;
use std::{
    collections::HashMap,
    io::BufRead,
    process::ExitCode,
    time::{Instant, SystemTime},
};
pub(super) use stream::DISTRUSTED;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};
use wire::{Address, Answer, Bytes, Limits, Op, PROTOCOL, Reply, Request, Value, What};

/// Whether the program was started as the agent: with the one argument `__agent`.
#[must_use]
pub fn is_called() -> bool {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().is_some_and(|first| first == "__agent") && arguments.next().is_none()
}

/// Runs the agent until its standard input ends.
#[must_use]
pub fn main() -> ExitCode {
    // One thread: an exchange then never waits for another core to wake up.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("agent: cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    let (output, printer) = output::start();
    runtime.block_on(serve(requests(), output));
    // A look-up that hangs in the resolver must not keep the agent alive.
    runtime.shutdown_background();
    match printer.join() {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Ok(Err(error)) => {
            eprintln!("agent: cannot write: {error}");
            ExitCode::FAILURE
        }
        Err(_) => ExitCode::FAILURE,
    }
}

/// Reads standard input in a thread of its own, line by line.
fn requests() -> mpsc::Receiver<Result<Request, String>> {
    let (sender, receiver) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines() {
            let request = match line {
                Ok(line) => {
                    serde_json::from_str(&line).map_err(|error| format!("not a request: {error}"))
                }
                Err(error) => Err(format!("cannot read requests: {error}")),
            };
            if sender.blocking_send(request).is_err() {
                return;
            }
        }
    });
    receiver
}

async fn serve(mut requests: mpsc::Receiver<Result<Request, String>>, output: Sink) {
    let clock = Clock::start();
    let (mut tasks, relays) = (JoinSet::new(), Relays::default());
    let sessions = Sessions::default();
    let mut stops: HashMap<u64, watch::Sender<bool>> = HashMap::new();
    let hello = What::Hello { protocol: PROTOCOL, wall_unix_ns: clock.wall_unix_ns };
    if output.say(hello).await.is_err() {
        return;
    }
    loop {
        let request = tokio::select! {
            request = requests.recv() => request,
            Some(_) = tasks.join_next(), if !tasks.is_empty() => continue,
            () = output.closed() => None,
        };
        match request {
            None => break,
            Some(Err(reason)) => {
                if output.say(What::Failed { reason }).await.is_err() {
                    break;
                }
            }
            Some(Ok(Request { id, op })) => {
                let (stop, stopped) = watch::channel(false);
                if let Op::Stop { of } = &op
                    && let Some(stop) = stops.remove(of)
                {
                    stop.send_replace(true);
                }
                if matches!(
                    op,
                    Op::Write(_) | Op::Hold { .. } | Op::Observe { .. } | Op::Relay { .. }
                ) {
                    stops.insert(id, stop);
                }
                let (sink, relays) = (output.of(id), relays.clone());
                let sessions = sessions.clone();
                tasks.spawn(async move {
                    // The only error is that nobody listens any more; then the whole agent ends.
                    let _ =
                        answer(Request { id, op }, &sink, clock, stopped, &relays, &sessions).await;
                });
            }
        }
    }
    tasks.shutdown().await;
}

async fn answer(
    request: Request,
    sink: &Sink,
    clock: Clock,
    stopped: watch::Receiver<bool>,
    relays: &Relays,
    sessions: &Sessions,
) -> Result<(), OutputClosed> {
    match request.op {
        Op::Commands { address, commands, limits } => {
            for reply in replies(&address, &commands, limits).await {
                sink.say(What::Reply(reply)).await?;
            }
        }
        Op::Ask { address, question } => {
            for outcome in sessions.ask(&address, &question).await {
                sink.say(What::Outcome { outcome }).await?;
            }
        }
        Op::Pipeline(pipeline) => sink.say(What::Tally(pipeline::run(pipeline).await)).await?,
        Op::Fill(fill) => sink.say(What::Tally(fill::run(&fill).await)).await?,
        Op::Write(plan) => writer::run(plan, sink, clock, stopped).await?,
        Op::Stop { .. } => {}
        Op::ReadBack { address, databases, limits } => {
            read_back::run(address, databases, limits, sink).await?;
        }
        Op::Hold { address, bytes, limits } => {
            hold::run(&address, bytes, limits, sink, stopped).await?;
        }
        Op::Observe { servers, every_ms, limits } => {
            observe::run(servers, every_ms, limits, sink, clock, stopped).await?;
        }
        Op::Http(call) => sink.say(http::call(call).await).await?,
        Op::Relay { address, limits } => {
            relays.run(request.id, address, limits, sink, stopped).await?;
        }
        Op::Send { relay, bytes } => {
            if let Err(reason) = relays.send(relay, &bytes.0).await {
                sink.say(What::Failed { reason }).await?;
            }
        }
    }
    sink.say(What::Done).await
}

/// Waits for tasks side by side; that one of them panicked is reported, and the others go on.
async fn ended(
    mut tasks: JoinSet<Result<(), OutputClosed>>,
    who: &str,
    sink: &Sink,
) -> Result<(), OutputClosed> {
    let mut result = Ok(());
    while let Some(ended) = tasks.join_next().await {
        result = result.and(match ended {
            Ok(ended) => ended,
            Err(panic) => {
                sink.say(What::Failed { reason: format!("{who} ended before its time: {panic}") })
                    .await
            }
        });
    }
    result
}

/// Pipelines commands on a new connection. If it breaks, the replies that came before are kept.
async fn replies(address: &Address, commands: &[Vec<Bytes>], limits: Limits) -> Vec<Reply> {
    let (mut answers, mut run_id) = (Vec::new(), None);
    let exchange = async {
        let mut connection = connect(address, limits).await?;
        run_id = connection.run_id.take();
        let mut packed = Vec::new();
        for command in commands {
            let args: Vec<&[u8]> = command.iter().map(|arg| arg.0.as_slice()).collect();
            connection.encode(&args, &mut packed);
        }
        connection.send(&packed).await?;
        let deadline = connection.deadline();
        while answers.len() < commands.len() {
            answers.push(answer_of(Ok(connection.reply(deadline).await?)));
        }
        Ok(())
    };
    if let Err(lost) = exchange.await {
        answers.resize(commands.len(), answer_of(Err(lost)));
    }
    answers.into_iter().map(|answer| Reply { answer, run_id: run_id.clone() }).collect()
}

/// What became of a command, by what came back.
fn answer_of(reply: Result<Value, Lost>) -> Answer {
    match reply {
        Ok(Value::Error(text)) => Answer::Refused(text),
        Ok(value) => Answer::Value(value),
        Err(Lost::NotSent(why)) => Answer::Refused(why),
        Err(Lost::Unknown(why)) => Answer::Unknown(why),
    }
}

/// The agent's one clock: monotonic, with the wall clock's time of its zero.
#[derive(Clone, Copy)]
struct Clock {
    zero: Instant,
    wall_unix_ns: u64,
}

impl Clock {
    fn start() -> Self {
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self { zero: Instant::now(), wall_unix_ns: nanoseconds(wall) }
    }

    fn now(self) -> u64 {
        nanoseconds(self.zero.elapsed())
    }
}

/// Enough for five centuries.
fn nanoseconds(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
