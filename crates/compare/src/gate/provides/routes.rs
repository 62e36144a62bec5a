//! Finds the routes to a Redis that the change closes, or that lead to other data after it.
//!
//! This is one of the checks of `gate` that read only the files. Each result is a
//! [`PredictedLoss`].
//!
//! A route is a port of a Service, or a port that Compose publishes. The clients of a route need
//! not be in the repository. [`super::clients`] checks the clients that are, and
//! [`super::policies`] checks the network policies.

use super::view::{DeploymentPair, DeploymentView};
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{
    Object, Place,
    applications::{AppConnection, RedisUsage, Use},
    json,
    roles::{HostCall, Redis, ServicePort},
    selector,
};
use redis_conformance_survival::run::peers;
use redis_conformance_verdicts::{
    finding::Severity,
    rule_ids::{CLIENT_LEAVES_DATA, ROUTE_CLOSED},
};

/// The sentence that a finding ends with if the files cannot show that clients use the new address.
const NO_CLIENT: &str =
    "No client of this Redis is in these files, so nothing shows that they follow.";

/// Returns the ports of Services that lead to a Redis, its replicas, its Sentinels or its proxies.
pub(super) fn routes_to(view: &DeploymentView<'_>, redis: &Redis) -> Vec<ServicePort> {
    // The Redis itself, and each Redis and Sentinel that may belong to it.
    let servers: Vec<_> =
        peers(&view.roles, redis).into_iter().map(|(server, _is_sentinel)| server).collect();

    let mut routes = Vec::new();
    for server in &servers {
        routes.extend(server.services.iter().cloned());
    }
    for server in &servers {
        routes.extend(server.pod_services(&view.index).into_iter().map(|(_pod, route)| route));
    }
    for proxy in &view.proxies {
        if servers.iter().any(|server| proxy.backends.contains(&server.id.workload)) {
            routes.extend(proxy.services.iter().cloned());
        }
    }
    routes
}

fn has_route(routes: &[ServicePort], route: &ServicePort) -> bool {
    routes.iter().any(|other| other.key == route.key && other.port == route.port)
}

/// One Redis in both versions.
pub(super) struct ComparedRedis<'p> {
    pub(super) pair: &'p DeploymentPair<'p>,
    pub(super) old: &'p Redis,
    pub(super) new: &'p Redis,
    /// How the Redis is used in the base.
    pub(super) usage: RedisUsage,
}

impl ComparedRedis<'_> {
    /// Returns a loss about a closed route to this Redis. Without a `place`, it points at the
    /// Redis.
    pub(super) fn loss(
        &self,
        severity: Severity,
        place: Option<Place>,
        text: String,
        fix: &str,
    ) -> PredictedLoss {
        let id = &self.new.server.id;
        let place = place.unwrap_or_else(|| id.place.clone());
        PredictedLoss::new(ROUTE_CLOSED, severity, &id.workload, place, text, fix)
    }

    /// Returns the connections that reach this Redis in the base. A connection has a `dial`, which
    /// describes its destination, only if a test can try it.
    pub(super) fn old_connections(&self) -> impl Iterator<Item = &AppConnection> {
        self.usage.connections.iter().filter(|connection| connection.dial.is_some())
    }

    /// Whether no connection in the files reaches this Redis in either version.
    fn has_no_client(&self) -> bool {
        if self.old_connections().next().is_some() {
            return false;
        }
        let new_usage = self.pair.new.usage(self.new);
        new_usage.connections.iter().all(|connection| connection.dial.is_none())
    }

    /// Returns a loss if the Redis of a Compose project listens on another port after the change,
    /// and has no known client. Compose clients connect straight to the port on which Redis
    /// listens.
    pub(super) fn changed_port(&self) -> Option<PredictedLoss> {
        let old_port = known_port(self.old)?;
        let new_port = known_port(self.new)?;
        if old_port == new_port || !self.has_no_client() {
            return None;
        }

        let text = format!("Redis listens on port {new_port} in place of {old_port}. {NO_CLIENT}");
        let fix = "Give all clients the new port, and then accept this finding.";
        Some(self.loss(Severity::Untested, None, text, fix))
    }

    /// Returns a loss for each route of the base that no longer leads to this Redis.
    /// `routes_to_any_redis` are the routes of every Redis after the change.
    pub(super) fn lost_routes(&self, routes_to_any_redis: &[ServicePort]) -> Vec<PredictedLoss> {
        let old_routes = routes_to(&self.pair.old, self.old);
        let new_routes = routes_to(&self.pair.new, self.new);
        let keeps_a_route = old_routes.iter().any(|route| has_route(&new_routes, route));

        let mut losses = Vec::new();
        for route in &old_routes {
            if has_route(&new_routes, route) || self.pair.is_moved(&route.key) {
                continue;
            }

            if has_route(routes_to_any_redis, route) {
                losses.extend(self.redirected_route(route));
            } else if let Some(loss) = self.misconfigured_route(route) {
                losses.push(loss);
            } else {
                losses.push(self.removed_route(route, keeps_a_route));
            }
        }
        losses
    }

    /// Returns a loss if data stays behind now that the route leads to another Redis.
    fn redirected_route(&self, route: &ServicePort) -> Option<PredictedLoss> {
        let place = self.pair.new.index.get(&route.key)?.place_of("/spec/selector");
        self.data_left_behind(&format!("{} leads to another Redis", route.key), place)
    }

    /// Returns a loss if the Service of a closed route still exists and looks misconfigured: it
    /// selects no pod, or it still has the port, which no longer leads to Redis. Returns `None` if
    /// the Service or its port is simply removed.
    fn misconfigured_route(&self, route: &ServicePort) -> Option<PredictedLoss> {
        let ServicePort { key, port, .. } = route;
        let service = self.pair.new.index.get(key)?;
        if selects_nothing(&self.pair.new, service) {
            let text = format!(
                "{key} selects no pod after the change, so none of its clients reaches Redis."
            );
            let fix = "Give its selector the labels of the Redis pod.";
            let place = service.place_of("/spec/selector");
            return Some(self.loss(Severity::Error, Some(place), text, fix));
        }

        let has_port = service.items_at("/spec/ports").any(|(_, entry)| entry["port"] == *port);
        if !has_port {
            return None;
        }
        let text = format!("Port {port} of {key} no longer leads to Redis.");
        let fix = "Check its selector and its `targetPort`, or accept this finding.";
        Some(self.loss(Severity::Untested, Some(service.place_of("/spec/ports")), text, fix))
    }

    /// Returns the loss for a route whose Service or port is removed. `keeps_a_route` says whether
    /// another route of the base is still open.
    fn removed_route(&self, route: &ServicePort, keeps_a_route: bool) -> PredictedLoss {
        let ServicePort { key, port, .. } = route;
        let service = self.pair.new.index.get(key);
        let place = service.map(|service| service.place_of("/spec/ports"));
        let removal = if service.is_some() {
            format!("Port {port} of {key} is removed")
        } else {
            format!("{key} is removed")
        };
        let keep_route_advice = "Keep it until all clients use the new address.";

        if let Some(client) = self.stranded_client(route) {
            let text = format!("{removal}, and {client} still connects to it.");
            return self.loss(Severity::Error, place, text, keep_route_advice);
        }

        if let Some(call) = self.stranded_command(route) {
            let severity = if call.is_certain { Severity::Error } else { Severity::Untested };
            let verb = if call.is_certain { "connects to" } else { "names" };
            let text = format!("{removal}, and {} still {verb} it.", call.workload);
            let fix = "Give this command the new address, or keep the old one.";
            return self.loss(severity, Some(call.place.clone()), text, fix);
        }

        // If the files show no client at all, the clients are elsewhere. They most likely use the
        // ordinary ClusterIP Service, or this route if no other stays open.
        let was_cluster_ip = self.pair.old.index.get(key).is_some_and(is_cluster_ip);
        let is_main_route = !keeps_a_route || (was_cluster_ip && !route.headless);
        if is_main_route && self.has_no_client() && !self.is_reached_by_command() {
            let text = format!("{removal}. {NO_CLIENT}");
            let fix =
                "Keep it until all clients use the new address, and then accept this finding.";
            return self.loss(Severity::Untested, place, text, fix);
        }

        let text = format!("{removal}. Clients outside these files that use it lose Redis.");
        self.loss(Severity::Warning, place, text, keep_route_advice)
    }

    /// Returns a warning for each route that other machines can no longer reach. These are only
    /// warnings, because closing such a route is often the purpose of a change.
    pub(super) fn unpublished_ports(&self) -> Vec<PredictedLoss> {
        let DeploymentPair { old, new, .. } = self.pair;
        let fix = "Make sure that no client on another machine uses it.";

        let mut losses = Vec::new();
        for route in routes_to(old, self.old) {
            let Some(old_service) = old.index.get(&route.key) else { continue };
            let Some(new_service) = new.index.get(&route.key) else { continue };
            if let Some(kind) = lost_external_address(old_service, new_service, &route) {
                let text = format!(
                    "{} loses its {kind} address, so clients outside the cluster lose Redis.",
                    route.key
                );
                let place = new_service.place_of("/spec/type");
                losses.push(self.loss(Severity::Warning, Some(place), text, fix));
            }
        }

        if has_published_port(old, self.old) && !has_published_port(new, self.new) {
            let text = "The port of Redis is no longer published to other machines.".to_owned();
            losses.push(self.loss(Severity::Warning, None, text, fix));
        }
        losses
    }

    /// Returns a client that has the address of this closed route in both versions, and cannot
    /// connect after the change. Such a connection has lost its destination (`dial`), or has a
    /// known `fault`.
    fn stranded_client(&self, route: &ServicePort) -> Option<&String> {
        let new_connections = &self.pair.new.state.applications.connections;
        for old in self.old_connections().filter(|old| uses_route(old, route)) {
            let failing: Vec<&AppConnection> = new_connections
                .iter()
                .filter(|new| new.address == old.address)
                .filter(|new| new.dial.is_none() || new.fault.is_some())
                .collect();
            let is_stranded =
                |client: &&String| failing.iter().any(|new| new.clients.contains(client));
            if let Some(client) = old.clients.iter().find(is_stranded) {
                return Some(client);
            }
        }
        None
    }

    /// Returns a container command, such as `redis-cli -h redis`, that still has the address of
    /// this closed route after the change. A command that certainly connects is preferred to one
    /// that only names the host.
    pub(super) fn stranded_command(&self, route: &ServicePort) -> Option<&HostCall> {
        let service = self.pair.new.index.get(&route.key);
        // An ExternalName Service is a DNS alias, so it works for every port.
        if service.is_some_and(|service| service.str_at("/spec/type") == Some("ExternalName")) {
            return None;
        }

        // If the Service is gone, every port is closed. Otherwise only that of the route is.
        let calls = self.pair.new.host_calls().iter().filter(|call| call.names_service(route));
        calls
            .filter(|call| service.is_none() || call.port == Some(route.port))
            .min_by_key(|call| !call.is_certain)
    }

    /// Whether a command of another workload reaches this Redis after the change.
    fn is_reached_by_command(&self) -> bool {
        let old_routes = routes_to(&self.pair.old, self.old);
        let new_routes = routes_to(&self.pair.new, self.new);
        let own_workload = &self.new.server.id.workload;

        let calls = self.pair.new.host_calls();
        for call in calls.iter().filter(|call| call.workload != *own_workload) {
            for route in new_routes.iter().filter(|route| call.names_service(route)) {
                let has_port = match call.port {
                    Some(port) => port == route.port,
                    // Assume that a command that shows no port uses the same one as in the base.
                    None => old_routes.iter().any(|old| old.port == route.port),
                };
                if has_port {
                    return true;
                }
            }
        }
        false
    }

    /// Returns how much it matters that clients no longer find the data of this Redis, or `None` if
    /// it keeps no data for them. It matters more if the user has stated what the Redis is used for
    /// than if that was guessed.
    pub(super) fn severity_of_abandoning_data(&self) -> Option<Severity> {
        let is_cache = self.usage.kind() == Some(Use::Cache)
            || self.pair.caches.contains(&self.old.server.id.workload);
        if is_cache || !self.old.data.volume.outlives_the_pod() {
            None
        } else if self.usage.is_stated() {
            Some(Severity::Untested)
        } else {
            Some(Severity::Warning)
        }
    }

    /// Returns the loss for clients that leave the data of this Redis behind, or `None` if it keeps
    /// no data. `cause` is the first sentence of the finding.
    pub(super) fn data_left_behind(&self, cause: &str, place: Place) -> Option<PredictedLoss> {
        let redis = self.pair.old.index.get(&self.old.server.id.workload)?.report_name();
        let severity = self.severity_of_abandoning_data()?;

        let is_queue = self.usage.kind() == Some(Use::Queue);
        let data_stays = if is_queue { "Queued jobs stay" } else { "The data stays" };
        let text = format!("{cause}. {data_stays} behind in {redis}.");
        let fix = if is_queue {
            "Let the workers empty the old queue first."
        } else {
            "Copy the data first."
        };
        Some(PredictedLoss::new(
            CLIENT_LEAVES_DATA,
            severity,
            &self.new.server.id.workload,
            place,
            text,
            fix,
        ))
    }
}

/// Returns the port on which Redis listens, or `None` if its configuration is partly unknown.
fn known_port(redis: &Redis) -> Option<u16> {
    if redis.server.config.has_unknown_lines() {
        return None;
    }
    let (port, _tls) = redis.server.entrance();
    Some(port)
}

fn has_published_port(view: &DeploymentView<'_>, redis: &Redis) -> bool {
    let service = view.index.get(&redis.server.id.workload).and_then(Object::compose);
    service.is_some_and(|service| service.network.published_redis_port.is_some())
}

fn is_cluster_ip(service: &Object) -> bool {
    matches!(json::text(&service.json, "/spec/type"), "" | "ClusterIP")
}

/// Returns the old type of a Service if the route loses its NodePort or LoadBalancer address. A
/// NodePort that becomes a LoadBalancer loses nothing, because a LoadBalancer has node ports too.
fn lost_external_address<'o>(
    old: &'o Object,
    new: &Object,
    route: &ServicePort,
) -> Option<&'o str> {
    let old_type = old
        .str_at("/spec/type")
        .filter(|old_type| ["NodePort", "LoadBalancer"].contains(old_type))?;
    let keeps_type = new
        .str_at("/spec/type")
        .is_some_and(|new_type| new_type == old_type || new_type == "LoadBalancer");
    let keeps_node_port = match old.at(&format!("{}/nodePort", route.pointer)) {
        Some(number) => new.items_at("/spec/ports").any(|(_, port)| port["nodePort"] == *number),
        // The base did not fix the number, so there is none to lose.
        None => true,
    };
    if keeps_type && keeps_node_port { None } else { Some(old_type) }
}

fn uses_route(connection: &AppConnection, route: &ServicePort) -> bool {
    let Some(dial) = &connection.dial else { return false };
    dial.service == route.key && dial.hosts.iter().any(|(_, port)| *port == route.port)
}

/// Whether it is certain that the selector of a Service matches no pod.
fn selects_nothing(view: &DeploymentView<'_>, service: &Object) -> bool {
    let pod_selector = &service.json["spec"]["selector"];
    let Some(labels) = pod_selector.as_object().filter(|labels| !labels.is_empty()) else {
        return false;
    };

    // Some labels are not in the manifests. A controller adds the pod's name as a label, and a pod
    // with RBAC permissions may add labels itself, such as `role: master`.
    let selects_pod_name = labels.keys().any(|name| name.contains("kubernetes.io/pod-"));
    let pods_may_edit_labels = !view.index.of_kind("RoleBinding", service.namespace()).is_empty();
    if selects_pod_name || pods_may_edit_labels {
        return false;
    }

    let workloads = view.index.manifests.workloads();
    !workloads
        .filter(|workload| workload.object.namespace() == service.namespace())
        .any(|workload| selector::selects(pod_selector, workload.labels()))
}
