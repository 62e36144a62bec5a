//! Turns bytes into text. It never guesses an encoding.
//!
//! A user's text is UTF-8, or UTF-16 with a byte-order mark. [`decode`] and [`read`] refuse anything
//! else. The other functions refuse nothing, so their text must not be deployed or written back.

use encoding_rs::{Encoding, UTF_8};
use std::{borrow::Cow, fs, io, path::Path};

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The error for bytes that are neither UTF-8 nor UTF-16 with a byte-order mark.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not UTF-8 text: save the file as UTF-8")]
pub struct NotText {
    /// The line of the first such byte, counted from 1.
    pub line: u64,
}

impl From<NotText> for io::Error {
    fn from(error: NotText) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Returns the text without its byte-order mark.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);

    // UTF-16 without a mark can be valid UTF-8, in which every other letter is a zero.
    let first_invalid =
        if is_malformed { text.find(['\0', char::REPLACEMENT_CHARACTER]) } else { text.find('\0') };
    match first_invalid {
        Some(offset) => Err(NotText { line: text[..offset].split('\n').count() as u64 }),
        None => Ok(text.into_owned()),
    }
}

/// Reads and decodes a file. The caller's message must name the file.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(decode(&fs::read(path)?)?)
}

/// Returns the content of a file that a pod reads, such as `redis.conf`. The byte-order mark stays,
/// because the pod's program sees it. Invalid bytes become U+FFFD.
pub fn with_mark(bytes: &[u8]) -> Cow<'_, str> {
    let encoding = Encoding::for_bom(bytes).map_or(UTF_8, |(encoding, _)| encoding);
    encoding.decode_without_bom_handling(bytes).0
}

/// Returns a text in which the ASCII words of a file can be found, even if [`decode`] refuses it.
/// A search needs this to tell whether such a file concerns Redis.
pub fn searchable(bytes: &[u8]) -> String {
    let mut text = with_mark(bytes).into_owned();
    if text.contains('\0') || text.starts_with(BYTE_ORDER_MARK) {
        text.retain(|letter| letter != '\0' && letter != BYTE_ORDER_MARK);
    }
    text
}

/// Returns the [`searchable`] text of a file. It is empty if there is no such file. If the file
/// cannot be read, it is empty too, and the error is logged.
pub fn read_searchable(path: &Path) -> String {
    if !path.is_file() {
        return String::new();
    }
    match fs::read(path) {
        Ok(bytes) => searchable(&bytes),
        Err(error) => {
            tracing::warn!(%error, "{} cannot be read, so it is not searched", path.display());
            String::new()
        }
    }
}

/// Returns the body of an HTTP answer as a browser shows it. Without a known `charset` or a
/// byte-order mark it is UTF-8. Invalid bytes become U+FFFD.
pub fn in_charset<'b>(bytes: &'b [u8], charset: &str) -> Cow<'b, str> {
    Encoding::for_label_no_replacement(charset.as_bytes()).unwrap_or(UTF_8).decode(bytes).0
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rstest::rstest;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        /// Letters of one, two, three and four bytes, in equal parts.
        #[test]
        fn any_text_is_the_same_in_every_encoding(text in r"#([\x01-\x7f]|[\u{80}-\u{7ff}]|[\u{800}-\u{d7ff}]|[\u{10000}-\u{10ffff}]){0,40}") {
            prop_assert_eq!(decode(text.as_bytes()), Ok(text.clone()));
            let marked = format!("\u{feff}{text}");
            for bytes in [marked.clone().into_bytes(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)] {
                prop_assert_eq!(decode(&bytes), Ok(text.clone()));
                prop_assert_eq!(&searchable(&bytes), &text);
                prop_assert_eq!(with_mark(&bytes), marked.as_str());
            }
        }
    }

    #[rstest]
    #[case::code_page(b"a: redis\nb: caf\xe9\n".to_vec(), 2)]
    #[case::half_a_unit([utf16("\u{feff}a: redis\nb", u16::to_le_bytes), vec![b':']].concat(), 2)]
    #[case::half_a_pair([utf16("\u{feff}a: redis\n", u16::to_be_bytes), vec![0xd8, 0x3d]].concat(), 2)]
    #[case::little_endian_without_a_mark(utf16("a: redis\n", u16::to_le_bytes), 1)]
    #[case::big_endian_without_a_mark(utf16("a: redis\n", u16::to_be_bytes), 1)]
    fn other_bytes_are_refused_at_their_line_and_can_be_searched(
        #[case] bytes: Vec<u8>,
        #[case] line: u64,
    ) {
        assert_eq!(decode(&bytes), Err(NotText { line }));
        assert!(searchable(&bytes).starts_with("a: redis\n"));
    }
}
