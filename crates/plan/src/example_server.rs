//! Runs an example server: this program, started under another name in the place of an
//! application's image.
//!
//! The servers are small and correct, so that the guarantees about such applications can be tested
//! without their images. Their settings can introduce faults on purpose.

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
pub struct ExampleServer {
    /// Its name in reports.
    pub name: &'static str,
    /// This program becomes the server when it is started under this name.
    pub program: &'static str,
    /// The repository of the image that it replaces. The text that a `*` matches becomes the
    /// server's argument.
    pub repository: &'static str,
    /// Whether it replaces the image whatever the registry and tag. Otherwise it replaces only
    /// `REPOSITORY:1.0` on Docker Hub, which is never pulled.
    pub replaces_any_tag: bool,
    /// Runs the server with its command-line arguments.
    pub serve: fn(Vec<String>) -> LocalBoxFuture<'static, anyhow::Result<()>>,
}

impl ExampleServer {
    /// Returns the server's arguments, or `None` if it does not replace the images of this
    /// repository.
    pub fn arguments_for(&self, repository: &str) -> Option<Vec<String>> {
        match self.repository.split_once('*') {
            Some((prefix, suffix)) => {
                Some(vec![repository.strip_prefix(prefix)?.strip_suffix(suffix)?.to_owned()])
            }
            None => (self.repository == repository).then(Vec::new),
        }
    }
}

/// Runs the server under whose name this program was started, and returns its exit code. `None` if
/// the program was not started as a server.
pub fn run_if_invoked_as_server(
    mut servers: impl Iterator<Item = &'static ExampleServer>,
) -> Option<ExitCode> {
    let program = env::args_os().next()?;
    let name = Path::new(&program).file_name()?.to_str()?;
    let server = servers.find(|server| server.program == name)?;

    let arguments =
        env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned()).collect();
    match run_until_terminated((server.serve)(arguments)) {
        Ok(()) => Some(ExitCode::SUCCESS),
        Err(error) => {
            eprintln!("{name}: {}", error_with_causes(&error));
            Some(ExitCode::FAILURE)
        }
    }
}

/// Runs a server until it ends or the process gets SIGTERM.
fn run_until_terminated(server: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    Runtime::new()?.block_on(async {
        // The first process of a container has no default action for SIGTERM, so it needs a
        // handler.
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            result = server => result,
            _ = terminate.recv() => Ok(()),
        }
    })
}

/// Serves the routes over HTTP on this port of all IPv4 addresses.
pub async fn serve_routes(port: u16, routes: axum::Router) -> anyhow::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
        .await
        .with_context(|| format!("cannot listen on port {port}"))?;
    axum::serve(listener, routes).await.context("the server ended")
}

/// Returns a timer that ticks once per `period`, and does not catch up after a late tick.
pub fn ticker(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Returns an environment variable, or `default` if it is not set.
pub fn env_or_default(name: &str, default: &str) -> String {
    env::var(name).unwrap_or_else(|_| default.to_owned())
}

/// Formats an error with its causes, and leaves repeated ones out. The Redis client gives an I/O
/// error both as its message and as its source.
pub fn error_with_causes(error: &anyhow::Error) -> String {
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
            error_with_causes(&anyhow::Error::from(error).context("adding a job")),
            "adding a job: timed out"
        );
    }
}
