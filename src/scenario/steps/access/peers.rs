//! Steps about who reaches Redis. The allowed pods have the labels of their workloads or of the
//! document, never those of a policy.

use super::{
    others::{Admission, Relation, relations},
    visitors::{Connection, Peer},
};
use crate::{
    manifest::{
        Index, ManifestSet, Place, Workload, json, network_policy::NAMESPACE_NAME, selector,
    },
    scenario::steps::{
        Failure, Premise, Step, World,
        access::visitors,
        stage::{variants::access::client_workloads, workload::Redis},
    },
};
use cucumber::then;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const NAME_LABELS: [&str; 3] = ["app", "app.kubernetes.io/name", "app.kubernetes.io/component"];

impl Peer {
    fn of(workload: &Workload<'_>) -> Self {
        Self {
            namespace: workload.object.namespace().into(),
            labels: json::texts(&json!(workload.labels()), ""),
            workload: None,
        }
    }

    /// A pod of an application that a document only names. It has that name under each of the usual
    /// labels.
    fn named(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            labels: NAME_LABELS.map(|label| (label.to_owned(), name.to_owned())).into(),
            workload: None,
        }
    }

    fn matches(&self, selector: &Value) -> bool {
        selector::matches(selector, json::map(&json!(self.labels), ""))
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

/// Whether it has this name, or a label that has it as its value.
fn has_name(workload: &Workload<'_>, name: &str) -> bool {
    workload.object.name() == name || workload.labels().values().any(|value| value == name)
}

fn workload_named(set: &ManifestSet, name: &str) -> Option<Peer> {
    set.workloads()
        .find(|workload| workload.lasts() && has_name(workload, name))
        .map(|workload| Peer::of(&workload))
}

/// Connections that must fail, from the workloads other than Prometheus and this application. A job
/// may use Redis, as a backup does.
async fn other_applications(world: &mut World, application: &str) -> Step<Vec<Connection>> {
    let set = world.stage.whole_set().await?;
    let mut others = relations(world, &set)?;
    let played = set
        .workloads()
        .find(|workload| workload.lasts() && has_name(workload, application))
        .map(|one| one.object.key());
    let has_its_label = |one: &Workload<'_>| {
        NAME_LABELS.iter().any(|label| one.labels().get(*label) == Some(&json!(application)))
    };
    others.retain(|(workload, _)| {
        Some(workload.object.key()) != played && workload.object.name() != application
    });
    others.retain(|(workload, _)| !has_its_label(workload) && !has_name(workload, "prometheus"));
    others.retain(|(workload, relation)| {
        *relation != Relation::Part && (workload.lasts() || *relation != Relation::Client)
    });

    let index = Index::of(&set);
    let admission = Admission::of(&index, &world.stage.redis()?.role.server)?;
    Ok(admission.forbidden(world, &others))
}

/// The labels that a selector asks for.
fn wanted_labels(selector: &Value) -> BTreeMap<String, String> {
    let mut labels = json::texts(selector, "/matchLabels");
    for rule in json::list(selector, "/matchExpressions")
        .iter()
        .filter(|rule| rule["operator"] == "In" || rule["operator"] == "Exists")
    {
        labels.insert(
            json::text(rule, "/key").into(),
            rule["values"][0].as_str().unwrap_or("unrelated").into(),
        );
    }
    labels
}

/// The ingress rules of Redis' policies, each with its location.
fn ingress_rules<'set>(set: &'set ManifestSet, redis: &Redis) -> Vec<(Place, &'set Value)> {
    let policies = redis.role.policies.iter().filter_map(|key| set.get(key));
    policies
        .flat_map(|policy| {
            policy
                .items_at("/spec/ingress")
                .map(|(pointer, rule)| (policy.place_of(&pointer), rule))
        })
        .collect()
}

/// A pod that this peer of a policy admits, unless the peer is meant for one of the `expected` pods
/// or for Prometheus.
fn unexpected_pod(peer: &Value, own_namespace: &str, expected: &[Peer]) -> Option<Peer> {
    let mut of_namespace = wanted_labels(&peer["namespaceSelector"]);
    let namespace = of_namespace
        .remove(NAMESPACE_NAME)
        .or_else(|| of_namespace.is_empty().then(|| own_namespace.to_owned()))?;
    let mut labels = wanted_labels(&peer["podSelector"]);
    let is_selected = |pod: &Peer| {
        pod.namespace == namespace && (labels.is_empty() || pod.matches(&peer["podSelector"]))
    };
    let is_monitoring =
        ["prometheus", "monitoring"].iter().any(|name| peer.to_string().contains(name));
    if !peer["ipBlock"].is_null() || is_monitoring || expected.iter().any(is_selected) {
        return None;
    }
    labels.entry("app".into()).or_insert_with(|| "unrelated".into());
    Some(Peer { namespace, labels, workload: None })
}

/// The rule that opens the exporter's port to pods other than the `known` ones.
fn rule_for_scrapers<'rule>(
    rules: &'rule [(Place, &Value)],
    port: u16,
    known: &[Peer],
) -> Option<&'rule Place> {
    let has_port = |rule: &Value| {
        let ports = json::list(rule, "/ports");
        ports.is_empty()
            || ports.iter().any(|entry| entry["port"] == port || entry["port"].is_string())
    };
    let is_other = |peer: &Value| {
        peer.get("namespaceSelector").is_some()
            || !known.iter().any(|pod| pod.matches(&peer["podSelector"]))
    };
    rules
        .iter()
        .find(|(_, rule)| has_port(rule) && json::list(rule, "/from").iter().any(is_other))
        .map(|(place, _)| place)
}

/// Connects with the labels of each workload that uses Redis. The other workloads of the manifests
/// and unrelated pods must be kept out.
#[then("only the workloads that use Redis reach it")]
async fn only_its_clients_reach_redis(world: &mut World) -> Step {
    let set = world.stage.whole_set().await?;
    let redis = world.stage.redis()?;
    let port = redis.role.server.entrance().0;
    let index = Index::of(&set);
    let admission = Admission::of(&index, &redis.role.server)?;
    let clients: Vec<_> = client_workloads(&set, &redis, world.stage.built_ins())?
        .iter()
        .map(|client| client.object.key())
        .collect();

    let mut connections = Vec::new();
    let mut others = Vec::new();
    for (workload, relation) in relations(world, &set)? {
        if clients.contains(&workload.object.key()) && relation != Relation::ClientOfAnother {
            connections.extend(admission.pods_of(&workload).into_iter().map(|from| Connection {
                from,
                port,
                allowed: true,
            }));
        } else if !matches!(relation, Relation::Part | Relation::Client) {
            others.push((workload, relation));
        }
    }
    world.premise(Premise::AtLeastOne("client of this Redis"), !connections.is_empty());

    connections.extend(strangers(&redis, port));
    connections.extend(admission.forbidden(world, &others));
    admission.state_unknown_peers(world);
    visitors::try_connections(world, connections).await
}

/// This application must reach Redis, Prometheus the exporter, and unrelated pods nothing. Labels
/// are their workloads', or their names.
#[then(expr = "only {string} and Prometheus reach the Redis pods")]
async fn only_it_and_prometheus_reach_redis(world: &mut World, application: String) -> Step {
    let (set, redis, roles) = (world.stage.set()?, world.stage.redis()?, world.stage.roles()?);
    let (namespace, port, rules) =
        (&redis.workload.namespace, redis.role.server.entrance().0, ingress_rules(&set, &redis));
    let client =
        workload_named(&set, &application).unwrap_or_else(|| Peer::named(namespace, &application));
    let deployed = workload_named(&set, "prometheus");
    let prometheus = deployed.clone().unwrap_or_else(|| Peer::named("monitoring", "prometheus"));
    world
        .stage
        .note(format!("{application} is played by {client}, and Prometheus by {prometheus}"));
    let sentinels = roles
        .sentinels
        .iter()
        .map(|sentinel| &sentinel.server)
        .filter(|server| server.id.workload == redis.workload);
    let sentinel_ports: Vec<u16> = sentinels.map(|server| server.entrance().0).collect();
    let metrics = roles
        .exporters
        .iter()
        .find(|exporter| exporter.id.workload == redis.workload)
        .map(|exporter| exporter.port);

    let own = roles
        .servers()
        .map(|server| &server.id.workload)
        .chain(roles.exporters.iter().map(|exporter| &exporter.id.workload));
    let own = own.filter_map(|key| Some(Peer::of(&Workload::of(set.get(key)?)?)));
    let expected: Vec<Peer> = own.chain([client.clone(), prometheus.clone()]).collect();
    let peers = rules.iter().flat_map(|(_, rule)| json::list(rule, "/from"));
    let others = peers
        .filter_map(|peer| unexpected_pod(peer, namespace, &expected))
        .map(|from| Connection { from, port, allowed: false });
    let strangers = [port]
        .into_iter()
        .chain(sentinel_ports.clone())
        .chain(metrics)
        .flat_map(|port| strangers(&redis, port));
    let connections =
        strangers.chain(others).chain([Connection { from: client.clone(), port, allowed: true }]);
    let connections = connections.chain(other_applications(world, &application).await?);
    let reached = visitors::try_connections(world, connections.collect()).await;
    match &reached {
        Ok(()) => {
            // The document's connection string names no Sentinel.
            let to_sentinels = sentinel_ports.into_iter().map(|port| Connection {
                from: client.clone(),
                port,
                allowed: true,
            });
            visitors::try_connections(world, to_sentinels.collect())
                .await
                .or_else(|failure| world.warn(failure))?;
        }
        Err(failure) if failure.is_violation() => {}
        Err(_) => return reached,
    }

    let Some(port) = metrics else { return reached };
    let scraped = visitors::try_connections(
        world,
        vec![Connection { from: prometheus.clone(), port, allowed: true }],
    )
    .await;
    let scraped = match (scraped, rule_for_scrapers(&rules, port, &expected)) {
        // The document does not say where Prometheus runs.
        (Err(failure), Some(rule)) if failure.is_violation() && deployed.is_none() => {
            let text = format!(
                "{prometheus} does not reach port {port}; check that this rule admits your \
                 Prometheus"
            );
            world.warn(
                Failure::violated_at(rule.clone(), text)
                    .titled(&format!("Prometheus may not reach port {port} of the exporter")),
            )
        }
        (scraped, _) => scraped,
    };
    Failure::all(reached.err().into_iter().chain(scraped.err()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::the_application(json!({ "podSelector": { "matchLabels": { "app": "shop" } } }), None)]
    #[case::another(json!({ "podSelector": { "matchLabels": { "app": "web" } } }), Some("a pod of a with the label app: web"))]
    #[case::a_namespace(
        json!({ "namespaceSelector": { "matchLabels": { NAMESPACE_NAME: "b" } } }),
        Some("a pod of b with the label app: unrelated")
    )]
    fn each_other_peer_of_the_policy_is_tried(#[case] peer: Value, #[case] expected: Option<&str>) {
        assert_eq!(
            unexpected_pod(&peer, "a", &[Peer::named("a", "shop")])
                .map(|pod| pod.to_string())
                .as_deref(),
            expected
        );
    }

    #[rstest]
    #[case::another_namespace(json!({ "namespaceSelector": { "matchLabels": { "team": "ops" } } }), 9121, true)]
    #[case::another_port(json!({ "namespaceSelector": { "matchLabels": { "team": "ops" } } }), 9122, false)]
    #[case::only_the_application(json!({ "podSelector": { "matchLabels": { "app": "shop" } } }), 9121, false)]
    fn a_rule_may_admit_an_unknown_prometheus(
        #[case] peer: Value,
        #[case] port: u16,
        #[case] expected: bool,
    ) {
        let rule = json!({ "from": [peer], "ports": [{ "port": port }] });
        assert_eq!(
            rule_for_scrapers(&[(Place::default(), &rule)], 9121, &[Peer::named("a", "shop")])
                .is_some(),
            expected
        );
    }
}
