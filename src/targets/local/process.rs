//! Names and identifies the processes of this tool that run a cluster on this machine.

use nix::unistd::Pid;
use std::{fs, io, path::Path, process::Child};

/// The index of `starttime` in `/proc/PID/stat`, counted from the field after the program's name.
const START_TIME_INDEX: usize = 19;

/// Sets the name that `ps` and `top` show for this process. It would otherwise be "exe", because
/// the process is started as `/proc/self/exe`.
pub(super) fn name_process(name: &std::ffi::CStr) {
    if let Err(error) = nix::sys::prctl::set_name(name) {
        tracing::debug!(%error, "the process keeps its name");
    }
}

/// Returns a child's PID as the type that signals take.
pub(super) fn pid_of(child: &Child) -> io::Result<Pid> {
    i32::try_from(child.id()).map(Pid::from_raw).map_err(io::Error::other)
}

/// Reads the start time of a process, in ticks since boot, from its `stat` file in `/proc`. Fails
/// for a zombie.
pub(super) fn read_start_time(stat_file: &Path) -> io::Result<u64> {
    let stat = fs::read_to_string(stat_file)?;

    // The program's name is in parentheses and may contain any character.
    let after_name = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    let fields: Vec<_> = after_name.split_whitespace().collect();
    let has_exited = matches!(fields[..], ["Z" | "X", ..]);
    if has_exited {
        return Err(io::Error::other("it has ended"));
    }

    fields
        .get(START_TIME_INDEX)
        .and_then(|ticks| ticks.parse().ok())
        .ok_or_else(|| io::Error::other(format!("{} is not understood", stat_file.display())))
}
