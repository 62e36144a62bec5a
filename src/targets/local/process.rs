//! Names and identifies the processes of a run.

use nix::unistd::Pid;
use std::{fs, io, path::Path, process::Child};

/// Names this process in `ps` and `top`, where it would be "exe".
pub(super) fn name_process(name: &std::ffi::CStr) {
    if let Err(error) = nix::sys::prctl::set_name(name) {
        tracing::debug!(%error, "the process keeps its name");
    }
}

/// A child's PID as the type that signals take.
pub(super) fn pid_of(child: &Child) -> io::Result<Pid> {
    i32::try_from(child.id()).map(Pid::from_raw).map_err(io::Error::other)
}

/// The start time in a `stat` file of `/proc`, in ticks since boot; a zombie has none.
pub(super) fn start_of(stat: &Path) -> io::Result<u64> {
    let text = fs::read_to_string(stat)?;
    // The program's name stands in parentheses and may hold anything.
    let fields: Vec<_> = text
        .rsplit_once(')')
        .map(|(_, rest)| rest.split_whitespace().collect())
        .unwrap_or_default();
    match fields[..] {
        ["Z" | "X", ..] => Err(io::Error::other("it has ended")),
        _ => fields
            .get(19)
            .and_then(|ticks| ticks.parse().ok())
            .ok_or_else(|| io::Error::other(format!("{} is not understood", stat.display()))),
    }
}
