//! Splits a line into words as Redis does in its config file, and `redis-cli` at its prompt.

use crate::unresolved::{UNRESOLVED_END, UNRESOLVED_START};

const BELL: u8 = 7;
const BACKSPACE: u8 = 8;
/// The letters that end or quote a word, each with a control character that hides it.
const STAND_INS: [(char, char); 4] =
    [(' ', '\u{1c}'), ('\t', '\u{1d}'), ('"', '\u{1e}'), ('\'', '\u{1f}')];

/// Returns the words of a line of a config or ACL file, and none for a comment. Quotes that Redis
/// would refuse count as letters.
pub fn config_words(line: &str) -> Vec<String> {
    if line.trim_start().starts_with('#') {
        return Vec::new();
    }

    // An unresolved part stays in one word, even if it has spaces or quotes.
    let mut protected = String::new();
    let mut is_unresolved = false;
    for letter in line.chars() {
        is_unresolved = letter == UNRESOLVED_START || (is_unresolved && letter != UNRESOLVED_END);
        let stand_in = STAND_INS.iter().find(|(special, _)| is_unresolved && *special == letter);
        protected.push(stand_in.map_or(letter, |(_, stand_in)| *stand_in));
    }

    let restore = |letter| STAND_INS.iter().find(|it| it.1 == letter).map_or(letter, |it| it.0);
    let words = redis_words(&protected)
        .unwrap_or_else(|_| protected.split_whitespace().map(Vec::from).collect());
    words.iter().map(|word| String::from_utf8_lossy(word).chars().map(restore).collect()).collect()
}

/// Returns the arguments in the line. The error says what is wrong with the quotes.
pub fn redis_words(line: &str) -> Result<Vec<Vec<u8>>, &'static str> {
    let mut words = Vec::new();
    let mut rest = line.as_bytes().trim_ascii_start();

    while !rest.is_empty() {
        // A word is unquoted text, then quoted text. Either may be missing.
        let unquoted_end = rest
            .iter()
            .position(|byte| byte.is_ascii_whitespace() || b"\"'".contains(byte))
            .unwrap_or(rest.len());
        let mut word = rest[..unquoted_end].to_vec();
        rest = &rest[unquoted_end..];
        if let [quote @ (b'"' | b'\''), inside @ ..] = rest {
            rest = read_quoted(*quote, inside, &mut word)?;
        }

        words.push(word);
        rest = rest.trim_ascii_start();
    }
    Ok(words)
}

/// Appends the text up to the closing quote to `word`, and returns the text after that quote.
fn read_quoted<'l>(
    quote: u8,
    mut rest: &'l [u8],
    word: &mut Vec<u8>,
) -> Result<&'l [u8], &'static str> {
    loop {
        // The next byte of the word, and how many bytes of the input stand for it.
        let (byte, length) = match rest {
            [] => return Err("close its quotes"),
            [first, next, ..] if *first == quote && !next.is_ascii_whitespace() => {
                return Err("a closing quote must end its argument; put an argument with quotes, \
                            such as JSON, in single quotes");
            }
            [first, after @ ..] if *first == quote => return Ok(after),
            [b'\\', letter, after @ ..] if quote == b'"' => decode_escape(*letter, after),
            // The only escape within single quotes.
            [b'\\', b'\'', ..] => (b'\'', 2),
            [first, ..] => (*first, 1),
        };
        word.push(byte);
        rest = &rest[length..];
    }
}

/// Returns the byte that an escape stands for, and the length of the escape with its backslash.
fn decode_escape(letter: u8, after: &[u8]) -> (u8, usize) {
    if letter == b'x'
        && let Some(byte) = leading_hex_byte(after)
    {
        // The escape has the form `\xFF`.
        return (byte, 4);
    }

    let byte = match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => BACKSPACE,
        b'a' => BELL,
        _ => letter,
    };
    (byte, 2)
}

/// Parses the first two bytes as hexadecimal digits.
fn leading_hex_byte(text: &[u8]) -> Option<u8> {
    let digits = text.get(..2)?;
    if !digits.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    u8::from_str_radix(&String::from_utf8_lossy(digits), 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    #[rstest::rstest]
    #[case(r"requirepass 'a\b c'", &["requirepass", r"a\b c"])]
    #[case("dir \u{1}(cat \"a b\")\u{2}/x y", &["dir", "\u{1}(cat \"a b\")\u{2}/x", "y"])]
    #[case(r#"user a >b"c on"#, &["user", "a", r#">b"c"#, "on"])]
    #[case("  # it's", &[])]
    fn a_line_of_a_config_file_has_words(#[case] line: &str, #[case] expected: &[&str]) {
        assert_eq!(config_words(line), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn any_bytes_can_be_written_in_double_quotes(words in vec(vec(any::<u8>(), 0..6), 0..4)) {
            let quoted: Vec<String> = words.iter().map(|word| format!("\"{}\"", word.escape_ascii())).collect();
            prop_assert_eq!(redis_words(&quoted.join(" ")), Ok(words));
        }

        #[test]
        fn only_spaces_are_special_outside_quotes(line in r"[a#$\\;é ]{0,12}") {
            prop_assert_eq!(redis_words(&line), Ok(line.split_whitespace().map(Vec::from).collect()));
        }
    }
}
