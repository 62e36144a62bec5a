//! Simulates the data loss of a power failure on a volume, with the help of a tracer process.
//!
//! The tracer (see `syncs`) follows the syncs of some processes, and discards the volume's unsynced
//! data once they have ended. This file starts the tracer, and turns its reports into the state of
//! a [`Disk`].

use super::syncs::{SYNCS_SUBCOMMAND, TracerReport};
use redis_conformance_target::Disk;
use std::{io, path::Path, process::Stdio, time::Instant};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
    sync::watch,
};

fn tracer_command() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg(SYNCS_SUBCOMMAND).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    command
}

/// Returns the reason why processes cannot be traced on this machine, or `None` if they can.
pub(crate) async fn tracing_obstacle() -> io::Result<Option<String>> {
    let output = tracer_command().output().await?;
    let report: TracerReport = serde_json::from_slice(&output.stdout)?;
    let TracerReport::Failed(reason) = report else { return Ok(None) };
    Ok(Some(format!(
        "ptrace is refused ({reason}); allow it in kernel.yama.ptrace_scope or the seccomp profile"
    )))
}

/// Starts tracing the syncs of the processes `pids` on `volume`, and returns once they are traced.
///
/// Dropping the receiver ends the tracing, and then no data is discarded.
pub(crate) async fn watch(volume: &Path, pids: &[i32]) -> io::Result<watch::Receiver<Disk>> {
    let mut tracer = tracer_command().arg(volume).args(pids.iter().map(i32::to_string)).spawn()?;
    let stdout =
        tracer.stdout.take().ok_or_else(|| io::Error::other("the tracer has no output"))?;
    let mut lines = BufReader::new(stdout).lines();

    if let TracerReport::Failed(reason) = parse_report(lines.next_line().await) {
        return Err(io::Error::other(reason));
    }

    let (sender, receiver) = watch::channel(Disk::default());
    tokio::spawn(follow_tracer(tracer, lines, sender));
    Ok(receiver)
}

/// Applies the tracer's reports to the disk until the last report, or until no receiver is left.
/// The tracer is killed when this function returns.
async fn follow_tracer(
    mut tracer: Child,
    mut lines: Lines<BufReader<ChildStdout>>,
    sender: watch::Sender<Disk>,
) {
    let mut stdin = tracer.stdin.take();
    let hold_request = sender.borrow().block_syncs.clone();
    let _killed_when_dropped = tracer;

    // `dropped` is set by the last report: the number of discarded bytes, or an error.
    while sender.borrow().dropped.is_none() {
        tokio::select! {
            line = lines.next_line() => {
                sender.send_modify(|disk| apply_report(disk, parse_report(line)));
            }
            // Once its standard input is closed, the tracer blocks every further sync.
            () = hold_request.notified() => drop(stdin.take()),
            () = sender.closed() => return,
        }
    }
}

/// Parses a line of the tracer's output. A missing or invalid line counts as a failure.
fn parse_report(line: io::Result<Option<String>>) -> TracerReport {
    let report = line.ok().flatten().and_then(|line| serde_json::from_str(&line).ok());
    report.unwrap_or_else(|| TracerReport::Failed("the tracer ended".into()))
}

fn apply_report(disk: &mut Disk, report: TracerReport) {
    if let Some(began) = disk.syncing_since.take() {
        disk.slowest_sync = disk.slowest_sync.max(began.elapsed());
    }

    match report {
        TracerReport::Attached => {}
        TracerReport::SyncBegan => disk.syncing_since = Some(Instant::now()),
        TracerReport::SyncEnded => disk.has_synced = true,
        TracerReport::SyncHeld => {
            disk.syncing_since = Some(Instant::now());
            disk.is_sync_blocked = true;
        }
        TracerReport::Dropped(bytes) => disk.dropped = Some(Ok(bytes)),
        TracerReport::Failed(reason) => disk.dropped = Some(Err(reason)),
    }
}
