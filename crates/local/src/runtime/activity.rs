//! Reads from `/proc` what the processes of a container are doing. A process that has ended
//! meanwhile counts as doing nothing.

use super::Running;
use std::{collections::BTreeSet, fs};

const SHELLS: [&str; 5] = ["sh", "dash", "bash", "ash", "busybox"];
/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

impl Running {
    /// Whether a process of the container listens on a TCP port.
    pub(crate) fn listens(&self) -> bool {
        // The tables list the sockets of the whole pod.
        let tables = ["tcp", "tcp6"]
            .map(|table| fs::read_to_string(format!("/proc/{}/net/{table}", self.pid())));
        let sockets: BTreeSet<String> =
            tables.iter().flatten().flat_map(|table| listening_sockets(table)).collect();

        !sockets.is_empty()
            && self
                .processes()
                .iter()
                .flat_map(|process| fs::read_dir(format!("/proc/{}/fd", process.pid)))
                .flatten()
                .filter_map(|descriptor| fs::read_link(descriptor.ok()?.path()).ok())
                .any(|file| sockets.contains(&*file.to_string_lossy()))
    }

    /// Whether a process of the container is a shell.
    pub(crate) fn runs_shell(&self) -> bool {
        self.processes()
            .iter()
            .filter_map(|process| fs::read_link(format!("/proc/{}/exe", process.pid)).ok())
            .any(|program| SHELLS.iter().any(|shell| program.ends_with(shell)))
    }
}

/// Returns the listening sockets of a table, named as the links in `/proc/PID/fd` name them.
fn listening_sockets(table: &str) -> impl Iterator<Item = String> {
    table.lines().filter_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, _, LISTEN, _, _, _, _, _, inode, ..] => Some(format!("socket:[{inode}]")),
        _ => None,
    })
}
