//! An object of the manifests as its author sees it: with the API server's defaults, and with a
//! Secret's data decoded.

use super::{
    spelling,
    typed::{Shape, Typed},
};
use crate::{
    manifest::{
        ManifestSet, Object, defaults, json,
        resources::{is_kind, names_kind},
        setters::complete,
    },
    scenario::steps::stage::names::claim_template,
};
use serde_json::{Value, json};

pub(super) fn written(object: &Object) -> Typed {
    typed(&object.json)
}

pub(super) fn with_defaults(object: &Object) -> Typed {
    let mut json = object.json.clone();
    defaults::fill(&mut json);
    // No controller of the local target reads these.
    if object.kind() == "CronJob" {
        let spec = json!({ "concurrencyPolicy": "Allow", "suspend": false, "successfulJobsHistoryLimit": 3, "failedJobsHistoryLimit": 1 });
        complete(&mut json, json!({ "spec": spec }));
    }
    if let Some(fields) = json.as_object_mut() {
        fields.shift_remove("status");
    }
    typed(&json)
}

fn typed(object: &Value) -> Typed {
    let mut typed = Typed::of_json(object);
    if object["kind"] == "Secret"
        && let Shape::Map(fields) = &mut typed.shape
        && let Some((_, Typed { shape: Shape::Map(data), .. })) =
            fields.iter_mut().find(|(name, _)| name == "data")
    {
        for (name, value) in data {
            if let Some(bytes) = json::bytes(&object["data"][name.as_str()]) {
                *value = Typed {
                    alias: Some(value.text.clone()),
                    ..Typed::text(String::from_utf8_lossy(&bytes))
                };
            }
        }
    }
    typed
}

/// Why no object could have had this name, which none has.
pub(super) fn doubt_about_name(set: &ManifestSet, name: &str) -> Option<String> {
    let mut parts: Vec<&str> = name.split('/').collect();
    let own = parts.pop().unwrap_or_default();
    let is_valid = |letter: char| {
        letter.is_ascii_lowercase() || letter.is_ascii_digit() || "-._:".contains(letter)
    };
    if own.is_empty() || !own.chars().all(is_valid) {
        return Some(format!(
            "no object can have the name \"{own}\"; write KIND/NAME, without wildcards"
        ));
    }
    let is_known_kind = |part: &str| {
        is_kind(part) || set.objects.iter().any(|object| names_kind(part, object.kind()))
    };
    let is_namespace = |part: &str| set.objects.iter().any(|object| object.namespace() == part);
    let kind = parts.iter().copied().find(|part| is_known_kind(part));
    if let Some(unknown) = parts.iter().find(|part| !is_known_kind(part) && !is_namespace(part)) {
        // A variant may leave out a whole namespace.
        let elsewhere = kind.map(|kind| format!("{kind}/{own}"));
        if elsewhere.is_none_or(|name| set.objects.iter().any(|object| object.is_called(&name))) {
            return Some(format!(
                "{unknown} is no known kind, and no namespace of the manifests; correct it, or \
                 leave it out"
            ));
        }
    }
    let of_kind =
        set.objects.iter().filter(|object| kind.is_none_or(|kind| names_kind(kind, object.kind())));
    if let Some(doubt) =
        spelling::doubt(own, of_kind.map(Object::name).filter(|other| *other != own))
    {
        return Some(doubt);
    }
    let is_made_kind = kind
        .is_none_or(|kind| names_kind(kind, "Pod") || names_kind(kind, "PersistentVolumeClaim"));
    let maker = set.of_kind("StatefulSet").find(|maker| is_made_kind && makes(maker, own))?;
    Some(format!("{} makes it when it runs; check that object", maker.key()))
}

/// Whether the name is that of a pod, a claim or a claim template of the StatefulSet.
fn makes(stateful_set: &Object, name: &str) -> bool {
    let stem = name
        .rsplit_once('-')
        .filter(|(_, ordinal)| ordinal.parse::<u32>().is_ok())
        .map(|(stem, _)| stem);
    stem == Some(stateful_set.name()) || claim_template(stateful_set, name).is_some()
}
