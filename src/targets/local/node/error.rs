//! Why a run could not enter its node, each with the remedy that fits what was refused here.

use super::super::status::Stage;
use crate::base::host::{ThisHost, pods::namespaces_remedy};
use std::io;

/// Why the node could not be entered.
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    /// The kernel gives this user no namespaces.
    #[error("{what}; {remedy}")]
    Forbidden {
        /// What was refused.
        what: String,
        /// How to get it.
        remedy: String,
    },
    /// There is no place for the run directory.
    #[error(
        "no directory for this run can be made: {0}\nSet TMPDIR or XDG_STATE_HOME to a directory \
         on a disk that you can write, with space left."
    )]
    RunDirectory(String),
    /// A program is missing.
    #[error(
        "{program} is not installed; it comes with the package {package} (Debian, Ubuntu: apt-get \
         install {package})"
    )]
    NoProgram {
        /// Its name.
        program: &'static str,
        /// The package that has it.
        package: &'static str,
    },
    /// Something that should always work did not.
    #[error("{doing}: {cause}")]
    Start {
        /// What was being done.
        doing: String,
        /// What went wrong.
        cause: io::Error,
    },
    /// The keeper was killed.
    #[error(
        "the process that keeps this run was ended by signal {0}; what it left has been removed"
    )]
    KeeperKilled(i32),
}

/// The remedy that fits what was refused here.
pub(super) fn explain(stage: Stage, errno: Option<i32>, message: String) -> EnterError {
    let refused = matches!(
        errno.map(nix::errno::Errno::from_raw),
        Some(nix::errno::Errno::EPERM | nix::errno::Errno::EACCES | nix::errno::Errno::ENOSPC)
    );
    let forbidden =
        |what| EnterError::Forbidden { what, remedy: namespaces_remedy(&ThisHost::default()) };
    match stage {
        Stage::RunDirectory => EnterError::RunDirectory(message),
        Stage::UserNamespace | Stage::PidNamespace | Stage::MountNamespace if refused => {
            forbidden(format!("this machine gives this user no namespaces ({message})"))
        }
        Stage::Proc if refused => forbidden(format!("a /proc of its own is refused ({message})")),
        _ => EnterError::Start {
            doing: "starting the node".into(),
            cause: io::Error::other(message),
        },
    }
}
