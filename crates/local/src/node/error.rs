//! The errors of entering the node: the isolated process in which the pods of a run are started on
//! this machine. Each message includes the remedy for this machine, if there is one.

use super::super::status::StartupStage;
use nix::errno::Errno;
use redis_conformance_base::host::{ThisHost, pods::namespaces_remedy};
use std::io;

/// The reason why the node could not be entered.
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    /// The kernel does not allow this user to create namespaces.
    #[error("{what}; {remedy}")]
    Forbidden {
        /// The operation that the kernel refused.
        what: String,
        /// Instructions for allowing the operation.
        remedy: String,
    },
    /// The run directory cannot be created.
    #[error(
        "no directory for this run can be made: {0}\nSet TMPDIR or XDG_STATE_HOME to a directory \
         on a disk that you can write, with space left."
    )]
    RunDirectory(String),
    /// A required program is not installed.
    #[error(
        "{program} is not installed; it comes with the package {package} (Debian, Ubuntu: apt-get \
         install {package})"
    )]
    NoProgram {
        /// The name of the program.
        program: &'static str,
        /// The package that provides the program.
        package: &'static str,
    },
    /// An operation failed that is expected to work on every machine.
    #[error("{doing}: {cause}")]
    Start {
        /// The operation, such as "making a pipe".
        doing: String,
        /// The underlying error.
        cause: io::Error,
    },
    /// The keeper, the process that starts the node and cleans up after it, was killed by this
    /// signal.
    #[error(
        "the process that keeps this run was ended by signal {0}; what it left has been removed"
    )]
    KeeperKilled(i32),
}

/// Turns a failure in a stage of entering the node into an error with a fitting remedy.
pub(super) fn startup_error(
    stage: StartupStage,
    errno: Option<i32>,
    message: String,
) -> EnterError {
    let is_refused =
        matches!(errno.map(Errno::from_raw), Some(Errno::EPERM | Errno::EACCES | Errno::ENOSPC));
    match stage {
        StartupStage::RunDirectory => EnterError::RunDirectory(message),
        StartupStage::UserNamespace | StartupStage::PidNamespace | StartupStage::MountNamespace
            if is_refused =>
        {
            forbidden(format!("this machine gives this user no namespaces ({message})"))
        }
        StartupStage::Proc if is_refused => {
            forbidden(format!("a /proc of its own is refused ({message})"))
        }
        _ => EnterError::Start {
            doing: "starting the node".into(),
            cause: io::Error::other(message),
        },
    }
}

/// Returns the error for an operation that the kernel refused, with the remedy for this machine.
fn forbidden(refused_operation: String) -> EnterError {
    EnterError::Forbidden {
        what: refused_operation,
        remedy: namespaces_remedy(&ThisHost::default()),
    }
}
