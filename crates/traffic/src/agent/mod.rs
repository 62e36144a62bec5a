//! The program that runs inside a client pod: JSON lines in, JSON lines out, Redis and HTTP on the
//! other side.
//!
//! This program is the *agent*. The main program, called the *driver* here, writes *requests* to
//! the agent's standard input, each with one operation (`Op`). The agent runs each request in its
//! own task and answers with *records* on standard output. The `wire` module defines both.
//!
//! The agent uses little more of the crate than its helpers for waiting, so that it can be built as
//! a small static program of its own.

mod ask;
mod confinement;
mod connection;
mod discovery;
pub mod fill;
mod hold;
mod http;
mod identity;
mod lookups;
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
pub(super) use connection::connect_failed;
use connection::{ExchangeError, RedisConnection};
pub use connection::{is_unresolved, was_not_sent};
use discovery::connect;
pub use observe::NOBODYS;
use output::{OutputClosed, RecordSink};
use relay::Relays;
use std::{
    collections::HashMap,
    io::BufRead,
    process::ExitCode,
    time::{Instant, SystemTime},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};
use wire::{
    AgentRequest, Answer, Bytes, Limits, Op, PROTOCOL_VERSION, RecordBody, RedisAddress, Reply,
    Value,
};

/// The maximum number of requests that are read but not yet started.
const REQUEST_BACKLOG: usize = 16;

/// Whether the program was started as the agent, with `__agent` as its only argument.
#[must_use]
pub fn is_called() -> bool {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().is_some_and(|first| first == "__agent") && arguments.next().is_none()
}

/// Runs the agent until its standard input ends.
pub fn main() -> ExitCode {
    // With a single thread, a command never waits for another core to wake up.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("agent: cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };

    let (output, output_thread) = output::start();
    runtime.block_on(serve(read_requests(), output));
    // A DNS lookup that hangs must not keep the agent alive.
    runtime.shutdown_background();

    let Ok(output_result) = output_thread.join() else { return ExitCode::FAILURE };
    match output_result {
        Ok(()) => ExitCode::SUCCESS,
        // The driver has closed its end of the pipe, so it wants no more records.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("agent: cannot write: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Starts a thread that parses each line of standard input as a request.
fn read_requests() -> mpsc::Receiver<Result<AgentRequest, String>> {
    let (sender, receiver) = mpsc::channel(REQUEST_BACKLOG);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines() {
            if sender.blocking_send(parse_request(line)).is_err() {
                return;
            }
        }
    });
    receiver
}

fn parse_request(line: std::io::Result<String>) -> Result<AgentRequest, String> {
    let line = line.map_err(|error| format!("cannot read requests: {error}"))?;
    serde_json::from_str(&line).map_err(|error| format!("not a request: {error}"))
}

/// Runs each request in its own task, until the input ends or the output is closed.
async fn serve(mut requests: mpsc::Receiver<Result<AgentRequest, String>>, output: RecordSink) {
    let state = AgentState {
        clock: AgentClock::start(),
        relays: Relays::default(),
        sessions: Sessions::default(),
        http: http::SeriesState::default(),
    };
    let mut tasks = JoinSet::new();
    // The channel that stops each long-running request, by the id of that request.
    let mut stop_signals: HashMap<u64, watch::Sender<bool>> = HashMap::new();

    let hello =
        RecordBody::Hello { protocol: PROTOCOL_VERSION, wall_unix_ns: state.clock.wall_unix_ns };
    if output.send(hello).await.is_err() {
        return;
    }

    loop {
        // Wait for the next request, and meanwhile discard the tasks that have finished.
        let received = tokio::select! {
            received = requests.recv() => received,
            Some(_) = tasks.join_next(), if !tasks.is_empty() => continue,
            () = output.closed() => None,
        };
        let request = match received {
            Some(Ok(request)) => request,
            Some(Err(reason)) => {
                if output.send(RecordBody::Failed { reason }).await.is_err() {
                    break;
                }
                continue;
            }
            None => break,
        };

        // A stop request names an earlier request, such as a series of writes, that is to end.
        if let Op::Stop { of: target_id } = &request.op
            && let Some(stop_signal) = stop_signals.remove(target_id)
        {
            stop_signal.send_replace(true);
        }

        // Every request gets a receiver, but only the long-running ones listen to it.
        let (stop_signal, stopped) = watch::channel(false);
        if can_be_stopped(&request.op) {
            stop_signals.insert(request.id, stop_signal);
        }

        let sink = output.for_request(request.id);
        let state = state.clone();
        tasks.spawn(async move {
            // This fails only if the output is closed, and then the whole agent exits.
            let _ = run_request(request, &state, &sink, stopped).await;
        });
    }

    tasks.shutdown().await;
    confinement::release();
}

/// The state that all requests share.
#[derive(Clone)]
struct AgentState {
    clock: AgentClock,
    /// The open connections on which the agent only forwards bytes between the driver and Redis.
    relays: Relays,
    /// The named connections that stay open from one command of a feature file to the next.
    sessions: Sessions,
    http: http::SeriesState,
}

/// Whether the operation may keep running until an `Op::Stop` ends it.
fn can_be_stopped(operation: &Op) -> bool {
    matches!(operation, Op::Write(_) | Op::Hold { .. } | Op::Observe { .. } | Op::Relay { .. })
}

/// Runs one request and sends its records, the last of which is `done`. The value in `stopped`
/// becomes `true` when the driver asks to stop this request.
async fn run_request(
    request: AgentRequest,
    state: &AgentState,
    sink: &RecordSink,
    stopped: watch::Receiver<bool>,
) -> Result<(), OutputClosed> {
    match request.op {
        Op::Commands { address, commands, limits } => {
            for reply in run_commands(&address, &commands, limits).await {
                sink.send(RecordBody::Reply(reply)).await?;
            }
        }
        Op::Ask { address, question } => {
            for outcome in state.sessions.ask(&address, &question).await {
                sink.send(RecordBody::Outcome { outcome }).await?;
            }
        }
        Op::Pipeline(pipeline) => {
            sink.send(RecordBody::Tally(pipeline::run(pipeline).await)).await?;
        }
        Op::Fill(fill) => sink.send(RecordBody::Tally(fill::run(&fill).await)).await?,
        Op::Write(plan) => writer::run(plan, sink, state.clock, stopped).await?,
        // `serve` has already sent the stop signal.
        Op::Stop { .. } => {}
        Op::ReadBack { address, databases, limits } => {
            read_back::run(address, databases, limits, sink).await?;
        }
        Op::Hold { address, bytes, limits } => {
            hold::run(&address, bytes, limits, sink, stopped).await?;
        }
        Op::Observe { servers, every_ms, limits } => {
            observe::run(servers, every_ms, limits, sink, state.clock, stopped).await?;
        }
        Op::Confine(own) => confinement::confine(own, sink.for_notices()),
        Op::Http(call) => sink.send(http::call(call, &state.http).await).await?,
        Op::Relay { address, limits } => {
            state.relays.run(request.id, address, limits, sink, stopped).await?;
        }
        Op::Send { relay, bytes } => {
            if let Err(reason) = state.relays.send(relay, &bytes.0).await {
                sink.send(RecordBody::Failed { reason }).await?;
            }
        }
    }

    sink.send(RecordBody::Done).await
}

/// Waits for all tasks. If one panics, this sends a `failed` record and the others keep running.
/// Returns an error if any task found the output closed.
async fn join_tasks(
    mut tasks: JoinSet<Result<(), OutputClosed>>,
    task_name: &str,
    sink: &RecordSink,
) -> Result<(), OutputClosed> {
    let mut result = Ok(());
    while let Some(join_result) = tasks.join_next().await {
        let task_result = match join_result {
            Ok(task_result) => task_result,
            Err(panic) => {
                let reason = format!("{task_name} ended before its time: {panic}");
                sink.send(RecordBody::Failed { reason }).await
            }
        };
        result = result.and(task_result);
    }
    result
}

/// Pipelines commands on a new connection, and returns one reply for each. If the connection
/// breaks, the replies received so far are kept and the other commands get the error.
async fn run_commands(
    address: &RedisAddress,
    commands: &[Vec<Bytes>],
    limits: Limits,
) -> Vec<Reply> {
    let mut connection = match connect(address, limits).await {
        Ok(connection) => connection,
        Err(error) => {
            let reply = Reply { answer: classify_reply(Err(error)), run_id: None };
            return vec![reply; commands.len()];
        }
    };

    let mut answers = Vec::new();
    if let Err(error) = collect_answers(&mut connection, commands, &mut answers).await {
        answers.resize(commands.len(), classify_reply(Err(error)));
    }
    answers.into_iter().map(|answer| Reply { answer, run_id: connection.run_id.clone() }).collect()
}

/// Sends all commands at once, and appends each reply to `answers` as it arrives.
async fn collect_answers(
    connection: &mut RedisConnection,
    commands: &[Vec<Bytes>],
    answers: &mut Vec<Answer>,
) -> Result<(), ExchangeError> {
    let mut encoded = Vec::new();
    for command in commands {
        let args: Vec<&[u8]> = command.iter().map(|arg| arg.0.as_slice()).collect();
        connection.encode(&args, &mut encoded);
    }
    connection.send(&encoded).await?;

    let deadline = connection.reply_deadline();
    while answers.len() < commands.len() {
        let reply = connection.read_reply(deadline).await?;
        answers.push(classify_reply(Ok(reply)));
    }
    Ok(())
}

/// Classifies the result of a command as answered, refused or unknown. A command that was never
/// sent counts as refused, because it certainly did not run. One that was sent but got no reply is
/// unknown, because it may have run.
fn classify_reply(reply: Result<Value, ExchangeError>) -> Answer {
    match reply {
        Ok(Value::Error(message)) => Answer::Refused(message),
        Ok(value) => Answer::Value(value),
        Err(ExchangeError::NotSent(reason)) => Answer::Refused(reason),
        Err(ExchangeError::Unknown(reason)) => Answer::Unknown(reason),
    }
}

/// The monotonic clock for all timestamps of the agent.
#[derive(Clone, Copy)]
struct AgentClock {
    zero: Instant,
    /// The wall-clock time at `zero`.
    wall_unix_ns: u64,
}

impl AgentClock {
    fn start() -> Self {
        let since_epoch =
            SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self { zero: Instant::now(), wall_unix_ns: nanoseconds(since_epoch) }
    }

    /// Returns the nanoseconds since the clock was started.
    fn now_ns(self) -> u64 {
        nanoseconds(self.zero.elapsed())
    }
}

/// Converts a duration to nanoseconds. A `u64` is enough for five centuries.
fn nanoseconds(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
