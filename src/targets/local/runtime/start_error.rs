//! Why a container was not started.

use serde::{Deserialize, Serialize};
use std::io;

/// Why a container was not started. The first three are the manifest's doing, as a kubelet says
/// `RunContainerError`.
#[derive(Debug, thiserror::Error, Serialize, Deserialize)]
pub enum StartError {
    /// There is no such program in the container; 127 in a shell.
    #[error("{0}")]
    NotFound(String),
    /// The program may not be run by this user; 126 in a shell.
    #[error("{0}")]
    NotPermitted(String),
    /// Something else in the specification cannot be had: a user that does not exist here, a file
    /// where a directory should be.
    #[error("{0}")]
    Impossible(String),
    /// Our own work failed.
    #[error("starting the container: {0}")]
    Failed(String),
}

impl StartError {
    /// The exit code of the process that should have become the command.
    #[must_use]
    pub fn code(&self) -> u8 {
        match self {
            Self::NotFound(_) => 127,
            Self::NotPermitted(_) => 126,
            Self::Impossible(_) | Self::Failed(_) => 128,
        }
    }
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
