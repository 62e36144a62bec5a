//! Content that was pulled, called by its digest. What is there is whole: it is checked while it
//! comes and gets its name at the end.

use super::{digest::Digest, lock, manifest::Descriptor};
use sha2::{Digest as _, Sha256};
use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

/// The part of the cache for content.
pub(super) struct Blobs<'a> {
    /// The whole cache.
    pub(super) cache: &'a Path,
}

/// Why content was not stored.
pub(super) enum Failure {
    /// It did not come whole.
    Received(io::Error),
    /// It is not what it should be.
    Damaged(String),
    /// It could not be written.
    Written(io::Error),
}

impl Blobs<'_> {
    /// Where the content lies or would lie.
    pub(super) fn path(&self, digest: &Digest) -> PathBuf {
        self.cache.join("blobs").join(digest.hex())
    }

    /// Whether it is there. After a loss of power a file may be shorter than it was.
    pub(super) fn has(&self, blob: &Descriptor) -> bool {
        fs::metadata(self.path(&blob.digest)).is_ok_and(|file| file.len() == blob.size)
    }

    /// Whether the file is there and has its digest. A cache may have been restored from an
    /// archive.
    pub(super) fn is_intact(&self, digest: &Digest) -> bool {
        let mut hasher = Sha256::new();
        let read =
            File::open(self.path(digest)).and_then(|mut file| io::copy(&mut file, &mut hasher));
        read.is_ok() && Digest::finished(hasher) == *digest
    }

    /// Removes those that are damaged, so that they are pulled again. Returns whether all were
    /// intact.
    pub(super) fn check(&self, blobs: &[Descriptor]) -> io::Result<bool> {
        let mut are_intact = true;
        for blob in blobs.iter().filter(|blob| !self.is_intact(&blob.digest)) {
            are_intact = false;
            match fs::remove_file(self.path(&blob.digest)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => tracing::warn!(digest = %blob.digest, "a layer in the cache was damaged"),
            }
        }
        Ok(are_intact)
    }

    /// Stores small content whose digest is known to be right.
    pub(super) fn keep(&self, digest: &Digest, content: &[u8]) -> io::Result<()> {
        let mut file = self.part()?;
        file.write_all(content)?;
        file.persist(self.path(digest))?;
        Ok(())
    }

    /// Stores the content, unless it is there. Of several processes one reads it, and the others
    /// wait for it. `came` hears of every piece.
    pub(super) fn fetch(
        &self,
        blob: &Descriptor,
        content: impl Read,
        mut came: impl FnMut(u64),
    ) -> Result<(), Failure> {
        let _lock = lock::exclusive(&self.cache.join("locks").join(blob.digest.hex()))
            .map_err(Failure::Written)?;
        if self.is_intact(&blob.digest) {
            came(blob.size);
            return Ok(());
        }
        let (file, digest, length) = self.receive(content, blob.size, came)?;
        if length != blob.size {
            let more = if length > blob.size { "more than " } else { "" };
            return Err(Failure::Damaged(format!(
                "{} has {more}{} bytes instead of {}",
                blob.digest,
                length.min(blob.size),
                blob.size
            )));
        }
        if digest != blob.digest {
            return Err(Failure::Damaged(format!(
                "the content of {} has another digest",
                blob.digest
            )));
        }
        file.persist(self.path(&blob.digest)).map_err(|error| Failure::Written(error.error))?;
        Ok(())
    }

    /// Stores content as it comes, and gives its digest and its length.
    pub(super) fn add(&self, content: impl Read) -> io::Result<(Digest, u64)> {
        let received = self.receive(content, u64::MAX, |_| ());
        let (file, digest, length) = received.map_err(|failure| match failure {
            Failure::Received(error) | Failure::Written(error) => error,
            Failure::Damaged(reason) => io::Error::other(reason),
        })?;
        file.persist(self.path(&digest))?;
        Ok((digest, length))
    }

    /// Writes content to a file until it is longer than `most`.
    fn receive(
        &self,
        mut content: impl Read,
        most: u64,
        mut came: impl FnMut(u64),
    ) -> Result<(NamedTempFile, Digest, u64), Failure> {
        let mut file = self.part().map_err(Failure::Written)?;
        let (mut hasher, mut length, mut buffer) = (Sha256::new(), 0, vec![0; 1 << 16]);
        while length <= most {
            let piece = match content.read(&mut buffer) {
                Ok(0) => break,
                Ok(piece) => &buffer[..piece],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(Failure::Received(error)),
            };
            hasher.update(piece);
            file.write_all(piece).map_err(Failure::Written)?;
            length += piece.len() as u64;
            came(piece.len() as u64);
        }
        Ok((file, Digest::finished(hasher), length))
    }

    /// A file that goes away unless it is finished.
    fn part(&self) -> io::Result<NamedTempFile> {
        NamedTempFile::new_in(self.cache.join("partial"))
    }
}
