//! Marks the parts of a text that only the running container knows.

/// What stands for the dollar sign of something that only the running container knows; its text
/// goes on to [`CLOSE`].
pub(super) const OPEN: char = '\u{1}';
/// Where the text of something unknown ends.
pub(super) const CLOSE: char = '\u{2}';

/// The text that stands for something unknown.
pub(super) fn unknown(what: &str) -> String {
    format!("{OPEN}{}{CLOSE}", what.replace([OPEN, CLOSE], ""))
}

/// Whether a part of a text is known to the running container only.
pub(super) fn is_open(text: &str) -> bool {
    text.contains(OPEN)
}

/// A text as a person would write it.
pub(super) fn shown(text: &str) -> String {
    text.replace(OPEN, "$").replace(CLOSE, "")
}
