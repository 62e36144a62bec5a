//! Generates the values that the test's clients write to Redis. Each value identifies the write
//! that stored it, so that lost and changed writes can be found later.
//!
//! A *workload* is a series of numbered writes, and its *seed* is a number that tells it apart from
//! other workloads. A value contains a *token* with the seed, the write's number and a checksum of
//! both. A foreign or truncated value can therefore be recognised.

use sha2::{Digest, Sha256};

/// 2^64 divided by the golden ratio. Multiplying by it scatters consecutive numbers.
pub(super) const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The parameters of the linear congruential generator that produces the padding.
const LCG_MULTIPLIER: u64 = 6_364_136_223_846_793_005;
const LCG_INCREMENT: u64 = 1_442_695_040_888_963_407;

/// The number of padding letters that are generated for a value. Longer padding repeats them.
const UNIQUE_PADDING_BYTES: usize = 1024;

/// Returns the token of a write: `<seed>.<number>.<checksum>`.
pub(crate) fn token(seed: u64, write_number: u64) -> String {
    let digest = Sha256::digest(format!("{seed:016x}.{write_number}"));
    format!(
        "{seed:016x}.{write_number}.{:02x}{:02x}{:02x}{:02x}",
        digest[0], digest[1], digest[2], digest[3]
    )
}

/// Returns the template with `{}` replaced by the write's token, padded to `length` bytes with
/// letters that differ from write to write.
pub(crate) fn generate(template: &str, seed: u64, write_number: u64, length: usize) -> Vec<u8> {
    let mut bytes = template.replace("{}", &token(seed, write_number)).into_bytes();
    let padding_start = bytes.len();

    // Pseudo-random letters are cheap to make. They also differ between values, so a server cannot
    // save space by storing the padding only once.
    let mut state = seed ^ write_number.wrapping_mul(HASH_MULTIPLIER);
    while bytes.len() < length.min(padding_start + UNIQUE_PADDING_BYTES) {
        state = state.wrapping_mul(LCG_MULTIPLIER).wrapping_add(LCG_INCREMENT);
        let letters = eight_letters(state);
        let count = letters.len().min(length - bytes.len());
        bytes.extend_from_slice(&letters[..count]);
    }

    // The rest of the padding repeats those letters.
    while bytes.len() < length {
        let count = UNIQUE_PADDING_BYTES.min(length - bytes.len());
        bytes.extend_from_within(padding_start..padding_start + count);
    }
    bytes
}

/// Turns a state of the generator into eight letters from `a` to `p`.
fn eight_letters(state: u64) -> [u8; 8] {
    let mixed = state ^ (state >> 32);
    let low_half_of_each_byte = mixed & 0x0f0f_0f0f_0f0f_0f0f;
    (low_half_of_each_byte + u64::from_ne_bytes(*b"aaaaaaaa")).to_ne_bytes()
}

/// Returns the number of the write whose token is in `text`. Returns `None` if `text` has no token
/// with this seed, or if the checksum is wrong.
pub(crate) fn parse_write_number(text: &str, seed: u64) -> Option<u64> {
    let (_, after_seed) = text.split_once(&format!("{seed:016x}."))?;
    let (digits, _) = after_seed.split_once('.')?;
    let write_number = digits.parse().ok()?;
    text.contains(&token(seed, write_number)).then_some(write_number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_shows_its_number_to_whoever_knows_the_seed() {
        let value = String::from_utf8(generate(r#"{"token":"{}"}"#, 7, 42, 0)).expect("text");
        assert_eq!(parse_write_number(&value, 7), Some(42));
        assert_eq!(parse_write_number(&value, 8), None);
        assert_eq!(
            parse_write_number(&value.replace(".42.", ".43."), 7),
            None,
            "the checksum is of another number"
        );
    }

    #[test]
    fn a_value_has_its_length_and_no_two_are_equal() {
        for bytes in [1000, 1061, 100_000] {
            assert_eq!(generate("{}", 1, 1, bytes).len(), bytes);
        }
        assert_ne!(generate("{}", 1, 1, 1000)[100..], generate("{}", 1, 2, 1000)[100..]);
    }
}
