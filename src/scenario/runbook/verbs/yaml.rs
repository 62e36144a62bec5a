//! Writes JSON values as YAML blocks, for `-o yaml` and `describe`.

use serde_json::Value;

/// The YAML of a value, with a line's end behind it.
pub(super) fn written(value: &Value) -> String {
    below(value, 0)[1..].to_owned()
}

/// What stands behind a key or a dash: the value in the same line, or its block in those below.
fn below(value: &Value, depth: usize) -> String {
    let indent = " ".repeat(depth);
    match value {
        Value::Object(map) if !map.is_empty() => {
            // Lists stand as deep as their key, as `kubectl` writes them.
            let deeper = |value: &Value| if value.is_array() { depth } else { depth + 2 };
            let fields = map.iter().map(|(key, value)| format!("{indent}{}:{}", quoted(key), below(value, deeper(value))));
            format!("\n{}", fields.collect::<String>())
        }
        Value::Array(items) if !items.is_empty() => {
            let items = items.iter().map(|item| match (item, below(item, depth + 2)) {
                (Value::Object(_), fields) => format!("{indent}- {}", fields.trim_start()),
                (_, other) => format!("{indent}-{other}"),
            });
            format!("\n{}", items.collect::<String>())
        }
        Value::String(plain) => format!(" {}\n", quoted(plain)),
        other => format!(" {other}\n"),
    }
}

/// A text that YAML reads as text: bare where it cannot be anything else, in double quotes otherwise.
fn quoted(text: &str) -> String {
    let bare = text.starts_with(|letter: char| letter.is_ascii_alphabetic() || letter == '/')
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_./".contains(letter))
        && !["true", "false", "null", "yes", "no", "on", "off", "y", "n"].contains(&text.to_lowercase().as_str());
    if bare { text.to_owned() } else { Value::from(text).to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn nested_values_become_blocks() {
        let value = json!({ "kind": "Pod", "on": "no", "empty": {}, "none": null, "items": [{ "a": 1, "b": ["x", "1"] }, "y z", []], "deep": { "er": true } });
        let expected = "kind: Pod\n\"on\": \"no\"\nempty: {}\nnone: null\nitems:\n- a: 1\n  b:\n  - x\n  - \"1\"\n- \"y z\"\n- []\ndeep:\n  er: true\n";
        assert_eq!(written(&value), expected);
    }
}
