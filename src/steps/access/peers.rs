//! Steps about who reaches Redis, which take the labels of the allowed pods from the manifests.

use super::visitors::{Connection, Peer};
use crate::{
    manifest::{ManifestSet, Object, Place, Workload, json, selector},
    steps::{
        Step, World,
        stage::{variants::access::client_workloads, workload::Redis},
    },
};
use cucumber::then;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

impl Peer {
    fn of(workload: &Workload<'_>) -> Self {
        Self { namespace: workload.object.namespace().into(), labels: json::texts(&json!(workload.labels()), "") }
    }
}

/// Connections of unrelated pods, from Redis' namespace and from another.
fn strangers(redis: &Redis, port: u16) -> [Connection; 2] {
    [redis.workload.namespace.as_str(), "unrelated"].map(|namespace| Connection {
        from: Peer::new(namespace, "app", "unrelated"),
        port,
        allowed: false,
    })
}

/// The labels that a selector asks for; of several allowed values, the one that contains the name.
fn wanted_labels(selector: &Value, name: &str) -> BTreeMap<String, String> {
    let mut labels = json::texts(selector, "/matchLabels");
    for rule in json::list(selector, "/matchExpressions").iter().filter(|rule| rule["operator"] == "In" || rule["operator"] == "Exists") {
        let values = json::list(rule, "/values").iter().filter_map(Value::as_str);
        labels.insert(json::text(rule, "/key").into(), values.max_by_key(|value| value.contains(name)).unwrap_or(name).into());
    }
    labels
}

/// A pod of the application with this name, and the labels of its namespace: as its workload has them, or else as a policy of Redis does.
fn peer_named(set: &ManifestSet, redis: &Redis, name: &str, port: u16) -> (Peer, BTreeMap<String, String>) {
    let own = redis.workload.namespace.as_str();
    if let Some(workload) = set.workloads().find(|workload| workload.object.name() == name) {
        return (Peer::of(&workload), BTreeMap::new());
    }
    let rules = redis.role.policies.iter().filter_map(|key| set.get(key)).flat_map(|policy| json::list(&policy.json, "/spec/ingress"));
    let peers: Vec<_> =
        rules.flat_map(|rule| json::list(rule, "/from").iter().map(move |peer| (json::list(rule, "/ports"), peer))).collect();
    let named = |name: &str| peers.iter().find(|(_, peer)| peer.to_string().contains(name));
    // Policies often know Prometheus only by its namespace, or by the port that it may use.
    let scraper = || named("monitoring").or_else(|| peers.iter().find(|(ports, _)| matches!(ports, [only] if only["port"] == port)));
    let found = named(name).or_else(|| scraper().filter(|_| name == "prometheus")).map_or(&Value::Null, |(_, peer)| *peer);
    let mut labels = wanted_labels(&found["podSelector"], name);
    labels.entry("app".into()).or_insert_with(|| name.into());
    let mut of_namespace = wanted_labels(&found["namespaceSelector"], own);
    let declared = set.of_kind("Namespace").find(|namespace| selector::matches(&found["namespaceSelector"], json::labels(&namespace.json)));
    let namespace = of_namespace.remove(NAMESPACE_NAME).or_else(|| declared.map(|namespace| namespace.name().into()));
    let namespace = namespace.unwrap_or_else(|| if of_namespace.is_empty() { own } else { name }.into());
    (Peer { namespace, labels }, of_namespace)
}

/// A pod for each peer of Redis' policies that is neither Redis' own nor one of the `expected` pods.
fn other_peers(set: &ManifestSet, redis: &Redis, expected: &[Peer]) -> Vec<Peer> {
    let own = redis.workload.namespace.as_str();
    let rules = redis.role.policies.iter().filter_map(|key| set.get(key)).flat_map(|policy| json::list(&policy.json, "/spec/ingress"));
    let peers = rules.flat_map(|rule| json::list(rule, "/from")).filter(|peer| peer["ipBlock"].is_null());
    let pods = peers.filter_map(|peer| {
        let mut of_namespace = wanted_labels(&peer["namespaceSelector"], own);
        let namespace = of_namespace.remove(NAMESPACE_NAME).or_else(|| of_namespace.is_empty().then(|| own.to_owned()))?;
        let mut labels = wanted_labels(&peer["podSelector"], "unrelated");
        let is_selected = |pod: &Peer| {
            let has: serde_json::Map<String, Value> = pod.labels.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
            pod.namespace == namespace && (labels.is_empty() || selector::matches(&peer["podSelector"], &has))
        };
        if expected.iter().any(is_selected) || ["prometheus", "monitoring"].iter().any(|name| peer.to_string().contains(name)) {
            return None;
        }
        labels.entry("app".into()).or_insert_with(|| "unrelated".into());
        Some(Peer { namespace, labels })
    });
    pods.collect()
}

/// Connects from pods with the labels of each workload that uses Redis, and from unrelated pods, which must be kept out.
#[then("only the workloads that use Redis reach it")]
async fn only_its_clients_reach_redis(world: &mut World) -> Step {
    let (set, redis) = (world.stage.set()?, world.stage.redis()?);
    let (port, clients) = (redis.role.server.entrance().0, client_workloads(&set, &redis)?);
    let allowed = clients.iter().map(|workload| Connection { from: Peer::of(workload), port, allowed: true });
    world.try_connections(allowed.chain(strangers(&redis, port)).collect()).await
}

/// This application must reach Redis, Prometheus the exporter, and unrelated pods nothing. Their labels are read from the manifests.
#[then(expr = "only {string} and Prometheus reach the Redis pods")]
async fn only_it_and_prometheus_reach_redis(world: &mut World, application: String) -> Step {
    let (set, redis, roles) = (world.stage.set()?, world.stage.redis()?, world.stage.roles()?);
    let exporters = roles.exporters.iter().filter(|exporter| exporter.id.workload == redis.workload);
    let sentinels = roles.sentinels.iter().filter(|sentinel| sentinel.server.id.workload == redis.workload);
    let mut connections: Vec<_> = sentinels.flat_map(|sentinel| strangers(&redis, sentinel.server.entrance().0)).collect();
    for (name, port) in
        exporters.map(|exporter| ("prometheus", exporter.port)).chain([(application.as_str(), redis.role.server.entrance().0)])
    {
        let (from, labels) = peer_named(&set, &redis, name, port);
        if !labels.is_empty() && set.of_kind("Namespace").all(|namespace| namespace.name() != from.namespace) {
            let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": from.namespace, "labels": labels } });
            world.stage.target().await?.apply(&[Object::made(namespace, Place::default())]).await?;
        }
        world.stage.note(format!("{name} is played by {from}"));
        connections.push(Connection { from, port, allowed: true });
        connections.extend(strangers(&redis, port));
    }
    let own = roles.servers().map(|server| &server.id.workload).chain(roles.exporters.iter().map(|exporter| &exporter.id.workload));
    let own = own.filter_map(|key| Some(Peer::of(&Workload::of(set.get(key)?)?)));
    let expected: Vec<Peer> =
        connections.iter().filter(|connection| connection.allowed).map(|connection| connection.from.clone()).chain(own).collect();
    let port = redis.role.server.entrance().0;
    connections.extend(other_peers(&set, &redis, &expected).into_iter().map(|from| Connection { from, port, allowed: false }));
    world.try_connections(connections).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::another_label("shop", "podSelector: {matchLabels: {name: shop}}", "a with the label app: shop, name: shop")]
    #[case::an_expression(
        "shop",
        "podSelector: {matchExpressions: [{key: app, operator: In, values: [shop, x]}]}",
        "a with the label app: shop"
    )]
    #[case::another_application("shop", "podSelector: {matchLabels: {app: web}}", "a with the label app: shop")]
    #[case::a_namespace(
        "prometheus",
        "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: o}}",
        "o with the label app: prometheus"
    )]
    #[case::a_labelled_namespace(
        "prometheus",
        "namespaceSelector: {matchLabels: {name: monitoring}}",
        "prometheus with the label app: prometheus"
    )]
    fn an_application_has_the_labels_by_which_the_policy_names_it(#[case] name: &str, #[case] peer: &str, #[case] expected: &str) {
        let set = admitting(peer);
        let (found, _) = peer_named(&set, &Redis::in_set(&set, None).expect("a Redis"), name, 9121);
        assert_eq!(found.to_string(), format!("a pod of {expected}"));
    }

    #[rstest::rstest]
    #[case::the_application("podSelector: {matchLabels: {app: shop}}", None)]
    #[case::another("podSelector: {matchLabels: {app: web}}", Some("a pod of a with the label app: web"))]
    #[case::a_namespace(
        "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: b}}",
        Some("a pod of b with the label app: unrelated")
    )]
    fn each_other_peer_of_the_policy_is_tried(#[case] peer: &str, #[case] expected: Option<&str>) {
        let set = admitting(peer);
        let others = other_peers(&set, &Redis::in_set(&set, None).expect("a Redis"), &[Peer::new("a", "app", "shop")]);
        assert_eq!(others.first().map(ToString::to_string).as_deref(), expected);
    }

    fn admitting(peer: &str) -> ManifestSet {
        let text = "{apiVersion: v1, kind: Pod, metadata: {name: r, namespace: a}, spec: {containers: [{name: r, image: redis}]}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: r, namespace: a},
 spec: {podSelector: {}, ingress: [{from: [{PEER}], ports: [{port: 9121}]}]}}";
        ManifestSet::parse(&text.replace("PEER", peer), "a.yaml").expect("manifests")
    }
}
