//! Generates UIDs, and the suffixes and hashes in generated object names, for the cluster that this
//! tool imitates on this machine.

use std::hash::{BuildHasher, RandomState};

/// The characters of Kubernetes' generated names: no vowels, and none that are easily confused.
const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";

const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// Returns a random UUID of version 4.
pub(super) fn uid() -> String {
    const VARIANT_BITS: u64 = 0x8000;

    let high = random_u64();
    let low = random_u64();
    format!(
        "{:08x}-{:04x}-4{:03x}-{:04x}-{:012x}",
        high >> 32,
        (high >> 16) & 0xffff,
        high & 0xfff,
        ((low >> 48) & 0x3fff) | VARIANT_BITS,
        low & 0xffff_ffff_ffff
    )
}

/// Returns five random characters, like those that end the names of a ReplicaSet's pods.
pub(super) fn suffix() -> String {
    encode(random_u64(), 5)
}

/// Returns a hash of `text` in ten characters, in the form that Kubernetes uses in names.
pub(super) fn hash(text: &str) -> String {
    // 64-bit FNV-1a is stable from run to run, unlike the standard hasher.
    let mut hash = FNV_OFFSET_BASIS;
    for byte in text.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
    }
    encode(hash, 10)
}

/// Writes the lowest `length` digits of the number, with [`ALPHABET`] as the digits.
fn encode(mut number: u64, length: usize) -> String {
    let base = ALPHABET.len() as u64;
    let mut encoded = String::with_capacity(length);
    for _ in 0..length {
        let digit = usize::try_from(number % base).unwrap_or(0);
        encoded.push(char::from(ALPHABET[digit]));
        number /= base;
    }
    encoded
}

fn random_u64() -> u64 {
    // Each `RandomState` has different keys, and the kernel seeds them for the process.
    RandomState::new().hash_one(0_u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_uids_differ_and_have_the_form_of_version_4() {
        let (one, other) = (uid(), uid());
        assert_ne!(one, other);
        assert_eq!((one.len(), one.as_bytes()[14]), (36, b'4'));
        assert!("89ab".contains(char::from(one.as_bytes()[19])));
    }

    #[test]
    fn a_hash_depends_on_the_text_alone() {
        assert_eq!(hash("template"), hash("template"));
        assert_ne!(hash("template"), hash("other"));
    }
}
