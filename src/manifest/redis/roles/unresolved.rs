//! Marks the unresolved parts of a text: those that only the running container knows, such as the
//! value of `$HOSTNAME`.
//!
//! An unresolved part is enclosed in two control characters, so that it stays recognizable while
//! scripts and config files are read.

/// Begins an unresolved part. [`without_marks`] turns it into a dollar sign.
pub(super) const OPEN: char = '\u{1}';
/// Ends an unresolved part.
pub(super) const CLOSE: char = '\u{2}';

/// Marks an expression, such as the name of a variable, as unresolved.
pub(super) fn mark_unresolved(expression: &str) -> String {
    format!("{OPEN}{}{CLOSE}", expression.replace([OPEN, CLOSE], ""))
}

/// Whether the text has an unresolved part.
pub(super) fn has_unresolved_part(text: &str) -> bool {
    text.contains(OPEN)
}

/// Returns the text without marks, with each unresolved part written as `$NAME`.
pub(super) fn without_marks(text: &str) -> String {
    text.replace(OPEN, "$").replace(CLOSE, "")
}
