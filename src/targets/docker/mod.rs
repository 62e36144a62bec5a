//! Docker as a machine for runs: one container in which this program runs the same command once
//! more, as on Linux itself.

mod container;
mod error;
mod files;
mod node_image;
mod sweep;

use crate::targets::image::{INSIDE, NODE_IMAGE};
use container::Container;
pub(crate) use container::Conversation;
pub use error::DockerError;
pub(crate) use node_image::NodeImage;
use std::{env, ffi::OsString, path::PathBuf, process::ExitCode};
pub use sweep::sweep;
use testcontainers::{bollard::Docker, core::client::docker_client_instance};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The label of our containers.
const LABEL: &str = "redis-conformance.io/node";

/// A command for the container, with the files that it needs and makes. Each lies there under the
/// path that it has here.
#[derive(Debug, Default)]
pub struct ContainerCommand {
    /// The arguments of this program.
    pub arguments: Vec<OsString>,
    /// Names of further environment variables that the command reads.
    pub variables: Vec<String>,
    /// What comes by standard input.
    pub input: Vec<u8>,
    /// Images that the command may need, by their names. Those that Docker has go along.
    pub images: Vec<String>,
    /// Files and folders that the command reads.
    pub reads: Vec<PathBuf>,
    /// Files and folders that the command writes, which come back.
    pub writes: Vec<PathBuf>,
}

/// The container in which this process is the command, if it is.
#[must_use]
pub fn container() -> Option<String> {
    env::var(INSIDE).ok()
}

/// Runs the command in a container, which is gone afterwards, and gives its exit code. Without one
/// it was interrupted before it began.
///
/// # Errors
/// [`DockerError`] with the remedy.
pub fn run(container_command: &ContainerCommand) -> Result<Option<ExitCode>, DockerError> {
    run_in(NodeImage::OfVersion, container_command, &[], None)
}

/// Fails if Docker does not answer.
pub(crate) fn check() -> Result<(), DockerError> {
    runtime()?.block_on(connect()).map(drop)
}

/// As [`run`], with further environment variables. A conversation takes over the standard input and
/// output of the command.
pub(crate) fn run_in(
    image: NodeImage,
    container_command: &ContainerCommand,
    environment: &[(String, String)],
    conversation: Option<Conversation>,
) -> Result<Option<ExitCode>, DockerError> {
    runtime()?.block_on(async {
        let mut signals = Signals::listen()?;
        let abandoned = conversation
            .as_ref()
            .map(|conversation| conversation.abandoned.clone())
            .unwrap_or_default();
        let prepared = async {
            let docker = connect().await?;
            // The image may take minutes. Later, the end of its input ends the command.
            let Some(lock) =
                abandoned.run_until_cancelled(image.provide(&docker)).await.transpose()?
            else {
                return Ok(None);
            };
            let container = Container::start(docker, &image.name()).await?;
            drop(lock);
            let images = container.images(&container_command.images).await?;
            container
                .bring(files::pack(&container_command.reads, &container_command.input, images)?)
                .await?;
            Ok::<_, DockerError>(Some(container))
        };
        let container = tokio::select! {
            container = prepared => container?,
            _ = signals.next() => None,
        };
        let Some(container) = container else { return Ok(None) };
        let environment = container.environment(&container_command.variables, environment);
        let ended = container
            .command(&container_command.arguments, environment, conversation, &mut signals)
            .await;
        let mut fetched = Ok(());
        if ended.is_ok() {
            for path in &container_command.writes {
                fetched = fetched.and(container.fetch(path).await);
            }
        }
        let removed = container.remove().await;
        // Where the run broke, the rest only follows from it.
        let code = ended?;
        fetched.and(removed).map(|()| Some(ExitCode::from(code)))
    })
}

fn runtime() -> Result<tokio::runtime::Runtime, DockerError> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(DockerError::Here)
}

/// The image that fits this program.
fn image() -> String {
    format!("{NODE_IMAGE}:{}", crate::base::build::VERSION)
}

/// A Docker that answers.
async fn connect() -> Result<Docker, DockerError> {
    crate::base::tls::ensure_default_provider();
    let docker =
        docker_client_instance().await.map_err(|error| DockerError::unreachable(&error))?;
    // Where nothing answers at all, a user waits no longer than this.
    let asked = docker.clone().with_timeout(std::time::Duration::from_secs(10));
    asked.ping().await.map_err(|error| DockerError::unreachable(&error))?;
    Ok(docker)
}

/// The signals that ask this process to end, by their names in the container.
struct Signals(Vec<(&'static str, Signal)>);

impl Signals {
    fn listen() -> Result<Self, DockerError> {
        let kinds = [
            ("INT", SignalKind::interrupt()),
            ("TERM", SignalKind::terminate()),
            ("HUP", SignalKind::hangup()),
        ];
        let all: std::io::Result<_> =
            kinds.into_iter().map(|(name, kind)| Ok((name, signal(kind)?))).collect();
        all.map(Self).map_err(DockerError::Here)
    }

    /// The name of the next one.
    async fn next(&mut self) -> &'static str {
        let all = self
            .0
            .iter_mut()
            .map(|(name, signal)| Box::pin(async move { signal.recv().await.map(|()| *name) }));
        futures::future::select_all(all).await.0.unwrap_or("TERM")
    }
}

#[doc(hidden)]
pub use ContainerCommand as Errand;
