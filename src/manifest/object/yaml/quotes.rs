//! Quoted values whose later lines are indented less than YAML demands. The parser of kubectl and
//! Compose accepts them, and ours does not.

use granit_parser::{ErrorKind, Event, Marker, Parser, ScanError, Scanner, StrInput};
use std::collections::BTreeMap;

/// A text in which such values are blank. Every other byte keeps its offset and its line.
pub(in crate::manifest::object) struct Blanked {
    pub(in crate::manifest::object) text: String,
    /// The values, by the offset of their opening quote.
    pub(super) values: BTreeMap<usize, String>,
}

impl Blanked {
    /// `None` if there is no such value before the first error of another kind.
    pub(in crate::manifest::object) fn of(text: &str) -> Option<Self> {
        let mut blanked = Self { text: String::with_capacity(text.len()), values: BTreeMap::new() };
        let mut rest = text;
        // The scanner starts again behind each value, which keeps the time linear. The next line
        // sets its indentation.
        while let Some((start, end, value)) = first_value(rest) {
            blanked.values.insert(blanked.text.len() + start, value);
            blanked.text.push_str(&rest[..=start]);
            blanked.text.extend(
                rest[start + 1..end]
                    .bytes()
                    .map(|byte| if b"\r\n".contains(&byte) { char::from(byte) } else { ' ' }),
            );
            blanked.text.push_str(&rest[end..=end]);
            rest = &rest[end + 1..];
        }
        blanked.text.push_str(rest);
        (!blanked.values.is_empty()).then_some(blanked)
    }
}

/// The opening quote of the value whose indentation the error is about.
pub(super) fn opening(text: &str, error: &ScanError) -> Option<Marker> {
    if !matches!(error.kind(), ErrorKind::InvalidQuotedScalarIndent) {
        return None;
    }
    // The scanner names that quote if the text ends inside the value.
    let before =
        text.get(..error.marker().byte_offset()?)?.trim_end_matches([' ', '\t', '\r', '\n', '\\']);
    first_error(before)
        .filter(|error| matches!(error.kind(), ErrorKind::UnclosedQuotedScalar))
        .map(|error| *error.marker())
}

fn first_error(text: &str) -> Option<ScanError> {
    // With comments, each new scanner would first search the whole text for one.
    let mut options = granit_parser::Options::default();
    options.set_emit_comments(false);
    Scanner::with_options(StrInput::new(text), options).find_map(Result::err)
}

/// The offsets of both quotes of the first such value, and the value.
fn first_value(text: &str) -> Option<(usize, usize, String)> {
    let start = opening(text, &first_error(text)?)?.byte_offset()?;
    let end = closing(text.as_bytes(), start)?;
    let behind = text[end + 1..].trim_start_matches([' ', '\t']);
    let is_comment = behind.starts_with('#') && !text[end + 1..].starts_with('#');
    if !(behind.is_empty() || behind.starts_with(['\r', '\n']) || is_comment) {
        return None;
    }
    // As a document of its own, it needs no indentation.
    let value =
        Parser::new_from_str(&text[start..=end]).map_while(Result::ok).find_map(|(event, _)| {
            match event {
                Event::Scalar(value, ..) => Some(value.into_owned()),
                _ => None,
            }
        })?;
    Some((start, end, value))
}

fn closing(text: &[u8], start: usize) -> Option<usize> {
    let quote = *text.get(start)?;
    let mut at = start + 1;
    loop {
        let byte = *text.get(at)?;
        let is_escape = if quote == b'"' { byte == b'\\' } else { text[at..].starts_with(b"''") };
        if byte == quote && !is_escape {
            return Some(at);
        }
        at += 1 + usize::from(is_escape);
    }
}
