//! The errors of the `docker` target, which runs this program again inside one Linux container.
//! Their messages include a remedy where there is one.

use super::image_name;
use redis_conformance_base::{remedy::Os, wait::TimedOut};
use std::{env, error::Error, io, path::PathBuf, sync::LazyLock};
use testcontainers::bollard::errors::Error as BollardError;

/// Why a command could not start or finish in Docker.
#[derive(Debug, thiserror::Error)]
pub enum DockerError {
    /// Docker does not answer, or this user may not use it.
    #[error("Docker does not answer at {host}: {reason}\n{remedy}")]
    Unreachable {
        /// Docker's address.
        host: String,
        /// The underlying error.
        reason: String,
        /// Advice on how to fix the problem.
        remedy: &'static str,
    },
    /// Docker lacks the image, and it cannot be built.
    #[error("Docker has no image {name}\n{}", remedy_for_image(name))]
    NoImage {
        /// The image's name.
        name: String,
    },
    /// Docker refused a request.
    #[error(
        "Docker refused {doing}: {reason}\nThe container needs --security-opt seccomp=unconfined, \
         apparmor=unconfined and systempaths=unconfined."
    )]
    Refused {
        /// The request, worded to follow "Docker refused".
        doing: &'static str,
        /// Docker's error message.
        reason: String,
    },
    /// The container or Docker ended before the command did.
    #[error(
        "the container ended before the run did ({0})\nWas Docker stopped, or the container \
         removed? `docker info` must work; then run again."
    )]
    Lost(String),
    /// A file cannot be copied into the container.
    #[error("{} cannot be copied into the container", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// A file cannot be copied out of the container.
    #[error("{} cannot be copied from the container", path.display())]
    Unwritable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// A wait timed out, such as the wait for a command's exit code.
    #[error(transparent)]
    Silent(#[from] TimedOut),
    /// An operation on this machine failed unexpectedly, such as creating a temporary file.
    #[error("the run in Docker cannot be watched: {0}")]
    Here(io::Error),
}

impl DockerError {
    /// Returns the error for a failed attempt to connect to Docker.
    pub(super) fn unreachable(error: &(dyn Error + 'static)) -> Self {
        let host = docker_host_without_credentials();
        let remedy = remedy_for_unreachable(error);
        let root_cause = anyhow::Chain::new(error).last().unwrap_or(error);
        Self::Unreachable { host, reason: root_cause.to_string(), remedy }
    }

    /// Returns the error for a container that did not start.
    pub(super) fn not_started(error: &(dyn Error + 'static)) -> Self {
        Self::Refused { doing: "to start the container", reason: error.to_string() }
    }

    /// Converts the error of a failed request. `doing` completes "Docker refused", as in "to clean
    /// up".
    pub(super) fn from_request(doing: &'static str, error: BollardError) -> Self {
        match error {
            BollardError::DockerResponseServerError { message, .. } => {
                Self::Refused { doing, reason: message }
            }
            other => Self::Lost(format!("{doing}: {other}")),
        }
    }
}

/// Returns Docker's address for use in messages, which must not show a user name or password.
fn docker_host_without_credentials() -> String {
    let host = env::var("DOCKER_HOST").unwrap_or_else(|_| "unix:///var/run/docker.sock".into());
    if let Some((scheme, _)) = host.split_once("://")
        && let Some((_, address)) = host.rsplit_once('@')
    {
        return format!("{scheme}://{address}");
    }
    host
}

fn remedy_for_unreachable(error: &(dyn Error + 'static)) -> &'static str {
    static START_DOCKER: LazyLock<String> = LazyLock::new(remedy_for_stopped_docker);

    let is_denied = anyhow::Chain::new(error)
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::PermissionDenied);
    if is_denied {
        "Your user may not use Docker. As root: usermod -aG docker USER, then log in again."
    } else if env::var_os("DOCKER_HOST").is_some() {
        "DOCKER_HOST names this address; correct it, or unset it to use Docker on this machine."
    } else {
        START_DOCKER.as_str()
    }
}

fn remedy_for_stopped_docker() -> String {
    let start = Os::CURRENT.start_docker();
    let install = Os::CURRENT.install_docker();
    format!(
        "Start Docker with {start}. To install it: {install}. If it listens elsewhere, name the \
         address in DOCKER_HOST."
    )
}

fn remedy_for_image(name: &str) -> String {
    let build_command = format!(
        "redis-conformance image {name} --tools /bin/busybox --output node.tar && docker load \
         --input node.tar"
    );

    // Only a release build has this variable, and only a release has a published image.
    let Some(repository) = option_env!("GITHUB_REPOSITORY") else {
        return format!("Make it from the programs of this machine: {build_command}");
    };

    let published = format!("ghcr.io/{}:{}", repository.to_lowercase(), env!("CARGO_PKG_VERSION"));
    format!(
        "Get it: docker pull {published} && docker tag {published} {name}\nOr make it from the \
         programs of this machine: {build_command}"
    )
}

/// Returns the error for the case that Docker lacks the image of this version of the program.
pub(super) fn no_image() -> DockerError {
    DockerError::NoImage { name: image_name() }
}
