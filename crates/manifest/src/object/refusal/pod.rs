//! Validates a pod spec: its volumes, containers, DNS policy, security context and affinity.
//!
//! Each failed check adds a refusal to `report`.

use super::{
    container,
    words::{self, RefusalCollector},
};
use crate::Workload;
use serde_json::Value;
use std::collections::BTreeSet;

/// Volume types, each with the field that it cannot do without.
const REQUIRED_VOLUME_FIELDS: [(&str, &str); 3] =
    [("persistentVolumeClaim", "claimName"), ("hostPath", "path"), ("secret", "secretName")];

pub(super) fn check(report: &mut RefusalCollector<'_>, workload: &Workload<'_>) {
    let spec_at = workload.pod_spec();

    // A container may mount a claim template like a volume.
    let mut volume_names = check_volumes(report, &format!("{spec_at}/volumes"));
    for (_, template) in report.object.items_at("/spec/volumeClaimTemplates") {
        if let Some(name) = template.pointer("/metadata/name").and_then(Value::as_str) {
            volume_names.insert(name);
        }
    }
    check_containers(report, workload, &volume_names);

    let dns_policies = ["ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"];
    report.one_of(&format!("{spec_at}/dnsPolicy"), &dns_policies);
    for field in ["runAsUser", "runAsGroup", "fsGroup"] {
        container::check_user_id(report, &format!("{spec_at}/securityContext/{field}"));
    }
    for field in ["podAffinity", "podAntiAffinity"] {
        check_affinity(report, &format!("{spec_at}/affinity/{field}"));
    }
}

fn check_containers(
    report: &mut RefusalCollector<'_>,
    workload: &Workload<'_>,
    volumes: &BTreeSet<&str>,
) {
    let containers_at = format!("{}/containers", workload.pod_spec());
    if report.has_no_items(&containers_at) {
        report.required(&containers_at, "");
    }

    let (init_containers, main_containers): (Vec<_>, Vec<_>) =
        workload.containers().partition(|container| container.init);
    let mut names = BTreeSet::new();
    for container in main_containers.into_iter().chain(init_containers) {
        container::check(report, &container, volumes);
        if !container.name().is_empty() && !names.insert(container.name()) {
            report.duplicate(&format!("{}/name", container.pointer));
        }
    }
}

/// Checks the list of volumes at a pointer, and returns their names.
fn check_volumes<'o>(report: &mut RefusalCollector<'o>, volumes_at: &str) -> BTreeSet<&'o str> {
    let mut names = BTreeSet::new();
    for (at, volume) in report.object.items_at(volumes_at) {
        let name_at = format!("{at}/name");
        report.name(&name_at, words::is_dns_label, words::DNS_LABEL_MESSAGE);

        let name = report.text(&name_at).unwrap_or_default();
        let is_repeated = !names.insert(name);
        if is_repeated && !name.is_empty() {
            report.duplicate(&name_at);
        }

        check_volume_source(report, &at, volume);
    }
    names
}

fn check_volume_source(report: &mut RefusalCollector<'_>, at: &str, volume: &Value) {
    // A volume without a source is valid: it becomes an emptyDir.
    let mut sources = report.non_null_keys(at);
    sources.retain(|field| *field != "name");
    if let Some(second) = sources.get(1) {
        report.forbidden(&format!("{at}/{second}"), "may not specify more than 1 volume type");
    }

    for (source, field) in REQUIRED_VOLUME_FIELDS {
        if volume[source].is_object() {
            report.needed(&format!("{at}/{source}/{field}"), "");
        }
    }

    for source in ["configMap", "secret", "projected", "downwardAPI"] {
        let mode_at = format!("{at}/{source}/defaultMode");
        if report.integer(&mode_at).is_some_and(|mode| !(0..=0o777).contains(&mode)) {
            report.invalid(&mode_at, "must be a number between 0 and 0777 (octal), both inclusive");
        }
    }
}

fn check_affinity(report: &mut RefusalCollector<'_>, affinity_at: &str) {
    let required_at = format!("{affinity_at}/requiredDuringSchedulingIgnoredDuringExecution");
    for (at, _) in report.object.items_at(&required_at) {
        report.needed(&format!("{at}/topologyKey"), "can not be empty");
    }

    let preferred_at = format!("{affinity_at}/preferredDuringSchedulingIgnoredDuringExecution");
    for (at, term) in report.object.items_at(&preferred_at) {
        let weight = term.get("weight").and_then(Value::as_i64);
        if !weight.is_some_and(|weight| (1..=100).contains(&weight)) {
            report.invalid(&format!("{at}/weight"), "must be in the range 1-100");
        }
        report.needed(&format!("{at}/podAffinityTerm/topologyKey"), "can not be empty");
    }
}
