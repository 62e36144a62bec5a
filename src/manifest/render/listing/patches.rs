//! Applies the patches that merge fields into the `spec` of custom resources. GitOps repositories
//! set defaults for all releases with them.

use crate::manifest::{
    Object, is_built_in,
    object::{
        json::{labels, list, map},
        yaml,
    },
    render::kustomization::Kustomization,
};
use serde_json::Value;
use std::{mem::discriminant, sync::Arc};

/// `None` if a patch needs kustomize.
pub(super) fn apply(kustomization: &Kustomization, objects: &mut [Object]) -> Option<()> {
    let (entries, patches) =
        (list(&kustomization.object.json, "/patches"), kustomization.patches());
    let is_inline = |entry: &Value| {
        map(entry, "").len() == 2 && entry["patch"].as_str().is_some_and(is_plain_yaml)
    };
    (entries.len() == patches.len() && entries.iter().all(is_inline)).then_some(())?;
    for (entry, patch) in entries.iter().zip(patches.iter().map(|patch| &patch.object)) {
        let has_only_spec = map(&patch.json, "").len() == 4
            && map(&patch.json, "/metadata").len() == 1
            && patch.json["spec"].is_object();
        (has_only_spec
            && ![patch.api_version(), patch.kind(), patch.name()].contains(&"")
            && !has_null(&patch.json))
        .then_some(())?;
        for object in objects.iter_mut() {
            if selects(&entry["target"], object)? {
                let is_plain_merge = !has_null(&object.json)
                    && keeps_types(&object.json["spec"], &patch.json["spec"]);
                (is_plain_merge && !is_built_in(object.api_version())).then_some(())?;
                object.merge_field("/spec", patch, "/spec");
            }
        }
    }
    Some(())
}

/// Whether a text is one document without directives, merge keys, or words such as `yes` that
/// kustomize reads in another way.
fn is_plain_yaml(text: &str) -> bool {
    !["$patch", "$retainKeys", "$setElementOrder", "<<:"].iter().any(|word| text.contains(word))
        && yaml::read(text, &Arc::default())
            .is_ok_and(|(documents, remarks)| documents.len() == 1 && remarks.is_empty())
}

/// `None` for a target with patterns or other selectors than one label.
fn selects(target: &Value, object: &Object) -> Option<bool> {
    let is_literal = |text: &&str, signs: &str| {
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
    };
    let holds = |(field, wanted): (&String, &Value)| {
        let wanted = wanted.as_str()?;
        let own = match field.as_str() {
            "group" => object.group(),
            "version" => object.api_version().rsplit('/').next()?,
            "kind" => object.kind(),
            "name" if !wanted.contains('.') => object.name(),
            "labelSelector" => {
                let (key, value) = wanted
                    .split_once('=')
                    .filter(|(key, value)| is_literal(key, "-./") && is_literal(value, "-."))?;
                return labels(&object.json)
                    .get(key)
                    .map_or(Some(false), |own| Some(own.as_str()? == value));
            }
            _ => return None,
        };
        is_literal(&wanted, "-.").then_some(own == wanted)
    };
    target.as_object()?.iter().try_fold(true, |all, field| Some(holds(field)? && all))
}

/// Whether kustomize keeps a null depends on how it is written.
fn has_null(value: &Value) -> bool {
    value.is_null() || map(value, "").values().chain(list(value, "")).any(has_null)
}

/// Kustomize keeps the quotes of a value that it replaces, and refuses to merge a list into a map.
fn keeps_types(own: &Value, patch: &Value) -> bool {
    own.is_null()
        || discriminant(own) == discriminant(patch)
            && map(patch, "").iter().all(|(key, value)| keeps_types(&own[key], value))
}
