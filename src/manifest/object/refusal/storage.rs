//! Claims, and the templates of claims: access modes and size.

use super::words::Report;
use crate::manifest::{Quantity, object::pointer};
use serde_json::Value;

pub(super) fn check(report: &mut Report<'_>) {
    match report.object.kind() {
        "PersistentVolumeClaim" => claim(report, "/spec"),
        "StatefulSet" => {
            for (template, _) in report.object.items_at("/spec/volumeClaimTemplates") {
                claim(report, &format!("{template}/spec"));
            }
        }
        _ => {}
    }
}

fn claim(report: &mut Report<'_>, spec: &str) {
    let at = format!("{spec}/accessModes");
    let modes: Vec<(String, &Value)> = report.object.items_at(&at).collect();
    if modes.is_empty() {
        report.required(&at, "at least 1 access mode is required");
    }
    let named = |field: &str| pointer::dotted(&report.object.json, &format!("{spec}/{field}"));
    let (mode_field, size_field) = (named("accessModes"), named("resources") + "[storage]");
    for (here, mode) in modes {
        let supported = ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];
        if !mode.as_str().is_some_and(|mode| supported.contains(&mode)) {
            let supported = supported.map(|mode| format!("\"{mode}\"")).join(", ");
            report.refuse_as(
                &here,
                &mode_field,
                format!("Unsupported value: {mode}: supported values: {supported}"),
            );
        }
    }
    let size = format!("{spec}/resources/requests/storage");
    match report.at(&size).map(Quantity::of) {
        None => report.refuse_as(&size, &size_field, "Required value"),
        Some(Ok(amount)) if amount <= Quantity::default() => {
            report.refuse_as(
                &size,
                &size_field,
                format!("Invalid value: \"{amount}\": must be greater than zero"),
            );
        }
        Some(_) => {}
    }
}
