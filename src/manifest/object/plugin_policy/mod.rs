//! Reads a network plugin's own policies as far as they are plain: which pods they select, and
//! which traffic their rules cover.

mod calico;
mod calico_selector;
mod cilium;
pub(super) mod labels;
pub(super) mod traffic;

use super::json::list;
use crate::manifest::Object;
use labels::{Match, Pod, selected};
use serde_json::Value;
use traffic::{Direction, Effect, Traffic};

enum Plugin {
    Cilium,
    Calico,
    /// Such as an `AdminNetworkPolicy`. Its rules are not read.
    Other,
}

impl Plugin {
    fn of(policy: &Object) -> Self {
        match policy.group() {
            "projectcalico.org" | "crd.projectcalico.org" => Self::Calico,
            _ if policy.kind().starts_with("Cilium") => Self::Cilium,
            _ => Self::Other,
        }
    }
}

pub(super) fn may_select(policy: &Object, pod: &Pod<'_>, direction: Direction) -> bool {
    specs(policy).any(|spec| applies(policy, spec, pod, direction) != Match::No)
}

/// What the policies do together.
pub(super) fn effect(policies: &[&Object], traffic: &Traffic<'_>) -> Effect {
    let mut all = Effect::default();
    for policy in policies {
        for spec in specs(policy) {
            let applies = applies(policy, spec, traffic.own, traffic.direction);
            let effect = match Plugin::of(policy) {
                _ if applies == Match::No => continue,
                Plugin::Cilium => cilium::effect(spec, namespace(policy), traffic),
                Plugin::Calico => calico::effect(spec, namespace(policy), traffic),
                Plugin::Other => Effect::UNKNOWN,
            };
            all = all.or(effect.limited_to(applies));
        }
    }
    all
}

fn specs(policy: &Object) -> impl Iterator<Item = &Value> {
    policy.at("/spec").into_iter().chain(list(&policy.json, "/specs"))
}

/// `None` for a policy of the whole cluster.
fn namespace(policy: &Object) -> Option<&str> {
    let is_of_cluster =
        ["Cluster", "Global", "Admin"].iter().any(|word| policy.kind().contains(word));
    (!is_of_cluster).then(|| policy.namespace())
}

fn applies(policy: &Object, spec: &Value, pod: &Pod<'_>, direction: Direction) -> Match {
    if namespace(policy).is_some_and(|namespace| namespace != pod.namespace) {
        return Match::No;
    }
    match Plugin::of(policy) {
        Plugin::Cilium => cilium::applies(spec, pod, direction),
        // It only reports what it would do.
        Plugin::Calico if policy.kind().starts_with("Staged") => Match::No,
        Plugin::Calico => calico::applies(spec, pod, direction),
        Plugin::Other => has_subject(spec, pod),
    }
}

fn has_subject(spec: &Value, pod: &Pod<'_>) -> Match {
    let subject = &spec["subject"];
    let of_pods = [&spec["podSelector"], &subject["pods"]["podSelector"]]
        .map(|selector| selected(selector, |key| pod.label(key)));
    let of_namespaces = [&subject["namespaces"], &subject["pods"]["namespaceSelector"]];
    Match::all(
        of_namespaces
            .into_iter()
            .map(|selector| selected(selector, |key| pod.namespace_label(key)))
            .chain(of_pods),
    )
}
