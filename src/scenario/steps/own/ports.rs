//! Ports on loopback that lead to a Service or to the current master, through a client pod. They
//! stay the same for the whole scenario.

use crate::{
    base::wait::{pause, watched},
    manifest::{ManifestSet, Object},
    report::evidence::Evidence,
    scenario::steps::{
        Failure, Step, World,
        client_pods::client_in,
        stage::{
            names,
            services::{services, targets},
        },
    },
    survival::{
        run::Run,
        traffic::{Client, Endpoint},
        view::Topology,
    },
};
use serde_json::json;
use std::{
    collections::BTreeMap,
    convert::Infallible,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::{broadcast, watch},
    task::JoinSet,
};

/// The key of the master's port. No Service has it.
const MASTER: &str = "the master";
/// The time between two polls for the master.
const EVERY: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Ports {
    all: BTreeMap<String, Port>,
    listeners: JoinSet<()>,
}

struct Port {
    address: SocketAddr,
    /// Of its client pod.
    namespace: String,
    way: watch::Sender<Way>,
}

/// Where the next connection goes.
#[derive(Clone)]
struct Way {
    client: Arc<Client>,
    endpoint: Endpoint,
    /// The pod of the master when it was last seen.
    master: Option<SocketAddr>,
    /// Names each server that is no longer master, so that its connections are closed.
    deposed: broadcast::Sender<SocketAddr>,
}

/// The master's port with its login.
pub(super) struct Master {
    pub(super) address: SocketAddr,
    pub(super) login: Endpoint,
}

impl Master {
    pub(super) fn url(&self) -> String {
        // `redis-cli` takes an empty user for a name.
        let user = encoded(self.login.username.as_deref().unwrap_or("default"));
        let login = self
            .login
            .password
            .as_ref()
            .map(|password| format!("{user}:{}@", encoded(password.expose())));
        format!("redis://{}{}/{}", login.unwrap_or_default(), self.address, self.login.db)
    }
}

fn encoded(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes()
        .map(
            |byte| {
                if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }
            },
        )
        .collect()
}

pub(super) async fn port_of_service(world: &mut World, name: &str) -> Step<SocketAddr> {
    let set = world.stage.set()?;
    let (service, port) = names::service(&set, name)?;
    for workload in set.workloads() {
        if workload.lasts() && services(&set, &workload).any(|other| other.key() == service.key()) {
            world.stage.may_start(&workload.object.key())?;
        }
    }
    port_of(world, &set, service, port).await
}

pub(super) async fn port_of(
    world: &mut World,
    set: &ManifestSet,
    service: &Object,
    port: u64,
) -> Step<SocketAddr> {
    let key = service.key();
    // The name of a headless Service leads straight to the pods.
    let behind =
        set.workloads().find(|workload| services(set, workload).any(|other| other.key() == key));
    let behind = behind.filter(|_| service.json["spec"]["clusterIP"] == "None");
    let port = behind
        .and_then(|workload| targets(&[service], &workload, port).first().copied())
        .unwrap_or(port);
    let port = u16::try_from(port).map_err(|_| Failure::broken(format!("{port} is no port")))?;
    let endpoint = Endpoint::new(format!("{}.{}.svc.cluster.local", key.name, key.namespace), port);
    listen(world, endpoint.to_string(), key.namespace, endpoint).await
}

pub(super) async fn port_of_master(world: &mut World) -> Step<Master> {
    if world.run().await?.observation.borrow().topology == Topology::Cluster {
        let remedy =
            "send it commands with steps, or test it through the Service of an application";
        return Err(Failure::skipped(format!(
            "a Redis Cluster redirects clients to pods that this machine cannot reach; {remedy}"
        )));
    }
    let master = world.first_master().await?;
    if let Some(password) = &master.endpoint.password {
        world.evidence().secret(password.expose());
        world.evidence().secret(&encoded(password.expose()));
    }
    let address =
        listen(world, MASTER.into(), master.container.namespace, master.endpoint.clone()).await?;
    point_ports(world).await?;
    Ok(Master { address, login: master.endpoint })
}

async fn listen(
    world: &mut World,
    key: String,
    namespace: String,
    endpoint: Endpoint,
) -> Step<SocketAddr> {
    if let Some(known) = world.state.get::<Ports>().all.get(&key) {
        return Ok(known.address);
    }
    let client = client_in(world, &namespace).await?;
    let broken = |error: std::io::Error| {
        Failure::broken(format!("no port on loopback can be opened: {error}"))
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(broken)?;
    let address = listener.local_addr().map_err(broken)?;
    world.evidence().timeline("port", json!({ "address": address, "to": key }));
    let (way, ways) =
        watch::channel(Way { client, endpoint, master: None, deposed: broadcast::Sender::new(64) });
    let accepting = accept(
        listener,
        ways,
        Arc::clone(world.grounds.reached.get_or_insert_default()),
        world.evidence().clone(),
    );
    let ports = world.state.get_mut::<Ports>();
    ports.listeners.spawn(accepting);
    ports.all.insert(key, Port { address, namespace, way });
    Ok(address)
}

/// Follows what steps have changed: another master, or a client pod that has ended.
pub(super) async fn point_ports(world: &mut World) -> Step {
    let ended =
        world.state.get::<Ports>().all.values().filter(|port| port.way.borrow().client.has_ended());
    for (namespace, way) in
        ended.map(|port| (port.namespace.clone(), port.way.clone())).collect::<Vec<_>>()
    {
        let client = client_in(world, &namespace).await?;
        way.send_modify(|way| way.client = client);
    }
    let Some(way) = world.state.get::<Ports>().all.get(MASTER).map(|port| port.way.clone()) else {
        return Ok(());
    };
    let run = world.run().await?;
    point(&run, &way).await
}

/// The same after a poll. A command that is sent again must find the master that there is then.
pub(in crate::scenario::steps) async fn point_ports_again(world: &mut World) -> Step {
    let run = world.run().await?;
    run.poll().await?;
    drop(run);
    point_ports(world).await
}

/// After a fault, keeps polling while the team's code runs. So its connections and the scenario's
/// clients follow the master.
pub(super) async fn follow_master(world: &World) -> Infallible {
    let Some(run) = world.engine.run.as_ref().filter(|run| run.has_faults()) else {
        return std::future::pending().await;
    };
    let poll = async || -> Step {
        run.poll().await?;
        match world.state.get::<Ports>().all.get(MASTER) {
            Some(port) => point(run, &port.way).await,
            None => Ok(()),
        }
    };
    loop {
        watched(drop, pause(EVERY)).await;
        if let Err(failure) = poll().await {
            world.evidence().timeline("port", json!({ "error": failure.to_string() }));
        }
    }
}

/// Why connections may have failed although the deployment was right.
pub(super) fn broken_port(world: &World) -> Option<String> {
    let has_ended =
        world.state.get::<Ports>().all.values().any(|port| port.way.borrow().client.has_ended());
    has_ended.then(|| "the client pod that relays the connections has ended".to_owned())
}

pub(super) fn close_ports(world: &mut World) {
    *world.state.get_mut::<Ports>() = Ports::default();
}

async fn point(run: &Run, way: &watch::Sender<Way>) -> Step {
    let pod = run.deployment.endpoint(&run.master())?;
    let master = pod.host.parse().ok().map(|ip| SocketAddr::new(ip, pod.port));
    let endpoint = match through_sentinels(run, &pod) {
        Some(endpoint) => endpoint,
        None if run.expected_pods(false) == 1 => run.service().await?.unwrap_or(pod),
        None => pod,
    };
    way.send_modify(|way| {
        way.endpoint = endpoint;
        if let Some(former) =
            std::mem::replace(&mut way.master, master).filter(|former| Some(*former) != master)
            && way.deposed.send(former).is_err()
        {
            tracing::debug!("the former master has no connection");
        }
    });
    Ok(())
}

/// The client pod then asks for the master at each connection, also while a step runs.
fn through_sentinels(run: &Run, login: &Endpoint) -> Option<Endpoint> {
    let (before, now) = (run.observation.borrow().before.view.clone(), run.view());
    let first = before.master(None).filter(|_| run.shard_masters().len() == 1)?;
    let (_, monitor) = before.monitors().find(|(_, monitor)| monitor.names(first))?;
    let free = now.sentinels().filter(|(member, _)| !run.is_held(member));
    let sentinels: Vec<Endpoint> =
        free.filter_map(|(member, _)| run.deployment.endpoint(member).ok()).collect();
    let addresses =
        sentinels.iter().map(|sentinel| (sentinel.host.clone(), sentinel.port)).collect();
    Some(login.via_sentinels(&monitor.name, sentinels.first()?, addresses))
}

async fn accept(
    listener: TcpListener,
    ways: watch::Receiver<Way>,
    reached: Arc<AtomicBool>,
    evidence: Evidence,
) {
    let mut connections = JoinSet::new();
    loop {
        let socket = match listener.accept().await {
            Ok((socket, _)) => socket,
            Err(error) => {
                evidence.timeline("port", json!({ "error": error.to_string() }));
                pause(EVERY).await;
                continue;
            }
        };
        reached.store(true, Ordering::Relaxed);
        while connections.try_join_next().is_some() {}
        let (Way { client, endpoint, deposed, .. }, evidence) =
            (ways.borrow().clone(), evidence.clone());
        connections.spawn(async move {
            if let Err(error) = socket.set_nodelay(true) {
                tracing::debug!(%error, "replies may be delayed");
            }
            if let Err(error) = client.relay(socket, &endpoint, deposed.subscribe()).await {
                evidence.timeline("port", json!({ "error": error.to_string() }));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn the_url_holds_any_login(username in proptest::option::of("[a-z@:/]{1,4}"), password in "[ -~é]{1,12}") {
            let login = Endpoint { username, password: Some(password.into()), ..Endpoint::new("127.0.0.1", 7) };
            let url = Master { address: (Ipv4Addr::LOCALHOST, 7).into(), login: login.clone() }.url();
            let username = login.username.clone().or_else(|| Some("default".into()));
            assert_eq!(url.parse::<Endpoint>().unwrap(), Endpoint { username, ..login });
        }
    }
}
