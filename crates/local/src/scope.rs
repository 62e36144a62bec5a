//! Moves a run of this tool into a scope unit of the user's systemd. A login session may not create
//! cgroups, so a run that stayed in the session could not limit the memory of its containers.

use anyhow::ensure;
use nix::unistd::{Pid, Uid};
use redis_conformance_base::wait::{Look, Until};
use std::{
    env, fs,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The D-Bus service, object and interface of systemd's manager.
const SYSTEMD_MANAGER: [&str; 3] =
    ["org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"];

/// Moves the process into a new scope if it is in a login session with a user manager. The scope
/// ends with its last process.
pub(super) fn enter(pid: Pid) -> anyhow::Result<()> {
    if Uid::effective().is_root() || !has_user_manager() {
        return Ok(());
    }
    let cgroup_file = format!("/proc/{pid}/cgroup");
    if !is_login_session(&fs::read_to_string(&cgroup_file)?) {
        return Ok(());
    }

    let unit = format!("redis-conformance-{pid}.scope");
    start_scope(&unit, pid)?;
    wait_until_moved(&cgroup_file, &unit)
}

fn has_user_manager() -> bool {
    env::var_os("XDG_RUNTIME_DIR").is_some_and(|folder| Path::new(&folder).join("systemd").is_dir())
}

/// Whether the contents of `/proc/PID/cgroup` show a login session under cgroup v2.
///
/// A process of a service is not moved, because the service's limits and its shutdown must apply to
/// it. Under cgroup v1, systemd delegates nothing.
fn is_login_session(cgroups: &str) -> bool {
    cgroups.starts_with("0::/user.slice/")
        && cgroups.rsplit('/').next().is_some_and(|unit| unit.starts_with("session-"))
}

/// Calls systemd through `busctl`, because `systemd-run` cannot move a running process.
fn start_scope(unit: &str, pid: Pid) -> anyhow::Result<()> {
    let output = Command::new("busctl")
        .args(["--user", &format!("--timeout={}", TIMEOUT.as_secs()), "call"])
        .args(SYSTEMD_MANAGER)
        // The method, its D-Bus signature, the unit's name, and the mode for a conflicting job.
        .args(["StartTransientUnit", "ssa(sv)a(sa(sv))", unit, "fail"])
        // Three properties, each with its name, D-Bus type and value.
        .arg("3")
        .args(["PIDs", "au", "1", &pid.to_string()])
        .args(["Delegate", "b", "true"])
        .args(["CollectMode", "s", "inactive-or-failed"])
        // No auxiliary units.
        .arg("0")
        .stdin(Stdio::null())
        .output()?;
    ensure!(output.status.success(), "busctl: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

fn wait_until_moved(cgroup_file: &str, unit: &str) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let wait = Until::within(TIMEOUT).every(Duration::from_millis(5));
    runtime.block_on(wait.met(format!("systemd to start {unit}"), || async {
        let cgroups = fs::read_to_string(cgroup_file)?;
        anyhow::Ok(if cgroups.contains(unit) { Look::Ready(()) } else { Look::NotYet(cgroups) })
    }))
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
