//! What NetworkPolicies allow. Predictions, the explanations of steps and the local target's packet
//! filter all ask here.

pub(crate) use super::plugin_policy::labels::{NAMESPACE_NAME, Pod};
pub use super::plugin_policy::traffic::Direction;
use super::{
    json::{self, list, map, text},
    plugin_policy::{
        self,
        labels::{Match, is_added_later},
        traffic::{Effect, Traffic},
    },
    selector,
    workload::number,
};
use crate::manifest::{Index, Object, Workload};
use serde_json::{Map, Value, json};
use std::{ops::RangeInclusive, sync::LazyLock};

/// The cluster's name server as policies find it on kind, k3s and elsewhere.
pub(crate) static NAME_SERVER: LazyLock<Value> = LazyLock::new(|| {
    json!({ "metadata": { "namespace": "kube-system", "labels": { "k8s-app": "kube-dns" } }, "spec": { "containers": [{ "ports": [
        { "name": "dns", "containerPort": 53, "protocol": "UDP" }, { "name": "dns-tcp", "containerPort": 53, "protocol": "TCP" }
    ] }] } })
});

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
            types => types
                .iter()
                .filter_map(Value::as_str)
                .any(|written| written.eq_ignore_ascii_case(name)),
        }
    }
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
            namespace_labels: set
                .named("Namespace", "", namespace)
                .map(|object| json::labels(&object.json)),
            spec: workload.object.at(&workload.pod_spec()).unwrap_or(&Value::Null),
        }
    }

    /// A `podSelector` that is left out selects every pod.
    pub(crate) fn is_selected_by(&self, pod_selector: &Value) -> bool {
        pod_selector.is_null() || selector::matches(pod_selector, self.labels)
    }

    pub(crate) fn is_isolated_by(&self, policy: &Value, direction: Direction) -> bool {
        let is_near = text(policy, "/metadata/namespace") == self.namespace;
        is_near
            && direction.is_limited_by(policy)
            && self.is_selected_by(&policy["spec"]["podSelector"])
    }

    /// The policies of a set that isolate it.
    pub(crate) fn policies(&self, set: &'a Index<'_>, direction: Direction) -> Vec<&'a Object> {
        let near = set.of_kind("NetworkPolicy", self.namespace).iter().copied();
        near.filter(|policy| {
            !policy.is_plugin_policy() && self.is_isolated_by(&policy.json, direction)
        })
        .collect()
    }

    /// A network plugin's own policy that may select it. Such a policy can allow or deny any of its
    /// connections in this direction.
    pub(crate) fn plugin_policy<'s>(
        &self,
        set: &Index<'s>,
        direction: Direction,
    ) -> Option<&'s Object> {
        self.plugin_policies(set, direction).first().copied()
    }

    pub(crate) fn plugin_policies<'s>(
        &self,
        set: &Index<'s>,
        direction: Direction,
    ) -> Vec<&'s Object> {
        set.plugin_policies
            .iter()
            .copied()
            .filter(|policy| plugin_policy::may_select(policy, self, direction))
            .collect()
    }

    /// Whether an egress rule of a network plugin's own policy has the port of DNS.
    pub(crate) fn may_get_dns_from_plugin(&self, set: &Index<'_>) -> bool {
        self.effect_on_dns(set).allows != Match::No
    }

    fn effect_on_dns(&self, set: &Index<'_>) -> Effect {
        let dns = Traffic {
            direction: Direction::Egress,
            own: self,
            peer: None,
            protocol: "UDP",
            port: 53,
        };
        plugin_policy::effect(&set.plugin_policies, &dns)
    }

    fn may_lose_dns_by_plugin(&self, set: &'a Index<'_>) -> bool {
        let effect = self.effect_on_dns(set);
        effect.isolates != Match::No
            && effect.allows == Match::No
            && !may_allow_dns(&self.policies(set, Direction::Egress))
    }

    /// Why a peer with selectors does not stand for this pod. Empty if it does.
    pub(crate) fn unmet(&self, peer: &Value, policy_namespace: &str) -> Vec<Unmet> {
        let namespace_selector = &peer["namespaceSelector"];
        let mut unmet = Vec::new();
        if namespace_selector.is_null() && self.namespace != policy_namespace {
            unmet.push(Unmet::OwnNamespace);
        }
        unmet.extend(
            unmet_terms(&peer["podSelector"], self.labels).into_iter().map(Unmet::PodLabel),
        );
        if !namespace_selector.is_null() {
            let mut labels = self.namespace_labels.cloned().unwrap_or_default();
            labels.insert(NAMESPACE_NAME.into(), self.namespace.into());
            unmet.extend(
                unmet_terms(namespace_selector, &labels).into_iter().map(Unmet::NamespaceLabel),
            );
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
            Unmet::NamespaceLabel(term) if self.namespace_labels.is_none() => {
                term.key == NAMESPACE_NAME && self.namespace != "default"
            }
            _ => true,
        }
    }

    /// Whether a rule covers this TCP port of the pod.
    pub(crate) fn has_port_in(&self, rule: &Value, port: u16) -> bool {
        covers(rule, self.spec, "tcp", port)
    }
}

fn unmet_terms(wanted: &Value, labels: &Map<String, Value>) -> Vec<Term> {
    let term = |key: &str, text| Term {
        key: key.to_owned(),
        text,
        found: labels.get(key).and_then(Value::as_str).map(str::to_owned),
    };
    let mut terms = Vec::new();
    for (key, value) in
        map(wanted, "/matchLabels").iter().filter(|(key, value)| labels.get(*key) != Some(*value))
    {
        terms.push(term(key, format!("{key}: {}", value.as_str().unwrap_or_default())));
    }
    for expression in list(wanted, "/matchExpressions")
        .iter()
        .filter(|expression| !selector::meets(expression, labels))
    {
        let key = text(expression, "/key");
        let values: Vec<&str> =
            list(expression, "/values").iter().filter_map(Value::as_str).collect();
        terms.push(term(
            key,
            format!("{key} {} {}", text(expression, "/operator"), values.join(", "))
                .trim_end()
                .to_owned(),
        ));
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

/// The numbers that a port of a rule stands for. A name is looked up in the spec of the pod that is
/// connected to.
pub(crate) fn port_ranges(port: &Value, destination: &Value) -> Vec<RangeInclusive<u16>> {
    match &port["port"] {
        Value::Null => vec![0..=u16::MAX],
        name @ Value::String(_) => {
            let containers =
                list(destination, "/containers").iter().chain(list(destination, "/initContainers"));
            let declared = containers.flat_map(|container| list(container, "/ports"));
            let named = declared.filter(|declared| {
                declared["name"] == *name && protocol(declared) == protocol(port)
            });
            named
                .filter_map(|declared| number(&declared["containerPort"]))
                .map(|number| number..=number)
                .collect()
        }
        first => Vec::from_iter(
            number(first).map(|first| first..=number(&port["endPort"]).unwrap_or(first)),
        ),
    }
}

fn covers(rule: &Value, destination: &Value, wanted_protocol: &str, wanted_port: u16) -> bool {
    let ports = list(rule, "/ports");
    let mut ranges = ports
        .iter()
        .filter(|port| protocol(port) == wanted_protocol)
        .flat_map(|port| port_ranges(port, destination));
    ports.is_empty() || ranges.any(|range| range.contains(&wanted_port))
}

/// Whether an egress rule of these policies has the port of DNS. Its peers depend on the cluster.
pub(crate) fn may_allow_dns(policies: &[&Object]) -> bool {
    let mut rules =
        policies.iter().flat_map(|policy| list(&policy.json, Direction::Egress.rules()));
    rules.any(|rule| {
        ["udp", "tcp"].iter().any(|protocol| covers(rule, &NAME_SERVER["spec"], protocol, 53))
    })
}

/// What the policies at one end of a connection do with it.
pub(crate) enum Decision<'a> {
    /// No policy isolates that end.
    Open,
    Allowed,
    /// With the first policy that isolates that end.
    Denied(&'a Object),
    /// This policy of a network plugin may decide either way.
    LeftToPlugin(&'a Object),
    /// Nothing shows that it is dropped, and no run can try it. With the reason.
    Unknown(String),
}

/// Decides a TCP connection from the manifests: by the server's policies for `Ingress`, by the
/// client's for `Egress`.
pub(crate) fn decide<'a>(
    set: &'a Index<'_>,
    direction: Direction,
    client: &Pod<'a>,
    server: &Pod<'a>,
    port: u16,
) -> Decision<'a> {
    let (own, other) = match direction {
        Direction::Ingress => (server, client),
        Direction::Egress => (client, server),
    };
    let standard = decide_by_standard_policies(set, direction, own, other, port);
    let Some(first) = own.plugin_policy(set, direction) else { return standard };
    let traffic = Traffic { direction, own, peer: Some(other), protocol: "TCP", port };
    let effect = plugin_policy::effect(&set.plugin_policies, &traffic);
    let is_allowed = match standard {
        Decision::Denied(_) if effect.allows == Match::No => return standard,
        Decision::Allowed => true,
        Decision::Open if effect.isolates == Match::No => true,
        _ => effect.allows == Match::Yes,
    };
    let may_lose_dns = direction == Direction::Egress && own.may_lose_dns_by_plugin(set);
    let denying = set
        .plugin_policies
        .iter()
        .copied()
        .find(|policy| plugin_policy::effect(&[*policy], &traffic).denies != Match::No);
    match denying {
        None if is_allowed && !may_lose_dns => Decision::Unknown(format!(
            "{} {} does not seem to block it, but only its network plugin enforces that policy",
            first.kind(),
            first.name()
        )),
        denying => Decision::LeftToPlugin(denying.unwrap_or(first)),
    }
}

fn decide_by_standard_policies<'a>(
    set: &'a Index<'_>,
    direction: Direction,
    own: &Pod<'a>,
    other: &Pod<'a>,
    port: u16,
) -> Decision<'a> {
    let server = if direction == Direction::Ingress { own } else { other };
    let policies = own.policies(set, direction);
    let Some(&first) = policies.first() else { return Decision::Open };
    let rules = policies.iter().flat_map(|policy| list(&policy.json, direction.rules()));
    let mut decision = Decision::Denied(first);
    for rule in rules.filter(|rule| server.has_port_in(rule, port)) {
        let answers: Vec<_> =
            direction.peers(rule).iter().map(|peer| other.is_peer(peer, own.namespace)).collect();
        if answers.is_empty() || answers.contains(&Some(true)) {
            return Decision::Allowed;
        }
        if answers.contains(&None) {
            decision = Decision::Unknown("they depend on the cluster's addresses or labels".into());
        }
    }
    decision
}

/// The network plugin's own policy, at either end, that may drop a connection between the pods of
/// two workloads.
pub(crate) fn left_to_plugin<'a>(
    set: &'a Index<'a>,
    client: &Workload<'a>,
    server: &Workload<'a>,
    port: u16,
) -> Option<&'a Object> {
    for direction in Direction::BOTH {
        if let Decision::LeftToPlugin(policy) =
            decide(set, direction, &Pod::of(set, client), &Pod::of(set, server), port)
        {
            return Some(policy);
        }
    }
    None
}

/// Why a network plugin's own policy leaves a connection undecided.
pub(crate) fn not_evaluated(policy: &Object) -> String {
    format!(
        "the effect of {} {} is unknown, because only its network plugin evaluates it",
        policy.kind(),
        policy.name()
    )
}

/// The line of `commonLabels` or `labels` that adds this label to the selector at a pointer.
pub(crate) fn added_by_kustomization(
    policy: &Object,
    selector: &str,
    label: &str,
) -> Option<crate::manifest::Place> {
    let labels = format!("{selector}/matchLabels");
    let place = policy.place_of(&super::pointer::join(&labels, label));
    (super::files::is_kustomization_file(&place.file)
        && place.file != policy.place_of(&labels).file)
        .then_some(place)
}

/// The advice for such a label. The API server refuses a change to the selector of a workload.
pub(crate) const FIX_FOR_ADDED_LABEL: &str = "Add the labels with kustomize's `labels`, without `includeSelectors`, so that they stay out \
     of the policy. First copy them into the selectors and pod labels of deployed workloads and \
     into the selectors of their Services: the selector of a workload cannot change.";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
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
        let index = Index::of(&set);
        let pods: Vec<_> = set.workloads().map(|workload| Pod::of(&index, &workload)).collect();
        match decide(&index, direction, &pods[0], &pods[1], 6379) {
            Decision::Open => "open",
            Decision::Allowed => "allowed",
            Decision::Denied(_) => "denied",
            Decision::LeftToPlugin(_) => "plugin",
            Decision::Unknown(_) => "unknown",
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
