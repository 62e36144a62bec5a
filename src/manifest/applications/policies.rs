//! Decides whether the NetworkPolicies of a set let one workload connect to another.

use crate::manifest::{
    Index, Object, Place, Workload,
    object::{json, json::list, selector},
};
use serde_json::{Map, Value};

pub(crate) const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

pub(super) enum Access {
    /// No policy isolates either workload.
    Open,
    Admitted,
    Blocked {
        why: String,
        place: Place,
    },
    /// It depends on the cluster.
    Unknown,
}

/// Whether any holds; `None` if that depends on one that is unknown.
fn any(answers: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let answers: Vec<_> = answers.collect();
    [Some(true), None].into_iter().find(|answer| answers.contains(answer)).unwrap_or(Some(false))
}

fn selects(wanted: &Value, labels: &Map<String, Value>) -> bool {
    wanted.is_null() || selector::matches(wanted, labels)
}

/// The policies that isolate a workload. `rules` is `ingress` or `egress`.
pub(crate) fn isolating<'s>(set: &'s Index<'_>, workload: &Workload<'s>, rules: &str) -> Vec<&'s Object> {
    let isolates = |policy: &&Object| {
        let spec = &policy.json["spec"];
        let applies = match list(spec, "/policyTypes") {
            [] => rules == "ingress" || !list(spec, "/egress").is_empty(),
            types => types.iter().any(|name| name.as_str().is_some_and(|name| name.eq_ignore_ascii_case(rules))),
        };
        applies && selects(&spec["podSelector"], workload.labels())
    };
    set.of_kind("NetworkPolicy", workload.object.namespace()).iter().copied().filter(isolates).collect()
}

/// Whether an entry of `from` or `to`, in a policy of namespace `own`, stands for this workload.
fn is_peer(set: &Index<'_>, peer: &Value, own: &str, workload: &Workload<'_>) -> Option<bool> {
    // Controllers add these labels to pods.
    let is_added = ["kubernetes.io/pod-", "job-name"].iter().any(|label| peer["podSelector"].to_string().contains(label));
    if peer.get("ipBlock").is_some() || is_added {
        return None;
    }
    let (namespace, wanted) = (workload.object.namespace(), &peer["namespaceSelector"]);
    if !selects(&peer["podSelector"], workload.labels()) || wanted.is_null() {
        return Some(selects(&peer["podSelector"], workload.labels()) && namespace == own);
    }
    let written = set.named("Namespace", "", namespace);
    let mut labels = written.map(|object| json::labels(&object.json).clone()).unwrap_or_default();
    labels.insert(NAMESPACE_NAME.into(), namespace.into());
    let keys = json::map(wanted, "/matchLabels").keys().map(String::as_str);
    let mut keys = keys.chain(list(wanted, "/matchExpressions").iter().map(|expression| json::text(expression, "/key")));
    let is_known = written.is_some() || namespace != "default" && keys.all(|key| key == NAMESPACE_NAME);
    Some(selector::matches(wanted, &labels)).filter(|matches| *matches || is_known)
}

pub(crate) fn has_port(rule: &Value, port: u16, server: &Workload<'_>) -> bool {
    let fits = |entry: &Value| match &entry["port"] {
        Value::String(name) => server.containers().any(|container| container.port_named(name) == Some(port)),
        number => number.as_u64().is_none_or(|first| (first..=entry["endPort"].as_u64().unwrap_or(first)).contains(&port.into())),
    };
    list(rule, "/ports").is_empty() || list(rule, "/ports").iter().any(fits)
}

/// `port` is that of the server's pods.
pub(super) fn access(set: &Index<'_>, client: &Workload<'_>, server: &Workload<'_>, port: u16) -> Access {
    let mut access = Access::Open;
    for (own, other, rules, peers) in [(server, client, "ingress", "from"), (client, server, "egress", "to")] {
        let policies = isolating(set, own, rules);
        let Some(first) = policies.first() else { continue };
        let all = || policies.iter().flat_map(|policy| policy.items_at(&format!("/spec/{rules}"))).map(|(_, rule)| rule);
        let admits = |rule: &Value| match rule[peers].as_array().filter(|peers| !peers.is_empty()) {
            Some(peers) => any(peers.iter().map(|peer| is_peer(set, peer, own.object.namespace(), other))),
            None => Some(true),
        };
        let (name, at) = (first.name(), |pointer: &str| first.place_of(pointer));
        access = match any(all().filter(|rule| has_port(rule, port, server)).map(admits)) {
            _ if rules == "egress" && !all().any(|rule| has_port(rule, 53, server)) => {
                return Access::Blocked { why: format!("NetworkPolicy {name} lets it reach no DNS server"), place: at("/spec/egress") };
            }
            Some(false) if rules == "egress" => {
                return Access::Blocked {
                    why: format!("NetworkPolicy {name} lets it reach no Redis at port {port}"),
                    place: at("/spec/egress"),
                };
            }
            Some(false) => return not_admitted(first, client, port),
            Some(true) if !matches!(access, Access::Unknown) => Access::Admitted,
            _ => Access::Unknown,
        };
    }
    access
}

/// Points at the client's label that differs from what the policy asks for, or else at the policy.
fn not_admitted(policy: &Object, client: &Workload<'_>, port: u16) -> Access {
    let peers = policy.items_at("/spec/ingress").flat_map(|(_, rule)| list(rule, "/from"));
    let wanted = peers.map(|peer| json::map(peer, "/podSelector/matchLabels"));
    let shared = |wanted: &Map<String, Value>| wanted.iter().filter(|(key, value)| client.labels().get(*key) == Some(value)).count();
    let nearest = wanted.filter(|wanted| shared(wanted) < wanted.len()).max_by_key(|wanted| shared(wanted));
    let lacking = nearest.and_then(|wanted| wanted.iter().find(|(key, value)| client.labels().get(*key) != Some(value)));
    let why = format!("NetworkPolicy {} does not admit its pods at port {port}", policy.name());
    let Some((key, value)) = lacking else { return Access::Blocked { why, place: policy.place_of("/spec/ingress") } };
    let place = match client.labels().get(key) {
        Some(_) => client.object.place_of(&crate::manifest::object::pointer::join(&format!("{}/metadata/labels", client.template), key)),
        None => policy.place_of("/spec/ingress/0/from"),
    };
    Access::Blocked { why: format!("{why}; it asks for the label {key}: {}", value.as_str().unwrap_or_default()), place }
}

/// Which pod selectors of these namespaces' policies match. Workloads with equal results are the same to the policies.
pub(super) fn class(set: &Index<'_>, client: &Workload<'_>, server: &Workload<'_>) -> Vec<bool> {
    let policies = [client, server].into_iter().flat_map(|workload| set.of_kind("NetworkPolicy", workload.object.namespace()));
    let mut class = Vec::new();
    for spec in policies.map(|policy| &policy.json["spec"]) {
        let peers = list(spec, "/ingress").iter().flat_map(|rule| list(rule, "/from"));
        class.extend(peers.chain([spec]).map(|peer| selects(&peer["podSelector"], client.labels())));
    }
    class
}
