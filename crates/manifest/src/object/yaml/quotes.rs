//! Finds the quote that a YAML text leaves open.
//!
//! A quoted value may span any number of lines, so the parser notices a missing quote only at
//! the next quote, at the next document or at the end of the text.

use granit_parser::{ErrorKind, Marker, ScanError, Scanner, StrInput};

/// If a missing closing quote may have caused the error, returns the position of the opening quote.
pub(super) fn opening_quote_for_error(text: &str, error: &ScanError) -> Option<Marker> {
    match error.kind() {
        ErrorKind::UnclosedQuotedScalar | ErrorKind::DocumentIndicatorInQuotedScalar => {
            Some(*error.marker())
        }
        ErrorKind::InvalidTrailingSingleQuotedScalar
        | ErrorKind::InvalidTrailingDoubleQuotedScalar => {
            open_quote_at_line_start(text, error.marker().byte_offset()?)
        }
        _ => None,
    }
}

/// Returns the opening quote of the value in which the line at `offset` begins, if there is one.
fn open_quote_at_line_start(text: &str, offset: usize) -> Option<Marker> {
    let earlier_lines = &text[..=text.get(..offset)?.rfind('\n')?];

    // The scanner reports the opening quote if the text ends inside the value.
    let error = Scanner::new(StrInput::new(earlier_lines)).find_map(Result::err)?;
    matches!(error.kind(), ErrorKind::UnclosedQuotedScalar).then(|| *error.marker())
}
