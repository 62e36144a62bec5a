//! The hidden role `__syncs VOLUME PID…`: traces processes, notes how long each file was at its
//! last sync, and cuts it back to that length when they have all ended. It is a process of its own,
//! because a tracer waits for any child.
//!
//! What the volume holds at the start counts as synced. Renames, deletions and overwrites are never
//! undone. Once standard input is closed, a thread that begins a sync stays stopped.

use nix::{
    errno::Errno,
    libc,
    sys::{
        ptrace::{self, Options},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{HashMap, HashSet},
    env,
    ffi::OsString,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

/// The hidden argument. Without a volume, the role only tries whether tracing is allowed.
pub(in crate::targets::local) const SYNCS: &str = "__syncs";

/// One line of output.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    Attached,
    SyncBegan,
    SyncEnded,
    SyncHeld,
    Dropped(u64),
    Failed(String),
}

/// Lengths by device and inode, so that they follow a rename. Each file is held open, so that no
/// new file gets its inode.
type Lengths = HashMap<(u64, u64), (File, u64)>;

pub(in crate::targets::local) fn main(volume: &str, pids: &[OsString]) -> ExitCode {
    let result = if volume.is_empty() {
        ptrace::traceme().map(|()| 0).map_err(Into::into)
    } else {
        trace(volume, pids)
    };
    match report(&result.map_or_else(|error| Report::Failed(error.to_string()), Report::Dropped)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn report(report: &Report) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(report)?)
}

#[expect(
    clippy::disallowed_methods,
    reason = "the tracer is a process of its own, which holds on to the volume in this way"
)]
fn trace(volume: &str, pids: &[OsString]) -> io::Result<u64> {
    // A container may replace a part of the path by a link.
    env::set_current_dir(volume)?;
    let mut threads = HashSet::new();
    for pid in pids {
        while attach(&Path::new("/proc").join(pid).join("task"), &mut threads)? {}
    }
    let mut synced = lengths(&files(Path::new("."))?)?;
    report(&Report::Attached)?;
    follow(&mut synced)?;
    truncate(Path::new("."), &synced)
}

/// Attaches to the threads that are new, and returns whether there were any. The kernel attaches
/// later threads and children.
fn attach(tasks: &Path, known: &mut HashSet<Pid>) -> io::Result<bool> {
    let options = Options::PTRACE_O_TRACECLONE
        | Options::PTRACE_O_TRACEFORK
        | Options::PTRACE_O_TRACEVFORK
        | Options::PTRACE_O_TRACESYSGOOD;
    let before = known.len();
    // A probe's process may have ended.
    for task in fs::read_dir(tasks).into_iter().flatten().flatten() {
        let thread =
            Pid::from_raw(task.file_name().to_string_lossy().parse().map_err(io::Error::other)?);
        if !known.insert(thread) {
            continue;
        }
        let is_done = || {
            let status = fs::read_to_string(task.path().join("status")).unwrap_or_default();
            status.is_empty()
                || status.contains("(zombie)")
                || status.contains(&format!("TracerPid:\t{}\n", std::process::id()))
        };
        match ptrace::seize(thread, options).and_then(|()| ptrace::interrupt(thread)) {
            Err(Errno::EPERM) if is_done() => {}
            attached => drop(unless_gone(attached)?),
        }
    }
    Ok(known.len() > before)
}

/// Runs until no thread is left. A sync covers what was written when it began, and counts once it
/// has succeeded.
fn follow(synced: &mut Lengths) -> io::Result<()> {
    let mut under_way = HashMap::<Pid, Lengths>::new();
    let input =
        std::thread::Builder::new().spawn(|| io::copy(&mut io::stdin(), &mut io::sink()))?;
    loop {
        let (thread, signal) = match waitpid(None, Some(WaitPidFlag::__WALL)) {
            Ok(WaitStatus::PtraceSyscall(thread)) => {
                let Some((call, descriptor, result)) = unless_gone(system_call(thread))? else {
                    continue;
                };
                if let Some(covered) = under_way.remove(&thread) {
                    synced.extend(covered.into_iter().filter(|_| result == 0));
                    report(&Report::SyncEnded)?;
                } else if let Some(paths) = synced_by(thread, call, descriptor)? {
                    if input.is_finished() {
                        report(&Report::SyncHeld)?;
                        continue;
                    }
                    under_way.insert(thread, lengths(&paths)?);
                    report(&Report::SyncBegan)?;
                }
                (thread, None)
            }
            Ok(WaitStatus::PtraceEvent(thread, ..)) => (thread, None),
            Ok(WaitStatus::Stopped(thread, signal)) => (thread, Some(signal)),
            Ok(_) => continue,
            Err(Errno::ECHILD) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        unless_gone(ptrace::syscall(thread, signal))?;
    }
}

fn synced_by(thread: Pid, call: i64, descriptor: u64) -> io::Result<Option<Vec<PathBuf>>> {
    Ok(match call {
        libc::SYS_fsync | libc::SYS_fdatasync => {
            Some(vec![format!("/proc/{thread}/fd/{descriptor}").into()])
        }
        libc::SYS_sync | libc::SYS_syncfs => Some(files(Path::new("."))?),
        _ => None,
    })
}

/// The number of the system call, its first argument on the way in, and its result on the way out.
fn system_call(thread: Pid) -> nix::Result<(i64, u64, u64)> {
    let registers = ptrace::getregs(thread)?;
    #[cfg(target_arch = "x86_64")]
    return Ok((registers.orig_rax.cast_signed(), registers.rdi, registers.rax));
    #[cfg(target_arch = "aarch64")]
    return Ok((registers.regs[8].cast_signed(), registers.regs[0], registers.regs[0]));
}

/// Drops what no sync covered, and returns its size.
fn truncate(volume: &Path, synced: &Lengths) -> io::Result<u64> {
    let mut dropped = 0;
    for path in files(volume)? {
        let now = fs::symlink_metadata(&path)?;
        let kept = synced.get(&(now.dev(), now.ino())).map_or(0, |(_, length)| *length);
        if kept < now.len() {
            File::options()
                .write(true)
                .custom_flags(libc::O_NOFOLLOW)
                .open(&path)?
                .set_len(kept)?;
            dropped += now.len() - kept;
        }
    }
    Ok(dropped)
}

fn lengths(paths: &[PathBuf]) -> io::Result<Lengths> {
    let mut found = Lengths::new();
    for path in paths.iter().filter(|path| path.is_file()) {
        let file = match File::open(path) {
            Err(_) if !path.exists() => continue,
            opened => opened?,
        };
        let now = file.metadata()?;
        found.insert((now.dev(), now.ino()), (file, now.len()));
    }
    Ok(found)
}

/// The regular files below a directory. Links are not followed.
fn files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        match entry.file_type()? {
            kind if kind.is_dir() => found.extend(files(&entry.path())?),
            kind if kind.is_file() => found.push(entry.path()),
            _ => {}
        }
    }
    Ok(found)
}

/// A thread may be killed at any moment.
fn unless_gone<T>(result: nix::Result<T>) -> nix::Result<Option<T>> {
    match result {
        Err(Errno::ESRCH) => Ok(None),
        other => other.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_its_synced_length_across_a_rename_and_no_link_is_followed() -> io::Result<()> {
        let (volume, outside) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let at = |name: &str| volume.path().join(name);
        fs::write(at("temp"), "synced")?;
        let synced = lengths(&files(volume.path())?)?;
        fs::rename(at("temp"), at("log"))?;
        fs::write(at("log"), "synced and more")?;
        fs::write(at("new"), "new")?;
        fs::write(outside.path().join("other"), "other")?;
        std::os::unix::fs::symlink(outside.path(), at("link"))?;
        assert_eq!(truncate(volume.path(), &synced)?, 12);
        assert_eq!(
            ["log", "new", "link/other"]
                .map(|name| fs::read_to_string(at(name)).unwrap_or_default()),
            ["synced", "", "other"]
        );
        Ok(())
    }
}
