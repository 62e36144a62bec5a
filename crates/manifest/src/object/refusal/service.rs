//! Validates a Service: its type, its address and its ports.
//!
//! Each failed check adds a refusal to `report`.

use super::words::{self, RefusalCollector};
use serde_json::{Value, json};
use std::{collections::BTreeSet, ops::RangeInclusive};

const NODE_PORTS: RangeInclusive<i64> = 30_000..=32_767;

pub(super) fn check(report: &mut RefusalCollector<'_>) {
    if report.object.kind() != "Service" {
        return;
    }

    report.one_of("/spec/type", &["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"]);
    report.one_of("/spec/sessionAffinity", &["ClientIP", "None"]);

    let service_type =
        report.text("/spec/type").filter(|name| !name.is_empty()).unwrap_or("ClusterIP");
    check_fields_for_type(report, service_type);
    check_ports(report, service_type);
}

/// Checks the fields that this type of Service requires or rules out.
fn check_fields_for_type(report: &mut RefusalCollector<'_>, service_type: &str) {
    let is_headless = report.text("/spec/clusterIP") == Some("None");
    let lacks_external_name = report.text("/spec/externalName").is_none_or(str::is_empty);

    match service_type {
        "ExternalName" if lacks_external_name => {
            let message = format!("Invalid value: \"\": {}", words::SUBDOMAIN_MESSAGE);
            report.refuse("/spec/externalName", message);
        }
        "ExternalName" => {}
        "NodePort" | "LoadBalancer" if is_headless => {
            let message = format!(
                "Invalid value: \"None\": may not be set to 'None' for {service_type} services"
            );
            report.refuse_as("/spec/clusterIP", "spec.clusterIPs[0]", message);
        }
        _ if !is_headless && report.has_no_items("/spec/ports") => {
            report.required("/spec/ports", "");
        }
        _ => {}
    }
}

fn check_ports(report: &mut RefusalCollector<'_>, service_type: &str) {
    let ports: Vec<(String, &Value)> = report.object.items_at("/spec/ports").collect();
    let mut seen_names: BTreeSet<&str> = BTreeSet::new();
    let mut seen_ports = BTreeSet::new();

    for (at, port) in &ports {
        let name_at = format!("{at}/name");
        match report.text(&name_at).unwrap_or_default() {
            "" if ports.len() > 1 => report.required(&name_at, ""),
            "" => {}
            name if seen_names.contains(name) => report.duplicate(&name_at),
            name => {
                seen_names.insert(name);
                report.name(&name_at, words::is_dns_label, words::DNS_LABEL_MESSAGE);
            }
        }

        check_port_and_protocol(report, at, port);
        check_node_port(report, at, port, service_type);

        let protocol = port.get("protocol").and_then(Value::as_str).unwrap_or("TCP");
        let number = port.get("port").and_then(Value::as_i64).unwrap_or_default();
        if !seen_ports.insert((protocol, number)) {
            let repeated = json!({"protocol": protocol, "port": number});
            report.refuse(at, format!("Duplicate value: {repeated}"));
        }
    }
}

fn check_port_and_protocol(report: &mut RefusalCollector<'_>, at: &str, port: &Value) {
    let number_at = format!("{at}/port");
    if port.get("port").is_none() {
        report.refuse(&number_at, "Invalid value: 0: must be between 1 and 65535, inclusive");
    }
    report.port(&number_at);

    if port.get("targetPort").is_some_and(|target| *target != 0 && *target != "") {
        report.port(&format!("{at}/targetPort"));
    }
    report.one_of(&format!("{at}/protocol"), &["SCTP", "TCP", "UDP"]);
}

fn check_node_port(
    report: &mut RefusalCollector<'_>,
    port_at: &str,
    port: &Value,
    service_type: &str,
) {
    let node_port = port.get("nodePort").and_then(Value::as_i64).unwrap_or(0);
    if node_port == 0 {
        return;
    }

    let at = format!("{port_at}/nodePort");
    if service_type == "ClusterIP" {
        report.forbidden(&at, "may not be used when `type` is 'ClusterIP'");
    } else if !NODE_PORTS.contains(&node_port) {
        let detail =
            "provided port is not in the valid range. The range of valid ports is 30000-32767";
        report.invalid(&at, detail);
    }
}
