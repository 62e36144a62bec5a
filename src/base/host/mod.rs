//! Checks whether this machine can run a target, and names the command that fixes each failure. It
//! changes nothing.
//!
//! A target is an environment that runs the manifests, such as local processes, Docker or kind.

pub(crate) mod docker;
pub(crate) mod id_ranges;
pub(crate) mod pods;
pub(crate) mod programs;
pub(crate) mod recorded;
mod this;

use crate::base::remedy::Os;
use std::path::PathBuf;
pub(crate) use this::{ThisHost, find_program};

/// The machine that the checks inspect. Tests use recorded states.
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

    /// Runs an installed program. Returns its output, or why it failed.
    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String>;

    /// The result of this program's attempt to enter its namespaces, if it made one.
    fn trial(&self) -> Option<&pods::NamespaceTrial>;

    /// The value of a kernel setting such as `fs.inotify.max_user_instances`.
    fn sysctl(&self, name: &str) -> Option<u64> {
        self.read(&format!("/proc/sys/{}", name.replace('.', "/")))?.trim().parse().ok()
    }
}

/// A check of one requirement on the machine.
pub(crate) struct HostCheck {
    pub(crate) name: &'static str,
    /// Tells the user what the requirement is needed for.
    pub(crate) purpose: &'static str,
    pub(crate) run: fn(&dyn Host) -> HostCheckStatus,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HostCheckStatus {
    /// The check passed. The text has details, such as a version and a path.
    Works(String),
    Fails(HostCheckFailure),
    /// The check could not be made, for this reason. This stops no run.
    Unknown(String),
}

/// Why a check failed, and the command that fixes it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}; {remedy}")]
pub(crate) struct HostCheckFailure {
    pub(crate) reason: String,
    pub(crate) remedy: String,
}

impl HostCheckStatus {
    pub(crate) fn fails(reason: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Fails(HostCheckFailure { reason: reason.into(), remedy: remedy.into() })
    }
}

/// Runs the checks in order, and returns the first failure.
pub(crate) fn require(host: &dyn Host, checks: &[&HostCheck]) -> Result<(), HostCheckFailure> {
    for check in checks {
        if let HostCheckStatus::Fails(failure) = (check.run)(host) {
            return Err(failure);
        }
    }
    Ok(())
}
