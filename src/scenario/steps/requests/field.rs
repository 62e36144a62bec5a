//! Finds a field in an answer: by JSON pointer, or by name in the formats that Redis and its exporters use.

use serde_json::Value;

/// Every value of the field. A metric has one for each series, and a list of entries one for each entry.
pub(super) fn field(json: Option<&Value>, text: &str, name: &str) -> Vec<Value> {
    if name.is_empty() || name.starts_with('/') {
        return Vec::from_iter(json.and_then(|json| json.pointer(name)).cloned());
    }
    match json {
        Some(json @ (Value::Object(_) | Value::Array(_))) => in_structure(json, name),
        _ => text.lines().flat_map(|line| in_line(line.trim(), name)).map(Value::from).collect(),
    }
}

/// A key of an object, or a name in a list of names and values, as `HGETALL` and `SENTINEL MASTERS` give them.
fn in_structure(json: &Value, name: &str) -> Vec<Value> {
    match json {
        Value::Object(object) => Vec::from_iter(object.get(name).cloned()),
        Value::Array(items) if items.first().is_some_and(Value::is_string) => {
            items.chunks_exact(2).filter(|pair| pair[0] == name).map(|pair| pair[1].clone()).collect()
        }
        Value::Array(entries) => entries.iter().flat_map(|entry| in_structure(entry, name)).collect(),
        _ => Vec::new(),
    }
}

/// `role:master`, `db0:keys=3,expires=1` as `db0.keys`, `redis_up{job="a"} 1`, `maxmemory 1gb`, or `id=3 name=web`.
fn in_line<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    let assigned = |text: &'l str, name: &str| text.split([',', ' ']).find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
    if line.starts_with('#') {
        return None;
    }
    let (metric, wanted) = name.strip_suffix('}').and_then(|name| name.split_once('{')).unwrap_or((name, ""));
    let labelled = || {
        let (labels, rest) = line.strip_prefix(metric)?.strip_prefix('{')?.rsplit_once('}')?;
        let has = |label: &str| label.is_empty() || labels.split(',').any(|own| own.trim() == label);
        rest.split_whitespace().next().filter(|_| wanted.split(',').map(str::trim).all(has))
    };
    let nested = || name.split_once('.').and_then(|(outer, inner)| assigned(line.strip_prefix(outer)?.strip_prefix(':')?, inner));
    let plain = line.strip_prefix(name).and_then(|rest| rest.strip_prefix([':', ' ', '\t'])).map(str::trim);
    plain.or_else(labelled).or_else(nested).or_else(|| assigned(line, name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rstest::rstest;
    use serde_json::json;

    const TEXT: &str = "# role of it\r\nrole:master\r\nrole_of:x\r\ndb0:keys=3,expires=1\r\nup{db=\"0\",job=\"a\"} 1 170\nup{db=\"1\",job=\"a\"} 0\nid=7 name=web";

    #[rstest]
    #[case("role", json!(["master"]))]
    #[case("db0.expires", json!(["1"]))]
    #[case("up", json!(["1", "0"]))]
    #[case("up{db=\"1\"}", json!(["0"]))]
    #[case("name", json!(["web"]))]
    #[case("rol", json!([]))]
    #[case("/role", json!([]))]
    fn a_name_is_found_in_text(#[case] name: &str, #[case] expected: Value) {
        assert_eq!(Value::from(field(None, TEXT, name)), expected);
    }

    #[rstest]
    #[case(json!(["name", "quorum", "quorum", "2"]), "quorum", json!(["2"]))]
    #[case(json!([["quorum", "2"], ["quorum", "3"]]), "quorum", json!(["2", "3"]))]
    #[case(json!({"a": {"b": [1]}}), "/a/b/0", json!([1]))]
    #[case(json!({"a": {"b": 1}}), "b", json!([]))]
    fn a_name_is_found_in_a_structure(#[case] json: Value, #[case] name: &str, #[case] expected: Value) {
        assert_eq!(Value::from(field(Some(&json), "", name)), expected);
    }

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn each_field_of_info_has_its_own_value(fields in prop::collection::btree_map("[ab_]{1,4}", "[a-c0-9.]{0,5}", 1..8)) {
            let info: Vec<String> = fields.iter().map(|(name, value)| format!("{name}:{value}")).collect();
            for (name, value) in &fields {
                prop_assert_eq!(field(None, &info.join("\r\n"), name), [json!(value)]);
            }
        }
    }
}
