//! Why nothing ran in Docker, each with its remedy.

use super::image;
use crate::base::{remedy::Os, wait::TimedOut};
use std::{env, error::Error, io, path::PathBuf};
use testcontainers::bollard::errors::Error as Refusal;

/// Why a command did not run in Docker, or not to its end.
#[derive(Debug, thiserror::Error)]
pub enum DockerError {
    /// There is no Docker that answers this user.
    #[error("Docker does not answer at {host}: {reason}\n{remedy}")]
    Unreachable {
        /// The address.
        host: String,
        /// What went wrong.
        reason: String,
        /// What to do.
        remedy: &'static str,
    },
    /// Docker lacks the image, and it cannot be built.
    #[error("Docker has no image {name}\n{}", remedy_for_image(name))]
    NoImage {
        /// The image.
        name: String,
    },
    /// Docker refused something.
    #[error(
        "Docker refused {doing}: {reason}\nThe container needs --security-opt seccomp=unconfined, \
         apparmor=unconfined and systempaths=unconfined."
    )]
    Refused {
        /// What it was asked for.
        doing: &'static str,
        /// Its words.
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
        /// The system's words.
        #[source]
        cause: io::Error,
    },
    /// A file cannot be copied out of the container.
    #[error("{} cannot be copied from the container", path.display())]
    Unwritable {
        /// The file.
        path: PathBuf,
        /// The system's words.
        #[source]
        cause: io::Error,
    },
    /// Docker answers, but says no more about a command.
    #[error(transparent)]
    Silent(#[from] TimedOut),
    /// Something that should always work here did not.
    #[error("the run in Docker cannot be watched: {0}")]
    Here(io::Error),
}

impl DockerError {
    /// Docker did not answer.
    pub(super) fn unreachable(error: &(dyn Error + 'static)) -> Self {
        let host = env::var("DOCKER_HOST").unwrap_or_else(|_| "unix:///var/run/docker.sock".into());
        // A login in it is nobody's business.
        let host = match (host.split_once("://"), host.rsplit_once('@')) {
            (Some((scheme, _)), Some((_, address))) => format!("{scheme}://{address}"),
            _ => host,
        };
        let chain = anyhow::Chain::new(error);
        let denied = chain
            .clone()
            .filter_map(|error| error.downcast_ref::<io::Error>())
            .any(|error| error.kind() == io::ErrorKind::PermissionDenied);
        let remedy = if denied {
            "Your user may not use Docker. As root: usermod -aG docker USER, then log in again."
        } else if env::var_os("DOCKER_HOST").is_some() {
            "DOCKER_HOST names this address; correct it, or unset it to use Docker on this machine."
        } else {
            static START: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
                let (start, install) = (Os::THIS.start_docker(), Os::THIS.install_docker());
                format!(
                    "Start Docker with {start}. To install it: {install}. If it listens \
                     elsewhere, name the address in DOCKER_HOST."
                )
            });
            START.as_str()
        };
        Self::Unreachable { host, reason: chain.last().unwrap_or(error).to_string(), remedy }
    }

    /// The container did not start.
    pub(super) fn not_started(error: &(dyn Error + 'static)) -> Self {
        Self::Refused { doing: "to start the container", reason: error.to_string() }
    }

    /// Docker did not do what it was asked for.
    pub(super) fn of(doing: &'static str, error: Refusal) -> Self {
        match error {
            Refusal::DockerResponseServerError { message, .. } => {
                Self::Refused { doing, reason: message }
            }
            other => Self::Lost(format!("{doing}: {other}")),
        }
    }
}

fn remedy_for_image(name: &str) -> String {
    let make = format!(
        "redis-conformance image {name} --tools /bin/busybox --output node.tar && docker load \
         --input node.tar"
    );
    // Only a release knows its repository and has a published image.
    let Some(repository) = option_env!("GITHUB_REPOSITORY") else {
        return format!("Make it from the programs of this machine: {make}");
    };
    let published = format!("ghcr.io/{}:{}", repository.to_lowercase(), env!("CARGO_PKG_VERSION"));
    format!(
        "Get it: docker pull {published} && docker tag {published} {name}\nOr make it from the \
         programs of this machine: {make}"
    )
}

/// The image is missing.
pub(super) fn no_image() -> DockerError {
    DockerError::NoImage { name: image() }
}
