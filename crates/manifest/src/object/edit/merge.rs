//! Merges Helm values into the text of a YAML map, to apply a suggested fix to the user's file.
//! Maps are merged, and anything else is replaced.
//!
//! The result is a list of splices, each a byte range with its new text, so that the rest of the
//! file keeps its comments and layout.

use super::{
    Splice, add_map_key, append_list_entries, replace_value,
    style::FileStyle,
    syntax::{SyntaxNode, SyntaxTree, indentation, line_start},
};
use crate::Place;
use serde_json::Value;

/// Returns the splices that merge `values` into the map that has `key` at `place`, or `None` if
/// the text cannot be edited safely.
///
/// `place` is a location in the file. Its column is 0 if it lies inside a block scalar that itself
/// holds YAML.
pub(super) fn splices(
    text: &str,
    syntax: &SyntaxTree,
    place: &Place,
    key: &str,
    values: &Value,
) -> Option<Vec<Splice>> {
    if place.column > 0 {
        merge_into_map(text, syntax, syntax.map_with_key(place)?, values)
    } else {
        merge_into_embedded_yaml(text, place.line, key, values)
    }
}

/// Merges into the YAML that begins at `first_line` and ends where the indentation decreases. It
/// must be a map that has `key`.
fn merge_into_embedded_yaml(
    text: &str,
    first_line: u64,
    key: &str,
    values: &Value,
) -> Option<Vec<Splice>> {
    let start = line_start(text, first_line)?;
    let block_indentation = indentation(&text[start..]);
    let block: String = text[start..]
        .split_inclusive('\n')
        .take_while(|line| line.trim().is_empty() || indentation(line) >= block_indentation)
        .collect();

    let syntax = SyntaxTree::parse(&block);
    let map = syntax.documents.first().filter(|map| map.value_of(&block, key).is_some())?;
    let mut splices = merge_into_map(&block, &syntax, map, values)?;

    // The ranges are relative to the block so far.
    for (range, _) in &mut splices {
        range.start += start;
        range.end += start;
    }
    Some(splices)
}

/// Returns the splices that merge `values` into `map`, or `None` if that is not safe.
fn merge_into_map(
    text: &str,
    syntax: &SyntaxTree,
    map: &SyntaxNode,
    values: &Value,
) -> Option<Vec<Splice>> {
    let style = FileStyle::detect(text, &syntax.documents);
    let mut changes = Vec::new();
    let mut additions = Vec::new();

    for (key, value) in values.as_object()? {
        let existing = map.value_of(text, key);
        // An edit of a shared node would also change its aliases.
        if syntax.is_aliased(&existing.unwrap_or(map).range) {
            return None;
        }

        if let Some(node) = existing {
            changes.extend(merge_into_node(text, syntax, node, value, style)?);
        } else if value.is_object() && map.value_of(text, "<<").is_some() {
            // A new map could hide one that the merge key `<<` brings.
            return None;
        } else {
            additions.push(add_map_key(text, map, key, value, style)?);
        }
    }

    // Of two insertions at one position, that of the inner map must come first.
    Some([changes, additions].concat())
}

/// Merges `value` into the existing value of a key.
fn merge_into_node(
    text: &str,
    syntax: &SyntaxTree,
    node: &SyntaxNode,
    value: &Value,
    style: FileStyle,
) -> Option<Vec<Splice>> {
    // A new map would hide the keys that an alias brings.
    if value.is_object() && text[node.range.clone()].starts_with('*') {
        return None;
    }

    let is_map_with_keys = !node.is_list && !node.children.is_empty();
    if value.is_object() && is_map_with_keys {
        return merge_into_map(text, syntax, node, value);
    }

    let splice = append_to_list(text, node, value, style)
        .unwrap_or_else(|| replace_value(text, node, value, style));
    Some(vec![splice])
}

/// Appends to a list instead of replacing it, so that its comments stay. Returns `None` unless
/// `value` is a list that begins with the strings that are already there.
fn append_to_list(
    text: &str,
    list: &SyntaxNode,
    value: &Value,
    style: FileStyle,
) -> Option<Splice> {
    if !list.is_list || list.children.is_empty() {
        return None;
    }

    let (old_items, new_items) = value.as_array()?.split_at_checked(list.children.len())?;
    for (entry, item) in list.children.iter().zip(old_items) {
        let entry_text = text[entry.range.clone()].trim_matches(['"', '\'']);
        if item.as_str() != Some(entry_text) {
            return None;
        }
    }
    append_list_entries(text, list, new_items, style)
}

#[cfg(test)]
mod tests {
    use crate::{Edit, Place, embedded, object::pointer};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    const VALUES: &str = "a: 1 # one\nblock: |-\n  x\n\n  y\nempty: ''\nflow: {k: 1}\nlist:\n- x \
                          # item\nnone:\nmap:\n  k: |\n    z\n# end\n";

    fn merged(text: &str, line: u64, column: u64, values: Value) -> Option<String> {
        Edit::apply(
            text,
            [&Edit::Merge {
                place: Place { line, column, ..Place::of_file("a.yaml") },
                key: "a".into(),
                values,
            }],
        )
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn merged_values_are_read_back_and_the_others_stay(
            changes in prop::collection::btree_map("/(a|block|empty|list|new|(flow|none|map|other)/[km])", "yes|([a-z #\"]{0,4}\n){0,3}[a-z]?", 1..5),
        ) {
            let (mut values, mut expected) = (Value::Null, embedded(VALUES).expect("YAML"));
            for (at, text) in changes {
                pointer::set(&mut values, &at, text.clone().into());
                pointer::set(&mut expected, &at, text.into());
            }
            let file = merged(VALUES, 1, 1, values.clone()).expect("it fits");
            prop_assert!(embedded(&file) == Some(expected.clone()) && file.contains("# one") && file.contains("# end"), "{}", file);
            let outer = format!("values: |\n  {}\nnext: 1\n", VALUES.trim_end().replace('\n', "\n  "));
            let outer = embedded(&merged(&outer, 2, 0, values.clone()).expect("it fits")).expect("YAML");
            prop_assert_eq!((outer["values"].as_str().and_then(embedded), &outer["next"]), (Some(expected), &json!(1)));
            prop_assert_eq!(embedded(&(Edit::format_yaml(&values) + "\n")), Some(values));
        }
    }

    #[test]
    fn a_list_that_grows_keeps_its_comments() {
        let text = "a:\n  - x # one\n  - 'w' # two\n";
        assert_eq!(
            merged(text, 1, 1, json!({"a": ["x", "w", "z"]})),
            Some(format!("{text}  - \"z\"\n"))
        );
        assert_eq!(
            merged(text, 1, 1, json!({"a": ["x", "v", "z"]})).as_deref().and_then(embedded),
            Some(json!({"a": ["x", "v", "z"]}))
        );
    }

    #[rstest::rstest]
    fn maps_with_aliases_are_left_alone(#[values("a", "b", "c")] key: &str) {
        assert_eq!(
            merged("a: &x {m: {k: 1}}\nb: *x\nc: {<<: *x}\n", 1, 1, json!({key: {"m": {"n": 2}}})),
            None
        );
    }
}
