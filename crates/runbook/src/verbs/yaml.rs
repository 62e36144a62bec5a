//! Writes JSON values as YAML blocks, for `-o yaml` and `describe`.

use serde_json::Value;

/// Returns the value as YAML that ends with a newline.
pub(super) fn to_yaml(value: &Value) -> String {
    // Keep each string on one line, so that `grep` and the redaction of secrets find all of it.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    serde_saphyr::to_string_with_options(value, options).expect("YAML can express any JSON value")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn nested_values_become_blocks() {
        let value = json!({ "kind": "Pod", "on": "no", "empty": {}, "none": null, "items": [{ "a": 1, "b": ["x", "1"] }, "y z", []], "deep": { "er": true } });
        let expected = "kind: Pod\n\"on\": \"no\"\nempty: {}\nnone: null\nitems:\n- a: 1\n  b:\n  \
                        - x\n  - \"1\"\n- y z\n- []\ndeep:\n  er: true\n";
        assert_eq!(to_yaml(&value), expected);
    }
}
