//! Steps about network policies, tested from pods with the labels of other workloads.

use super::ingress::Attempt;
use crate::{
    base::{
        assumption::{Assumption, Effect, Kind},
        wait::pause,
    },
    manifest::{
        Index, Place, Workload,
        network_policy::{Direction, Pod, not_evaluated},
    },
    scenario::steps::{
        Failure, Premise, Step, World,
        manifests::pods::lone_pod,
        phrase::rows,
        stage::{Stage, obstacles::missing_image},
    },
    survival::{
        fault::Canary,
        run::ping_from,
        traffic::{Answer, Client, Endpoint, Limits, was_not_sent},
    },
    targets::{
        Capability, ContainerRef, Target,
        image::{CLIENT_IMAGE, GREETER, GREETER_PORT, POLICY_DELAY},
    },
};
use cucumber::{gherkin, then};
use futures::future::try_join_all;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    fmt,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::{Duration, Instant},
};

/// What a policy forbids gets no answer at all: a connection that is not there by then is not let
/// through.
const ASKED: Limits = Limits { connect_ms: 1500, answer_ms: 1500 };
/// A policy that rejects a connection does so at once, so attempts need a pause.
const RETRY: Duration = Duration::from_millis(200);
/// Any user but root.
const NOBODY: u32 = 65534;

/// A client pod with the labels of another workload.
struct Visitor {
    client: Client,
    container: ContainerRef,
    address: String,
}

/// A pod as network policies see it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Peer {
    pub(super) namespace: String,
    pub(super) labels: BTreeMap<String, String>,
    /// The workload that it stands for, if a message must name it.
    pub(super) workload: Option<String>,
}

impl Peer {
    pub(super) fn new(namespace: &str, name: &str, value: &str) -> Self {
        Self {
            namespace: namespace.into(),
            labels: [(name.into(), value.into())].into(),
            workload: None,
        }
    }

    /// From a label as features write it: `app: catalog-api`.
    fn parse(namespace: &str, label: &str) -> Step<Self> {
        let (name, value) = label
            .split_once(": ")
            .ok_or_else(|| Failure::broken(format!("{label:?} is no label")))?;
        Ok(Self::new(namespace, name, value))
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(workload) = &self.workload {
            return write!(f, "a pod with the labels of {workload}");
        }
        let labels: Vec<String> =
            self.labels.iter().map(|(name, value)| format!("{name}: {value}")).collect();
        write!(f, "a pod of {} with the label {}", self.namespace, labels.join(", "))
    }
}

/// A connection to each Redis pod, and whether it must come through.
pub(super) struct Connection {
    pub(super) from: Peer,
    pub(super) port: u16,
    pub(super) allowed: bool,
}

impl Stage {
    /// Starts such a pod. It also answers connections.
    async fn visitor(&mut self, peer: &Peer) -> Step<Visitor> {
        let (target, namespace) = (self.target().await?, peer.namespace.as_str());
        let pod =
            format!("visitor-{:x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(peer));
        let container = ContainerRef {
            namespace: namespace.into(),
            pod: pod.clone(),
            container: "visitor".into(),
        };
        let greeter = json!({
            "name": "visitor", "image": CLIENT_IMAGE, "args": [GREETER],
            "resources": { "requests": { "cpu": "10m", "memory": "32Mi" } },
        });
        let pod = lone_pod(namespace, &pod, &json!(peer.labels), NOBODY, greeter);
        let mut objects = self.namespaces_in_no_file(std::slice::from_ref(&pod)).await?;
        if let [made] = &mut objects[..] {
            // Policies from before Kubernetes labelled namespaces select them by this label.
            made.json["metadata"]["labels"] = json!({ "name": namespace });
            // A policy may speak of the namespace, which on a cluster has another name from now on.
            target.apply(&objects).await?;
            objects = self.set()?.of_kind("NetworkPolicy").cloned().collect();
        }
        let key = pod.key();
        objects.push(pod);
        target.apply(&objects).await?;
        let address = self.address_of(&key).await?;
        Ok(Visitor {
            client: Client::within(Arc::clone(&target), &container).await?,
            container,
            address,
        })
    }
}

/// A run does not enforce a network plugin's own policies, so its connections prove nothing about
/// pods that one of those selects.
async fn require_standard_policies(
    stage: &Stage,
    of_redis: Direction,
    peers: impl IntoIterator<Item = &Peer>,
) -> Step {
    let written =
        stage.case.subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
    let index = Index::of(&written);
    let redis = stage.redis_object()?;
    let mut unknown = Workload::of(&redis)
        .and_then(|redis| Pod::of(&index, &redis).plugin_policy(&index, of_redis));
    let of_peers =
        if of_redis == Direction::Ingress { Direction::Egress } else { Direction::Ingress };
    for peer in peers {
        let labels = peer.labels.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        let pod = Pod {
            namespace: &peer.namespace,
            labels: &labels,
            namespace_labels: None,
            spec: &Value::Null,
        };
        unknown = unknown.or(pod.plugin_policy(&index, of_peers));
    }
    unknown.map_or(Ok(()), |policy| {
        Err(Failure::skipped(not_evaluated(policy)).standing_at([policy.place.clone()]))
    })
}

/// The reply, or why no connection opened in any attempt before `until`. An error reply counts as
/// reached.
async fn reaches(
    client: &Client,
    host: &str,
    port: u16,
    until: Instant,
) -> Step<Result<String, String>> {
    loop {
        let reply = client.command_within(&Endpoint::new(host, port), &["PING"], ASKED).await?;
        match &reply.answer {
            Answer::Refused(why) if was_not_sent(why) && Instant::now() < until => {
                pause(RETRY).await;
            }
            Answer::Refused(why) if was_not_sent(why) => return Ok(Err(why.clone())),
            _ => return Ok(Ok(reply.to_string())),
        }
    }
}

/// The same for one attempt from a container of Redis. A policy may drop the packets, or reject
/// them as that of k3s does.
async fn reaches_from(
    target: &dyn Target,
    from: &ContainerRef,
    to: &Endpoint,
) -> Step<Result<String, String>> {
    Ok(match ping_from(target, from, to).await? {
        Canary::Heard(output) if !output.contains("Could not connect to ") => Ok(output),
        Canary::Heard(why) | Canary::Lost(why) => Err(why),
    })
}

/// Connects from pods with other labels. Needs a table: `namespace`, `label`, `port`,
/// `comes through` (`yes` or `no`).
#[then("new connections reach each Redis pod as listed")]
async fn connections_come_through_as_listed(world: &mut World, step: &gherkin::Step) -> Step {
    let mut rows = rows(step)?;
    let header = rows.remove(0);
    if header[..] != ["namespace", "label", "port", "comes through"] {
        return Err(Failure::broken(format!("the table has the columns {}", header.join(", "))));
    }
    let connection = |row: &Vec<String>| {
        let [namespace, label, port, allowed] = &row[..] else {
            return Err(Failure::broken("a row has four cells"));
        };
        let port = port.parse().map_err(|_| Failure::broken(format!("{port:?} is no port")))?;
        Ok(Connection { from: Peer::parse(namespace, label)?, port, allowed: allowed == "yes" })
    };
    world.premise(Premise::AtLeastOne("row in the table"), !rows.is_empty());
    try_connections(world, rows.iter().map(connection).collect::<Step<_>>()?).await
}

pub(super) async fn try_connections(world: &mut World, connections: Vec<Connection>) -> Step {
    world.stage.target().await?.capability(Capability::NetworkPolicies).await?;
    require_standard_policies(
        &world.stage,
        Direction::Ingress,
        connections.iter().map(|connection| &connection.from),
    )
    .await?;
    let (members, place) =
        (world.every_redis().await?, world.stage.place_of_policy("/spec/ingress"));
    let workload = world.stage.redis()?.workload;
    let mut unasked = None;
    let mut asked = Vec::new();
    for connection in connections {
        // A port without a listener says nothing about the policy.
        match world.stage.left_out_at(&workload, connection.port)? {
            Some(without) => unasked = Some(without),
            None => asked.push(connection),
        }
    }
    // Those who may come through are made last and asked first: once the rules know them, silence
    // towards the others is the policy's.
    let (may, may_not): (Vec<_>, Vec<_>) =
        asked.into_iter().partition(|connection| connection.allowed);
    let mut visitors: BTreeMap<&Peer, Visitor> = BTreeMap::new();
    for Connection { from, .. } in may_not.iter().chain(&may) {
        if let Entry::Vacant(free) = visitors.entry(from) {
            let visitor = world.stage.visitor(from).await?;
            free.insert(visitor);
        }
    }
    // Rules may learn of a new pod late; who is let in at last is let in.
    let until = Instant::now() + POLICY_DELAY;
    let (set, object, mut failures) = (world.stage.set()?, world.stage.redis_object()?, Vec::new());
    let redis = Workload::of(&object)
        .ok_or_else(|| Failure::broken(format!("{workload} has no pod template")))?;
    let index = Index::of(&set);
    for Connection { from, port, allowed } in may.iter().chain(&may_not) {
        let visitor = &visitors[from];
        let until = if *allowed { until } else { Instant::now() };
        let found = try_join_all(
            members
                .iter()
                .map(|member| reaches(&visitor.client, &member.endpoint.host, *port, until)),
        );
        let wrong: Vec<_> = members
            .iter()
            .zip(found.await?)
            .filter(|(_, found)| found.is_ok() != *allowed)
            .collect();
        let labels = from.labels.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        let attempt =
            Attempt { set: &index, redis, namespace: &from.namespace, labels, port: *port };
        if *allowed && attempt.needs_added_label() {
            let label = format!("the label `name: {}`", from.namespace);
            let text = format!(
                "the policy needs {label} on that namespace; the run added it, and neither a file \
                 nor Kubernetes does"
            );
            world.stage.assumed.add(Assumption::new(Kind::Invented, Effect::Helps, label, text));
        }
        let Some((_, Ok(detail) | Err(detail))) = wrong.first() else { continue };
        let pods =
            wrong.iter().map(|(member, _)| member.name.as_str()).collect::<Vec<_>>().join(", ");
        let failure = if *allowed {
            attempt.kept_out(&format!("{from} does not reach port {port} of {pods} ({detail})"))
        } else {
            attempt.let_in(&format!("{from} reaches port {port} of {pods} ({detail})"))
        };
        failures.push(if failure.places().is_empty() {
            failure.pointing_to(place.clone())
        } else {
            failure
        });
    }
    Failure::all(failures)?;
    unasked.map_or(Ok(()), |without| Err(missing_image(&without, &without.container)))
}

/// Starts a pod with this label, such as `app: web`, in this namespace. Network policies must keep
/// Redis from connecting to it. Fix without a policy: Add a NetworkPolicy for Redis with `Egress`,
/// and rules only for DNS and the Redis pods. Fix otherwise: Limit the egress of the Redis pods to
/// DNS and each other, in every policy that selects them.
#[then(expr = "no Redis pod reaches a pod in namespace {string} with the label {string}")]
async fn no_redis_reaches(world: &mut World, namespace: String, label: String) -> Step {
    let peer = Peer::parse(&namespace, &label)?;
    require_standard_policies(&world.stage, Direction::Egress, [&peer]).await?;
    let visitor = world.stage.visitor(&peer).await?;
    let (target, members, place) = (
        world.stage.target().await?,
        world.every_redis().await?,
        world.stage.place_of_policy("/spec/egress"),
    );
    // Somebody must reach it, or silence would prove nothing.
    let client = world.client().await?;
    if let Err(why) =
        reaches(&client, &visitor.address, GREETER_PORT, Instant::now() + POLICY_DELAY).await?
    {
        return Err(Failure::broken(format!(
            "{} answers no connection: {why}",
            visitor.container.pod
        )));
    }
    let greeter = Endpoint::new(visitor.address.clone(), GREETER_PORT);
    let mut failures = Vec::new();
    for (member, other) in members.iter().zip(members.iter().cycle().skip(1)) {
        if let Err(why) = reaches_from(target.as_ref(), &member.container, &other.endpoint).await? {
            return Err(Failure::broken(format!("{} reaches no pod at all: {why}", member.name)));
        }
        if let Ok(reply) = reaches_from(target.as_ref(), &member.container, &greeter).await? {
            failures.push(
                Failure::violated(format!("{} reaches {peer} ({reply})", member.name))
                    .titled(&format!("{} reaches {peer}, expected no connection", member.name))
                    .pointing_to(place.clone()),
            );
        }
    }
    Failure::all(failures)
}

impl Stage {
    /// The location of a field of Redis' policy, or of its workload if it has no policy.
    fn place_of_policy(&self, field: &str) -> Option<Place> {
        self.place_around(|redis| redis.role.policies.clone(), field)
    }
}
