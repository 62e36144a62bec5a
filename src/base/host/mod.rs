//! Checks whether this machine can run a target, and names the command that fixes each failure. It
//! changes nothing.

pub(crate) mod docker;
pub(crate) mod id_ranges;
pub(crate) mod pods;
pub(crate) mod programs;
#[cfg(test)]
pub(crate) mod recorded;
mod this;

use crate::base::remedy::Os;
use std::path::PathBuf;
pub(crate) use this::{ThisHost, find_program};

/// What the checks may ask of a machine. Tests answer from recorded states.
pub(crate) trait Host: Send + Sync {
    fn os(&self) -> Os;

    /// The effective uid and its name.
    fn user(&self) -> (u32, String);

    /// The path of this program.
    fn program(&self) -> PathBuf;

    /// The text of a file, if it can be read.
    fn read(&self, path: &str) -> Option<String>;

    /// The value of an environment variable, unless it is unset or empty.
    fn variable(&self, name: &str) -> Option<String>;

    /// The path of an installed program.
    fn find(&self, program: &str) -> Option<PathBuf>;

    /// What an installed program prints, or why it fails.
    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String>;

    /// What happened when this program entered its namespaces, if that was tried.
    fn trial(&self) -> Option<&pods::Trial>;

    /// The value of a kernel setting such as `fs.inotify.max_user_instances`.
    fn sysctl(&self, name: &str) -> Option<u64> {
        self.read(&format!("/proc/sys/{}", name.replace('.', "/")))?.trim().parse().ok()
    }
}

/// One thing that a machine has or lacks.
pub(crate) struct Check {
    pub(crate) name: &'static str,
    /// What needs it.
    pub(crate) purpose: &'static str,
    pub(crate) run: fn(&dyn Host) -> Status,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// What was found, such as a version and a path.
    Works(String),
    Fails(Failure),
    /// Why it could not be checked. This stops no run.
    Unknown(String),
}

/// Why a check failed, and the command that fixes it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}; {remedy}")]
pub(crate) struct Failure {
    pub(crate) reason: String,
    pub(crate) remedy: String,
}

impl Status {
    pub(crate) fn fails(reason: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Fails(Failure { reason: reason.into(), remedy: remedy.into() })
    }
}

/// Runs the checks in order, and returns the first failure.
pub(crate) fn require(host: &dyn Host, checks: &[&Check]) -> Result<(), Failure> {
    checks.iter().try_for_each(|check| match (check.run)(host) {
        Status::Fails(failure) => Err(failure),
        Status::Works(_) | Status::Unknown(_) => Ok(()),
    })
}
