//! The names of variables, and the references `$NAME` and `${NAME}` in a text that is no script.

use std::ops::Range;

/// Whether a text is a valid name for a variable.
pub fn is_name(text: &str) -> bool {
    !text.is_empty() && leading_name(text) == text
}

/// Returns the name with which a text begins, which is empty if there is none.
pub fn leading_name(text: &str) -> &str {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return "";
    }
    let end = text.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    &text[..end.unwrap_or(text.len())]
}

/// Splits `NAME=value` or `NAME+=value` at the `=`. Returns `None` for any other word.
pub(crate) fn split_assignment(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| is_name(name.strip_suffix('+').unwrap_or(name)))
}

/// A `$NAME`, a `${NAME}`, or the start of a form such as `${NAME:-default}`.
pub struct VariableReference<'t> {
    pub name: &'t str,
    /// The bytes of the whole reference. `None` if more than the name is in its braces.
    pub span: Option<Range<usize>>,
}

/// Returns the references to variables in a text. Quotes and backslashes have no meaning.
pub fn variable_references(text: &str) -> impl Iterator<Item = VariableReference<'_>> {
    text.match_indices('$').filter_map(|(start, _)| {
        let rest = &text[start + 1..];
        let braced = rest.strip_prefix('{');
        let name = leading_name(braced.unwrap_or(rest));
        let span = match braced {
            None => Some(start..start + "$".len() + name.len()),
            Some(inner) if inner[name.len()..].starts_with('}') => {
                Some(start..start + "${}".len() + name.len())
            }
            Some(_) => None,
        };
        (!name.is_empty()).then_some(VariableReference { name, span })
    })
}
