//! Validates Deployments, StatefulSets and other workloads: their selector, update strategy and pod
//! template.
//!
//! Each failed check adds a refusal to `report`.

use super::{metadata, pod, words::RefusalCollector};
use crate::{Workload, object::selector};
use serde_json::Value;

pub(super) fn check(report: &mut RefusalCollector<'_>) {
    let Some(workload) = Workload::of(report.object) else { return };

    report.not_negative("/spec/replicas");
    match report.object.kind() {
        "Deployment" => {
            check_selector(report, &workload);
            check_deployment_strategy(report);
        }
        "StatefulSet" => {
            check_selector(report, &workload);
            check_stateful_set_strategy(report);
        }
        "DaemonSet" | "ReplicaSet" => check_selector(report, &workload),
        "CronJob" => {
            report.needed("/spec/schedule", "");
        }
        _ => {}
    }

    // `template` is the pointer to the pod template, which a bare Pod does not have.
    if !workload.template.is_empty() {
        metadata::check_labels(report, &format!("{}/metadata/labels", workload.template));
    }
    check_restart_policy(report, &workload);
    pod::check(report, &workload);
}

/// Checks that the selector exists, is not empty, and matches the labels of the pod template.
fn check_selector(report: &mut RefusalCollector<'_>, workload: &Workload<'_>) {
    let at = "/spec/selector";
    let Some(pod_selector) = report.at(at).filter(|value| !value.is_null()) else {
        report.required(at, "");
        return;
    };

    let has_terms =
        has_entries(&pod_selector["matchLabels"]) || has_entries(&pod_selector["matchExpressions"]);
    if !has_terms {
        let kind = report.object.kind().to_lowercase();
        report.invalid(at, format!("empty selector is invalid for {kind}"));
    } else if !selector::matches(pod_selector, workload.labels()) {
        let labels = Value::Object(workload.labels().clone());
        let message =
            format!("Invalid value: {labels}: `selector` does not match template `labels`");
        report.refuse("/spec/template/metadata/labels", message);
    }
}

fn has_entries(value: &Value) -> bool {
    match value {
        Value::Object(fields) => !fields.is_empty(),
        Value::Array(items) => !items.is_empty(),
        _ => false,
    }
}

fn check_deployment_strategy(report: &mut RefusalCollector<'_>) {
    let type_at = "/spec/strategy/type";
    report.one_of(type_at, &["Recreate", "RollingUpdate"]);

    let rolling_at = "/spec/strategy/rollingUpdate";
    if report.text(type_at) == Some("Recreate") && report.is_set(rolling_at) {
        report.forbidden(rolling_at, "may not be specified when strategy `type` is 'Recreate'");
    }

    let surge_at = "/spec/strategy/rollingUpdate/maxSurge";
    let unavailable_at = "/spec/strategy/rollingUpdate/maxUnavailable";
    let is_zero = |at: &str| report.at(at).is_some_and(|value| *value == 0 || *value == "0%");
    if is_zero(surge_at) && is_zero(unavailable_at) {
        report.invalid(unavailable_at, "may not be 0 when `maxSurge` is 0");
    }
}

fn check_stateful_set_strategy(report: &mut RefusalCollector<'_>) {
    report.one_of("/spec/podManagementPolicy", &["OrderedReady", "Parallel"]);

    let type_at = "/spec/updateStrategy/type";
    report.one_of(type_at, &["OnDelete", "RollingUpdate"]);

    let rolling_at = "/spec/updateStrategy/rollingUpdate";
    if report.text(type_at) == Some("OnDelete") && report.is_set(rolling_at) {
        report.invalid(rolling_at, "only allowed for updateStrategy 'RollingUpdate'");
    }
}

fn check_restart_policy(report: &mut RefusalCollector<'_>, workload: &Workload<'_>) {
    let at = format!("{}/restartPolicy", workload.pod_spec());
    match report.object.kind() {
        "Pod" => report.one_of(&at, &["Always", "Never", "OnFailure"]),
        "Job" | "CronJob" if report.text(&at).is_none_or(str::is_empty) => {
            report.refuse(&at, "Required value: valid values: \"OnFailure\", \"Never\"");
        }
        "Job" | "CronJob" => report.one_of(&at, &["Never", "OnFailure"]),
        _ => report.one_of(&at, &["Always"]),
    }
}
