//! Sends the cases to an API server, and writes each answer as one line that can be compared.
//!
//! This is part of the differential test, which compares our own API server with the real one. A
//! *case* is a sequence of requests. The *plain* object of a kind is a valid one, which the cases
//! vary.
//!
//! The line of an accepted request is `ok`, followed by the defaults that the server filled in. Any
//! other line is a refusal. Ours is the full message, and the real server's is shortened to
//! `invalid FIELD…`, `forbidden MESSAGE` or `malformed`.

use super::{
    super::json::{self, list, text},
    cases::{ApplyRequest, DifferentialCase, DifferentialCases},
};
use redis_conformance_manifest::{Quantity, pointer};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The real server's answer if it refuses a server-side apply, but accepts the same object from a
/// client-side `kubectl apply`. Our server must accept such a request.
pub(super) const ONLY_SERVER_SIDE: &str = "accepted from kubectl apply only";
/// The answer to the rest of a case after [`ONLY_SERVER_SIDE`]. From then on the two servers hold
/// different objects.
const NOT_SENT: &str = "not sent";
/// A refusal that names no field, such as that of an unknown field.
pub(super) const MALFORMED: &str = "malformed";

/// An API server under test: ours or the real one.
pub(super) trait ComparedServer {
    /// Creates an object that the cases need beforehand.
    fn create(&mut self, object: &Value);
    /// Returns the object as it is stored, or the refusal.
    fn apply(&mut self, request: &ApplyRequest) -> Result<Value, String>;
    /// Changes the spec or the status as a controller would.
    fn control(&mut self, object: &Value, patch: &Value);
    /// Deletes the object if it exists.
    fn delete(&mut self, object: &Value);
}

/// Creates the objects that must exist before the first request.
pub(super) fn prepare(server: &mut dyn ComparedServer, cases: &DifferentialCases) {
    let shared_objects = list(&cases.file, "/cluster");
    let case_objects = cases.all.iter().flat_map(|case| &case.setup);
    for object in shared_objects.iter().chain(case_objects) {
        server.create(object);
        if object["kind"] == "ResourceQuota" {
            initialize_quota_status(server, object);
        }
    }

    for case in cases.all.iter().filter(|case| case.is_namespace_deleted) {
        let namespace = &case.setup[0];
        server.delete(namespace);
    }
}

/// Sets a quota's status to nothing used, as its controller does in an empty namespace. The test
/// runs no controllers, and the API server only adds to the usage in an existing status.
pub(super) fn initialize_quota_status(server: &mut dyn ComparedServer, quota: &Value) {
    let used: BTreeMap<&String, &str> =
        json::map(quota, "/spec/hard").keys().map(|name| (name, "0")).collect();
    server.control(quota, &json!({ "status": { "hard": quota["spec"]["hard"], "used": used } }));
}

/// Sends all requests, and returns one answer for each.
pub(super) fn collect_answers(
    server: &mut dyn ComparedServer,
    cases: &DifferentialCases,
) -> Vec<String> {
    let mut answers = Vec::new();
    // The defaults of the first accepted object of each kind, which is the plain one.
    let mut plain_defaults: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();

    for case in &cases.all {
        // This is set once the real server has refused an object that ours stores.
        let mut has_diverged = false;
        for request in &case.requests {
            let reply = if has_diverged { Err(NOT_SENT.to_owned()) } else { server.apply(request) };
            let stored = match reply {
                Ok(stored) => stored,
                Err(refusal) => {
                    has_diverged |= refusal == ONLY_SERVER_SIDE;
                    // Hide the case's namespace, whose name changes whenever a case is added.
                    answers.push(refusal.replace(&case.namespace, "NS"));
                    continue;
                }
            };

            let kind = text(&request.object, "/kind");
            if kind == "PersistentVolumeClaim" {
                bind_claim(server, &stored);
            }
            let defaults = applied_defaults(cases, case, &request.object, &stored);
            let plain = plain_defaults.get(kind).cloned().unwrap_or_default();
            answers.push(accepted_answer(&defaults, &plain));
            plain_defaults.entry(kind).or_insert(defaults);
        }

        // Deleting a Service frees its address and its node ports for the next case.
        for request in case.requests.iter().filter(|request| request.object["kind"] == "Service") {
            server.delete(&request.object);
        }
    }
    answers
}

/// Returns `ok`, followed by the defaults that differ from those of the kind's plain object.
///
/// `!` marks a default that only the plain object got. For example, a StatefulSet that sets its own
/// `replicas` has the answer `ok !/spec/replicas=1`.
fn accepted_answer(defaults: &BTreeSet<String>, plain_defaults: &BTreeSet<String>) -> String {
    let mut words = vec!["ok".to_owned()];
    words.extend(defaults.difference(plain_defaults).cloned());
    words.extend(plain_defaults.difference(defaults).map(|missing| format!("!{missing}")));
    words.join(" ")
}

/// Binds a claim as the controller would, unless it has the label `pending`.
fn bind_claim(server: &mut dyn ComparedServer, claim: &Value) {
    if claim["status"]["phase"] == "Bound" || json::has(claim, "/metadata/labels/pending") {
        return;
    }

    let volume_name = claim["spec"]["volumeName"].as_str().unwrap_or("disk");
    server.control(claim, &json!({ "spec": { "volumeName": volume_name } }));
    let capacity = &claim["spec"]["resources"]["requests"];
    server.control(claim, &json!({ "status": { "phase": "Bound", "capacity": capacity } }));
}

/// Returns `pointer=value` for each field that the server added, changed or dropped.
///
/// `~` stands for the spec of a pod template, `NS` for the case's namespace, and `*` for a value
/// that each server allocates itself.
fn applied_defaults(
    cases: &DifferentialCases,
    case: &DifferentialCase,
    sent: &Value,
    stored: &Value,
) -> BTreeSet<String> {
    let sent = flatten(sent);
    let stored = flatten(stored);
    // `cases.yaml` lists the fields that are not compared, and those that each server chooses.
    let ignored = json::strings(&cases.file, "/ignored");
    let allocated = json::strings(&cases.file, "/allocated");

    let dropped = sent.keys().filter(|pointer| !stored.contains_key(*pointer));
    let mut changes: Vec<String> = dropped.map(|pointer| format!("{pointer}=")).collect();
    for (pointer, value) in &stored {
        if sent.get(pointer) == Some(value) {
            continue;
        }
        // `clusterIP: None` marks a headless Service, and is not an allocated address.
        let is_allocated = value != "None" && contains_any(pointer, &allocated);
        let value = if is_allocated { "*" } else { value.as_str() };
        changes.push(format!("{pointer}={value}"));
    }

    changes
        .iter()
        .filter(|change| !contains_any(change, &ignored))
        .map(|change| change.replace("/spec/jobTemplate", "").replace("/spec/template/spec", "~"))
        .map(|change| change.replace(&case.namespace, "NS"))
        .collect()
}

fn contains_any(text: &str, parts: &[String]) -> bool {
    parts.iter().any(|part| text.contains(part.as_str()))
}

/// Returns the object's non-empty scalar values by JSON pointer, with quantities in canonical form.
fn flatten(object: &Value) -> BTreeMap<String, String> {
    let mut leaves = BTreeMap::new();
    collect_leaves(object, "", &mut leaves);
    leaves
}

fn collect_leaves(value: &Value, path: &str, leaves: &mut BTreeMap<String, String>) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                collect_leaves(field, &pointer::join(path, name), leaves);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect_leaves(item, &format!("{path}/{index}"), leaves);
            }
        }
        _ if value.is_null() || *value == "" => {}
        _ => {
            leaves.insert(path.to_owned(), leaf_text(value, path));
        }
    }
}

fn leaf_text(value: &Value, path: &str) -> String {
    let holds_quantity = path.contains("/resources/") || path.ends_with("/sizeLimit");
    if holds_quantity && let Ok(quantity) = Quantity::of(value) {
        return quantity.to_string();
    }
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Removes everything from each `open` up to and including the next `close`.
pub(super) fn strip_bracketed(text: &str, open: &str, close: char) -> String {
    let mut parts = text.split(open);
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some((_, after)) = part.split_once(close) {
            kept.push_str(after);
        }
    }
    kept
}

/// Normalizes the path of a field, so that both servers name it alike.
pub(super) fn normalize_field(path: &str) -> String {
    strip_bracketed(path, "[", ']').replace("template.metadata", "template")
}

/// Returns the field on which our refusal and the real one agree, or `None` if they disagree.
///
/// They agree if our field is one that the real server refuses, or is above or below it. For
/// example, our `… is invalid: spec.template.spec: …` agrees with `invalid spec.template`, and the
/// result is `spec.template`. If they agree on a refusal that names no field, the result is empty.
pub(super) fn shared_field<'r>(ours: &str, real: &'r str) -> Option<&'r str> {
    // Compare messages without their remarks in parentheses, as the real one was recorded.
    let our_summary = strip_bracketed(ours, " (", ')');
    if real == MALFORMED || real.strip_prefix("forbidden ") == Some(our_summary.as_str()) {
        return Some("");
    }

    let (_, our_details) = ours.split_once(" is invalid: ")?;
    let (our_path, _) = our_details.split_once(": ")?;
    let our_field = normalize_field(our_path);

    let real_fields = real.strip_prefix("invalid ")?.split(' ');
    real_fields
        .filter(|real_field| {
            real_field.starts_with(our_field.as_str()) || our_field.starts_with(*real_field)
        })
        .max_by_key(|real_field| real_field.len())
}

/// Describes each request to which the servers give different answers.
pub(super) fn disagreements(
    cases: &DifferentialCases,
    ours: &[String],
    real: &[String],
) -> Vec<String> {
    let requests: Vec<&ApplyRequest> = cases.requests().collect();
    assert_eq!([ours.len(), real.len()], [requests.len(); 2]);

    let mut differences = Vec::new();
    for (request, (ours, real)) in requests.into_iter().zip(ours.iter().zip(real)) {
        if !agree(ours, real) {
            differences.push(format!("{}\n  ours: {ours}\n  real: {real}", request.title));
        }
    }
    differences
}

fn agree(ours: &str, real: &str) -> bool {
    match real {
        NOT_SENT => true,
        ONLY_SERVER_SIDE => ours.starts_with("ok"),
        _ if ours.starts_with("ok") => ours == real,
        _ => shared_field(ours, real).is_some(),
    }
}
