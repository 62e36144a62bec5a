//! Validates names and labels, and the keys of ConfigMaps and Secrets.
//!
//! Each failed check adds a refusal to `report`.

use super::words::{self, RefusalCollector};
use crate::object::pointer;
use serde_json::Value;

pub(super) fn check(report: &mut RefusalCollector<'_>) {
    check_name(report);
    check_labels(report, "/metadata/labels");
    if matches!(report.object.kind(), "ConfigMap" | "Secret") {
        check_data_keys(report);
        check_tls_keys(report);
    }
}

fn check_name(report: &mut RefusalCollector<'_>) {
    let at = "/metadata/name";
    let kind = report.object.kind();
    let name = report.text(at);

    // The names of RBAC objects only have to be segments of a path.
    let is_rbac = matches!(kind, "Role" | "ClusterRole" | "RoleBinding" | "ClusterRoleBinding");
    if is_rbac && name.is_some() {
        return;
    }
    if name.is_none_or(str::is_empty) {
        report.required(at, "name or generateName is required");
        return;
    }

    let (is_valid, message): (fn(&str) -> bool, &str) = match kind {
        "Service" => (words::is_dns_1035_label, words::DNS_1035_LABEL_MESSAGE),
        "Namespace" => (words::is_dns_label, words::DNS_LABEL_MESSAGE),
        _ => (words::is_subdomain, words::SUBDOMAIN_MESSAGE),
    };
    report.name(at, is_valid, message);
}

/// Checks the keys and values of the map of labels at a pointer.
pub(super) fn check_labels(report: &mut RefusalCollector<'_>, at: &str) {
    let Some(labels) = report.at(at).and_then(Value::as_object) else { return };
    for (key, value) in labels {
        let label_at = pointer::join(at, key);

        if !is_label_key(key) {
            let field = pointer::dotted(&report.object.json, at);
            let message = format!(
                "Invalid value: \"{key}\": name part must consist of alphanumeric characters, \
                 '-', '_' or '.', and must start and end with an alphanumeric character (e.g. \
                 'MyName',  or 'my.name',  or '123-abc', regex used for validation is \
                 '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
            );
            report.refuse_as(&label_at, &field, message);
        }

        if value.as_str().is_some_and(|value| !words::is_label_value(value)) {
            let field = pointer::dotted(&report.object.json, at);
            let message = format!(
                "Invalid value: {value}: a valid label must be an empty string or consist of \
                 alphanumeric characters, '-', '_' or '.', and must start and end with an \
                 alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex \
                 used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"
            );
            report.refuse_as(&label_at, &field, message);
        }
    }
}

/// Whether a key has the form `NAME` or `SUBDOMAIN/NAME`.
fn is_label_key(key: &str) -> bool {
    let is_name = |name: &str| !name.is_empty() && words::is_label_value(name);
    match key.split_once('/') {
        Some((prefix, name)) => is_name(name) && words::is_subdomain(prefix),
        None => is_name(key),
    }
}

fn check_data_keys(report: &mut RefusalCollector<'_>) {
    for field in ["data", "binaryData", "stringData"] {
        let at = format!("/{field}");
        let Some(entries) = report.at(&at).and_then(Value::as_object) else { continue };

        for key in entries.keys().filter(|key| !words::is_data_key(key)) {
            let message = format!(
                "Invalid value: \"{key}\": a valid config key must consist of alphanumeric \
                 characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', \
                 regex used for validation is '[-._a-zA-Z0-9]+')"
            );
            report.refuse_as(&pointer::join(&at, key), &format!("{field}[{key}]"), message);
        }
    }
}

/// Checks that a TLS Secret has both a certificate and a key.
fn check_tls_keys(report: &mut RefusalCollector<'_>) {
    if report.text("/type") != Some("kubernetes.io/tls") {
        return;
    }

    for key in ["tls.crt", "tls.key"] {
        let is_in = |field: &str| report.at(&pointer::join(field, key)).is_some();
        if !is_in("/data") && !is_in("/stringData") {
            report.refuse_as("/data", &format!("data[{key}]"), "Required value");
        }
    }
}
