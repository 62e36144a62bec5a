//! Starts a deployment as a fixture for a plain Rust test. The program `redis-conformance` runs the
//! deployment in a child process, and the test sends requests to it.

use super::{
    deployment::{Deployment, Error, deployment_ended, show_notes},
    program,
};
use redis_conformance_scenario::protocol::{FixtureServer, ScenarioRequest};
use std::{
    ffi::{OsStr, OsString},
    fmt,
    path::{Path, PathBuf},
};
use tokio::sync::{mpsc::unbounded_channel, oneshot};

impl Deployment {
    /// Runs manifests on this machine, and waits until Redis is ready. `manifests` is a path that
    /// `verify` takes, or the name of a system.
    ///
    /// Each call makes a cluster of its own, so tests can run in parallel. Dropping the deployment
    /// ends its pods and waits for that. They also end if the test is killed. Notes of the run,
    /// such as that an image or a Secret was replaced, go to standard error.
    ///
    /// Your crate needs [`examples/redis-conformance.rs`](crate#a-fixture), unless the program is
    /// installed.
    ///
    /// # Errors
    /// The program `redis-conformance` is missing or of another build, the manifests cannot be
    /// read, or Redis does not start.
    pub async fn start(manifests: impl AsRef<Path>) -> Result<Self, Error> {
        Self::builder(manifests).start().await
    }

    /// Returns a builder, to start a deployment with options.
    pub fn builder(manifests: impl AsRef<Path>) -> DeploymentBuilder {
        DeploymentBuilder {
            manifests: manifests.as_ref().to_owned(),
            program: None,
            arguments: Vec::new(),
            first_step: "Given Redis runs".into(),
        }
    }
}

/// The options of a [`Deployment`] for a plain test.
///
/// ```no_run
/// # async fn test() -> Result<(), redis_conformance::Error> {
/// let shop = redis_conformance::Deployment::builder("charts/shop")
///     .args(["--values", "ci/values.yaml"])
///     .first_step(r#"Given Redis "sessions" runs"#)
///     .start()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[must_use = "nothing runs until `start` is awaited"]
pub struct DeploymentBuilder {
    manifests: PathBuf,
    program: Option<OsString>,
    arguments: Vec<OsString>,
    first_step: String,
}

/// Leaves out the arguments and the first step, because they may hold a password.
impl fmt::Debug for DeploymentBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeploymentBuilder")
            .field("manifests", &self.manifests)
            .field("program", &self.program)
            .finish_non_exhaustive()
    }
}

impl DeploymentBuilder {
    /// Adds arguments of `verify` that say what runs and where, such as `--with`, `--values` and
    /// `--target`. `--evidence` keeps the logs.
    pub fn args(mut self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        self.arguments.extend(arguments.into_iter().map(|argument| argument.as_ref().to_owned()));
        self
    }

    /// Starts with this step in place of `Given Redis runs`.
    pub fn first_step(self, text: impl Into<String>) -> Self {
        Self { first_step: text.into(), ..self }
    }

    /// Runs this program. The default is the one that the variable `REDIS_CONFORMANCE` names, or
    /// else your crate's `examples/redis-conformance.rs`, or else `redis-conformance` in `PATH`.
    pub fn program(self, program: impl AsRef<OsStr>) -> Self {
        Self { program: Some(program.as_ref().to_owned()), ..self }
    }

    /// Runs the manifests, and waits until the first step has passed.
    ///
    /// # Errors
    /// As [`Deployment::start`].
    pub async fn start(self) -> Result<Deployment, Error> {
        let Self { manifests, program, mut arguments, first_step } = self;
        let program = match program {
            Some(program) => program,
            None => program::find().map_err(Error)?,
        };
        arguments.extend(["--".into(), manifests.into()]);

        let (request_sender, request_receiver) = unbounded_channel();
        let (reply_sender, first_reply) = oneshot::channel();
        let first_request = (ScenarioRequest::Steps(first_step), reply_sender);
        let server = FixtureServer::start(&program, &arguments, first_request, request_receiver)
            .map_err(Error)?;
        let deployment = Deployment { requests: request_sender, server: Some(server) };

        let reply = first_reply.await.unwrap_or_else(|_| Err(deployment_ended()));
        show_notes(reply.map_err(Error)?)?;
        Ok(deployment)
    }
}
