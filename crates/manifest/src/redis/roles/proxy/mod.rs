//! Finds the proxies in front of Redis, and the Services through which clients reach them.
//!
//! A proxy's configuration, as the manifests show it, is read as routes: ports on which the proxy
//! listens, and the upstreams to which it forwards them.

mod config;
mod gateways;
mod listeners;
#[cfg(test)]
mod tests;

use super::{ContainerId, Roles, Server, ServicePort, clients, environment, mounted, selectors};
use crate::{
    Container, ObjectIndex, ObjectKey, Workload,
    object::{index, json},
};
use config::{ProxyKind, RoutePurpose, Upstream};
pub(crate) use gateways::is_admin_console;
pub use gateways::is_tunnel;
pub use listeners::{ListenerKind, RedisListener};

/// A container that forwards clients to Redis. It may be listed in [`Roles::clients`] as well.
#[derive(Clone, Debug)]
pub struct Proxy {
    pub id: ContainerId,
    /// The Services through which clients reach Redis by way of this proxy, with those for writes
    /// first. The list is empty if the proxy offers only reads.
    pub services: Vec<ServicePort>,
    /// The Redis or Sentinel workloads that its configuration names.
    pub backends: Vec<ObjectKey>,
}

impl Roles {
    /// Returns the proxies whose configuration names a Redis or a Sentinel of the set.
    pub fn proxies(&self, objects: &ObjectIndex<'_>) -> Vec<Proxy> {
        long_running_containers(objects)
            .iter()
            .filter_map(|container| self.describe_proxy(objects, container))
            .collect()
    }

    /// Returns `None` if the container is no proxy, or forwards to no server of the set.
    fn describe_proxy(
        &self,
        objects: &ObjectIndex<'_>,
        container: &Container<'_>,
    ) -> Option<Proxy> {
        let proxy_kind = detect_proxy(container)?;
        let workload = &container.workload;

        let mut services = Vec::new();
        let mut backends = Vec::new();
        for route in proxy_kind.routes(&config_texts(objects, container)) {
            let reached = self.servers_behind(objects, workload, &route.upstreams);
            for (_, server) in &reached {
                if !backends.contains(&server.id.workload) {
                    backends.push(server.id.workload.clone());
                }
            }

            // A route that only reaches Sentinels takes clients to Redis if the proxy asks those
            // Sentinels for the master.
            let way_to_redis = reached
                .into_iter()
                .rfind(|(_, server)| self.is_redis_server(server) || proxy_kind.asks_sentinels());
            let Some((upstream, server)) = way_to_redis else { continue };

            // If the server expects TLS and the proxy does not add it, the clients must.
            let passes_tls_through = requires_tls(server, upstream) && !upstream.tls;
            for port in &route.ports {
                let tls = port.terminates_tls || passes_tls_through;
                for service in selectors::services(objects, workload, port.number, tls) {
                    services.push((route.purpose, service));
                }
            }
        }

        if backends.is_empty() {
            return None;
        }
        Some(Proxy {
            id: ContainerId::from_container(container),
            services: writes_first(services),
            backends,
        })
    }

    /// Returns each Redis or Sentinel that one of the proxy's upstreams leads to, with that
    /// upstream.
    fn servers_behind<'r>(
        &'r self,
        objects: &ObjectIndex<'_>,
        proxy: &Workload<'_>,
        upstreams: &'r [Upstream],
    ) -> Vec<(&'r Upstream, &'r Server)> {
        let mut reached = Vec::new();
        for upstream in upstreams {
            for server in self.servers() {
                if leads_to_server(objects, proxy, upstream, server) {
                    reached.push((upstream, server));
                }
            }
        }
        reached
    }

    /// Whether the server is a Redis, and not a Sentinel.
    fn is_redis_server(&self, server: &Server) -> bool {
        self.redis.iter().any(|redis| redis.server.id == server.id)
    }
}

/// Whether the server expects TLS at the port to which the proxy connects.
fn requires_tls(server: &Server, upstream: &Upstream) -> bool {
    let Some(tls) = &server.tls else { return false };
    let is_plain_port_off = server.port == 0;
    is_plain_port_off || upstream.port == Some(tls.port)
}

/// Orders the Services as a client that writes prefers them, and removes duplicates. Returns none
/// if all are for reads.
fn writes_first(mut services: Vec<(RoutePurpose, ServicePort)>) -> Vec<ServicePort> {
    if services.iter().all(|(purpose, _)| *purpose == RoutePurpose::Reads) {
        return Vec::new();
    }

    services.sort_by_key(|(purpose, service)| (*purpose, service.headless));
    let mut unique = Vec::new();
    for (_, service) in services {
        if !unique.contains(&service) {
            unique.push(service);
        }
    }
    unique
}

/// Returns all containers except init containers and those of Jobs and CronJobs.
fn long_running_containers<'s>(objects: &ObjectIndex<'s>) -> Vec<Container<'s>> {
    objects
        .manifests
        .workloads()
        .filter(Workload::lasts)
        .flat_map(|workload| workload.containers())
        .filter(|container| !container.init)
        .collect()
}

fn command_line(container: &Container<'_>) -> String {
    let words =
        ["/command", "/args"].into_iter().flat_map(|field| json::list(container.json, field));
    words.filter_map(|word| word.as_str()).collect::<Vec<_>>().join(" ")
}

/// Returns the proxy that the container runs, if any.
fn detect_proxy(container: &Container<'_>) -> Option<ProxyKind> {
    look_up_program(container, &ProxyKind::PROGRAMS)
}

/// Looks the container up in a table of programs, and returns the value of the first program that
/// it runs.
fn look_up_program<T: Copy>(container: &Container<'_>, table: &[(&str, T)]) -> Option<T> {
    let names: Vec<&str> = table.iter().map(|(name, _)| *name).collect();
    let (_, value) = table[position_of_program(container, &names)?];
    Some(value)
}

fn runs_any_of(container: &Container<'_>, names: &[&str]) -> bool {
    position_of_program(container, names).is_some()
}

/// Returns the index of the first name that is in the container's image name or on its command
/// line. A metrics exporter, such as `haproxy-exporter`, matches no name.
fn position_of_program(container: &Container<'_>, names: &[&str]) -> Option<usize> {
    let image = container.image().base().replace('_', "-");
    if image.contains("exporter") {
        return None;
    }

    let command = command_line(container);
    let programs: Vec<&str> =
        command.split_whitespace().filter_map(|word| word.rsplit('/').next()).collect();
    names.iter().position(|name| image.contains(name) || programs.contains(name))
}

/// Returns the texts that may hold a proxy's configuration: variables as `NAME=value`, mounted
/// files and command lines, with known variables expanded.
///
/// The texts of the init containers are included, because such a container often copies the
/// configuration into place.
fn config_texts(objects: &ObjectIndex<'_>, proxy: &Container<'_>) -> Vec<String> {
    texts_with_variables(objects, proxy, |_| true)
}

/// Like [`config_texts`], but a variable gets its own `NAME=value` text only if `is_setting`
/// accepts its name. Callers accept the variables that the program reads itself. All variables are
/// still expanded in the other texts.
fn texts_with_variables(
    objects: &ObjectIndex<'_>,
    proxy: &Container<'_>,
    is_setting: fn(&str) -> bool,
) -> Vec<String> {
    let containers =
        proxy.workload.containers().filter(|other| other.init || other.pointer == proxy.pointer);

    let mut all_texts = Vec::new();
    for container in containers {
        let mut container_texts: Vec<String> =
            mounted::files(objects, &container).into_iter().map(|file| file.content).collect();
        container_texts.push(command_line(&container));

        for variable in environment::variables(objects, &container) {
            let Some(value) = variable.value else { continue };
            let name = variable.name;
            for text in &mut container_texts {
                // Replaces `${NAME}` and `$(NAME)`.
                *text = text
                    .replace(&format!("${{{name}}}"), &value)
                    .replace(&format!("$({name})"), &value);
            }
            if is_setting(&name) {
                all_texts.push(format!("{name}={value}"));
            }
        }
        all_texts.extend(container_texts);
    }
    all_texts
}

/// Whether an address in the proxy's configuration leads to the server.
fn leads_to_server(
    objects: &ObjectIndex<'_>,
    proxy: &Workload<'_>,
    upstream: &Upstream,
    server: &Server,
) -> bool {
    upstream.port.is_none_or(|port| is_port_of(server, port))
        && is_host_of(objects, proxy, upstream, &server.id.workload)
}

/// Whether the server or one of its Services has this port.
fn is_port_of(server: &Server, port: u16) -> bool {
    server.port == port
        || server.tls.as_ref().is_some_and(|tls| tls.port == port)
        || server.services.iter().any(|service| service.port == port)
}

/// Whether the upstream's host, as the proxy resolves it, is a pod of this workload.
fn is_host_of(
    objects: &ObjectIndex<'_>,
    proxy: &Workload<'_>,
    upstream: &Upstream,
    workload: &ObjectKey,
) -> bool {
    let host = upstream.host.as_str();
    if ["localhost", "127.0.0.1"].contains(&host) {
        return proxy.object.key() == *workload;
    }
    let Some(workload) = objects.get(workload).and_then(Workload::of) else { return false };

    // Search all Services that may select the workload. `Server::services` is not enough, because
    // it leaves out a Service that selects a single pod, such as `redis-0`.
    for service in objects.selecting_objects("Service", &workload) {
        let cluster_ip = service.str_at("/spec/clusterIP");
        let is_headless = cluster_ip == Some("None");
        let is_named =
            clients::leads_to(host, &service.key(), is_headless, proxy.object.namespace());
        if (is_named || cluster_ip == Some(host)) && index::service_selects(service, &workload) {
            return true;
        }
    }
    false
}
