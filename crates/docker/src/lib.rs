//! The `docker` target: runs the same command of this program again inside one Linux container.
//!
//! The files that the command reads are copied into the container, and the files that it writes are
//! copied back. Output and signals are forwarded, so the command behaves as it does on Linux
//! itself. The image of the container holds this program, and is called the *node image*.

mod container;
mod error;
mod files;
mod node_image;
mod sweep;

pub use container::Conversation;
use container::DockerContainer;
pub use error::DockerError;
pub use node_image::NodeImage;
use redis_conformance_images::{IN_DOCKER_VARIABLE, NODE_IMAGE};
use std::{env, ffi::OsString, path::PathBuf, process::ExitCode, time::Duration};
pub use sweep::sweep;
use testcontainers::{bollard::Docker, core::client::docker_client_instance};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// The label that marks the containers which this program starts.
const CONTAINER_LABEL: &str = "redis-conformance.io/node";

/// The number of characters of a container id that `docker ps` shows.
const SHORT_ID_LENGTH: usize = 12;

/// How long a user waits if nothing answers at Docker's address.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// A command to run in the container, with the files that it reads and writes. Each file has the
/// same path in the container as on this machine.
#[derive(Debug, Default)]
pub struct ContainerCommand {
    /// The command-line arguments for this program.
    pub arguments: Vec<OsString>,
    /// The names of additional environment variables that the command reads.
    pub variables: Vec<String>,
    /// The command's standard input.
    pub input: Vec<u8>,
    /// The names of images that the command may need. Those that Docker has are copied in.
    pub images: Vec<String>,
    /// Files and folders that the command reads. They are copied in.
    pub reads: Vec<PathBuf>,
    /// Files and folders that the command writes. They are copied back.
    pub writes: Vec<PathBuf>,
    /// Paths in the folders of `writes` that are not copied back.
    pub protected: Vec<PathBuf>,
}

/// Returns the short id of the container if this process is the command inside it, and `None`
/// otherwise.
#[must_use]
pub fn container() -> Option<String> {
    env::var(IN_DOCKER_VARIABLE).ok()
}

/// Runs the command in a temporary container and returns its exit code. Returns `None` if the run
/// was interrupted before the command started.
///
/// # Errors
/// [`DockerError`], whose message includes the remedy.
pub fn run(container_command: &ContainerCommand) -> Result<Option<ExitCode>, DockerError> {
    run_in(NodeImage::PerVersion, container_command, &[], None)
}

/// Fails if Docker does not answer.
pub fn require_daemon() -> Result<(), DockerError> {
    runtime()?.block_on(connect()).map(drop)
}

/// Like [`run`], but in the given image and with extra environment variables. If there is a
/// `conversation`, it takes over the standard input and output of the command.
pub fn run_in(
    image: NodeImage,
    container_command: &ContainerCommand,
    environment: &[(String, String)],
    conversation: Option<Conversation>,
) -> Result<Option<ExitCode>, DockerError> {
    runtime()?.block_on(run_in_container(image, container_command, environment, conversation))
}

async fn run_in_container(
    image: NodeImage,
    command: &ContainerCommand,
    extra_environment: &[(String, String)],
    conversation: Option<Conversation>,
) -> Result<Option<ExitCode>, DockerError> {
    let mut signals = Signals::listen()?;
    // The token is cancelled when the caller no longer waits for the command.
    let abandoned = match &conversation {
        Some(conversation) => conversation.abandoned.clone(),
        None => CancellationToken::new(),
    };
    let container = tokio::select! {
        prepared = prepare_container(image, command, &abandoned) => prepared?,
        _ = signals.next() => None,
    };
    let Some(container) = container else { return Ok(None) };

    let environment = container.environment(&command.variables, extra_environment);
    let exit_code =
        container.run_command(&command.arguments, environment, conversation, &mut signals).await;

    // Every path is tried and the container is removed, even after an error. So the errors are
    // kept until the end.
    let mut copied_back = Ok(());
    if exit_code.is_ok() {
        for path in &command.writes {
            copied_back = copied_back.and(container.copy_out(path, &command.protected).await);
        }
    }
    let removed = container.remove().await;

    // The command's own error comes first, because the other errors only follow from it.
    let exit_code = exit_code?;
    copied_back?;
    removed?;
    Ok(Some(ExitCode::from(exit_code)))
}

/// Starts the container and copies the command's files and images into it. Returns `None` if the
/// caller gave up while the image was being built.
async fn prepare_container(
    image: NodeImage,
    command: &ContainerCommand,
    abandoned: &CancellationToken,
) -> Result<Option<DockerContainer>, DockerError> {
    let docker = connect().await?;

    // Only the build is cancelled by `abandoned`, because it may take minutes. A command that is
    // already running stops by itself when the caller closes its standard input.
    let Some(built) = abandoned.run_until_cancelled(image.build_if_needed(&docker)).await else {
        return Ok(None);
    };
    // The lock keeps other runs from replacing the image before the container has started.
    let image_lock = built?;
    let container = DockerContainer::start(docker, &image.name()).await?;
    drop(image_lock);

    let images = container.export_images(&command.images).await?;
    let archive = files::pack(&command.reads, &command.input, images)?;
    container.copy_in(archive).await?;
    Ok(Some(container))
}

fn runtime() -> Result<tokio::runtime::Runtime, DockerError> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(DockerError::Here)
}

/// Returns the name of the image for this version of the program.
fn image_name() -> String {
    format!("{NODE_IMAGE}:{}", redis_conformance_base::build::version())
}

/// Connects to Docker and checks that it answers.
async fn connect() -> Result<Docker, DockerError> {
    redis_conformance_base::tls::ensure_default_provider();
    // The client asks Docker for its version, and would wait two minutes for the answer.
    let docker = tokio::time::timeout(PING_TIMEOUT, docker_client_instance())
        .await
        .map_err(|elapsed| DockerError::unreachable(&elapsed))?
        .map_err(|error| DockerError::unreachable(&error))?;

    let ping_client = docker.clone().with_timeout(PING_TIMEOUT);
    ping_client.ping().await.map_err(|error| DockerError::unreachable(&error))?;
    Ok(docker)
}

/// Listeners for the signals that ask this process to end, each with its name for `kill -s`.
struct Signals(Vec<(&'static str, Signal)>);

impl Signals {
    fn listen() -> Result<Self, DockerError> {
        let kinds = [
            ("INT", SignalKind::interrupt()),
            ("TERM", SignalKind::terminate()),
            ("HUP", SignalKind::hangup()),
        ];

        let mut listeners = Vec::new();
        for (name, kind) in kinds {
            listeners.push((name, signal(kind).map_err(DockerError::Here)?));
        }
        Ok(Self(listeners))
    }

    /// Waits for the next signal and returns its name.
    async fn next(&mut self) -> &'static str {
        let waits = self
            .0
            .iter_mut()
            .map(|(name, signal)| Box::pin(async move { signal.recv().await.map(|()| *name) }));
        let (received, _index, _remaining) = futures::future::select_all(waits).await;
        // `None` means that a listener can receive no more signals. That counts as a request to
        // end.
        received.unwrap_or("TERM")
    }
}
