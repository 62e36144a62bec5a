//! Steps that check which pods can connect to Redis.
//!
//! This file chooses the connections that must succeed or fail. The module `visitors` tries them
//! from test pods, each described by a `PolicyPeer`: a namespace and labels.
//!
//! A test pod that must get through takes its labels from its workload, or from the name that the
//! requirements document gives it. It never takes them from a NetworkPolicy, because a wrong label
//! in the policy would then go unnoticed. The requirements document describes one of the example
//! systems that are built into this program, and its scenarios are written from it.

use super::{
    visitors::{ExpectedConnection, PolicyPeer},
    workload_relations::{RedisIngress, Relation, relations},
};
use crate::steps::{
    Failure, Premise, StepResult, World,
    access::visitors,
    stage::{variants::access::client_workloads, workload::RedisUnderTest},
};
use cucumber::then;
use redis_conformance_manifest::{
    ManifestSet, ObjectIndex, Place, Roles, Workload, json, network_policy::NAMESPACE_NAME,
    roles::Server, selector,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The labels that usually hold the name of an application.
const NAME_LABELS: [&str; 3] = ["app", "app.kubernetes.io/name", "app.kubernetes.io/component"];

impl PolicyPeer {
    fn for_workload(workload: &Workload<'_>) -> Self {
        Self {
            namespace: workload.object.namespace().into(),
            labels: json::texts(&json!(workload.labels()), ""),
            workload: None,
        }
    }

    /// A pod of an application that is not in the manifests. It has its name under each of the
    /// usual labels.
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

/// Returns the port of the pod to which the clients of this server connect.
fn client_port(server: &Server) -> u16 {
    let (port, _tls) = server.entrance();
    port
}

/// Returns two connections that must fail: from an unrelated pod in Redis' namespace, and from one
/// in another namespace.
fn unrelated_connections(redis: &RedisUnderTest, port: u16) -> [ExpectedConnection; 2] {
    [redis.workload.namespace.as_str(), "unrelated"].map(|namespace| ExpectedConnection {
        from: PolicyPeer::new(namespace, "app", "unrelated"),
        port,
        allowed: false,
    })
}

/// Whether the workload has this name, or any label with this value.
fn has_name(workload: &Workload<'_>, name: &str) -> bool {
    workload.object.name() == name || workload.labels().values().any(|value| value == name)
}

fn has_name_label(workload: &Workload<'_>, name: &str) -> bool {
    NAME_LABELS.iter().any(|label| workload.labels().get(*label) == Some(&json!(name)))
}

/// Returns the first long-running workload that has this name.
fn find_workload<'set>(set: &'set ManifestSet, name: &str) -> Option<Workload<'set>> {
    set.workloads().find(|workload| workload.lasts() && has_name(workload, name))
}

fn peer_of_workload(set: &ManifestSet, name: &str) -> Option<PolicyPeer> {
    find_workload(set, name).map(|workload| PolicyPeer::for_workload(&workload))
}

/// Returns a peer for the workload of each Redis, Sentinel and exporter.
fn server_peers(set: &ManifestSet, roles: &Roles) -> Vec<PolicyPeer> {
    let server_keys = roles.servers().map(|server| &server.id.workload);
    let exporter_keys = roles.exporters.iter().map(|exporter| &exporter.id.workload);
    server_keys
        .chain(exporter_keys)
        .filter_map(|key| Workload::of(set.get(key)?))
        .map(|workload| PolicyPeer::for_workload(&workload))
        .collect()
}

/// Returns the connections that must fail because they come from a workload other than Prometheus
/// and this application. The workloads of Redis itself are left out, and so is a Job or CronJob
/// that is a client, such as a backup.
async fn connections_of_other_applications(
    world: &mut World,
    application: &str,
) -> StepResult<Vec<ExpectedConnection>> {
    let set = world.stage.whole_set().await?;
    let workloads = relations(world, &set)?;
    let application_key = find_workload(&set, application).map(|workload| workload.object.key());

    let mut unwanted_workloads = Vec::new();
    for (workload, relation) in workloads {
        let is_application = Some(workload.object.key()) == application_key
            || workload.object.name() == application
            || has_name_label(&workload, application);
        if is_application || has_name(&workload, "prometheus") {
            continue;
        }

        let is_job = !workload.lasts();
        let is_client_job = relation == Relation::Client && is_job;
        if relation != Relation::PartOfRedis && !is_client_job {
            unwanted_workloads.push((workload, relation));
        }
    }

    let index = ObjectIndex::new(&set);
    let ingress = RedisIngress::new(&index, &world.stage.redis()?.role.server)?;
    Ok(ingress.connections_to_refuse(world, &unwanted_workloads))
}

/// Returns the labels that a selector requires, each with a value that the selector accepts. The
/// operator `Exists` accepts any value, so its label gets the value `unrelated`.
fn wanted_labels(selector: &Value) -> BTreeMap<String, String> {
    let mut labels = json::texts(selector, "/matchLabels");
    for expression in json::list(selector, "/matchExpressions") {
        if expression["operator"] == "In" || expression["operator"] == "Exists" {
            let value = expression["values"][0].as_str().unwrap_or("unrelated");
            labels.insert(json::text(expression, "/key").into(), value.into());
        }
    }
    labels
}

/// Returns the ingress rules of Redis' policies, each with its location.
fn ingress_rules<'set>(
    set: &'set ManifestSet,
    redis: &RedisUnderTest,
) -> Vec<(Place, &'set Value)> {
    let mut rules = Vec::new();
    for policy in redis.role.policies.iter().filter_map(|key| set.get(key)) {
        for (pointer, rule) in policy.items_at("/spec/ingress") {
            rules.push((policy.place_of(&pointer), rule));
        }
    }
    rules
}

/// Makes up a pod that this entry of an ingress rule's `from` admits, although it should not reach
/// Redis. For example, if only `app: shop` is expected, an entry for `app: web` gives a pod with
/// that label. `own_namespace` is the namespace of the policy.
///
/// Returns `None` if the entry is meant for one of the `expected` pods or for Prometheus, is an
/// address range, or selects namespaces by other labels than their name.
fn unexpected_pod(
    entry: &Value,
    own_namespace: &str,
    expected: &[PolicyPeer],
) -> Option<PolicyPeer> {
    let mut namespace_labels = wanted_labels(&entry["namespaceSelector"]);
    let namespace = match namespace_labels.remove(NAMESPACE_NAME) {
        Some(name) => name,
        None if namespace_labels.is_empty() => own_namespace.to_owned(),
        None => return None,
    };

    let pod_selector = &entry["podSelector"];
    let mut labels = wanted_labels(pod_selector);
    // An entry that requires no label is taken to be meant for any expected pod of its namespace.
    let requires_no_label = labels.is_empty();
    let selects_expected_pod = expected
        .iter()
        .filter(|pod| pod.namespace == namespace)
        .any(|pod| requires_no_label || pod.matches(pod_selector));
    let is_monitoring =
        ["prometheus", "monitoring"].iter().any(|name| entry.to_string().contains(name));
    let is_address_range = !entry["ipBlock"].is_null();
    if is_address_range || is_monitoring || selects_expected_pod {
        return None;
    }

    // Unless the entry requires another `app`, the pod looks like the other unrelated test pods.
    labels.entry("app".into()).or_insert_with(|| "unrelated".into());
    Some(PolicyPeer { namespace, labels, workload: None })
}

/// Returns the location of the first rule that may open the exporter's port to pods other than the
/// `expected` ones. Such a rule is probably meant for a Prometheus that is not in the manifests.
fn rule_for_scrapers<'rule>(
    rules: &'rule [(Place, &Value)],
    port: u16,
    expected: &[PolicyPeer],
) -> Option<&'rule Place> {
    for (place, rule) in rules {
        let admits_other_pods =
            json::list(rule, "/from").iter().any(|entry| may_select_other_pods(entry, expected));
        if may_open_port(rule, port) && admits_other_pods {
            return Some(place);
        }
    }
    None
}

/// Whether an ingress rule covers the port. A named port may be any port.
fn may_open_port(rule: &Value, port: u16) -> bool {
    let ports = json::list(rule, "/ports");
    ports.is_empty() || ports.iter().any(|entry| entry["port"] == port || entry["port"].is_string())
}

/// Whether this entry of an ingress rule's `from` selects namespaces, or matches none of the
/// `expected` pods.
fn may_select_other_pods(entry: &Value, expected: &[PolicyPeer]) -> bool {
    entry.get("namespaceSelector").is_some()
        || !expected.iter().any(|pod| pod.matches(&entry["podSelector"]))
}

/// Connects with the labels of each workload that uses Redis. The other workloads of the manifests
/// and unrelated pods must be kept out.
#[then("only the workloads that use Redis reach it")]
async fn only_its_clients_reach_redis(world: &mut World) -> StepResult {
    let set = world.stage.whole_set().await?;
    let redis = world.stage.redis()?;
    let port = client_port(&redis.role.server);
    let index = ObjectIndex::new(&set);
    let ingress = RedisIngress::new(&index, &redis.role.server)?;
    let long_running_clients: Vec<_> = client_workloads(&set, &redis, world.stage.built_ins())?
        .iter()
        .map(|client| client.object.key())
        .collect();

    let mut connections = Vec::new();
    let mut unwanted_workloads = Vec::new();
    for (workload, relation) in relations(world, &set)? {
        // `long_running_clients` also has the clients of any other Redis in the manifests.
        let must_get_through = long_running_clients.contains(&workload.object.key())
            && relation != Relation::ClientOfAnother;
        // A replica or a backup Job may connect, but the step does not require that it can.
        let may_get_through = matches!(relation, Relation::PartOfRedis | Relation::Client);

        if must_get_through {
            for from in ingress.pods_of(&workload) {
                connections.push(ExpectedConnection { from, port, allowed: true });
            }
        } else if !may_get_through {
            unwanted_workloads.push((workload, relation));
        }
    }
    // Without a client, the scenario goes on but cannot pass.
    world.require_premise(Premise::AtLeastOne("client of this Redis"), !connections.is_empty());

    connections.extend(unrelated_connections(&redis, port));
    connections.extend(ingress.connections_to_refuse(world, &unwanted_workloads));
    ingress.add_caveats_for_unknown_peers(world);
    visitors::try_connections(world, connections).await
}

/// This application must reach Redis, Prometheus the exporter, and unrelated pods nothing. Labels
/// are their workloads', or their names.
#[then(expr = "only {string} and Prometheus reach the Redis pods")]
async fn only_it_and_prometheus_reach_redis(world: &mut World, application: String) -> StepResult {
    let set = world.stage.set()?;
    let redis = world.stage.redis()?;
    let roles = world.stage.roles()?;
    let namespace = &redis.workload.namespace;
    let rules = ingress_rules(&set, &redis);

    // Choose the pods that play the application and Prometheus.
    let client = peer_of_workload(&set, &application)
        .unwrap_or_else(|| PolicyPeer::named(namespace, &application));
    let deployed_prometheus = peer_of_workload(&set, "prometheus");
    let is_prometheus_deployed = deployed_prometheus.is_some();
    let prometheus =
        deployed_prometheus.unwrap_or_else(|| PolicyPeer::named("monitoring", "prometheus"));
    let note = format!("{application} is played by {client}, and Prometheus by {prometheus}");
    world.stage.note(note);
    // These pods have a reason to be in a policy: Redis' own, the application and Prometheus.
    let mut expected = server_peers(&set, &roles);
    expected.extend([client.clone(), prometheus.clone()]);

    // Check that the application reaches Redis, and that no unexpected pod does.
    let ports = RedisPodPorts::new(&redis, &roles);
    let mut connections = forbidden_connections(&redis, &ports, &rules, &expected);
    connections.push(ExpectedConnection { from: client.clone(), port: ports.redis, allowed: true });
    connections.extend(connections_of_other_applications(world, &application).await?);
    let redis_result = visitors::try_connections(world, connections).await;
    match &redis_result {
        Ok(()) => warn_unless_sentinels_are_reached(world, &client, &ports.sentinels).await?,
        // The exporter is still checked, so that both violations are reported.
        Err(failure) if failure.is_violation() => {}
        Err(_) => return redis_result,
    }

    // Check that Prometheus reaches the exporter.
    let Some(exporter_port) = ports.exporter else { return redis_result };
    let scrape =
        ExpectedConnection { from: prometheus.clone(), port: exporter_port, allowed: true };
    let mut scrape_result = visitors::try_connections(world, vec![scrape]).await;
    // The requirements document does not say where Prometheus runs. A rule may block our made-up
    // pod and still admit the real Prometheus, so the failure becomes a warning.
    if scrape_result.as_ref().is_err_and(Failure::is_violation)
        && !is_prometheus_deployed
        && let Some(rule) = rule_for_scrapers(&rules, exporter_port, &expected)
    {
        scrape_result = world.warn(scrape_warning(&prometheus, exporter_port, rule));
    }
    Failure::all([redis_result, scrape_result].into_iter().filter_map(Result::err))
}

/// The ports of the servers that run in the pods of Redis.
struct RedisPodPorts {
    redis: u16,
    sentinels: Vec<u16>,
    exporter: Option<u16>,
}

impl RedisPodPorts {
    fn new(redis: &RedisUnderTest, roles: &Roles) -> Self {
        let sentinels = roles
            .sentinels
            .iter()
            .filter(|sentinel| sentinel.server.id.workload == redis.workload)
            .map(|sentinel| client_port(&sentinel.server))
            .collect();
        let exporter = roles
            .exporters
            .iter()
            .find(|exporter| exporter.id.workload == redis.workload)
            .map(|exporter| exporter.port);
        Self { redis: client_port(&redis.role.server), sentinels, exporter }
    }

    fn all(&self) -> Vec<u16> {
        let mut ports = vec![self.redis];
        ports.extend(&self.sentinels);
        ports.extend(self.exporter);
        ports
    }
}

/// Returns the connections that must fail: from unrelated pods to every port, and to Redis from
/// the pods that the rules admit besides the `expected` ones.
fn forbidden_connections(
    redis: &RedisUnderTest,
    ports: &RedisPodPorts,
    rules: &[(Place, &Value)],
    expected: &[PolicyPeer],
) -> Vec<ExpectedConnection> {
    let mut connections = Vec::new();
    for port in ports.all() {
        connections.extend(unrelated_connections(redis, port));
    }
    for entry in rules.iter().flat_map(|(_, rule)| json::list(rule, "/from")) {
        if let Some(from) = unexpected_pod(entry, &redis.workload.namespace, expected) {
            connections.push(ExpectedConnection { from, port: ports.redis, allowed: false });
        }
    }
    connections
}

/// Connects from the client to the Sentinels' ports. A blocked Sentinel is only a warning, because
/// the connection string in the requirements document names no Sentinel.
async fn warn_unless_sentinels_are_reached(
    world: &mut World,
    client: &PolicyPeer,
    ports: &[u16],
) -> StepResult {
    let connections = ports
        .iter()
        .map(|&port| ExpectedConnection { from: client.clone(), port, allowed: true })
        .collect();
    visitors::try_connections(world, connections).await.or_else(|failure| world.warn(failure))
}

fn scrape_warning(prometheus: &PolicyPeer, port: u16, rule: &Place) -> Failure {
    let message = format!(
        "{prometheus} does not reach port {port}; check that this rule admits your Prometheus"
    );
    Failure::violated_at(rule.clone(), message)
        .titled(&format!("Prometheus may not reach port {port} of the exporter"))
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
            unexpected_pod(&peer, "a", &[PolicyPeer::named("a", "shop")])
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
            rule_for_scrapers(
                &[(Place::default(), &rule)],
                9121,
                &[PolicyPeer::named("a", "shop")]
            )
            .is_some(),
            expected
        );
    }
}
