//! Reads fields of Kubernetes objects for the output of the built-in `kubectl`, with the
//! placeholders that the real one shows for missing values. It builds on `manifest::json`.

use redis_conformance_manifest::json;
pub(super) use redis_conformance_manifest::json::{holds, list, text, texts};
use serde_json::Value;
use std::collections::BTreeMap;

/// Returns the number at a JSON pointer, or 0 if there is none.
pub(super) fn number(object: &Value, pointer: &str) -> i64 {
    json::number(object, pointer).unwrap_or_default()
}

/// Returns `metadata.name`.
pub(super) fn name(object: &Value) -> &str {
    text(object, "/metadata/name")
}

/// Returns `metadata.namespace`.
pub(super) fn namespace(object: &Value) -> &str {
    text(object, "/metadata/namespace")
}

/// Returns the text, or `<none>` if it is empty.
pub(super) fn or_none(text: &str) -> &str {
    if text.is_empty() { "<none>" } else { text }
}

/// Formats a map like `a=1,b=2`, or as `<none>` if it is empty.
pub(super) fn format_pairs(map: &BTreeMap<String, String>, separator: &str) -> String {
    if map.is_empty() {
        return String::from("<none>");
    }
    let entries: Vec<_> = map.iter().map(|(key, value)| format!("{key}={value}")).collect();
    entries.join(separator)
}
