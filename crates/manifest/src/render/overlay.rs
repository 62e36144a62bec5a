//! Applies the changes that Flux or Argo CD makes to a kustomization before it builds it.
//!
//! The object that declares a release can carry kustomize fields such as `patches` and `images`.
//! They keep their locations, so that findings point to the declaration. The variables `at`, `from`
//! and `to` hold JSON pointers.

use super::kustomization::Kustomization;
use crate::{
    Object, Place,
    object::{
        json::{list, map},
        pointer,
    },
};
use serde_json::{Value, json};

/// The fields of a kustomization that Flux can set.
const FLUX_FIELDS: [&str; 7] = [
    "patches",
    "patchesStrategicMerge",
    "patchesJson6902",
    "images",
    "components",
    "namePrefix",
    "nameSuffix",
];

/// Fields to add to a kustomization, each with its location in the declaration.
#[derive(Clone, Debug)]
pub(crate) struct KustomizeOverlay(pub(crate) Object);

impl KustomizeOverlay {
    /// Copies the listed fields from below the pointer `at` of a declaration, except empty ones.
    pub(crate) fn from_fields(declaration: &Object, at: &str, fields: &[&str]) -> Self {
        let empty_values = [json!(null), json!(""), json!([]), json!({})];
        let mut overlay = Object::made(json!({}), declaration.place_of(at));
        for (field, value) in map(&declaration.json, at) {
            if fields.contains(&field.as_str()) && !empty_values.contains(value) {
                overlay.copy_field(
                    &pointer::join("", field),
                    declaration,
                    &pointer::join(at, field),
                );
            }
        }
        Self(overlay)
    }

    /// Copies the fields that Flux supports from below the pointer `at` of a declaration.
    pub(crate) fn from_flux(declaration: &Object, at: &str) -> Self {
        let mut overlay = Self::from_fields(declaration, at, &FLUX_FIELDS);
        // Older versions of Flux take patches as YAML values, where kustomize wants strings.
        overlay.stringify_patches("patchesStrategicMerge", "");
        overlay.stringify_patches("patchesJson6902", "/patch");
        overlay
    }

    /// Turns the value at `patch_pointer` in each entry of a list into a string.
    fn stringify_patches(&mut self, field: &str, patch_pointer: &str) {
        let Some(entries) = self.entries_mut(field) else { return };
        for entry in entries {
            if let Some(patch) = entry.pointer_mut(patch_pointer)
                && !patch.is_string()
            {
                *patch = format!("{patch}\n").into();
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        map(&self.0.json, "").is_empty()
    }

    /// Returns the entries of a field, or `None` if the field is not a list.
    pub(crate) fn entries_mut(&mut self, field: &str) -> Option<&mut Vec<Value>> {
        self.0.json.get_mut(field)?.as_array_mut()
    }

    /// Adds the fields to a kustomization. A list entry replaces the entry with the same name, or
    /// else is appended. Other fields are merged.
    pub(crate) fn apply_to(&self, kustomization: &mut Kustomization) {
        let target = &mut kustomization.object;
        for (field, value) in map(&self.0.json, "") {
            let at = pointer::join("", field);
            if !value.is_array() {
                target.merge_field(&at, &self.0, &at);
                continue;
            }

            if target.json[field].is_null() {
                pointer::set(&mut target.json, &at, json!([]));
            }
            for (from, entry) in self.0.items_at(&at) {
                let index = index_for_entry(entry, list(&target.json, &at));
                target.copy_field(&pointer::item(&at, index), &self.0, &from);
            }
        }
    }
}

/// Returns the index of the existing entry with the same name, or else the end of the list.
fn index_for_entry(entry: &Value, existing: &[Value]) -> usize {
    let name = &entry["name"];
    let same_name = existing.iter().position(|other| name.is_string() && other["name"] == *name);
    same_name.unwrap_or(existing.len())
}

impl Object {
    /// Replaces the field at `to` with another object's field at `from`, including its locations.
    fn copy_field(&mut self, to: &str, other: &Self, from: &str) {
        pointer::set(&mut self.json, to, other.at(from).cloned().unwrap_or_default());

        for (at, _) in self.places_below(to) {
            self.places.remove(&at);
        }
        for (at, place) in other.places_below(from) {
            let rest = &at[from.len()..];
            self.places.insert(format!("{to}{rest}"), place);
        }
        self.places.insert(to.to_owned(), other.place_of(from));
    }

    /// Returns the pointer and location of each field that is nested below `at`.
    fn places_below(&self, at: &str) -> Vec<(String, Place)> {
        // `0` follows `/` in ASCII, so the range has all pointers that begin with `{at}/`.
        self.places
            .range(format!("{at}/")..format!("{at}0"))
            .map(|(at, place)| (at.clone(), place.clone()))
            .collect()
    }

    /// Applies the field at `from` of `patch` to the field at `to`, as a JSON merge patch.
    pub(crate) fn merge_field(&mut self, to: &str, patch: &Self, from: &str) {
        match patch.at(from) {
            Some(Value::Null) => {
                pointer::remove(&mut self.json, to);
            }
            Some(Value::Object(fields)) if self.at(to).is_some_and(Value::is_object) => {
                for key in fields.keys() {
                    self.merge_field(&pointer::join(to, key), patch, &pointer::join(from, key));
                }
            }
            Some(value) if self.at(to) != Some(value) => self.copy_field(to, patch, from),
            _ => {}
        }
    }
}
