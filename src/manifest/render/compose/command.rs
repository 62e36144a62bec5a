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
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ' ' | '\t' | '\r' | '\n' => command.words.extend(current_word.take()),
            ';' | '&' | '|' | '<' | '>' => {
                // The number in `2>` belongs to the operator.
                let is_number =
                    current_word.as_ref().is_some_and(|word| word.parse::<u64>().is_ok());
                if letter == '>' && is_number {
                    current_word = None;
                }
                command.cut_at = Some(letter);
                break;
            }
            _ => extend_word(current_word.get_or_insert_default(), letter, &mut letters)?,
        }
    }
    command.words.extend(current_word);
    Some(command)
}

/// Adds a letter to a word. If the letter opens a quote or a substitution, this reads up to its
/// end. `None` for a syntax error.
fn extend_word(word: &mut String, letter: char, rest: &mut Chars<'_>) -> Option<()> {
    match letter {
        '\\' => word.push(unescape(rest.next()?)),
        '\'' | '"' => word.push_str(&read_until(letter, rest)?),
        '`' => word.extend(["`", &read_until('`', rest)?, "`"]),
        '(' if word.ends_with('$') => word.extend(["(", &read_until(')', rest)?, ")"]),
        '(' | ')' => return None,
        _ => word.push(letter),
    }
    Some(())
}

/// Reads the text before the closing letter `end`. `None` if that letter is missing.
fn read_until(end: char, rest: &mut Chars<'_>) -> Option<String> {
    let mut text = String::new();
    loop {
        match rest.next()? {
            letter if letter == end => return Some(text),
            // Escapes are resolved in double quotes, and kept as they are in substitutions.
            '\\' if end == '"' => text.push(unescape(rest.next()?)),
            '\\' if end != '\'' => text.extend(['\\', rest.next()?]),
            letter => text.push(letter),
        }
    }
}

/// Returns the character that a letter stands for after a backslash.
fn unescape(letter: char) -> char {
    match letter {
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
        #![proptest_config(crate::seeded(512))]

        #[test]
        fn quoted_words_come_back_unchanged(words in prop::collection::vec("[$()`\"'\\\\#>;2né \n]{0,6}", 0..4)) {
            split(&words.concat());
            let quoted: Vec<String> = words.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
            prop_assert_eq!(split(&quoted.join(" ")), Some(SplitCommand { words, cut_at: None }));
        }
    }
}
