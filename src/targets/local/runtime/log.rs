//! Container output: one pipe for both streams, appended to a file of bounded size.

use futures::{StreamExt as _, stream};
use std::{
    io,
    os::{fd::OwnedFd, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
    pin::Pin,
};
use tokio::{
    fs::{self, File},
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, Interest},
    net::unix::pipe::Receiver,
    sync::watch,
    task::JoinHandle,
};
use tokio_util::io::StreamReader;

/// As the kubelet's `containerLogMaxSize`: a fuller log is moved to `<log>.1`, replacing the one
/// before.
const LIMIT_BYTES: u64 = 10 << 20;
const PAGE: usize = 4096;
const PER_REFUSED_PAGE: std::time::Duration = std::time::Duration::from_millis(200);

/// Appends what comes out of the pipe until all its writers are gone. The channel changes after
/// each write and closes at the end.
pub(super) fn pump(from: OwnedFd, log: &Path) -> io::Result<(JoinHandle<()>, watch::Receiver<()>)> {
    let mut from = Box::pin(StreamReader::new(
        stream::try_unfold(Receiver::from_owned_fd(from)?, next_page).fuse(),
    ));
    let log = log.to_owned();
    let (written, changes) = watch::channel(());
    let task = tokio::spawn(async move {
        if let Err(error) = copy(&mut from, &log, LIMIT_BYTES, &written).await {
            tracing::warn!(%error, log = %log.display(), "container output is lost");
            // Read on, so that the container does not block on a disk that is full.
            let mut nowhere = tokio::io::sink();
            let _ = tokio::io::copy(&mut from, &mut nowhere).await;
        }
    });
    Ok((task, changes))
}

/// A replica whose login is refused tries again without a pause, and would take a core. Reading its
/// log slowly slows that loop down.
async fn next_page(mut pipe: Receiver) -> io::Result<Option<(io::Cursor<Vec<u8>>, Receiver)>> {
    let mut page = Vec::with_capacity(PAGE);
    let is_flooded = pipe.read_buf(&mut page).await? == PAGE;
    if is_flooded
        && ["NOAUTH", "Unable to AUTH"]
            .iter()
            .any(|refusal| String::from_utf8_lossy(&page).contains(refusal))
        && !pipe.ready(Interest::READABLE).await?.is_read_closed()
    {
        crate::base::wait::pause(PER_REFUSED_PAGE).await;
    }
    Ok((!page.is_empty()).then(|| (io::Cursor::new(page), pipe)))
}

/// Streams a log until its pump has ended. The open file outlives the log's removal.
pub(super) async fn follow(
    log: &Path,
    changes: watch::Receiver<()>,
) -> io::Result<Pin<Box<dyn AsyncRead + Send>>> {
    let follower = Follower { file: open(log).await?.0, log: log.to_owned(), changes };
    Ok(Box::pin(StreamReader::new(stream::try_unfold(follower, Follower::next_chunk).fuse())))
}

struct Follower {
    file: File,
    log: PathBuf,
    changes: watch::Receiver<()>,
}

impl Follower {
    async fn next_chunk(mut self) -> io::Result<Option<(io::Cursor<Vec<u8>>, Self)>> {
        let mut ended = false;
        loop {
            // Checked before the read, so that an empty read proves that the rotated file is
            // complete.
            let rotated = match fs::metadata(&self.log).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                current => current?.ino() != self.file.metadata().await?.ino(),
            };
            let mut chunk = Vec::with_capacity(16 << 10);
            if self.file.read_buf(&mut chunk).await? > 0 {
                return Ok(Some((io::Cursor::new(chunk), self)));
            } else if rotated {
                self.file = File::open(&self.log).await?;
            } else if ended {
                return Ok(None);
            } else {
                ended = self.changes.changed().await.is_err();
            }
        }
    }
}

/// Where the older part of a log is.
fn older(log: &Path) -> PathBuf {
    let mut name = log.as_os_str().to_owned();
    name.push(".1");
    name.into()
}

async fn open(log: &Path) -> io::Result<(File, u64)> {
    let file = File::options().create(true).append(true).read(true).open(log).await?;
    let size = file.metadata().await?.len();
    Ok((file, size))
}

async fn copy(
    from: &mut (impl AsyncRead + Unpin),
    log: &Path,
    limit: u64,
    written: &watch::Sender<()>,
) -> io::Result<()> {
    let (mut file, mut size) = open(log).await?;
    let mut buffer = vec![0; 16 << 10];
    loop {
        let count = from.read(&mut buffer).await?;
        if count == 0 {
            return Ok(());
        }
        file.write_all(&buffer[..count]).await?;
        file.flush().await?;
        written.send_replace(());
        size += count as u64;
        if size >= limit {
            fs::rename(log, older(log)).await?;
            (file, size) = open(log).await?;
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
        copy(&mut &b"after\n"[..], &log, 1000, &written).await?;
        assert_eq!(fs::read_to_string(&log).await?, "before\nafter\n");
        copy(&mut &b"much\n"[..], &log, 10, &written).await?;
        assert_eq!(fs::read_to_string(older(&log)).await?, "before\nafter\nmuch\n");
        assert_eq!(fs::read_to_string(&log).await?, "");
        copy(&mut &b"last"[..], &log, 10, &written).await?;
        drop(written);
        let mut all = String::new();
        followed.read_to_string(&mut all).await?;
        assert_eq!(all, "before\nafter\nmuch\nlast");
        Ok(())
    }
}
