//! Handles quoted YAML values whose continuation lines are indented less than YAML demands.
//!
//! The parser of kubectl and Compose accepts such values, and ours does not. So they are replaced
//! with spaces in the text and parsed separately.

use granit_parser::{ErrorKind, Event, Marker, Parser, ScanError, Scanner, StrInput};
use std::collections::BTreeMap;

/// A text in which the under-indented quoted values are replaced with spaces. Every other byte
/// keeps its offset and its line.
pub(in crate::object) struct BlankedText {
    pub(in crate::object) text: String,
    /// The values that were taken out, by the offset of their opening quote.
    pub(super) values: BTreeMap<usize, String>,
}

/// A quoted value that our parser refuses because of its indentation.
struct UnderIndentedValue {
    opening_quote: usize,
    closing_quote: usize,
    value: String,
}

impl BlankedText {
    /// Returns `None` if the text has no under-indented value before its first other error.
    pub(in crate::object) fn new(text: &str) -> Option<Self> {
        let mut blanked = String::with_capacity(text.len());
        let mut values = BTreeMap::new();
        let mut rest = text;

        // The scanner starts again after each value, which keeps the time linear. It takes its
        // indentation from the next line.
        while let Some(quoted) = first_under_indented_value(rest) {
            let UnderIndentedValue { opening_quote, closing_quote, value } = quoted;
            values.insert(blanked.len() + opening_quote, value);

            blanked.push_str(&rest[..=opening_quote]);
            for byte in rest[opening_quote + 1..closing_quote].bytes() {
                blanked.push(if b"\r\n".contains(&byte) { char::from(byte) } else { ' ' });
            }
            blanked.push_str(&rest[closing_quote..=closing_quote]);
            rest = &rest[closing_quote + 1..];
        }

        if values.is_empty() {
            return None;
        }
        blanked.push_str(rest);
        Some(Self { text: blanked, values })
    }
}

/// If the error is about the indentation of a quoted value, returns the position of its opening
/// quote.
pub(super) fn opening_quote_for_error(text: &str, error: &ScanError) -> Option<Marker> {
    if !matches!(error.kind(), ErrorKind::InvalidQuotedScalarIndent) {
        return None;
    }

    // The scanner reports the opening quote if the text ends inside the value.
    let before_error = text.get(..error.marker().byte_offset()?)?;
    let truncated = before_error.trim_end_matches([' ', '\t', '\r', '\n', '\\']);
    let unclosed = first_error(truncated)?;
    matches!(unclosed.kind(), ErrorKind::UnclosedQuotedScalar).then(|| *unclosed.marker())
}

fn first_error(text: &str) -> Option<ScanError> {
    // With comments enabled, each new scanner would first search the whole text for one.
    let mut options = granit_parser::Options::default();
    options.set_emit_comments(false);
    Scanner::with_options(StrInput::new(text), options).find_map(Result::err)
}

/// Returns the value that causes the text's first error, if its indentation is the cause and only a
/// comment follows it on its last line.
fn first_under_indented_value(text: &str) -> Option<UnderIndentedValue> {
    let error = first_error(text)?;
    let opening_quote = opening_quote_for_error(text, &error)?.byte_offset()?;
    let closing_quote = find_closing_quote(text.as_bytes(), opening_quote)?;
    if !is_at_line_end(&text[closing_quote + 1..]) {
        return None;
    }

    // As a document of its own, the value needs no indentation.
    let value = first_scalar(&text[opening_quote..=closing_quote])?;
    Some(UnderIndentedValue { opening_quote, closing_quote, value })
}

/// Whether the first line of `rest` holds only blanks, or blanks and then a comment.
fn is_at_line_end(rest: &str) -> bool {
    let after_blanks = rest.trim_start_matches([' ', '\t']);
    let is_comment = after_blanks.starts_with('#') && !rest.starts_with('#');
    after_blanks.is_empty() || after_blanks.starts_with(['\r', '\n']) || is_comment
}

fn first_scalar(yaml: &str) -> Option<String> {
    for next in Parser::new_from_str(yaml) {
        let (event, _) = next.ok()?;
        if let Event::Scalar(value, ..) = event {
            return Some(value.into_owned());
        }
    }
    None
}

fn find_closing_quote(text: &[u8], opening_quote: usize) -> Option<usize> {
    let quote = *text.get(opening_quote)?;
    let mut offset = opening_quote + 1;
    loop {
        let byte = *text.get(offset)?;
        let is_escape =
            if quote == b'"' { byte == b'\\' } else { text[offset..].starts_with(b"''") };
        if byte == quote && !is_escape {
            return Some(offset);
        }
        offset += if is_escape { 2 } else { 1 };
    }
}
