//! Makes a Deployment of a service.

use super::{Project, Remarks, SERVICE, canonical::scalar, command::Command, port::Port};
use crate::manifest::{
    Object, Place,
    object::{
        json::{has, list, map, text},
        pointer,
    },
};
use k8s_openapi::jiff::SignedDuration;
use serde_json::{Value, json};
use std::collections::HashSet;

pub(super) const POD: &str = "/spec/template/spec";
pub(super) const CONTAINER: &str = "/spec/template/spec/containers/0";

/// The number of a user or group of the official images.
pub(super) fn user_id(name: &str) -> Option<u32> {
    match name {
        "root" => Some(0),
        "redis" | "valkey" => Some(999),
        "nobody" | "nogroup" => Some(65534),
        number => number.parse().ok(),
    }
}

pub(super) fn replicas(service: &Value) -> u64 {
    let count = |value: &Value| value.as_u64().or_else(|| value.as_str()?.parse().ok());
    count(&service["deploy"]["replicas"]).or_else(|| count(&service["scale"])).unwrap_or(1)
}

/// A service in the making.
pub(super) struct Pod<'p> {
    pub(super) project: &'p Project,
    /// As the file has it.
    pub(super) name: &'p str,
    pub(super) service: &'p Value,
    pub(super) deployment: Object,
    /// What it needs.
    pub(super) others: Vec<Object>,
    pub(super) remarks: Remarks,
}

/// Appends to a list of an object, and says where the entry comes from.
pub(super) fn append(object: &mut Object, list_at: &str, entry: Value, place: &Place) {
    let at = format!("{list_at}/{}", list(&object.json, list_at).len());
    put(object, &at, entry, place);
}

pub(super) fn put(object: &mut Object, at: &str, value: Value, place: &Place) {
    pointer::set(&mut object.json, at, value);
    object.places.insert(at.to_owned(), place.clone());
}

impl<'p> Pod<'p> {
    /// The objects of a service that has an image, and what is to be said of it.
    pub(super) fn of(
        project: &'p Project,
        name: &'p str,
        service: &'p Value,
        workload: &str,
    ) -> (Vec<Object>, Remarks) {
        let (labels, place) = (json!({ SERVICE: name }), project.place(name, "", ""));
        let json = json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": { "name": workload, "labels": labels },
            "spec": {
                "replicas": replicas(service),
                "strategy": { "type": "Recreate" },
                "selector": { "matchLabels": labels },
                "template": {
                    "metadata": { "labels": labels },
                    "spec": {
                        "enableServiceLinks": false,
                        "automountServiceAccountToken": false,
                        "initContainers": [],
                        "containers": [{ "name": workload, "env": [], "ports": [], "volumeMounts": [] }],
                        "volumes": [],
                    },
                },
            },
        });
        let mut deployment = Object::made(json, place.clone());
        deployment.places.insert(CONTAINER.to_owned(), place);
        let mut pod = Self {
            project,
            name,
            service,
            deployment,
            others: Vec::new(),
            remarks: Remarks::new(),
        };
        pod.put(&format!("{CONTAINER}/image"), service["image"].clone(), "image");
        pod.environment();
        pod.words("entrypoint", "command");
        pod.words("command", "args");
        pod.process();
        pod.health();
        pod.storage();
        pod.ports();
        (std::iter::once(pod.deployment).chain(pod.others).collect(), pod.remarks)
    }

    /// Where a field of the service stands, or its entry with that key or text.
    pub(super) fn place(&self, field: &str, holding: &str) -> Place {
        self.project.place(self.name, field, holding)
    }

    fn put(&mut self, at: &str, value: Value, field: &str) {
        let place = self.place(field, "");
        put(&mut self.deployment, at, value, &place);
    }

    pub(super) fn remark(&mut self, field: &str, holding: &str, words: String) {
        self.remarks.push((self.place(field, holding), words));
    }

    fn environment(&mut self) {
        for (name, value) in
            map(self.service, "/environment").iter().filter(|(_, value)| !value.is_null())
        {
            let value = scalar(value);
            let place = self.place("environment", name);
            let variable = json!({ "name": name, "value": literal(&value) });
            append(&mut self.deployment, &format!("{CONTAINER}/env"), variable, &place);
        }
    }

    fn words(&mut self, field: &str, to: &str) {
        let Some(Command { words, cut_at }) =
            Command::of(&self.service[field]).filter(|_| !self.service[field].is_null())
        else {
            return;
        };
        if let Some(operator) = cut_at {
            self.remark(
                field,
                "",
                format!(
                    "Docker Compose drops `{field}` of {} from `{operator}` on: quote it, or use \
                     `sh -c`",
                    self.name
                ),
            );
        }
        let words: Vec<String> = words.iter().map(|word| literal(word)).collect();
        self.put(&format!("{CONTAINER}/{to}"), json!(words), field);
    }

    fn process(&mut self) {
        if let Some(folder) = self.service["working_dir"].as_str() {
            self.put(&format!("{CONTAINER}/workingDir"), json!(folder), "working_dir");
        }
        if let Some(host) = self.service["hostname"]
            .as_str()
            .filter(|host| (1..64).contains(&host.len()) && super::names::allowed(host) == *host)
        {
            self.put(&format!("{POD}/hostname"), json!(host), "hostname");
        }
        let grace = seconds(&self.service["stop_grace_period"]).unwrap_or(10);
        self.put(
            &format!("{POD}/terminationGracePeriodSeconds"),
            json!(grace),
            "stop_grace_period",
        );
        let user = scalar(&self.service["user"]);
        let mut ids = user.split(':').map(user_id);
        if let Some(id) = ids.next().flatten() {
            let group = ids.next().flatten();
            // A folder of the host is taken to belong to this user.
            self.put(
                &format!("{POD}/securityContext"),
                json!({ "runAsUser": id, "runAsGroup": group.unwrap_or(0), "fsGroup": group.unwrap_or(id) }),
                "user",
            );
        } else if has(self.service, "/user") {
            self.remark(
                "user",
                "",
                format!(
                    "the user {user} of {} is known to its image alone: give its number",
                    self.name
                ),
            );
        }
        if let Some((field, Some(limit))) = memory_limit(self.service) {
            self.put(
                &format!("{CONTAINER}/resources"),
                json!({ "limits": { "memory": limit } }),
                field,
            );
        }
    }

    /// The health check is asked each second, so that nobody waits for the first answer, and takes
    /// as long to give up.
    fn health(&mut self) {
        let check = &self.service["healthcheck"];
        let words = match list(check, "/test")
            .iter()
            .filter_map(Value::as_str)
            .collect::<Vec<_>>()
            .split_first()
        {
            Some((&"CMD", words)) => words.to_vec(),
            Some((&"CMD-SHELL", words)) => {
                ["sh", "-c"].into_iter().chain(words.iter().copied()).collect()
            }
            _ => return,
        };
        if check["disable"] == true || words.is_empty() {
            return;
        }
        let threshold =
            seconds(&check["interval"]).unwrap_or(30) * check["retries"].as_i64().unwrap_or(3);
        let probe = json!({
            "exec": { "command": words }, "periodSeconds": 1, "failureThreshold": threshold.max(1),
            "timeoutSeconds": seconds(&check["timeout"]).unwrap_or(30).max(1),
        });
        self.put(&format!("{CONTAINER}/readinessProbe"), probe, "healthcheck");
    }

    fn ports(&mut self) {
        let (service, mut seen) = (self.service, HashSet::new());
        for entry in ["/ports", "/expose"].into_iter().flat_map(|field| list(service, field)) {
            let Some(port) = Port::of(entry) else {
                self.remark(
                    "ports",
                    text(entry, ""),
                    format!("a range of ports of {} is ignored", self.name),
                );
                continue;
            };
            if seen.insert(port.name()) {
                let place = self.place("ports", &port.target.to_string());
                let own = json!({ "name": port.name(), "containerPort": port.target, "protocol": port.protocol });
                append(&mut self.deployment, &format!("{CONTAINER}/ports"), own, &place);
            }
        }
    }
}

/// `1m30s` in whole seconds, rounded up.
fn seconds(time: &Value) -> Option<i64> {
    let time: SignedDuration = time.as_str()?.parse().ok()?;
    Some(time.as_secs() + i64::from(time.subsec_nanos() > 0))
}

/// The field that limits the memory of a service, with the size as Kubernetes writes it, if it is
/// one. Zero and -1 are no limit.
pub(super) fn memory_limit(service: &Value) -> Option<(&'static str, Option<String>)> {
    ["deploy/resources/limits/memory", "mem_limit"].into_iter().find_map(|field| {
        let size = scalar(service.pointer(&format!("/{field}"))?).to_uppercase();
        let (number, unit) = size.split_at(
            size.find(|letter: char| letter.is_alphabetic() || letter == ' ').unwrap_or(size.len()),
        );
        let unit = match unit.trim_start().split_at_checked(1) {
            None | Some(("B", "")) => Some(String::new()),
            Some((prefix @ ("K" | "M" | "G" | "T" | "P"), "" | "B" | "IB")) => {
                Some(format!("{prefix}i"))
            }
            Some(_) => None,
        };
        let number = number.parse::<f64>().ok();
        let is_limit = !size.is_empty() && number.is_none_or(|number| number > 0.0);
        is_limit.then(|| (field, number.zip(unit).map(|(number, unit)| format!("{number}{unit}"))))
    })
}

/// Escapes `$(` and `$$`, which Kubernetes would expand and Docker does not.
fn literal(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if matches!(letter, '$' | '(') && escaped.ends_with('$') {
            escaped.push('$');
        }
        escaped.push(letter);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::expand;

    #[test]
    fn every_text_reaches_the_container_unchanged() {
        let mut texts = vec![String::new()];
        for _ in 0..7 {
            texts = texts
                .iter()
                .flat_map(|text| "$()A".chars().map(move |letter| format!("{text}{letter}")))
                .collect();
            for text in &texts {
                assert_eq!(
                    &expand(&literal(text), &|name| (name == "A").then(|| "value".to_owned())),
                    text
                );
            }
        }
    }
}
