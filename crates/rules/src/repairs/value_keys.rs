//! Reads the keys in the JSON pointer of a Helm value, which show what the value is for.

use serde_json::Value;
use std::collections::BTreeMap;

/// The values of a chart by their pointers.
pub(super) type ValuesByPointer<'v> = BTreeMap<&'v str, &'v Value>;

/// Whether the text, in lower case, contains one of the words.
pub(super) fn contains_any(text: &str, words: &[&str]) -> bool {
    let text = text.to_lowercase();
    words.iter().any(|word| text.contains(word))
}

/// Returns the last key of a pointer, with the `/` before it.
pub(super) fn last_key(pointer: &str) -> &str {
    last_keys(pointer, 1)
}

/// Returns the last `count` keys of a pointer, each with the `/` before it. Guesses ignore the
/// earlier keys: the first may be the name of a subchart, such as `authentik`, which says nothing
/// about the value.
pub(super) fn last_keys(pointer: &str, count: usize) -> &str {
    pointer.rmatch_indices('/').nth(count - 1).map_or(pointer, |(start, _)| &pointer[start..])
}

/// Whether these keys end in the name of a setting, as `maxmemoryPolicy` is `maxmemory-policy`.
pub(super) fn is_named_after(keys: &str, setting: &str) -> bool {
    normalize(keys).ends_with(&normalize(setting.trim_start_matches("sentinel ")))
}

/// Returns the letters and digits of a name in lower case.
pub(super) fn normalize(name: &str) -> String {
    name.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "")
}
