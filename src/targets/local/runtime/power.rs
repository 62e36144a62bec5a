//! Starts the tracer of `syncs` and follows what it reports.

use super::syncs::{Report, SYNCS};
use crate::targets::Disk;
use std::{io, path::Path, process::Stdio, time::Instant};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
    sync::watch,
};

fn tracer() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg(SYNCS).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    command
}

/// Why processes cannot be traced here, if they cannot.
pub(in crate::targets::local) async fn obstacle() -> io::Result<Option<String>> {
    Ok(match serde_json::from_slice(&tracer().output().await?.stdout)? {
        Report::Failed(why) => Some(format!(
            "ptrace is refused ({why}); allow it in kernel.yama.ptrace_scope or the seccomp \
             profile"
        )),
        _ => None,
    })
}

/// Returns once the processes are traced. Dropping the receiver ends the tracing, and then nothing
/// is dropped.
pub(in crate::targets::local) async fn watch(
    volume: &Path,
    pids: &[i32],
) -> io::Result<watch::Receiver<Disk>> {
    let mut child = tracer().arg(volume).args(pids.iter().map(i32::to_string)).spawn()?;
    let mut lines = BufReader::new(
        child.stdout.take().ok_or_else(|| io::Error::other("the tracer has no output"))?,
    )
    .lines();
    let parse = |line: io::Result<Option<String>>| {
        line.ok()
            .flatten()
            .and_then(|line| serde_json::from_str(&line).ok())
            .unwrap_or_else(|| Report::Failed("the tracer ended".into()))
    };
    if let Report::Failed(why) = parse(lines.next_line().await) {
        return Err(io::Error::other(why));
    }
    let (sender, receiver) = watch::channel(Disk::default());
    tokio::spawn(async move {
        let (mut input, hold) = (child.stdin.take(), sender.borrow().hold.clone());
        let _killed_when_dropped = child;
        while sender.borrow().dropped.is_none() {
            tokio::select! {
                line = lines.next_line() => sender.send_modify(|disk| record(disk, parse(line))),
                () = hold.notified() => drop(input.take()),
                () = sender.closed() => return,
            }
        }
    });
    Ok(receiver)
}

fn record(disk: &mut Disk, report: Report) {
    if let Some(began) = disk.syncing_since.take() {
        disk.slowest_sync = disk.slowest_sync.max(began.elapsed());
    }
    match report {
        Report::Attached => {}
        Report::SyncBegan => disk.syncing_since = Some(Instant::now()),
        Report::SyncEnded => disk.has_synced = true,
        Report::SyncHeld => (disk.syncing_since, disk.is_held) = (Some(Instant::now()), true),
        Report::Dropped(bytes) => disk.dropped = Some(Ok(bytes)),
        Report::Failed(why) => disk.dropped = Some(Err(why)),
    }
}
