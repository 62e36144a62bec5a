//! What Flux or Argo CD writes into a kustomization before it builds it.

use super::kustomization::Kustomization;
use crate::manifest::{
    Object, Place,
    object::{
        json::{list, map},
        pointer,
    },
};
use serde_json::{Value, json};

/// Fields of a kustomization, each with its line in the declaration.
#[derive(Clone, Debug)]
pub(in crate::manifest) struct Overlay(pub(in crate::manifest) Object);

impl Overlay {
    /// Takes those of the fields below `at` that are not empty.
    pub(in crate::manifest) fn of(declaration: &Object, at: &str, fields: &[&str]) -> Self {
        let mut own = Object::made(json!({}), declaration.place_of(at));
        for (field, value) in
            map(&declaration.json, at).iter().filter(|(field, _)| fields.contains(&field.as_str()))
        {
            if ![json!(null), json!(""), json!([]), json!({})].contains(value) {
                own.copy_field(&pointer::join("", field), declaration, &pointer::join(at, field));
            }
        }
        Self(own)
    }

    /// The same for Flux, whose older versions have patches as YAML where kustomize wants text.
    pub(in crate::manifest) fn of_flux(declaration: &Object, at: &str) -> Self {
        let fields = [
            "patches",
            "patchesStrategicMerge",
            "patchesJson6902",
            "images",
            "components",
            "namePrefix",
            "nameSuffix",
        ];
        let mut overlay = Self::of(declaration, at, &fields);
        for (field, below) in [("patchesStrategicMerge", ""), ("patchesJson6902", "/patch")] {
            let patches = overlay
                .entries_mut(field)
                .into_iter()
                .flatten()
                .filter_map(|entry| entry.pointer_mut(below));
            patches
                .filter(|patch| !patch.is_string())
                .for_each(|patch| *patch = format!("{patch}\n").into());
        }
        overlay
    }

    pub(in crate::manifest) fn is_empty(&self) -> bool {
        map(&self.0.json, "").is_empty()
    }

    pub(in crate::manifest) fn entries_mut(&mut self, field: &str) -> Option<&mut Vec<Value>> {
        self.0.json.get_mut(field)?.as_array_mut()
    }

    /// Entries of lists are appended, or replace the entry with the same name. Other fields are
    /// merged.
    pub(in crate::manifest) fn edit(&self, Kustomization { object, .. }: &mut Kustomization) {
        for (field, value) in map(&self.0.json, "") {
            let at = pointer::join("", field);
            if !value.is_array() {
                object.merge_field(&at, &self.0, &at);
            } else if object.json[field].is_null() {
                pointer::set(&mut object.json, &at, json!([]));
            }
            for (from, entry) in self.0.items_at(&at) {
                let known = list(&object.json, &at);
                let same = known
                    .iter()
                    .position(|other| entry["name"].is_string() && other["name"] == entry["name"]);
                object.copy_field(&pointer::item(&at, same.unwrap_or(known.len())), &self.0, &from);
            }
        }
    }
}

impl Object {
    /// Replaces a field by one of another object, with its lines.
    fn copy_field(&mut self, to: &str, other: &Self, from: &str) {
        pointer::set(&mut self.json, to, other.at(from).cloned().unwrap_or_default());
        for (at, _) in self.places_below(to) {
            self.places.remove(&at);
        }
        self.places.extend(
            other
                .places_below(from)
                .into_iter()
                .map(|(at, place)| (format!("{to}{}", &at[from.len()..]), place)),
        );
        self.places.insert(to.to_owned(), other.place_of(from));
    }

    fn places_below(&self, at: &str) -> Vec<(String, Place)> {
        // `0` follows `/` in ASCII.
        self.places
            .range(format!("{at}/")..format!("{at}0"))
            .map(|(at, place)| (at.clone(), place.clone()))
            .collect()
    }

    /// Applies a field of another object as a JSON merge patch.
    pub(in crate::manifest) fn merge_field(&mut self, to: &str, patch: &Self, from: &str) {
        match patch.at(from) {
            Some(Value::Null) => drop(pointer::remove(&mut self.json, to)),
            Some(Value::Object(fields)) if self.at(to).is_some_and(Value::is_object) => {
                fields.keys().for_each(|key| {
                    self.merge_field(&pointer::join(to, key), patch, &pointer::join(from, key));
                });
            }
            Some(value) if self.at(to) != Some(value) => self.copy_field(to, patch, from),
            _ => {}
        }
    }
}
