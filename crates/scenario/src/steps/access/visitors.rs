//! Steps that test network policies with real connections.
//!
//! A step starts a "visitor": a pod with the namespace and labels of another workload, so that the
//! policies treat it as that workload. It then connects from the visitor to Redis, or the reverse.
//! Each visitor runs the "greeter", a small TCP server that sends a greeting to every client.

use super::ingress::IngressAttempt;
use crate::steps::{
    Failure, Premise, StepResult, World,
    manifests::pods::standalone_pod,
    phrase::table_rows,
    stage::{ScenarioStage, obstacles::missing_image},
    world::runtime::ServerInstance,
};
use cucumber::{gherkin, then};
use futures::future::try_join_all;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    capability::Capability,
    wait::pause,
};
use redis_conformance_images::{CLIENT_IMAGE, GREETER, GREETER_PORT, POLICY_DELAY};
use redis_conformance_manifest::{
    ObjectIndex, Place, Workload,
    network_policy::{Direction, PolicyPod, plugin_policy_message},
};
use redis_conformance_survival::{fault::Canary, run::ping_from};
use redis_conformance_target::{ContainerRef, Target};
use redis_conformance_traffic::{Answer, Client, Endpoint, Limits, was_not_sent};
use serde_json::{Map, Value, json};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    fmt,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::{Duration, Instant},
};

/// The timeouts of one attempt to connect. A policy may drop packets without any answer, so a
/// connection that takes longer counts as blocked.
const ATTEMPT_LIMITS: Limits = Limits { connect_ms: 1500, answer_ms: 1500 };
/// The pause between attempts to connect. It is needed because a policy that rejects a connection
/// does so at once.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The user of a visitor. Any user but root would do.
const VISITOR_UID: u32 = 65534;

/// A client pod with the labels of another workload.
struct Visitor {
    client: Client,
    container: ContainerRef,
    address: String,
}

/// A pod as network policies see it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct PolicyPeer {
    pub(super) namespace: String,
    pub(super) labels: BTreeMap<String, String>,
    /// The workload that the pod stands for, if messages must name it.
    pub(super) workload: Option<String>,
}

impl PolicyPeer {
    /// A pod with the single label `name: value`.
    pub(super) fn new(namespace: &str, name: &str, value: &str) -> Self {
        Self {
            namespace: namespace.into(),
            labels: [(name.into(), value.into())].into(),
            workload: None,
        }
    }

    /// Parses a label as feature files write it: `app: catalog-api`.
    fn parse(namespace: &str, label: &str) -> StepResult<Self> {
        let (name, value) = label
            .split_once(": ")
            .ok_or_else(|| Failure::broken(format!("{label:?} is no label")))?;
        Ok(Self::new(namespace, name, value))
    }

    fn json_labels(&self) -> Map<String, Value> {
        self.labels.iter().map(|(name, value)| (name.clone(), json!(value))).collect()
    }
}

impl fmt::Display for PolicyPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(workload) = &self.workload {
            return write!(f, "a pod with the labels of {workload}");
        }
        let labels: Vec<String> =
            self.labels.iter().map(|(name, value)| format!("{name}: {value}")).collect();
        write!(f, "a pod of {} with the label {}", self.namespace, labels.join(", "))
    }
}

/// A connection to each Redis pod, and whether the policies must allow it or block it.
pub(super) struct ExpectedConnection {
    pub(super) from: PolicyPeer,
    pub(super) port: u16,
    pub(super) allowed: bool,
}

/// The result of trying to connect.
enum Reachability {
    /// The connection opened. Holds the reply, which may be an error.
    Reached(String),
    /// No connection opened. Holds the reason.
    Blocked(String),
}

impl Reachability {
    fn is_reached(&self) -> bool {
        matches!(self, Self::Reached(_))
    }

    fn detail(&self) -> &str {
        match self {
            Self::Reached(detail) | Self::Blocked(detail) => detail,
        }
    }
}

impl ScenarioStage {
    /// Starts a pod with the peer's namespace and labels. The pod also accepts connections.
    async fn start_visitor(&mut self, peer: &PolicyPeer) -> StepResult<Visitor> {
        let target = self.target().await?;
        let namespace = peer.namespace.as_str();
        let peer_hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(peer);
        let pod_name = format!("visitor-{peer_hash:x}");
        let container = ContainerRef {
            namespace: namespace.into(),
            pod: pod_name.clone(),
            container: "visitor".into(),
        };
        let container_spec = json!({
            "name": "visitor", "image": CLIENT_IMAGE, "args": [GREETER],
            "resources": { "requests": { "cpu": "10m", "memory": "32Mi" } },
        });
        let pod =
            standalone_pod(namespace, &pod_name, &json!(peer.labels), VISITOR_UID, container_spec);

        // The pod has one namespace, so at most one is missing.
        let mut new_namespaces = self.missing_namespaces(std::slice::from_ref(&pod)).await?;
        let mut objects = Vec::new();
        if let [new_namespace] = &mut new_namespaces[..] {
            // Old policies select a namespace by the label `name`. They date from before Kubernetes
            // gave each namespace a label with its name.
            new_namespace.json["metadata"]["labels"] = json!({ "name": namespace });
            target.apply(&new_namespaces).await?;

            // On a cluster, the run gives the new namespace another name than the manifests use. A
            // policy that admits `monitoring` must get that other name too, so the policies are
            // applied again, together with the pod.
            objects.extend(self.set()?.of_kind("NetworkPolicy").cloned());
        }
        let pod_key = pod.key();
        objects.push(pod);
        target.apply(&objects).await?;

        let address = self.await_pod_address(&pod_key).await?;
        let client = Client::within(Arc::clone(&target), &container).await?;
        Ok(Visitor { client, container, address })
    }
}

/// Skips the step if a network plugin's own kind of policy, such as a CiliumNetworkPolicy, selects
/// Redis or one of the peers. A run does not enforce such policies, so its connections would prove
/// nothing.
///
/// `redis_direction` is the direction of the connections as Redis sees them. For the peers it is
/// the opposite one.
async fn require_standard_policies(
    stage: &ScenarioStage,
    redis_direction: Direction,
    peers: impl IntoIterator<Item = &PolicyPeer>,
) -> StepResult {
    let manifests =
        stage.case.subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
    let index = ObjectIndex::new(&manifests);
    let redis = stage.redis_object()?;
    let mut plugin_policy = Workload::of(&redis).and_then(|redis| {
        PolicyPod::for_workload(&index, &redis).first_plugin_policy(&index, redis_direction)
    });

    let peer_direction =
        if redis_direction == Direction::Ingress { Direction::Egress } else { Direction::Ingress };
    for peer in peers {
        let labels = peer.json_labels();
        let pod = PolicyPod {
            namespace: &peer.namespace,
            labels: &labels,
            namespace_labels: None,
            spec: &Value::Null,
        };
        plugin_policy = plugin_policy.or(pod.first_plugin_policy(&index, peer_direction));
    }

    let Some(policy) = plugin_policy else { return Ok(()) };
    Err(Failure::skipped(plugin_policy_message(policy)).standing_at([policy.place.clone()]))
}

/// Sends `PING` from a client pod, and retries until a connection opens or the deadline passes.
async fn ping_until(
    client: &Client,
    host: &str,
    port: u16,
    deadline: Instant,
) -> StepResult<Reachability> {
    loop {
        let reply =
            client.command_within(&Endpoint::new(host, port), &["PING"], ATTEMPT_LIMITS).await?;
        // Any reply but a failure to connect shows that the network lets the client through, even
        // an error such as `NOAUTH`.
        let reason = match &reply.answer {
            Answer::Refused(reason) if was_not_sent(reason) => reason,
            _ => return Ok(Reachability::Reached(reply.to_string())),
        };
        if Instant::now() >= deadline {
            return Ok(Reachability::Blocked(reason.clone()));
        }
        pause(RETRY_PAUSE).await;
    }
}

/// Sends one `PING` from a Redis container. A policy may drop the packets, or reject them as k3s
/// does.
async fn ping_from_redis(
    target: &dyn Target,
    from: &ContainerRef,
    to: &Endpoint,
) -> StepResult<Reachability> {
    // `Heard` means that the client printed something: a reply, or its own error if the connection
    // was rejected. `Lost` means that it timed out, as it does if the packets are dropped.
    Ok(match ping_from(target, from, to).await? {
        Canary::Heard(output) if !output.contains("Could not connect to ") => {
            Reachability::Reached(output)
        }
        Canary::Heard(reason) | Canary::Lost(reason) => Reachability::Blocked(reason),
    })
}

/// Connects from pods with other labels. Needs a table: `namespace`, `label`, `port`,
/// `comes through` (`yes` or `no`).
#[then("new connections reach each Redis pod as listed")]
async fn connections_come_through_as_listed(world: &mut World, step: &gherkin::Step) -> StepResult {
    let mut rows = table_rows(step)?;
    let header = rows.remove(0);
    if header[..] != ["namespace", "label", "port", "comes through"] {
        return Err(Failure::broken(format!("the table has the columns {}", header.join(", "))));
    }

    world.require_premise(Premise::AtLeastOne("row in the table"), !rows.is_empty());
    let connections: Vec<ExpectedConnection> =
        rows.iter().map(|row| parse_connection(row)).collect::<StepResult<_>>()?;

    // A port on which nothing listens lets no connection through, whatever the policies say.
    let known_ports = ports_of_redis_pods(&world.stage)?;
    for ExpectedConnection { port, allowed, .. } in &connections {
        if !allowed && !known_ports.contains(port) {
            let why = "is no port of the Redis pods, so no policy was tested there; correct it, or \
                       declare it as a `containerPort`";
            world.record_not_checked(format!("port {port}"), why);
        }
    }
    try_connections(world, connections).await
}

/// Returns the ports that the pods of Redis declare, and those of their servers and exporters.
fn ports_of_redis_pods(stage: &ScenarioStage) -> StepResult<Vec<u16>> {
    let object = stage.redis_object()?;
    let key = object.key();
    let roles = stage.roles()?;

    let mut ports = Vec::new();
    for container in Workload::of(&object).iter().flat_map(Workload::containers) {
        ports.extend(container.ports());
    }
    for server in roles.servers().filter(|server| server.id.workload == key) {
        ports.push(server.port);
        ports.extend(server.tls.as_ref().map(|tls| tls.port));
    }
    let exporters = roles.exporters.iter().filter(|exporter| exporter.id.workload == key);
    ports.extend(exporters.map(|exporter| exporter.port));
    Ok(ports)
}

fn parse_connection(row: &[String]) -> StepResult<ExpectedConnection> {
    let [namespace, label, port, allowed] = row else {
        return Err(Failure::broken("a row has four cells"));
    };
    let port = port.parse().map_err(|_| Failure::broken(format!("{port:?} is no port")))?;
    let allowed = match allowed.as_str() {
        "yes" => true,
        "no" => false,
        other => return Err(Failure::broken(format!("write yes or no in place of {other:?}"))),
    };
    Ok(ExpectedConnection { from: PolicyPeer::parse(namespace, label)?, port, allowed })
}

/// Tries each connection against every Redis pod. Fails if the policies block an allowed one, or
/// let a forbidden one through.
pub(super) async fn try_connections(
    world: &mut World,
    connections: Vec<ExpectedConnection>,
) -> StepResult {
    // This ends the step as unsupported if the cluster does not enforce network policies.
    world.stage.target().await?.capability(Capability::NetworkPolicies).await?;
    let peers = connections.iter().map(|connection| &connection.from);
    require_standard_policies(&world.stage, Direction::Ingress, peers).await?;
    let redis_pods = world.every_redis().await?;
    let policy_place = world.stage.place_of_policy("/spec/ingress");
    let workload = world.stage.redis()?.workload;

    let mut allowed = Vec::new();
    let mut forbidden = Vec::new();
    let mut unstarted_container = None;
    for connection in connections {
        // The container behind the port may not run, such as an exporter whose image is missing. A
        // connection to that port would say nothing about the policy, so it is left out. The
        // missing image is reported at the end, if the other connections are as expected.
        match world.stage.unstarted_container_at(&workload, connection.port)? {
            Some(unstarted) => unstarted_container = Some(unstarted),
            None if connection.allowed => allowed.push(connection),
            None => forbidden.push(connection),
        }
    }

    // The network plugin learns of a new pod late, and until then the pod may be blocked whatever
    // the policies say. A forbidden connection would then fail for the wrong reason. So the allowed
    // visitors start last and connect first: once they get through, the plugin knows all visitors.
    let visitors = start_visitors(&mut world.stage, forbidden.iter().chain(&allowed)).await?;
    let deadline = Instant::now() + POLICY_DELAY;

    let set = world.stage.set()?;
    let redis_object = world.stage.redis_object()?;
    let redis = Workload::of(&redis_object)
        .ok_or_else(|| Failure::broken(format!("{workload} has no pod template")))?;
    let index = ObjectIndex::new(&set);

    // Try each connection. The `IngressAttempt` connects to nothing: it reads the policies, to
    // explain an unexpected result.
    let mut failures = Vec::new();
    for connection in allowed.iter().chain(&forbidden) {
        let peer = &connection.from;
        let mismatch = find_mismatch(&visitors[peer], connection, &redis_pods, deadline).await?;
        let attempt = IngressAttempt {
            index: &index,
            redis,
            namespace: &peer.namespace,
            labels: peer.json_labels(),
            port: connection.port,
        };
        if connection.allowed && attempt.needs_added_label() {
            world.stage.assumptions.add(added_label_assumption(&peer.namespace));
        }

        let Some(message) = mismatch else { continue };
        let mut failure = if connection.allowed {
            attempt.blocked_failure(&message)
        } else {
            attempt.admitted_failure(&message)
        };
        if failure.places().is_empty() {
            failure = failure.pointing_to(policy_place.clone());
        }
        failures.push(failure);
    }
    Failure::all(failures)?;

    match unstarted_container {
        Some(unstarted) => Err(missing_image(&unstarted, &unstarted.container)),
        None => Ok(()),
    }
}

/// Starts one visitor for each distinct peer, in the order of the connections.
async fn start_visitors<'c>(
    stage: &mut ScenarioStage,
    connections: impl Iterator<Item = &'c ExpectedConnection>,
) -> StepResult<BTreeMap<&'c PolicyPeer, Visitor>> {
    let mut visitors = BTreeMap::new();
    for connection in connections {
        if let Entry::Vacant(entry) = visitors.entry(&connection.from) {
            let visitor = stage.start_visitor(&connection.from).await?;
            entry.insert(visitor);
        }
    }
    Ok(visitors)
}

/// Connects to every Redis pod. Returns a message about the pods with an unexpected result, or
/// `None` if there are none.
async fn find_mismatch(
    visitor: &Visitor,
    connection: &ExpectedConnection,
    redis_pods: &[ServerInstance],
    deadline: Instant,
) -> StepResult<Option<String>> {
    let ExpectedConnection { from, port, allowed } = connection;
    // The network may learn of a new pod late, so an allowed connection is retried. A forbidden one
    // is tried once.
    let retry_until = if *allowed { deadline } else { Instant::now() };
    let pings = redis_pods
        .iter()
        .map(|pod| ping_until(&visitor.client, &pod.endpoint.host, *port, retry_until));
    let results = try_join_all(pings).await?;

    let mismatches: Vec<_> = redis_pods
        .iter()
        .zip(results)
        .filter(|(_, result)| result.is_reached() != *allowed)
        .collect();
    let Some((_, first_result)) = mismatches.first() else { return Ok(None) };

    let detail = first_result.detail();
    let pods = mismatches.iter().map(|(pod, _)| pod.name.as_str()).collect::<Vec<_>>().join(", ");
    let message = if *allowed {
        format!("{from} does not reach port {port} of {pods} ({detail})")
    } else {
        format!("{from} reaches port {port} of {pods} ({detail})")
    };
    Ok(Some(message))
}

/// Describes a difference from production: a policy admits a pod only because the run labelled its
/// namespace. `Helps` makes the report say that a pass may depend on this difference.
fn added_label_assumption(namespace: &str) -> Assumption {
    let label = format!("the label `name: {namespace}`");
    let text = format!(
        "the policy needs {label} on that namespace; the run added it, and neither a file nor \
         Kubernetes does"
    );
    Assumption::new(AssumptionKind::Invented, VerdictEffect::Helps, label, text)
}

/// Starts a pod with this label, such as `app: web`, in this namespace. Network policies must keep
/// Redis from connecting to it. Fix without a policy: Add a NetworkPolicy for Redis with `Egress`,
/// and rules only for DNS and the Redis pods. Fix otherwise: Limit the egress of the Redis pods to
/// DNS and each other, in every policy that selects them.
#[then(expr = "no Redis pod reaches a pod in namespace {string} with the label {string}")]
async fn no_redis_reaches(world: &mut World, namespace: String, label: String) -> StepResult {
    let peer = PolicyPeer::parse(&namespace, &label)?;
    require_standard_policies(&world.stage, Direction::Egress, [&peer]).await?;
    let visitor = world.stage.start_visitor(&peer).await?;
    let target = world.stage.target().await?;
    let redis_pods = world.every_redis().await?;
    let policy_place = world.stage.place_of_policy("/spec/egress");

    // First connect from the scenario's own client pod, which no policy restricts. If even that
    // fails, the visitor does not work, and a blocked connection from Redis would prove nothing.
    let client = world.get_or_start_client().await?;
    let deadline = Instant::now() + POLICY_DELAY;
    let from_client = ping_until(&client, &visitor.address, GREETER_PORT, deadline).await?;
    if let Reachability::Blocked(reason) = from_client {
        let message = format!("{} answers no connection: {reason}", visitor.container.pod);
        return Err(Failure::broken(message));
    }

    let visitor_endpoint = Endpoint::new(visitor.address.clone(), GREETER_PORT);
    let mut failures = Vec::new();
    for (pod, next_pod) in redis_pods.iter().zip(redis_pods.iter().cycle().skip(1)) {
        // Likewise, the Redis pod must be able to connect at all. Each one tries the next Redis
        // pod, and the last one tries the first.
        let to_redis = ping_from_redis(target.as_ref(), &pod.container, &next_pod.endpoint).await?;
        if let Reachability::Blocked(reason) = to_redis {
            return Err(Failure::broken(format!("{} reaches no pod at all: {reason}", pod.name)));
        }

        let to_visitor =
            ping_from_redis(target.as_ref(), &pod.container, &visitor_endpoint).await?;
        if let Reachability::Reached(reply) = to_visitor {
            failures.push(
                Failure::violated(format!("{} reaches {peer} ({reply})", pod.name))
                    .titled(&format!("{} reaches {peer}, expected no connection", pod.name))
                    .pointing_to(policy_place.clone()),
            );
        }
    }
    Failure::all(failures)
}

impl ScenarioStage {
    /// The location of a field of Redis' policy, or of its workload if it has no policy.
    fn place_of_policy(&self, field: &str) -> Option<Place> {
        self.place_in_related_object(|redis| redis.role.policies.clone(), field)
    }
}
