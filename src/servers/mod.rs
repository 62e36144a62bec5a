//! The servers that scenarios need: this program plays each of them under its name, and knows nothing here of targets or promises.
//!
//! They are small and correct, so that everyone can try what a document promises of such servers. Their settings make them wrong on purpose.

mod cache_client;
mod dispatcher;
mod mcp;
mod object_store;

use anyhow::Context as _;
use std::{env, net::Ipv4Addr, path::Path, process::ExitCode, time::Duration};
use tokio::{
    net::TcpListener,
    runtime::Runtime,
    signal::unix::{SignalKind, signal},
    time::{Interval, MissedTickBehavior, interval},
};

/// The MCP servers that share a Redis; the first argument says which.
pub const MCP_SERVER: &str = "mcp-server";
/// The dispatcher of agentsmith: jobs over Redis streams.
pub const DISPATCHER: &str = "dispatcher";
/// A service that uses AIKernel's cache.
pub const CACHE_CLIENT: &str = "cache-client";
/// MinIO, started as MinIO is.
pub const OBJECT_STORE: &str = "minio";

/// Plays the server that the program was started as, if it was started as one.
#[must_use]
pub fn played() -> Option<ExitCode> {
    let called = env::args_os().next()?;
    let name = Path::new(&called).file_name()?.to_str()?;
    // Read only by servers: the arguments of other programs need not be text.
    let arguments = || env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned()).collect();
    let ended = match name {
        MCP_SERVER => play(mcp::serve(arguments())),
        DISPATCHER => play(dispatcher::serve()),
        CACHE_CLIENT => play(cache_client::serve()),
        OBJECT_STORE => play(object_store::serve(arguments())),
        _ => return None,
    };
    Some(ended.map_or_else(
        |error| {
            eprintln!("{name}: {}", causes(&error));
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    ))
}

/// Runs a server until it ends or is asked to.
fn play(server: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    Runtime::new()?.block_on(async {
        // As the first process of a container it gets no default action for SIGTERM: it must ask for one.
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            ended = server => ended,
            _ = terminate.recv() => Ok(()),
        }
    })
}

/// Answers at a port of every address.
async fn answer(port: u16, routes: axum::Router) -> anyhow::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await.with_context(|| format!("cannot listen on port {port}"))?;
    axum::serve(listener, routes).await.context("the server ended")
}

/// Ticks this often, and after a late tick no sooner than usual.
fn every(time: Duration) -> Interval {
    let mut ticks = interval(time);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// A variable of the environment.
fn variable(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}

/// An error with its causes. The Redis client gives an I/O error both as its message and as its source; it is named once.
fn causes(error: &anyhow::Error) -> String {
    let mut causes: Vec<String> = error.chain().map(ToString::to_string).collect();
    causes.dedup_by(|cause, before| before.ends_with(cause.as_str()));
    causes.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn a_timeout_is_named_once() {
        let error = redis::RedisError::from(io::Error::from(io::ErrorKind::TimedOut));
        assert_eq!(causes(&anyhow::Error::from(error).context("adding a job")), "adding a job: timed out");
    }
}
