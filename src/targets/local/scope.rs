//! Moves a run into a scope of the user's systemd. A login session may create no cgroup, and so
//! could not limit memory.

use crate::base::wait::{Look, Until};
use anyhow::ensure;
use nix::unistd::{Pid, Uid};
use std::{
    env, fs,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(5);
const MANAGER: [&str; 3] =
    ["org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"];

/// Moves the process if it is in a login session with a user manager. The scope ends with its last
/// process.
pub(super) fn enter(pid: Pid) -> anyhow::Result<()> {
    let cgroups = format!("/proc/{pid}/cgroup");
    let has_manager = env::var_os("XDG_RUNTIME_DIR")
        .is_some_and(|folder| Path::new(&folder).join("systemd").is_dir());
    if Uid::effective().is_root()
        || !has_manager
        || !is_login_session(&fs::read_to_string(&cgroups)?)
    {
        return Ok(());
    }
    let unit = format!("redis-conformance-{pid}.scope");
    // `systemd-run` cannot move a process that runs.
    let output = Command::new("busctl")
        .args(["--user", &format!("--timeout={}", TIMEOUT.as_secs()), "call"])
        .args(MANAGER)
        .args(["StartTransientUnit", "ssa(sv)a(sa(sv))", &unit, "fail", "3"])
        .args([
            "PIDs",
            "au",
            "1",
            &pid.to_string(),
            "Delegate",
            "b",
            "true",
            "CollectMode",
            "s",
            "inactive-or-failed",
            "0",
        ])
        .stdin(Stdio::null())
        .output()?;
    ensure!(output.status.success(), "busctl: {}", String::from_utf8_lossy(&output.stderr).trim());
    let poll = || async {
        let current = fs::read_to_string(&cgroups)?;
        anyhow::Ok(if current.contains(&unit) { Look::Ready(()) } else { Look::NotYet(current) })
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    runtime.block_on(
        Until::within(TIMEOUT)
            .every(Duration::from_millis(5))
            .met(format!("systemd to start {unit}"), poll),
    )
}

/// A service keeps its processes, because its limits and its end must apply to them. With cgroup
/// v1, systemd delegates nothing.
fn is_login_session(cgroups: &str) -> bool {
    cgroups.starts_with("0::/user.slice/")
        && cgroups.rsplit('/').next().is_some_and(|unit| unit.starts_with("session-"))
}

#[cfg(test)]
mod tests {
    #[rstest::rstest]
    #[case("0::/user.slice/user-1000.slice/session-3.scope\n", true)]
    #[case("0::/user.slice/user-1000.slice/user@1000.service/app.slice/terminal.scope\n", false)]
    #[case("0::/system.slice/runner.service\n", false)]
    #[case("4:memory:/user.slice\n0::/user.slice/user-1000.slice/session-3.scope\n", false)]
    fn only_a_login_session_is_left(#[case] cgroups: &str, #[case] expected: bool) {
        assert_eq!(super::is_login_session(cgroups), expected);
    }
}
