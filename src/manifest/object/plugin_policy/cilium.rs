//! The selectors and rules of Cilium's policies.

use super::{
    labels::{Label, Match, NAMESPACE_NAME, Pod, selected},
    traffic::{Direction, Effect, Traffic, may_hold_name_server},
};
use crate::manifest::object::json::{list, map, text};
use serde_json::Value;

const NAMESPACE: &str = "io.kubernetes.pod.namespace";
const OF_NAMESPACE: &str = "io.cilium.k8s.namespace.labels.";
const NODES: [&str; 3] = ["host", "remote-node", "kube-apiserver"];
const NO_PODS: [&str; 5] = ["world", "world-ipv4", "world-ipv6", "health", "ingress"];

pub(super) fn applies(spec: &Value, pod: &Pod<'_>, direction: Direction) -> Match {
    let has_rules = !spec[direction.field()].is_null() || !denials(spec, direction).is_empty();
    let has_direction = has_rules || spec["enableDefaultDeny"][direction.field()] == true;
    Match::from(has_direction && spec["nodeSelector"].is_null())
        .min(selected(&spec["endpointSelector"], |key| label(pod, key)))
}

/// `namespace` is `None` for a policy of the whole cluster.
pub(super) fn effect(spec: &Value, namespace: Option<&str>, traffic: &Traffic<'_>) -> Effect {
    let field = traffic.direction.field();
    let rules = list(&spec[field], "");
    let any_covers =
        |rules: &[Value]| Match::any(rules.iter().map(|rule| covers(rule, namespace, traffic)));
    // These narrow the rules of every other policy.
    if rules.iter().any(|rule| !rule["fromRequires"].is_null() || !rule["toRequires"].is_null()) {
        return Effect::UNKNOWN;
    }
    Effect {
        isolates: Match::from(spec["enableDefaultDeny"][field] != false),
        allows: any_covers(rules),
        denies: any_covers(denials(spec, traffic.direction)),
    }
}

fn denials(spec: &Value, direction: Direction) -> &[Value] {
    list(spec, &format!("/{}Deny", direction.field()))
}

/// Cilium writes the source of a label before a colon, and adds labels of its own.
fn label<'a>(pod: &Pod<'a>, key: &str) -> Label<'a> {
    let key = key.split_once(':').map_or(key, |(_, key)| key);
    match key.strip_prefix(OF_NAMESPACE) {
        Some(key) => pod.namespace_label(key),
        None if key == NAMESPACE => pod.namespace_label(NAMESPACE_NAME),
        None if key.starts_with("io.cilium.") => Label::Unknown,
        None => pod.label(key),
    }
}

/// A rule without fields covers nothing.
fn covers(rule: &Value, namespace: Option<&str>, traffic: &Traffic<'_>) -> Match {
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
    let each = entries.iter();
    match (field, traffic.peer) {
        _ if entries.is_empty() => Match::Maybe,
        ("toPorts", _) => Match::any(each.map(|ports| has_port(ports, traffic))),
        ("icmps", _) | ("toFQDNs", None) => Match::No,
        ("toEndpoints", None)
            if !may_hold_name_server(namespace) && !entries.iter().any(names_namespaces) =>
        {
            Match::No
        }
        (_, Some(peer)) if peer.spec["hostNetwork"] == true => Match::Maybe,
        ("fromEndpoints" | "toEndpoints", Some(peer)) => {
            Match::any(each.map(|selector| is_endpoint(selector, namespace, peer)))
        }
        ("fromEntities" | "toEntities", Some(_)) => {
            Match::any(each.map(|entity| is_entity(text(entity, ""))))
        }
        // Addresses stand only for what is outside the cluster.
        ("fromCIDR" | "toCIDR" | "fromCIDRSet" | "toCIDRSet", Some(_)) => Match::No,
        _ => Match::Maybe,
    }
}

/// A selector that says nothing about namespaces means that of its policy.
fn is_endpoint(selector: &Value, namespace: Option<&str>, peer: &Pod<'_>) -> Match {
    let is_in_reach =
        names_namespaces(selector) || namespace.is_none_or(|namespace| namespace == peer.namespace);
    Match::from(is_in_reach).min(selected(selector, |key| label(peer, key)))
}

fn names_namespaces(selector: &Value) -> bool {
    let written = selector.to_string();
    written.contains(NAMESPACE) || written.contains(OF_NAMESPACE)
}

fn is_entity(entity: &str) -> Match {
    match entity {
        "all" | "cluster" => Match::Yes,
        _ if NODES.contains(&entity) || NO_PODS.contains(&entity) => Match::No,
        _ => Match::Maybe,
    }
}

fn has_port(entry: &Value, traffic: &Traffic<'_>) -> Match {
    let ports = list(entry, "/ports")
        .iter()
        .map(|port| is_port(port, traffic))
        .max()
        .unwrap_or(Match::Maybe);
    // Any other field, such as `rules`, sends the connection through a proxy.
    if map(entry, "").len() > 1 { ports.min(Match::Maybe) } else { ports }
}

fn is_port(port: &Value, traffic: &Traffic<'_>) -> Match {
    let number = if port["port"] == "0" {
        Match::Yes
    } else {
        traffic.has_port_between(&port["port"], &port["endPort"])
    };
    number.min(traffic.has_protocol(&port["protocol"]))
}
