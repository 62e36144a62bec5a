//! The SHA-256 digests by which registries and the cache name content. A digest is always validated
//! when it is parsed, because it becomes a file name.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::fmt;

/// The number of hexadecimal digits in a SHA-256 digest.
const HEX_LENGTH: usize = 64;

/// The SHA-256 of some content, in lower-case hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct Digest(String);

impl Digest {
    /// Parses `sha256:…`. No other algorithm is in use.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let hex = text.strip_prefix("sha256:")?;
        let is_lower_case_hex = hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        if hex.len() != HEX_LENGTH || !is_lower_case_hex {
            return None;
        }
        Some(Self(hex.to_owned()))
    }

    /// Computes the digest of `content`.
    pub(super) fn from_content(content: &[u8]) -> Self {
        Self::from_hasher(Sha256::new_with_prefix(content))
    }

    /// Returns the digest of all bytes that were written to `hasher`.
    pub(super) fn from_hasher(hasher: Sha256) -> Self {
        Self(hex::encode(hasher.finalize()))
    }

    /// Returns the digits without `sha256:`. They are safe to use as a file name.
    pub(super) fn hex(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", self.0)
    }
}

impl TryFrom<String> for Digest {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).ok_or_else(|| format!("{text:?} is not a SHA-256 digest"))
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> Self {
        digest.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_digest_in_small_letters_is_one() {
        let whole = Digest::from_content(b"").to_string();
        assert_eq!(
            whole,
            "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
        );
        assert_eq!(Digest::parse(&whole), Some(Digest::from_content(b"")));
        for other in [
            "sha256:",
            "sha256:ab",
            "sha512:ab",
            &whole.to_uppercase(),
            &whole.replace("e3", ".."),
            &whole[7..],
        ] {
            assert_eq!(Digest::parse(other), None, "{other}");
        }
    }
}
