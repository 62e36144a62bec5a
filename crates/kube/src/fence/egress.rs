//! The NetworkPolicies that keep connections inside a run. This module does no I/O.
//!
//! Policies add up, so none of ours can take back what one of the manifests allows. Each of their
//! egress rules is therefore cut down to the part that stays inside the run. And ours allow nothing
//! to a pod that theirs restrict, so that they still decide inside the run.

use super::{OWN_LABEL, Witness, selectors::complement};
use ipnet::IpNet;
use redis_conformance_images::GREETER_PORT;
use redis_conformance_manifest::{
    Object, Place, json,
    network_policy::{DNS_POD, DNS_PORT, Direction, port_ranges, protocol},
    pointer,
};
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};

/// The annotation that keeps a policy's egress rules as they were written.
const WRITTEN_RULES: &str = "/metadata/annotations/redis-conformance.io~1egress";
/// The value of [`OWN_LABEL`] on the policies of [`Egress::own_policies`].
const DERIVED: &str = "egress";
/// The number of hash digits in the name of a policy.
const NAME_HASH_LENGTH: usize = 12;

/// The destinations that the pods of a scenario may reach.
pub(crate) struct Egress {
    /// The entry of `matchExpressions` that selects the namespaces of the run.
    run_namespaces: Value,
    /// The address of any pod. It tells whether an `ipBlock` covers pods.
    pod_address: IpAddr,
    /// The addresses of the API server; none if pods may not call it.
    api_server: Vec<SocketAddr>,
}

impl Egress {
    pub(crate) fn new(run_namespaces: Value, witness: &Witness) -> Self {
        let api_server = witness.api_server.clone();
        Self { run_namespaces, pod_address: witness.pod_address, api_server }
    }

    pub(crate) fn without_api_server(self) -> Self {
        Self { api_server: Vec::new(), ..self }
    }

    /// Cuts down the egress rules of a policy or of its merge patch.
    pub(crate) fn confine(&self, policy: &mut Value) {
        let at = Direction::Egress.rules_pointer();
        let Some(written) = policy.pointer(at).cloned() else { return };
        pointer::set(policy, WRITTEN_RULES, written.to_string().into());
        if let Some(rules) = written.as_array() {
            let confined = rules.iter().flat_map(|rule| self.confine_rule(rule)).collect();
            pointer::set(policy, at, confined);
        }
    }

    /// Returns rules that allow what `rule` allows of the run, of DNS and of the API server.
    fn confine_rule(&self, rule: &Value) -> Vec<Value> {
        let anywhere = [json!({ "namespaceSelector": {} })];
        let peers = Direction::Egress.peers(rule);
        let peers = if peers.is_empty() { &anywhere } else { peers };
        let inside = peers.iter().map(|peer| self.confine_peer(peer)).collect();
        let mut rules = vec![with_field(rule, "/to", inside)];

        // The DNS server may be a pod or a cache on the node, so only its port is known.
        let dns_ports = dns_ports(rule);
        if !dns_ports.is_empty() {
            rules.push(with_field(rule, "/ports", dns_ports.into()));
        }

        for server in &self.api_server {
            if covers_address(rule, server.ip()) && covers_port(rule, "TCP", server.port()) {
                let block = json!({ "ipBlock": { "cidr": IpNet::from(server.ip()).to_string() } });
                rules.push(json!({ "to": [block], "ports": [{ "port": server.port() }] }));
            }
        }
        rules
    }

    /// Returns a peer for the pods of the run among those of `peer`. The witness is never one.
    fn confine_peer(&self, peer: &Value) -> Value {
        let mut confined = match peer.get("ipBlock").filter(|block| !block.is_null()) {
            Some(block) if block_contains(block, self.pod_address) => {
                json!({ "namespaceSelector": {} })
            }
            // A rule without peers would allow everything. This one contradicts the term below.
            Some(_) => json!({ "podSelector": { "matchLabels": { OWN_LABEL: "none" } } }),
            None => peer.clone(),
        };

        if !confined["namespaceSelector"].is_null() {
            add_term(&mut confined, "/namespaceSelector", self.run_namespaces.clone());
        }
        add_term(
            &mut confined,
            "/podSelector",
            json!({ "key": OWN_LABEL, "operator": "DoesNotExist" }),
        );
        confined
    }

    /// Returns our policies for a namespace that has these live ones. The error says why they
    /// cannot close it.
    pub(crate) fn own_policies(&self, others: &[&Value]) -> Result<Vec<Value>, String> {
        let mut restricting = others.to_vec();
        restricting.retain(|policy| Direction::Egress.is_limited_by(policy));
        if let Some(policy) = restricting.iter().find(|policy| may_lead_outside(policy)) {
            let name = json::text(policy, "/metadata/name");
            return Err(format!(
                "the cluster has added the NetworkPolicy {name} to its namespace, which allows \
                 connections to other servers"
            ));
        }

        let selectors: Vec<&Value> =
            restricting.iter().map(|policy| &policy["spec"]["podSelector"]).collect();
        let unrestricted = complement(&selectors)
            .ok_or("its NetworkPolicies select pods by too many different labels")?;

        let everything = self.confine_rule(&json!({}));
        let mut specs = vec![only_to_witness(&json!({}), &self.run_namespaces)];
        specs.extend(unrestricted.iter().map(|pods| egress_spec(pods, &everything)));
        Ok(specs.iter().map(named_policy).collect())
    }
}

/// Returns the ports of DNS that a rule covers.
fn dns_ports(rule: &Value) -> Vec<Value> {
    let covered =
        ["UDP", "TCP"].into_iter().filter(|protocol| covers_port(rule, protocol, DNS_PORT));
    covered.map(|protocol| json!({ "protocol": protocol, "port": DNS_PORT })).collect()
}

/// Returns the spec of a policy that allows these pods only DNS, and one port of the witness.
pub(crate) fn trial_spec(pods: &Value, run_namespaces: &Value) -> Value {
    let mut spec = only_to_witness(pods, run_namespaces);
    pointer::set(&mut spec, "/egress/-", json!({ "ports": dns_ports(&Value::Null) }));
    spec
}

/// Returns the spec of a policy that isolates these pods, and allows one port of the witness.
fn only_to_witness(pods: &Value, run_namespaces: &Value) -> Value {
    let witness = json!({
        "namespaceSelector": { "matchExpressions": [run_namespaces] },
        "podSelector": { "matchExpressions": [{ "key": OWN_LABEL, "operator": "Exists" }] },
    });
    egress_spec(pods, &[json!({ "to": [witness], "ports": [{ "port": GREETER_PORT }] })])
}

/// Whether a live policy is one of [`Egress::own_policies`].
pub(crate) fn is_derived(policy: &Value) -> bool {
    policy["metadata"]["labels"][OWN_LABEL] == DERIVED
}

/// Undoes [`Egress::confine`] in a live policy.
pub(crate) fn restore(policy: &mut Value) {
    let Some(written) = pointer::remove(policy, WRITTEN_RULES) else { return };
    if json::map(policy, "/metadata/annotations").is_empty() {
        pointer::remove(policy, "/metadata/annotations");
    }

    // A later apply may have taken the rules away, and left the annotation of a patch.
    if let Some(rules) = policy.pointer_mut(Direction::Egress.rules_pointer())
        && let Some(Ok(written)) = written.as_str().map(serde_json::from_str)
    {
        *rules = written;
    }
}

fn egress_spec(pods: &Value, rules: &[Value]) -> Value {
    json!({ "podSelector": pods, "policyTypes": ["Egress"], "egress": rules })
}

fn named_policy(spec: &Value) -> Value {
    let hash = Object::made(spec.clone(), Place::default()).hash();
    json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {
            "name": format!("redis-conformance-{}", &hash[..NAME_HASH_LENGTH]),
            "labels": { OWN_LABEL: DERIVED },
        },
        "spec": spec,
    })
}

/// Whether a live policy that the run has not confined allows more than its namespace and DNS.
fn may_lead_outside(policy: &Value) -> bool {
    let rules = json::list(policy, Direction::Egress.rules_pointer());
    !json::has(policy, WRITTEN_RULES)
        && rules.iter().any(|rule| !is_only_for_dns(rule) && !stays_in_namespace(rule))
}

fn is_only_for_dns(rule: &Value) -> bool {
    let ports = json::list(rule, "/ports");
    let mut ranges = ports.iter().flat_map(|port| port_ranges(port, &DNS_POD["spec"]));
    !ports.is_empty() && ranges.all(|range| range == (DNS_PORT..=DNS_PORT))
}

fn stays_in_namespace(rule: &Value) -> bool {
    let peers = Direction::Egress.peers(rule);
    let is_local = |peer: &Value| peer["ipBlock"].is_null() && peer["namespaceSelector"].is_null();
    !peers.is_empty() && peers.iter().all(is_local)
}

fn with_field(object: &Value, at: &str, value: Value) -> Value {
    let mut copy = object.clone();
    pointer::set(&mut copy, at, value);
    copy
}

fn add_term(peer: &mut Value, selector: &str, term: Value) {
    let at = format!("{selector}/matchExpressions");
    let terms = json::list(peer, &at).iter().cloned().chain([term]).collect();
    pointer::set(peer, &at, terms);
}

/// Whether the rule's ports include this one. A name counts if the DNS server's port has it.
fn covers_port(rule: &Value, wanted_protocol: &str, wanted: u16) -> bool {
    let ports = json::list(rule, "/ports");
    let of_protocol =
        ports.iter().filter(|port| protocol(port).eq_ignore_ascii_case(wanted_protocol));
    let mut ranges = of_protocol.flat_map(|port| port_ranges(port, &DNS_POD["spec"]));
    ports.is_empty() || ranges.any(|range| range.contains(&wanted))
}

/// Whether the rule's peers include an address that belongs to no pod.
fn covers_address(rule: &Value, address: IpAddr) -> bool {
    let peers = Direction::Egress.peers(rule);
    peers.is_empty() || peers.iter().any(|peer| block_contains(&peer["ipBlock"], address))
}

fn block_contains(block: &Value, address: IpAddr) -> bool {
    let contains = |cidr: &Value| {
        let range = cidr.as_str().and_then(|cidr| cidr.parse::<IpNet>().ok());
        range.is_some_and(|range| range.contains(&address))
    };
    contains(&block["cidr"]) && !json::list(block, "/except").iter().any(contains)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, sample::select, test_runner::RngSeed};
    use redis_conformance_manifest::selector;

    const API_SERVER: &str = "172.18.0.2";

    /// A destination: its address, and for a pod the labels of its namespace and its own.
    struct Server {
        address: &'static str,
        pod: Option<(Value, Value)>,
    }

    fn pod(namespace: Value, labels: Value) -> Server {
        Server { address: "10.244.1.7", pod: Some((namespace, labels)) }
    }

    /// The labels of the namespace that the policies are in.
    fn home() -> Value {
        json!({ "run": "ours", "team": "shop" })
    }

    fn egress() -> Egress {
        Egress {
            run_namespaces: json!({ "key": "run", "operator": "In", "values": ["ours"] }),
            pod_address: "10.244.0.9".parse().unwrap(),
            api_server: vec![SocketAddr::new(API_SERVER.parse().unwrap(), 6443)],
        }
    }

    fn matches(selector: &Value, labels: &Value) -> bool {
        selector.is_null() || selector::matches(selector, json::map(labels, ""))
    }

    fn is_peer(peer: &Value, server: &Server) -> bool {
        if !peer["ipBlock"].is_null() {
            return block_contains(&peer["ipBlock"], server.address.parse().unwrap());
        }
        let Some((namespace, labels)) = &server.pod else { return false };
        let in_namespace = match &peer["namespaceSelector"] {
            Value::Null => *namespace == home(),
            selector => matches(selector, namespace),
        };
        in_namespace && matches(&peer["podSelector"], labels)
    }

    /// Decides as Kubernetes documents it.
    fn allows(policies: &[Value], from: &Value, server: &Server, port: u16) -> bool {
        let mut selecting = policies.to_vec();
        selecting.retain(|policy| matches(&policy["spec"]["podSelector"], from));
        let mut rules = selecting.iter().flat_map(|policy| json::list(policy, "/spec/egress"));
        selecting.is_empty()
            || rules.any(|rule| {
                let peers = json::list(rule, "/to");
                covers_port(rule, "TCP", port)
                    && (peers.is_empty() || peers.iter().any(|peer| is_peer(peer, server)))
            })
    }

    fn policy() -> impl Strategy<Value = Value> {
        let pods = || select(vec![json!({}), json!({ "matchLabels": { "app": "redis" } })]);
        let peer = select(vec![
            json!({ "podSelector": {} }),
            json!({ "podSelector": { "matchLabels": { "app": "redis" } } }),
            json!({ "namespaceSelector": {} }),
            json!({ "namespaceSelector": { "matchLabels": { "team": "shop" } }, "podSelector": {} }),
            json!({ "ipBlock": { "cidr": "0.0.0.0/0" } }),
            json!({ "ipBlock": { "cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"] } }),
            json!({ "ipBlock": { "cidr": "192.0.2.0/24" } }),
        ]);
        let ports = select(vec![
            json!([]),
            json!([{ "port": 6379 }]),
            json!([{ "port": "dns-tcp" }, { "port": 6443 }]),
            json!([{ "port": 1, "endPort": 9000 }]),
        ]);
        let rule = (prop::collection::vec(peer, 0..3), ports)
            .prop_map(|(peers, ports)| json!({ "to": peers, "ports": ports }));
        (pods(), prop::collection::vec(rule, 0..3))
            .prop_map(|(pods, rules)| json!({ "metadata": {}, "spec": egress_spec(&pods, &rules) }))
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_manifests_decide_inside_the_run_and_nothing_leaves_it(
            written in prop::collection::vec(policy(), 0..3),
            app in select(vec!["redis", "web"]),
        ) {
            let mut closed = written.clone();
            closed.iter_mut().for_each(|policy| egress().confine(policy));
            let mut restored = closed.clone();
            restored.iter_mut().for_each(restore);
            prop_assert_eq!(&restored, &written);
            let own = egress().own_policies(&closed.iter().collect::<Vec<_>>()).unwrap();
            closed.extend(own);

            let from = json!({ "app": app });
            let redis = || json!({ "app": "redis" });
            let api_server = Server { address: API_SERVER, pod: None };
            let as_written = [
                (pod(home(), redis()), 6379),
                (pod(home(), json!({})), 8080),
                (pod(json!({ "run": "ours" }), redis()), 6379),
                (pod(json!({}), json!({ "k8s-app": "kube-dns" })), DNS_PORT),
                (api_server, 6443),
            ];
            for (server, port) in &as_written {
                prop_assert_eq!(
                    allows(&closed, &from, server, *port),
                    allows(&written, &from, server, *port)
                );
            }

            let witness = || pod(home(), json!({ OWN_LABEL: "witness" }));
            prop_assert!(allows(&closed, &from, &witness(), GREETER_PORT));
            let outside = [
                pod(json!({ "team": "shop" }), redis()),
                Server { address: "192.0.2.1", pod: None },
                Server { address: API_SERVER, pod: None },
                witness(),
            ];
            for server in &outside {
                prop_assert!(!allows(&closed, &from, server, 6379));
            }
        }
    }

    #[rstest::rstest]
    #[case(json!({ "ports": [{ "port": 53, "protocol": "UDP" }] }), true)]
    #[case(json!({ "to": [{ "podSelector": {} }] }), true)]
    #[case(json!({ "to": [{ "ipBlock": { "cidr": "192.0.2.0/24" } }] }), false)]
    #[case(json!({ "ports": [{ "port": 443 }] }), false)]
    fn a_policy_that_the_cluster_adds_must_not_lead_outside(
        #[case] rule: Value,
        #[case] closes: bool,
    ) {
        let added = json!({ "spec": egress_spec(&json!({}), &[rule]) });
        assert_eq!(egress().own_policies(&[&added]).is_ok(), closes);
    }
}
