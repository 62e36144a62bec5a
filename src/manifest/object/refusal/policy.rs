//! Disruption budgets and network policies.

use super::words::Report;
use serde_json::Value;
use std::net::IpAddr;

pub(super) fn check(report: &mut Report<'_>) {
    match report.object.kind() {
        "PodDisruptionBudget" => budget(report),
        "NetworkPolicy" => policy(report),
        _ => {}
    }
}

fn budget(report: &mut Report<'_>) {
    let written =
        |field: &str| report.at(&format!("/spec/{field}")).is_some_and(|value| !value.is_null());
    if written("minAvailable") && written("maxUnavailable") {
        let spec = report.at("/spec").cloned().unwrap_or_default();
        report.refuse(
            "/spec",
            format!("Invalid value: {spec}: minAvailable and maxUnavailable cannot be both set"),
        );
    }
    for field in ["minAvailable", "maxUnavailable"] {
        let at = format!("/spec/{field}");
        report.not_negative(&at);
        if let Some(text) = report.text(&at) {
            let percent = text.strip_suffix('%').and_then(|number| number.parse::<u32>().ok());
            match percent {
                None => report.invalid(
                    &at,
                    "a valid percent string must be a numeric string followed by an ending '%' \
                     (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')",
                ),
                Some(percent) if percent > 100 => {
                    report.invalid(&at, "must not be greater than 100%");
                }
                Some(_) => {}
            }
        }
    }
}

fn policy(report: &mut Report<'_>) {
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        for (rule, _) in report.object.items_at(&format!("/spec/{direction}")) {
            for (here, peer) in report.object.items_at(&format!("{rule}/{peers}")) {
                let written: Vec<&String> = peer
                    .as_object()
                    .into_iter()
                    .flatten()
                    .filter(|(_, value)| !value.is_null())
                    .map(|(key, _)| key)
                    .collect();
                if written.is_empty() {
                    report.required(&here, "must specify a peer");
                } else if written.len() > 1 && written.iter().any(|key| *key == "ipBlock") {
                    report.forbidden(&here, "may not specify both ipBlock and another peer");
                } else if peer.get("ipBlock").is_some_and(|block| !block.is_null()) {
                    block(report, &format!("{here}/ipBlock"));
                }
            }
            for (here, port) in report.object.items_at(&format!("{rule}/ports")) {
                report.port(&format!("{here}/port"));
                if let Some(last) = port.get("endPort").and_then(Value::as_i64) {
                    let why = match port.get("port") {
                        None | Some(Value::Null) => {
                            Some("may not be specified when `port` is not specified")
                        }
                        Some(Value::String(_)) => {
                            Some("may not be specified when `port` is non-numeric")
                        }
                        Some(first) => first
                            .as_i64()
                            .filter(|first| last < *first)
                            .map(|_| "must be greater than or equal to `port`"),
                    };
                    let at = format!("{here}/endPort");
                    match why {
                        Some(why) => report.invalid(&at, why),
                        None => report.port(&at),
                    }
                }
                report.one_of(&format!("{here}/protocol"), &["SCTP", "TCP", "UDP"]);
            }
        }
    }
    for (here, _) in report.object.items_at("/spec/policyTypes") {
        report.one_of(&here, &["Egress", "Ingress"]);
    }
}

fn block(report: &mut Report<'_>, at: &str) {
    const NONE: &str = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)";
    let cidr = format!("{at}/cidr");
    let Some(text) = report.needed(&cidr, "") else { return };
    let Some(whole) = range(text) else { return report.invalid(&cidr, NONE) };
    for (here, part) in report.object.items_at(&format!("{at}/except")) {
        match part.as_str().and_then(range) {
            None => report.invalid(&here, NONE),
            Some((address, bits))
                if bits <= whole.1
                    || first_bits(address, whole.1) != first_bits(whole.0, whole.1) =>
            {
                report.invalid(&here, "must be a strict subset of `cidr`");
            }
            Some(_) => {}
        }
    }
}

fn range(text: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let most = if address.is_ipv4() { 32 } else { 128 };
    Some((address, bits.parse().ok().filter(|bits| *bits <= most)?))
}

/// What an address has in common with all of its range, and of which family it is.
fn first_bits(address: IpAddr, bits: u32) -> (bool, u128) {
    let left_aligned = match address {
        IpAddr::V4(address) => u128::from(u32::from(address)) << 96,
        IpAddr::V6(address) => u128::from(address),
    };
    (address.is_ipv4(), left_aligned.checked_shr(128 - bits).unwrap_or(0))
}
