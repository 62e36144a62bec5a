//! The hidden subcommand `__syncs VOLUME PID…`, which simulates the data loss of a power failure.
//!
//! The subcommand traces the processes of a pod with ptrace, and notes how long each file of the
//! volume was at its last sync, such as `fsync`. When all processes have ended, it truncates each
//! file to that length. This *tracer* is a process of its own, because it has to wait for any
//! child.
//!
//! The volume's content at the start counts as synced. Renames, deletions and overwrites are never
//! undone.
//!
//! Just before the power cut, the caller closes the tracer's standard input. From then on, a thread
//! that begins a sync stays stopped. Stopping a node takes time, and a sync during that time would
//! save the writes that the power cut is meant to lose.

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
    fs::{self, File, Metadata},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    process::ExitCode,
};

/// The hidden subcommand. Without a volume, it only tests whether tracing is allowed.
pub(crate) const SYNCS_SUBCOMMAND: &str = "__syncs";

/// One JSON line of the tracer's output.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TracerReport {
    /// All processes are traced.
    Attached,
    SyncBegan,
    SyncEnded,
    /// A thread is kept stopped at the start of a sync.
    SyncHeld,
    /// All processes have ended, and this many unsynced bytes were discarded.
    Dropped(u64),
    Failed(String),
}

/// Identifies a file even after a rename.
#[derive(PartialEq, Eq, Hash)]
struct InodeId {
    device: u64,
    inode: u64,
}

impl InodeId {
    fn new(metadata: &Metadata) -> Self {
        Self { device: metadata.dev(), inode: metadata.ino() }
    }
}

struct TrackedFile {
    length: u64,
    /// Keeps the inode in use, so that no new file gets its number.
    _handle: File,
}

/// The lengths of files at one moment.
type FileLengths = HashMap<InodeId, TrackedFile>;

/// The registers of a thread that is stopped at the entry or the exit of a system call.
struct SystemCall {
    number: i64,
    /// Valid at the entry.
    first_argument: u64,
    /// Valid at the exit.
    result: u64,
}

/// The entry point of [`SYNCS_SUBCOMMAND`].
pub(crate) fn main(volume: &str, pids: &[OsString]) -> ExitCode {
    let only_tests_permission = volume.is_empty();
    let dropped_bytes = if only_tests_permission {
        // This call fails if the machine forbids ptrace. Success is reported as 0 dropped bytes.
        ptrace::traceme().map(|()| 0).map_err(io::Error::from)
    } else {
        trace(volume, pids)
    };
    let last_report = match dropped_bytes {
        Ok(bytes) => TracerReport::Dropped(bytes),
        Err(error) => TracerReport::Failed(error.to_string()),
    };

    match print_report(&last_report) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn print_report(report: &TracerReport) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(report)?)
}

/// Traces the processes until they have ended, and returns how many bytes it then discarded.
#[expect(
    clippy::disallowed_methods,
    reason = "the tracer is a process of its own, which holds on to the volume in this way"
)]
fn trace(volume: &str, pids: &[OsString]) -> io::Result<u64> {
    // From here on the volume is addressed as `.`. A container may replace a part of the volume's
    // path by a symbolic link, and the path would then lead to other files.
    env::set_current_dir(volume)?;

    let mut threads = HashSet::new();
    for pid in pids {
        let task_directory = Path::new("/proc").join(pid).join("task");
        // Repeat, because a thread may start another one before it is attached.
        while attach_new_threads(&task_directory, &mut threads)? {}
    }
    let mut synced_lengths = current_lengths(&regular_files(Path::new("."))?)?;
    print_report(&TracerReport::Attached)?;

    track_syncs(&mut synced_lengths)?;
    discard_unsynced(Path::new("."), &synced_lengths)
}

/// Attaches to the threads that are not in `known_threads` yet, and returns whether there were any.
/// The kernel attaches the threads and children that they start later.
fn attach_new_threads(task_directory: &Path, known_threads: &mut HashSet<Pid>) -> io::Result<bool> {
    let options = Options::PTRACE_O_TRACECLONE
        | Options::PTRACE_O_TRACEFORK
        | Options::PTRACE_O_TRACEVFORK
        | Options::PTRACE_O_TRACESYSGOOD;
    // The process may have ended, for example if it was a probe.
    let Ok(tasks) = fs::read_dir(task_directory) else { return Ok(false) };

    let known_before = known_threads.len();
    for task in tasks.flatten() {
        let thread_id: i32 =
            task.file_name().to_string_lossy().parse().map_err(io::Error::other)?;
        let thread = Pid::from_raw(thread_id);
        if !known_threads.insert(thread) {
            continue;
        }

        // `interrupt` stops the thread once, so that `wait_for_system_call` can resume it with
        // stops at every system call.
        let attached = ptrace::seize(thread, options).and_then(|()| ptrace::interrupt(thread));
        // `EPERM` usually means that tracing is forbidden. But it is also the answer for a thread
        // that has just ended, or that the kernel has attached already because a traced thread
        // started it. Those two cases are harmless.
        if attached == Err(Errno::EPERM) && has_ended_or_is_attached(&task.path()) {
            continue;
        }
        ignore_ended_thread(attached)?;
    }
    Ok(known_threads.len() > known_before)
}

/// Whether the thread with this `/proc` directory has ended, or is traced by this process already.
fn has_ended_or_is_attached(thread_directory: &Path) -> bool {
    let status = fs::read_to_string(thread_directory.join("status")).unwrap_or_default();
    let has_ended = status.is_empty() || status.contains("(zombie)");
    has_ended || status.contains(&format!("TracerPid:\t{}\n", std::process::id()))
}

/// Updates `synced_lengths` after each successful sync, until no traced thread is left.
///
/// A sync covers the data that had been written when it began.
fn track_syncs(synced_lengths: &mut FileLengths) -> io::Result<()> {
    let mut syncs_in_progress = HashMap::<Pid, FileLengths>::new();
    // This helper thread only finishes when standard input is closed, which is the caller's request
    // to hold all further syncs.
    let stdin_reader =
        std::thread::Builder::new().spawn(|| io::copy(&mut io::stdin(), &mut io::sink()))?;

    loop {
        let Some(thread) = wait_for_system_call()? else { return Ok(()) };
        let Some(call) = ignore_ended_thread(read_system_call(thread))? else { continue };

        // A thread stops twice for each system call: at its entry and at its exit. So the next stop
        // of a thread with a sync in progress is the end of that sync.
        if let Some(covered_lengths) = syncs_in_progress.remove(&thread) {
            let has_succeeded = call.result == 0;
            if has_succeeded {
                synced_lengths.extend(covered_lengths);
            }
            print_report(&TracerReport::SyncEnded)?;
        } else if let Some(paths) = files_synced_by(thread, &call)? {
            if stdin_reader.is_finished() {
                // Hold the sync by never resuming the thread.
                print_report(&TracerReport::SyncHeld)?;
                continue;
            }
            syncs_in_progress.insert(thread, current_lengths(&paths)?);
            print_report(&TracerReport::SyncBegan)?;
        }

        // Resume the thread until its next stop at a system call.
        ignore_ended_thread(ptrace::syscall(thread, None))?;
    }
}

/// Waits until a thread stops at the entry or exit of a system call, and resumes threads that stop
/// for other reasons. Returns `None` when no traced thread is left.
fn wait_for_system_call() -> io::Result<Option<Pid>> {
    loop {
        match waitpid(None, Some(WaitPidFlag::__WALL)) {
            Ok(WaitStatus::PtraceSyscall(thread)) => return Ok(Some(thread)),
            Ok(WaitStatus::PtraceEvent(thread, ..)) => {
                ignore_ended_thread(ptrace::syscall(thread, None))?;
            }
            Ok(WaitStatus::Stopped(thread, signal)) => {
                ignore_ended_thread(ptrace::syscall(thread, Some(signal)))?;
            }
            Ok(_) => {}
            Err(Errno::ECHILD) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns the files that a system call syncs, or `None` if the call is not a sync.
fn files_synced_by(thread: Pid, call: &SystemCall) -> io::Result<Option<Vec<PathBuf>>> {
    match call.number {
        libc::SYS_fsync | libc::SYS_fdatasync => {
            let descriptor = call.first_argument;
            Ok(Some(vec![format!("/proc/{thread}/fd/{descriptor}").into()]))
        }
        libc::SYS_sync | libc::SYS_syncfs => Ok(Some(regular_files(Path::new("."))?)),
        _ => Ok(None),
    }
}

#[cfg(target_arch = "x86_64")]
fn read_system_call(thread: Pid) -> nix::Result<SystemCall> {
    let registers = ptrace::getregs(thread)?;
    Ok(SystemCall {
        number: registers.orig_rax.cast_signed(),
        first_argument: registers.rdi,
        result: registers.rax,
    })
}

#[cfg(target_arch = "aarch64")]
fn read_system_call(thread: Pid) -> nix::Result<SystemCall> {
    let registers = ptrace::getregs(thread)?;
    Ok(SystemCall {
        number: registers.regs[8].cast_signed(),
        first_argument: registers.regs[0],
        result: registers.regs[0],
    })
}

/// Truncates each file of the volume to its synced length, and returns the number of bytes lost.
fn discard_unsynced(volume: &Path, synced_lengths: &FileLengths) -> io::Result<u64> {
    let mut dropped_bytes = 0;
    for path in regular_files(volume)? {
        let metadata = fs::symlink_metadata(&path)?;
        // A file that was created after the start and never synced loses all its content.
        let synced_length =
            synced_lengths.get(&InodeId::new(&metadata)).map_or(0, |file| file.length);
        if synced_length < metadata.len() {
            let file = File::options().write(true).custom_flags(libc::O_NOFOLLOW).open(&path)?;
            file.set_len(synced_length)?;
            dropped_bytes += metadata.len() - synced_length;
        }
    }
    Ok(dropped_bytes)
}

/// Returns the lengths of the regular files among `paths`. Skips files that have disappeared.
fn current_lengths(paths: &[PathBuf]) -> io::Result<FileLengths> {
    let mut lengths = FileLengths::new();
    for path in paths.iter().filter(|path| path.is_file()) {
        let file = match File::open(path) {
            Ok(file) => file,
            Err(_) if !path.exists() => continue,
            Err(error) => return Err(error),
        };
        let metadata = file.metadata()?;
        let tracked = TrackedFile { length: metadata.len(), _handle: file };
        lengths.insert(InodeId::new(&metadata), tracked);
    }
    Ok(lengths)
}

/// Returns the regular files below a directory. Links are not followed.
fn regular_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let file_type = entry.file_type()?;
        if file_type.is_dir() {
            files.extend(regular_files(&entry.path())?);
        } else if file_type.is_file() {
            files.push(entry.path());
        }
    }
    Ok(files)
}

/// Turns the error "no such process" into `None`, because a thread may be killed at any moment.
fn ignore_ended_thread<T>(result: nix::Result<T>) -> nix::Result<Option<T>> {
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
        let synced = current_lengths(&regular_files(volume.path())?)?;
        fs::rename(at("temp"), at("log"))?;
        fs::write(at("log"), "synced and more")?;
        fs::write(at("new"), "new")?;
        fs::write(outside.path().join("other"), "other")?;
        std::os::unix::fs::symlink(outside.path(), at("link"))?;
        assert_eq!(discard_unsynced(volume.path(), &synced)?, 12);
        assert_eq!(
            ["log", "new", "link/other"]
                .map(|name| fs::read_to_string(at(name)).unwrap_or_default()),
            ["synced", "", "other"]
        );
        Ok(())
    }
}
