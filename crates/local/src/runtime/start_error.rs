//! The error for a container that the local target, which runs pods as processes on this machine,
//! could not start.

use redis_conformance_target::status::RuntimeFault;
use serde::{Deserialize, Serialize};
use std::io;

/// Why a container was not started. The manifest causes the first four variants, which a
/// kubelet reports as `RunContainerError`.
#[derive(Debug, thiserror::Error, Serialize, Deserialize)]
pub enum StartError {
    /// There is no such program in the container. A shell exits with 127 in this case.
    #[error("{0}")]
    NotFound(String),
    /// The program may not be run by this user. A shell exits with 126 in this case.
    #[error("{0}")]
    NotPermitted(String),
    /// The specification cannot be met for another reason, such as a user that does not exist
    /// here, or a file where a directory should be.
    #[error("{0}")]
    Impossible(String),
    /// A volume cannot get its mount point, for example in a read-only folder.
    #[error("{0}")]
    NoMountPoint(String),
    /// The runtime itself failed.
    #[error("starting the container: {0}")]
    Failed(String),
}

impl StartError {
    /// Returns the exit code of the process that failed to run the command.
    #[must_use]
    pub fn code(&self) -> u8 {
        match self {
            Self::NotFound(_) => 127,
            Self::NotPermitted(_) => 126,
            Self::Impossible(_) | Self::NoMountPoint(_) | Self::Failed(_) => 128,
        }
    }

    /// Returns the fault of this runtime, unless every other runtime would fail too.
    pub(crate) fn runtime_fault(&self) -> Option<RuntimeFault> {
        match self {
            Self::NotFound(_) | Self::NotPermitted(_) | Self::Impossible(_) => None,
            Self::NoMountPoint(_) => Some(RuntimeFault::NoMountPoint),
            Self::Failed(_) => Some(RuntimeFault::Failed),
        }
    }
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
