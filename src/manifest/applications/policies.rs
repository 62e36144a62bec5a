//! Explains what the NetworkPolicies of a set do with the connection of an application.

use crate::manifest::{
    Index, Object, Place, Roles, Workload,
    object::{
        json::{self, list},
        network_policy::{
            Decision, Direction, Pod, added_by_kustomization, decide, left_to_plugin,
            may_allow_dns, not_evaluated,
        },
    },
    roles::{ContainerId, Server},
};
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};

/// By default, the nodes of a Cluster talk to each other this far above their port.
const BUS_OFFSET: u16 = 10_000;

/// A network plugin's own policy that the files do not show to admit a connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PluginPolicy {
    /// Its kind and name.
    pub(crate) title: String,
    pub(crate) place: Place,
}

impl PluginPolicy {
    fn of(policy: &Object) -> Self {
        Self {
            title: format!("{} {}", policy.kind(), policy.name()),
            place: policy.place_of("/spec"),
        }
    }
}

/// Two servers that such a policy may keep apart. They may not need each other.
#[derive(Clone, Debug)]
pub(crate) struct UndecidedLink {
    pub(crate) from: ContainerId,
    pub(crate) to: ContainerId,
    pub(crate) policy: PluginPolicy,
}

pub(super) enum Access {
    /// No policy isolates either workload.
    Open,
    Admitted,
    Blocked {
        why: String,
        place: Place,
    },
    /// A policy of a network plugin may block it.
    LeftToPlugin(PluginPolicy),
    /// With the reason.
    Unknown(String),
}

/// `port` is that of the server's pods.
pub(super) fn access(
    set: &Index<'_>,
    client: &Workload<'_>,
    server: &Workload<'_>,
    port: u16,
) -> Access {
    let from = Pod::of(set, client);
    let to = Pod::of(set, server);
    let ingress = decide(set, Direction::Ingress, &from, &to, port);
    if let Decision::Denied(policy) = ingress {
        return not_admitted(policy, client, port);
    }
    let of_client = from.policies(set, Direction::Egress);
    let lacks_dns = !may_allow_dns(&of_client) && !from.may_get_dns_from_plugin(set);
    if let Some(policy) = of_client.first().filter(|_| lacks_dns) {
        return not_let_out(policy, "DNS server");
    }
    match (ingress, decide(set, Direction::Egress, &from, &to, port)) {
        (_, Decision::Denied(policy)) => not_let_out(policy, &format!("Redis at port {port}")),
        (Decision::LeftToPlugin(policy), _) | (_, Decision::LeftToPlugin(policy)) => {
            Access::LeftToPlugin(PluginPolicy::of(policy))
        }
        (Decision::Unknown(why), _) | (_, Decision::Unknown(why)) => Access::Unknown(why),
        (Decision::Open, Decision::Open) => Access::Open,
        _ => Access::Admitted,
    }
}

/// By namespace, why a run may drop traffic between servers that production allows: it enforces
/// only the standard policies.
pub(super) fn enforced_in_part(set: &Index<'_>, roles: &Roles) -> HashMap<String, String> {
    let mut reasons = HashMap::new();
    for workload in roles.servers().filter_map(|server| Workload::of(set.get(&server.id.workload)?))
    {
        let pod = Pod::of(set, &workload);
        let mut isolated = Direction::BOTH
            .into_iter()
            .filter(|direction| !pod.policies(set, *direction).is_empty());
        if let Some(policy) = isolated.find_map(|direction| pod.plugin_policy(set, direction)) {
            reasons.insert(pod.namespace.to_owned(), not_evaluated(policy));
        }
    }
    reasons
}

/// Those that lead into each namespace.
pub(super) fn undecided_links(
    set: &Index<'_>,
    roles: &Roles,
) -> HashMap<String, Vec<UndecidedLink>> {
    let mut links: HashMap<String, Vec<UndecidedLink>> = HashMap::new();
    if set.plugin_policies.is_empty() {
        return links;
    }
    let followers = followers_by_namespace(roles);
    for to in roles.servers() {
        let namespace = &to.id.workload.namespace;
        let others = followers.get(namespace.as_str()).into_iter().flatten().copied();
        let near = others.filter(|from| from.id != to.id).chain([to]);
        links
            .entry(namespace.clone())
            .or_default()
            .extend(near.filter_map(|from| undecided_link(set, from, to)));
    }
    links
}

/// The replicas and Sentinels that may connect into each namespace: their own, and one that the
/// name of their master has.
fn followers_by_namespace(roles: &Roles) -> HashMap<&str, Vec<&Server>> {
    let replicas = roles
        .redis
        .iter()
        .filter(|redis| redis.replicates || redis.server.configured_masters().next().is_some());
    let mut followers: HashMap<&str, Vec<&Server>> = HashMap::new();
    for server in replicas
        .map(|redis| &redis.server)
        .chain(roles.sentinels.iter().map(|sentinel| &sentinel.server))
    {
        let mut namespaces: HashSet<&str> =
            server.configured_masters().flat_map(|host| host.split('.').skip(1)).collect();
        namespaces.insert(&server.id.workload.namespace);
        for namespace in namespaces {
            followers.entry(namespace).or_default().push(server);
        }
    }
    followers
}

/// The port at which the nodes of a Cluster talk to each other.
fn bus_port(server: &Server) -> Option<u16> {
    let configured = server
        .config
        .value("cluster-port")
        .and_then(|port| port.parse::<u16>().ok())
        .filter(|port| *port != 0);
    configured
        .or(server.entrance().0.checked_add(BUS_OFFSET))
        .filter(|_| server.config.is_on("cluster-enabled", false))
}

fn undecided_link(set: &Index<'_>, from: &Server, to: &Server) -> Option<UndecidedLink> {
    let client = Workload::of(set.get(&from.id.workload)?)?;
    let server = Workload::of(set.get(&to.id.workload)?)?;
    let port = to.entrance().0;
    let policy = PluginPolicy::of(
        [port]
            .into_iter()
            .chain(bus_port(to))
            .find_map(|port| left_to_plugin(set, &client, &server, port))?,
    );
    Some(UndecidedLink { from: from.id.clone(), to: to.id.clone(), policy })
}

fn not_let_out(policy: &Object, destination: &str) -> Access {
    let why = format!("NetworkPolicy {} lets it reach no {destination}", policy.name());
    Access::Blocked { why, place: policy.place_of(Direction::Egress.rules()) }
}

/// Points at the kustomization that adds the label, or at the client's label that differs from it,
/// or else at the policy.
fn not_admitted(policy: &Object, client: &Workload<'_>, port: u16) -> Access {
    let mut selectors = Vec::new();
    for (rule, _) in policy.items_at("/spec/ingress") {
        for (at, peer) in policy.items_at(&format!("{rule}/from")) {
            selectors.push((
                format!("{rule}/from"),
                format!("{at}/podSelector"),
                json::map(peer, "/podSelector/matchLabels"),
            ));
        }
    }
    let shared = |wanted: &Map<String, Value>| {
        wanted.iter().filter(|(key, value)| client.labels().get(*key) == Some(value)).count()
    };
    let nearest = selectors
        .iter()
        .filter(|(.., wanted)| shared(wanted) < wanted.len())
        .max_by_key(|(.., wanted)| shared(wanted));
    let lacking = nearest.and_then(|(.., wanted)| {
        wanted.iter().find(|(key, value)| client.labels().get(*key) != Some(value))
    });
    let why = format!("NetworkPolicy {} does not admit its pods at port {port}", policy.name());
    let Some(((peers, selector, _), (key, value))) = nearest.zip(lacking) else {
        return Access::Blocked { why, place: policy.place_of("/spec/ingress") };
    };
    let why = format!("{why}; it asks for the label {key}: {}", value.as_str().unwrap_or_default());
    if let Some(place) = added_by_kustomization(policy, selector, key) {
        return Access::Blocked {
            why: format!("{why}, which the kustomization adds to its selectors"),
            place,
        };
    }
    let place = match client.labels().get(key) {
        Some(_) => client.object.place_of(&crate::manifest::object::pointer::join(
            &format!("{}/metadata/labels", client.template),
            key,
        )),
        None => policy.place_of(peers),
    };
    Access::Blocked { why, place }
}

/// Which pod selectors of these namespaces' policies match. Workloads with equal results are the
/// same to the policies.
pub(super) fn class(set: &Index<'_>, client: &Workload<'_>, server: &Workload<'_>) -> Vec<bool> {
    let policies = [client, server]
        .into_iter()
        .flat_map(|workload| set.of_kind("NetworkPolicy", workload.object.namespace()));
    let pod = Pod::of(set, client);
    let mut class = Vec::new();
    for spec in policies.map(|policy| &policy.json["spec"]) {
        let peers = list(spec, "/ingress").iter().flat_map(|rule| list(rule, "/from"));
        class.extend(peers.chain([spec]).map(|peer| pod.is_selected_by(&peer["podSelector"])));
    }
    class
}
