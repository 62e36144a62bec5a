//! Computes the SHA-256 digest of any value that implements [`Hash`].

use sha2::{Digest as _, Sha256};
use std::{
    fs,
    hash::{Hash, Hasher},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

/// Returns the digest in hexadecimal. Equal values have the same digest, but only within one build
/// of the program.
pub(super) fn digest(value: impl Hash) -> String {
    let mut hasher = Sha256Hasher(Sha256::new());
    value.hash(&mut hasher);
    hex::encode(hasher.0.finalize())
}

/// Returns the size and modification time of a program, which stand for its digest: they change
/// when another version is installed. The time is in whole seconds, because the archive of a CI
/// cache keeps no more.
pub(super) fn size_and_mtime(path: &Path) -> Option<(u64, i64)> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.len(), metadata.mtime()))
}

/// Feeds the bytes that [`Hash`] produces into SHA-256.
struct Sha256Hasher(Sha256);

impl Hasher for Sha256Hasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the first eight bytes of the digest, as a big-endian number.
    fn finish(&self) -> u64 {
        let bytes = self.0.clone().finalize();
        bytes.iter().take(8).fold(0, |number, byte| (number << 8) | u64::from(*byte))
    }
}
