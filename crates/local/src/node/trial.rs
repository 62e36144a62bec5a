//! Tests whether pods can run as processes on this machine. The host checks, such as those of
//! `doctor`, report the result.
//!
//! A child process enters the node, as a real run does. It prints the features that work there as a
//! JSON [`NamespaceTrial`], which the parent reads.

use super::{super::runtime::facts, EnterError, KeeperTask, run_through_keeper};
use redis_conformance_base::host::pods::NamespaceTrial;
use std::{
    io,
    process::{Command, ExitCode, Stdio},
};

/// The hidden subcommand that runs the trial.
pub(super) const TRIAL_SUBCOMMAND: &str = "__trial";

/// Runs the trial in a new process, because only a single-threaded process can enter the node.
pub fn trial() -> Option<NamespaceTrial> {
    Some(run_trial_process().unwrap_or_else(|reason| NamespaceTrial::Failed { reason }))
}

fn run_trial_process() -> Result<NamespaceTrial, String> {
    let output = Command::new("/proc/self/exe")
        .arg(TRIAL_SUBCOMMAND)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| error.to_string())?;

    // The last report counts: if the node cannot be cleaned up, that failure follows its report.
    let reports =
        serde_json::Deserializer::from_slice(&output.stdout).into_iter::<NamespaceTrial>();
    let Some(last_report) = reports.map_while(Result::ok).last() else {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("the trial ended with {}: {}", output.status, stderr.trim()));
    };
    Ok(last_report)
}

/// The entry point of the trial process. Enters the node, and prints the reason if that fails.
pub(super) fn enter() -> ExitCode {
    match run_through_keeper(&[TRIAL_SUBCOMMAND.into()], KeeperTask::RunNode) {
        Ok(exit_code) => exit_code,
        Err(EnterError::Forbidden { what: reason, .. }) => {
            print(&NamespaceTrial::Refused { reason })
        }
        Err(other) => print(&NamespaceTrial::Failed { reason: other.to_string() }),
    }
}

/// Runs inside the node and prints which features work there.
pub(super) fn report() -> ExitCode {
    print(&facts::trial())
}

fn print(trial: &NamespaceTrial) -> ExitCode {
    match serde_json::to_writer(io::stdout(), trial) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}
