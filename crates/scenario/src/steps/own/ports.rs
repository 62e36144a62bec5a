//! Opens ports on loopback that lead to a Service or to the current master.
//!
//! The team's own code, its Rust steps and local commands, runs on this machine and cannot reach
//! pods. So each connection is relayed by a client pod, which this tool starts beside the
//! deployment. A port stays the same for the whole scenario, and its route changes after a
//! failover.
//!
//! The [`SurvivalRun`] knows which server is the master.

use crate::steps::{
    Failure, StepResult, World,
    client_pods::client_in,
    stage::{
        assumed, names,
        services::{container_ports_behind, services},
    },
};
use redis_conformance_base::{
    percent,
    wait::{pause, watched},
};
use redis_conformance_evidence::Evidence;
use redis_conformance_manifest::{ManifestSet, Object, Workload};
use redis_conformance_observation::view::RedisTopology;
use redis_conformance_survival::run::{SurvivalRun, route};
use redis_conformance_traffic::{Client, Endpoint};
use serde_json::json;
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{broadcast, watch},
    task::JoinSet,
};

/// The key of the master's port in [`LoopbackPorts::by_key`]. It cannot collide with the key of a
/// Service.
const MASTER_KEY: &str = "the master";
/// The pause between two polls for the master, and after a failed `accept`.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How many unread messages about former masters the channel keeps for each connection.
const FORMER_MASTERS_CAPACITY: usize = 64;

/// The open ports of a scenario. Dropping it closes them.
#[derive(Default)]
struct LoopbackPorts {
    /// Each port under the endpoint of its Service, or under [`MASTER_KEY`].
    by_key: BTreeMap<String, LoopbackPort>,
    /// For each port, the task that accepts its connections.
    listeners: JoinSet<()>,
}

/// A listening port on this machine, and the route along which its connections are relayed.
struct LoopbackPort {
    address: SocketAddr,
    /// The namespace of the client pod that relays the connections.
    namespace: String,
    route: watch::Sender<RelayRoute>,
}

impl LoopbackPort {
    fn has_lost_client(&self) -> bool {
        self.route.borrow().client.has_ended()
    }
}

/// Where the next connection goes.
#[derive(Clone)]
struct RelayRoute {
    /// The client pod that relays the connection.
    client: Arc<Client>,
    endpoint: Endpoint,
    /// The address of the master's pod at the last poll. `None` for the port of a Service.
    master: Option<SocketAddr>,
    /// Announces each server that is no longer master, so that the connections to it are closed.
    former_masters: broadcast::Sender<SocketAddr>,
}

impl RelayRoute {
    /// Sends new connections to `endpoint`. If the master has changed, closes the connections to
    /// the former one.
    fn redirect(&mut self, endpoint: Endpoint, master: Option<SocketAddr>) {
        self.endpoint = endpoint;
        let Some(former) = std::mem::replace(&mut self.master, master) else { return };
        if master == Some(former) {
            return;
        }

        // The relay of each open connection listens on this channel.
        if self.former_masters.send(former).is_err() {
            tracing::debug!("the former master has no connection");
        }
    }
}

/// The master's loopback port with its login.
pub(super) struct MasterPort {
    pub(super) address: SocketAddr,
    /// The master's endpoint inside the cluster, which has the user, the password and the database.
    pub(super) login: Endpoint,
}

impl MasterPort {
    /// Returns the `redis://` URL of the port, including the credentials.
    pub(super) fn url(&self) -> String {
        // The user is always named. Given `redis://:PASSWORD@…`, `redis-cli` would log in with an
        // empty user name.
        let user = percent::encode(self.login.username.as_deref().unwrap_or("default"));
        let credentials = match &self.login.password {
            Some(password) => format!("{user}:{}@", percent::encode(password.expose())),
            None => String::new(),
        };
        format!("redis://{credentials}{}/{}", self.address, self.login.db)
    }
}

/// Opens a loopback port for the Service of this name, or finds the open one, and returns its
/// address. Fails if the scenario is not allowed to start a workload behind that Service.
pub(super) async fn open_port_for_service_name(
    world: &mut World,
    name: &str,
) -> StepResult<SocketAddr> {
    let manifests = world.stage.set()?;
    let (service, port) = names::service(&manifests, name)?;
    for workload in manifests.workloads() {
        let is_long_running = workload.lasts();
        if is_long_running && selects(&manifests, service, &workload) {
            world.stage.require_may_start(&workload.object.key())?;
        }
    }
    open_service_port(world, &manifests, service, port).await
}

/// Opens a loopback port for this port of the Service, or finds the open one, and returns its
/// address.
pub(super) async fn open_service_port(
    world: &mut World,
    manifests: &ManifestSet,
    service: &Object,
    port: u64,
) -> StepResult<SocketAddr> {
    let port = port_to_connect(manifests, service, port);
    let port = u16::try_from(port).map_err(|_| Failure::broken(format!("{port} is no port")))?;

    let key = service.key();
    let endpoint = Endpoint::new(format!("{}.{}.svc.cluster.local", key.name, key.namespace), port);
    listen(world, endpoint.to_string(), key.namespace, endpoint).await
}

/// Returns the port to which clients of the Service connect. The name of a headless Service leads
/// straight to the pods, so its clients use the target port.
fn port_to_connect(manifests: &ManifestSet, service: &Object, port: u64) -> u64 {
    let is_headless = service.json["spec"]["clusterIP"] == "None";
    if !is_headless {
        return port;
    }
    let Some(workload) =
        manifests.workloads().find(|workload| selects(manifests, service, workload))
    else {
        return port;
    };
    container_ports_behind(&[service], &workload, port).first().copied().unwrap_or(port)
}

/// Whether the Service selects the pods of the workload.
fn selects(manifests: &ManifestSet, service: &Object, workload: &Workload<'_>) -> bool {
    services(manifests, workload).any(|other| other.key() == service.key())
}

/// Opens a loopback port that leads to the current master, or finds the open one. Returns its
/// address with the login.
pub(super) async fn open_master_port(world: &mut World) -> StepResult<MasterPort> {
    let is_redis_cluster =
        world.get_or_start_run().await?.observation().topology == RedisTopology::Cluster;
    if is_redis_cluster {
        let remedy =
            "send it commands with steps, or test it through the Service of an application";
        return Err(Failure::skipped(format!(
            "a Redis Cluster redirects clients to pods that this machine cannot reach; {remedy}"
        )));
    }

    let master = world.first_master().await?;
    // Reports must hide the password, also in the form that it has in a URL.
    if let Some(password) = &master.endpoint.password {
        world.evidence().secret(password.expose());
        world.evidence().secret(&percent::encode(password.expose()).to_string());
    }

    let namespace = master.container.namespace;
    let address = listen(world, MASTER_KEY.into(), namespace, master.endpoint.clone()).await?;
    // A new port leads straight to the master's pod. This picks its lasting route, for example
    // through the Sentinels.
    update_routes(world).await?;
    Ok(MasterPort { address, login: master.endpoint })
}

/// Returns the address of the port with this key, and opens it on first use. A client pod in
/// `namespace` relays its connections to `endpoint`.
async fn listen(
    world: &mut World,
    key: String,
    namespace: String,
    endpoint: Endpoint,
) -> StepResult<SocketAddr> {
    if let Some(port) = world.state.get::<LoopbackPorts>().by_key.get(&key) {
        return Ok(port.address);
    }

    assumed::record_own_commands(&mut world.stage);
    let client = client_in(world, &namespace).await?;
    let cannot_open = |error: std::io::Error| {
        Failure::broken(format!("no port on loopback can be opened: {error}"))
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(cannot_open)?;
    let address = listener.local_addr().map_err(cannot_open)?;
    world.evidence().timeline("port", json!({ "address": address, "to": key }));

    let former_masters = broadcast::Sender::new(FORMER_MASTERS_CAPACITY);
    let (route, route_receiver) =
        watch::channel(RelayRoute { client, endpoint, master: None, former_masters });
    let has_connected = Arc::clone(world.premises.own_code_connected.get_or_insert_default());
    let accepting = accept(listener, route_receiver, has_connected, world.evidence().clone());

    let ports = world.state.get_mut::<LoopbackPorts>();
    ports.listeners.spawn(accepting);
    ports.by_key.insert(key, LoopbackPort { address, namespace, route });
    Ok(address)
}

/// Updates the routes after steps have run: there may be another master, or a client pod may have
/// ended.
pub(super) async fn update_routes(world: &mut World) -> StepResult {
    replace_ended_clients(world).await?;

    let Some(port) = world.state.get::<LoopbackPorts>().by_key.get(MASTER_KEY) else {
        return Ok(());
    };
    let route = port.route.clone();
    let run = world.get_or_start_run().await?;
    route_to_master(&run, &route).await
}

async fn replace_ended_clients(world: &mut World) -> StepResult {
    let ports = world.state.get::<LoopbackPorts>().by_key.values();
    let without_client: Vec<_> = ports
        .filter(|port| port.has_lost_client())
        .map(|port| (port.namespace.clone(), port.route.clone()))
        .collect();

    for (namespace, route) in without_client {
        let client = client_in(world, &namespace).await?;
        route.send_modify(|route| route.client = client);
    }
    Ok(())
}

/// Polls Redis, and then updates the routes. A command that is sent again must reach the server
/// that is master at that moment.
pub(in crate::steps) async fn poll_and_update_routes(world: &mut World) -> StepResult {
    // The run is released before `update_routes`, which fetches it again and may reload it.
    let run = world.get_or_start_run().await?;
    run.poll().await?;
    drop(run);
    update_routes(world).await
}

/// Never returns. If the scenario has injected a fault, it keeps polling Redis while the team's
/// code runs, so that the connections of that code and the scenario's own clients follow the
/// master.
pub(super) async fn follow_master(world: &World) -> ! {
    let Some(run) = world.engine.run.as_ref().filter(|run| run.has_faults()) else {
        std::future::pending().await
    };
    loop {
        // A pause is normally reported as what the scenario is waiting for. This one happens in the
        // background, so `watched` hands that report to `drop`, which discards it.
        watched(drop, pause(POLL_INTERVAL)).await;
        if let Err(failure) = poll_master(world, run).await {
            world.evidence().timeline("port", json!({ "error": failure.to_string() }));
        }
    }
}

/// Polls Redis, and updates the route of the master's port if that is open.
async fn poll_master(world: &World, run: &SurvivalRun) -> StepResult {
    run.poll().await?;
    match world.state.get::<LoopbackPorts>().by_key.get(MASTER_KEY) {
        Some(port) => route_to_master(run, &port.route).await,
        None => Ok(()),
    }
}

/// Returns a reason why connections may have failed through no fault of the deployment: a client
/// pod has ended. Returns `None` if all client pods still run.
pub(super) fn relay_problem(world: &World) -> Option<String> {
    let ports = world.state.get::<LoopbackPorts>();
    let has_lost_client = ports.by_key.values().any(LoopbackPort::has_lost_client);
    has_lost_client.then(|| "the client pod that relays the connections has ended".to_owned())
}

pub(super) fn close_ports(world: &mut World) {
    *world.state.get_mut::<LoopbackPorts>() = LoopbackPorts::default();
}

/// Routes to the current master: through the Sentinels, through the Service of a single Redis, or
/// else straight to the pod.
async fn route_to_master(run: &SurvivalRun, route: &watch::Sender<RelayRoute>) -> StepResult {
    let master_pod = run.deployment.endpoint(&run.master())?;
    let master_address =
        master_pod.host.parse().ok().map(|ip| SocketAddr::new(ip, master_pod.port));

    // `expected_pods` counts either the pods of the Sentinels or those of Redis.
    let count_sentinels = false;
    let is_single_redis = run.deployment.expected_pods(count_sentinels) == 1;

    let endpoint = match through_sentinels(run, &master_pod) {
        Some(endpoint) => endpoint,
        None if is_single_redis => route::service_endpoint(run).await?.unwrap_or(master_pod),
        None => master_pod,
    };
    route.send_modify(|route| route.redirect(endpoint, master_address));
    Ok(())
}

/// Returns an endpoint that makes the client pod ask the Sentinels for the master at each
/// connection, also while a step runs. Returns `None` unless there is exactly one master, and a
/// Sentinel for it that is not under an unhealed fault.
fn through_sentinels(run: &SurvivalRun, login: &Endpoint) -> Option<Endpoint> {
    // A view is the state of all Redis and Sentinel servers at one poll.
    let view_before_faults = run.observation().before.view.clone();
    let view_now = run.view();
    // Sentinels know a master under a name, such as `mymaster`. Find it in the entry (`monitor`)
    // that a Sentinel had for the master before any fault.
    let any_cluster_slot = None;
    let original_master = view_before_faults.master(any_cluster_slot)?;
    if run.shards.masters().len() != 1 {
        return None;
    }
    let (_, monitor) =
        view_before_faults.monitors().find(|(_, monitor)| monitor.points_to(original_master))?;

    let sentinels: Vec<Endpoint> = view_now
        .sentinels()
        .filter(|(member, _)| !run.lasting.affects(member))
        .filter_map(|(member, _)| run.deployment.endpoint(member).ok())
        .collect();
    let addresses =
        sentinels.iter().map(|sentinel| (sentinel.host.clone(), sentinel.port)).collect();
    let sentinel_login = sentinels.first()?;
    Some(login.via_sentinels(&monitor.name, sentinel_login, addresses))
}

/// Accepts connections until the task is dropped, and relays each along the current route. Sets
/// `has_connected` at the first connection, which shows that the team's code used the deployment.
async fn accept(
    listener: TcpListener,
    route: watch::Receiver<RelayRoute>,
    has_connected: Arc<AtomicBool>,
    evidence: Evidence,
) {
    let mut connections = JoinSet::new();
    loop {
        let socket = match listener.accept().await {
            Ok((socket, _)) => socket,
            Err(error) => {
                evidence.timeline("port", json!({ "error": error.to_string() }));
                pause(POLL_INTERVAL).await;
                continue;
            }
        };
        has_connected.store(true, Ordering::Relaxed);

        // Frees the tasks of closed connections.
        while connections.try_join_next().is_some() {}
        let current_route = route.borrow().clone();
        connections.spawn(relay(socket, current_route, evidence.clone()));
    }
}

async fn relay(socket: TcpStream, route: RelayRoute, evidence: Evidence) {
    if let Err(error) = socket.set_nodelay(true) {
        tracing::debug!(%error, "replies may be delayed");
    }
    let former_masters = route.former_masters.subscribe();
    if let Err(error) = route.client.relay(socket, &route.endpoint, former_masters).await {
        evidence.timeline("port", json!({ "error": error.to_string() }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn the_url_holds_any_login(username in proptest::option::of("[a-z@:/]{1,4}"), password in "[ -~é]{1,12}") {
            let login = Endpoint { username, password: Some(password.into()), ..Endpoint::new("127.0.0.1", 7) };
            let url = MasterPort { address: (Ipv4Addr::LOCALHOST, 7).into(), login: login.clone() }.url();
            let username = login.username.clone().or_else(|| Some("default".into()));
            assert_eq!(url.parse::<Endpoint>().unwrap(), Endpoint { username, ..login });
        }
    }
}
