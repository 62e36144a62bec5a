//! Evaluates `CiliumNetworkPolicy` and `CiliumClusterwideNetworkPolicy`.
//!
//! The peer is the pod at the other end of a connection.
//!
//! In all functions, `policy_namespace` is `None` for a cluster-wide policy. The JSON helpers
//! `list`, `map` and `text` take a pointer, and the empty pointer means the value itself.

use super::{
    labels::{LabelValue, Match, NAMESPACE_NAME, PolicyPod, selector_matches},
    traffic::{Direction, PolicyEffect, Traffic, may_hold_name_server},
};
use crate::object::json::{list, map, text};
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
pub(super) fn effect(
    spec: &Value,
    policy_namespace: Option<&str>,
    traffic: &Traffic<'_>,
) -> PolicyEffect {
    let field = traffic.direction.field();
    let allow_rules = list(&spec[field], "");
    if allow_rules.iter().any(narrows_other_policies) {
        return PolicyEffect::UNKNOWN;
    }

    PolicyEffect {
        // A policy drops all other traffic, unless `enableDefaultDeny` turns that off.
        isolates: Match::from(spec["enableDefaultDeny"][field] != false),
        allows: any_rule_covers(allow_rules, policy_namespace, traffic),
        denies: any_rule_covers(deny_rules(spec, traffic.direction), policy_namespace, traffic),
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

fn any_rule_covers(
    rules: &[Value],
    policy_namespace: Option<&str>,
    traffic: &Traffic<'_>,
) -> Match {
    Match::any(rules.iter().map(|rule| rule_covers(rule, policy_namespace, traffic)))
}

/// Whether all fields of a rule cover the traffic. A rule without fields covers nothing.
fn rule_covers(rule: &Value, policy_namespace: Option<&str>, traffic: &Traffic<'_>) -> Match {
    map(rule, "")
        .iter()
        .map(|(field, value)| field_covers(field, list(value, ""), policy_namespace, traffic))
        .min()
        .unwrap_or(Match::No)
}

/// Whether one field of a rule, such as `toPorts` or `fromEndpoints`, covers the traffic. `entries`
/// is the field's list.
fn field_covers(
    field: &str,
    entries: &[Value],
    policy_namespace: Option<&str>,
    traffic: &Traffic<'_>,
) -> Match {
    // An empty list, or a field that is not a list, is not evaluated.
    if entries.is_empty() {
        return Match::Maybe;
    }

    match (field, traffic.peer) {
        ("toPorts", _) => Match::any(entries.iter().map(|entry| port_rule_covers(entry, traffic))),
        ("icmps", _) => Match::No,
        (_, Some(peer)) => field_covers_pod(field, entries, policy_namespace, peer),
        // Traffic without a peer is a query to the cluster's DNS server.
        (_, None) => field_covers_name_server(field, entries, policy_namespace),
    }
}

fn field_covers_pod(
    field: &str,
    entries: &[Value],
    policy_namespace: Option<&str>,
    peer: &PolicyPod<'_>,
) -> Match {
    // Such a pod uses the address of its node, so the rules for pods may not apply to it.
    if peer.spec["hostNetwork"] == true {
        return Match::Maybe;
    }

    match field {
        "fromEndpoints" | "toEndpoints" => Match::any(
            entries.iter().map(|selector| selects_peer(selector, policy_namespace, peer)),
        ),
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
fn field_covers_name_server(
    field: &str,
    entries: &[Value],
    policy_namespace: Option<&str>,
) -> Match {
    let is_ruled_out = match field {
        // A rule for host names does not allow the DNS queries that resolve them.
        "toFQDNs" => true,
        // A selector stays in the policy's own namespace unless it mentions others. So one in the
        // namespace `shop` cannot reach the DNS server in `kube-system`.
        "toEndpoints" => {
            let may_reach_name_server =
                may_hold_name_server(policy_namespace) || entries.iter().any(mentions_namespaces);
            !may_reach_name_server
        }
        _ => false,
    };
    if is_ruled_out { Match::No } else { Match::Maybe }
}

/// Whether an endpoint selector matches the peer. A selector that does not mention namespaces is
/// limited to the policy's own namespace.
fn selects_peer(selector: &Value, policy_namespace: Option<&str>, peer: &PolicyPod<'_>) -> Match {
    let is_in_scope = mentions_namespaces(selector)
        || policy_namespace.is_none_or(|namespace| namespace == peer.namespace);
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

    // Any field besides `ports`, such as `rules`, sends the connection through a proxy. The proxy
    // may refuse it, so the answer is at most "maybe".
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
