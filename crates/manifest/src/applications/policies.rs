//! Explains how the network policies in the manifests affect connections to Redis.
//!
//! A run enforces only standard NetworkPolicies. The policies of network plugins such as Calico and
//! Cilium are not enforced, so a connection that one of them may block is reported as undecided.

use crate::{
    Object, ObjectIndex, Place, Roles, Workload,
    object::{
        json,
        json::list,
        network_policy::{
            Direction, PolicyDecision, PolicyPod, added_by_kustomization, blocking_plugin_policy,
            decide, may_allow_dns, plugin_policy_message,
        },
        pointer,
    },
    roles::{ContainerId, Server},
};
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};

/// The distance from the client port of a Redis Cluster node to its default bus port.
const BUS_PORT_OFFSET: u16 = 10_000;

/// A policy of a network plugin, such as a CiliumNetworkPolicy, that may block a connection. The
/// manifests do not show whether it does.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PluginPolicy {
    /// The policy's kind and name.
    pub title: String,
    pub place: Place,
}

impl PluginPolicy {
    fn new(policy: &Object) -> Self {
        Self {
            title: format!("{} {}", policy.kind(), policy.name()),
            place: policy.place_of("/spec"),
        }
    }
}

/// A link from one Redis or Sentinel to another that a network plugin's policy may block. It is not
/// known whether `from` really needs to reach `to`.
#[derive(Clone, Debug)]
pub struct UndecidedLink {
    pub from: ContainerId,
    pub to: ContainerId,
    pub policy: PluginPolicy,
}

/// The effect of the network policies on a connection between two workloads.
pub(super) enum PolicyAccess {
    /// No policy isolates either workload.
    Open,
    /// Policies apply, and they allow the connection.
    Admitted,
    Blocked {
        why: String,
        place: Place,
    },
    /// A policy of a network plugin may block the connection.
    LeftToPlugin(PluginPolicy),
    /// The manifests do not decide it, for this reason.
    Unknown(String),
}

/// Decides whether `client` may connect to `server`. `port` is a port of the server's pods, not of
/// its Service.
pub(super) fn access(
    index: &ObjectIndex<'_>,
    client: &Workload<'_>,
    server: &Workload<'_>,
    port: u16,
) -> PolicyAccess {
    let client_pod = PolicyPod::for_workload(index, client);
    let server_pod = PolicyPod::for_workload(index, server);

    let ingress = decide(index, Direction::Ingress, &client_pod, &server_pod, port);
    if let PolicyDecision::Denied(policy) = ingress {
        return ingress_blocked(policy, client, port);
    }

    // A client whose egress is restricted must still reach DNS, or it cannot look up Redis.
    let egress_policies = client_pod.isolating_policies(index, Direction::Egress);
    let may_reach_dns =
        may_allow_dns(&egress_policies) || client_pod.may_get_dns_from_plugin(index);
    if !may_reach_dns && let Some(policy) = egress_policies.first() {
        return egress_blocked(policy, "DNS server");
    }

    let egress = decide(index, Direction::Egress, &client_pod, &server_pod, port);
    match (ingress, egress) {
        (_, PolicyDecision::Denied(policy)) => {
            egress_blocked(policy, &format!("Redis at port {port}"))
        }
        (PolicyDecision::LeftToPlugin(policy), _) | (_, PolicyDecision::LeftToPlugin(policy)) => {
            PolicyAccess::LeftToPlugin(PluginPolicy::new(policy))
        }
        (PolicyDecision::Unknown(why), _) | (_, PolicyDecision::Unknown(why)) => {
            PolicyAccess::Unknown(why)
        }
        (PolicyDecision::Open, PolicyDecision::Open) => PolicyAccess::Open,
        _ => PolicyAccess::Admitted,
    }
}

/// Returns a message for each namespace in which a run may block traffic between servers that
/// production allows.
///
/// That happens if a standard policy isolates a server and a plugin's policy applies to it too. The
/// plugin's policy may be the one that admits the replicas, but a run enforces only the standard
/// one.
pub(super) fn partly_enforced_by_namespace(
    index: &ObjectIndex<'_>,
    roles: &Roles,
) -> HashMap<String, String> {
    let mut reasons = HashMap::new();
    for server in roles.servers() {
        let Some(workload) = index.get(&server.id.workload).and_then(Workload::of) else {
            continue;
        };
        let pod = PolicyPod::for_workload(index, &workload);

        let plugin_policy = Direction::BOTH
            .into_iter()
            .filter(|direction| !pod.isolating_policies(index, *direction).is_empty())
            .find_map(|direction| pod.first_plugin_policy(index, direction));
        if let Some(policy) = plugin_policy {
            reasons.insert(pod.namespace.to_owned(), plugin_policy_message(policy));
        }
    }
    reasons
}

/// Returns the links between servers that a plugin's policy may block, by the namespace that they
/// lead into.
pub(super) fn undecided_links(
    index: &ObjectIndex<'_>,
    roles: &Roles,
) -> HashMap<String, Vec<UndecidedLink>> {
    let mut links: HashMap<String, Vec<UndecidedLink>> = HashMap::new();
    if index.plugin_policies.is_empty() {
        return links;
    }

    let followers = followers_by_namespace(roles);
    for target in roles.servers() {
        let namespace = &target.id.workload.namespace;
        let namespace_followers = followers.get(namespace.as_str()).into_iter().flatten().copied();

        // The pods of one workload may connect to each other too, so the target is always among
        // its own peers, and exactly once.
        let peers = namespace_followers.filter(|follower| follower.id != target.id).chain([target]);
        let undecided = peers.filter_map(|peer| undecided_link(index, peer, target));
        links.entry(namespace.clone()).or_default().extend(undecided);
    }
    links
}

/// Returns the replicas and Sentinels that may connect into each namespace. Each is listed for its
/// own namespace, and for any namespace in the host name of its master.
fn followers_by_namespace(roles: &Roles) -> HashMap<&str, Vec<&Server>> {
    let replicas = roles
        .redis
        .iter()
        .filter(|redis| redis.replicates || redis.server.configured_masters().next().is_some())
        .map(|redis| &redis.server);
    let sentinels = roles.sentinels.iter().map(|sentinel| &sentinel.server);

    let mut followers: HashMap<&str, Vec<&Server>> = HashMap::new();
    for server in replicas.chain(sentinels) {
        // In `redis-0.redis.shop.svc`, the namespace is `shop`. Its position varies, so take every
        // label after the first. Those that are no namespace are never looked up.
        let mut namespaces: HashSet<&str> =
            server.configured_masters().flat_map(|host| host.split('.').skip(1)).collect();
        namespaces.insert(&server.id.workload.namespace);
        for namespace in namespaces {
            followers.entry(namespace).or_default().push(server);
        }
    }
    followers
}

/// Returns the port at which the nodes of a Redis Cluster talk to each other, or `None` if the
/// server is no such node.
fn bus_port(server: &Server) -> Option<u16> {
    let is_on_by_default = false;
    if !server.config.is_on("cluster-enabled", is_on_by_default) {
        return None;
    }

    // `cluster-port 0` stands for the default port.
    let configured = server
        .config
        .value("cluster-port")
        .and_then(|port| port.parse::<u16>().ok())
        .filter(|port| *port != 0);
    let (client_port, _tls) = server.entrance();
    configured.or(client_port.checked_add(BUS_PORT_OFFSET))
}

/// Returns the link if a plugin's policy may block it at the client port or the cluster bus port.
fn undecided_link(index: &ObjectIndex<'_>, from: &Server, to: &Server) -> Option<UndecidedLink> {
    let client = Workload::of(index.get(&from.id.workload)?)?;
    let server = Workload::of(index.get(&to.id.workload)?)?;

    let (client_port, _tls) = to.entrance();
    let mut ports = vec![client_port];
    ports.extend(bus_port(to));
    let policy =
        ports.into_iter().find_map(|port| blocking_plugin_policy(index, &client, &server, port))?;

    let policy = PluginPolicy::new(policy);
    Some(UndecidedLink { from: from.id.clone(), to: to.id.clone(), policy })
}

fn egress_blocked(policy: &Object, destination: &str) -> PolicyAccess {
    let why = format!("NetworkPolicy {} lets it reach no {destination}", policy.name());
    PolicyAccess::Blocked { why, place: policy.place_of(Direction::Egress.rules_pointer()) }
}

/// The `podSelector` of one peer in an ingress rule.
struct PeerSelector<'p> {
    /// The JSON pointer to the rule's `from` list.
    peers_pointer: String,
    /// The JSON pointer to the selector.
    pointer: String,
    match_labels: &'p Map<String, Value>,
}

impl PeerSelector<'_> {
    fn count_matching_labels(&self, client: &Workload<'_>) -> usize {
        self.match_labels.iter().filter(|(key, value)| has_label(client, key, value)).count()
    }
}

fn has_label(workload: &Workload<'_>, key: &str, value: &Value) -> bool {
    workload.labels().get(key) == Some(value)
}

/// Among the ingress selectors that ask for a label which the client lacks, returns the one that
/// shares the most labels with the client.
fn nearest_selector<'p>(policy: &'p Object, client: &Workload<'_>) -> Option<PeerSelector<'p>> {
    let mut selectors = Vec::new();
    for (rule_pointer, _) in policy.items_at("/spec/ingress") {
        let peers_pointer = format!("{rule_pointer}/from");
        for (peer_pointer, peer) in policy.items_at(&peers_pointer) {
            selectors.push(PeerSelector {
                peers_pointer: peers_pointer.clone(),
                pointer: format!("{peer_pointer}/podSelector"),
                match_labels: json::map(peer, "/podSelector/matchLabels"),
            });
        }
    }

    selectors
        .into_iter()
        .filter(|selector| selector.count_matching_labels(client) < selector.match_labels.len())
        .max_by_key(|selector| selector.count_matching_labels(client))
}

/// Explains why a policy does not admit a client.
///
/// If a selector asks for a label that the client does not have, the message names that label.
fn ingress_blocked(policy: &Object, client: &Workload<'_>, port: u16) -> PolicyAccess {
    let why = format!("NetworkPolicy {} does not admit its pods at port {port}", policy.name());

    if let Some(selector) = nearest_selector(policy, client) {
        let mut labels = selector.match_labels.iter();
        if let Some((key, value)) = labels.find(|(key, value)| !has_label(client, key, value)) {
            let value = value.as_str().unwrap_or_default();
            let why = format!("{why}; it asks for the label {key}: {value}");
            return blocked_by_label(policy, client, &selector, key, why);
        }
    }
    PolicyAccess::Blocked { why, place: policy.place_of("/spec/ingress") }
}

/// Returns the blocked access for a client that does not match the label `key` of a selector, with
/// the location to fix. That is the first of these that exists:
///
/// 1. the kustomization that adds the label to the policy's selectors,
/// 2. the client's label, if it only has the wrong value,
/// 3. the policy's list of peers.
fn blocked_by_label(
    policy: &Object,
    client: &Workload<'_>,
    selector: &PeerSelector<'_>,
    key: &str,
    why: String,
) -> PolicyAccess {
    if let Some(place) = added_by_kustomization(policy, &selector.pointer, key) {
        let why = format!("{why}, which the kustomization adds to its selectors");
        return PolicyAccess::Blocked { why, place };
    }

    let place = if client.labels().contains_key(key) {
        let labels_pointer = format!("{}/metadata/labels", client.template);
        client.object.place_of(&pointer::join(&labels_pointer, key))
    } else {
        policy.place_of(&selector.peers_pointer)
    };
    PolicyAccess::Blocked { why, place }
}

/// Returns, for each pod selector in the policies of the two workloads' namespaces, whether it
/// selects the client. The policies treat clients with equal results alike.
pub(super) fn selector_matches(
    index: &ObjectIndex<'_>,
    client: &Workload<'_>,
    server: &Workload<'_>,
) -> Vec<bool> {
    let policies = [client, server]
        .into_iter()
        .flat_map(|workload| index.of_kind("NetworkPolicy", workload.object.namespace()));
    let pod = PolicyPod::for_workload(index, client);

    let mut matches = Vec::new();
    for spec in policies.map(|policy| &policy.json["spec"]) {
        let peers = list(spec, "/ingress").iter().flat_map(|rule| list(rule, "/from"));
        // The policy's `spec` has a `podSelector` just as each peer does.
        matches.extend(peers.chain([spec]).map(|peer| pod.is_selected_by(&peer["podSelector"])));
    }
    matches
}
