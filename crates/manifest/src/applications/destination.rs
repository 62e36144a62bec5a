//! Finds where a host name leads from a workload, as the DNS of Kubernetes or of Docker Compose
//! would.
//!
//! The services of a Compose project are converted to workloads and Services when it is loaded, so
//! both kinds of lookup end at a Service.

use crate::{
    ClusterHost, FactSource, Object, ObjectIndex, ObjectKey, Roles, Workload, is_built_in,
    object::{index::service_selects, json},
    redis::{
        roles::{Proxy, Redis, Server, clients::settings::is_placeholder},
        stand_in::typos::is_typo_of,
    },
    render::compose::{Dns, DnsAnswer, is_loopback},
};
use redis_conformance_base::products;
use serde_json::Value;
use std::{
    cell::OnceCell,
    collections::{HashMap, HashSet},
};

pub(super) const REDIS_PORT: u16 = 6379;
pub(super) const SENTINEL_PORT: u16 = 26379;

/// Words in the kinds of custom resources that may create the Services of a Redis. A kind that is
/// named after Redis or a similar server counts too.
const SERVICE_CREATOR_KINDS: [&str; 2] = ["helm", "application"];

/// The assumption under which a missing host is reported, if its name is no typo of a Redis's
/// Service. `cross_check.rs` drops the assumption if it finds a Redis that no client reaches.
pub(super) const HOST_NOT_DEPLOYED_ELSEWHERE: &str =
    "the application uses this host and no other files deploy it";

/// The result of resolving a host name.
pub(super) enum Destination<'s> {
    Found(ResolvedService<'s>),
    /// No Service has the name, or the Service selects no pod.
    Missing {
        why: String,
        /// The namespace of the Redis that the client probably means.
        namespace: String,
        source: FactSource,
    },
    /// The workload's own pod, or the machine that it runs on.
    Loopback {
        /// Whether it is the machine, because the workload uses the host's network.
        is_of_host: bool,
    },
    /// A host outside the manifests.
    External,
    /// The manifests do not show where the name leads, for this reason.
    Unknown(String),
    /// The name is that of a Redis, if it and its client are applied to the right namespaces.
    DependsOnNamespace(String),
}

/// A Service that a host name leads to, with the servers or the proxy behind it.
pub(super) struct ResolvedService<'s> {
    pub(super) service: &'s Object,
    /// The fully qualified name, which resolves from any namespace.
    pub(super) host: String,
    /// Whether the host name stands for a single pod.
    pub(super) names_one_pod: bool,
    pub(super) servers: Vec<NetworkServer<'s>>,
    pub(super) proxy: Option<&'s Proxy>,
    /// The port that the client names, or the container port behind a published port.
    pub(super) port: Option<u16>,
    pub(super) obstacle: Option<DockerObstacle>,
}

/// The reason why Docker does not resolve a service's name for a client.
pub(super) struct DockerObstacle {
    pub(super) why: String,
    pub(super) source: FactSource,
}

/// A Redis or a Sentinel.
#[derive(Clone, Copy)]
pub(super) struct NetworkServer<'s> {
    pub(super) server: &'s Server,
    is_sentinel: bool,
}

/// The servers and proxies of a set, indexed for resolving host names.
pub(super) struct RedisNetwork<'s> {
    pub(super) set: &'s ObjectIndex<'s>,
    /// The Redis and Sentinel containers, by workload.
    pub(super) servers: HashMap<&'s ObjectKey, Vec<NetworkServer<'s>>>,
    /// The proxies, by workload.
    pub(super) proxies: HashMap<&'s ObjectKey, &'s Proxy>,
    redis_by_namespace: HashMap<&'s str, Vec<&'s Redis>>,
    sentinels_by_namespace: HashMap<&'s str, Vec<&'s Server>>,
    /// The Services that lead to a Redis or a Sentinel, by name.
    server_services: HashMap<&'s str, &'s ObjectKey>,
    /// The namespaces that have a workload.
    namespaces: HashSet<&'s str>,
    /// The custom resources whose controllers may create Services.
    service_creators: Vec<&'s Object>,
    compose_dns: Dns<'s>,
    /// The cached result of [`Self::acl_user_creators`].
    acl_user_objects: OnceCell<Vec<&'s Object>>,
    /// The namespaces that have a RabbitMQ.
    pub(super) namespaces_with_rabbitmq: HashSet<&'s str>,
}

impl<'s> RedisNetwork<'s> {
    pub(super) fn new(set: &'s ObjectIndex<'s>, roles: &'s Roles, proxies: &'s [Proxy]) -> Self {
        let server_services = roles.servers().flat_map(|server| &server.services);
        let service_creators =
            set.manifests.objects.iter().filter(|object| may_create_services(object));
        let rabbitmq_workloads = set.manifests.workloads().filter(runs_rabbitmq);
        let mut network = Self {
            set,
            servers: HashMap::new(),
            proxies: proxies.iter().map(|proxy| (&proxy.id.workload, proxy)).collect(),
            redis_by_namespace: HashMap::new(),
            sentinels_by_namespace: HashMap::new(),
            server_services: server_services
                .map(|service| (service.key.name.as_str(), &service.key))
                .collect(),
            namespaces: set
                .manifests
                .workloads()
                .map(|workload| workload.object.namespace())
                .collect(),
            service_creators: service_creators.collect(),
            compose_dns: Dns::new(set.manifests),
            acl_user_objects: OnceCell::new(),
            namespaces_with_rabbitmq: rabbitmq_workloads
                .map(|workload| workload.object.namespace())
                .collect(),
        };

        for redis in &roles.redis {
            let workload = &redis.server.id.workload;
            let server = NetworkServer { server: &redis.server, is_sentinel: false };
            network.servers.entry(workload).or_default().push(server);
            network.redis_by_namespace.entry(&workload.namespace).or_default().push(redis);
        }

        for sentinel in roles.sentinels.iter().map(|sentinel| &sentinel.server) {
            let workload = &sentinel.id.workload;
            let server = NetworkServer { server: sentinel, is_sentinel: true };
            network.servers.entry(workload).or_default().push(server);
            network.sentinels_by_namespace.entry(&workload.namespace).or_default().push(sentinel);
        }
        network
    }

    pub(super) fn redis_in(&self, namespace: &str) -> &[&'s Redis] {
        self.redis_by_namespace.get(namespace).map_or(&[], Vec::as_slice)
    }

    /// Returns the Redis containers of a workload. For a workload that only has Sentinels, returns
    /// each Redis of its namespace that they may watch.
    pub(super) fn redis_behind(&self, workload: &ObjectKey) -> Vec<&'s Redis> {
        let in_namespace = self.redis_in(&workload.namespace);
        let in_workload: Vec<&Redis> = in_namespace
            .iter()
            .copied()
            .filter(|redis| redis.server.id.workload == *workload)
            .collect();
        if !in_workload.is_empty() {
            return in_workload;
        }

        let monitored_names = self.monitored_names(workload);
        let mut watched = Vec::new();
        for &redis in in_namespace {
            let mut services = redis.server.services.iter();
            let is_monitored =
                services.any(|service| monitored_names.contains(&service.key.name.as_str()));
            if redis.replicates || in_namespace.len() == 1 || is_monitored {
                watched.push(redis);
            }
        }
        watched
    }

    /// Returns the possible Service names in the hosts that a workload's Sentinels monitor.
    fn monitored_names(&self, workload: &ObjectKey) -> Vec<&'s str> {
        let mut names = Vec::new();
        for &NetworkServer { server, .. } in self.servers.get(workload).into_iter().flatten() {
            for line in server.config.settings("sentinel") {
                // In `sentinel monitor NAME HOST …`, the host may be `SERVICE` or `POD.SERVICE`.
                if let [_, _, host, ..] = line.values.as_slice() {
                    names.extend(host.split('.').take(2));
                }
            }
        }
        names
    }

    /// Whether Sentinels may make another Redis the master in place of this one.
    pub(super) fn fails_over(&self, redis: &Redis) -> bool {
        let namespace = redis.server.id.workload.namespace.as_str();
        let Some(sentinels) = self.sentinels_by_namespace.get(namespace) else { return false };

        sentinels
            .iter()
            .flat_map(|sentinel| self.redis_behind(&sentinel.id.workload))
            .any(|watched| watched.server.id == redis.server.id)
    }

    /// Returns the objects that have a command which creates ACL users.
    pub(super) fn acl_user_creators(&self) -> &[&'s Object] {
        self.acl_user_objects.get_or_init(|| {
            self.set.manifests.objects.iter().filter(|object| creates_acl_users(object)).collect()
        })
    }

    /// Returns the Redis and Sentinel workloads that a Compose service depends on.
    pub(super) fn compose_dependencies(&self, client: &Object) -> Vec<ObjectKey> {
        let services = self.compose_dns.dependencies(client);
        services
            .into_iter()
            .flat_map(|service| self.set.selectable_workloads(service))
            .map(|workload| workload.object.key())
            .filter(|key| self.servers.contains_key(key))
            .collect()
    }

    /// Returns a host name as it is spelled in the user's files.
    pub(super) fn written_host<'h>(&'h self, host: &'h str, client: &Object) -> &'h str {
        self.set.named("Service", client.namespace(), host).map_or(host, Object::written_name)
    }

    /// Finds where a host and a port lead when `client` connects to them.
    pub(super) fn resolve(
        &self,
        host: &str,
        port: Option<u16>,
        client: &Workload<'_>,
    ) -> Destination<'s> {
        if is_placeholder(host) {
            return Destination::Unknown("its host is filled in later".into());
        }

        let host = self.written_host(host.trim_end_matches('.'), client.object).to_lowercase();
        let dialed_port = port.unwrap_or(REDIS_PORT);
        // Docker's DNS answers only for a Compose service. Any other client is a Kubernetes pod.
        let mut destination = match self.compose_dns.resolve(&host, dialed_port, client.object) {
            Some(lookup) => {
                self.resolve_in_docker(lookup, &host, dialed_port, client.object.namespace())
            }
            None => self.resolve_in_pod(&host, client),
        };

        if let Destination::Found(service) = &mut destination {
            // The port is already set if Docker has translated a published port into a container's.
            service.port = service.port.or(port);
        }
        destination
    }

    /// Turns the answer of Docker's DNS into a destination.
    fn resolve_in_docker(
        &self,
        lookup: DnsAnswer<'s>,
        host: &str,
        port: u16,
        namespace: &str,
    ) -> Destination<'s> {
        let unknown_server = || Destination::Unknown(format!("{host} is no known Redis or proxy"));

        match lookup {
            DnsAnswer::Containers(services, container_port) => {
                match self.best_service(services, container_port.unwrap_or(port)) {
                    Some(service) => {
                        Destination::Found(ResolvedService { port: container_port, ..service })
                    }
                    None => unknown_server(),
                }
            }
            DnsAnswer::OnOtherNetwork(services, why, source) => {
                let obstacle = Some(DockerObstacle { why, source });
                match self.best_service(services, port) {
                    Some(service) => Destination::Found(ResolvedService { obstacle, ..service }),
                    None => unknown_server(),
                }
            }
            // `localhost` does lead to Redis if the two containers share a network interface.
            DnsAnswer::Loopback { containers, is_of_host } => {
                match self.best_service(containers, port) {
                    Some(service) if service.listens_at(self.set, port) => {
                        Destination::Found(service)
                    }
                    _ => Destination::Loopback { is_of_host },
                }
            }
            DnsAnswer::Missing(absence_certainty) => {
                self.no_such_service("service", host, namespace, absence_certainty)
            }
            DnsAnswer::External => Destination::External,
            DnsAnswer::Unknown(why) => Destination::Unknown(why.into()),
        }
    }

    /// Picks a Service that leads to a server or a proxy, preferably one that listens at `port`.
    fn best_service(&self, services: Vec<&'s Object>, port: u16) -> Option<ResolvedService<'s>> {
        let mut usable = Vec::new();
        for service in services {
            if let Destination::Found(resolved) = self.follow_service(service, None) {
                usable.push(resolved);
            }
        }
        // `false` sorts first, so this is the first Service that listens, or else the first of all.
        usable.into_iter().min_by_key(|service| !service.listens_at(self.set, port))
    }

    /// Resolves a host as a pod does: first by its hosts file, then by the cluster's DNS.
    fn resolve_in_pod(&self, host: &str, client: &Workload<'_>) -> Destination<'s> {
        let Some(pod) = client.object.at(&client.pod_spec()) else { return Destination::External };
        let has_host_network = pod["hostNetwork"] == true;

        let alias_address = host_alias_address(pod, host);
        if is_loopback(alias_address.unwrap_or(host)) {
            return Destination::Loopback { is_of_host: has_host_network };
        }
        if alias_address.is_some() {
            return Destination::External;
        }

        // With other DNS settings, a name may resolve although no Service has it.
        let has_other_dns = has_host_network
            || matches!(json::text(pod, "/dnsPolicy"), "None" | "Default")
            || !json::list(pod, "/dnsConfig/searches").is_empty();
        let absence_certainty = FactSource::written_if(
            !has_other_dns,
            "the pod's own DNS settings do not resolve this name",
        );
        self.resolve_in_cluster(host, client.object, absence_certainty)
    }

    /// Resolves a host by the cluster's DNS. `absence_certainty` says how sure it is that a name
    /// without a Service does not resolve. It is a guess if the pod has its own DNS settings.
    fn resolve_in_cluster(
        &self,
        host: &str,
        client: &Object,
        absence_certainty: FactSource,
    ) -> Destination<'s> {
        let ClusterHost { labels, has_suffix: has_cluster_suffix } = ClusterHost::new(host);
        let own_namespace = client.namespace();

        // The forms are `SERVICE`, `POD.SERVICE`, `SERVICE.NAMESPACE` and `POD.SERVICE.NAMESPACE`.
        let (pod, name, mut namespace) = match labels[..] {
            [name] => (None, name, own_namespace),
            [pod, name] if !has_cluster_suffix && self.is_pod_name(pod, name, own_namespace) => {
                (Some(pod), name, own_namespace)
            }
            [name, namespace] => (None, name, namespace),
            [pod, name, namespace] => (Some(pod), name, namespace),
            _ => return Destination::External,
        };

        // Manifests without a namespace are read as being in `default`, but may be applied to any
        // namespace. So `redis.shop.svc` may mean their own Service `redis`, although they have no
        // workload in `shop`.
        let may_be_own_namespace = has_cluster_suffix
            && !self.namespaces.contains(namespace)
            && own_namespace == "default";
        if may_be_own_namespace && self.has_service("default", name) {
            namespace = "default";
        }

        match self.set.named("Service", namespace, name) {
            Some(service) => self.follow_service(service, pod),
            None if self.namespaces.contains(namespace) => {
                self.service_not_in_namespace(name, namespace, absence_certainty)
            }
            None => Destination::External,
        }
    }

    /// Whether the host `first.second` means `POD.SERVICE`, and not `SERVICE.NAMESPACE`.
    fn is_pod_name(&self, first: &str, second: &str, own_namespace: &str) -> bool {
        self.has_service(own_namespace, second) && !self.has_service(second, first)
    }

    fn has_service(&self, namespace: &str, name: &str) -> bool {
        self.set.named("Service", namespace, name).is_some()
    }

    /// Returns the destination for a Service that the manifests do not define in this namespace.
    fn service_not_in_namespace(
        &self,
        name: &str,
        namespace: &str,
        absence_certainty: FactSource,
    ) -> Destination<'s> {
        // For example, a HelmRelease `cache` may create the Service `cache-master`.
        let creator = self.service_creators.iter().find(|creator| name.contains(creator.name()));
        if let Some(creator) = creator {
            return Destination::Unknown(format!("{} may create its Service", creator.key()));
        }

        match self.server_services.get(name) {
            // `default` may only mean that a manifest has no namespace. Both may end up in the same
            // one.
            Some(elsewhere) if namespace == "default" || elsewhere.namespace == "default" => {
                Destination::DependsOnNamespace(format!(
                    "it depends on the namespace that {elsewhere} and its client are applied to; \
                     state the namespace of both"
                ))
            }
            Some(elsewhere) => Destination::Missing {
                why: format!(
                    "Service {name} is in namespace {}, not in {namespace}",
                    elsewhere.namespace
                ),
                namespace: elsewhere.namespace.clone(),
                source: absence_certainty,
            },
            None if self.redis_in(namespace).is_empty() => Destination::External,
            None => self.no_such_service("Service", name, namespace, absence_certainty),
        }
    }

    /// Returns the destination for a name that nothing has, and suggests a Service of a Redis.
    /// `kind` is the word for messages: `Service` in Kubernetes, `service` in Compose.
    fn no_such_service(
        &self,
        kind: &str,
        name: &str,
        namespace: &str,
        absence_certainty: FactSource,
    ) -> Destination<'s> {
        let services = self.redis_in(namespace).iter().flat_map(|redis| &redis.server.services);
        let known_names =
            services.filter_map(|service| self.set.get(&service.key)).map(Object::written_name);
        // `false` sorts first: prefer a name that the client may have mistyped, then one that is
        // not headless.
        let nearest = known_names.min_by_key(|known_name| {
            (!is_typo_of(known_name, name), known_name.ends_with("headless"), *known_name)
        });

        let is_misspelled = nearest.is_some_and(|known_name| is_typo_of(known_name, name));
        // A typo such as `redsi` is clearly meant for this Redis. An unrelated name such as
        // `sessions` may be deployed by other files, so that fault is a guess. If the absence is
        // itself a guess, no fault is reported.
        let source = if is_misspelled {
            absence_certainty
        } else if absence_certainty == FactSource::Written {
            FactSource::inferred(HOST_NOT_DEPLOYED_ELSEWHERE)
        } else {
            return Destination::Unknown(format!(
                "there is no {kind} {name}, and its network may have other hosts"
            ));
        };

        let suggestion =
            nearest.map_or_default(|known_name| format!("; Redis has the {kind} {known_name}"));
        Destination::Missing {
            why: format!("there is no {kind} {name}{suggestion}"),
            namespace: namespace.into(),
            source,
        }
    }

    /// Finds the servers or the proxy that a Service selects. `pod` is set if the host names one
    /// pod of the Service.
    fn follow_service(&self, service: &'s Object, pod: Option<&str>) -> Destination<'s> {
        let is_external_name = service.str_at("/spec/type") == Some("ExternalName");
        if service.at("/spec/selector").is_none() || is_external_name {
            return Destination::External;
        }

        let selected: Vec<ObjectKey> = self
            .set
            .selectable_workloads(service)
            .iter()
            .filter(|workload| service_selects(service, workload))
            .map(|workload| workload.object.key())
            .collect();
        let Some(first_workload) = selected.first() else {
            return self.service_without_pods(service);
        };

        let servers: Vec<_> = selected
            .iter()
            .filter_map(|workload| self.servers.get(workload))
            .flatten()
            .copied()
            .collect();
        let proxy = selected.iter().find_map(|workload| self.proxies.get(workload).copied());
        if servers.is_empty() && proxy.is_none() {
            return Destination::Unknown(format!(
                "it leads to {first_workload}, which is no known Redis or proxy"
            ));
        }

        let name = service.name();
        if pod.is_some() && !is_headless(service) {
            let why =
                format!("only a headless Service gives pods a name, and {name} has a cluster IP");
            return self.broken_service(service, why);
        }

        let namespace = service.namespace();
        let pod_prefix = pod.map_or_default(|pod| format!("{pod}."));
        Destination::Found(ResolvedService {
            service,
            host: format!("{pod_prefix}{name}.{namespace}.svc.cluster.local"),
            names_one_pod: pod.is_some(),
            servers,
            proxy,
            port: None,
            obstacle: None,
        })
    }

    /// Returns the destination for a Service whose selector matches no pod template.
    fn service_without_pods(&self, service: &Object) -> Destination<'s> {
        let name = service.name();

        // A pod with RBAC permissions may add labels later, such as `role: master`.
        let has_role_binding = !self.set.of_kind("RoleBinding", service.namespace()).is_empty();
        if has_role_binding || !self.service_creators.is_empty() {
            return Destination::Unknown(format!(
                "Service {name} selects labels that no pod has at its start"
            ));
        }

        self.broken_service(service, format!("Service {name} selects no pod"))
    }

    /// Returns the destination for a Service that exists and does not give the client a pod.
    fn broken_service(&self, service: &Object, why: String) -> Destination<'s> {
        // The fault is certain only if the Service has the name of one that leads to Redis.
        // Otherwise other files may deploy its pods.
        let has_name_of_server = self.server_services.contains_key(service.name());
        Destination::Missing {
            why,
            namespace: service.namespace().into(),
            source: FactSource::written_if(has_name_of_server, HOST_NOT_DEPLOYED_ELSEWHERE),
        }
    }

    /// Whether the manifests show every port at which a server can be reached in its pod.
    fn server_has_known_ports(&self, server: &Server) -> bool {
        let key = &server.id.workload;
        let workload = self.set.get(key).and_then(Workload::of);
        // A sidecar may forward other ports to Redis.
        let has_relay = workload.as_ref().is_some_and(has_relay_container);
        // If the image or a script decides how Redis starts, it may set other ports.
        let has_hidden_start =
            self.redis_behind(key).iter().any(|redis| redis.hidden_start.is_some());
        if has_relay || has_hidden_start {
            return false;
        }

        ["port", "tls-port"].iter().all(|name| server.config.unknown(name).is_none())
    }
}

/// Whether an object is a custom resource whose controller may create the Services of a Redis.
fn may_create_services(object: &Object) -> bool {
    if is_built_in(object.api_version()) {
        return false;
    }

    let kind = object.kind().to_lowercase();
    products::mentions_any_server(&kind)
        || SERVICE_CREATOR_KINDS.iter().any(|word| kind.contains(word))
}

fn runs_rabbitmq(workload: &Workload<'_>) -> bool {
    workload.containers().any(|container| json::text(container.json, "/image").contains("rabbitmq"))
}

fn creates_acl_users(object: &Object) -> bool {
    object.json.to_string().to_lowercase().contains("setuser")
}

/// Whether a container of the workload may pass connections from its own ports on to Redis.
fn has_relay_container(workload: &Workload<'_>) -> bool {
    let mut images = workload.containers().map(|container| container.image());
    images.any(|image| image.is_relay() && !image.base().contains("exporter"))
}

fn is_headless(service: &Object) -> bool {
    service.str_at("/spec/clusterIP") == Some("None")
}

/// Returns the IP address that the `hostAliases` of a pod spec give to a host.
fn host_alias_address<'p>(pod: &'p Value, host: &str) -> Option<&'p str> {
    for alias in json::list(pod, "/hostAliases") {
        if json::list(alias, "/hostnames").iter().any(|name| name == host) {
            return Some(json::text(alias, "/ip"));
        }
    }
    None
}

/// One port of a Service at which a server or a proxy answers.
#[derive(Clone, Copy)]
pub(super) struct ServiceEntrance<'s> {
    pub(super) port: u16,
    pub(super) tls: bool,
    pub(super) workload: &'s ObjectKey,
    /// `None` if a proxy answers.
    pub(super) server: Option<NetworkServer<'s>>,
}

impl ServiceEntrance<'_> {
    pub(super) fn is_sentinel(&self) -> bool {
        self.server.is_some_and(|server| server.is_sentinel)
    }

    /// Returns the port of the pod that this port of the Service leads to. For a proxy, both are
    /// taken to be the same.
    pub(super) fn pod_port(&self) -> u16 {
        let Some(NetworkServer { server, .. }) = self.server else { return self.port };
        match &server.tls {
            Some(tls) if self.tls => tls.port,
            _ => server.port,
        }
    }
}

impl<'s> ResolvedService<'s> {
    /// Returns the ports of the Service at which its proxy or one of its servers answers.
    pub(super) fn entrances(&self, set: &ObjectIndex<'_>) -> Vec<ServiceEntrance<'s>> {
        let mut entrances = Vec::new();

        if let Some(proxy) = self.proxy {
            let key = self.service.key();
            for service in proxy.services.iter().filter(|service| service.key == key) {
                entrances.push(ServiceEntrance {
                    port: service.port,
                    tls: service.tls,
                    workload: &proxy.id.workload,
                    server: None,
                });
            }
        }

        for &server in &self.servers {
            entrances.extend(self.server_entrances(set, server));
        }
        entrances
    }

    fn server_entrances(
        &self,
        set: &ObjectIndex<'_>,
        target: NetworkServer<'s>,
    ) -> Vec<ServiceEntrance<'s>> {
        let server = target.server;
        let workload = &server.id.workload;
        let entrance = |port, tls| ServiceEntrance { port, tls, workload, server: Some(target) };
        let mut entrances = Vec::new();

        if is_headless(self.service) {
            // The name resolves to the pods, so the client connects to their own ports.
            entrances.push(entrance(server.port, false));
            if let Some(tls) = &server.tls {
                entrances.push(entrance(tls.port, true));
            }
        } else {
            let key = self.service.key();
            let pod_services = server.pod_services(set).into_iter().map(|(_, service)| service);
            for service in server.services.iter().cloned().chain(pod_services) {
                if service.key == key {
                    entrances.push(entrance(service.port, service.tls));
                }
            }
        }

        // `port 0` turns a port of Redis off.
        entrances.retain(|entrance| entrance.port != 0);
        entrances
    }

    fn listens_at(&self, set: &ObjectIndex<'_>, port: u16) -> bool {
        self.entrances(set).iter().any(|entrance| entrance.port == port)
    }

    /// Whether the manifests show every port of the Service's pods that leads to Redis.
    pub(super) fn has_known_ports(&self, network: &RedisNetwork<'_>) -> bool {
        self.proxy.is_none()
            && self.servers.iter().all(|target| network.server_has_known_ports(target.server))
    }
}
