//! JSON pointers (RFC 6901) over `serde_json::Value`; it knows no Kubernetes.

use serde_json::Value;

/// Comparing so many keys is faster than hashing one.
pub(in crate::manifest) const FEW_KEYS: usize = 16;

/// A key as it stands in a pointer.
#[must_use]
pub fn escape(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

/// The opposite of [`escape`].
#[must_use]
pub fn unescape(token: &str) -> String {
    token.replace("~1", "/").replace("~0", "~")
}

/// A pointer one step further down.
#[must_use]
pub fn join(pointer: &str, key: &str) -> String {
    let mut joined = String::with_capacity(pointer.len() + 1 + key.len()) + pointer;
    push(&mut joined, key);
    joined
}

pub(in crate::manifest) fn push(pointer: &mut String, key: &str) {
    pointer.push('/');
    if plain_length(key) == key.len() {
        pointer.push_str(key);
    } else {
        pointer.push_str(&escape(key));
    }
}

/// The pointer to an item of a list.
pub(in crate::manifest) fn item(list: &str, index: usize) -> String {
    let mut joined = String::with_capacity(list.len() + "/99".len()) + list;
    push_index(&mut joined, index);
    joined
}

pub(in crate::manifest) fn push_index(pointer: &mut String, index: usize) {
    match "0123456789".get(index..=index) {
        Some(digit) => push(pointer, digit),
        None => push(pointer, &index.to_string()),
    }
}

/// The bytes before the first `/` or `~`. Keys are too short for `str::find` to pay off.
fn plain_length(text: &str) -> usize {
    let (bytes, mut length) = (text.as_bytes(), 0);
    while length < bytes.len() && !matches!(bytes[length], b'/' | b'~') {
        length += 1;
    }
    length
}

/// The pointer one step further up; `None` at the root.
#[must_use]
pub fn parent(pointer: &str) -> Option<&str> {
    pointer.rfind('/').map(|at| &pointer[..at])
}

/// As Kubernetes writes it in messages: `spec.containers[0].image`.
#[must_use]
pub fn dotted(value: &Value, pointer: &str) -> String {
    let mut words = String::new();
    let mut here = Some(value);
    for token in pointer.split('/').skip(1) {
        let key = unescape(token);
        if matches!(here, Some(Value::Array(_))) {
            words.push_str(&format!("[{key}]"));
        } else {
            if !words.is_empty() {
                words.push('.');
            }
            words.push_str(&key);
        }
        here = here.and_then(|value| step(value, &key));
    }
    words
}

/// As [`Value::pointer`], which copies each token twice.
pub(crate) fn get<'v>(root: &'v Value, pointer: &str) -> Option<&'v Value> {
    let (mut value, mut rest) = (root, pointer);
    while let [b'/', ..] = rest.as_bytes() {
        let tokens = &rest[1..];
        let (token, below) = tokens.split_at(plain_length(tokens));
        if let [b'~', ..] = below.as_bytes() {
            return tokens.split('/').try_fold(value, |value, token| step(value, &unescape(token)));
        }
        (value, rest) = (step(value, token)?, below);
    }
    rest.is_empty().then_some(value)
}

fn step<'v>(value: &'v Value, key: &str) -> Option<&'v Value> {
    match value {
        Value::Object(_) => field(value, key),
        _ if key.starts_with(['+', '0']) && key.len() > 1 => None,
        _ => value.get(key.parse::<usize>().ok()?),
    }
}

/// A field of a map.
#[inline]
pub(in crate::manifest) fn field<'v>(value: &'v Value, key: &str) -> Option<&'v Value> {
    let fields = value.as_object()?;
    if fields.len() > FEW_KEYS {
        return fields.get(key);
    }
    for (own, value) in fields {
        if own == key {
            return Some(value);
        }
    }
    None
}

/// Puts a value at a pointer, making the maps above it where they are missing; `-` as last token
/// appends to a list.
///
/// Gives `false`, and changes nothing, where the pointer leads through something that is neither
/// map nor list, or where the value is there already.
pub fn set(root: &mut Value, pointer: &str, value: Value) -> bool {
    if get(root, pointer) == Some(&value) {
        return false;
    }
    let mut here = root;
    for token in pointer.split('/').skip(1) {
        if here.is_null() {
            *here = Value::Object(serde_json::Map::new());
        }
        // Below something that is made here the rest can be made too: a way that ends has changed
        // nothing.
        let next = match here {
            Value::Object(map) => Some(map.entry(unescape(token)).or_insert(Value::Null)),
            Value::Array(items) => {
                let index = if token == "-" { Some(items.len()) } else { token.parse().ok() };
                if index == Some(items.len()) {
                    items.push(Value::Null);
                }
                index.and_then(|index| items.get_mut(index))
            }
            _ => None,
        };
        let Some(next) = next else { return false };
        here = next;
    }
    *here = value;
    true
}

/// Takes a map's entry or a list's item away and gives it back.
pub fn remove(root: &mut Value, pointer: &str) -> Option<Value> {
    let (above, token) = get(root, pointer).and_then(|_| pointer.rsplit_once('/'))?;
    match root.pointer_mut(above)? {
        Value::Object(map) => map.shift_remove(&unescape(token)),
        Value::Array(items) => {
            let index: usize = token.parse().ok()?;
            (index < items.len()).then(|| items.remove(index))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    proptest! {
        #![proptest_config(crate::seeded(2000))]

        #[test]
        fn get_finds_what_serde_finds(pointer in "a?(/(a|b|0|1|01|[+]1|-|c~1d|~0|)){0,3}") {
            let value = json!({ "a": [{ "b": 1, "0": 2 }, [3, 4]], "c/d": { "~": 5, "": 6 }, "": { "a": null } });
            prop_assert_eq!(get(&value, &pointer), value.pointer(&pointer));
        }
    }

    #[test]
    fn missing_maps_are_made_on_the_way() {
        let mut value = json!({"spec": {}});
        assert!(set(&mut value, "/spec/template/metadata/labels/a~1b", json!("c")));
        assert_eq!(value, json!({"spec": {"template": {"metadata": {"labels": {"a/b": "c"}}}}}));
    }

    #[test]
    fn a_list_is_changed_and_appended_to_but_gets_no_holes() {
        let mut value = json!({"args": ["a", "b"]});
        assert!(set(&mut value, "/args/1", json!("c")));
        assert!(set(&mut value, "/args/-", json!("d")));
        assert!(!set(&mut value, "/args/9", json!("e")));
        assert!(!set(&mut value, "/args/0/x", json!("e")));
        assert_eq!(value, json!({"args": ["a", "c", "d"]}));
    }

    #[test]
    fn setting_what_is_there_already_is_no_change() {
        let mut value = json!({"a": 1});
        assert!(!set(&mut value, "/a", json!(1)));
        assert!(set(&mut value, "/a", json!(2)));
    }

    #[test]
    fn removing_gives_back_what_was_there() {
        let mut value = json!({"a": [1, 2], "b": 3});
        assert_eq!(remove(&mut value, "/a/0"), Some(json!(1)));
        assert_eq!(remove(&mut value, "/b"), Some(json!(3)));
        assert_eq!(remove(&mut value, "/b"), None);
        assert_eq!(value, json!({"a": [2]}));
    }

    #[test]
    fn a_pointer_is_reported_in_the_words_of_kubernetes() {
        let value = json!({"spec": {"containers": [{"image": ""}]}});
        assert_eq!(dotted(&value, "/spec/containers/0/image"), "spec.containers[0].image");
    }
}
