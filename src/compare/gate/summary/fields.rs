//! Finds the fields in which two versions of an object differ. Items of a list go by their names,
//! because overlays shift their positions.

use crate::manifest::pointer;
use serde_json::Value;
use std::collections::BTreeSet;

/// The fields that name an item of a list.
const NAMES: [&str; 4] = ["name", "alert", "record", "mountPath"];

/// A field before and after the change.
#[derive(Clone, Default)]
pub(super) struct Field<'v> {
    /// `spec.containers[redis].image`.
    pub(super) path: String,
    /// Its key, or the name of the item whose `value` it is.
    pub(super) name: &'v str,
    pub(super) pointers: [String; 2],
    pub(super) values: [Option<&'v Value>; 2],
}

impl<'v> Field<'v> {
    pub(super) fn differing(old: &'v Value, new: &'v Value) -> Vec<Self> {
        Self { values: [Some(old), Some(new)], ..Self::default() }.differences()
    }

    /// The old and the new key, if one block takes the place of another in an item:
    /// `persistentVolumeClaim` and `emptyDir`.
    pub(super) fn replaced_block(&self) -> Option<[&'v str; 2]> {
        let children = self.children();
        let [one, other] = children.as_slice() else { return None };
        match (one.values, other.values) {
            _ if !self.path.ends_with(']') => None,
            ([Some(Value::Object(_)), None], [None, Some(Value::Object(_))]) => {
                Some([one.name, other.name])
            }
            ([None, Some(Value::Object(_))], [Some(Value::Object(_)), None]) => {
                Some([other.name, one.name])
            }
            _ => None,
        }
    }

    fn differences(self) -> Vec<Self> {
        let children = self.children();
        if children.is_empty() || self.replaced_block().is_some() {
            return vec![self];
        }
        children.into_iter().flat_map(Self::differences).collect()
    }

    /// Those that differ.
    fn children(&self) -> Vec<Self> {
        let mut children = match self.values {
            [Some(Value::Object(old)), Some(Value::Object(new))] => {
                let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
                keys.into_iter().map(|key| self.entry(key)).collect()
            }
            [Some(Value::Array(old)), Some(Value::Array(new))] => self.items(old, new),
            _ => Vec::new(),
        };
        children.retain(|child| child.values[0] != child.values[1]);
        children
    }

    fn entry(&self, key: &'v str) -> Self {
        Self {
            path: if self.path.is_empty() {
                key.to_owned()
            } else {
                format!("{}.{key}", self.path)
            },
            name: if key == "value" { self.name } else { key },
            pointers: self.pointers.each_ref().map(|above| pointer::join(above, key)),
            values: self.values.map(|value| value?.get(key)),
        }
    }

    fn items(&self, old: &'v [Value], new: &'v [Value]) -> Vec<Self> {
        // One word of a command line says little.
        if !old.iter().chain(new).all(Value::is_object) {
            return Vec::new();
        }

        let mut open: Vec<usize> = (0..new.len()).collect();
        let mut partners: Vec<Option<usize>> = vec![None; old.len()];
        let is_equal = |one: usize, other: usize| old[one] == new[other];
        let has_same_name = |one: usize, other: usize| name_of(&old[one]) == name_of(&new[other]);
        let is_renamed = |one: usize, other: usize| one == other && old.len() == new.len();
        let likenesses: [&dyn Fn(usize, usize) -> bool; 3] =
            [&is_equal, &has_same_name, &is_renamed];
        for is_alike in likenesses {
            for (one, partner) in
                partners.iter_mut().enumerate().filter(|(_, partner)| partner.is_none())
            {
                *partner = open
                    .iter()
                    .position(|other| is_alike(one, *other))
                    .map(|position| open.remove(position));
            }
        }

        let known = partners.into_iter().enumerate().map(|(one, partner)| [Some(one), partner]);
        known
            .chain(open.into_iter().map(|added| [None, Some(added)]))
            .map(|positions| self.item(positions))
            .collect()
    }

    fn item(&self, positions: [Option<usize>; 2]) -> Self {
        let values = [0, 1].map(|side| self.values[side]?.get(positions[side]?));
        let position = positions[0].or(positions[1]).unwrap_or_default();
        let name = values[0].or(values[1]).and_then(name_of);
        Self {
            path: format!(
                "{}[{}]",
                self.path,
                name.map_or_else(|| position.to_string(), str::to_owned)
            ),
            name: name.unwrap_or(self.name),
            pointers: [0, 1].map(|side| {
                format!("{}/{}", self.pointers[side], positions[side].unwrap_or(position))
            }),
            values,
        }
    }
}

fn name_of(item: &Value) -> Option<&str> {
    NAMES.iter().find_map(|field| item[field].as_str())
}
