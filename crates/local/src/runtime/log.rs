//! Writes a container's output to its log file, rotates that file, and streams it to readers.
//!
//! Standard output and standard error share one pipe.

use futures::{StreamExt as _, stream};
use std::{
    io,
    os::{fd::OwnedFd, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
    pin::Pin,
    time::Duration,
};
use tokio::{
    fs::{self, File},
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, Interest},
    net::unix::pipe::Receiver,
    sync::watch,
    task::JoinHandle,
};
use tokio_util::io::StreamReader;

/// Like the kubelet's `containerLogMaxSize`. A log of this size is moved to `<log>.1`, replacing
/// the previous one.
const LIMIT_BYTES: u64 = 10 << 20;
/// The most that is read from the pipe at once. Such a piece of output is called a page.
const PAGE_BYTES: usize = 4096;
/// The size of the buffers for writing and following a log.
const CHUNK_BYTES: usize = 16 << 10;
/// The pause after each full page in which Redis logs a refused login.
const THROTTLE_PAUSE: Duration = Duration::from_millis(200);

/// Spawns a task that appends the pipe's output to `log` until all writers have closed the pipe.
///
/// Returns the task, and a channel that changes after each write and closes at the end.
pub(super) fn spawn_writer(
    pipe: OwnedFd,
    log: &Path,
) -> io::Result<(JoinHandle<()>, watch::Receiver<()>)> {
    let pages = stream::try_unfold(Receiver::from_owned_fd(pipe)?, read_page_throttled).fuse();
    let mut output = Box::pin(StreamReader::new(pages));
    let log = log.to_owned();
    let (write_notifier, changes) = watch::channel(());

    let task = tokio::spawn(async move {
        if let Err(error) = append_to_log(&mut output, &log, LIMIT_BYTES, &write_notifier).await {
            tracing::warn!(%error, log = %log.display(), "container output is lost");
            // Keep reading, so that a full disk does not block the container.
            let mut sink = tokio::io::sink();
            let _ = tokio::io::copy(&mut output, &mut sink).await;
        }
    });
    Ok((task, changes))
}

/// Reads the next page from the pipe. Returns `None` at the end of the output.
async fn read_page_throttled(
    mut pipe: Receiver,
) -> io::Result<Option<(io::Cursor<Vec<u8>>, Receiver)>> {
    let mut page = Vec::with_capacity(PAGE_BYTES);
    let is_full = pipe.read_buf(&mut page).await? == PAGE_BYTES;
    if page.is_empty() {
        return Ok(None);
    }

    // A replica whose login is refused retries without a pause, and would occupy a core. It logs
    // each try, so it has to wait if its pipe is read slowly. A full page is the sign of that loop.
    if is_full && reports_refused_login(&page) {
        // Once the container has ended, a pause would only delay the rest of its log.
        let is_closed = pipe.ready(Interest::READABLE).await?.is_read_closed();
        if !is_closed {
            redis_conformance_base::wait::pause(THROTTLE_PAUSE).await;
        }
    }
    Ok(Some((io::Cursor::new(page), pipe)))
}

fn reports_refused_login(page: &[u8]) -> bool {
    let text = String::from_utf8_lossy(page);
    text.contains("NOAUTH") || text.contains("Unable to AUTH")
}

/// Streams a log until the task of [`spawn_writer`] has ended. The stream survives the log's
/// removal, because it holds the file open.
pub(super) async fn follow(
    log: &Path,
    changes: watch::Receiver<()>,
) -> io::Result<Pin<Box<dyn AsyncRead + Send>>> {
    let (file, _size) = open_with_size(log).await?;
    let follower = LogFollower { file, log: log.to_owned(), changes };
    let chunks = stream::try_unfold(follower, LogFollower::next_chunk).fuse();
    Ok(Box::pin(StreamReader::new(chunks)))
}

/// Reads a growing log across rotations, like `tail -F`.
struct LogFollower {
    file: File,
    log: PathBuf,
    changes: watch::Receiver<()>,
}

impl LogFollower {
    /// Waits for more output. Returns `None` once the writer has ended and everything is read.
    async fn next_chunk(mut self) -> io::Result<Option<(io::Cursor<Vec<u8>>, Self)>> {
        let mut writer_has_ended = false;
        loop {
            // Check this before reading. Otherwise the writer could append and rotate between an
            // empty read and the check, and those last bytes would be skipped.
            let was_rotated = self.was_rotated().await?;

            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            if self.file.read_buf(&mut chunk).await? > 0 {
                return Ok(Some((io::Cursor::new(chunk), self)));
            }

            if was_rotated {
                self.file = File::open(&self.log).await?;
            } else if writer_has_ended {
                return Ok(None);
            } else {
                // Wait for the next write. If the channel closes instead, read one last time.
                writer_has_ended = self.changes.changed().await.is_err();
            }
        }
    }

    /// Whether the log's path now names another file than the open one.
    async fn was_rotated(&self) -> io::Result<bool> {
        let inode_at_path = match fs::metadata(&self.log).await {
            Ok(metadata) => metadata.ino(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(error),
        };
        Ok(inode_at_path != self.file.metadata().await?.ino())
    }
}

/// Returns `<log>.1`, the path of the older part of a log.
fn rotated_path(log: &Path) -> PathBuf {
    let mut name = log.as_os_str().to_owned();
    name.push(".1");
    name.into()
}

async fn open_with_size(log: &Path) -> io::Result<(File, u64)> {
    let file = File::options().create(true).append(true).read(true).open(log).await?;
    let size = file.metadata().await?.len();
    Ok((file, size))
}

/// Appends all of `output` to `log`, and rotates the log whenever it reaches `limit` bytes. Sends
/// on `write_notifier` after each write.
async fn append_to_log(
    output: &mut (impl AsyncRead + Unpin),
    log: &Path,
    limit: u64,
    write_notifier: &watch::Sender<()>,
) -> io::Result<()> {
    let (mut file, mut size) = open_with_size(log).await?;
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let count = output.read(&mut buffer).await?;
        if count == 0 {
            return Ok(());
        }

        file.write_all(&buffer[..count]).await?;
        file.flush().await?;
        write_notifier.send_replace(());

        size += count as u64;
        if size >= limit {
            fs::rename(log, rotated_path(log)).await?;
            (file, size) = open_with_size(log).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_log_is_appended_to_rotated_and_followed() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let log = directory.path().join("log");
        fs::write(&log, "before\n").await?;
        let (written, changes) = watch::channel(());
        let mut followed = follow(&log, changes).await?;
        append_to_log(&mut &b"after\n"[..], &log, 1000, &written).await?;
        assert_eq!(fs::read_to_string(&log).await?, "before\nafter\n");
        append_to_log(&mut &b"much\n"[..], &log, 10, &written).await?;
        assert_eq!(fs::read_to_string(rotated_path(&log)).await?, "before\nafter\nmuch\n");
        assert_eq!(fs::read_to_string(&log).await?, "");
        append_to_log(&mut &b"last"[..], &log, 10, &written).await?;
        drop(written);
        let mut all = String::new();
        followed.read_to_string(&mut all).await?;
        assert_eq!(all, "before\nafter\nmuch\nlast");
        Ok(())
    }
}
