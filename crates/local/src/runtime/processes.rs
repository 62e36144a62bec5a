//! Lists the processes of a container from `/proc`, and freezes, thaws or kills them. This runs in
//! the node, which sees the processes of all containers.
//!
//! A container is identified by its PID namespace. The process states are those of `proc(5)`: `T`
//! is stopped, `t` stopped by a tracer, `D` in uninterruptible sleep, `Z` a zombie and `X` dead.

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
    time::Duration,
};

/// How long processes may take to obey a signal. They usually need less than a millisecond, so only
/// an overloaded machine reaches this.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// After more SIGSTOPs than this, a process in uninterruptible sleep counts as stopped.
///
/// For example, a parent waits in that state until its new child calls exec. If the child is
/// stopped first, the parent never shows as stopped, and a freeze would time out. It will still
/// stop before it runs another instruction of its own.
const MAX_STOP_ATTEMPTS: usize = 20;

/// One process, as the node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessInfo {
    /// Its PID in the node.
    pub pid: i32,
    /// The PID of its parent.
    pub parent: i32,
    /// The ID of its session.
    pub session: i32,
    /// Its state, such as `R`, `S`, `D`, `T` or `Z`.
    pub state: char,
    /// When it was started, in clock ticks since boot.
    pub start_ticks: u64,
    /// Its program's name, cut to 15 characters.
    pub name: String,
}

/// Why processes could not be stopped, continued or killed.
#[derive(Debug, thiserror::Error)]
pub enum FreezeError {
    /// The processes did not obey the signal in time.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
    /// A signal could not be sent.
    #[error("sending a signal: {0}")]
    Signal(#[from] io::Error),
    /// The container has ended.
    #[error("the container is not running")]
    NotRunning,
}

/// Reads one process; `None` if it is gone.
pub(super) fn read_process(pid: i32) -> Option<ProcessInfo> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Parses the `stat` file of a process or thread: `PID (NAME) STATE PARENT …`.
fn parse_stat(stat: &str) -> Option<ProcessInfo> {
    // The name may contain anything, even parentheses.
    let (head, after_name) = stat.rsplit_once(')')?;
    let (pid, name) = head.split_once('(')?;
    // The indexes count from the state, which is field 3 in `proc(5)`.
    let fields: Vec<_> = after_name.split_whitespace().collect();
    Some(ProcessInfo {
        pid: pid.trim().parse().ok()?,
        name: name.to_owned(),
        state: fields.first()?.chars().next()?,
        parent: fields.get(1)?.parse().ok()?,
        session: fields.get(3)?.parse().ok()?,
        start_ticks: fields.get(19)?.parse().ok()?,
    })
}

/// Returns the name of a process's PID namespace, such as `pid:[4026531836]`.
pub(super) fn pid_namespace(pid: i32) -> io::Result<String> {
    fs::read_link(format!("/proc/{pid}/ns/pid")).map(|link| link.to_string_lossy().into_owned())
}

/// Returns the processes of a PID namespace, except those that have ended but are not reaped yet.
pub(super) fn list_in_namespace(namespace: &str) -> Vec<ProcessInfo> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    entries
        .filter_map(Result::ok)
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|pid| pid_namespace(*pid).is_ok_and(|own| own == namespace))
        .filter_map(read_process)
        .filter(|process| !matches!(process.state, 'Z' | 'X'))
        .collect()
}

/// Sends a signal. A process that is gone is not an error.
pub(super) fn send_signal(pid: i32, signal: Signal) -> io::Result<()> {
    match kill(Pid::from_raw(pid), signal) {
        Err(nix::errno::Errno::ESRCH) | Ok(()) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Stops all processes of the namespace, and waits until each of their threads has stopped.
pub(super) async fn freeze(namespace: &str) -> Result<(), FreezeError> {
    let mut stops_sent_by_pid = BTreeMap::new();
    repeat_until_none_left("every process to be stopped", || {
        stop_running(list_in_namespace(namespace), &mut stops_sent_by_pid)
    })
    .await
}

/// Continues all processes of the namespace, and waits until none is stopped any more.
pub(super) async fn thaw(namespace: &str) -> Result<(), FreezeError> {
    repeat_until_none_left("every process to run on", || {
        signal_matching(namespace, Signal::SIGCONT, |process| process.state == 'T')
    })
    .await
}

/// Kills the process `root`, its descendants and the members of its session.
///
/// They are stopped first, so that none can start a new process that would be missed.
pub(super) async fn kill_tree(namespace: &str, root: i32) -> Result<(), FreezeError> {
    let mut tree = BTreeSet::from([root]);
    let mut stops_sent_by_pid = BTreeMap::new();
    repeat_until_none_left("the command to be stopped", || {
        let mut processes = list_in_namespace(namespace);
        // A command starts its own session, whose id is its PID. The session also has the
        // descendants whose parent has exited.
        let session = root;
        grow_tree(&mut tree, session, &processes);
        processes.retain(|process| tree.contains(&process.pid));
        stop_running(processes, &mut stops_sent_by_pid)
    })
    .await?;

    repeat_until_none_left("the command to be ended", || {
        signal_matching(namespace, Signal::SIGKILL, |process| tree.contains(&process.pid))
    })
    .await
}

/// Adds the members of `session` to `tree`, and all descendants of the processes in `tree`.
fn grow_tree(tree: &mut BTreeSet<i32>, session: i32, processes: &[ProcessInfo]) {
    loop {
        let size_before = tree.len();
        for process in processes {
            if process.session == session || tree.contains(&process.parent) {
                tree.insert(process.pid);
            }
        }
        if tree.len() == size_before {
            return;
        }
    }
}

/// Sends `signal` to the processes of the namespace that match, and returns them.
fn signal_matching(
    namespace: &str,
    signal: Signal,
    is_match: impl Fn(&ProcessInfo) -> bool,
) -> io::Result<Vec<ProcessInfo>> {
    let matching: Vec<_> = list_in_namespace(namespace).into_iter().filter(is_match).collect();
    for process in &matching {
        send_signal(process.pid, signal)?;
    }
    Ok(matching)
}

/// Sends SIGSTOP to the processes that are still running, and returns them.
fn stop_running(
    processes: Vec<ProcessInfo>,
    stops_sent_by_pid: &mut BTreeMap<i32, usize>,
) -> io::Result<Vec<ProcessInfo>> {
    let mut running = Vec::new();
    for process in processes {
        let signals_sent = stops_sent_by_pid.entry(process.pid).or_default();
        let sleep_counts_as_stopped = *signals_sent > MAX_STOP_ATTEMPTS;
        if !is_stopped(process.pid, sleep_counts_as_stopped) {
            *signals_sent += 1;
            send_signal(process.pid, Signal::SIGSTOP)?;
            running.push(process);
        }
    }
    Ok(running)
}

/// Whether every thread of the process has stopped or ended.
fn is_stopped(pid: i32, sleep_counts_as_stopped: bool) -> bool {
    let Ok(threads) = fs::read_dir(Path::new("/proc").join(pid.to_string()).join("task")) else {
        // The process is gone.
        return true;
    };
    threads
        .filter_map(Result::ok)
        .filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok())
        .filter_map(|stat| parse_stat(&stat))
        .all(|thread| match thread.state {
            'T' | 't' | 'Z' | 'X' => true,
            'D' => sleep_counts_as_stopped,
            _ => false,
        })
}

/// Calls `signal_remaining` until it returns no process. `goal` describes the wait in a timeout.
async fn repeat_until_none_left(
    goal: &str,
    mut signal_remaining: impl FnMut() -> io::Result<Vec<ProcessInfo>>,
) -> Result<(), FreezeError> {
    let observe = || std::future::ready(ready_if_empty(signal_remaining()));
    // `met` polls until `observe` returns `Look::Ready`.
    Until::within(SIGNAL_TIMEOUT).every(POLL_INTERVAL).met(goal, observe).await
}

fn ready_if_empty(remaining: io::Result<Vec<ProcessInfo>>) -> Result<Look<()>, FreezeError> {
    let remaining = remaining?;
    if remaining.is_empty() {
        return Ok(Look::Ready(()));
    }

    let descriptions: Vec<_> = remaining
        .iter()
        .map(|process| format!("{} {} {}", process.pid, process.name, process.state))
        .collect();
    Ok(Look::NotYet(descriptions.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_look_like_the_rest_of_the_line() -> Result<(), &'static str> {
        let stat = "42 (a) S 9 (b) T 1 42 7 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 12345 9 9";
        let process = parse_stat(stat).ok_or("it can be read")?;
        assert_eq!(
            (process.pid, process.parent, process.session, process.state, process.start_ticks),
            (42, 1, 7, 'T', 12345)
        );
        assert_eq!(process.name, "a) S 9 (b");
        Ok(())
    }

    #[test]
    fn this_process_is_found_in_its_own_namespace() -> io::Result<()> {
        let own = i32::try_from(std::process::id()).map_err(io::Error::other)?;
        assert!(list_in_namespace(&pid_namespace(own)?).iter().any(|process| process.pid == own));
        Ok(())
    }
}
