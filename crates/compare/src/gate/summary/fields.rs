//! Finds the fields in which two versions of an object differ, for the summary at the top of the
//! report of `gate`.
//!
//! Each array of two holds the old version at [`Side::Base`] and the new one at [`Side::Change`].
//! Items of a list are matched by their names, because overlays shift their positions.

use crate::gate::version::Side;
use redis_conformance_manifest::pointer;
use serde_json::Value;
use std::collections::BTreeSet;

/// The fields that give an item of a list its name.
const NAME_FIELDS: [&str; 4] = ["name", "alert", "record", "mountPath"];

/// A field before and after the change.
#[derive(Clone, Default)]
pub(super) struct FieldEdit<'v> {
    /// The path that the summary shows, such as `spec.containers[redis].image`.
    pub(super) path: String,
    /// The key of the field, such as `image`. For a named list item and for its `value`, it is the
    /// name of the item: `PORT` in `{name: PORT, value: "6379"}`.
    pub(super) name: &'v str,
    /// The JSON pointer in each version.
    pub(super) pointers: [String; 2],
    /// The value in each version that has the field.
    pub(super) values: [Option<&'v Value>; 2],
}

impl<'v> FieldEdit<'v> {
    /// Returns the innermost fields in which two documents differ.
    pub(super) fn differing(old: &'v Value, new: &'v Value) -> Vec<Self> {
        Self { values: [Some(old), Some(new)], ..Self::default() }.innermost_differences()
    }

    /// Returns the old and the new key if the only edit of this list item is that one block (a
    /// nested mapping) replaces another. For example, a volume loses its `persistentVolumeClaim`
    /// and gains an `emptyDir`. The summary shows that as one edit, and not as a removal and an
    /// addition.
    pub(super) fn replaced_block(&self) -> Option<[&'v str; 2]> {
        let is_list_item = self.path.ends_with(']');
        if !is_list_item {
            return None;
        }

        let children = self.differing_children();
        let [first, second] = children.as_slice() else { return None };
        if first.is_removed_block() && second.is_added_block() {
            Some([first.name, second.name])
        } else if first.is_added_block() && second.is_removed_block() {
            Some([second.name, first.name])
        } else {
            None
        }
    }

    fn is_removed_block(&self) -> bool {
        matches!(self.values, [Some(Value::Object(_)), None])
    }

    fn is_added_block(&self) -> bool {
        matches!(self.values, [None, Some(Value::Object(_))])
    }

    fn innermost_differences(self) -> Vec<Self> {
        let children = self.differing_children();
        if children.is_empty() || self.replaced_block().is_some() {
            return vec![self];
        }
        children.into_iter().flat_map(Self::innermost_differences).collect()
    }

    /// Returns the entries or items that differ. Empty if the field is compared as a whole.
    fn differing_children(&self) -> Vec<Self> {
        let mut children = match self.values {
            [Some(Value::Object(old)), Some(Value::Object(new))] => {
                let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
                keys.into_iter().map(|key| self.entry(key)).collect()
            }
            [Some(Value::Array(old)), Some(Value::Array(new))] => self.items(old, new),
            _ => Vec::new(),
        };
        children.retain(|child| child.values[Side::Base] != child.values[Side::Change]);
        children
    }

    /// Returns the entry of this mapping with the given key.
    fn entry(&self, key: &'v str) -> Self {
        let path =
            if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) };
        Self {
            path,
            name: if key == "value" { self.name } else { key },
            pointers: self.pointers.each_ref().map(|parent| pointer::join(parent, key)),
            values: self.values.map(|value| value?.get(key)),
        }
    }

    /// Returns the items of this list, each in both versions. Returns no items unless all of them
    /// are mappings.
    fn items(&self, old: &[Value], new: &[Value]) -> Vec<Self> {
        // Other lists are compared as a whole: one word of a command line says little.
        if !old.iter().chain(new).all(Value::is_object) {
            return Vec::new();
        }
        match_items(old, new).into_iter().map(|positions| self.item(positions)).collect()
    }

    /// Returns the item of this list that has these positions in the two versions.
    fn item(&self, positions: [Option<usize>; 2]) -> Self {
        let values = Side::BOTH.map(|side| self.values[side]?.get(positions[side]?));
        let any_position = positions[Side::Base].or(positions[Side::Change]).unwrap_or_default();
        let name = values[Side::Base].or(values[Side::Change]).and_then(name_of);
        let label = name.map_or_else(|| any_position.to_string(), str::to_owned);

        // A version that lacks the item borrows its position from the other version.
        let pointers = Side::BOTH.map(|side| {
            let position = positions[side].unwrap_or(any_position);
            format!("{}/{position}", self.pointers[side])
        });
        Self {
            path: format!("{}[{label}]", self.path),
            name: name.unwrap_or(self.name),
            pointers,
            values,
        }
    }
}

/// A reason to take an old and a new item of a list for the same one.
#[derive(Clone, Copy)]
enum ItemMatch {
    Equal,
    /// Both items have the same name, or neither has one.
    SameName,
    /// The item was renamed in a list whose length stays the same.
    SamePosition,
}

impl ItemMatch {
    fn holds(self, old: &[Value], old_index: usize, new: &[Value], new_index: usize) -> bool {
        match self {
            Self::Equal => old[old_index] == new[new_index],
            Self::SameName => name_of(&old[old_index]) == name_of(&new[new_index]),
            Self::SamePosition => old_index == new_index && old.len() == new.len(),
        }
    }
}

/// Returns the old and the new position of each item: first the old items in their order, then the
/// added ones.
fn match_items(old: &[Value], new: &[Value]) -> Vec<[Option<usize>; 2]> {
    let mut unmatched_new: Vec<usize> = (0..new.len()).collect();
    let mut new_positions: Vec<Option<usize>> = vec![None; old.len()];

    // The strongest reason goes first, and each weaker one pairs only the items that are left.
    for reason in [ItemMatch::Equal, ItemMatch::SameName, ItemMatch::SamePosition] {
        for (old_index, new_position) in new_positions.iter_mut().enumerate() {
            if new_position.is_some() {
                continue;
            }
            let is_match = |new_index: &usize| reason.holds(old, old_index, new, *new_index);
            if let Some(position) = unmatched_new.iter().position(is_match) {
                *new_position = Some(unmatched_new.remove(position));
            }
        }
    }

    let old_items = new_positions
        .into_iter()
        .enumerate()
        .map(|(index, new_position)| [Some(index), new_position]);
    let added_items = unmatched_new.into_iter().map(|index| [None, Some(index)]);
    old_items.chain(added_items).collect()
}

fn name_of(item: &Value) -> Option<&str> {
    NAME_FIELDS.iter().find_map(|field| item[field].as_str())
}
