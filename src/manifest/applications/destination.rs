//! Finds where a host name leads from a workload, as the DNS of Kubernetes or of Docker Compose
//! would.

use crate::{
    base::products,
    manifest::{
        Index, Object, ObjectKey, Roles, Source, Workload, is_built_in,
        object::{index::leads_to, json},
        redis::{
            roles::{Proxy, Redis, Server, clients::settings::is_placeholder},
            stand_in::nearly::is_nearly,
        },
        render::compose::{Dns, Lookup, is_loopback},
    },
};
use std::{
    cell::OnceCell,
    collections::{HashMap, HashSet},
};

/// The kinds of custom resources that create Services of a Redis, besides those that are named
/// after a server.
const MAKERS: [&str; 2] = ["helm", "application"];
/// The assumption about a missing host that resembles no name of a Redis. It is dropped if no
/// client reaches that Redis.
pub(super) const NOT_ELSEWHERE: &str =
    "the application uses this host and no other files deploy it";

pub(super) enum Destination<'s> {
    Found(Found<'s>),
    /// No Service has the name, or it selects no pod.
    Missing {
        why: String,
        namespace: String,
        source: Source,
    },
    /// The workload's own pod, or the machine that it runs on.
    Loopback {
        is_of_host: bool,
    },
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
    /// The port that the client names, or that a published one leads to.
    pub(super) port: Option<u16>,
    /// Why Docker does not give the client this address.
    pub(super) obstacle: Option<(String, Source)>,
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
    dns: Dns<'s>,
    user_makers: OnceCell<Vec<&'s Object>>,
    /// The namespaces that have a RabbitMQ.
    pub(super) with_other_broker: HashSet<&'s str>,
}

impl<'s> Network<'s> {
    pub(super) fn of(set: &'s Index<'s>, roles: &'s Roles, proxies: &'s [Proxy]) -> Self {
        let is_maker = |object: &&Object| {
            let names_maker = |kind: &str| {
                products::mentions_any_server(kind) || MAKERS.iter().any(|word| kind.contains(word))
            };
            !is_built_in(object.api_version()) && names_maker(&object.kind().to_lowercase())
        };
        let is_broker = |workload: &Workload<'_>| {
            workload
                .containers()
                .any(|container| json::text(container.json, "/image").contains("rabbitmq"))
        };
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
            dns: Dns::of(set.all),
            user_makers: OnceCell::new(),
            with_other_broker: set
                .all
                .workloads()
                .filter(is_broker)
                .map(|workload| workload.object.namespace())
                .collect(),
        };
        for redis in &roles.redis {
            network
                .servers
                .entry(&redis.server.id.workload)
                .or_default()
                .push((&redis.server, false));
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
        let own: Vec<&Redis> =
            near().filter(|redis| redis.server.id.workload == *workload).collect();
        let monitors = self
            .servers
            .get(workload)
            .into_iter()
            .flatten()
            .flat_map(|(server, _)| server.config.settings("sentinel"));
        let hosts: Vec<&str> = monitors
            .filter_map(|line| line.values.get(2))
            .flat_map(|host| host.split('.').take(2))
            .collect();
        let is_watched = |redis: &&Redis| {
            redis.replicates
                || self.redis_in(&workload.namespace).len() == 1
                || redis
                    .server
                    .services
                    .iter()
                    .any(|service| hosts.contains(&service.key.name.as_str()))
        };
        if own.is_empty() { near().filter(is_watched).collect() } else { own }
    }

    /// Whether Sentinels may make another Redis the master.
    pub(super) fn fails_over(&self, redis: &Redis) -> bool {
        let mut sentinels =
            self.sentinels.get(redis.server.id.workload.namespace.as_str()).into_iter().flatten();
        sentinels.any(|sentinel| {
            self.redis_behind(&sentinel.id.workload)
                .iter()
                .any(|watched| watched.server.id == redis.server.id)
        })
    }

    /// The objects with a command that creates ACL users.
    pub(super) fn user_makers(&self) -> &[&'s Object] {
        let makes_users =
            |object: &&Object| object.json.to_string().to_lowercase().contains("setuser");
        self.user_makers.get_or_init(|| self.set.all.objects.iter().filter(makes_users).collect())
    }

    /// The Redis workloads that a Compose service depends on.
    pub(super) fn dependencies(&self, client: &Object) -> Vec<ObjectKey> {
        let workloads = self
            .dns
            .dependencies(client)
            .into_iter()
            .flat_map(|service| self.set.candidates(service));
        workloads
            .map(|workload| workload.object.key())
            .filter(|key| self.servers.contains_key(key))
            .collect()
    }

    /// A host as the user's files have it.
    pub(super) fn written<'h>(&'h self, host: &'h str, from: &Object) -> &'h str {
        self.set.named("Service", from.namespace(), host).map_or(host, Object::written_name)
    }

    pub(super) fn resolve(
        &self,
        host: &str,
        port: Option<u16>,
        from: &Workload<'_>,
    ) -> Destination<'s> {
        if is_placeholder(host) {
            return Destination::Unknown("its host is filled in later".into());
        }
        let host = self.written(host.trim_end_matches('.'), from.object).to_lowercase();
        let destination = match self.dns.resolve(&host, port.unwrap_or(6379), from.object) {
            Some(lookup) => {
                self.in_docker(lookup, &host, port.unwrap_or(6379), from.object.namespace())
            }
            None => self.in_pod(&host, from),
        };
        match destination {
            Destination::Found(found) => {
                Destination::Found(Found { port: found.port.or(port), ..found })
            }
            other => other,
        }
    }

    fn in_docker(
        &self,
        lookup: Lookup<'s>,
        host: &str,
        port: u16,
        namespace: &str,
    ) -> Destination<'s> {
        let listens = |found: &Found<'_>, port| {
            found.entrances(self.set).iter().any(|entrance| entrance.port == port)
        };
        let best = |services: Vec<&'s Object>, port| {
            let all = services.into_iter().map(|service| self.behind(service, None));
            all.filter_map(
                |one| if let Destination::Found(found) = one { Some(found) } else { None },
            )
            .min_by_key(|found| !listens(found, port))
        };
        let or_unknown = |found: Option<_>| {
            found.map_or_else(
                || Destination::Unknown(format!("{host} is no known Redis or proxy")),
                Destination::Found,
            )
        };
        match lookup {
            Lookup::Containers(services, inner) => or_unknown(
                best(services, inner.unwrap_or(port)).map(|found| Found { port: inner, ..found }),
            ),
            Lookup::Apart(services, why, source) => or_unknown(
                best(services, port).map(|found| Found { obstacle: Some((why, source)), ..found }),
            ),
            Lookup::Loopback { containers, is_of_host } => best(containers, port)
                .filter(|found| listens(found, port))
                .map_or(Destination::Loopback { is_of_host }, Destination::Found),
            Lookup::Missing(absence) => self.no_such("service", host, namespace, absence),
            Lookup::External => Destination::External,
            Lookup::Unknown(why) => Destination::Unknown(why.into()),
        }
    }

    /// The hosts file of a pod comes before the DNS.
    fn in_pod(&self, host: &str, from: &Workload<'_>) -> Destination<'s> {
        let Some(pod) = from.object.at(&from.pod_spec()) else { return Destination::External };
        let mut aliases = json::list(pod, "/hostAliases").iter();
        let address = aliases
            .find(|alias| json::list(alias, "/hostnames").iter().any(|name| name == host))
            .map(|alias| json::text(alias, "/ip"));
        let has_other_dns = pod["hostNetwork"] == true
            || matches!(json::text(pod, "/dnsPolicy"), "None" | "Default")
            || !json::list(pod, "/dnsConfig/searches").is_empty();
        match address {
            _ if is_loopback(address.unwrap_or(host)) => {
                Destination::Loopback { is_of_host: pod["hostNetwork"] == true }
            }
            Some(_) => Destination::External,
            None => self.in_cluster(
                host,
                from.object,
                Source::written_if(
                    !has_other_dns,
                    "the pod's own DNS settings do not resolve this name",
                ),
            ),
        }
    }

    /// `absence` is how it is known that only Services give names.
    fn in_cluster(&self, host: &str, from: &Object, absence: Source) -> Destination<'s> {
        let (short, is_of_cluster) = match host
            .split_once(".svc.")
            .map(|(short, _)| short)
            .or_else(|| host.strip_suffix(".svc"))
        {
            Some(short) => (short, true),
            None => (host, false),
        };
        let has =
            |namespace: &str, name: &str| self.set.named("Service", namespace, name).is_some();
        let (pod, name, namespace) = match short.split('.').collect::<Vec<_>>()[..] {
            [name] => (None, name, from.namespace()),
            [pod, name] if !is_of_cluster && has(from.namespace(), name) && !has(name, pod) => {
                (Some(pod), name, from.namespace())
            }
            [name, namespace] => (None, name, namespace),
            [pod, name, namespace] => (Some(pod), name, namespace),
            _ => return Destination::External,
        };
        // Manifests without a namespace may be applied to any.
        let is_open =
            is_of_cluster && !self.namespaces.contains(namespace) && from.namespace() == "default";
        let namespace = if is_open && has("default", name) { "default" } else { namespace };
        match self.set.named("Service", namespace, name) {
            Some(service) => self.behind(service, pod),
            None if self.namespaces.contains(namespace) => self.missing(name, namespace, absence),
            None => Destination::External,
        }
    }

    fn missing(&self, name: &str, namespace: &str, absence: Source) -> Destination<'s> {
        if let Some(maker) = self.makers.iter().find(|maker| name.contains(maker.name())) {
            return Destination::Unknown(format!("{} may create its Service", maker.key()));
        }
        match self.services.get(name) {
            Some(other) if [namespace, other.namespace.as_str()].contains(&"default") => {
                Destination::Unknown(format!(
                    "it depends on the namespace that {other} and its client are applied to"
                ))
            }
            Some(other) => Destination::Missing {
                why: format!(
                    "Service {name} is in namespace {}, not in {namespace}",
                    other.namespace
                ),
                namespace: other.namespace.clone(),
                source: absence,
            },
            None if self.redis_in(namespace).is_empty() => Destination::External,
            None => self.no_such("Service", name, namespace, absence),
        }
    }

    fn no_such(&self, kind: &str, name: &str, namespace: &str, absence: Source) -> Destination<'s> {
        let services = self.redis_in(namespace).iter().flat_map(|redis| &redis.server.services);
        let names = services.filter_map(|service| Some(self.set.get(&service.key)?.written_name()));
        let nearest = names
            .min_by_key(|known| (!is_nearly(known, name), known.ends_with("headless"), *known));
        let source = match absence {
            _ if nearest.is_some_and(|known| is_nearly(known, name)) => absence,
            Source::Written => Source::inferred(NOT_ELSEWHERE),
            _ => {
                return Destination::Unknown(format!(
                    "there is no {kind} {name}, and its network may have other hosts"
                ));
            }
        };
        let known =
            nearest.map(|known| format!("; Redis has the {kind} {known}")).unwrap_or_default();
        Destination::Missing {
            why: format!("there is no {kind} {name}{known}"),
            namespace: namespace.into(),
            source,
        }
    }

    fn behind(&self, service: &'s Object, pod: Option<&str>) -> Destination<'s> {
        let (name, namespace) = (service.name(), service.namespace());
        let missing = |why| Destination::Missing {
            why,
            namespace: namespace.into(),
            source: Source::written_if(self.services.contains_key(name), NOT_ELSEWHERE),
        };
        if service.at("/spec/selector").is_none()
            || service.str_at("/spec/type") == Some("ExternalName")
        {
            return Destination::External;
        }
        let selected: Vec<ObjectKey> = self
            .set
            .candidates(service)
            .iter()
            .filter(|workload| leads_to(service, workload))
            .map(|workload| workload.object.key())
            .collect();
        let servers: Vec<_> = selected
            .iter()
            .filter_map(|workload| self.servers.get(workload))
            .flatten()
            .copied()
            .collect();
        let proxy = selected.iter().find_map(|workload| self.proxies.get(workload).copied());
        // A pod with rights may add labels, such as `role: master`.
        let may_label =
            !self.set.of_kind("RoleBinding", namespace).is_empty() || !self.makers.is_empty();
        match selected.first() {
            None if may_label => Destination::Unknown(format!(
                "Service {name} selects labels that no pod has at its start"
            )),
            None => missing(format!("Service {name} selects no pod")),
            Some(other) if servers.is_empty() && proxy.is_none() => Destination::Unknown(format!(
                "it leads to {other}, which is no known Redis or proxy"
            )),
            Some(_) if pod.is_some() && service.str_at("/spec/clusterIP") != Some("None") => {
                missing(format!(
                    "only a headless Service gives pods a name, and {name} has a cluster IP"
                ))
            }
            Some(_) => {
                let host = format!(
                    "{}{name}.{namespace}.svc.cluster.local",
                    pod.map(|pod| format!("{pod}.")).unwrap_or_default()
                );
                Destination::Found(Found {
                    service,
                    host,
                    is_pinned: pod.is_some(),
                    servers,
                    proxy,
                    port: None,
                    obstacle: None,
                })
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

impl Entrance<'_> {
    pub(super) fn is_sentinel(&self) -> bool {
        self.server.is_some_and(|(_, is_sentinel)| is_sentinel)
    }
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
            let ports: Vec<(u16, bool)> =
                if self.service.str_at("/spec/clusterIP") == Some("None") {
                    [(server.port, false)]
                        .into_iter()
                        .chain(server.tls.iter().map(|tls| (tls.port, true)))
                        .collect()
                } else {
                    let all =
                        server.services.iter().cloned().chain(
                            server.pod_services(set).into_iter().map(|(_, service)| service),
                        );
                    all.filter(|service| service.key == key)
                        .map(|service| (service.port, service.tls))
                        .collect()
                };
            let entrance = |(port, tls)| Entrance {
                port,
                tls,
                workload: &server.id.workload,
                server: Some((server, is_sentinel)),
            };
            entrances.extend(ports.into_iter().filter(|(port, _)| *port != 0).map(entrance));
        }
        entrances
    }

    /// Whether the manifests show every port of its pods that leads to Redis.
    pub(super) fn has_known_ports(&self, network: &Network<'_>) -> bool {
        self.proxy.is_none()
            && self.servers.iter().all(|(server, _)| {
                let containers = network
                    .set
                    .get(&server.id.workload)
                    .and_then(Workload::of)
                    .into_iter()
                    .flat_map(|workload| workload.containers());
                let has_relay = containers.into_iter().any(|other| {
                    other.image().is_relay() && !other.image().base().contains("exporter")
                });
                let is_hidden = network
                    .redis_behind(&server.id.workload)
                    .iter()
                    .any(|redis| redis.hidden_start.is_some());
                !has_relay
                    && !is_hidden
                    && ["port", "tls-port"].iter().all(|name| server.config.unknown(name).is_none())
            })
    }
}
