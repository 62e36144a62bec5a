//! Tells a process from a later one with the same PID, by the time at which it started.

use std::{fs, io, path::Path};

/// The index of `starttime` in `/proc/PID/stat`, counted from the field after the program's name.
const START_TIME_INDEX: usize = 19;

/// Returns the start time of a process. Fails if there is no such process.
///
/// Only Linux knows the real time. Elsewhere it is 0, so a later process with the same PID counts
/// as the same process.
pub fn start_of_process(pid: u32) -> io::Result<u64> {
    if cfg!(target_os = "linux") {
        return read_start_time(Path::new(&format!("/proc/{pid}/stat")));
    }
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid.cast_signed()), None)?;
    Ok(0)
}

/// Reads the start time of a process, in ticks since boot, from its `stat` file in `/proc`. Fails
/// for a zombie.
pub fn read_start_time(stat_file: &Path) -> io::Result<u64> {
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
