//! The rule for manifests that cannot be read or applied. It finds the fields that the API server
//! would refuse, and repairs them with the nearest valid value.
//!
//! A [`Refusal`] is one refused field with the reason. `facts` describes the manifests from the
//! view of one Redis.

use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{
    BuildRepair, Container, Edit, FactSource, Object, ObjectIndex, ObjectKey, Refusal, Workload,
    json::every_text, service_selects,
};
use redis_conformance_verdicts::{
    finding::{Finding, Fix},
    rule_ids,
};
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::MANIFESTS_DO_NOT_START,
    title: "The files cannot be deployed as they are",
    category: Category::Start,
    explanation: "Nothing could run: the YAML is invalid, or the API server refuses an object. \
                  The finding quotes the error.",
    check,
    bad_and_good_example: Some([
        "container: {ports: [{name: redis-server-port, containerPort: 6379}]}",
        "container: {ports: [{name: redis-server, containerPort: 6379}]}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

// The limits of Kubernetes, in characters.
const MAX_PORT_NAME_LENGTH: usize = 15;
const MAX_LABEL_LENGTH: usize = 63;

/// Predicts from the manifests that the API server refuses the Redis or an object that it needs.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let workload = facts.redis_workload()?;
    // For example, the workload still has a placeholder that a deployment tool fills in.
    let is_untestable = workload.obstacle().is_some();
    if is_untestable {
        return None;
    }
    explain_padded_image(facts, workload).or_else(|| explain_refused_object(facts, workload))
}

/// Reports whitespace around an image name. The API server accepts such a pod template, but refuses
/// each pod that is made from it.
fn explain_padded_image(facts: &ManifestFacts<'_>, workload: &Object) -> Option<Explanation> {
    let container = Workload::of(workload)?.containers().find(has_padded_image)?;
    let why = "the API server refuses its pods: the image must not have leading or trailing \
               whitespace";
    let place = workload.place_of(&format!("{}/image", container.pointer));
    Some(facts.blame_redis(why).at(place).mark_as_failure(FactSource::Written))
}

fn has_padded_image(container: &Container<'_>) -> bool {
    container.json["image"].as_str().is_some_and(|image| image.trim() != image)
}

/// Reports the first object that the API server refuses, among the workload, the Secrets that it
/// names and its Services.
fn explain_refused_object(facts: &ManifestFacts<'_>, workload: &Object) -> Option<Explanation> {
    // Any string in the spec may be the name of a Secret.
    let mut texts = Vec::new();
    every_text(&workload.json["spec"], &mut texts);
    let names: BTreeSet<&str> = texts.into_iter().collect();
    let secrets = names
        .into_iter()
        .filter_map(|name| facts.objects.named("Secret", workload.namespace(), name));

    let mut objects = vec![workload];
    objects.extend(secrets);
    objects.extend(selecting_services(facts.objects, workload));

    for object in objects {
        let Some(refusal) = object.refusals().into_iter().next() else { continue };
        let refused_name = if object.kind() == workload.kind() {
            "it".to_owned()
        } else {
            object.key().to_string()
        };
        let why = format!("the API server refuses {refused_name}: {}", refusal.reason);
        return Some(facts.blame_redis(why).at(refusal.place).mark_as_failure(FactSource::Written));
    }
    None
}

/// Returns the Services that select the object's pods. Returns none for a service of a Compose
/// file, because the user has not written its Kubernetes Services.
fn selecting_services<'s>(set: &'s ObjectIndex<'s>, object: &'s Object) -> Vec<&'s Object> {
    if !object.platform().has_services {
        return Vec::new();
    }
    let Some(workload) = Workload::of(object) else { return Vec::new() };
    set.selecting_objects("Service", &workload)
        .filter(|service| service_selects(service, &workload))
        .collect()
}

/// Returns the finding for an object that the cluster refused during a run. `None` unless the
/// object is a Service of this workload that any cluster would refuse.
pub fn refused_service_finding(
    set: &ObjectIndex<'_>,
    workload: &ObjectKey,
    refused_key: &ObjectKey,
) -> Option<Finding> {
    let service = selecting_services(set, set.get(workload)?)
        .into_iter()
        .find(|service| service.key() == *refused_key)?;
    let Refusal { place, reason, .. } = service.refusals().into_iter().next()?;
    let text = format!("The API server refuses {refused_key}: {reason}.");
    Some(super::failed_start(workload.to_string(), text, Some(place)))
}

/// Replaces each refused value with a valid one, in all objects that Redis needs.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let objects: Vec<&Object> = facts.objects.relevant(facts.roles).collect();
    let mut edits = Vec::new();
    for object in &objects {
        for refusal in object.refusals() {
            let Some(value) = nearest_valid_value(object, &refusal) else { continue };
            let pointer = &refusal.pointer;

            // If a port name or a label changes, the selectors, Services and probes that use it
            // must change too.
            let is_port_or_label = pointer.contains("/ports/") || is_label(pointer);
            if value.is_string() && is_port_or_label {
                edits.extend(update_references(&objects, object.at(pointer), &value));
            }
            edits.push(Edit::set(object, pointer, value));
        }
    }
    Some(edits)
}

/// Returns the edits that change each reference to a port or a label from `old` to `new`.
fn update_references(objects: &[&Object], old: Option<&Value>, new: &Value) -> Vec<Edit> {
    let mut edits = Vec::new();
    for object in objects {
        for pointer in object.places.keys() {
            let refers_to_port = pointer.ends_with("/targetPort") || pointer.ends_with("/port");
            let is_reference = refers_to_port || pointer.contains("/selector/");
            if is_reference && object.at(pointer) == old {
                edits.push(Edit::set(object, pointer, new.clone()));
            }
        }
    }
    edits
}

/// Whether a JSON pointer leads into `labels` or `matchLabels`.
fn is_label(pointer: &str) -> bool {
    // Without its first letter, the word matches both spellings.
    pointer.contains("abels/")
}

/// Returns the nearest value that the API server takes, or `None` if no such value is known.
fn nearest_valid_value(object: &Object, refusal: &Refusal) -> Option<Value> {
    let pointer = &refusal.pointer;
    let value = object.at(pointer)?;
    let Some(text) = value.as_str() else {
        // For example, the variable `value: 6379` must be `value: "6379"`.
        let must_be_string =
            pointer.ends_with("/value") || is_label(pointer) || pointer.contains("/args/");
        return must_be_string.then(|| value.to_string().into());
    };

    if let Some((_, supported)) = refusal.reason.split_once("supported values: ") {
        // The list reads `"Always", "Never"`, so every second part is a value.
        let choices = supported.split('"').skip(1).step_by(2);
        return choices.min_by_key(|choice| strsim::levenshtein(choice, text)).map(Into::into);
    }
    if is_label(pointer) || pointer.contains("/selector/") {
        let allowed_punctuation = "._";
        return Some(sanitize_name(text, allowed_punctuation, MAX_LABEL_LENGTH).into());
    }
    // A number in quotes, such as `containerPort: "6379"`, loses them.
    if let Ok(number) = text.parse::<i64>() {
        return Some(number.into());
    }

    let is_port_name = pointer.contains("/ports/")
        && (pointer.ends_with("/name") || pointer.ends_with("/targetPort"));
    is_port_name.then(|| sanitize_name(text, "", MAX_PORT_NAME_LENGTH).to_lowercase().into())
}

/// Makes a name of at most `max_length` characters that begins and ends with a letter or a digit.
/// The characters in `allowed_punctuation` are kept. Each run of other characters becomes a `-`.
fn sanitize_name(text: &str, allowed_punctuation: &str, max_length: usize) -> String {
    let words: Vec<&str> = text
        .split(|letter: char| {
            !letter.is_ascii_alphanumeric() && !allowed_punctuation.contains(letter)
        })
        .filter(|word| !word.is_empty())
        .collect();
    let shortened: String = words.join("-").chars().take(max_length).collect();
    shortened.trim_matches(|letter: char| !letter.is_ascii_alphanumeric()).to_owned()
}

/// Returns the finding for manifests that could only be rendered after a build error was repaired
/// in a copy of them. Its advice is to make the same change in the user's files.
pub fn repaired_build_finding(build_repair: &BuildRepair) -> Finding {
    let BuildRepair { error, place, change, risk, .. } = build_repair;
    let advice = match risk {
        Some(risk) => format!("{change} {risk}"),
        None => change.clone(),
    };
    let is_safe_for_existing_data = risk.is_none();
    let fix = Fix::advice(advice, is_safe_for_existing_data);

    let subject = place.file.display().to_string();
    let finding = super::failed_start(subject, error.clone(), Some(place.clone()));
    mark_repaired_in_copy(Finding { fix: Some(fix), ..finding })
}

/// Adds to a finding that the run went on with a repaired copy of the manifests.
pub fn mark_repaired_in_copy(finding: Finding) -> Finding {
    let text = format!(
        "{}. The other results are from a repaired copy; your files are unchanged.",
        finding.text.trim_end_matches('.')
    );
    Finding { text, events: Vec::new(), repaired_in_copy: true, ..finding }
}
