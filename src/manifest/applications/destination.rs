//! Finds where a host name leads from a workload, as the DNS of Kubernetes or of Docker Compose would.

use super::settings::is_placeholder;
use crate::manifest::{
    Index, Object, ObjectKey, Roles, Workload, is_built_in,
    relevant::leads_to,
    roles::{Proxy, Redis, Server},
    stand_in::nearly::is_nearly,
};
use std::collections::{HashMap, HashSet};

/// The kinds of custom resources that create Services of a Redis.
const MAKERS: [&str; 6] = ["redis", "valkey", "keydb", "dragonfly", "helm", "application"];

pub(super) enum Destination<'s> {
    Found(Found<'s>),
    /// No Service has the name, or it selects no pod.
    Missing {
        why: String,
        namespace: String,
        is_near: bool,
    },
    /// The workload's own pod.
    Loopback,
    External,
    Unknown(String),
}

/// A Service with the servers or the proxy behind it.
pub(super) struct Found<'s> {
    pub(super) service: &'s Object,
    /// The name that resolves from any namespace.
    pub(super) host: String,
    /// It names one pod.
    pub(super) is_pinned: bool,
    pub(super) servers: Vec<(&'s Server, bool)>,
    pub(super) proxy: Option<&'s Proxy>,
}

/// The servers of a set, by workload and by namespace.
pub(super) struct Network<'s> {
    pub(super) set: &'s Index<'s>,
    /// The flag is set for Sentinels.
    pub(super) servers: HashMap<&'s ObjectKey, Vec<(&'s Server, bool)>>,
    pub(super) proxies: HashMap<&'s ObjectKey, &'s Proxy>,
    redis: HashMap<&'s str, Vec<&'s Redis>>,
    /// The Sentinel workloads of each namespace.
    sentinels: HashMap<&'s str, Vec<&'s Server>>,
    /// The Services of servers, by name.
    services: HashMap<&'s str, &'s ObjectKey>,
    namespaces: HashSet<&'s str>,
    makers: Vec<&'s Object>,
}

impl<'s> Network<'s> {
    pub(super) fn of(set: &'s Index<'s>, roles: &'s Roles, proxies: &'s [Proxy]) -> Self {
        let is_maker =
            |object: &&Object| !is_built_in(object.api_version()) && MAKERS.iter().any(|word| object.kind().to_lowercase().contains(word));
        let mut network = Self {
            set,
            servers: HashMap::new(),
            proxies: proxies.iter().map(|proxy| (&proxy.id.workload, proxy)).collect(),
            redis: HashMap::new(),
            sentinels: HashMap::new(),
            services: roles
                .servers()
                .flat_map(|server| &server.services)
                .map(|service| (service.key.name.as_str(), &service.key))
                .collect(),
            namespaces: set.all.workloads().map(|workload| workload.object.namespace()).collect(),
            makers: set.all.objects.iter().filter(is_maker).collect(),
        };
        for redis in &roles.redis {
            network.servers.entry(&redis.server.id.workload).or_default().push((&redis.server, false));
            network.redis.entry(&redis.server.id.workload.namespace).or_default().push(redis);
        }
        for server in roles.sentinels.iter().map(|sentinel| &sentinel.server) {
            network.servers.entry(&server.id.workload).or_default().push((server, true));
            network.sentinels.entry(&server.id.workload.namespace).or_default().push(server);
        }
        network
    }

    pub(super) fn redis_in(&self, namespace: &str) -> &[&'s Redis] {
        self.redis.get(namespace).map_or(&[], Vec::as_slice)
    }

    /// The Redis of a workload, or else those that its Sentinels watch.
    pub(super) fn redis_behind(&self, workload: &ObjectKey) -> Vec<&'s Redis> {
        let near = || self.redis_in(&workload.namespace).iter().copied();
        let own: Vec<&Redis> = near().filter(|redis| redis.server.id.workload == *workload).collect();
        let monitors = self.servers.get(workload).into_iter().flatten().flat_map(|(server, _)| server.config.settings("sentinel"));
        let hosts: Vec<&str> = monitors.filter_map(|line| line.values.get(2)).flat_map(|host| host.split('.').take(2)).collect();
        let is_watched = |redis: &&Redis| {
            redis.replicates
                || self.redis_in(&workload.namespace).len() == 1
                || redis.server.services.iter().any(|service| hosts.contains(&service.key.name.as_str()))
        };
        if own.is_empty() { near().filter(is_watched).collect() } else { own }
    }

    /// Whether Sentinels may make another Redis the master.
    pub(super) fn fails_over(&self, redis: &Redis) -> bool {
        let mut sentinels = self.sentinels.get(redis.server.id.workload.namespace.as_str()).into_iter().flatten();
        sentinels.any(|sentinel| self.redis_behind(&sentinel.id.workload).iter().any(|watched| watched.server.id == redis.server.id))
    }

    pub(super) fn resolve(&self, host: &str, from: &Object) -> Destination<'s> {
        if is_placeholder(host) {
            return Destination::Unknown("its host is filled in later".into());
        }
        if ["localhost", "127.0.0.1"].contains(&host) {
            return Destination::Loopback;
        }
        let host = host.trim_end_matches('.');
        let (short, is_of_cluster) = match host.split_once(".svc.").map(|(short, _)| short).or_else(|| host.strip_suffix(".svc")) {
            Some(short) => (short, true),
            None => (host, false),
        };
        let has = |namespace: &str, name: &str| self.set.named("Service", namespace, name).is_some();
        let (pod, name, namespace) = match short.split('.').collect::<Vec<_>>()[..] {
            [name] => (None, name, from.namespace()),
            [pod, name] if !is_of_cluster && has(from.namespace(), name) && !has(name, pod) => (Some(pod), name, from.namespace()),
            [name, namespace] => (None, name, namespace),
            [pod, name, namespace] => (Some(pod), name, namespace),
            _ => return Destination::External,
        };
        // Manifests without a namespace may be applied to any.
        let is_open = is_of_cluster && !self.namespaces.contains(namespace) && from.namespace() == "default" && !from.is_of_compose();
        let namespace = if is_open && has("default", name) { "default" } else { namespace };
        match self.set.named("Service", namespace, name) {
            Some(service) => self.behind(service, pod),
            None if self.namespaces.contains(namespace) => self.missing(name, namespace, from),
            None => Destination::External,
        }
    }

    fn missing(&self, name: &str, namespace: &str, from: &Object) -> Destination<'s> {
        if let Some(maker) = self.makers.iter().find(|maker| name.contains(maker.name())) {
            return Destination::Unknown(format!("{} may create its Service", maker.key()));
        }
        if from.may_know_host(name) {
            return Destination::Unknown("no container of the test has this name".into());
        }
        let (kind, own) = (if from.is_of_compose() { "service" } else { "Service" }, self.redis_in(namespace).iter());
        let names: Vec<&str> = own.flat_map(|redis| &redis.server.services).map(|service| service.key.name.as_str()).collect();
        match self.services.get(name) {
            Some(other) if [namespace, other.namespace.as_str()].contains(&"default") => {
                Destination::Unknown(format!("it depends on the namespace that {other} and its client are applied to"))
            }
            Some(other) => Destination::Missing {
                why: format!("Service {name} is in namespace {}, not in {namespace}", other.namespace),
                namespace: other.namespace.clone(),
                is_near: true,
            },
            None if self.redis_in(namespace).is_empty() => Destination::External,
            None => {
                let near = names.iter().find(|known| is_nearly(known, name));
                let known = near.or(names.first()).map(|known| format!("; Redis has the {kind} {known}")).unwrap_or_default();
                Destination::Missing {
                    why: format!("there is no {kind} {name}{known}"),
                    namespace: namespace.into(),
                    is_near: near.is_some(),
                }
            }
        }
    }

    fn behind(&self, service: &'s Object, pod: Option<&str>) -> Destination<'s> {
        let (name, namespace) = (service.name(), service.namespace());
        let missing = |why| Destination::Missing { why, namespace: namespace.into(), is_near: self.services.contains_key(name) };
        if service.at("/spec/selector").is_none() || service.str_at("/spec/type") == Some("ExternalName") {
            return Destination::External;
        }
        let selected: Vec<ObjectKey> = self
            .set
            .candidates(service)
            .iter()
            .filter(|workload| leads_to(service, workload))
            .map(|workload| workload.object.key())
            .collect();
        let servers: Vec<_> = selected.iter().filter_map(|workload| self.servers.get(workload)).flatten().copied().collect();
        let proxy = selected.iter().find_map(|workload| self.proxies.get(workload).copied());
        // A pod with rights may add labels, such as `role: master`.
        let may_label = !self.set.of_kind("RoleBinding", namespace).is_empty() || !self.makers.is_empty();
        match selected.first() {
            None if may_label => Destination::Unknown(format!("Service {name} selects labels that no pod has at its start")),
            None => missing(format!("Service {name} selects no pod")),
            Some(other) if servers.is_empty() && proxy.is_none() => {
                Destination::Unknown(format!("it leads to {other}, which is no known Redis or proxy"))
            }
            Some(_) if pod.is_some() && service.str_at("/spec/clusterIP") != Some("None") => {
                missing(format!("only a headless Service gives pods a name, and {name} has a cluster IP"))
            }
            Some(_) => {
                let host = format!("{}{name}.{namespace}.svc.cluster.local", pod.map(|pod| format!("{pod}.")).unwrap_or_default());
                Destination::Found(Found { service, host, is_pinned: pod.is_some(), servers, proxy })
            }
        }
    }
}

/// One port of a Service at which a server or a proxy answers.
pub(super) struct Entrance<'s> {
    pub(super) port: u16,
    pub(super) tls: bool,
    pub(super) workload: &'s ObjectKey,
    /// `None` for a proxy. The flag is set for a Sentinel.
    pub(super) server: Option<(&'s Server, bool)>,
}

impl<'s> Found<'s> {
    pub(super) fn entrances(&self, set: &Index<'_>) -> Vec<Entrance<'s>> {
        let (key, mut entrances) = (self.service.key(), Vec::new());
        for proxy in self.proxy.iter().copied() {
            let ports = proxy.services.iter().filter(|service| service.key == key);
            entrances.extend(ports.map(|service| Entrance {
                port: service.port,
                tls: service.tls,
                workload: &proxy.id.workload,
                server: None,
            }));
        }
        for &(server, is_sentinel) in &self.servers {
            let ports: Vec<(u16, bool)> = if self.service.str_at("/spec/clusterIP") == Some("None") {
                [(server.port, false)].into_iter().chain(server.tls.iter().map(|tls| (tls.port, true))).collect()
            } else {
                let all = server.services.iter().cloned().chain(server.pod_services(set).into_iter().map(|(_, service)| service));
                all.filter(|service| service.key == key).map(|service| (service.port, service.tls)).collect()
            };
            let entrance = |(port, tls)| Entrance { port, tls, workload: &server.id.workload, server: Some((server, is_sentinel)) };
            entrances.extend(ports.into_iter().filter(|(port, _)| *port != 0).map(entrance));
        }
        entrances
    }

    /// Whether the manifests show every port of its pods that leads to Redis.
    pub(super) fn has_known_ports(&self, network: &Network<'_>) -> bool {
        self.proxy.is_none()
            && self.servers.iter().all(|(server, _)| {
                let containers =
                    network.set.get(&server.id.workload).and_then(Workload::of).into_iter().flat_map(|workload| workload.containers());
                let has_relay = containers.into_iter().any(|other| other.image().is_relay() && !other.image().base().contains("exporter"));
                let is_hidden = network.redis_behind(&server.id.workload).iter().any(|redis| redis.hidden_start.is_some());
                !has_relay && !is_hidden && ["port", "tls-port"].iter().all(|name| server.config.unknown(name).is_none())
            })
    }
}
