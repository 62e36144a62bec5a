//! Runs the programs on this machine that manage clusters: Docker, kind and k3d.

use anyhow::{Context as _, bail};
use redis_conformance_base::{
    host,
    host::{ThisHost, docker, find_program},
    wait::at_most,
};
use std::{
    path::PathBuf,
    process::{Output, Stdio},
    time::Duration,
};
use tokio::process::Command;

/// The timeout for a quick command, such as a query. It is long enough for a busy machine.
pub(super) const QUICK_COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// How many lines from the end of stderr are quoted when a program fails.
const QUOTED_STDERR_LINES: usize = 12;

/// A program that is installed on this machine.
#[derive(Clone, Debug)]
pub(super) struct HostProgram {
    pub(super) path: PathBuf,
}

impl HostProgram {
    /// Finds an installed program by its name.
    ///
    /// # Errors
    /// The program is not installed. The error says how to install it.
    pub(super) fn find(name: &str) -> anyhow::Result<Self> {
        if let Some(path) = find_program(name) {
            return Ok(Self { path });
        }

        // Docker, kind and k3d have a host check, whose error names the command that installs them.
        let host_check = [&docker::CLIENT, &docker::KIND, &docker::K3D]
            .into_iter()
            .find(|host_check| host_check.name == name);
        host::require(&ThisHost::default(), host_check.as_slice())?;
        bail!("{name} is not installed; install it with your package manager")
    }

    /// Runs the program until it exits, and returns its stdout.
    ///
    /// # Errors
    /// The program cannot be started, times out, or fails. A failure quotes the end of its stderr.
    pub(super) async fn run(
        &self,
        arguments: &[&str],
        timeout: Duration,
    ) -> anyhow::Result<String> {
        self.run_with_stdin(Stdio::null(), arguments, timeout).await
    }

    /// Like [`HostProgram::run`], with the given stdin.
    ///
    /// A command that changes the cluster gets the locked journal file as its stdin. The journal
    /// lists the changes that the command `clean` must undo if this process is killed. The lock
    /// keeps `clean` from repairing what the command is still changing.
    ///
    /// # Errors
    /// As for [`HostProgram::run`].
    pub(super) async fn run_with_stdin(
        &self,
        stdin: Stdio,
        arguments: &[&str],
        timeout: Duration,
    ) -> anyhow::Result<String> {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let command_line = format!("{name} {}", arguments.join(" "));

        let mut command = Command::new(&self.path);
        // In a process group of its own, the program does not receive Ctrl-C. An interrupted tool
        // would leave its work half done.
        command.args(arguments).process_group(0).stdin(stdin).kill_on_drop(true);

        let waiting_for = format!("the end of {command_line}");
        let Some(output) = at_most(timeout, &waiting_for, command.output()).await else {
            bail!("{command_line} has not ended within {} s", timeout.as_secs());
        };
        let Output { status, stdout, stderr } =
            output.with_context(|| format!("{} cannot be started", self.path.display()))?;

        if !status.success() {
            bail!("{command_line} fails ({status}): {}", last_lines(&stderr));
        }
        Ok(String::from_utf8_lossy(&stdout).into_owned())
    }
}

/// Returns the last non-blank lines of `stderr`, indented for an error message.
fn last_lines(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    let first_quoted = lines.len().saturating_sub(QUOTED_STDERR_LINES);
    lines[first_quoted..].join("\n  ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program(path: &str) -> HostProgram {
        HostProgram { path: path.into() }
    }

    #[tokio::test]
    async fn a_program_that_fails_is_reported_with_its_own_words() {
        let error = program("/bin/sh")
            .run(&["-c", "echo no such node >&2; exit 3"], QUICK_COMMAND_TIMEOUT)
            .await
            .expect_err("it fails");
        assert!(error.to_string().ends_with("(exit status: 3): no such node"), "{error}");
        let error = program("/nowhere/docker")
            .run(&["ps"], QUICK_COMMAND_TIMEOUT)
            .await
            .expect_err("there is none");
        assert_eq!(error.to_string(), "/nowhere/docker cannot be started");
    }

    #[test]
    fn a_program_that_is_not_installed_is_reported_with_where_to_get_it() {
        let error = HostProgram::find("no-such-program-anywhere").expect_err("there is none");
        assert!(error.to_string().contains("is not installed; install it with"), "{error}");
    }
}
