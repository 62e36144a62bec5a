//! Splits a line into the arguments of a Redis command, as `redis-cli` does at its prompt.

/// The error says what is wrong with the quotes.
pub(super) fn split(line: &str) -> Result<Vec<Vec<u8>>, &'static str> {
    let mut words = Vec::new();
    let mut rest = line.as_bytes().trim_ascii_start();
    while !rest.is_empty() {
        let end = rest
            .iter()
            .position(|byte| byte.is_ascii_whitespace() || b"\"'".contains(byte))
            .unwrap_or(rest.len());
        let mut word = rest[..end].to_vec();
        rest = &rest[end..];
        if let [quote @ (b'"' | b'\''), inside @ ..] = rest {
            rest = quoted(*quote, inside, &mut word)?;
        }
        words.push(word);
        rest = rest.trim_ascii_start();
    }
    Ok(words)
}

/// Reads up to the closing quote, and returns what follows it.
fn quoted<'l>(quote: u8, mut rest: &'l [u8], word: &mut Vec<u8>) -> Result<&'l [u8], &'static str> {
    loop {
        let (byte, taken) = match rest {
            [] => return Err("close its quotes"),
            [first, next, ..] if *first == quote && !next.is_ascii_whitespace() => {
                return Err("a closing quote must end its argument; put an argument with quotes, \
                            such as JSON, in single quotes");
            }
            [first, after @ ..] if *first == quote => return Ok(after),
            [b'\\', letter, after @ ..] if quote == b'"' => escaped(*letter, after),
            [b'\\', b'\'', ..] => (b'\'', 2),
            [first, ..] => (*first, 1),
        };
        word.push(byte);
        rest = &rest[taken..];
    }
}

/// The byte that an escape stands for, and the length of the escape.
fn escaped(letter: u8, after: &[u8]) -> (u8, usize) {
    let digits = after.get(..2).filter(|digits| digits.iter().all(u8::is_ascii_hexdigit));
    match (
        letter,
        digits.and_then(|digits| u8::from_str_radix(&String::from_utf8_lossy(digits), 16).ok()),
    ) {
        (b'x', Some(byte)) => (byte, 4),
        (b'n', _) => (b'\n', 2),
        (b'r', _) => (b'\r', 2),
        (b't', _) => (b'\t', 2),
        (b'b', _) => (8, 2),
        (b'a', _) => (7, 2),
        _ => (letter, 2),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn any_bytes_can_be_written_in_double_quotes(words in vec(vec(any::<u8>(), 0..6), 0..4)) {
            let quoted: Vec<String> = words.iter().map(|word| format!("\"{}\"", word.escape_ascii())).collect();
            prop_assert_eq!(split(&quoted.join(" ")), Ok(words));
        }

        #[test]
        fn only_spaces_are_special_outside_quotes(line in r"[a#$\\;é ]{0,12}") {
            prop_assert_eq!(split(&line), Ok(line.split_whitespace().map(Vec::from).collect()));
        }
    }
}
