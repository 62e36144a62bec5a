//! Runs an example server: this program, started under another name in the place of an
//! application's image.
//!
//! They are small and correct, so that everyone can try what a document promises of such servers.
//! Their settings make them wrong on purpose.

use anyhow::Context as _;
use futures::future::LocalBoxFuture;
use std::{env, net::Ipv4Addr, path::Path, process::ExitCode, time::Duration};
use tokio::{
    net::TcpListener,
    runtime::Runtime,
    signal::unix::{SignalKind, signal},
    time::{Interval, MissedTickBehavior, interval},
};

/// A server that stands in for the image of an application.
pub(crate) struct ExampleServer {
    /// Its name in reports.
    pub(crate) name: &'static str,
    /// This program becomes the server when it is started under this name.
    pub(crate) program: &'static str,
    /// The image's repository. What a `*` matches is the server's argument.
    pub(crate) repository: &'static str,
    /// Whether it replaces the image of any registry and tag. Otherwise only `REPOSITORY:1.0` is
    /// never pulled.
    pub(crate) replaces_any_tag: bool,
    pub(crate) serve: fn(Vec<String>) -> LocalBoxFuture<'static, anyhow::Result<()>>,
}

impl ExampleServer {
    /// Its arguments, if it stands in for this repository.
    pub(crate) fn arguments_for(&self, repository: &str) -> Option<Vec<String>> {
        match self.repository.split_once('*') {
            Some((prefix, suffix)) => {
                Some(vec![repository.strip_prefix(prefix)?.strip_suffix(suffix)?.to_owned()])
            }
            None => (self.repository == repository).then(Vec::new),
        }
    }
}

/// Plays the server that the program was started as, if it was started as one.
pub(crate) fn played(
    mut servers: impl Iterator<Item = &'static ExampleServer>,
) -> Option<ExitCode> {
    let called = env::args_os().next()?;
    let name = Path::new(&called).file_name()?.to_str()?;
    let server = servers.find(|server| server.program == name)?;
    let ended = play((server.serve)(
        env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned()).collect(),
    ));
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
        // As the first process of a container it gets no default action for SIGTERM: it must ask
        // for one.
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            ended = server => ended,
            _ = terminate.recv() => Ok(()),
        }
    })
}

/// Answers at a port of every address.
pub(crate) async fn answer(port: u16, routes: axum::Router) -> anyhow::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
        .await
        .with_context(|| format!("cannot listen on port {port}"))?;
    axum::serve(listener, routes).await.context("the server ended")
}

/// Ticks this often, and after a late tick no sooner than usual.
pub(crate) fn every(time: Duration) -> Interval {
    let mut ticks = interval(time);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// A variable of the environment.
pub(crate) fn variable(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}

/// An error with its causes. The Redis client gives an I/O error both as its message and as its
/// source; it is named once.
pub(crate) fn causes(error: &anyhow::Error) -> String {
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
        assert_eq!(
            causes(&anyhow::Error::from(error).context("adding a job")),
            "adding a job: timed out"
        );
    }
}
