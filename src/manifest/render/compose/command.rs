//! Splits a command into words as Docker Compose does. No shell is involved: `#` starts no comment.

use super::canonical::scalar;
use serde_json::Value;
use std::str::Chars;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Command {
    pub(super) words: Vec<String>,
    /// The unquoted shell operator at which Compose stops reading.
    pub(super) cut_at: Option<char>,
}

impl Command {
    /// `None` if a quote or a parenthesis has no partner.
    pub(super) fn of(field: &Value) -> Option<Self> {
        match field {
            Value::Array(items) => {
                Some(Self { words: items.iter().map(scalar).collect(), cut_at: None })
            }
            text => split(&scalar(text)),
        }
    }
}

fn split(text: &str) -> Option<Command> {
    let (mut command, mut word, mut letters) = (Command::default(), None::<String>, text.chars());
    while let Some(letter) = letters.next() {
        match letter {
            ' ' | '\t' | '\r' | '\n' => command.words.extend(word.take()),
            ';' | '&' | '|' | '<' | '>' => {
                // The number in `2>` belongs to the operator.
                word.take_if(|word| letter == '>' && word.parse::<u64>().is_ok());
                command.cut_at = Some(letter);
                break;
            }
            _ => extend(word.get_or_insert_default(), letter, &mut letters)?,
        }
    }
    command.words.extend(word);
    Some(command)
}

/// Adds a letter to a word, or all that the letter encloses.
fn extend(word: &mut String, letter: char, rest: &mut Chars<'_>) -> Option<()> {
    match letter {
        '\\' => word.push(unescaped(rest.next()?)),
        '\'' | '"' => word.push_str(&until(letter, rest)?),
        '`' => word.extend(["`", &until('`', rest)?, "`"]),
        '(' if word.ends_with('$') => word.extend(["(", &until(')', rest)?, ")"]),
        '(' | ')' => return None,
        _ => word.push(letter),
    }
    Some(())
}

fn until(end: char, rest: &mut Chars<'_>) -> Option<String> {
    let mut text = String::new();
    loop {
        match rest.next()? {
            letter if letter == end => return Some(text),
            '\\' if end == '"' => text.push(unescaped(rest.next()?)),
            '\\' if end != '\'' => text.extend(['\\', rest.next()?]),
            letter => text.push(letter),
        }
    }
}

fn unescaped(letter: char) -> char {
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
            prop_assert_eq!(split(&quoted.join(" ")), Some(Command { words, cut_at: None }));
        }
    }
}
