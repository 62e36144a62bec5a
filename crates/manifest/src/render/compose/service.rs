//! Converts a Compose service into a Deployment.
//!
//! Each value that is written into the Deployment keeps the location of the Compose field that it
//! comes from, so that findings point to the user's file.

use super::{
    Project, SERVICE_LABEL,
    canonical::scalar,
    command::SplitCommand,
    names::to_kubernetes_name,
    port::{ComposePort, port_entries},
};
use crate::{
    Object, Place, RemarkKind,
    object::{
        json::{has, list, map, text},
        pointer,
        remark::InputRemark,
    },
};
use k8s_openapi::jiff::SignedDuration;
use serde_json::{Value, json};
use std::collections::HashSet;

/// The JSON pointer to the pod spec of a Deployment.
pub(super) const POD_POINTER: &str = "/spec/template/spec";
/// The JSON pointer to the only container of a Deployment.
pub(super) const CONTAINER_POINTER: &str = "/spec/template/spec/containers/0";

// Docker's defaults for `stop_grace_period` and `healthcheck`.
const DEFAULT_GRACE_SECONDS: i64 = 10;
const DEFAULT_INTERVAL_SECONDS: i64 = 30;
const DEFAULT_TIMEOUT_SECONDS: i64 = 30;
const DEFAULT_RETRIES: i64 = 3;

/// Returns the ID of a user or group. It must be a number, or a name from the official images.
pub(super) fn user_id(name: &str) -> Option<u32> {
    match name {
        "root" => Some(0),
        "redis" | "valkey" => Some(999),
        "nobody" | "nogroup" => Some(65534),
        number => number.parse().ok(),
    }
}

/// Returns the number of containers of a service.
pub(super) fn replicas(service: &Value) -> u64 {
    let count = |value: &Value| value.as_u64().or_else(|| value.as_str()?.parse().ok());
    count(&service["deploy"]["replicas"]).or_else(|| count(&service["scale"])).unwrap_or(1)
}

/// Builds the Deployment of one service, field by field.
pub(super) struct ServiceConverter<'p> {
    pub(super) project: &'p Project,
    /// The name of the service, as it is written in the Compose file.
    pub(super) name: &'p str,
    pub(super) service: &'p Value,
    pub(super) deployment: Object,
    /// The claims, ConfigMaps and Secrets that the Deployment mounts.
    pub(super) mounted_objects: Vec<Object>,
    pub(super) remarks: Vec<InputRemark>,
}

/// Appends an entry to the list at a JSON pointer, and records `place` as its source.
pub(super) fn append(object: &mut Object, list_pointer: &str, entry: Value, place: &Place) {
    let json_pointer = format!("{list_pointer}/{}", list(&object.json, list_pointer).len());
    set_with_source(object, &json_pointer, entry, place);
}

/// Sets the value at a JSON pointer, and records `place` as its source.
pub(super) fn set_with_source(
    object: &mut Object,
    json_pointer: &str,
    value: Value,
    place: &Place,
) {
    pointer::set(&mut object.json, json_pointer, value);
    object.places.insert(json_pointer.to_owned(), place.clone());
}

impl<'p> ServiceConverter<'p> {
    /// Converts a service that has an image. Returns its objects and the remarks about it.
    ///
    /// The first object is the Deployment, which is named `deployment_name`.
    pub(super) fn convert(
        project: &'p Project,
        name: &'p str,
        service: &'p Value,
        deployment_name: &str,
    ) -> (Vec<Object>, Vec<InputRemark>) {
        let place = project.place(name, "", "");
        let places = [(CONTAINER_POINTER.to_owned(), place.clone())].into();
        let deployment =
            Object::written(empty_deployment(name, service, deployment_name), places, place);
        let mut converter = Self {
            project,
            name,
            service,
            deployment,
            mounted_objects: Vec::new(),
            remarks: Vec::new(),
        };

        converter.set_from_field(
            &format!("{CONTAINER_POINTER}/image"),
            service["image"].clone(),
            "image",
        );
        converter.add_environment();
        // Compose's `entrypoint` is Kubernetes' `command`, and Compose's `command` is `args`.
        converter.set_command("entrypoint", "command");
        converter.set_command("command", "args");
        converter.set_process_options();
        converter.set_user();
        converter.set_memory_limit();
        converter.set_readiness_probe();
        converter.add_mounts();
        converter.add_ports();

        let mut objects = vec![converter.deployment];
        objects.extend(converter.mounted_objects);
        (objects, converter.remarks)
    }

    /// Returns the location of a field of the service. If `entry` is not empty, returns the
    /// location of the field's entry with that key or text.
    pub(super) fn place(&self, field: &str, entry: &str) -> Place {
        self.project.place(self.name, field, entry)
    }

    /// Sets a value of the Deployment, and records this field of the service as its source.
    fn set_from_field(&mut self, json_pointer: &str, value: Value, field: &str) {
        let place = self.place(field, "");
        set_with_source(&mut self.deployment, json_pointer, value, &place);
    }

    pub(super) fn remark(&mut self, field: &str, entry: &str, message: String) {
        self.remarks.push((RemarkKind::Note, self.place(field, entry), message));
    }

    fn add_environment(&mut self) {
        for (name, value) in map(self.service, "/environment") {
            if value.is_null() {
                continue;
            }
            let place = self.place("environment", name);
            let variable = json!({ "name": name, "value": escape_references(&scalar(value)) });
            append(&mut self.deployment, &format!("{CONTAINER_POINTER}/env"), variable, &place);
        }
    }

    /// Splits the Compose `field` of the service into words, and stores them in `container_field`.
    fn set_command(&mut self, field: &str, container_field: &str) {
        if self.service[field].is_null() {
            return;
        }
        let Some(SplitCommand { words, cut_at }) = SplitCommand::parse(&self.service[field]) else {
            return;
        };

        // No shell runs the command. Of `redis-server && echo done`, Compose keeps only the words
        // before `&&`.
        if let Some(operator) = cut_at {
            let message = format!(
                "Docker Compose drops `{field}` of {} from `{operator}` on: quote it, or use \
                 `sh -c`",
                self.name
            );
            self.remark(field, "", message);
        }

        let words: Vec<String> = words.iter().map(|word| escape_references(word)).collect();
        self.set_from_field(&format!("{CONTAINER_POINTER}/{container_field}"), json!(words), field);
    }

    /// Sets the working directory, the host name and the grace period.
    fn set_process_options(&mut self) {
        if let Some(folder) = self.service["working_dir"].as_str() {
            self.set_from_field(
                &format!("{CONTAINER_POINTER}/workingDir"),
                json!(folder),
                "working_dir",
            );
        }

        if let Some(host) = self.service["hostname"].as_str()
            && is_dns_label(host)
        {
            self.set_from_field(&format!("{POD_POINTER}/hostname"), json!(host), "hostname");
        }

        let grace = seconds(&self.service["stop_grace_period"]).unwrap_or(DEFAULT_GRACE_SECONDS);
        let json_pointer = format!("{POD_POINTER}/terminationGracePeriodSeconds");
        self.set_from_field(&json_pointer, json!(grace), "stop_grace_period");
    }

    /// Converts `user`, which has the form `USER[:GROUP]`.
    fn set_user(&mut self) {
        let user = scalar(&self.service["user"]);
        let mut parts = user.split(':');
        let Some(uid) = parts.next().and_then(user_id) else {
            // A name such as `app` is defined only in the image's `/etc/passwd`.
            if has(self.service, "/user") {
                let message = format!(
                    "the user {user} of {} is known to its image alone: give its number",
                    self.name
                );
                self.remark("user", "", message);
            }
            return;
        };

        let gid = parts.next().and_then(user_id);
        let context = json!({
            "runAsUser": uid,
            "runAsGroup": gid.unwrap_or(0),
            // A folder of the host is assumed to belong to this user.
            "fsGroup": gid.unwrap_or(uid),
        });
        self.set_from_field(&format!("{POD_POINTER}/securityContext"), context, "user");
    }

    fn set_memory_limit(&mut self) {
        // An invalid size sets no limit. The validation of the service reports it.
        if let Some((field, Some(limit))) = memory_limit(self.service) {
            let resources = json!({ "limits": { "memory": limit } });
            self.set_from_field(&format!("{CONTAINER_POINTER}/resources"), resources, field);
        }
    }

    /// Converts `healthcheck` into a readiness probe.
    ///
    /// The probe runs each second, so that a scenario does not wait long for the first result. It
    /// takes as long to give up as the health check does: 3 retries at an interval of 30 s become a
    /// `failureThreshold` of 90.
    fn set_readiness_probe(&mut self) {
        let check = &self.service["healthcheck"];
        let command: Vec<String> =
            health_check_command(check).into_iter().map(escape_references).collect();
        if check["disable"] == true || command.is_empty() {
            return;
        }

        let interval = seconds(&check["interval"]).unwrap_or(DEFAULT_INTERVAL_SECONDS);
        let retries = check["retries"].as_i64().unwrap_or(DEFAULT_RETRIES);
        let timeout = seconds(&check["timeout"]).unwrap_or(DEFAULT_TIMEOUT_SECONDS);
        let probe = json!({
            "exec": { "command": command },
            "periodSeconds": 1,
            "failureThreshold": (interval * retries).max(1),
            "timeoutSeconds": timeout.max(1),
        });
        self.set_from_field(&format!("{CONTAINER_POINTER}/readinessProbe"), probe, "healthcheck");
    }

    fn add_ports(&mut self) {
        let mut added_names = HashSet::new();
        for entry in port_entries(self.service) {
            let Some(port) = ComposePort::parse_single(entry) else {
                let message = format!("a range of ports of {} is ignored", self.name);
                self.remark("ports", text(entry, ""), message);
                continue;
            };
            if !added_names.insert(port.name()) {
                continue;
            }

            let place = self.place("ports", &port.target.to_string());
            let container_port = json!({
                "name": port.name(),
                "containerPort": port.target,
                "protocol": port.protocol,
            });
            append(
                &mut self.deployment,
                &format!("{CONTAINER_POINTER}/ports"),
                container_port,
                &place,
            );
        }
    }
}

/// Returns the JSON of a Deployment with one container that has no image or settings yet.
fn empty_deployment(name: &str, service: &Value, deployment_name: &str) -> Value {
    let labels = json!({ SERVICE_LABEL: name });
    let container = json!({ "name": deployment_name, "env": [], "ports": [], "volumeMounts": [] });
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": { "name": deployment_name, "labels": labels },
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
                    "containers": [container],
                    "volumes": [],
                },
            },
        },
    })
}

fn is_dns_label(host: &str) -> bool {
    (1..64).contains(&host.len()) && to_kubernetes_name(host) == host
}

/// Returns the words of the command that a `healthcheck` runs, or none if it runs no command.
fn health_check_command(check: &Value) -> Vec<&str> {
    let test: Vec<&str> = list(check, "/test").iter().filter_map(Value::as_str).collect();
    match test.split_first() {
        Some((&"CMD", words)) => words.to_vec(),
        Some((&"CMD-SHELL", words)) => {
            ["sh", "-c"].into_iter().chain(words.iter().copied()).collect()
        }
        _ => Vec::new(),
    }
}

/// Parses a duration such as `1m30s` into whole seconds, rounded up.
fn seconds(duration: &Value) -> Option<i64> {
    let duration: SignedDuration = duration.as_str()?.parse().ok()?;
    Some(duration.as_secs() + i64::from(duration.subsec_nanos() > 0))
}

/// Returns the field that limits the memory of a service, and the limit as a Kubernetes quantity.
///
/// The quantity is `None` if the value is not a valid size. Zero and -1 mean no limit.
pub(super) fn memory_limit(service: &Value) -> Option<(&'static str, Option<String>)> {
    for field in ["deploy/resources/limits/memory", "mem_limit"] {
        let Some(value) = service.pointer(&format!("/{field}")) else { continue };
        let size = scalar(value).to_uppercase();
        let unit_start = size.find(|letter: char| letter.is_alphabetic() || letter == ' ');
        let (number, unit) = size.split_at(unit_start.unwrap_or(size.len()));
        let number = number.parse::<f64>().ok();

        // A text that is no number, such as `lots`, is meant as a limit, although an invalid one.
        let is_limit = !size.is_empty() && number.is_none_or(|number| number > 0.0);
        if is_limit {
            let quantity = match (number, quantity_suffix(unit)) {
                (Some(number), Some(suffix)) => Some(format!("{number}{suffix}")),
                _ => None,
            };
            return Some((field, quantity));
        }
    }
    None
}

/// Converts a Docker unit in upper case, such as `MB`, into a Kubernetes suffix, such as `Mi`.
/// Returns `None` for an unknown unit.
fn quantity_suffix(unit: &str) -> Option<String> {
    match unit.trim_start().split_at_checked(1) {
        None | Some(("B", "")) => Some(String::new()),
        Some((prefix @ ("K" | "M" | "G" | "T" | "P"), "" | "B" | "IB")) => {
            Some(format!("{prefix}i"))
        }
        Some(_) => None,
    }
}

/// Escapes `$(` and `$$`, which Kubernetes would expand and Docker does not. For example,
/// `$(hostname)` becomes `$$(hostname)`.
fn escape_references(text: &str) -> String {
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
    use crate::expand;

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
                    &expand(&escape_references(text), &|name| (name == "A")
                        .then(|| "value".to_owned())),
                    text
                );
            }
        }
    }
}
