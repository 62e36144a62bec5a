//! Marks the unresolved parts of a text: those that only the running container knows, such as the
//! value of `$HOSTNAME`.
//!
//! An unresolved part is enclosed in two control characters, so that it stays recognizable while
//! scripts and config files are read.

/// Begins an unresolved part. [`without_marks`] turns it into a dollar sign.
pub const UNRESOLVED_START: char = '\u{1}';
/// Ends an unresolved part.
pub const UNRESOLVED_END: char = '\u{2}';

/// Marks an expression, such as the name of a variable, as unresolved.
pub fn mark_unresolved(expression: &str) -> String {
    format!(
        "{UNRESOLVED_START}{}{UNRESOLVED_END}",
        expression.replace([UNRESOLVED_START, UNRESOLVED_END], "")
    )
}

/// Whether the text has an unresolved part.
pub fn has_unresolved_part(text: &str) -> bool {
    text.contains(UNRESOLVED_START)
}

/// Returns the text without marks, with each unresolved part written as `$NAME`.
pub fn without_marks(text: &str) -> String {
    text.replace(UNRESOLVED_START, "$").replace(UNRESOLVED_END, "")
}
