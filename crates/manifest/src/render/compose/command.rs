//! Splits a command into words as Docker Compose does. No shell is involved: `#` starts no comment.

use super::canonical::scalar;
use serde_json::Value;
use std::str::Chars;

/// The `command` or `entrypoint` of a service, split into words.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SplitCommand {
    pub(super) words: Vec<String>,
    /// The unquoted shell operator at which Compose stops reading.
    pub(super) cut_at: Option<char>,
}

impl SplitCommand {
    /// Parses a list of words or a string. `None` if a quote or a parenthesis is unmatched.
    pub(super) fn parse(field: &Value) -> Option<Self> {
        match field {
            Value::Array(items) => {
                Some(Self { words: items.iter().map(scalar).collect(), cut_at: None })
            }
            text => split(&scalar(text)),
        }
    }
}

fn split(text: &str) -> Option<SplitCommand> {
    let mut command = SplitCommand::default();
    // `None` between words. An empty word, as from `''`, still counts.
    let mut current_word: Option<String> = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            ' ' | '\t' | '\r' | '\n' => command.words.extend(current_word.take()),
            ';' | '&' | '|' | '<' | '>' => {
                // The number in `2>` belongs to the operator.
                let is_number =
                    current_word.as_ref().is_some_and(|word| word.parse::<u64>().is_ok());
                if character == '>' && is_number {
                    current_word = None;
                }
                command.cut_at = Some(character);
                break;
            }
            _ => extend_word(current_word.get_or_insert_default(), character, &mut characters)?,
        }
    }
    command.words.extend(current_word);
    Some(command)
}

/// Adds a character to a word. If it opens a quote or a substitution, this reads up to the end of
/// that. Returns `None` for a syntax error.
fn extend_word(word: &mut String, character: char, rest: &mut Chars<'_>) -> Option<()> {
    match character {
        '\\' => word.push(unescape(rest.next()?)),
        '\'' | '"' => word.push_str(&read_until(character, rest)?),
        '`' => word.extend(["`", &read_until('`', rest)?, "`"]),
        '(' if word.ends_with('$') => word.extend(["(", &read_until(')', rest)?, ")"]),
        '(' | ')' => return None,
        _ => word.push(character),
    }
    Some(())
}

/// Reads the text before the closing character `end`. Returns `None` if that character is missing.
fn read_until(end: char, rest: &mut Chars<'_>) -> Option<String> {
    let mut text = String::new();
    loop {
        match rest.next()? {
            character if character == end => return Some(text),
            // Escapes are resolved in double quotes, and kept as they are in substitutions.
            '\\' if end == '"' => text.push(unescape(rest.next()?)),
            '\\' if end != '\'' => text.extend(['\\', rest.next()?]),
            character => text.push(character),
        }
    }
}

/// Returns what a character stands for after a backslash.
fn unescape(character: char) -> char {
    match character {
        'n' => '\n',
        't' => '\t',
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(512))]

        #[test]
        fn quoted_words_come_back_unchanged(words in prop::collection::vec("[$()`\"'\\\\#>;2né \n]{0,6}", 0..4)) {
            split(&words.concat());
            let quoted: Vec<String> = words.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
            prop_assert_eq!(split(&quoted.join(" ")), Some(SplitCommand { words, cut_at: None }));
        }
    }
}
