//! Percent-encodes values for URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, percent_encode};

/// All but the unreserved characters of RFC 3986.
pub const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Encodes a value so that it may stand in any part of a URL.
pub fn encode(value: &(impl AsRef<[u8]> + ?Sized)) -> PercentEncode<'_> {
    percent_encode(value.as_ref(), ESCAPED)
}
