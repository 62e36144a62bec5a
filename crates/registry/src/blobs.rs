//! The blobs in the cache of container images: manifests, configurations and layers, each in a file
//! that is named by its digest. A blob is hashed while it is written to a temporary file, and is
//! renamed at the end, so the cache never has a partial blob.

use super::{digest::Digest, lock, manifest::Descriptor};
use digest_io::IoWrapper;
use sha2::{Digest as _, Sha256};
use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

const BUFFER_SIZE: usize = 1 << 16;

/// Access to the blobs of a cache.
pub(super) struct Blobs<'a> {
    /// The root directory of the whole cache.
    pub(super) cache: &'a Path,
}

/// Why a blob was not stored.
pub(super) enum BlobError {
    /// Its source could not be read to the end.
    Read(io::Error),
    /// Its size or digest is wrong.
    Damaged(String),
    /// The cache could not be written.
    Write(io::Error),
}

/// A blob that was added to the cache.
#[derive(Clone)]
pub(super) struct StoredBlob {
    pub(super) digest: Digest,
    pub(super) size: u64,
}

/// A blob that is still in its temporary file.
struct ReceivedBlob {
    file: NamedTempFile,
    digest: Digest,
    size: u64,
}

impl Blobs<'_> {
    /// Returns the path of a blob, whether or not the cache has it.
    pub(super) fn path(&self, digest: &Digest) -> PathBuf {
        self.cache.join("blobs").join(digest.hex())
    }

    /// Whether the blob's file exists and has the right size. After a power loss a file may be
    /// shorter than it was.
    pub(super) fn has_with_right_size(&self, blob: &Descriptor) -> bool {
        fs::metadata(self.path(&blob.digest)).is_ok_and(|file| file.len() == blob.size)
    }

    /// Whether the blob's file exists and has the right digest. The content cannot be taken on
    /// trust, because a cache may have been restored from an archive.
    pub(super) fn is_intact(&self, digest: &Digest) -> bool {
        let Ok(mut file) = File::open(self.path(digest)) else { return false };
        let mut hasher = IoWrapper(Sha256::new());
        io::copy(&mut file, &mut hasher).is_ok() && Digest::from_hasher(hasher.0) == *digest
    }

    /// Removes the damaged ones of `blobs`, so that they are pulled again. Returns whether all were
    /// intact.
    pub(super) fn verify_or_remove(&self, blobs: &[Descriptor]) -> io::Result<bool> {
        let mut are_intact = true;
        for blob in blobs {
            if self.is_intact(&blob.digest) {
                continue;
            }
            are_intact = false;
            if let Err(error) = fs::remove_file(self.path(&blob.digest))
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
            tracing::warn!(digest = %blob.digest, "a layer in the cache was damaged");
        }
        Ok(are_intact)
    }

    /// Stores a small blob whose digest the caller has computed.
    pub(super) fn insert(&self, digest: &Digest, content: &[u8]) -> io::Result<()> {
        let mut file = self.temporary_file()?;
        file.write_all(content)?;
        file.persist(self.path(digest))?;
        Ok(())
    }

    /// Reads a blob from `content`, checks it and stores it, unless the cache has it already.
    ///
    /// If several processes want the same blob, one reads it and the others wait. `on_bytes` is
    /// called with the size of each chunk.
    pub(super) fn fetch(
        &self,
        blob: &Descriptor,
        content: impl Read,
        mut on_bytes: impl FnMut(u64),
    ) -> Result<(), BlobError> {
        let lock_file = self.cache.join("locks").join(blob.digest.hex());
        let _lock = lock::exclusive(&lock_file).map_err(BlobError::Write)?;
        if self.is_intact(&blob.digest) {
            on_bytes(blob.size);
            return Ok(());
        }

        let received = self.receive(content, blob.size, on_bytes)?;
        received.verify(blob)?;

        let path = self.path(&blob.digest);
        received.file.persist(path).map_err(|error| BlobError::Write(error.error))?;
        Ok(())
    }

    /// Stores a blob whose digest and size are not known beforehand.
    pub(super) fn add(&self, content: impl Read) -> io::Result<StoredBlob> {
        let max_size = u64::MAX;
        let ReceivedBlob { file, digest, size } = match self.receive(content, max_size, |_| ()) {
            Ok(received) => received,
            Err(BlobError::Read(error) | BlobError::Write(error)) => return Err(error),
            Err(BlobError::Damaged(reason)) => return Err(io::Error::other(reason)),
        };
        file.persist(self.path(&digest))?;
        Ok(StoredBlob { digest, size })
    }

    /// Copies `content` to a temporary file. Once the file is larger than `max_size`, this stops
    /// reading and returns what it has. The caller then sees that the size is wrong.
    fn receive(
        &self,
        mut content: impl Read,
        max_size: u64,
        mut on_bytes: impl FnMut(u64),
    ) -> Result<ReceivedBlob, BlobError> {
        let mut file = self.temporary_file().map_err(BlobError::Write)?;
        let mut hasher = Sha256::new();
        let mut size = 0;
        let mut buffer = vec![0; BUFFER_SIZE];

        while size <= max_size {
            let chunk = match content.read(&mut buffer) {
                Ok(0) => break,
                Ok(length) => &buffer[..length],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(BlobError::Read(error)),
            };
            hasher.update(chunk);
            file.write_all(chunk).map_err(BlobError::Write)?;
            size += chunk.len() as u64;
            on_bytes(chunk.len() as u64);
        }
        Ok(ReceivedBlob { file, digest: Digest::from_hasher(hasher), size })
    }

    /// Creates a file in the cache that is removed on drop, unless it was persisted.
    fn temporary_file(&self) -> io::Result<NamedTempFile> {
        NamedTempFile::new_in(self.cache.join("partial"))
    }
}

impl ReceivedBlob {
    /// Checks that the blob has the expected size and digest.
    fn verify(&self, expected: &Descriptor) -> Result<(), BlobError> {
        if self.size != expected.size {
            // A blob that is too large was not read to its end, so its real size is unknown. The
            // message is then "has more than 100 bytes instead of 100".
            let more_than = if self.size > expected.size { "more than " } else { "" };
            return Err(BlobError::Damaged(format!(
                "{} has {more_than}{} bytes instead of {}",
                expected.digest,
                self.size.min(expected.size),
                expected.size
            )));
        }
        if self.digest != expected.digest {
            let reason = format!("the content of {} has another digest", expected.digest);
            return Err(BlobError::Damaged(reason));
        }
        Ok(())
    }
}
