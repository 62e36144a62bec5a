//! Evaluates `CiliumNetworkPolicy` and `CiliumClusterwideNetworkPolicy`.
//!
//! An answer is a [`Match`]: no, maybe or yes. On these values, `min` means "and" and `max` means
//! "or".
//!
//! In all functions, `namespace` is the policy's own, and `None` for a cluster-wide policy.

use super::{
    labels::{LabelValue, Match, NAMESPACE_NAME, PolicyPod, selector_matches},
    traffic::{Direction, PolicyEffect, Traffic, may_hold_name_server},
};
use crate::manifest::object::json::{list, map, text};
use serde_json::Value;

/// The label in which Cilium stores the name of a pod's namespace.
const NAMESPACE_LABEL: &str = "io.kubernetes.pod.namespace";
/// The prefix under which Cilium gives a pod the labels of its namespace.
const NAMESPACE_LABELS_PREFIX: &str = "io.cilium.k8s.namespace.labels.";

/// The values of `fromEntities` and `toEntities` that stand for nodes.
const NODE_ENTITIES: [&str; 3] = ["host", "remote-node", "kube-apiserver"];
/// The other values that never stand for a pod.
const NON_POD_ENTITIES: [&str; 5] = ["world", "world-ipv4", "world-ipv6", "health", "ingress"];

/// Whether the policy applies to the pod's traffic in this direction.
pub(super) fn applies(spec: &Value, pod: &PolicyPod<'_>, direction: Direction) -> Match {
    let has_rules = !spec[direction.field()].is_null() || !deny_rules(spec, direction).is_empty();
    let has_direction = has_rules || spec["enableDefaultDeny"][direction.field()] == true;
    let is_for_pods = spec["nodeSelector"].is_null();

    let selects_pod = selector_matches(&spec["endpointSelector"], |key| pod_label(pod, key));
    Match::from(has_direction && is_for_pods).min(selects_pod)
}

/// Returns what the policy does with the traffic.
pub(super) fn effect(spec: &Value, namespace: Option<&str>, traffic: &Traffic<'_>) -> PolicyEffect {
    let field = traffic.direction.field();
    let allow_rules = list(&spec[field], "");
    if allow_rules.iter().any(narrows_other_policies) {
        return PolicyEffect::UNKNOWN;
    }

    PolicyEffect {
        isolates: Match::from(spec["enableDefaultDeny"][field] != false),
        allows: any_rule_covers(allow_rules, namespace, traffic),
        denies: any_rule_covers(deny_rules(spec, traffic.direction), namespace, traffic),
    }
}

/// Whether the rule has `fromRequires` or `toRequires`, which narrow the rules of every other
/// policy.
fn narrows_other_policies(rule: &Value) -> bool {
    !rule["fromRequires"].is_null() || !rule["toRequires"].is_null()
}

fn deny_rules(spec: &Value, direction: Direction) -> &[Value] {
    list(spec, &format!("/{}Deny", direction.field()))
}

/// Looks up a label of the pod, including the labels that Cilium adds.
fn pod_label<'a>(pod: &PolicyPod<'a>, key: &str) -> LabelValue<'a> {
    // Cilium writes the source of a label before a colon, as in `k8s:app`.
    let key = key.split_once(':').map_or(key, |(_, key)| key);
    match key.strip_prefix(NAMESPACE_LABELS_PREFIX) {
        Some(key) => pod.namespace_label(key),
        None if key == NAMESPACE_LABEL => pod.namespace_label(NAMESPACE_NAME),
        None if key.starts_with("io.cilium.") => LabelValue::Unknown,
        None => pod.label(key),
    }
}

fn any_rule_covers(rules: &[Value], namespace: Option<&str>, traffic: &Traffic<'_>) -> Match {
    Match::any(rules.iter().map(|rule| rule_covers(rule, namespace, traffic)))
}

/// Whether all fields of a rule cover the traffic. A rule without fields covers nothing.
fn rule_covers(rule: &Value, namespace: Option<&str>, traffic: &Traffic<'_>) -> Match {
    map(rule, "")
        .iter()
        .map(|(field, value)| field_covers(field, list(value, ""), namespace, traffic))
        .min()
        .unwrap_or(Match::No)
}

fn field_covers(
    field: &str,
    entries: &[Value],
    namespace: Option<&str>,
    traffic: &Traffic<'_>,
) -> Match {
    if entries.is_empty() {
        return Match::Maybe;
    }

    match (field, traffic.peer) {
        ("toPorts", _) => Match::any(entries.iter().map(|entry| port_rule_covers(entry, traffic))),
        ("icmps", _) => Match::No,
        (_, Some(peer)) => field_covers_pod(field, entries, namespace, peer),
        (_, None) => field_covers_name_server(field, entries, namespace),
    }
}

fn field_covers_pod(
    field: &str,
    entries: &[Value],
    namespace: Option<&str>,
    peer: &PolicyPod<'_>,
) -> Match {
    if peer.spec["hostNetwork"] == true {
        return Match::Maybe;
    }

    match field {
        "fromEndpoints" | "toEndpoints" => {
            Match::any(entries.iter().map(|selector| selects_peer(selector, namespace, peer)))
        }
        "fromEntities" | "toEntities" => {
            Match::any(entries.iter().map(|entity| entity_includes_pods(text(entity, ""))))
        }
        // In Cilium, a CIDR only matches addresses outside the cluster.
        "fromCIDR" | "toCIDR" | "fromCIDRSet" | "toCIDRSet" => Match::No,
        _ => Match::Maybe,
    }
}

/// Whether a field of a rule covers traffic to the cluster's DNS server. That server's labels
/// depend on the cluster, so the answer is never [`Match::Yes`].
fn field_covers_name_server(field: &str, entries: &[Value], namespace: Option<&str>) -> Match {
    let is_ruled_out = match field {
        "toFQDNs" => true,
        "toEndpoints" => {
            !may_hold_name_server(namespace) && !entries.iter().any(mentions_namespaces)
        }
        _ => false,
    };
    if is_ruled_out { Match::No } else { Match::Maybe }
}

/// Whether an endpoint selector matches the peer. A selector that does not mention namespaces is
/// limited to the policy's own namespace.
fn selects_peer(selector: &Value, namespace: Option<&str>, peer: &PolicyPod<'_>) -> Match {
    let is_in_scope = mentions_namespaces(selector)
        || namespace.is_none_or(|namespace| namespace == peer.namespace);
    Match::from(is_in_scope).min(selector_matches(selector, |key| pod_label(peer, key)))
}

fn mentions_namespaces(selector: &Value) -> bool {
    let json = selector.to_string();
    json.contains(NAMESPACE_LABEL) || json.contains(NAMESPACE_LABELS_PREFIX)
}

fn entity_includes_pods(entity: &str) -> Match {
    match entity {
        "all" | "cluster" => Match::Yes,
        _ if NODE_ENTITIES.contains(&entity) || NON_POD_ENTITIES.contains(&entity) => Match::No,
        _ => Match::Maybe,
    }
}

/// Whether an entry of `toPorts` covers the traffic.
fn port_rule_covers(entry: &Value, traffic: &Traffic<'_>) -> Match {
    let ports = list(entry, "/ports").iter();
    let has_port = ports.map(|port| port_matches(port, traffic)).max().unwrap_or(Match::Maybe);

    // Any other field, such as `rules`, sends the connection through a proxy.
    let has_other_fields = map(entry, "").len() > 1;
    if has_other_fields { has_port.min(Match::Maybe) } else { has_port }
}

fn port_matches(port: &Value, traffic: &Traffic<'_>) -> Match {
    let is_any_port = port["port"] == "0";
    let has_number = if is_any_port {
        Match::Yes
    } else {
        traffic.has_port_between(&port["port"], &port["endPort"])
    };
    has_number.min(traffic.has_protocol(&port["protocol"]))
}
