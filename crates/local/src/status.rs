//! The pipe on which the keeper and the node report their startup progress to the outer process.
//!
//! A run on this machine has three processes. The user starts the outer process. That starts the
//! keeper, which cleans up, and the keeper starts the node, in which the tests and all pods run.
//!
//! Each report is one line of JSON. This module only carries the reports; the outer process decides
//! how to react.

use nix::{
    fcntl::{FcntlArg, FdFlag, OFlag, fcntl},
    unistd::{close, pipe2},
};
use serde::{Deserialize, Serialize};
use std::{
    fs::File,
    io::{self, Read, Write},
    os::fd::{AsRawFd, OwnedFd},
};

/// The stage of the startup that failed. The outer process uses it to choose its advice for the
/// user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum StartupStage {
    /// Creating the user namespace.
    UserNamespace,
    /// Creating the PID namespace of the node.
    PidNamespace,
    /// Creating the mount namespace of the node.
    MountNamespace,
    /// Mounting the node's own `/proc`.
    Proc,
    /// Creating or removing the run directory.
    RunDirectory,
    /// Anything else.
    Start,
}

/// One report to the outer process.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum StartupStatus {
    /// The keeper is in its user namespace and waits for its id maps.
    Unshared,
    /// The node is set up and about to run its command.
    Running,
    /// The keeper or the node failed and exits.
    Failed {
        stage: StartupStage,
        /// The error number, if a system call failed.
        errno: Option<i32>,
        /// The action that failed, and the error.
        message: String,
    },
}

impl StartupStatus {
    /// Returns the report for an I/O error during `action`.
    pub(super) fn failed(stage: StartupStage, action: &str, error: &io::Error) -> Self {
        Self::Failed { stage, errno: error.raw_os_error(), message: format!("{action}: {error}") }
    }
}

/// A pipe with one end that the next child process inherits. Create it only while this process has
/// a single thread.
pub(super) struct InheritedPipe {
    /// The end that stays in this process.
    pub(super) ours: File,
    /// The child's end.
    theirs: OwnedFd,
}

impl InheritedPipe {
    /// Creates a pipe that the child writes to.
    pub(super) fn from_child() -> io::Result<Self> {
        let (read, write) = pipe2(OFlag::O_CLOEXEC)?;
        Self::new(read, write)
    }

    /// Creates a pipe that the child reads from.
    pub(super) fn towards_child() -> io::Result<Self> {
        let (read, write) = pipe2(OFlag::O_CLOEXEC)?;
        Self::new(write, read)
    }

    fn new(ours: OwnedFd, theirs: OwnedFd) -> io::Result<Self> {
        // Clears close-on-exec, so that the child inherits this end.
        fcntl(&theirs, FcntlArg::F_SETFD(FdFlag::empty()))?;
        Ok(Self { ours: ours.into(), theirs })
    }

    /// Returns the file descriptor of the child's end.
    pub(super) fn child_fd(&self) -> i32 {
        self.theirs.as_raw_fd()
    }

    /// Returns our end once the child is spawned. Our copy of the child's end is closed, so that
    /// the pipe closes when the child dies.
    pub(super) fn into_our_end(self) -> File {
        self.ours
    }
}

/// Reopens an inherited end of a pipe, with close-on-exec set.
///
/// It is opened for writing if `for_writing` is set, and for reading otherwise. `keep_open` leaves
/// the inherited descriptor open for the next child process.
pub(super) fn open_inherited(fd: i32, for_writing: bool, keep_open: bool) -> io::Result<File> {
    let file = File::options()
        .read(!for_writing)
        .write(for_writing)
        .open(format!("/proc/self/fd/{fd}"))?;
    if !keep_open {
        close(fd)?;
    }
    Ok(file)
}

/// Writes one report. It is no error if the outer process is gone: its death is noticed elsewhere.
pub(super) fn write_status(pipe: &mut File, status: &StartupStatus) {
    let mut line = serde_json::to_vec(status)
        .unwrap_or_else(|error| format!("{{\"unsayable\":\"{error}\"}}").into_bytes());
    line.push(b'\n');
    if let Err(error) = pipe.write_all(&line) {
        tracing::debug!(%error, "the outer process does not listen");
    }
}

/// Reads one report. `None` when every writer is gone.
pub(super) fn read_status(pipe: &mut File) -> io::Result<Option<StartupStatus>> {
    let mut line = Vec::new();
    let mut byte = [0];
    while pipe.read(&mut byte)? == 1 {
        if byte[0] == b'\n' {
            return serde_json::from_slice(&line).map(Some).map_err(io::Error::other);
        }
        line.push(byte[0]);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_reported_is_heard_and_the_end_is_noticed() -> Result<(), io::Error> {
        let pipe = InheritedPipe::from_child()?;
        let mut writer = open_inherited(pipe.child_fd(), true, true)?;
        let mut reader = pipe.into_our_end();
        let failed =
            StartupStatus::failed(StartupStage::Proc, "mounting", &io::Error::from_raw_os_error(1));
        write_status(&mut writer, &StartupStatus::Unshared);
        write_status(&mut writer, &failed);
        drop(writer);
        assert_eq!(read_status(&mut reader)?, Some(StartupStatus::Unshared));
        assert_eq!(read_status(&mut reader)?, Some(failed));
        assert_eq!(read_status(&mut reader)?, None);
        Ok(())
    }
}
