//! Merges Helm values into the text of a map: maps are merged, and anything else is replaced.

use super::{
    Splice, replaced,
    style::Style,
    syntax::{Node, Syntax, indentation, line_start},
    with_entries, with_key,
};
use crate::manifest::Place;
use serde_json::Value;

/// Merges into the map that has `key` at `place`. A place without a column is in a text that holds
/// YAML.
pub(super) fn splices(
    text: &str,
    syntax: &Syntax,
    place: &Place,
    key: &str,
    values: &Value,
) -> Option<Vec<Splice>> {
    if place.column > 0 {
        return into_map(text, syntax, syntax.map_with_key(place)?, values);
    }
    let start = line_start(text, place.line)?;
    let is_inside =
        |line: &&str| line.trim().is_empty() || indentation(line) >= indentation(&text[start..]);
    let block: String = text[start..].split_inclusive('\n').take_while(is_inside).collect();
    let syntax = Syntax::of(&block);
    let map = syntax.documents.first().filter(|map| map.value_of(&block, key).is_some())?;
    let splices = into_map(&block, &syntax, map, values)?;
    Some(
        splices
            .into_iter()
            .map(|(range, new)| (start + range.start..start + range.end, new))
            .collect(),
    )
}

fn into_map(text: &str, syntax: &Syntax, map: &Node, values: &Value) -> Option<Vec<Splice>> {
    let (style, mut changed, mut added) =
        (Style::of(text, &syntax.documents), Vec::new(), Vec::new());
    for (key, value) in values.as_object()? {
        match map.value_of(text, key) {
            node if syntax.is_shared(&node.unwrap_or(map).range) => return None,
            // A new map would hide the keys that an alias brings.
            Some(node) if value.is_object() && text[node.range.clone()].starts_with('*') => {
                return None;
            }
            None if value.is_object() && map.value_of(text, "<<").is_some() => return None,
            Some(node) if value.is_object() && !node.is_list && !node.children.is_empty() => {
                changed.extend(into_map(text, syntax, node, value)?);
            }
            Some(node) => changed.push(
                extended(text, node, value, style)
                    .unwrap_or_else(|| replaced(text, node, value, style)),
            ),
            None => added.push(with_key(text, map, key, value, style)?),
        }
    }
    // Of two insertions at one position, that of the inner map comes first.
    Some([changed, added].concat())
}

/// Appends to a list of words that only grows, so that its comments stay.
fn extended(text: &str, list: &Node, value: &Value, style: Style) -> Option<Splice> {
    let (old, new) = value
        .as_array()?
        .split_at_checked(list.children.len())
        .filter(|(old, _)| list.is_list && !old.is_empty())?;
    let is_same = list
        .children
        .iter()
        .zip(old)
        .all(|(entry, value)| value == text[entry.range.clone()].trim_matches(['"', '\'']));
    with_entries(text, list, new, style).filter(|_| is_same)
}

#[cfg(test)]
mod tests {
    use crate::manifest::{Edit, Place, embedded, object::pointer};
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
        #![proptest_config(crate::seeded(256))]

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
            prop_assert_eq!(embedded(&(Edit::yaml(&values) + "\n")), Some(values));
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
