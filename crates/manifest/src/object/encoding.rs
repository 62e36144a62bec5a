//! Decodes the bytes of a file as UTF-8, or as UTF-16, which PowerShell's `>` writes.

/// The length in bytes of a UTF-16 byte order mark.
const BOM_LENGTH: usize = 2;
/// A code unit that is invalid at the end of a text.
const UNPAIRED_SURROGATE: u16 = 0xd800;

/// Returns the text, or the number (from 1) of the line with the first invalid bytes.
pub fn decode(bytes: Vec<u8>) -> Result<String, u64> {
    match bytes.as_slice() {
        [0xff, 0xfe, ..] => decode_utf16(&bytes[BOM_LENGTH..], u16::from_le_bytes),
        [0xfe, 0xff, ..] => decode_utf16(&bytes[BOM_LENGTH..], u16::from_be_bytes),
        // Without a byte order mark, the first character shows the encoding. Manifests begin with
        // an ASCII character, and in UTF-16 one of its two bytes is zero.
        [1..=0x7f, 0, ..] => decode_utf16(&bytes, u16::from_le_bytes),
        [0, 1..=0x7f, ..] => decode_utf16(&bytes, u16::from_be_bytes),
        _ => decode_utf8(bytes),
    }
}

fn decode_utf8(bytes: Vec<u8>) -> Result<String, u64> {
    String::from_utf8(bytes).map_err(|error| {
        let valid_length = error.utf8_error().valid_up_to();
        last_line_number(&error.as_bytes()[..valid_length])
    })
}

fn decode_utf16(bytes: &[u8], read_unit: fn([u8; 2]) -> u16) -> Result<String, u64> {
    // A single byte at the end is reported like half of a surrogate pair.
    let units = bytes.chunks(2).map(|pair| pair.try_into().map_or(UNPAIRED_SURROGATE, read_unit));

    let mut text = String::with_capacity(bytes.len() / 2);
    for decoded in char::decode_utf16(units) {
        let Ok(character) = decoded else { return Err(last_line_number(text.as_bytes())) };
        text.push(character);
    }
    Ok(text)
}

fn last_line_number(text: &[u8]) -> u64 {
    text.iter().filter(|byte| **byte == b'\n').count() as u64 + 1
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
        #![proptest_config(redis_conformance_testing::seeded(1000))]

        /// Letters of one, two, three and four bytes, in equal parts.
        #[test]
        fn any_text_is_the_same_in_every_encoding(text in r"#([\x01-\x7f]|[\u{80}-\u{7ff}]|[\u{800}-\u{d7ff}]|[\u{e000}-\u{10ffff}]){0,40}") {
            prop_assert_eq!(decode(text.clone().into_bytes()), Ok(text.clone()));
            let marked = format!("\u{feff}{text}");
            for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                prop_assert_eq!(decode(utf16(&text, bytes)), Ok(text.clone()));
                prop_assert_eq!(decode(utf16(&marked, bytes)), Ok(text.clone()));
            }
        }
    }

    #[rstest]
    #[case::code_page(b"a: 1\nb: caf\xe9\n".to_vec())]
    #[case::half_a_unit([utf16("a: 1\nb", u16::to_le_bytes), vec![b':']].concat())]
    #[case::half_a_pair([utf16("a: 1\nb", u16::to_be_bytes), vec![0xd8, 0x3d]].concat())]
    fn what_is_no_text_is_placed_on_its_line(#[case] bytes: Vec<u8>) {
        assert_eq!(decode(bytes), Err(2));
    }
}
