//! Reads from `/proc` what the processes of a container are doing. A process that has ended
//! meanwhile counts as doing nothing.

use super::Running;
use std::{collections::BTreeSet, fs};

/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// What the processes of a container are doing.
pub(crate) struct Activity {
    /// Whether one of them listens on a TCP port.
    pub(crate) listens: bool,
    pub(crate) runs_shell: bool,
    /// Whether a shell runs a command that does not listen, such as `sleep`.
    pub(crate) runs_script_command: bool,
}

impl Running {
    pub(crate) fn activity(&self) -> Activity {
        // The tables list the sockets of the whole pod.
        let tables = ["tcp", "tcp6"]
            .map(|table| fs::read_to_string(format!("/proc/{}/net/{table}", self.pid())));
        let sockets: BTreeSet<String> =
            tables.iter().flatten().flat_map(|table| listening_sockets(table)).collect();

        let processes = self.processes();
        let pids = || processes.iter().map(|process| process.pid);
        let listeners: Vec<i32> = pids().filter(|pid| has_socket(*pid, &sockets)).collect();
        let shells: Vec<i32> = pids().filter(|pid| is_shell(*pid)).collect();
        Activity {
            listens: !listeners.is_empty(),
            runs_shell: !shells.is_empty(),
            runs_script_command: processes.iter().any(|process| {
                shells.contains(&process.parent)
                    && !shells.contains(&process.pid)
                    && !listeners.contains(&process.pid)
            }),
        }
    }
}

fn has_socket(pid: i32, sockets: &BTreeSet<String>) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten();
    descriptors
        .filter_map(|descriptor| fs::read_link(descriptor.ok()?.path()).ok())
        .any(|file| sockets.contains(&*file.to_string_lossy()))
}

fn is_shell(pid: i32) -> bool {
    fs::read_link(format!("/proc/{pid}/exe"))
        .is_ok_and(|program| redis_conformance_shell::is_shell(&program.to_string_lossy()))
}

/// Returns the listening sockets of a table, named as the links in `/proc/PID/fd` name them.
fn listening_sockets(table: &str) -> impl Iterator<Item = String> {
    table.lines().filter_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, _, LISTEN, _, _, _, _, _, inode, ..] => Some(format!("socket:[{inode}]")),
        _ => None,
    })
}
