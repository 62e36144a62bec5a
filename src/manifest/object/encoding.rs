//! Turns the bytes of a file into text: UTF-8, or UTF-16 as PowerShell's `>` writes it.

/// The text, or the line (from 1) of the first bytes that are none.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<String, u64> {
    let (unit, mark): (fn([u8; 2]) -> u16, usize) = match bytes.as_slice() {
        [0xff, 0xfe, ..] => (u16::from_le_bytes, 2),
        [0xfe, 0xff, ..] => (u16::from_be_bytes, 2),
        // Without a mark: manifests begin with an ASCII character, which is half of zeros in
        // UTF-16.
        [1..=0x7f, 0, ..] => (u16::from_le_bytes, 0),
        [0, 1..=0x7f, ..] => (u16::from_be_bytes, 0),
        _ => {
            return String::from_utf8(bytes)
                .map_err(|error| last_line(&error.as_bytes()[..error.utf8_error().valid_up_to()]));
        }
    };
    // A last byte without its partner is as wrong as half of a pair of surrogates.
    let units = bytes[mark..].chunks(2).map(|pair| pair.try_into().map_or(0xd800, unit));
    let mut text = String::with_capacity(bytes.len() / 2);
    for letter in char::decode_utf16(units) {
        text.push(letter.map_err(|_| last_line(text.as_bytes()))?);
    }
    Ok(text)
}

fn last_line(text: &[u8]) -> u64 {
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
        #![proptest_config(crate::seeded(1000))]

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
