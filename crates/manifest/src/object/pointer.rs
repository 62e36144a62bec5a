//! JSON pointers (RFC 6901) for `serde_json::Value`. Nothing here is specific to Kubernetes.
//!
//! A pointer such as `/spec/containers/0` consists of tokens, each a map key or a list index.

use serde_json::Value;

/// In a map with at most this many keys, a linear search is faster than hashing.
pub(crate) const MAX_KEYS_FOR_LINEAR_SEARCH: usize = 16;

/// Turns a key into a token: `~` becomes `~0`, and `/` becomes `~1`.
#[must_use]
pub fn escape(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

/// Turns a token back into a key. This is the opposite of [`escape`].
#[must_use]
pub fn unescape(token: &str) -> String {
    token.replace("~1", "/").replace("~0", "~")
}

/// Returns the pointer to the field `key` of the value at `pointer`.
#[must_use]
pub fn join(pointer: &str, key: &str) -> String {
    let mut joined = String::with_capacity(pointer.len() + 1 + key.len()) + pointer;
    push(&mut joined, key);
    joined
}

/// Like [`join`], but in place.
pub(crate) fn push(pointer: &mut String, key: &str) {
    pointer.push('/');
    let needs_escaping = length_before_slash_or_tilde(key) < key.len();
    if needs_escaping {
        pointer.push_str(&escape(key));
    } else {
        pointer.push_str(key);
    }
}

/// Returns the pointer to an item of the list at the pointer `list`.
pub(crate) fn item(list: &str, index: usize) -> String {
    let mut joined = String::with_capacity(list.len() + "/99".len()) + list;
    push_index(&mut joined, index);
    joined
}

/// Like [`item`], but in place.
pub(crate) fn push_index(pointer: &mut String, index: usize) {
    // For an index below 10, take its digit from a constant string, which saves an allocation.
    match "0123456789".get(index..=index) {
        Some(digit) => push(pointer, digit),
        None => push(pointer, &index.to_string()),
    }
}

/// Returns the number of bytes before the first `/` or `~`. It uses a plain loop, because keys are
/// too short for `str::find` to pay off.
fn length_before_slash_or_tilde(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut length = 0;
    while length < bytes.len() && !matches!(bytes[length], b'/' | b'~') {
        length += 1;
    }
    length
}

/// Returns the pointer without its last token; `None` for the root.
#[must_use]
pub fn parent(pointer: &str) -> Option<&str> {
    pointer.rfind('/').map(|last_slash| &pointer[..last_slash])
}

/// Formats a pointer as Kubernetes does in messages: `spec.containers[0].image`. `value` shows
/// which tokens are list indices.
#[must_use]
pub fn dotted(value: &Value, pointer: &str) -> String {
    let mut path = String::new();
    let mut current = Some(value);
    for token in pointer.split('/').skip(1) {
        let key = unescape(token);
        if matches!(current, Some(Value::Array(_))) {
            path.push_str(&format!("[{key}]"));
        } else {
            if !path.is_empty() {
                path.push('.');
            }
            path.push_str(&key);
        }
        current = current.and_then(|value| child(value, &key));
    }
    path
}

/// Returns the value at a pointer. Faster than [`Value::pointer`], which copies each token twice.
pub fn get<'v>(root: &'v Value, pointer: &str) -> Option<&'v Value> {
    let mut value = root;
    let mut rest = pointer;
    while let [b'/', ..] = rest.as_bytes() {
        let tokens = &rest[1..];
        let (token, after_token) = tokens.split_at(length_before_slash_or_tilde(tokens));
        // The token was cut short at an escape, as in `kubernetes.io~1name`.
        if let [b'~', ..] = after_token.as_bytes() {
            return get_with_escapes(value, tokens);
        }
        value = child(value, token)?;
        rest = after_token;
    }
    // Text is left only if the pointer does not begin with a slash, which makes it invalid.
    rest.is_empty().then_some(value)
}

/// The slow path of [`get`], for tokens that must be unescaped. `tokens` has no leading slash.
fn get_with_escapes<'v>(root: &'v Value, tokens: &str) -> Option<&'v Value> {
    let mut value = root;
    for token in tokens.split('/') {
        value = child(value, &unescape(token))?;
    }
    Some(value)
}

/// Returns the field of a map, or the item of a list, that `key` names.
fn child<'v>(value: &'v Value, key: &str) -> Option<&'v Value> {
    if value.is_object() {
        return field(value, key);
    }
    // RFC 6901 allows neither a sign nor leading zeros in an index.
    if key.starts_with(['+', '0']) && key.len() > 1 {
        return None;
    }
    value.get(key.parse::<usize>().ok()?)
}

/// Returns a field of a map; `None` if it is missing or `value` is not a map.
#[inline]
pub(crate) fn field<'v>(value: &'v Value, key: &str) -> Option<&'v Value> {
    let fields = value.as_object()?;
    if fields.len() > MAX_KEYS_FOR_LINEAR_SEARCH {
        return fields.get(key);
    }
    // The map is small, so comparing the keys one by one is faster than hashing.
    for (name, value) in fields {
        if name == key {
            return Some(value);
        }
    }
    None
}

/// Sets the value at a pointer, and creates missing maps above it. The token `-` appends to a list.
///
/// Returns `false`, and changes nothing, if the value is already there, or if the pointer leads
/// through something that is neither a map nor a list.
pub fn set(root: &mut Value, pointer: &str, value: Value) -> bool {
    if get(root, pointer) == Some(&value) {
        return false;
    }

    // A failure leaves no half-built path behind. Only a value that existed before can block the
    // way, and below the first level that the loop creates there are none.
    let mut current = root;
    for token in pointer.split('/').skip(1) {
        let Some(next) = child_or_insert(current, token) else { return false };
        current = next;
    }
    *current = value;
    true
}

/// Returns the field or item that `token` names, and inserts it as null if it is missing. A parent
/// that is null becomes a map, and a list can only grow at its end.
fn child_or_insert<'v>(parent: &'v mut Value, token: &str) -> Option<&'v mut Value> {
    if parent.is_null() {
        *parent = Value::Object(serde_json::Map::new());
    }
    match parent {
        Value::Object(map) => Some(map.entry(unescape(token)).or_insert(Value::Null)),
        Value::Array(items) => {
            let index: usize = if token == "-" { items.len() } else { token.parse().ok()? };
            if index == items.len() {
                items.push(Value::Null);
            }
            items.get_mut(index)
        }
        _ => None,
    }
}

/// Removes the map entry or list item at a pointer, and returns its value.
pub fn remove(root: &mut Value, pointer: &str) -> Option<Value> {
    // There is nothing to do unless the value exists.
    get(root, pointer)?;

    let (parent_pointer, token) = pointer.rsplit_once('/')?;
    match root.pointer_mut(parent_pointer)? {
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
        #![proptest_config(redis_conformance_testing::seeded(2000))]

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
