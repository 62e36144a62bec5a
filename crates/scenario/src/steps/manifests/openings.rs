//! Finds the ports of a pod that are open to the outside of the cluster, and decides for each
//! whether it leads to Redis. The step in `exposure.rs` reports the result.
//!
//! The work has two stages. The first finds each [`Opening`], such as a port of a LoadBalancer
//! Service, and prepares a failure for it. The second finds the [`PortOwner`], the process behind
//! that port, which decides whether the failure is reported.
//!
//! If the manifests leave a doubt, `Failure::unless` turns the violation into a skipped check.

use super::endpoints::{self, SelectedPort};
use crate::steps::{
    Failure,
    stage::services::{container_ports_behind, services},
};
use redis_conformance_manifest::{
    Container, ManifestSet, Object, ObjectIndex, ObjectKey, Place, Roles, Workload,
    compose::ComposeService,
    json,
    roles::{ListenerKind, RedisListener, Server, has_words, is_tunnel},
};
use redis_conformance_rules::{Exposure, loopback_bind, push_new};
use serde_json::{Map, Value};

/// The ways from outside the cluster to some Redis and Sentinel servers.
#[derive(Default)]
pub(super) struct Openings {
    /// One failure for each way that leads to a server, or may lead to one.
    pub(super) failures: Vec<Failure>,
    /// The tunnels, and the sidecars with an open port, that are not known to lead to a server.
    pub(super) unexplained_containers: Vec<String>,
}

impl Openings {
    /// Finds the ways to the servers of these workloads, also through proxies, consoles and
    /// tunnels.
    pub(super) fn find(set: &ManifestSet, roles: &Roles, workloads: &[ObjectKey]) -> Self {
        let servers: Vec<&Server> =
            roles.servers().filter(|server| workloads.contains(&server.id.workload)).collect();
        // A listener is a container that accepts connections for a server: the server itself, or a
        // gateway to it, which is a proxy, a web console or a tunnel.
        let all_listeners = RedisListener::with_gateways(&ObjectIndex::new(set), &servers);

        let mut openings = Self::default();
        for workload in set.workloads() {
            let key = workload.object.key();
            let (tunnels, listeners): (Vec<&RedisListener>, Vec<&RedisListener>) = all_listeners
                .iter()
                .filter(|listener| listener.id.workload == key)
                .partition(|listener| listener.kind == ListenerKind::Tunnel);
            openings.add_tunnels(&workload, &tunnels);
            if listeners.is_empty() {
                continue;
            }

            let servers_in_pod =
                servers.iter().copied().filter(|server| server.id.workload == key).collect();
            let pod = ListeningPod { workload, roles, servers: servers_in_pod, listeners };
            for opening in host_openings(&pod).into_iter().chain(service_openings(set, &pod)) {
                openings.add(pod.owner_of(opening.port), opening.failure);
            }
        }
        openings
    }

    /// Records each container of the workload that runs a tunnel. `routed_tunnels` are those whose
    /// configuration names a route to the servers. Any other tunnel counts as unexplained, because
    /// its routes may be configured outside the manifests.
    fn add_tunnels(&mut self, workload: &Workload<'_>, routed_tunnels: &[&RedisListener]) {
        for container in workload.containers().filter(is_tunnel) {
            let name = container.name();
            let Some(tunnel) =
                routed_tunnels.iter().find(|tunnel| tunnel.id.pointer == container.pointer)
            else {
                push_new(&mut self.unexplained_containers, format!("container {name}"));
                continue;
            };

            let message = format!(
                "{} opens a tunnel from the outside to Redis",
                workload.object.report_name()
            );
            let failure = Failure::violated_at(tunnel.id.place.clone(), message)
                .fixed_by("Remove the route to Redis from the tunnel.");
            let owner = if tunnel.is_certain {
                PortOwner::Redis
            } else {
                PortOwner::PossibleProxy(name.to_owned())
            };
            self.add(owner, failure);
        }
    }

    /// Records an opening as a violation, a doubt or a sidecar, depending on the process behind its
    /// port.
    fn add(&mut self, owner: PortOwner, failure: Failure) {
        match owner {
            PortOwner::Redis => self.failures.push(failure),
            PortOwner::PossibleProxy(name) => {
                let doubt = format!(
                    "the manifests do not show whether container {name} forwards this port to \
                     Redis"
                );
                self.failures.push(failure.unless(Some(doubt)));
            }
            PortOwner::Sidecar(name) => {
                push_new(&mut self.unexplained_containers, format!("container {name}"));
            }
            PortOwner::Unrelated => {}
        }
    }
}

/// A way from outside into a pod.
struct Opening {
    /// The port of the pod. `None` if the opening may lead to any port.
    port: Option<u16>,
    /// The failure to report if Redis is behind the port.
    failure: Failure,
}

/// The process that accepts the connections at a port.
enum PortOwner {
    /// A server, or a proxy that certainly leads to one.
    Redis,
    /// The container of this name, which may forward the connections to a server.
    PossibleProxy(String),
    /// The container of this name, which does not look like a proxy.
    Sidecar(String),
    /// An exporter, or nothing that leads to a server.
    Unrelated,
}

/// A pod with a server, or with a proxy or web console for one.
struct ListeningPod<'a> {
    workload: Workload<'a>,
    roles: &'a Roles,
    /// Its Redis and Sentinel containers. Empty if it only runs a proxy or a web console.
    servers: Vec<&'a Server>,
    /// Its containers that accept connections for a server: those servers, proxies and consoles.
    listeners: Vec<&'a RedisListener>,
}

impl ListeningPod<'_> {
    /// Returns the word by which messages call the pod if it has no server.
    fn noun(&self) -> &'static str {
        if self.listeners.iter().all(|listener| listener.kind == ListenerKind::Console) {
            "web console"
        } else {
            "proxy"
        }
    }

    /// Decides which process accepts the connections at a port. `None` stands for any port.
    fn owner_of(&self, port: Option<u16>) -> PortOwner {
        // Of the listeners that may have the port, prefer one that certainly leads to Redis.
        let listener = self
            .listeners
            .iter()
            .filter(|listener| !self.is_on_loopback(listener))
            .filter(|listener| port.is_none_or(|port| listener.may_listen_on(port)))
            .max_by_key(|listener| listener.is_certain);
        if listener.is_some_and(|listener| listener.is_certain) {
            return PortOwner::Redis;
        }

        if port.is_some_and(|port| self.has_exporter_at(port)) {
            return PortOwner::Unrelated;
        }
        if let Some(listener) = listener {
            return PortOwner::PossibleProxy(listener.id.name.clone());
        }
        if self.servers.is_empty() {
            return PortOwner::Unrelated;
        }
        self.owner_of_unknown_port(port)
    }

    /// Decides between the servers and their sidecars for a port that no listener is known to have.
    fn owner_of_unknown_port(&self, port: Option<u16>) -> PortOwner {
        let sidecars: Vec<_> = self
            .workload
            .containers()
            .filter(|container| !container.init && !self.is_server(container))
            .collect();
        let sidecar_with_port = match port {
            Some(port) => sidecars.iter().find(|sidecar| sidecar.ports().contains(&port)),
            None => None,
        };

        let are_servers_on_loopback =
            self.servers.iter().all(|server| loopback_bind(server).is_some());
        if !are_servers_on_loopback {
            return match sidecar_with_port {
                Some(sidecar) => PortOwner::PossibleProxy(sidecar.name().to_owned()),
                // A server may have ports that the manifests do not show, such as the bus port of a
                // Redis Cluster.
                None => PortOwner::Redis,
            };
        }

        // The servers have `bind 127.0.0.1`, so only a sidecar can accept a connection from
        // outside. If no sidecar declares the port, the first one is taken to have it.
        let Some(sidecar) = sidecar_with_port.or(sidecars.first()) else {
            return PortOwner::Unrelated;
        };
        let name = sidecar.name().to_owned();
        if looks_like_proxy(sidecar) {
            PortOwner::PossibleProxy(name)
        } else {
            PortOwner::Sidecar(name)
        }
    }

    /// Whether the listener is a server that binds only to loopback.
    fn is_on_loopback(&self, listener: &RedisListener) -> bool {
        self.servers
            .iter()
            .any(|server| server.id == listener.id && loopback_bind(server).is_some())
    }

    fn is_server(&self, container: &Container<'_>) -> bool {
        self.servers.iter().any(|server| server.id.pointer == container.pointer)
    }

    fn has_exporter_at(&self, port: u16) -> bool {
        let key = self.workload.object.key();
        let exporters = &self.roles.exporters;
        exporters.iter().any(|exporter| exporter.id.workload == key && exporter.port == port)
    }

    /// Returns the ports at which the pod is known to accept connections for Redis.
    fn ports(&self) -> Vec<u16> {
        self.listeners.iter().flat_map(|listener| listener.ports.clone()).collect()
    }

    /// Whether the Service may select this pod later, once the running pod gets another label such
    /// as `role: master`.
    ///
    /// That is assumed if no label of the pod contradicts the selector, the Service leads to a port
    /// of Redis, and it selects no workload as the manifests stand.
    fn may_be_labelled_for(&self, set: &ManifestSet, service: &Object) -> bool {
        let selector = json::map(&service.json, "/spec/selector");
        if selector.is_empty() || service.namespace() != self.workload.object.namespace() {
            return false;
        }

        let labels_fit =
            self.workload.pod_labels().iter().any(|labels| has_no_conflict(selector, labels));
        let ports = self.ports();
        let leads_to_listener = json::list(&service.json, "/spec/ports")
            .iter()
            .filter_map(|entry| target_port(service, entry, &self.workload))
            .any(|port| ports.contains(&port));
        labels_fit && leads_to_listener && !selects_any_workload(set, service)
    }
}

/// Guesses whether the container is a proxy, from its name and the name of its image.
fn looks_like_proxy(container: &Container<'_>) -> bool {
    let names = format!("{} {}", container.name(), container.image().base());
    ["proxy", "redis", "tls", "tunnel", "webdis"].iter().any(|word| names.contains(word))
}

/// Whether each label of the selector is either absent from `labels` or has the same value there.
fn has_no_conflict(selector: &Map<String, Value>, labels: &Map<String, Value>) -> bool {
    selector.iter().all(|(key, wanted)| labels.get(key).is_none_or(|value| value == wanted))
}

fn selects_any_workload(set: &ManifestSet, service: &Object) -> bool {
    let key = service.key();
    set.workloads().any(|workload| services(set, &workload).any(|other| other.key() == key))
}

/// Returns the openings on the host: published ports, `hostPort` and the host network.
fn host_openings(pod: &ListeningPod<'_>) -> Vec<Opening> {
    let workload = &pod.workload;
    let object = workload.object;
    let mut openings = compose_openings(object);

    let pointer = format!("{}/hostNetwork", workload.pod_spec());
    if object.at(&pointer) == Some(&Value::Bool(true)) {
        let exposure = Exposure { object, pointer, description: "uses the host's network".into() };
        openings.push(Opening { port: None, failure: exposure_failure(pod, &exposure) });
    }

    for (pointer, entry) in workload.containers().flat_map(|container| container.items("ports")) {
        if entry["hostPort"].as_u64().is_some_and(|port| port > 0) {
            let exposure = Exposure {
                object,
                pointer: format!("{pointer}/hostPort"),
                description: "has a port of the host".into(),
            };
            let port = entry["containerPort"].as_u64().and_then(|port| port.try_into().ok());
            openings.push(Opening { port, failure: exposure_failure(pod, &exposure) });
        }
    }
    openings
}

/// Returns the published ports and the host network of a Compose service.
fn compose_openings(object: &Object) -> Vec<Opening> {
    let mut openings = Vec::new();
    let Some(ComposeService { network, .. }) = object.compose() else { return openings };
    for (&port, place) in &network.published_listeners {
        openings.push(published_port(object, Some(port), place.clone()));
    }
    if let Some(place) = network.published_redis_port.clone() {
        openings.push(published_port(object, None, place));
    }

    if let Some(place) = network.on_host.clone() {
        let message = format!("{} uses the network of its host", object.report_name());
        openings.push(Opening { port: None, failure: Failure::violated_at(place, message) });
    }
    openings
}

fn published_port(object: &Object, port: Option<u16>, place: Place) -> Opening {
    let message = format!("{} publishes its port to other machines", object.report_name());
    let failure = Failure::violated_at(place, message)
        .fixed_by("Publish the port on `127.0.0.1` only, or remove it.");
    Opening { port, failure }
}

/// Returns the openings of each Service that leads to the pod, or may lead to it.
fn service_openings(set: &ManifestSet, pod: &ListeningPod<'_>) -> Vec<Opening> {
    // Services that select the pod.
    let mut openings = Vec::new();
    for service in services(set, &pod.workload) {
        openings.extend(openings_through(set, service, pod));
    }

    // Services that may select it later.
    for service in set.of_kind("Service").filter(|service| pod.may_be_labelled_for(set, service)) {
        let doubt = format!(
            "{} selects by labels that a pod of {} may get while it runs",
            service.key(),
            pod.workload.object.key()
        );
        for Opening { port, failure } in openings_through(set, service, pod) {
            openings.push(Opening { port, failure: failure.unless(Some(doubt.clone())) });
        }
    }

    // Services without a selector.
    let ports = pod.ports();
    for service in set.of_kind("Service") {
        let Some(SelectedPort { port, doubt }) =
            endpoints::selected_port(set, service, &pod.workload, &ports)
        else {
            continue;
        };
        // With a doubt, only the port number suggests that the Service leads to this pod. That is
        // enough for a port such as 6379. But a proxy or console has a common port such as 80, so
        // unrelated Services would be reported.
        if doubt.is_some() && pod.servers.is_empty() {
            continue;
        }
        // The endpoints have already decided the port, so one opening is enough, for its failure.
        if let Some(first) = openings_through(set, service, pod).into_iter().next() {
            openings.push(Opening { port: Some(port), failure: first.failure.unless(doubt) });
        }
    }
    openings
}

/// Returns an opening for each port of the Service that can be reached from outside.
fn openings_through(set: &ManifestSet, service: &Object, pod: &ListeningPod<'_>) -> Vec<Opening> {
    let mut openings = Vec::new();
    for mut exposure in exposures_of(set, service) {
        if pod.servers.is_empty() {
            exposure.description +=
                &format!(", in front of the {} {}", pod.noun(), pod.workload.object.key());
        }

        let entries = opened_ports(service, exposure.object);
        if entries.is_empty() {
            // The Service lists no ports, so the opening may lead to any.
            openings.push(Opening { port: None, failure: exposure_failure(pod, &exposure) });
        }
        for entry in entries {
            openings.push(Opening {
                port: target_port(service, entry, &pod.workload),
                failure: exposure_failure(pod, &exposure),
            });
        }
    }
    openings
}

/// Returns each object that makes the Service reachable from outside.
///
/// That is the Service itself if it is, for example, a LoadBalancer. Otherwise it is each route to
/// it, such as an Ingress. A route to an `ExternalName` Service that is an alias for this one
/// counts in both cases.
fn exposures_of<'set>(set: &'set ManifestSet, service: &'set Object) -> Vec<Exposure<'set>> {
    let mut exposures = match Exposure::for_service(set, service) {
        Some(exposure) if exposure.object.kind() == "Service" => vec![exposure],
        _ => Exposure::routes_to(set, service).collect(),
    };

    // The leading dots make `redis.shop.svc` match whole labels only, and not `my-redis.shop.svc`.
    let full_name = format!(".{}.{}.svc", service.name(), service.namespace());
    for alias in set.of_kind("Service") {
        let external_name = json::text(&alias.json, "/spec/externalName");
        if format!(".{external_name}").contains(&full_name) {
            exposures.extend(Exposure::routes_to(set, alias));
        }
    }
    exposures
}

/// Returns the entries in `ports` of the Service that `route` mentions by number or name, or all
/// entries if it mentions none. `route` is the object that exposes the Service, such as an Ingress.
fn opened_ports<'s>(service: &'s Object, route: &Object) -> Vec<&'s Value> {
    let entries = json::list(&service.json, "/spec/ports");
    // Each kind of route names ports in its own way, so its whole JSON text is searched.
    let text = format!("{} {}", route.json["spec"], route.json["data"]);
    let is_named = |entry: &&Value| {
        has_words(&text, &entry["port"].to_string()) || has_words(&text, json::text(entry, "/name"))
    };
    let named: Vec<&Value> = entries.iter().filter(is_named).collect();
    if named.is_empty() { entries.iter().collect() } else { named }
}

/// Returns the port of the pod to which an entry in `ports` of the Service leads.
fn target_port(service: &Object, entry: &Value, workload: &Workload<'_>) -> Option<u16> {
    let service_port = entry["port"].as_u64()?;
    let pod_port = container_ports_behind(&[service], workload, service_port).pop()?;
    pod_port.try_into().ok()
}

/// Builds the failure for an exposure of the pod, with its fix.
fn exposure_failure(pod: &ListeningPod<'_>, exposure: &Exposure<'_>) -> Failure {
    let Exposure { object, pointer, description: how_exposed } = exposure;
    let key = object.key();
    let message = format!("{key} {how_exposed}");
    // `titled` ignores a title that is too long, so the short one is set first as a fallback.
    let failure = Failure::violated_at(object.place_of(pointer), &message)
        .titled(&format!("{key} exposes Redis"))
        .titled(&message);

    // A proxy may also serve other applications, so the fix must not close all of its ports.
    if pod.servers.is_empty() {
        return failure.fixed_by(format!(
            "Offer the {}'s port for Redis only inside the cluster, through a Service of its own.",
            pod.noun()
        ));
    }

    // The pointer is empty if a whole object, such as an Ingress, exposes the pod.
    let exposing_field = pointer.rsplit('/').next().unwrap_or_default();
    let fix = match exposing_field {
        "type" => format!("Give {key} `type: ClusterIP`."),
        "" => format!("Remove the route to Redis from {key}."),
        field => format!("Remove `{field}` from {key}."),
    };
    failure.fixed_by(fix)
}
