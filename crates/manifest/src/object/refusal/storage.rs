//! Validates the access modes and the size of PersistentVolumeClaims and claim templates.
//!
//! Each failed check adds a refusal to `report`.

use super::words::RefusalCollector;
use crate::{Quantity, object::pointer};

const ACCESS_MODES: [&str; 4] =
    ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];

pub(super) fn check(report: &mut RefusalCollector<'_>) {
    match report.object.kind() {
        "PersistentVolumeClaim" => check_claim(report, "/spec"),
        "StatefulSet" => {
            for (template_at, _) in report.object.items_at("/spec/volumeClaimTemplates") {
                check_claim(report, &format!("{template_at}/spec"));
            }
        }
        _ => {}
    }
}

fn check_claim(report: &mut RefusalCollector<'_>, spec_at: &str) {
    check_access_modes(report, &format!("{spec_at}/accessModes"));
    check_size(report, spec_at);
}

fn check_access_modes(report: &mut RefusalCollector<'_>, at: &str) {
    if report.has_no_items(at) {
        report.required(at, "at least 1 access mode is required");
    }

    let field = pointer::dotted(&report.object.json, at);
    for (mode_at, mode) in report.object.items_at(at) {
        let is_supported = mode.as_str().is_some_and(|mode| ACCESS_MODES.contains(&mode));
        if !is_supported {
            let supported = ACCESS_MODES.map(|mode| format!("\"{mode}\"")).join(", ");
            let message = format!("Unsupported value: {mode}: supported values: {supported}");
            report.refuse_as(&mode_at, &field, message);
        }
    }
}

fn check_size(report: &mut RefusalCollector<'_>, spec_at: &str) {
    let at = format!("{spec_at}/resources/requests/storage");
    let resources_at = pointer::join(spec_at, "resources");
    let field = pointer::dotted(&report.object.json, &resources_at) + "[storage]";

    match report.at(&at).map(Quantity::of) {
        None => report.refuse_as(&at, &field, "Required value"),
        Some(Ok(size)) if size <= Quantity::default() => {
            let message = format!("Invalid value: \"{size}\": must be greater than zero");
            report.refuse_as(&at, &field, message);
        }
        Some(_) => {}
    }
}
