//! Enters the node as a run does, and reports what works there, for the check of the host.

use super::{super::runtime::facts, EnterError, through_keeper};
use crate::base::host::pods::Trial;
use std::{
    io,
    process::{Command, ExitCode, Stdio},
};

/// The hidden first argument of the process that tries.
pub(super) const ROLE: &str = "__trial";

/// Tries in a new process, because only one with a single thread can enter the node.
pub(crate) fn trial() -> Option<Trial> {
    let tried = Command::new("/proc/self/exe")
        .arg(ROLE)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| error.to_string())
        .and_then(|output| {
            // If the node cannot be cleaned up, that failure follows its report.
            let last = serde_json::Deserializer::from_slice(&output.stdout)
                .into_iter()
                .map_while(Result::ok)
                .last();
            last.ok_or_else(|| {
                format!(
                    "the trial ended with {}: {}",
                    output.status,
                    String::from_utf8_lossy(&output.stderr).trim()
                )
            })
        });
    Some(tried.unwrap_or_else(|reason| Trial::Failed { reason }))
}

/// The process that tries.
pub(super) fn enter() -> ExitCode {
    through_keeper(&[ROLE.into()], false).unwrap_or_else(|error| match error {
        EnterError::Forbidden { what, .. } => print(&Trial::Refused { reason: what }),
        other => print(&Trial::Failed { reason: other.to_string() }),
    })
}

/// Its node.
pub(super) fn report() -> ExitCode {
    print(&facts::trial())
}

fn print(trial: &Trial) -> ExitCode {
    serde_json::to_writer(io::stdout(), trial).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
