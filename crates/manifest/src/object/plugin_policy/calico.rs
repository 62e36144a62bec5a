//! Evaluates Calico's `NetworkPolicy` and `GlobalNetworkPolicy`.
//!
//! In all functions, `namespace` is the policy's own, and `None` for a cluster-wide policy.

use super::{
    calico_selector::evaluate,
    labels::{LabelValue, Match, NAMESPACE_NAME, PolicyPod},
    traffic::{Direction, PolicyEffect, Traffic, may_hold_name_server},
};
use crate::object::json::{list, map, text};
use serde_json::Value;

/// The prefixes of the labels that Calico itself adds to pods.
const CALICO_LABEL_PREFIXES: [&str; 3] = ["projectcalico.org/", "pcns.", "pcsa."];

/// The fields of a rule's `source` or `destination` that are evaluated here.
const SUPPORTED_ENDPOINT_FIELDS: [&str; 3] = ["selector", "namespaceSelector", "ports"];

/// Whether the policy applies to the pod's traffic in this direction.
pub(super) fn applies(spec: &Value, pod: &PolicyPod<'_>, direction: Direction) -> Match {
    let is_for_hosts = spec["preDNAT"] == true || spec["doNotTrack"] == true;
    let selects_account = evaluate(text(spec, "/serviceAccountSelector"), &|_| LabelValue::Unknown);

    Match::from(has_direction(spec, direction) && !is_for_hosts)
        .min(selects(spec, pod))
        .min(selects_account)
}

/// Whether `types` lists the direction. Without `types`, the rules decide, and a policy without
/// rules is for ingress.
fn has_direction(spec: &Value, direction: Direction) -> bool {
    let types = list(spec, "/types");
    if !types.is_empty() {
        return types.iter().any(|name| text(name, "").eq_ignore_ascii_case(direction.field()));
    }

    let has_rules = |direction: Direction| !rules(spec, direction).is_empty();
    match direction {
        Direction::Ingress => has_rules(Direction::Ingress) || !has_rules(Direction::Egress),
        Direction::Egress => has_rules(Direction::Egress),
    }
}

fn rules(spec: &Value, direction: Direction) -> &[Value] {
    list(&spec[direction.field()], "")
}

/// Returns what the policy does with the traffic. The first rule that certainly covers the traffic
/// ends the evaluation.
pub(super) fn effect(spec: &Value, namespace: Option<&str>, traffic: &Traffic<'_>) -> PolicyEffect {
    let mut effect = PolicyEffect { isolates: Match::Yes, ..PolicyEffect::default() };
    for rule in rules(spec, traffic.direction) {
        let covers = rule_covers(rule, namespace, traffic);
        match text(rule, "/action") {
            "Log" => continue,
            "Allow" => effect.allows = effect.allows.max(covers),
            "Deny" => effect.denies = effect.denies.max(covers),
            _ => effect = effect.or(PolicyEffect::UNKNOWN.limited_to(covers)),
        }
        if covers == Match::Yes {
            return effect;
        }
    }

    // At the end of any other tier, Calico drops or passes the traffic, whatever the standard
    // NetworkPolicies allow.
    let is_default_tier = matches!(text(spec, "/tier"), "" | "default");
    if is_default_tier { effect } else { effect.or(PolicyEffect::UNKNOWN) }
}

fn rule_covers(rule: &Value, namespace: Option<&str>, traffic: &Traffic<'_>) -> Match {
    let fields = map(rule, "").iter();
    Match::all(fields.map(|(field, value)| field_covers(field, value, namespace, traffic)))
}

fn field_covers(
    field: &str,
    value: &Value,
    namespace: Option<&str>,
    traffic: &Traffic<'_>,
) -> Match {
    let (source, destination) = match traffic.direction {
        Direction::Ingress => (traffic.peer, Some(traffic.own_pod)),
        Direction::Egress => (Some(traffic.own_pod), traffic.peer),
    };
    let ports = list(value, "/ports");

    match field {
        "action" | "metadata" => Match::Yes,
        "protocol" => traffic.has_protocol(value),
        "source" => {
            // The source port of a connection is not known.
            let has_port = if ports.is_empty() { Match::Yes } else { Match::Maybe };
            has_port.min(endpoint_matches(value, namespace, source))
        }
        "destination" => {
            let best_port = ports.iter().map(|port| port_matches(port, traffic)).max();
            best_port.unwrap_or(Match::Yes).min(endpoint_matches(value, namespace, destination))
        }
        _ => Match::Maybe,
    }
}

/// Whether a rule's `source` or `destination` matches a pod. `pod` is `None` for the cluster's DNS
/// server.
fn endpoint_matches(
    endpoint: &Value,
    namespace: Option<&str>,
    pod: Option<&PolicyPod<'_>>,
) -> Match {
    // A `selector` without a `namespaceSelector` means the policy's own namespace.
    let is_namespace_local =
        !text(endpoint, "/selector").is_empty() && text(endpoint, "/namespaceSelector").is_empty();
    let Some(pod) = pod else {
        let may_match = !is_namespace_local || may_hold_name_server(namespace);
        return if may_match { Match::Maybe } else { Match::No };
    };
    if is_namespace_local && namespace.is_some_and(|namespace| namespace != pod.namespace) {
        return Match::No;
    }

    let is_supported =
        map(endpoint, "").keys().all(|field| SUPPORTED_ENDPOINT_FIELDS.contains(&field.as_str()));
    let is_certain = is_supported && pod.spec["hostNetwork"] != true;
    let selects_pod = selects(endpoint, pod);
    if is_certain { selects_pod } else { selects_pod.min(Match::Maybe) }
}

/// Whether the traffic goes to a port, or to a range that is written as `FIRST:LAST`.
fn port_matches(port: &Value, traffic: &Traffic<'_>) -> Match {
    match text(port, "").split_once(':') {
        Some((first, last)) => traffic.has_port_between(&Value::from(first), &Value::from(last)),
        None => traffic.has_port_between(port, port),
    }
}

/// Whether both the `selector` and the `namespaceSelector` among the fields select the pod.
fn selects(fields: &Value, pod: &PolicyPod<'_>) -> Match {
    let matches_pod = evaluate(text(fields, "/selector"), &|key| pod_label(pod, key));
    let matches_namespace =
        evaluate(text(fields, "/namespaceSelector"), &|key| namespace_label(pod, key));
    matches_pod.min(matches_namespace)
}

/// Looks up a label of the pod, including the labels that Calico adds.
fn pod_label<'a>(pod: &PolicyPod<'a>, key: &str) -> LabelValue<'a> {
    match key {
        "projectcalico.org/namespace" => pod.namespace_label(NAMESPACE_NAME),
        "projectcalico.org/orchestrator" => LabelValue::Is("k8s"),
        _ if CALICO_LABEL_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) => {
            LabelValue::Unknown
        }
        _ => pod.label(key),
    }
}

/// Looks up a label of the pod's namespace, including Calico's label for its name.
fn namespace_label<'a>(pod: &PolicyPod<'a>, key: &str) -> LabelValue<'a> {
    match key {
        "projectcalico.org/name" => pod.namespace_label(NAMESPACE_NAME),
        _ => pod.namespace_label(key),
    }
}
