//! Starts a program with the mounts of a block.
//!
//! The *launcher* is this program under another name. It makes the mounts, and then becomes the
//! program. It must be a new process, because only one without threads may create a user namespace.
//! An ordinary user needs that to mount, unless the run is in a node already.

use super::mounts::{self, MountPlan};
use std::{
    convert::Infallible,
    env,
    ffi::OsString,
    fs,
    io::{self, Write as _},
    os::unix::process::CommandExt as _,
    path::Path,
    process,
};
use tempfile::{NamedTempFile, TempPath};
use tokio::process::Command;

/// The name under which this program is the launcher.
pub(crate) const NAME: &str = "redis-conformance-launcher";

/// Tells a failure of the launcher from one of its program.
#[must_use]
pub(crate) struct Launch {
    /// The launcher deletes this file when the mounts are made.
    plan_file: Option<TempPath>,
}

impl Launch {
    /// Fails if the launcher has ended before it started the program. `stderr` then has the reason.
    pub(crate) fn check(&self, stderr: &str) -> io::Result<()> {
        if self.plan_file.as_ref().is_some_and(|file| file.exists()) {
            return Err(io::Error::other(stderr.trim()));
        }
        Ok(())
    }
}

/// Whether the launcher may mount on this machine.
pub(super) fn can_mount(launcher: &Path) -> io::Result<bool> {
    let trial = process::Command::new(launcher).arg0(NAME).arg("--try").output()?;
    if !trial.status.success() {
        let reason = String::from_utf8_lossy(&trial.stderr);
        tracing::debug!(%reason, "a procedure gets no mount namespace");
    }
    Ok(trial.status.success())
}

/// Returns a command that runs `program` in `directory`, with the mounts of the plan. Further
/// arguments go to the program.
pub(super) fn command(
    launcher: &Path,
    plan: &MountPlan,
    program: &Path,
    directory: &Path,
) -> io::Result<(Command, Launch)> {
    let mut plan_file = NamedTempFile::new_in(&plan.scratch)?;
    plan_file.write_all(&serde_json::to_vec(plan)?)?;

    let mut command = Command::new(launcher);
    command.arg0(NAME).args([plan_file.path(), directory, program]);
    Ok((command, Launch { plan_file: Some(plan_file.into_temp_path()) }))
}

/// Returns a command that runs `program` in `directory`, with the mounts of this process.
pub(crate) fn command_without_mounts(program: &Path, directory: &Path) -> (Command, Launch) {
    let mut command = Command::new(program);
    command.current_dir(directory);
    (command, Launch { plan_file: None })
}

/// Runs the launcher. Without a plan, it only tries whether it may mount.
pub(crate) fn run() -> anyhow::Result<()> {
    let arguments: Vec<OsString> = env::args_os().skip(1).collect();
    match arguments.as_slice() {
        [plan_file, directory, program, arguments @ ..] => {
            let mut command = process::Command::new(program);
            command.args(arguments);
            launch(plan_file.as_ref(), directory.as_ref(), &mut command).map(drop)
        }
        _ => mounts::enter_namespace(),
    }
}

fn launch(
    plan_file: &Path,
    directory: &Path,
    command: &mut process::Command,
) -> anyhow::Result<Infallible> {
    let plan: MountPlan = serde_json::from_slice(&fs::read(plan_file)?)?;
    let tool_executable = env::current_exe()?;
    mounts::enter_namespace()?;
    plan.carry_out(&tool_executable)?;

    anyhow::ensure!(directory.is_dir(), "an earlier command has deleted the folder");
    fs::remove_file(plan_file)?;
    // A working directory from before the mounts would still be writable.
    Err(command.current_dir(directory).exec().into())
}
