//! Computes the SHA-256 digest of any value that implements [`Hash`].

use sha2::{Digest as _, Sha256};
use std::hash::{Hash, Hasher};

/// Returns the digest in hexadecimal. Equal values have the same digest, but only within one build
/// of the program.
pub(super) fn digest(value: impl Hash) -> String {
    let mut hasher = Sha256Hasher(Sha256::new());
    value.hash(&mut hasher);
    hex::encode(hasher.0.finalize())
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
