//! Applies the kustomize patches that merge fields into the `spec` of custom resources. GitOps
//! repositories use such patches to set defaults for all their Helm releases.
//!
//! This is part of the fast path that reads a simple kustomization without starting kustomize. In
//! `map(value, "")`, the empty JSON pointer means the value itself.

use crate::{
    Object, is_built_in,
    object::{
        json::{labels, list, map},
        yaml,
    },
    render::kustomization::Kustomization,
};
use serde_json::Value;
use std::{mem::discriminant, sync::Arc};

/// The directives of strategic merge patches, and YAML's merge key.
const DIRECTIVES: [&str; 4] = ["$patch", "$retainKeys", "$setElementOrder", "<<:"];

/// Applies the `patches` of a kustomization to the objects. `None` if a patch needs kustomize.
pub(super) fn apply(kustomization: &Kustomization, objects: &mut [Object]) -> Option<()> {
    let entries = list(&kustomization.object.json, "/patches");
    let patches = kustomization.patches();
    if entries.len() != patches.len() || !entries.iter().all(is_inline_patch) {
        return None;
    }

    for (entry, patch) in entries.iter().zip(&patches) {
        let patch = &patch.object;
        if !sets_only_spec(patch) || has_null(&patch.json) {
            return None;
        }
        for object in objects.iter_mut() {
            if !selects(&entry["target"], object)? {
                continue;
            }
            if !is_plain_merge(object, patch) {
                return None;
            }
            object.merge_field("/spec", patch, "/spec");
        }
    }
    Some(())
}

/// Whether an entry of `patches` has a `patch` in plain YAML, and one more field for its target.
fn is_inline_patch(entry: &Value) -> bool {
    map(entry, "").len() == 2 && entry["patch"].as_str().is_some_and(is_plain_yaml)
}

/// Whether a text is one document without directives, merge keys, or words such as `yes` that
/// kustomize reads in another way.
fn is_plain_yaml(text: &str) -> bool {
    if DIRECTIVES.iter().any(|directive| text.contains(directive)) {
        return false;
    }
    yaml::read(text, &Arc::default())
        .is_ok_and(|(documents, remarks)| documents.len() == 1 && remarks.is_empty())
}

/// Whether a patch has `apiVersion`, `kind`, `metadata.name` and `spec`, and nothing else.
fn sets_only_spec(patch: &Object) -> bool {
    let has_identity = ![patch.api_version(), patch.kind(), patch.name()].contains(&"");
    let has_no_other_fields =
        map(&patch.json, "").len() == 4 && map(&patch.json, "/metadata").len() == 1;
    has_identity && has_no_other_fields && patch.json["spec"].is_object()
}

/// Whether a simple merge of the patch's `spec` gives the same object as kustomize would.
fn is_plain_merge(object: &Object, patch: &Object) -> bool {
    !has_null(&object.json)
        && keeps_types(&object.json["spec"], &patch.json["spec"])
        && !is_built_in(object.api_version())
}

/// Whether the `target` of a patch selects an object. `None` for a target with patterns, or with
/// other selectors than one label.
fn selects(target: &Value, object: &Object) -> Option<bool> {
    // Every field is checked, because one after a mismatch may still need kustomize.
    let mut is_selected = true;
    for (field, wanted) in target.as_object()? {
        is_selected &= matches_field(object, field, wanted.as_str()?)?;
    }
    Some(is_selected)
}

/// Whether an object matches one field of a target. `None` if only kustomize can decide that.
fn matches_field(object: &Object, field: &str, wanted: &str) -> Option<bool> {
    let actual = match field {
        "group" => object.group(),
        "version" => object.api_version().rsplit('/').next()?,
        "kind" => object.kind(),
        "name" if !wanted.contains('.') => object.name(),
        "labelSelector" => return matches_label(object, wanted),
        _ => return None,
    };
    is_literal(wanted, "-.").then_some(actual == wanted)
}

/// Whether an object has the label of a selector `key=value`. `None` for any other selector.
fn matches_label(object: &Object, selector: &str) -> Option<bool> {
    let (key, wanted) = selector.split_once('=')?;
    if !is_literal(key, "-./") || !is_literal(wanted, "-.") {
        return None;
    }
    match labels(&object.json).get(key) {
        Some(actual) => Some(actual.as_str()? == wanted),
        None => Some(false),
    }
}

/// Whether a text is not empty, and has only letters, digits and the given punctuation.
fn is_literal(text: &str, punctuation: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// Whether a value has a null at any depth. Kustomize keeps or drops a null depending on how it is
/// written.
fn has_null(value: &Value) -> bool {
    value.is_null() || map(value, "").values().chain(list(value, "")).any(has_null)
}

/// Whether a patch replaces values only with values of the same type. Kustomize keeps the quotes of
/// a value that it replaces, and refuses to merge a list into a map.
fn keeps_types(original: &Value, patch: &Value) -> bool {
    if original.is_null() {
        return true;
    }
    discriminant(original) == discriminant(patch)
        && map(patch, "").iter().all(|(key, value)| keeps_types(&original[key], value))
}
