//! Makes the characters visible that a message would hide, so that two values that differ look
//! different.

use regex::{Captures, Regex};
use std::sync::LazyLock;

/// Matches the tabs that indent a line, or else one character that cannot be seen. An accent that
/// is written apart from its letter counts, because the two look like one letter.
static INVISIBLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?m)(^\t+)|[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u{300}-\u{36f}--[ \n]]")
        .expect("a constant expression")
});

/// Writes control characters, unusual spaces and characters without width as escapes, such as `\r`
/// and `\u{a0}`. Line feeds and indentation stay. A second call changes nothing.
///
/// Redact first: an escaped secret is not recognized.
pub fn show(text: &str) -> String {
    let escape = |found: &Captures<'_>| match found.get(1) {
        Some(indentation) => indentation.as_str().to_owned(),
        None => found[0].escape_default().to_string(),
    };
    INVISIBLE.replace_all(text, escape).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("one\r", r"one\r")]
    #[case("a\tb\0\u{1b}\u{7f}\u{85}", r"a\tb\u{0}\u{1b}\u{7f}\u{85}")]
    #[case("a\u{a0}b\u{202f}c\u{3000}", r"a\u{a0}b\u{202f}c\u{3000}")]
    #[case("\u{feff}a\u{200b}\u{200d}\u{ad}\u{202e}", r"\u{feff}a\u{200b}\u{200d}\u{ad}\u{202e}")]
    #[case("e\u{301}\u{fe0f}", r"e\u{301}\u{fe0f}")]
    #[case("\"it's\" C:\\é 世界 नमस्ते 🐍\n\tb", "\"it's\" C:\\é 世界 नमस्ते 🐍\n\tb")]
    fn only_what_cannot_be_seen_is_escaped(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(show(text), expected);
        assert_eq!(show(expected), expected);
    }
}
