//! The rules of Calico's policies.

use super::{
    calico_selector::evaluate,
    labels::{Label, Match, NAMESPACE_NAME, Pod},
    traffic::{Direction, Effect, Traffic, may_hold_name_server},
};
use crate::manifest::object::json::{list, map, text};
use serde_json::Value;

pub(super) fn applies(spec: &Value, pod: &Pod<'_>, direction: Direction) -> Match {
    let has_rules = |direction: Direction| !list(&spec[direction.field()], "").is_empty();
    let has_direction = match list(spec, "/types") {
        [] => {
            has_rules(direction) || direction == Direction::Ingress && !has_rules(Direction::Egress)
        }
        types => {
            types.iter().any(|written| text(written, "").eq_ignore_ascii_case(direction.field()))
        }
    };
    let is_for_hosts = spec["preDNAT"] == true || spec["doNotTrack"] == true;
    let account = evaluate(text(spec, "/serviceAccountSelector"), &|_| Label::Unknown);
    Match::from(has_direction && !is_for_hosts).min(selects(spec, pod)).min(account)
}

/// `namespace` is `None` for a policy of the whole cluster.
pub(super) fn effect(spec: &Value, namespace: Option<&str>, traffic: &Traffic<'_>) -> Effect {
    let mut effect = Effect { isolates: Match::Yes, ..Effect::default() };
    for rule in list(&spec[traffic.direction.field()], "") {
        let covers = Match::all(
            map(rule, "")
                .iter()
                .map(|(field, value)| field_covers(field, value, namespace, traffic)),
        );
        match text(rule, "/action") {
            "Log" => continue,
            "Allow" => effect.allows = effect.allows.max(covers),
            "Deny" => effect.denies = effect.denies.max(covers),
            _ => effect = effect.or(Effect::UNKNOWN.limited_to(covers)),
        }
        if covers == Match::Yes {
            return effect;
        }
    }
    // The end of another tier drops or passes, whatever the standard policies allow.
    if matches!(text(spec, "/tier"), "" | "default") { effect } else { effect.or(Effect::UNKNOWN) }
}

fn field_covers(
    field: &str,
    value: &Value,
    namespace: Option<&str>,
    traffic: &Traffic<'_>,
) -> Match {
    let is_own = (field == "destination") == (traffic.direction == Direction::Ingress);
    match field {
        "action" | "metadata" => Match::Yes,
        "protocol" => traffic.has_protocol(value),
        "source" | "destination" => {
            let pod = if is_own { Some(traffic.own) } else { traffic.peer };
            let ports = list(value, "/ports")
                .iter()
                .map(|port| if field == "source" { Match::Maybe } else { is_port(port, traffic) });
            ports.max().unwrap_or(Match::Yes).min(is_end(value, namespace, pod))
        }
        _ => Match::Maybe,
    }
}

/// A `selector` without a `namespaceSelector` means the namespace of its policy.
fn is_end(end: &Value, namespace: Option<&str>, pod: Option<&Pod<'_>>) -> Match {
    let is_local = !text(end, "/selector").is_empty() && text(end, "/namespaceSelector").is_empty();
    let Some(pod) = pod else {
        return Match::from(!is_local || may_hold_name_server(namespace)).min(Match::Maybe);
    };
    if is_local && namespace.is_some_and(|namespace| namespace != pod.namespace) {
        return Match::No;
    }
    let is_understood = map(end, "")
        .keys()
        .all(|field| ["selector", "namespaceSelector", "ports"].contains(&field.as_str()));
    selects(end, pod).min(if is_understood && pod.spec["hostNetwork"] != true {
        Match::Yes
    } else {
        Match::Maybe
    })
}

fn is_port(port: &Value, traffic: &Traffic<'_>) -> Match {
    match text(port, "").split_once(':') {
        Some((first, last)) => traffic.has_port_between(&Value::from(first), &Value::from(last)),
        None => traffic.has_port_between(port, port),
    }
}

fn selects(fields: &Value, pod: &Pod<'_>) -> Match {
    let of_namespace = |key: &str| {
        pod.namespace_label(if key == "projectcalico.org/name" { NAMESPACE_NAME } else { key })
    };
    evaluate(text(fields, "/selector"), &|key| label(pod, key))
        .min(evaluate(text(fields, "/namespaceSelector"), &of_namespace))
}

/// Calico adds labels of its own.
fn label<'a>(pod: &Pod<'a>, key: &str) -> Label<'a> {
    match key {
        "projectcalico.org/namespace" => pod.namespace_label(NAMESPACE_NAME),
        "projectcalico.org/orchestrator" => Label::Is("k8s"),
        _ if ["projectcalico.org/", "pcns.", "pcsa."]
            .iter()
            .any(|prefix| key.starts_with(prefix)) =>
        {
            Label::Unknown
        }
        _ => pod.label(key),
    }
}
