//! What NetworkPolicies allow. Predictions, the explanations of steps and the local target's packet filter all ask here.

use super::{
    json::{self, list, map, text},
    selector,
    workload::number,
};
use crate::manifest::{Index, Object, Workload};
use serde_json::{Map, Value, json};
use std::{ops::RangeInclusive, sync::LazyLock};

pub(crate) const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

/// Parts of the labels that controllers add to pods.
const ADDED_LABELS: [&str; 2] = ["kubernetes.io/pod-", "job-name"];

/// The cluster's name server as policies find it on kind, k3s and elsewhere.
pub(crate) static NAME_SERVER: LazyLock<Value> = LazyLock::new(|| {
    json!({ "metadata": { "namespace": "kube-system", "labels": { "k8s-app": "kube-dns" } }, "spec": { "containers": [{ "ports": [
        { "name": "dns", "containerPort": 53, "protocol": "UDP" }, { "name": "dns-tcp", "containerPort": 53, "protocol": "TCP" }
    ] }] } })
});

/// The direction of a new connection, as the isolated pod sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// It comes in.
    Ingress,
    /// It goes out.
    Egress,
}

impl Direction {
    pub(crate) const BOTH: [Self; 2] = [Self::Ingress, Self::Egress];

    /// The pointer to the rules of a policy.
    pub(crate) fn rules(self) -> &'static str {
        match self {
            Self::Ingress => "/spec/ingress",
            Self::Egress => "/spec/egress",
        }
    }

    /// The peers of a rule. A rule without any allows all.
    pub(crate) fn peers(self, rule: &Value) -> &[Value] {
        match self {
            Self::Ingress => list(rule, "/from"),
            Self::Egress => list(rule, "/to"),
        }
    }

    pub(crate) fn is_limited_by(self, policy: &Value) -> bool {
        let name = if self == Self::Ingress { "Ingress" } else { "Egress" };
        match list(policy, "/spec/policyTypes") {
            [] => self == Self::Ingress || !list(policy, self.rules()).is_empty(),
            types => types.iter().filter_map(Value::as_str).any(|written| written.eq_ignore_ascii_case(name)),
        }
    }
}

/// A pod as policies see it.
pub(crate) struct Pod<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) labels: &'a Map<String, Value>,
    /// `None` if no file has the namespace.
    pub(crate) namespace_labels: Option<&'a Map<String, Value>>,
    /// Its containers give ports their names.
    pub(crate) spec: &'a Value,
}

/// A term of a peer that a pod does not meet.
pub(crate) enum Unmet {
    /// The peer has no `namespaceSelector`, and the pod is not in the policy's namespace.
    OwnNamespace,
    PodLabel(Term),
    NamespaceLabel(Term),
}

/// One requirement of a label selector.
pub(crate) struct Term {
    pub(crate) key: String,
    /// `app: web`, or `tier Exists`.
    pub(crate) text: String,
    /// The value that the label has.
    pub(crate) found: Option<String>,
}

impl<'a> Pod<'a> {
    /// A pod that the manifests would create.
    pub(crate) fn of(set: &Index<'a>, workload: &Workload<'a>) -> Self {
        let namespace = workload.object.namespace();
        Self {
            namespace,
            labels: workload.labels(),
            namespace_labels: set.named("Namespace", "", namespace).map(|object| json::labels(&object.json)),
            spec: workload.object.at(&workload.pod_spec()).unwrap_or(&Value::Null),
        }
    }

    /// A `podSelector` that is left out selects every pod.
    pub(crate) fn is_selected_by(&self, pod_selector: &Value) -> bool {
        pod_selector.is_null() || selector::matches(pod_selector, self.labels)
    }

    pub(crate) fn is_isolated_by(&self, policy: &Value, direction: Direction) -> bool {
        let is_near = text(policy, "/metadata/namespace") == self.namespace;
        is_near && direction.is_limited_by(policy) && self.is_selected_by(&policy["spec"]["podSelector"])
    }

    /// The policies of a set that isolate it.
    pub(crate) fn policies(&self, set: &'a Index<'_>, direction: Direction) -> Vec<&'a Object> {
        let near = set.of_kind("NetworkPolicy", self.namespace).iter().copied();
        near.filter(|policy| !policy.is_plugin_policy() && self.is_isolated_by(&policy.json, direction)).collect()
    }

    /// A network plugin's own policy that may select it. Such a policy can allow or deny any of its connections in this direction.
    pub(crate) fn plugin_policy<'s>(&self, set: &Index<'s>, direction: Direction) -> Option<&'s Object> {
        set.plugin_policies.iter().copied().find(|policy| self.may_be_selected_by(policy, direction))
    }

    fn may_be_selected_by(&self, policy: &Object, direction: Direction) -> bool {
        let is_namespaced = matches!(policy.kind(), "CiliumNetworkPolicy" | "NetworkPolicy");
        if is_namespaced && policy.namespace() != self.namespace {
            return false;
        }
        let mut specs = policy.at("/spec").into_iter().chain(list(&policy.json, "/specs"));
        !policy.kind().starts_with("Cilium") || specs.any(|spec| self.may_be_selected_by_cilium(spec, direction))
    }

    fn may_be_selected_by_cilium(&self, spec: &Value, direction: Direction) -> bool {
        let fields = match direction {
            Direction::Ingress => ["ingress", "ingressDeny", "enableDefaultDeny"],
            Direction::Egress => ["egress", "egressDeny", "enableDefaultDeny"],
        };
        let has_rules_for_pods = spec["nodeSelector"].is_null() && fields.iter().any(|field| !spec[*field].is_null());
        has_rules_for_pods && map(spec, "/endpointSelector/matchLabels").iter().all(|(key, value)| self.may_have_label(key, value))
    }

    /// Cilium writes the source of a label before a colon, and adds labels of its own that begin with `io.`.
    fn may_have_label(&self, key: &str, value: &Value) -> bool {
        match key.split_once(':').map_or(key, |(_, key)| key) {
            "io.kubernetes.pod.namespace" if self.namespace != "default" => value.as_str() == Some(self.namespace),
            key => key.starts_with("io.") || is_added_later(key) || self.labels.get(key) == Some(value),
        }
    }

    /// Why a peer with selectors does not stand for this pod. Empty if it does.
    pub(crate) fn unmet(&self, peer: &Value, policy_namespace: &str) -> Vec<Unmet> {
        let namespace_selector = &peer["namespaceSelector"];
        let mut unmet = Vec::new();
        if namespace_selector.is_null() && self.namespace != policy_namespace {
            unmet.push(Unmet::OwnNamespace);
        }
        unmet.extend(unmet_terms(&peer["podSelector"], self.labels).into_iter().map(Unmet::PodLabel));
        if !namespace_selector.is_null() {
            let mut labels = self.namespace_labels.cloned().unwrap_or_default();
            labels.insert(NAMESPACE_NAME.into(), self.namespace.into());
            unmet.extend(unmet_terms(namespace_selector, &labels).into_iter().map(Unmet::NamespaceLabel));
        }
        unmet
    }

    /// Whether a peer stands for this pod. `None` if only a cluster can tell.
    fn is_peer(&self, peer: &Value, policy_namespace: &str) -> Option<bool> {
        if !peer["ipBlock"].is_null() || is_added_later(&peer["podSelector"].to_string()) {
            return None;
        }
        let unmet = self.unmet(peer, policy_namespace);
        if unmet.is_empty() {
            return Some(true);
        }
        unmet.iter().any(|term| self.is_certain(term)).then_some(false)
    }

    fn is_certain(&self, unmet: &Unmet) -> bool {
        match unmet {
            // Manifests without a namespace may be applied to any.
            Unmet::NamespaceLabel(term) if self.namespace_labels.is_none() => term.key == NAMESPACE_NAME && self.namespace != "default",
            _ => true,
        }
    }

    /// Whether a rule covers this TCP port of the pod.
    pub(crate) fn has_port_in(&self, rule: &Value, port: u16) -> bool {
        covers(rule, self.spec, "tcp", port)
    }
}

fn is_added_later(label: &str) -> bool {
    ADDED_LABELS.iter().any(|part| label.contains(part))
}

fn unmet_terms(wanted: &Value, labels: &Map<String, Value>) -> Vec<Term> {
    let term = |key: &str, text| Term { key: key.to_owned(), text, found: labels.get(key).and_then(Value::as_str).map(str::to_owned) };
    let mut terms = Vec::new();
    for (key, value) in map(wanted, "/matchLabels").iter().filter(|(key, value)| labels.get(*key) != Some(*value)) {
        terms.push(term(key, format!("{key}: {}", value.as_str().unwrap_or_default())));
    }
    for expression in list(wanted, "/matchExpressions").iter().filter(|expression| !selector::meets(expression, labels)) {
        let key = text(expression, "/key");
        let values: Vec<&str> = list(expression, "/values").iter().filter_map(Value::as_str).collect();
        terms.push(term(key, format!("{key} {} {}", text(expression, "/operator"), values.join(", ")).trim_end().to_owned()));
    }
    terms
}

/// That of a port in a rule or in a container.
pub(crate) fn protocol(port: &Value) -> &'static str {
    match text(port, "/protocol") {
        "UDP" => "udp",
        "SCTP" => "sctp",
        _ => "tcp",
    }
}

/// The numbers that a port of a rule stands for. A name is looked up in the spec of the pod that is connected to.
pub(crate) fn port_ranges(port: &Value, destination: &Value) -> Vec<RangeInclusive<u16>> {
    match &port["port"] {
        Value::Null => vec![0..=u16::MAX],
        name @ Value::String(_) => {
            let containers = list(destination, "/containers").iter().chain(list(destination, "/initContainers"));
            let declared = containers.flat_map(|container| list(container, "/ports"));
            let named = declared.filter(|declared| declared["name"] == *name && protocol(declared) == protocol(port));
            named.filter_map(|declared| number(&declared["containerPort"])).map(|number| number..=number).collect()
        }
        first => Vec::from_iter(number(first).map(|first| first..=number(&port["endPort"]).unwrap_or(first))),
    }
}

fn covers(rule: &Value, destination: &Value, wanted_protocol: &str, wanted_port: u16) -> bool {
    let ports = list(rule, "/ports");
    let mut ranges = ports.iter().filter(|port| protocol(port) == wanted_protocol).flat_map(|port| port_ranges(port, destination));
    ports.is_empty() || ranges.any(|range| range.contains(&wanted_port))
}

/// Whether an egress rule of these policies has the port of DNS. Its peers depend on the cluster.
pub(crate) fn may_allow_dns(policies: &[&Object]) -> bool {
    let mut rules = policies.iter().flat_map(|policy| list(&policy.json, Direction::Egress.rules()));
    rules.any(|rule| ["udp", "tcp"].iter().any(|protocol| covers(rule, &NAME_SERVER["spec"], protocol, 53)))
}

/// What the policies at one end of a connection do with it.
pub(crate) enum Decision<'a> {
    /// No policy isolates that end.
    Open,
    Allowed,
    /// With the first policy that isolates that end.
    Denied(&'a Object),
    /// With the reason.
    Unknown(String),
}

/// Decides a TCP connection from the manifests: by the server's policies for `Ingress`, by the client's for `Egress`.
pub(crate) fn decide<'a>(set: &'a Index<'_>, direction: Direction, client: &Pod<'a>, server: &Pod<'a>, port: u16) -> Decision<'a> {
    let (own, other) = match direction {
        Direction::Ingress => (server, client),
        Direction::Egress => (client, server),
    };
    if let Some(policy) = own.plugin_policy(set, direction) {
        return Decision::Unknown(not_evaluated(policy));
    }
    let policies = own.policies(set, direction);
    let Some(&first) = policies.first() else { return Decision::Open };
    let rules = policies.iter().flat_map(|policy| list(&policy.json, direction.rules()));
    let mut decision = Decision::Denied(first);
    for rule in rules.filter(|rule| server.has_port_in(rule, port)) {
        let answers: Vec<_> = direction.peers(rule).iter().map(|peer| other.is_peer(peer, own.namespace)).collect();
        if answers.is_empty() || answers.contains(&Some(true)) {
            return Decision::Allowed;
        }
        if answers.contains(&None) {
            decision = Decision::Unknown("they depend on the cluster's addresses or labels".into());
        }
    }
    decision
}

/// Why a network plugin's own policy leaves a connection undecided.
pub(crate) fn not_evaluated(policy: &Object) -> String {
    format!("the effect of {} {} is unknown, because only its network plugin evaluates it", policy.kind(), policy.name())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
    use rstest::rstest;

    const PODS: &str = "
{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: a, labels: {app: web}}, spec: {containers: [{name: c}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: redis, namespace: a, labels: {app: redis}},
 spec: {containers: [{name: c, ports: [{name: redis, containerPort: 6379}]}]}}
";

    fn policy(group: &str, kind: &str, namespace: &str, fields: &str) -> String {
        format!("---\n{{apiVersion: {group}/v1, kind: {kind}, metadata: {{name: {group}, namespace: {namespace}}}, {fields}}}\n")
    }

    fn standard(rule: &str) -> String {
        policy("networking.k8s.io", "NetworkPolicy", "a", &format!("spec: {{podSelector: {{}}, ingress: [{rule}]}}"))
    }

    fn decision(policies: &str) -> &'static str {
        let set = ManifestSet::parse(&format!("{PODS}{policies}"), "a.yaml").expect("manifests");
        let index = Index::of(&set);
        let pods: Vec<_> = set.workloads().map(|workload| Pod::of(&index, &workload)).collect();
        match decide(&index, Direction::Ingress, &pods[0], &pods[1], 6379) {
            Decision::Open => "open",
            Decision::Allowed => "allowed",
            Decision::Denied(_) => "denied",
            Decision::Unknown(_) => "unknown",
        }
    }

    #[rstest]
    #[case::any("{}", "allowed")]
    #[case::named_port("{ports: [{port: redis}]}", "allowed")]
    #[case::range("{ports: [{port: 6000, endPort: 7000}]}", "allowed")]
    #[case::other_protocol("{ports: [{port: 6379, protocol: UDP}]}", "denied")]
    #[case::other_namespace("{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: b}}}]}", "denied")]
    #[case::namespace_in_no_file("{from: [{namespaceSelector: {matchLabels: {team: b}}}]}", "unknown")]
    #[case::label_of_a_controller("{from: [{podSelector: {matchLabels: {job-name: web}}}]}", "unknown")]
    #[case::one_peer_is_enough("{from: [{ipBlock: {cidr: 10.0.0.0/8}}, {podSelector: {}}]}", "allowed")]
    fn a_rule_decides_by_peer_and_port(#[case] rule: &str, #[case] expected: &str) {
        assert_eq!(decision(&standard(rule)), expected);
    }

    #[rstest]
    #[case::all_pods("CiliumNetworkPolicy", "a", "spec: {ingress: [], endpointSelector: {}}", true)]
    #[case::with_a_source("CiliumNetworkPolicy", "a", "specs: [{ingress: [], endpointSelector: {matchLabels: {'k8s:app': redis}}}]", true)]
    #[case::other_pods("CiliumNetworkPolicy", "a", "spec: {ingress: [], endpointSelector: {matchLabels: {app: db}}}", false)]
    #[case::other_namespace("CiliumNetworkPolicy", "b", "spec: {ingress: [], endpointSelector: {}}", false)]
    #[case::whole_cluster("CiliumClusterwideNetworkPolicy", "b", "spec: {ingress: [], endpointSelector: {}}", true)]
    #[case::other_direction("CiliumNetworkPolicy", "a", "spec: {egress: [], endpointSelector: {}}", false)]
    #[case::nodes("CiliumClusterwideNetworkPolicy", "a", "spec: {ingress: [], nodeSelector: {}}", false)]
    #[case::calico("NetworkPolicy", "a", "spec: {selector: all()}", true)]
    fn a_plugins_policy_makes_the_decision_unknown(#[case] kind: &str, #[case] namespace: &str, #[case] spec: &str, #[case] selects: bool) {
        for (beside, otherwise) in [(String::new(), "open"), (standard(""), "denied"), (standard("{}"), "allowed")] {
            let policies = beside + &policy("plugin.example.org", kind, namespace, spec);
            assert_eq!(decision(&policies), if selects { "unknown" } else { otherwise });
        }
    }
}
