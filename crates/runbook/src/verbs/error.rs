//! The errors of the built-in tools, which replace `kubectl` and `docker` in the shell commands of
//! a runbook. They have the messages and exit codes of the real `kubectl`.
//!
//! The target takes the place of the API server.

use redis_conformance_base::wait::TimedOut;
use redis_conformance_target::TargetError;

/// The reason that a call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// A message that is printed unchanged. The exit code is 1.
    #[error("{0}")]
    Message(String),
    /// The command in the container exited with this code.
    #[error("command terminated with exit code {0}")]
    CommandFailed(u8),
    /// The error has been printed already. The call exits with this code.
    #[error("")]
    Silent(u8),
    /// The built-in tool does not support this, although the real `kubectl` might.
    #[error("error: {what} is not supported by redis-conformance; {instead}")]
    Unsupported {
        /// The verb or flag.
        what: String,
        /// Advice on what to use instead.
        instead: String,
    },
    /// The call cannot act on the scenario, so it does nothing. Holds the reason and the remedy.
    #[error("error: {0}")]
    Refused(String),
    /// Like [`Self::Refused`], for a command that the built-in tool never carries out.
    #[error("error: {0}")]
    RefusedCommand(RefusedCommand),
    /// This machine lacks something that the call needs. That is not the runbook's fault.
    #[error("error: {0}")]
    HostProblem(String),
    /// The target returned an error.
    #[error("{}", target_message(.0))]
    Target(#[from] TargetError),
    /// A wait timed out, and the verb has no message of its own for that.
    #[error("error: {0}")]
    TimedOut(#[from] TimedOut),
    /// The caller has disconnected, so no output can be sent.
    #[error("the caller is gone")]
    CallerGone,
}

#[derive(Debug, thiserror::Error)]
#[error("`{command}` was refused: {reason}")]
pub(crate) struct RefusedCommand {
    pub(super) command: String,
    pub(super) reason: String,
}

impl CallError {
    /// Builds `error: …`, the form of the errors that `kubectl` detects without the API server.
    pub(super) fn error(message: impl std::fmt::Display) -> Self {
        Self::Message(format!("error: {message}"))
    }

    pub(super) fn refused(command: impl std::fmt::Display, reason: impl std::fmt::Display) -> Self {
        Self::RefusedCommand(RefusedCommand {
            command: command.to_string(),
            reason: reason.to_string(),
        })
    }

    /// Builds the API server's error for a missing object.
    pub(super) fn not_found(resource: &str, name: &str) -> Self {
        Self::Message(format!("Error from server (NotFound): {resource} \"{name}\" not found"))
    }

    /// Returns the call's exit code.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Self::CommandFailed(code) | Self::Silent(code) => *code,
            _ => 1,
        }
    }
}

/// Words an error of the target as `kubectl` would.
fn target_message(error: &TargetError) -> String {
    match error {
        TargetError::Missing(missing) => {
            format!("Error from server (NotFound): there is no {missing}")
        }
        TargetError::Refused { reason, .. } => format!("Error from server (Invalid): {reason}"),
        // An eviction was blocked.
        TargetError::Kept { reason, .. } => {
            format!("Error from server (TooManyRequests): {reason}")
        }
        TargetError::Unsupported(unsupported) => format!("error: {unsupported}"),
        TargetError::TimedOut(timed_out) => format!("error: {timed_out}"),
        TargetError::Broken { doing: action, cause } => format!("error: {action}: {cause:#}"),
    }
}
