//! Turns any text into a valid name for a file, folder or namespace.

/// Returns the ASCII letters and digits of `text`, with one hyphen for each run of other
/// characters. The result has at most `max_bytes` bytes.
#[must_use]
pub fn slug(text: &str, max_bytes: usize) -> String {
    let mut slug = String::new();
    for letter in text.chars() {
        match letter {
            letter if letter.is_ascii_alphanumeric() => slug.push(letter),
            _ if slug.ends_with('-') || slug.is_empty() => {}
            _ => slug.push('-'),
        }
        if slug.len() >= max_bytes {
            break;
        }
    }
    slug.trim_end_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("MCP-P5", "MCP-P5")]
    #[case("../the Redis pod is <killed> — während", "the-Redis-pod-is-killed-w-hrend")]
    #[case(
        "the pod of a very long name, with more words to follow",
        "the-pod-of-a-very-long-name-with"
    )]
    #[case("…", "")]
    fn names_are_harmless(#[case] text: &str, #[case] name: &str) {
        assert_eq!(slug(text, 32), name);
    }
}
