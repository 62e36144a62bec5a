//! Turns an object of the manifests into a value that a Gherkin check can compare: as it is
//! written, or with the API server's defaults. The data of a Secret is decoded in both cases.
//!
//! It also decides whether the name of a missing object is probably a mistake in the step, so that
//! `is absent` cannot pass because of a typo.

use super::{
    spelling,
    typed::{Shape, TypedValue},
};
use crate::steps::stage::names::claim_template;
use redis_conformance_manifest::{
    ManifestSet, Object, defaults, json,
    resources::{is_kind, names_kind},
    setters::fill_missing,
};
use serde_json::{Value, json};

/// Returns the object as it is written in the manifests.
pub(super) fn value_as_written(object: &Object) -> TypedValue {
    with_decoded_secret(&object.json)
}

/// Returns the object with the defaults that the API server fills in, and without a status.
pub(super) fn with_defaults(object: &Object) -> TypedValue {
    let mut json = object.json.clone();
    defaults::fill(&mut json);

    // `defaults::fill` leaves these out, because no controller of the simulated cluster reads them.
    if object.kind() == "CronJob" {
        let spec = json!({
            "concurrencyPolicy": "Allow",
            "suspend": false,
            "successfulJobsHistoryLimit": 3,
            "failedJobsHistoryLimit": 1
        });
        fill_missing(&mut json, json!({ "spec": spec }));
    }

    if let Some(fields) = json.as_object_mut() {
        fields.shift_remove("status");
    }
    with_decoded_secret(&json)
}

/// Converts the JSON of any object. In a Secret, each value in `data` is decoded. Its base64 is
/// kept as an alias, so a check may expect either form.
fn with_decoded_secret(object: &Value) -> TypedValue {
    let mut typed = TypedValue::from_json(object);
    if object["kind"] == "Secret"
        && let Shape::Map(fields) = &mut typed.shape
        && let Some((_, data)) = fields.iter_mut().find(|(name, _)| name == "data")
        && let Shape::Map(entries) = &mut data.shape
    {
        for (name, value) in entries {
            if let Some(bytes) = json::bytes(&object["data"][name.as_str()]) {
                let decoded = TypedValue::text(String::from_utf8_lossy(&bytes));
                *value = TypedValue { alias: Some(value.text.clone()), ..decoded };
            }
        }
    }
    typed
}

/// For a name that matches no object, returns the reason why that does not prove an absence: the
/// name is invalid, looks mistyped, or belongs to an object that is only created at run time.
///
/// The name may have *qualifiers*, a kind and a namespace, before the bare name of the object. In
/// `Service/redis`, the qualifier is `Service` and the bare name is `redis`.
pub(super) fn doubt_about_name(set: &ManifestSet, name: &str) -> Option<String> {
    let mut qualifiers: Vec<&str> = name.split('/').collect();
    let bare_name = qualifiers.pop().unwrap_or_default();
    if bare_name.is_empty() || !bare_name.chars().all(is_allowed_in_name) {
        return Some(format!(
            "no object can have the name \"{bare_name}\"; write KIND/NAME, without wildcards"
        ));
    }

    let kind = qualifiers.iter().copied().find(|word| is_known_kind(set, word));
    let unknown_qualifier =
        qualifiers.iter().find(|word| !is_known_kind(set, word) && !is_namespace(set, word));
    if let Some(unknown) = unknown_qualifier {
        // Next to a known kind, the unknown word must be meant as a namespace. That need not be a
        // typo, because a variant of the manifests may leave out a whole namespace. So it is a
        // mistake only if the object exists in another namespace.
        let is_mistake = match kind {
            Some(kind) => has_object(set, &format!("{kind}/{bare_name}")),
            None => true,
        };
        if is_mistake {
            return Some(format!(
                "{unknown} is no known kind, and no namespace of the manifests; correct it, or \
                 leave it out"
            ));
        }
    }

    let objects_of_kind =
        set.objects.iter().filter(|object| kind.is_none_or(|kind| names_kind(kind, object.kind())));
    let other_names = objects_of_kind.map(Object::name).filter(|other| *other != bare_name);
    if let Some(doubt) = spelling::suspected_typo(bare_name, other_names) {
        return Some(doubt);
    }

    // A pod such as `redis-0` is in no manifest, although its StatefulSet will create it.
    let may_be_pod_or_claim = kind
        .is_none_or(|kind| names_kind(kind, "Pod") || names_kind(kind, "PersistentVolumeClaim"));
    if !may_be_pod_or_claim {
        return None;
    }
    let owner = set.of_kind("StatefulSet").find(|owner| creates(owner, bare_name))?;
    Some(format!("{} makes it when it runs; check that object", owner.key()))
}

fn is_allowed_in_name(letter: char) -> bool {
    letter.is_ascii_lowercase() || letter.is_ascii_digit() || "-._:".contains(letter)
}

fn is_known_kind(set: &ManifestSet, word: &str) -> bool {
    is_kind(word) || set.objects.iter().any(|object| names_kind(word, object.kind()))
}

fn is_namespace(set: &ManifestSet, word: &str) -> bool {
    set.objects.iter().any(|object| object.namespace() == word)
}

fn has_object(set: &ManifestSet, name: &str) -> bool {
    set.objects.iter().any(|object| object.is_called(name))
}

/// Whether the name is that of a pod, a claim or a claim template of the StatefulSet.
fn creates(stateful_set: &Object, name: &str) -> bool {
    let is_pod = name.rsplit_once('-').is_some_and(|(stem, ordinal)| {
        ordinal.parse::<u32>().is_ok() && stem == stateful_set.name()
    });
    is_pod || claim_template(stateful_set, name).is_some()
}
