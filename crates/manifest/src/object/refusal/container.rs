//! Validates one container: its name, image, ports, environment, resources, probes and mounts.
//!
//! Each failed check adds a refusal to `report`.
//!
//! `report` has two kinds of methods that add refusals:
//!
//! - `required`, `invalid`, `forbidden` and `duplicate` always add one, of the kind that the API
//!   server calls by that name.
//! - `needed`, `name`, `port`, `port_name`, `one_of` and `not_negative` check a field, and add one
//!   only if it is wrong. `needed` also returns the field's text, unless that is missing or empty.

use super::words::{self, RefusalCollector};
use crate::{Container, Quantity, object::pointer};
use serde_json::Value;
use std::collections::BTreeSet;

/// The detail for a refusal whose message is only `Required value`.
const NO_DETAIL: &str = "";

/// Checks all fields of a container. `volumes` has the names that the container may mount.
pub(super) fn check(
    report: &mut RefusalCollector<'_>,
    container: &Container<'_>,
    volumes: &BTreeSet<&str>,
) {
    let at = container.pointer.as_str();
    report.name(&format!("{at}/name"), words::is_dns_label, words::DNS_LABEL_MESSAGE);
    check_image(report, at);
    for field in ["runAsUser", "runAsGroup"] {
        check_user_id(report, &format!("{at}/securityContext/{field}"));
    }

    check_ports(report, container);
    check_environment(report, container);
    check_resources(report, at);
    check_probes(report, container);
    check_mounts(report, container, volumes);
}

fn check_image(report: &mut RefusalCollector<'_>, container_at: &str) {
    let image_at = format!("{container_at}/image");
    let image = report.needed(&image_at, NO_DETAIL);
    let has_outer_space = image.is_some_and(|image| image.trim() != image);
    // The API server accepts `image: "redis "` in the template of a Deployment. It refuses only the
    // pods that are created from it.
    if has_outer_space && report.object.kind() == "Pod" {
        report.invalid(&image_at, "must not have leading or trailing whitespace");
    }

    let policy_at = format!("{container_at}/imagePullPolicy");
    report.one_of(&policy_at, &["Always", "IfNotPresent", "Never"]);
}

/// Checks that a user or group ID is in the allowed range.
pub(super) fn check_user_id(report: &mut RefusalCollector<'_>, at: &str) {
    if report.integer(at).is_some_and(|id| !(0..=i64::from(i32::MAX)).contains(&id)) {
        report.invalid(at, "must be between 0 and 2147483647, inclusive");
    }
}

fn check_ports(report: &mut RefusalCollector<'_>, container: &Container<'_>) {
    let mut names = BTreeSet::new();
    for (at, port) in container.items("ports") {
        let number_at = format!("{at}/containerPort");
        // For the API server, a port number of 0 is the same as none.
        if port.get("containerPort").and_then(Value::as_i64).unwrap_or(0) == 0 {
            report.required(&number_at, NO_DETAIL);
        }
        report.port(&number_at);
        if port.get("hostPort").is_some_and(|host_port| *host_port != 0) {
            report.port(&format!("{at}/hostPort"));
        }
        report.one_of(&format!("{at}/protocol"), &["SCTP", "TCP", "UDP"]);

        let name_at = format!("{at}/name");
        let Some(name) = report.text(&name_at).filter(|name| !name.is_empty()) else { continue };
        report.port_name(&name_at, name);
        if !names.insert(name) {
            report.duplicate(&name_at);
        }
    }
}

fn check_environment(report: &mut RefusalCollector<'_>, container: &Container<'_>) {
    for (at, variable) in container.items("env") {
        let name_at = format!("{at}/name");
        let name = report.needed(&name_at, NO_DETAIL);
        if name.is_some_and(|name| name.contains('=') || name.chars().any(char::is_control)) {
            report.invalid(
                &name_at,
                "a valid environment variable name must consist only of printable ASCII \
                 characters other than '='",
            );
        }

        check_value_from(report, &format!("{at}/valueFrom"), variable);
    }
}

/// Checks the source of a variable's value. `at` is the pointer to the variable's `valueFrom`.
fn check_value_from(report: &mut RefusalCollector<'_>, at: &str, variable: &Value) {
    let Some(sources) = variable.get("valueFrom").and_then(Value::as_object) else { return };

    let value = variable.get("value").and_then(Value::as_str).unwrap_or_default();
    if !value.is_empty() {
        report.invalid(at, "may not be specified when `value` is not empty");
    }

    match sources.values().filter(|source| !source.is_null()).count() {
        0 => report.invalid(
            at,
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or \
             `secretKeyRef`",
        ),
        1 => {}
        _ => report.invalid(at, "may not have more than one field specified at a time"),
    }

    for source in ["configMapKeyRef", "secretKeyRef"] {
        if sources.get(source).is_some_and(Value::is_object) {
            report.needed(&format!("{at}/{source}/key"), NO_DETAIL);
        }
    }
}

fn check_resources(report: &mut RefusalCollector<'_>, container_at: &str) {
    let requests_at = format!("{container_at}/resources/requests");
    let limits_at = format!("{container_at}/resources/limits");

    for name in ["cpu", "memory", "ephemeral-storage"] {
        let request_at = pointer::join(&requests_at, name);
        let request = checked_quantity(report, &request_at);
        let limit = checked_quantity(report, &pointer::join(&limits_at, name));

        if let (Some(request), Some(limit)) = (request, limit)
            && request > limit
        {
            // The refusal points at the one request, but the server's message names the whole
            // `requests` map.
            let field = pointer::dotted(&report.object.json, &requests_at);
            let message = format!(
                "Invalid value: \"{request}\": must be less than or equal to {name} limit of \
                 {limit}"
            );
            report.refuse_as(&request_at, &field, message);
        }
    }
}

/// Returns the quantity at a pointer, and refuses it if it is negative.
fn checked_quantity(report: &mut RefusalCollector<'_>, at: &str) -> Option<Quantity> {
    let quantity = Quantity::of(report.at(at)?).ok()?;
    if quantity.is_negative() {
        report.invalid(at, "must be greater than or equal to 0");
    }
    Some(quantity)
}

fn check_probes(report: &mut RefusalCollector<'_>, container: &Container<'_>) {
    for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let at = format!("{}/{probe}", container.pointer);
        if !report.at(&at).is_some_and(Value::is_object) {
            continue;
        }
        // `init` is false for a sidecar, which is an init container with `restartPolicy: Always`.
        if container.init {
            let detail = "may not be set for init containers without restartPolicy=Always";
            report.forbidden(&at, detail);
            continue;
        }

        check_probe_handler(report, &at);
        let restarts_container = probe != "readinessProbe";
        check_probe_timing(report, &at, restarts_container);
    }
}

/// Checks that the probe has exactly one handler, and that the handler is complete.
fn check_probe_handler(report: &mut RefusalCollector<'_>, at: &str) {
    let handlers: Vec<&str> = ["exec", "httpGet", "tcpSocket", "grpc"]
        .into_iter()
        .filter(|handler| report.is_set(&format!("{at}/{handler}")))
        .collect();
    match handlers.as_slice() {
        [] => report.required(at, "must specify a handler type"),
        [_] => {}
        [_, second, ..] => {
            report.forbidden(&format!("{at}/{second}"), "may not specify more than 1 handler type");
        }
    }

    for handler in handlers {
        if handler == "exec" {
            let command_at = format!("{at}/exec/command");
            if report.has_no_items(&command_at) {
                report.required(&command_at, NO_DETAIL);
            }
        } else {
            let port_at = format!("{at}/{handler}/port");
            // The API server reads a missing port as 0.
            if report.at(&port_at).is_none() {
                report.refuse(&port_at, "Invalid value: 0: must be between 1 and 65535, inclusive");
            }
            report.port(&port_at);
        }
    }
}

fn check_probe_timing(report: &mut RefusalCollector<'_>, at: &str, restarts_container: bool) {
    for field in [
        "initialDelaySeconds",
        "timeoutSeconds",
        "periodSeconds",
        "successThreshold",
        "failureThreshold",
    ] {
        report.not_negative(&format!("{at}/{field}"));
    }

    let threshold_at = format!("{at}/successThreshold");
    if restarts_container && report.integer(&threshold_at).is_some_and(|threshold| threshold > 1) {
        report.invalid(&threshold_at, "must be 1");
    }
}

fn check_mounts(
    report: &mut RefusalCollector<'_>,
    container: &Container<'_>,
    volumes: &BTreeSet<&str>,
) {
    let mut paths = BTreeSet::new();
    for (at, _) in container.items("volumeMounts") {
        let name_at = format!("{at}/name");
        if let Some(volume) = report.needed(&name_at, NO_DETAIL)
            && !volumes.contains(volume)
        {
            report.refuse(&name_at, format!("Not found: \"{volume}\""));
        }

        let path_at = format!("{at}/mountPath");
        if let Some(path) = report.needed(&path_at, NO_DETAIL)
            && !paths.insert(path)
        {
            report.invalid(&path_at, "must be unique");
        }
    }
}
