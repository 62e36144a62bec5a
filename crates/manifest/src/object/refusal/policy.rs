//! Validates PodDisruptionBudgets and NetworkPolicies.
//!
//! Each failed check adds a refusal to `report`.

use super::words::RefusalCollector;
use ipnet::IpNet;
use serde_json::Value;

const MALFORMED_CIDR: &str = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";

pub(super) fn check(report: &mut RefusalCollector<'_>) {
    match report.object.kind() {
        "PodDisruptionBudget" => check_disruption_budget(report),
        "NetworkPolicy" => check_network_policy(report),
        _ => {}
    }
}

fn check_disruption_budget(report: &mut RefusalCollector<'_>) {
    let min_available = "/spec/minAvailable";
    let max_unavailable = "/spec/maxUnavailable";
    if report.is_set(min_available) && report.is_set(max_unavailable) {
        let spec = report.at("/spec").cloned().unwrap_or_default();
        let message =
            format!("Invalid value: {spec}: minAvailable and maxUnavailable cannot be both set");
        report.refuse("/spec", message);
    }

    for at in [min_available, max_unavailable] {
        report.not_negative(at);
        check_percentage(report, at);
    }
}

/// Checks that the field, if it is a string, is a percentage of at most 100.
fn check_percentage(report: &mut RefusalCollector<'_>, at: &str) {
    let Some(text) = report.text(at) else { return };
    let percent = text.strip_suffix('%').and_then(|number| number.parse::<u32>().ok());
    match percent {
        None => report.invalid(
            at,
            "a valid percent string must be a numeric string followed by an ending '%' \
             (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')",
        ),
        Some(percent) if percent > 100 => report.invalid(at, "must not be greater than 100%"),
        Some(_) => {}
    }
}

fn check_network_policy(report: &mut RefusalCollector<'_>) {
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        for (rule_at, _) in report.object.items_at(&format!("/spec/{direction}")) {
            for (peer_at, _) in report.object.items_at(&format!("{rule_at}/{peers}")) {
                check_peer(report, &peer_at);
            }
            for (port_at, port) in report.object.items_at(&format!("{rule_at}/ports")) {
                report.port(&format!("{port_at}/port"));
                check_end_port(report, &port_at, port);
                report.one_of(&format!("{port_at}/protocol"), &["SCTP", "TCP", "UDP"]);
            }
        }
    }

    for (at, _) in report.object.items_at("/spec/policyTypes") {
        report.one_of(&at, &["Egress", "Ingress"]);
    }
}

fn check_peer(report: &mut RefusalCollector<'_>, at: &str) {
    let fields = report.non_null_keys(at);
    let has_ip_block = fields.contains(&"ipBlock");
    if fields.is_empty() {
        report.required(at, "must specify a peer");
    } else if has_ip_block && fields.len() > 1 {
        report.forbidden(at, "may not specify both ipBlock and another peer");
    } else if has_ip_block {
        check_ip_block(report, &format!("{at}/ipBlock"));
    }
}

fn check_end_port(report: &mut RefusalCollector<'_>, port_at: &str, port: &Value) {
    let Some(last) = port.get("endPort").and_then(Value::as_i64) else { return };
    let problem = match port.get("port") {
        None | Some(Value::Null) => Some("may not be specified when `port` is not specified"),
        Some(Value::String(_)) => Some("may not be specified when `port` is non-numeric"),
        Some(first) if first.as_i64().is_some_and(|first| last < first) => {
            Some("must be greater than or equal to `port`")
        }
        Some(_) => None,
    };

    let at = format!("{port_at}/endPort");
    match problem {
        Some(problem) => report.invalid(&at, problem),
        None => report.port(&at),
    }
}

fn check_ip_block(report: &mut RefusalCollector<'_>, at: &str) {
    let cidr_at = format!("{at}/cidr");
    let Some(text) = report.needed(&cidr_at, "") else { return };
    let Ok(block) = text.parse::<IpNet>() else {
        report.invalid(&cidr_at, MALFORMED_CIDR);
        return;
    };

    for (exception_at, exception) in report.object.items_at(&format!("{at}/except")) {
        match exception.as_str().and_then(|text| text.parse().ok()) {
            None => report.invalid(&exception_at, MALFORMED_CIDR),
            Some(exception) if !is_strict_subset(exception, block) => {
                report.invalid(&exception_at, "must be a strict subset of `cidr`");
            }
            Some(_) => {}
        }
    }
}

fn is_strict_subset(inner: IpNet, outer: IpNet) -> bool {
    outer.contains(&inner) && inner.prefix_len() > outer.prefix_len()
}
