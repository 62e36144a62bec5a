//! Finds the ports of a pod that are open to the outside, and decides for each whether it leads to
//! Redis.

use super::endpoints::{self, Selection};
use crate::{
    manifest::{
        Container, Index, ManifestSet, Object, ObjectKey, Roles, Workload, json,
        roles::{Listener, ListenerKind, Server, has_words, is_tunnel},
    },
    rules::{Exposure, loopback_bind, push_new},
    scenario::steps::{
        Failure,
        stage::services::{services, targets},
    },
};
use serde_json::Value;

/// The ways from outside to some servers.
#[derive(Default)]
pub(super) struct Openings {
    pub(super) failures: Vec<Failure>,
    /// The tunnels, and the containers beside a server with an open port, that are not known to
    /// lead to it.
    pub(super) sidecars: Vec<String>,
}

impl Openings {
    pub(super) fn of(set: &ManifestSet, roles: &Roles, workloads: &[ObjectKey]) -> Self {
        let servers: Vec<&Server> =
            roles.servers().filter(|server| workloads.contains(&server.id.workload)).collect();
        let listeners = Listener::with_gateways(&Index::of(set), &servers);

        let mut found = Self::default();
        for workload in set.workloads() {
            let key = workload.object.key();
            let own = listeners.iter().filter(|listener| listener.id.workload == key);
            let (tunnels, listeners): (Vec<&Listener>, Vec<&Listener>) =
                own.partition(|listener| listener.kind == ListenerKind::Tunnel);
            found.add_tunnels(&workload, &tunnels);
            if listeners.is_empty() {
                continue;
            }

            let servers =
                servers.iter().copied().filter(|server| server.id.workload == key).collect();
            let pod = Pod { workload, roles, servers, listeners };
            for opening in of_host(&pod).into_iter().chain(of_services(set, &pod)) {
                found.add(pod.behind(opening.port), opening.failure);
            }
        }
        found
    }

    /// `known` are the tunnels of this workload that name a way to the servers. The routes of any
    /// other may be kept outside.
    fn add_tunnels(&mut self, workload: &Workload<'_>, known: &[&Listener]) {
        for container in workload.containers().filter(is_tunnel) {
            let name = container.name();
            let Some(tunnel) = known.iter().find(|tunnel| tunnel.id.pointer == container.pointer)
            else {
                push_new(&mut self.sidecars, format!("container {name}"));
                continue;
            };
            let seen =
                format!("{} opens a tunnel from the outside to Redis", workload.object.subject());
            let failure = Failure::violated_at(tunnel.id.place.clone(), seen)
                .fixed_by("Remove the route to Redis from the tunnel.");
            self.add(
                if tunnel.is_certain {
                    Behind::Redis
                } else {
                    Behind::PossibleProxy(name.to_owned())
                },
                failure,
            );
        }
    }

    fn add(&mut self, behind: Behind, failure: Failure) {
        match behind {
            Behind::Redis => self.failures.push(failure),
            Behind::PossibleProxy(name) => {
                let doubt = format!(
                    "the manifests do not show whether container {name} forwards this port to \
                     Redis"
                );
                self.failures.push(failure.unless(Some(doubt)));
            }
            Behind::Sidecar(name) => push_new(&mut self.sidecars, format!("container {name}")),
            Behind::Nothing => {}
        }
    }
}

/// A way from outside into a pod.
struct Opening {
    /// `None` if it may lead to any port.
    port: Option<u16>,
    /// What to report if Redis is behind it.
    failure: Failure,
}

/// What accepts the connections at a port.
enum Behind {
    Redis,
    PossibleProxy(String),
    Sidecar(String),
    Nothing,
}

/// A pod with a server, or with a proxy for one.
struct Pod<'a> {
    workload: Workload<'a>,
    roles: &'a Roles,
    servers: Vec<&'a Server>,
    listeners: Vec<&'a Listener>,
}

impl Pod<'_> {
    /// What it is if it has no server.
    fn noun(&self) -> &'static str {
        if self.listeners.iter().all(|listener| listener.kind == ListenerKind::Console) {
            "web console"
        } else {
            "proxy"
        }
    }

    fn behind(&self, port: Option<u16>) -> Behind {
        let is_on_loopback = |listener: &Listener| {
            self.servers.iter().any(|one| one.id == listener.id && loopback_bind(one).is_some())
        };
        let reachable = self.listeners.iter().filter(|listener| !is_on_loopback(listener));
        let matching = reachable.filter(|listener| port.is_none_or(|port| listener.may_have(port)));
        let listener = matching.max_by_key(|listener| listener.is_certain);
        if listener.is_some_and(|listener| listener.is_certain) {
            return Behind::Redis;
        }

        let key = self.workload.object.key();
        if self
            .roles
            .exporters
            .iter()
            .any(|exporter| exporter.id.workload == key && Some(exporter.port) == port)
        {
            return Behind::Nothing;
        }
        if let Some(listener) = listener {
            return Behind::PossibleProxy(listener.id.name.clone());
        }
        if self.servers.is_empty() {
            return Behind::Nothing;
        }

        let is_server = |container: &Container<'_>| {
            self.servers.iter().any(|server| server.id.pointer == container.pointer)
        };
        let sidecars: Vec<_> = self
            .workload
            .containers()
            .filter(|container| !container.init && !is_server(container))
            .collect();
        let owner = sidecars
            .iter()
            .find(|container| port.is_some_and(|port| container.ports().contains(&port)));
        let is_private = self.servers.iter().all(|server| loopback_bind(server).is_some());
        // A server has more ports than the manifests may show, such as the bus of a Cluster.
        if owner.is_none() && !is_private {
            return Behind::Redis;
        }

        let Some(sidecar) = owner.or(sidecars.first()) else { return Behind::Nothing };
        let name = sidecar.name().to_owned();
        let names = format!("{name} {}", sidecar.image().base());
        let is_like_a_proxy =
            ["proxy", "redis", "tls", "tunnel", "webdis"].iter().any(|word| names.contains(word));
        if is_private && !is_like_a_proxy {
            Behind::Sidecar(name)
        } else {
            Behind::PossibleProxy(name)
        }
    }

    /// Whether a Service for a port of Redis selects no workload, and would select this one with
    /// more labels, such as `role: master`.
    fn may_be_labelled_for(&self, set: &ManifestSet, service: &Object) -> bool {
        let wanted = json::map(&service.json, "/spec/selector");
        if wanted.is_empty() || service.namespace() != self.workload.object.namespace() {
            return false;
        }

        let pods = self.workload.pod_labels();
        let fits = pods.iter().any(|labels| {
            wanted.iter().all(|(key, value)| labels.get(key).is_none_or(|own| own == value))
        });
        let mut ports = json::list(&service.json, "/spec/ports")
            .iter()
            .filter_map(|entry| target(service, entry, &self.workload));
        let has_port =
            ports.any(|port| self.listeners.iter().any(|listener| listener.ports.contains(&port)));
        fits && has_port
            && !set
                .workloads()
                .any(|workload| services(set, &workload).any(|other| other.key() == service.key()))
    }
}

/// Published ports, ports of the host, and the network of the host.
fn of_host(pod: &Pod<'_>) -> Vec<Opening> {
    let workload = &pod.workload;
    let object = workload.object;
    let mut all = Vec::new();
    let of_listeners = object.open_listeners().map(|(port, place)| (Some(port), place.clone()));
    for (port, place) in of_listeners.chain(object.open_port().map(|place| (None, place))) {
        let failure = Failure::violated_at(
            place,
            format!("{} publishes its port to other machines", object.subject()),
        );
        all.push(Opening {
            port,
            failure: failure.fixed_by("Publish the port on `127.0.0.1` only, or remove it."),
        });
    }
    if let Some(place) = object.host_network() {
        let failure = Failure::violated_at(
            place,
            format!("{} uses the network of its host", object.subject()),
        );
        all.push(Opening { port: None, failure });
    }

    let pointer = format!("{}/hostNetwork", workload.pod_spec());
    if object.at(&pointer) == Some(&Value::Bool(true)) {
        all.push(Opening {
            port: None,
            failure: violation(
                pod,
                &Exposure { object, pointer, how: "uses the host's network".into() },
            ),
        });
    }
    for (pointer, entry) in workload.containers().flat_map(|container| container.items("ports")) {
        if entry["hostPort"].as_u64() > Some(0) {
            let exposure = Exposure {
                object,
                pointer: format!("{pointer}/hostPort"),
                how: "has a port of the host".into(),
            };
            let port = entry["containerPort"].as_u64().and_then(|port| port.try_into().ok());
            all.push(Opening { port, failure: violation(pod, &exposure) });
        }
    }
    all
}

fn of_services(set: &ManifestSet, pod: &Pod<'_>) -> Vec<Opening> {
    let mut all = Vec::new();
    for service in services(set, &pod.workload) {
        all.extend(of_service(set, service, pod));
    }
    for service in set.of_kind("Service").filter(|service| pod.may_be_labelled_for(set, service)) {
        let doubt = format!(
            "{} selects by labels that a pod of {} may get while it runs",
            service.key(),
            pod.workload.object.key()
        );
        for Opening { port, failure } in of_service(set, service, pod) {
            all.push(Opening { port, failure: failure.unless(Some(doubt.clone())) });
        }
    }

    let ports: Vec<u16> =
        pod.listeners.iter().flat_map(|listener| listener.ports.clone()).collect();
    for service in set.of_kind("Service") {
        let Some(Selection { port, doubt }) =
            endpoints::selection(set, service, &pod.workload, &ports)
        else {
            continue;
        };
        // A proxy or console has a port such as 80, which says nothing about an unknown address.
        if doubt.is_none() || !pod.servers.is_empty() {
            let failures = of_service(set, service, pod)
                .into_iter()
                .map(|opening| opening.failure.unless(doubt.clone()));
            all.extend(failures.take(1).map(|failure| Opening { port: Some(port), failure }));
        }
    }
    all
}

fn of_service(set: &ManifestSet, service: &Object, pod: &Pod<'_>) -> Vec<Opening> {
    let mut exposures = match Exposure::of_service(set, service) {
        Some(own) if own.object.kind() == "Service" => vec![own],
        _ => Exposure::routes_to(set, service).collect(),
    };
    let full_name = format!(".{}.{}.svc", service.name(), service.namespace());
    for alias in set.of_kind("Service").filter(|alias| {
        format!(".{}", json::text(&alias.json, "/spec/externalName")).contains(&full_name)
    }) {
        exposures.extend(Exposure::routes_to(set, alias));
    }

    let mut all = Vec::new();
    for mut exposure in exposures {
        if pod.servers.is_empty() {
            exposure.how +=
                &format!(", in front of the {} {}", pod.noun(), pod.workload.object.key());
        }
        let entries = opened_ports(service, exposure.object);
        if entries.is_empty() {
            all.push(Opening { port: None, failure: violation(pod, &exposure) });
        }
        for entry in entries {
            all.push(Opening {
                port: target(service, entry, &pod.workload),
                failure: violation(pod, &exposure),
            });
        }
    }
    all
}

/// The ports of the Service that a route names, or else all.
fn opened_ports<'s>(service: &'s Object, by: &Object) -> Vec<&'s Value> {
    let all = json::list(&service.json, "/spec/ports");
    let text = format!("{} {}", by.json["spec"], by.json["data"]);
    let is_named = |entry: &&Value| {
        has_words(&text, &entry["port"].to_string()) || has_words(&text, json::text(entry, "/name"))
    };
    let named: Vec<&Value> = all.iter().filter(is_named).collect();
    if named.is_empty() { all.iter().collect() } else { named }
}

fn target(service: &Object, entry: &Value, workload: &Workload<'_>) -> Option<u16> {
    targets(&[service], workload, entry["port"].as_u64()?).pop()?.try_into().ok()
}

fn violation(pod: &Pod<'_>, Exposure { object, pointer, how }: &Exposure<'_>) -> Failure {
    let failure = Failure::violated_at(object.place_of(pointer), format!("{} {how}", object.key()))
        .titled(&format!("{} exposes Redis", object.key()))
        .titled(&format!("{} {how}", object.key()));
    // A proxy may serve more than Redis.
    if pod.servers.is_empty() {
        return failure.fixed_by(format!(
            "Offer the {}'s port for Redis only inside the cluster, through a Service of its own.",
            pod.noun()
        ));
    }

    let change = match pointer.rsplit('/').next().unwrap_or_default() {
        "type" => format!("Give {} `type: ClusterIP`.", object.key()),
        "" => format!("Remove the route to Redis from {}.", object.key()),
        field => format!("Remove `{field}` from {}.", object.key()),
    };
    failure.fixed_by(change)
}
