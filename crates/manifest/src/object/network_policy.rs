//! Decides from the manifests which connections NetworkPolicies allow.
//!
//! The rules of the `check` command, the explanations of failed steps and the packet filter of the
//! local pod runtime all use this module. A [`PolicyPod`] is a pod as a policy sees it: its
//! namespace, labels and spec. A policy *isolates* a pod if it selects it, so that only the
//! connections which a rule allows get through. A *peer* is an entry of a rule's `from` or `to`.
//!
//! A *plugin policy* is one that Kubernetes does not define, such as one of Cilium or Calico. No
//! test run enforces those, so they can leave a connection undecided.

pub use super::plugin_policy::{
    labels::{NAMESPACE_NAME, PolicyPod},
    traffic::Direction,
};
use super::{
    files,
    json::{self, list, map, text},
    plugin_policy::{
        self,
        labels::{Match, is_added_by_controller},
        traffic::{PolicyEffect, Traffic},
    },
    pointer, selector,
    workload::as_port_number,
};
use crate::{Object, ObjectIndex, Place, Workload};
use serde_json::{Map, Value, json};
use std::{ops::RangeInclusive, sync::LazyLock};

pub const DNS_PORT: u16 = 53;

/// The cluster's DNS pod, with the labels and ports that it has on kind, k3s and elsewhere.
pub static DNS_POD: LazyLock<Value> = LazyLock::new(|| {
    let ports = json!([
        { "name": "dns", "containerPort": DNS_PORT, "protocol": "UDP" },
        { "name": "dns-tcp", "containerPort": DNS_PORT, "protocol": "TCP" },
    ]);
    json!({
        "metadata": { "namespace": "kube-system", "labels": { "k8s-app": "kube-dns" } },
        "spec": { "containers": [{ "ports": ports }] },
    })
});

impl Direction {
    pub const BOTH: [Self; 2] = [Self::Ingress, Self::Egress];

    /// Returns the JSON pointer to a policy's rules for this direction.
    pub fn rules_pointer(self) -> &'static str {
        match self {
            Self::Ingress => "/spec/ingress",
            Self::Egress => "/spec/egress",
        }
    }

    /// Returns the peers of a rule. A rule without any allows all peers.
    pub fn peers(self, rule: &Value) -> &[Value] {
        match self {
            Self::Ingress => list(rule, "/from"),
            Self::Egress => list(rule, "/to"),
        }
    }

    /// Whether a policy restricts this direction. Without `policyTypes`, a policy always restricts
    /// ingress, and restricts egress if it has egress rules.
    pub fn is_limited_by(self, policy: &Value) -> bool {
        let policy_types = list(policy, "/spec/policyTypes");
        if policy_types.is_empty() {
            return self == Self::Ingress || !list(policy, self.rules_pointer()).is_empty();
        }

        let name = if self == Self::Ingress { "Ingress" } else { "Egress" };
        policy_types.iter().filter_map(Value::as_str).any(|entry| entry.eq_ignore_ascii_case(name))
    }
}

/// A reason why a pod does not match the peer of a rule.
pub enum PeerMismatch {
    /// The peer has no `namespaceSelector`, and the pod is not in the policy's namespace.
    OwnNamespace,
    /// The pod's labels do not meet this term of the `podSelector`.
    PodLabel(SelectorTerm),
    /// The labels of the pod's namespace do not meet this term of the `namespaceSelector`.
    NamespaceLabel(SelectorTerm),
}

/// One requirement of a label selector.
pub struct SelectorTerm {
    /// The name of the label.
    pub key: String,
    /// The requirement as it appears in messages: `app: web`, or `tier Exists`.
    pub text: String,
    /// The value that the label actually has; `None` if it is not set.
    pub actual_value: Option<String>,
}

impl SelectorTerm {
    fn new(key: &str, text: String, labels: &Map<String, Value>) -> Self {
        let actual_value = labels.get(key).and_then(Value::as_str).map(str::to_owned);
        Self { key: key.to_owned(), text, actual_value }
    }
}

impl<'a> PolicyPod<'a> {
    /// Describes the pods that the workload would create.
    pub fn for_workload(index: &ObjectIndex<'a>, workload: &Workload<'a>) -> Self {
        let namespace = workload.object.namespace();
        // A Namespace object has no namespace of its own.
        let namespace_object = index.named("Namespace", "", namespace);
        Self {
            namespace,
            labels: workload.labels(),
            namespace_labels: namespace_object.map(|object| json::labels(&object.json)),
            spec: workload.object.at(&workload.pod_spec()).unwrap_or(&Value::Null),
        }
    }

    /// Whether a `podSelector` matches this pod. A missing one matches every pod.
    pub(crate) fn is_selected_by(&self, pod_selector: &Value) -> bool {
        pod_selector.is_null() || selector::matches(pod_selector, self.labels)
    }

    /// Whether a NetworkPolicy restricts this pod's connections in this direction.
    pub fn is_isolated_by(&self, policy: &Value, direction: Direction) -> bool {
        text(policy, "/metadata/namespace") == self.namespace
            && direction.is_limited_by(policy)
            && self.is_selected_by(&policy["spec"]["podSelector"])
    }

    /// Returns the standard NetworkPolicies of a set that isolate this pod.
    pub fn isolating_policies(
        &self,
        index: &'a ObjectIndex<'_>,
        direction: Direction,
    ) -> Vec<&'a Object> {
        index
            .of_kind("NetworkPolicy", self.namespace)
            .iter()
            .copied()
            .filter(|policy| !policy.is_plugin_policy())
            .filter(|policy| self.is_isolated_by(&policy.json, direction))
            .collect()
    }

    /// Returns the first of [`Self::plugin_policies`].
    pub fn first_plugin_policy<'s>(
        &self,
        index: &ObjectIndex<'s>,
        direction: Direction,
    ) -> Option<&'s Object> {
        self.plugin_policies(index, direction).first().copied()
    }

    /// Returns the plugin policies that may select this pod. Such a policy can allow or deny any of
    /// the pod's connections in this direction.
    pub fn plugin_policies<'s>(
        &self,
        index: &ObjectIndex<'s>,
        direction: Direction,
    ) -> Vec<&'s Object> {
        index
            .plugin_policies
            .iter()
            .copied()
            .filter(|policy| plugin_policy::may_select(policy, self, direction))
            .collect()
    }

    /// Whether an egress rule of a plugin policy may allow this pod's DNS queries.
    pub(crate) fn may_get_dns_from_plugin(&self, index: &ObjectIndex<'_>) -> bool {
        self.plugin_effect_on_dns(index).allows != Match::No
    }

    /// Whether a plugin policy may isolate this pod's egress, while no policy allows DNS.
    fn may_lose_dns_by_plugin(&self, index: &'a ObjectIndex<'_>) -> bool {
        let effect = self.plugin_effect_on_dns(index);
        let plugin_may_isolate = effect.isolates != Match::No;
        let no_plugin_allows_dns = effect.allows == Match::No;
        plugin_may_isolate
            && no_plugin_allows_dns
            && !may_allow_dns(&self.isolating_policies(index, Direction::Egress))
    }

    fn plugin_effect_on_dns(&self, index: &ObjectIndex<'_>) -> PolicyEffect {
        let dns_query = Traffic {
            direction: Direction::Egress,
            own_pod: self,
            // `None` stands for the cluster's DNS server.
            peer: None,
            protocol: "UDP",
            port: DNS_PORT,
        };
        plugin_policy::effect(&index.plugin_policies, &dns_query)
    }

    /// Returns the reasons why the selectors of a peer do not match this pod; none if they match.
    pub fn peer_mismatches(&self, peer: &Value, policy_namespace: &str) -> Vec<PeerMismatch> {
        let namespace_selector = &peer["namespaceSelector"];
        let mut reasons = Vec::new();
        if namespace_selector.is_null() && self.namespace != policy_namespace {
            reasons.push(PeerMismatch::OwnNamespace);
        }

        let pod_terms = unmet_terms(&peer["podSelector"], self.labels);
        reasons.extend(pod_terms.into_iter().map(PeerMismatch::PodLabel));

        if !namespace_selector.is_null() {
            // The API server labels every namespace with its name.
            let mut labels = self.namespace_labels.cloned().unwrap_or_default();
            labels.insert(NAMESPACE_NAME.into(), self.namespace.into());
            let namespace_terms = unmet_terms(namespace_selector, &labels);
            reasons.extend(namespace_terms.into_iter().map(PeerMismatch::NamespaceLabel));
        }
        reasons
    }

    /// Whether the peer of a rule matches this pod. `Maybe` if that depends on the cluster.
    fn matches_peer(&self, peer: &Value, policy_namespace: &str) -> Match {
        // Pod addresses are known only in a cluster. So are the labels that controllers add, such
        // as `job-name`, for which the JSON text of the whole selector is searched.
        let selects_by_address = !peer["ipBlock"].is_null();
        if selects_by_address || is_added_by_controller(&peer["podSelector"].to_string()) {
            return Match::Maybe;
        }

        let reasons = self.peer_mismatches(peer, policy_namespace);
        if reasons.is_empty() {
            Match::Yes
        } else if reasons.iter().any(|reason| self.is_certain_mismatch(reason)) {
            Match::No
        } else {
            Match::Maybe
        }
    }

    /// Whether the mismatch is certain, whatever cluster the manifests are applied to.
    fn is_certain_mismatch(&self, reason: &PeerMismatch) -> bool {
        match reason {
            // If no file defines the namespace, it may have any label in the cluster, such as the
            // `team: web` that the selector asks for. Only its name is known. Even that is
            // uncertain for `default`, because manifests without a namespace may be applied to any.
            PeerMismatch::NamespaceLabel(term) if self.namespace_labels.is_none() => {
                term.key == NAMESPACE_NAME && self.namespace != "default"
            }
            _ => true,
        }
    }

    /// Whether a rule covers this TCP port of the pod.
    pub fn has_port_in(&self, rule: &Value, port: u16) -> bool {
        rule_covers_port(rule, self.spec, "tcp", port)
    }
}

/// Returns the terms of a label selector that the labels do not meet.
fn unmet_terms(label_selector: &Value, labels: &Map<String, Value>) -> Vec<SelectorTerm> {
    let mut terms = Vec::new();
    for (key, value) in map(label_selector, "/matchLabels") {
        if labels.get(key) != Some(value) {
            let description = format!("{key}: {}", value.as_str().unwrap_or_default());
            terms.push(SelectorTerm::new(key, description, labels));
        }
    }
    for expression in list(label_selector, "/matchExpressions") {
        if !selector::meets(expression, labels) {
            let description = describe_expression(expression);
            terms.push(SelectorTerm::new(text(expression, "/key"), description, labels));
        }
    }
    terms
}

/// Formats an entry of `matchExpressions` as `tier In web, api` or `tier Exists`.
fn describe_expression(expression: &Value) -> String {
    let key = text(expression, "/key");
    let operator = text(expression, "/operator");
    let values: Vec<&str> = list(expression, "/values").iter().filter_map(Value::as_str).collect();
    format!("{key} {operator} {}", values.join(", ")).trim_end().to_owned()
}

/// Returns the protocol, in lowercase, of a port in a rule or in a container.
pub fn protocol(port: &Value) -> &'static str {
    match text(port, "/protocol") {
        "UDP" => "udp",
        "SCTP" => "sctp",
        _ => "tcp",
    }
}

/// Returns the port numbers that an entry in a rule's `ports` stands for. A port name is looked up
/// in the spec of the pod that receives the connection.
#[expect(clippy::single_range_in_vec_init, reason = "the items are ranges")]
pub fn port_ranges(rule_port: &Value, pod_spec: &Value) -> Vec<RangeInclusive<u16>> {
    let port = &rule_port["port"];
    if port.is_null() {
        return vec![0..=u16::MAX];
    }
    if port.is_string() {
        return named_port_ranges(port, protocol(rule_port), pod_spec);
    }

    let Some(first) = as_port_number(port) else { return Vec::new() };
    let last = as_port_number(&rule_port["endPort"]).unwrap_or(first);
    vec![first..=last]
}

/// Returns a range of one number for each container port with this name and protocol.
fn named_port_ranges(
    name: &Value,
    wanted_protocol: &str,
    pod_spec: &Value,
) -> Vec<RangeInclusive<u16>> {
    let containers = list(pod_spec, "/containers").iter().chain(list(pod_spec, "/initContainers"));
    containers
        .flat_map(|container| list(container, "/ports"))
        .filter(|port| port["name"] == *name && protocol(port) == wanted_protocol)
        .filter_map(|port| as_port_number(&port["containerPort"]))
        .map(|port_number| port_number..=port_number)
        .collect()
}

/// Whether a rule covers a port of the pod with this spec. A rule without ports covers all.
fn rule_covers_port(rule: &Value, pod_spec: &Value, wanted_protocol: &str, port: u16) -> bool {
    let rule_ports = list(rule, "/ports");
    if rule_ports.is_empty() {
        return true;
    }
    rule_ports
        .iter()
        .filter(|rule_port| protocol(rule_port) == wanted_protocol)
        .flat_map(|rule_port| port_ranges(rule_port, pod_spec))
        .any(|range| range.contains(&port))
}

/// Whether an egress rule of these policies covers the DNS port. Its peers are not checked,
/// because the right ones depend on the cluster.
pub(crate) fn may_allow_dns(policies: &[&Object]) -> bool {
    policies
        .iter()
        .flat_map(|policy| list(&policy.json, Direction::Egress.rules_pointer()))
        .any(rule_covers_dns)
}

fn rule_covers_dns(rule: &Value) -> bool {
    let pod_spec = &DNS_POD["spec"];
    ["udp", "tcp"].iter().any(|protocol| rule_covers_port(rule, pod_spec, protocol, DNS_PORT))
}

/// The effect on a connection of the policies at one of its ends.
pub enum PolicyDecision<'a> {
    /// No policy isolates that end.
    Open,
    /// A rule allows the connection.
    Allowed,
    /// No rule allows the connection. Holds the first policy that isolates that end.
    Denied(&'a Object),
    /// This plugin policy may drop the connection. Only its network plugin can decide that.
    LeftToPlugin(&'a Object),
    /// The connection seems to be allowed or depends on the cluster, and no run can test it. Holds
    /// the reason.
    Unknown(String),
}

/// Decides a TCP connection from the manifests: by the server's policies for `Ingress`, and by the
/// client's for `Egress`.
pub fn decide<'a>(
    index: &'a ObjectIndex<'_>,
    direction: Direction,
    client: &PolicyPod<'a>,
    server: &PolicyPod<'a>,
    port: u16,
) -> PolicyDecision<'a> {
    let (selected_pod, peer_pod) = match direction {
        Direction::Ingress => (server, client),
        Direction::Egress => (client, server),
    };
    let standard_decision =
        decide_by_standard_policies(index, direction, selected_pod, peer_pod, port);
    let Some(first_plugin_policy) = selected_pod.first_plugin_policy(index, direction) else {
        return standard_decision;
    };

    // A plugin policy may select the pod. It can lift a standard policy's denial only with a rule
    // that allows the connection.
    let traffic =
        Traffic { direction, own_pod: selected_pod, peer: Some(peer_pod), protocol: "TCP", port };
    let plugin_effect = plugin_policy::effect(&index.plugin_policies, &traffic);
    let is_denied_by_standard = matches!(standard_decision, PolicyDecision::Denied(_));
    if is_denied_by_standard && plugin_effect.allows == Match::No {
        return standard_decision;
    }

    // Estimate whether all policies together allow the connection.
    let seems_allowed = match standard_decision {
        PolicyDecision::Allowed => true,
        PolicyDecision::Open if plugin_effect.isolates == Match::No => true,
        _ => plugin_effect.allows == Match::Yes,
    };

    // A deny rule that may match can override any rule that allows the connection.
    for policy in index.plugin_policies.iter().copied() {
        if plugin_policy::effect(&[policy], &traffic).denies != Match::No {
            return PolicyDecision::LeftToPlugin(policy);
        }
    }

    // A client that may reach the server still fails if it cannot look up the server's name.
    let may_lose_dns = direction == Direction::Egress && selected_pod.may_lose_dns_by_plugin(index);
    if !seems_allowed || may_lose_dns {
        return PolicyDecision::LeftToPlugin(first_plugin_policy);
    }
    PolicyDecision::Unknown(format!(
        "{} {} does not seem to block it, but only its network plugin enforces that policy",
        first_plugin_policy.kind(),
        first_plugin_policy.name()
    ))
}

/// Decides by the NetworkPolicies that select `selected_pod`. `peer_pod` is the other end of the
/// connection.
fn decide_by_standard_policies<'a>(
    index: &'a ObjectIndex<'_>,
    direction: Direction,
    selected_pod: &PolicyPod<'a>,
    peer_pod: &PolicyPod<'a>,
    port: u16,
) -> PolicyDecision<'a> {
    let server = if direction == Direction::Ingress { selected_pod } else { peer_pod };
    let policies = selected_pod.isolating_policies(index, direction);
    let Some(&first_policy) = policies.first() else { return PolicyDecision::Open };

    let rules = policies.iter().flat_map(|policy| list(&policy.json, direction.rules_pointer()));
    let mut has_uncertain_rule = false;
    for rule in rules.filter(|rule| server.has_port_in(rule, port)) {
        let peers = direction.peers(rule);
        let best_match =
            peers.iter().map(|peer| peer_pod.matches_peer(peer, selected_pod.namespace)).max();
        match best_match {
            // A rule without peers allows all of them.
            None | Some(Match::Yes) => return PolicyDecision::Allowed,
            Some(Match::Maybe) => has_uncertain_rule = true,
            Some(Match::No) => {}
        }
    }

    if has_uncertain_rule {
        PolicyDecision::Unknown("they depend on the cluster's addresses or labels".into())
    } else {
        PolicyDecision::Denied(first_policy)
    }
}

/// Returns a plugin policy, at either end, that may drop a connection between the pods of two
/// workloads.
pub(crate) fn blocking_plugin_policy<'a>(
    index: &'a ObjectIndex<'a>,
    client: &Workload<'a>,
    server: &Workload<'a>,
    port: u16,
) -> Option<&'a Object> {
    let client_pod = PolicyPod::for_workload(index, client);
    let server_pod = PolicyPod::for_workload(index, server);
    for direction in Direction::BOTH {
        let decision = decide(index, direction, &client_pod, &server_pod, port);
        if let PolicyDecision::LeftToPlugin(policy) = decision {
            return Some(policy);
        }
    }
    None
}

/// Returns the message that explains why a plugin policy leaves a connection undecided.
pub fn plugin_policy_message(policy: &Object) -> String {
    format!(
        "the effect of {} {} is unknown, because only its network plugin evaluates it",
        policy.kind(),
        policy.name()
    )
}

/// Returns the line of a kustomization's `commonLabels` or `labels` that adds `label` to one of the
/// policy's selectors. Returns `None` if the label is written in the selector itself.
pub fn added_by_kustomization(
    policy: &Object,
    selector_pointer: &str,
    label: &str,
) -> Option<Place> {
    let match_labels = format!("{selector_pointer}/matchLabels");
    let label_place = policy.place_of(&pointer::join(&match_labels, label));
    // A label that kustomize adds has its place in the kustomization, while the selector around it
    // has its place in the policy's own file.
    let is_added = files::is_kustomization_file(&label_place.file)
        && label_place.file != policy.place_of(&match_labels).file;
    is_added.then_some(label_place)
}

/// The advice for a label that [`added_by_kustomization`] finds. It has a second sentence because
/// the API server refuses a change to the selector of a workload.
pub const FIX_FOR_ADDED_LABEL: &str = "\
    Add the labels with kustomize's `labels`, without `includeSelectors`, so that they stay out \
    of the policy. First copy them into the selectors and pod labels of deployed workloads and \
    into the selectors of their Services: the selector of a workload cannot change.";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ManifestSet;
    use rstest::rstest;

    const PODS: &str = "
{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: a, labels: {app: web}}, spec: \
                        {containers: [{name: c}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: redis, namespace: a, labels: {app: redis}},
 spec: {containers: [{name: c, ports: [{name: redis, containerPort: 6379}]}]}}
";

    fn policy(group: &str, kind: &str, namespace: &str, fields: &str) -> String {
        format!(
            "---\n{{apiVersion: {group}/v1, kind: {kind}, metadata: {{name: {group}, namespace: \
             {namespace}}}, {fields}}}\n"
        )
    }

    fn standard(rule: &str) -> String {
        policy(
            "networking.k8s.io",
            "NetworkPolicy",
            "a",
            &format!("spec: {{podSelector: {{}}, ingress: [{rule}]}}"),
        )
    }

    fn decision(policies: &str, direction: Direction) -> &'static str {
        let set = ManifestSet::parse(&format!("{PODS}{policies}"), "a.yaml").expect("manifests");
        let index = ObjectIndex::new(&set);
        let pods: Vec<_> =
            set.workloads().map(|workload| PolicyPod::for_workload(&index, &workload)).collect();
        match decide(&index, direction, &pods[0], &pods[1], 6379) {
            PolicyDecision::Open => "open",
            PolicyDecision::Allowed => "allowed",
            PolicyDecision::Denied(_) => "denied",
            PolicyDecision::LeftToPlugin(_) => "plugin",
            PolicyDecision::Unknown(_) => "unknown",
        }
    }

    #[rstest]
    #[case::any("{}", "allowed")]
    #[case::named_port("{ports: [{port: redis}]}", "allowed")]
    #[case::range("{ports: [{port: 6000, endPort: 7000}]}", "allowed")]
    #[case::other_protocol("{ports: [{port: 6379, protocol: UDP}]}", "denied")]
    #[case::other_namespace(
        "{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: b}}}]}",
        "denied"
    )]
    #[case::namespace_in_no_file(
        "{from: [{namespaceSelector: {matchLabels: {team: b}}}]}",
        "unknown"
    )]
    #[case::label_of_a_controller(
        "{from: [{podSelector: {matchLabels: {job-name: web}}}]}",
        "unknown"
    )]
    #[case::one_peer_is_enough(
        "{from: [{ipBlock: {cidr: 10.0.0.0/8}}, {podSelector: {}}]}",
        "allowed"
    )]
    fn a_rule_decides_by_peer_and_port(#[case] rule: &str, #[case] expected: &str) {
        assert_eq!(decision(&standard(rule), Direction::Ingress), expected);
    }

    /// The decisions without a standard policy, beside one that denies, and beside one that allows.
    type Expected = [&'static str; 3];
    const UNRELATED: Expected = ["open", "denied", "allowed"];
    const ADMITS: Expected = ["unknown"; 3];
    const ADMITS_OTHERS: Expected = ["plugin", "denied", "unknown"];
    const MAY_ADMIT: Expected = ["plugin", "plugin", "unknown"];
    const DENIES: Expected = ["plugin", "denied", "plugin"];
    const UNREAD: Expected = ["plugin"; 3];

    /// A group, a kind and a namespace.
    type Kind = [&'static str; 3];
    const CILIUM: Kind = ["cilium.io", "CiliumNetworkPolicy", "a"];
    const CLUSTERWIDE: Kind = ["cilium.io", "CiliumClusterwideNetworkPolicy", "b"];
    const CALICO: Kind = ["projectcalico.org", "NetworkPolicy", "a"];
    const GLOBAL: Kind = ["crd.projectcalico.org", "GlobalNetworkPolicy", "b"];
    const ADMIN: Kind = ["policy.networking.k8s.io", "AdminNetworkPolicy", "b"];

    #[rstest]
    #[case(CILIUM, "spec: {ingress: [{}], endpointSelector: {}}", ADMITS_OTHERS)]
    #[case(
        CILIUM,
        "specs: [{ingress: [], endpointSelector: {matchLabels: {'k8s:app': redis}}}]",
        ADMITS_OTHERS
    )]
    #[case(CILIUM, "spec: {ingress: [], endpointSelector: {matchLabels: {app: db}}}", UNRELATED)]
    #[case(
        CILIUM,
        "spec: {ingress: [], endpointSelector: {matchLabels: {io.kompose.service: db}}}",
        UNRELATED
    )]
    #[case(
        CILIUM,
        "spec: {ingress: [], endpointSelector: {matchExpressions: [{key: app, operator: In, \
         values: [db]}]}}",
        UNRELATED
    )]
    #[case(CILIUM, "spec: {egress: [], endpointSelector: {}}", UNRELATED)]
    #[case(
        CILIUM,
        "spec: {ingress: [{fromEndpoints: [{matchLabels: {app: web}}], toPorts: [{ports: [{port: \
         '6379'}]}]}]}",
        ADMITS
    )]
    #[case(
        CILIUM,
        "spec: {ingress: [{fromEndpoints: [{}], toPorts: [{ports: [{port: '9121'}]}]}]}",
        ADMITS_OTHERS
    )]
    #[case(
        CILIUM,
        "spec: {ingress: [{fromEndpoints: [{matchLabels: {io.kubernetes.pod.namespace: b}}]}]}",
        ADMITS_OTHERS
    )]
    #[case(
        CILIUM,
        "spec: {ingress: [{fromEndpoints: [{matchLabels: {io.cilium.k8s.policy.serviceaccount: \
         b}}]}]}",
        MAY_ADMIT
    )]
    #[case(
        CILIUM,
        "spec: {ingress: [{fromEntities: [cluster]}], ingressDeny: [{fromEntities: [world]}]}",
        ADMITS
    )]
    #[case(CILIUM, "spec: {ingressDeny: [{fromEndpoints: [{}]}]}", DENIES)]
    #[case(["cilium.io", "CiliumNetworkPolicy", "b"], "spec: {ingress: [], endpointSelector: {}}", UNRELATED)]
    #[case(CLUSTERWIDE, "spec: {ingress: [], endpointSelector: {}}", ADMITS_OTHERS)]
    #[case(CLUSTERWIDE, "spec: {ingress: [], nodeSelector: {}}", UNRELATED)]
    #[case(CALICO, "spec: {selector: all()}", ADMITS_OTHERS)]
    #[case(CALICO, "spec: {selector: app == 'db', ingress: [{action: Allow}]}", UNRELATED)]
    #[case(CALICO, "spec: {egress: [{action: Allow}]}", UNRELATED)]
    #[case(
        CALICO,
        "spec: {ingress: [{action: Allow, source: {selector: app == 'web'}}, {action: Deny}]}",
        ADMITS
    )]
    #[case(
        CALICO,
        "spec: {ingress: [{action: Deny, destination: {ports: ['6000:7000']}}, {action: Allow}]}",
        DENIES
    )]
    #[case(CALICO, "spec: {ingress: [{action: Allow, protocol: UDP}]}", ADMITS_OTHERS)]
    #[case(CALICO, "spec: {ingress: [{action: Allow, source: {nets: [10.0.0.0/8]}}]}", MAY_ADMIT)]
    #[case(CALICO, "spec: {ingress: [{action: Pass}]}", UNREAD)]
    #[case(CALICO, "spec: {tier: security}", UNREAD)]
    #[case(["projectcalico.org", "NetworkPolicy", "b"], "spec: {ingress: [{action: Allow}]}", UNRELATED)]
    #[case(["projectcalico.org", "StagedNetworkPolicy", "a"], "spec: {ingress: [{action: Allow}]}", UNRELATED)]
    #[case(
        GLOBAL,
        "spec: {namespaceSelector: projectcalico.org/name == 'b', ingress: [{action: Allow}]}",
        UNRELATED
    )]
    #[case(GLOBAL, "spec: {namespaceSelector: has(team), ingress: [{action: Allow}]}", ["unknown", "plugin", "unknown"])]
    #[case(ADMIN, "spec: {subject: {namespaces: {}}}", UNREAD)]
    #[case(ADMIN, "spec: {subject: {pods: {podSelector: {matchLabels: {app: db}}}}}", UNRELATED)]
    fn a_plugins_policy_leaves_open_only_what_it_may_change(
        #[case] kind: Kind,
        #[case] spec: &str,
        #[case] expected: Expected,
    ) {
        let own = policy(kind[0], kind[1], kind[2], spec);
        assert_eq!(
            [String::new(), standard(""), standard("{}")]
                .map(|beside| decision(&(beside + &own), Direction::Ingress)),
            expected
        );
    }

    #[rstest]
    #[case(CILIUM, "{toPorts: [{ports: [{port: '6379'}]}]}", "plugin")]
    #[case(
        CILIUM,
        "{toPorts: [{ports: [{port: '6379'}, {port: '53', protocol: UDP}]}]}",
        "unknown"
    )]
    #[case(CILIUM, "{toEndpoints: [{matchLabels: {app: redis}}]}", "plugin")]
    #[case(
        CILIUM,
        "{toEndpoints: [{}, {matchLabels: {io.kubernetes.pod.namespace: kube-system}}]}",
        "unknown"
    )]
    #[case(CALICO, "{action: Allow, destination: {selector: app == 'redis'}}", "plugin")]
    #[case(CALICO, "{action: Allow}", "unknown")]
    fn a_plugins_egress_policy_must_allow_dns_too(
        #[case] kind: Kind,
        #[case] rule: &str,
        #[case] expected: &str,
    ) {
        let own = policy(kind[0], kind[1], kind[2], &format!("spec: {{egress: [{rule}]}}"));
        assert_eq!(decision(&own, Direction::Egress), expected);
    }
}
