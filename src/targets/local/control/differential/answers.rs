//! Sends the cases to a server, and writes each answer as one line that can be compared.

use super::{
    super::json::{self, list, text},
    cases::{Cases, Request},
};
use crate::manifest::{Quantity, pointer};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Server-side apply is refused, and `kubectl apply` is not.
pub(super) const ONLY_SERVER_SIDE: &str = "accepted from kubectl apply only";
/// After that answer the two servers have different objects, so the case ends.
const NOT_SENT: &str = "not sent";
/// A refusal that names no field, such as that of an unknown one.
pub(super) const MALFORMED: &str = "malformed";

pub(super) trait Server {
    /// Creates an object of a setting.
    fn create(&mut self, object: &Value);
    /// The object as it is stored, or the refusal.
    fn apply(&mut self, request: &Request) -> Result<Value, String>;
    /// Changes the spec or the status as a controller would.
    fn control(&mut self, object: &Value, patch: &Value);
    /// Deletes the object if it exists.
    fn delete(&mut self, object: &Value);
}

pub(super) fn prepare(server: &mut dyn Server, cases: &Cases) {
    for object in
        list(&cases.file, "/cluster").iter().chain(cases.all.iter().flat_map(|case| &case.setting))
    {
        server.create(object);
        if object["kind"] == "ResourceQuota" {
            start_counting(server, object);
        }
    }
    for case in cases.all.iter().filter(|case| case.is_deleted) {
        server.delete(&case.setting[0]);
    }
}

/// What the controller does to a quota in an empty namespace. The API server counts from there.
pub(super) fn start_counting(server: &mut dyn Server, quota: &Value) {
    let used: BTreeMap<&String, &str> =
        json::map(quota, "/spec/hard").keys().map(|name| (name, "0")).collect();
    server.control(quota, &json!({ "status": { "hard": quota["spec"]["hard"], "used": used } }));
}

/// One for each request. `ok` is followed by the defaults that differ from those of the kind's
/// plain object; `!` marks one that is missing.
pub(super) fn answers(server: &mut dyn Server, cases: &Cases) -> Vec<String> {
    let (mut answers, mut usual) =
        (Vec::<String>::new(), BTreeMap::<&str, BTreeSet<String>>::new());
    for case in &cases.all {
        let mut has_ended = false;
        for request in &case.requests {
            let (sent, kind) = (&request.object, text(&request.object, "/kind"));
            let reply = if has_ended { Err(NOT_SENT.to_owned()) } else { server.apply(request) };
            has_ended |= reply.as_ref().is_err_and(|refusal| refusal == ONLY_SERVER_SIDE);
            answers.push(match reply {
                Err(refusal) => refusal.replace(&case.namespace, "NS"),
                Ok(stored) => {
                    if kind == "PersistentVolumeClaim" {
                        bind(server, &stored);
                    }
                    let found: BTreeSet<String> = defaults(cases, sent, &stored)
                        .iter()
                        .map(|fact| fact.replace(&case.namespace, "NS"))
                        .collect();
                    let plain = usual.get(kind).cloned().unwrap_or_default();
                    let missing = plain.difference(&found).map(|fact| format!("!{fact}"));
                    let words: Vec<String> = ["ok".to_owned()]
                        .into_iter()
                        .chain(found.difference(&plain).cloned())
                        .chain(missing)
                        .collect();
                    usual.entry(kind).or_insert(found);
                    words.join(" ")
                }
            });
        }
        // Its address and its node ports are free for the next case.
        for request in case.requests.iter().filter(|request| request.object["kind"] == "Service") {
            server.delete(&request.object);
        }
    }
    answers
}

fn bind(server: &mut dyn Server, claim: &Value) {
    if claim["status"]["phase"] != "Bound" && !json::has(claim, "/metadata/labels/pending") {
        server.control(claim, &json!({ "spec": { "volumeName": claim["spec"]["volumeName"].as_str().unwrap_or("disk") } }));
        server.control(claim, &json!({ "status": { "phase": "Bound", "capacity": claim["spec"]["resources"]["requests"] } }));
    }
}

/// `pointer=value` for each field that the server added, changed or dropped. `~` is the spec of a
/// pod.
fn defaults(cases: &Cases, sent: &Value, stored: &Value) -> Vec<String> {
    let [sent, stored] = [sent, stored].map(|object| {
        let mut found = BTreeMap::new();
        leaves(object, "", &mut found);
        found
    });
    let [ignored, allocated] =
        ["/ignored", "/allocated"].map(|name| json::strings(&cases.file, name));
    let mut facts: Vec<String> =
        sent.keys().filter(|at| !stored.contains_key(*at)).map(|at| format!("{at}=")).collect();
    for (at, value) in stored.iter().filter(|(at, value)| sent.get(*at) != Some(*value)) {
        let is_allocated =
            value != "None" && allocated.iter().any(|part| at.contains(part.as_str()));
        facts.push(format!("{at}={}", if is_allocated { "*" } else { value.as_str() }));
    }
    facts.retain(|fact| !ignored.iter().any(|part| fact.contains(part.as_str())));
    facts
        .iter()
        .map(|fact| fact.replace("/spec/jobTemplate", "").replace("/spec/template/spec", "~"))
        .collect()
}

/// The values that are not empty, with amounts by size.
fn leaves(value: &Value, at: &str, found: &mut BTreeMap<String, String>) {
    match value {
        Value::Object(fields) => {
            fields.iter().for_each(|(name, value)| leaves(value, &pointer::join(at, name), found))
        }
        Value::Array(items) => items
            .iter()
            .enumerate()
            .for_each(|(index, item)| leaves(item, &format!("{at}/{index}"), found)),
        _ if value.is_null() || *value == "" => {}
        _ => {
            let amount = Quantity::of(value)
                .ok()
                .filter(|_| at.contains("/resources/") || at.ends_with("/sizeLimit"));
            let written = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            found.insert(at.to_owned(), amount.map_or(written, |amount| amount.to_string()));
        }
    }
}

/// The text without what is in such brackets.
pub(super) fn without(text: &str, open: &str, close: char) -> String {
    let mut parts = text.split(open);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |kept, part| kept + part.split_once(close).map_or("", |(_, after)| after))
}

/// A field as both servers name it.
pub(super) fn field(name: &str) -> String {
    without(name, "[", ']').replace("template.metadata", "template")
}

/// The field that the real server refuses too, if ours is that one, or above it, or below it. A
/// refusal without fields has an empty one.
pub(super) fn shared_field<'r>(ours: &str, real: &'r str) -> Option<&'r str> {
    if real == MALFORMED
        || real.strip_prefix("forbidden ") == Some(without(ours, " (", ')').as_str())
    {
        return Some("");
    }
    let ours = field(ours.split_once(" is invalid: ")?.1.split_once(": ")?.0);
    let shared = real
        .strip_prefix("invalid ")?
        .split(' ')
        .filter(|real| real.starts_with(ours.as_str()) || ours.starts_with(*real));
    shared.max_by_key(|real| real.len())
}

/// The requests to which the servers give different answers.
pub(super) fn disagreements(cases: &Cases, ours: &[String], real: &[String]) -> Vec<String> {
    let requests: Vec<&Request> = cases.all.iter().flat_map(|case| &case.requests).collect();
    assert_eq!([ours.len(), real.len()], [requests.len(); 2]);
    let mut found = Vec::new();
    for (request, (ours, real)) in requests.into_iter().zip(ours.iter().zip(real)) {
        let agree = match real.as_str() {
            NOT_SENT => true,
            ONLY_SERVER_SIDE => ours.starts_with("ok"),
            _ if ours.starts_with("ok") => ours == real,
            _ => shared_field(ours, real).is_some(),
        };
        if !agree {
            found.push(format!("{}\n  ours: {ours}\n  real: {real}", request.title));
        }
    }
    found
}
