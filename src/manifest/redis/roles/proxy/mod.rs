//! Finds the proxies in front of Redis, and the Services through which clients reach them.

mod config;
mod gateways;
mod listeners;
#[cfg(test)]
mod tests;

use super::{ContainerId, Roles, Server, ServicePort, around, clients, environment, mounted};
use crate::manifest::{
    Container, Index, ObjectKey, Workload,
    object::{index, json},
};
use config::{Kind, Purpose, Upstream};
pub(crate) use gateways::is_tunnel;
pub(crate) use listeners::{Listener, ListenerKind};

/// A container that forwards clients to Redis. It may be listed in [`Roles::clients`] as well.
#[derive(Clone, Debug)]
pub(crate) struct Proxy {
    pub(crate) id: ContainerId,
    /// The Services that lead to its Redis ports, the one for writes first. Empty if none is for
    /// writes.
    pub(crate) services: Vec<ServicePort>,
    /// The Redis or Sentinel workloads that it names.
    pub(crate) backends: Vec<ObjectKey>,
}

impl Roles {
    /// The proxies whose configuration names a Redis or a Sentinel of the set.
    pub(crate) fn proxies(&self, set: &Index<'_>) -> Vec<Proxy> {
        let containers =
            set.all.workloads().filter(Workload::lasts).flat_map(|workload| workload.containers());
        containers
            .filter(|container| !container.init)
            .filter_map(|container| self.proxy(set, &container))
            .collect()
    }

    fn proxy(&self, set: &Index<'_>, container: &Container<'_>) -> Option<Proxy> {
        let (kind, workload) = (kind(container)?, &container.workload);
        let (mut services, mut backends) = (Vec::new(), Vec::new());
        for route in kind.routes(&texts(set, container)) {
            let mut tls = None;
            for upstream in &route.upstreams {
                for server in self.servers().filter(|server| names(set, workload, upstream, server))
                {
                    if !backends.contains(&server.id.workload) {
                        backends.push(server.id.workload.clone());
                    }
                    if kind.asks_sentinels()
                        || self.redis.iter().any(|redis| redis.server.id == server.id)
                    {
                        let needs_tls = server
                            .tls
                            .as_ref()
                            .is_some_and(|tls| server.port == 0 || upstream.port == Some(tls.port));
                        tls = Some(needs_tls && !upstream.tls);
                    }
                }
            }
            let Some(passes_tls) = tls else { continue };
            for (port, ends_tls) in route.ports {
                services.extend(
                    around::services(set, workload, port, ends_tls || passes_tls)
                        .into_iter()
                        .map(|it| (route.purpose, it)),
                );
            }
        }
        services.sort_by_key(|(purpose, service)| (*purpose, service.headless));
        let mut unique = Vec::new();
        for (purpose, service) in services {
            if !unique.contains(&service) && (purpose != Purpose::Reads || !unique.is_empty()) {
                unique.push(service);
            }
        }
        (!backends.is_empty()).then(|| Proxy {
            id: ContainerId::of(container),
            services: unique,
            backends,
        })
    }
}

fn command_line(container: &Container<'_>) -> String {
    let words =
        ["/command", "/args"].into_iter().flat_map(|field| json::list(container.json, field));
    words.filter_map(|word| word.as_str()).collect::<Vec<_>>().join(" ")
}

fn kind(container: &Container<'_>) -> Option<Kind> {
    program(container, &Kind::PROGRAMS)
}

/// The entry for the first of these programs that its image or its command names.
fn program<T: Copy>(container: &Container<'_>, known: &[(&str, T)]) -> Option<T> {
    let (image, command) = (container.image().base().replace('_', "-"), command_line(container));
    let programs: Vec<&str> =
        command.split_whitespace().filter_map(|word| word.rsplit('/').next()).collect();
    let found = known.iter().find(|(name, _)| image.contains(name) || programs.contains(name));
    found.filter(|_| !image.contains("exporter")).map(|(_, kind)| *kind)
}

/// The texts that may hold the configuration, with known variables filled in. An init container
/// often copies it into place.
fn texts(set: &Index<'_>, proxy: &Container<'_>) -> Vec<String> {
    texts_with_variables(set, proxy, |_| true)
}

/// `is_setting` selects the variables that the program reads itself.
fn texts_with_variables(
    set: &Index<'_>,
    proxy: &Container<'_>,
    is_setting: fn(&str) -> bool,
) -> Vec<String> {
    let mut all = Vec::new();
    for container in
        proxy.workload.containers().filter(|other| other.init || other.pointer == proxy.pointer)
    {
        let mut texts: Vec<String> =
            mounted::files(set, &container).into_iter().map(|file| file.content).collect();
        texts.push(command_line(&container));
        for variable in environment::variables(set, &container) {
            let (name, Some(value)) = (variable.name, variable.value) else { continue };
            for text in &mut texts {
                *text = text
                    .replace(&format!("${{{name}}}"), &value)
                    .replace(&format!("$({name})"), &value);
            }
            if is_setting(&name) {
                all.push(format!("{name}={value}"));
            }
        }
        all.extend(texts);
    }
    all
}

/// Whether an address in the proxy's configuration leads to the server.
fn names(set: &Index<'_>, proxy: &Workload<'_>, upstream: &Upstream, server: &Server) -> bool {
    let mut ports = server
        .services
        .iter()
        .map(|service| service.port)
        .chain([server.port])
        .chain(server.tls.as_ref().map(|tls| tls.port));
    if upstream.port.is_some_and(|port| !ports.any(|own| own == port)) {
        return false;
    }
    is_host_of(set, proxy, upstream, &server.id.workload)
}

/// Whether the host of such an address is a pod of this workload.
fn is_host_of(
    set: &Index<'_>,
    proxy: &Workload<'_>,
    upstream: &Upstream,
    workload: &ObjectKey,
) -> bool {
    if ["localhost", "127.0.0.1"].contains(&upstream.host.as_str()) {
        return proxy.object.key() == *workload;
    }
    let Some(workload) = set.get(workload).and_then(Workload::of) else { return false };
    // `server.services` leaves out the Services of single pods.
    set.selectors("Service", &workload).any(|service| {
        let address = service.str_at("/spec/clusterIP");
        let is_named = clients::leads_to(
            &upstream.host,
            &service.key(),
            address == Some("None"),
            proxy.object.namespace(),
        );
        (address == Some(upstream.host.as_str()) || is_named) && index::leads_to(service, &workload)
    })
}
