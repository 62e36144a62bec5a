//! Checks whether this machine can run a target, and names the command that fixes each failure. It
//! changes nothing.

pub mod docker;
pub mod id_ranges;
pub mod pods;
pub mod programs;
pub mod recorded;
mod this;

use crate::remedy::Os;
use std::path::PathBuf;
pub use this::{ThisHost, find_program};

/// The machine that the checks inspect. Tests use recorded states.
pub trait Host: Send + Sync {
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
pub struct HostCheck {
    pub name: &'static str,
    /// Tells the user what the requirement is needed for.
    pub purpose: &'static str,
    pub run: fn(&dyn Host) -> HostCheckStatus,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostCheckStatus {
    /// The check passed. The text has details, such as a version and a path.
    Works(String),
    Fails(HostCheckFailure),
    /// The check could not be made, for this reason. This stops no run.
    Unknown(String),
}

/// Why a check failed, and the command that fixes it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}; {remedy}")]
pub struct HostCheckFailure {
    pub reason: String,
    pub remedy: String,
}

impl HostCheckStatus {
    pub fn fails(reason: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Fails(HostCheckFailure { reason: reason.into(), remedy: remedy.into() })
    }
}

/// Runs the checks in order, and returns the first failure.
pub fn require(host: &dyn Host, checks: &[&HostCheck]) -> Result<(), HostCheckFailure> {
    for check in checks {
        if let HostCheckStatus::Fails(failure) = (check.run)(host) {
            return Err(failure);
        }
    }
    Ok(())
}
