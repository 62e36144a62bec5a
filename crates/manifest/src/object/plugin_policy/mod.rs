//! Evaluates the policies of network plugins, such as Cilium and Calico: which pods they select,
//! and which traffic their rules cover.
//!
//! Only simple selectors and rules are understood. For the rest, the answer is [`Match::Maybe`].
//! On [`Match`] values, `min` means "and" and `max` means "or".

mod calico;
mod calico_selector;
mod cilium;
pub(super) mod labels;
pub(super) mod traffic;

use super::json::list;
use crate::Object;
use labels::{Match, PolicyPod, selector_matches};
use serde_json::Value;
use traffic::{Direction, PolicyEffect, Traffic};

enum PolicyPlugin {
    Cilium,
    Calico,
    /// Any other kind of policy, such as an `AdminNetworkPolicy`. Its rules are not read.
    Other,
}

impl PolicyPlugin {
    fn for_policy(policy: &Object) -> Self {
        match policy.group() {
            "projectcalico.org" | "crd.projectcalico.org" => Self::Calico,
            _ if policy.kind().starts_with("Cilium") => Self::Cilium,
            _ => Self::Other,
        }
    }
}

/// Whether the policy may apply to the pod's traffic in this direction.
pub(super) fn may_select(policy: &Object, pod: &PolicyPod<'_>, direction: Direction) -> bool {
    specs(policy).any(|spec| spec_applies(policy, spec, pod, direction) != Match::No)
}

/// Returns the combined effect of the policies on the traffic.
pub(super) fn effect(policies: &[&Object], traffic: &Traffic<'_>) -> PolicyEffect {
    let mut combined = PolicyEffect::default();
    for policy in policies {
        for spec in specs(policy) {
            let applies = spec_applies(policy, spec, traffic.own_pod, traffic.direction);
            if applies == Match::No {
                continue;
            }

            let effect = match PolicyPlugin::for_policy(policy) {
                PolicyPlugin::Cilium => cilium::effect(spec, own_namespace(policy), traffic),
                PolicyPlugin::Calico => calico::effect(spec, own_namespace(policy), traffic),
                PolicyPlugin::Other => PolicyEffect::UNKNOWN,
            };
            combined = combined.or(effect.limited_to(applies));
        }
    }
    combined
}

/// Returns the policy's `spec`, and the entries of `specs`, which Cilium also allows.
fn specs(policy: &Object) -> impl Iterator<Item = &Value> {
    policy.at("/spec").into_iter().chain(list(&policy.json, "/specs"))
}

/// Returns the policy's namespace, or `None` for a cluster-wide policy.
fn own_namespace(policy: &Object) -> Option<&str> {
    let is_cluster_wide =
        ["Cluster", "Global", "Admin"].iter().any(|word| policy.kind().contains(word));
    if is_cluster_wide { None } else { Some(policy.namespace()) }
}

fn spec_applies(policy: &Object, spec: &Value, pod: &PolicyPod<'_>, direction: Direction) -> Match {
    if own_namespace(policy).is_some_and(|namespace| namespace != pod.namespace) {
        return Match::No;
    }

    match PolicyPlugin::for_policy(policy) {
        PolicyPlugin::Cilium => cilium::applies(spec, pod, direction),
        // A staged policy only reports what it would do.
        PolicyPlugin::Calico if policy.kind().starts_with("Staged") => Match::No,
        PolicyPlugin::Calico => calico::applies(spec, pod, direction),
        PolicyPlugin::Other => is_subject(spec, pod),
    }
}

/// Whether the `podSelector` and the selectors in `subject` all select the pod.
fn is_subject(spec: &Value, pod: &PolicyPod<'_>) -> Match {
    let subject = &spec["subject"];

    let mut result = Match::Yes;
    for selector in [&spec["podSelector"], &subject["pods"]["podSelector"]] {
        result = result.min(selector_matches(selector, |key| pod.label(key)));
    }
    for selector in [&subject["namespaces"], &subject["pods"]["namespaceSelector"]] {
        result = result.min(selector_matches(selector, |key| pod.namespace_label(key)));
    }
    result
}
