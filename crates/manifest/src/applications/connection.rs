//! Turns a Redis address in a container's settings into a connection.
//!
//! A connection records two things: how a test client can connect in the same way (its [`Dial`]),
//! and the [`ConnectionFault`] that the manifests show, if any.
//!
//! An entrance is a port of a Service at which a Redis, a Sentinel or a proxy answers.

use super::{
    client::{BundledSetting, ClientContainer},
    destination::{
        Destination, REDIS_PORT, RedisNetwork, ResolvedService, SENTINEL_PORT, ServiceEntrance,
    },
    fault::{ConnectionFault, ConnectionFaultKind},
    login::{self, ClientLogin, ConfiguredLogin},
    policies::{self, PluginPolicy, PolicyAccess},
};
use crate::{
    FactSource, Object, ObjectIndex, ObjectKey, Place, Workload,
    compose::ComposeService,
    object::index::service_selects,
    redis::roles::{
        Redis,
        clients::{
            configured::{ConfiguredAddress, FactSources},
            settings::ContainerSetting,
        },
    },
};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// Words in the names of Services and variables that are meant for reading.
const READER_WORDS: [&str; 6] = ["read", "reader", "readonly", "replica", "ro", "slave"];

/// Whether the name of a Service or a variable says that it is meant for reading only.
pub fn is_for_readers(name: &str) -> bool {
    name.to_lowercase()
        .split(['-', '_', '.'])
        .any(|word| READER_WORDS.contains(&word.trim_end_matches('s')))
}

/// The end of a connection that still has the settings from before an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outdated {
    Client,
    Redis,
}

/// The way in which one or more workloads are configured to reach a Redis.
#[derive(Clone, Debug)]
pub struct AppConnection {
    /// The workloads as reports name them: `Deployment shop/web`, or `service web`.
    pub clients: Vec<String>,
    /// The clients that may not use Redis at all. Each gets the address only from an env file that
    /// other programs get too.
    pub doubtful: BTreeSet<String>,
    /// The key of the first client.
    pub workload: ObjectKey,
    /// The labels of the first client's pods.
    pub labels: Map<String, Value>,
    /// The name of the setting that holds the address, such as `REDIS_URL`.
    pub setting: String,
    pub place: Place,
    /// The hosts and ports as they are written.
    pub address: String,
    /// The Redis workloads that the connection reaches or is meant to reach.
    pub(super) redis: Vec<ObjectKey>,
    /// Whether the address names a Redis of the manifests, and the client is outside its pods.
    pub(super) names_redis: bool,
    /// `None` if a test cannot try the connection.
    pub dial: Option<Dial>,
    pub fault: Option<ConnectionFault>,
    /// How certain each fact about the client is, such as its host, port and password.
    pub sources: FactSources,
    /// Why the manifests do not show whether the connection, or a part of it, works.
    pub unknown: Option<String>,
    /// A network plugin's policy that may block the connection. No run enforces it.
    pub plugin_policy: Option<PluginPolicy>,
    /// Whether the address leads outside the manifests.
    pub is_external: bool,
    /// Whether all clients only form the Redis Cluster, and use no data.
    pub is_cluster_setup: bool,
    /// Set if the container gets the setting only because it imports a whole env file, ConfigMap or
    /// Secret. `None` if the setting is written for this container alone.
    pub(super) bundled: Option<BundledSetting>,
    /// Whether the fault matters only on the assumption that the workload uses Redis. For example,
    /// a tool imports the ConfigMap of a web server, with its `REDIS_HOST`, and a NetworkPolicy
    /// admits only the web server.
    pub is_assumed: bool,
    /// Set if the connection exists only between an upgrade and the next restart of that end.
    pub outdated: Option<Outdated>,
    /// In an upgrade, the logins with which the clients reached a Redis before.
    pub old_logins: Vec<ClientLogin>,
}

/// The parameters with which a test client makes the same connection as an application.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dial {
    /// The fully qualified host names, each with its port.
    pub hosts: Vec<(String, u16)>,
    pub service: ObjectKey,
    /// The workload that answers.
    pub server: ObjectKey,
    pub via: Via,
    pub database: u32,
    pub tls: bool,
    pub login: ClientLogin,
    /// Whether the client writes through this connection, because it has no other address for that.
    pub writes: bool,
    /// What a test pod must have in common with the client, so that NetworkPolicies treat both
    /// alike: the namespace, and the result of [`policies::selector_matches`]. `None` unless
    /// NetworkPolicies decide whether the connection works.
    pub pod: Option<(String, Vec<bool>)>,
}

/// The way by which a client gets to Redis.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Via {
    Service,
    /// The client names a single pod.
    Pod,
    Proxy,
    /// The client asks Sentinels for the master. `login` is its login for the Sentinels.
    Sentinels {
        master: Option<String>,
        login: ClientLogin,
    },
}

/// Compares the port of an address with the ports of the Service that it leads to.
#[derive(Clone, Copy)]
struct PortMatch<'s> {
    /// The port that the client connects to. `None` for a bare host name.
    requested: Option<u16>,
    /// The default port for this kind of address.
    default: u16,
    /// The entrance (a port of the Service) that the client arrives at. `None` if neither Redis, a
    /// Sentinel nor a proxy answers at the requested port. If no port is requested, it is the one
    /// that suits the address best.
    at_requested_port: Option<ServiceEntrance<'s>>,
    /// The entrance that suits the address best, whatever port is requested. A message about a
    /// wrong port suggests this one.
    best_at_any_port: Option<ServiceEntrance<'s>>,
}

impl<'s> PortMatch<'s> {
    fn new(
        set: &ObjectIndex<'_>,
        configured: &ConfiguredAddress<'_>,
        service: &ResolvedService<'s>,
    ) -> Self {
        let address = &configured.address;
        let default = default_port(address.has_sentinels);
        let requested = service.port.or(address.is_url.then_some(default));

        let mut entrances = service.entrances(set);
        // `false` sorts first, so the entrance that differs least from the address comes first.
        entrances.sort_by_key(|entrance| {
            let has_other_role = entrance.is_sentinel() != address.has_sentinels;
            let has_other_tls = address.tls.is_some_and(|tls| tls != entrance.tls);
            (has_other_role, has_other_tls, entrance.port != default)
        });

        let nearest = entrances.first().copied();
        let exact = match requested {
            Some(port) => entrances.into_iter().find(|entrance| entrance.port == port),
            None => nearest,
        };
        Self { requested, default, at_requested_port: exact, best_at_any_port: nearest }
    }
}

/// The way from an address through a Service to a Redis.
struct RouteToRedis<'a> {
    /// The Services of all hosts of the address.
    services: &'a [ResolvedService<'a>],
    /// The first of them, which is the one that is checked.
    service: &'a ResolvedService<'a>,
    ports: PortMatch<'a>,
    /// The workload that answers: a Redis, a Sentinel or a proxy.
    server: &'a ObjectKey,
    /// The first Redis behind that workload.
    redis: &'a Redis,
}

impl RouteToRedis<'_> {
    fn via(&self, configured: &ConfiguredAddress<'_>, login: &ClientLogin) -> Via {
        match self.ports.at_requested_port {
            Some(entrance) if entrance.is_sentinel() => Via::Sentinels {
                master: configured.address.master.clone(),
                login: sentinel_login(configured, login),
            },
            // An entrance without a server belongs to a proxy.
            Some(ServiceEntrance { server: None, .. }) => Via::Proxy,
            _ if self.service.names_one_pod => Via::Pod,
            _ => Via::Service,
        }
    }

    /// Whether the address always leads to the same Redis pod.
    fn leads_to_one_pod(&self, via: &Via) -> bool {
        if self.services.len() != 1 {
            return false;
        }

        match via {
            Via::Pod => true,
            Via::Service => {
                self.service.servers.len() == 1 && self.redis.server.replicas == Some(1)
            }
            Via::Proxy | Via::Sentinels { .. } => false,
        }
    }
}

impl AppConnection {
    /// Returns a connection whose address has not been resolved yet.
    pub(super) fn new(
        workload: &Workload<'_>,
        setting: &ContainerSetting,
        address: String,
    ) -> Self {
        let setting_name =
            if setting.name.is_empty() { "an argument".into() } else { setting.name.clone() };
        Self {
            clients: vec![workload.object.report_name()],
            doubtful: BTreeSet::new(),
            workload: workload.object.key(),
            labels: workload.labels().clone(),
            setting: setting_name,
            place: setting.place.clone(),
            address,
            redis: Vec::new(),
            names_redis: false,
            dial: None,
            fault: None,
            sources: FactSources::default(),
            unknown: None,
            plugin_policy: None,
            is_external: false,
            is_cluster_setup: false,
            bundled: None,
            is_assumed: false,
            outdated: None,
            old_logins: Vec::new(),
        }
    }

    /// Whether an application evidently has the address of this Redis. A run that does not try such
    /// a connection does not pass.
    pub fn must_be_tried(&self) -> bool {
        let has_certain_client =
            !self.is_assumed && self.clients.iter().any(|client| !self.doubtful.contains(client));
        let is_of_application = has_certain_client && !self.is_cluster_setup;
        self.names_redis && is_of_application && self.outdated.is_none()
    }

    /// Says why no run can try the connection, although one must. `None` if a run can, or if the
    /// manifests show a fault.
    pub fn why_untestable(&self) -> Option<String> {
        if !self.must_be_tried() || self.dial.is_some() || self.fault.is_some() {
            return None;
        }
        Some(self.describe_untested(self.unknown.as_ref()?))
    }

    /// Whether a run logs in to this Redis with its own credentials, because those of the
    /// application are unknown.
    pub fn has_untested_login_to(&self, redis: &ObjectKey) -> bool {
        let has_test_login =
            self.dial.as_ref().is_some_and(|dial| dial.login == ClientLogin::TestCredentials);
        self.must_be_tried()
            && has_test_login
            && self.unknown.is_some()
            && self.redis.contains(redis)
    }

    pub fn describe_untested(&self, reason: &str) -> String {
        format!("{} of {} was not tested: {reason}", self.setting, self.describe_clients())
    }

    /// Describes the clients for a report: `Deployment shop/web and 2 more`.
    pub fn describe_clients(&self) -> String {
        match &self.clients[..] {
            [first, _, ..] => format!("{first} and {} more", self.clients.len() - 1),
            clients => clients.concat(),
        }
    }

    /// Resolves and checks one address of a client. Returns `None` if the address has nothing to do
    /// with a Redis.
    pub(super) fn resolve(
        network: &RedisNetwork<'_>,
        client: &ClientContainer<'_>,
        configured: &ConfiguredAddress<'_>,
    ) -> Option<Self> {
        let workload = &client.container.workload;
        let address = written_address(network, workload.object, configured);
        let mut connection = Self {
            sources: configured.sources.clone(),
            bundled: client.describe_bundled_setting(network, configured.setting),
            ..Self::new(workload, configured.setting, address)
        };

        if let Some(url_error) = configured.address.flaw {
            let source = FactSource::inferred("its library refuses such a URL, as most do");
            connection.address.clear();
            connection.add_fault_at_address(ConnectionFaultKind::Url, url_error, source);
            return Some(connection);
        }

        let mut services = Vec::new();
        let mut other_destinations = Vec::new();
        for (host, port) in &configured.address.hosts {
            match network.resolve(host, *port, workload) {
                Destination::Found(service) => services.push(service),
                destination => other_destinations.push(destination),
            }
        }

        if !services.is_empty() {
            // Only the first Service is checked, so those that the client can reach come first.
            services.sort_by_key(|service| service.obstacle.is_some());
            return connection.with_services(network, client, configured, &services);
        }
        // An address that neither leads to a Redis nor looks like one is for some other server.
        if !configured.is_certainly_redis {
            return None;
        }
        let destination = other_destinations.into_iter().next()?;
        connection.with_other_destination(network, client, configured, destination)
    }

    /// Returns a connection with a fault if a switch such as `redis.enabled: false` keeps the
    /// application from using a Redis of the set.
    pub(super) fn switched_off(
        network: &RedisNetwork<'_>,
        client: &ClientContainer<'_>,
        configured: &ConfiguredAddress<'_>,
    ) -> Option<Self> {
        let switch = configured.switched_off_by?;
        let connection = Self::resolve(network, client, configured)
            .filter(|connection| connection.dial.is_some())?;

        // A variable from a Secret that is not in the manifests may override a line of a file.
        let may_be_overridden = switch.is_in_file && client.has_hidden_settings;
        let not_overridden_source =
            FactSource::written_if(!may_be_overridden, "no other setting overrides this one");
        let fault = ConnectionFault {
            kind: ConnectionFaultKind::SwitchedOff,
            why: format!("{} switches it off", switch.name),
            place: switch.place.clone(),
            // The fault needs both facts, and `max` picks the less certain source.
            source: switch.source.clone().max(not_overridden_source),
        };
        Some(Self {
            dial: None,
            unknown: None,
            plugin_policy: None,
            bundled: None,
            fault: Some(fault),
            ..connection
        })
    }

    pub(super) fn has_fault(&self, kind: ConnectionFaultKind) -> bool {
        self.fault.as_ref().is_some_and(|fault| fault.kind == kind)
    }

    /// Adds a fault at the location of the address.
    fn add_fault_at_address(
        &mut self,
        kind: ConnectionFaultKind,
        why: impl Into<String>,
        source: FactSource,
    ) {
        self.add_fault(ConnectionFault {
            kind,
            why: why.into(),
            place: self.place.clone(),
            source,
        });
    }

    /// Keeps the first fault, unless that is a guess and the files prove the new one.
    fn add_fault(&mut self, fault: ConnectionFault) {
        let takes_precedence = match &self.fault {
            Some(first) => !self.sources.prove(first) && self.sources.prove(&fault),
            None => true,
        };
        if takes_precedence {
            self.fault = Some(fault);
        }
    }

    /// Completes a connection none of whose hosts is a Service of the set. Returns `None` if the
    /// address should be ignored.
    fn with_other_destination(
        mut self,
        network: &RedisNetwork<'_>,
        client: &ClientContainer<'_>,
        configured: &ConfiguredAddress<'_>,
        destination: Destination<'_>,
    ) -> Option<Self> {
        let workload = &client.container.workload;
        match destination {
            // The client is a sidecar of Redis or Sentinel, so `localhost` is right.
            Destination::Loopback { .. } if network.servers.contains_key(&self.workload) => {
                self.redis = workload_keys(&network.redis_behind(&self.workload));
                self.unknown =
                    Some(workload.object.platform().words.fill("it stays inside its {pod}"));
            }
            // Another container of the pod may answer at `localhost`.
            Destination::Loopback { .. } if workload.containers().count() > 1 => return None,
            // For example, a mounted file has `localhost`, and `REDIS_HOST` overrides it.
            Destination::Loopback { .. }
                if configured.setting.is_in_file && may_be_unused_default(network, client) =>
            {
                return None;
            }
            Destination::Loopback { is_of_host: false } => {
                let source = FactSource::inferred("its image runs no Redis of its own");
                self.add_fault_at_address(
                    ConnectionFaultKind::Host,
                    "this is the client's own container",
                    source,
                );
            }
            // The service uses the host's network, so `localhost` is the machine that runs Docker.
            Destination::Loopback { .. } if workload.object.platform().publishes_ports => {
                let source = FactSource::inferred("the host runs no Redis of its own");
                self.add_fault_at_address(
                    ConnectionFaultKind::Port,
                    "no service publishes this port",
                    source,
                );
            }
            Destination::Missing { why, namespace, source } => {
                self.add_fault_at_address(ConnectionFaultKind::Host, why, source);
                self.redis = workload_keys(network.redis_in(&namespace));
            }
            Destination::Unknown(why) => self.unknown = Some(why),
            Destination::DependsOnNamespace(why) => {
                self.names_redis = !network.servers.contains_key(&self.workload);
                self.unknown = Some(why);
            }
            // The loopback that remains is that of a Kubernetes node, for a pod with `hostNetwork`.
            // The caller never passes `Found`.
            Destination::External | Destination::Loopback { .. } | Destination::Found(_) => {
                self.is_external = true;
            }
        }
        Some(self)
    }

    /// Completes a connection whose hosts are Services of the set, at least one. Returns `None` if
    /// the address is not meant for a Redis, or if no Redis is behind the Service.
    fn with_services(
        mut self,
        network: &RedisNetwork<'_>,
        client: &ClientContainer<'_>,
        configured: &ConfiguredAddress<'_>,
        services: &[ResolvedService<'_>],
    ) -> Option<Self> {
        let service = &services[0];
        let ports = PortMatch::new(network.set, configured, service);
        if !configured.is_certainly_redis && ports.at_requested_port.is_none() {
            return None;
        }

        let server = match ports.at_requested_port.or(ports.best_at_any_port) {
            Some(entrance) => entrance.workload,
            None => &service.servers.first()?.server.id.workload,
        };
        let reached = reached_redis(network, server, ports.at_requested_port);
        self.redis = workload_keys(&reached);
        let redis = *reached.first()?;

        if let Some(obstacle) = &service.obstacle {
            self.add_fault_at_address(
                ConnectionFaultKind::Blocked,
                &obstacle.why,
                obstacle.source.clone(),
            );
            return Some(self);
        }

        let words = &client.container.workload.object.platform().words;
        if network.servers.contains_key(&self.workload) {
            self.unknown =
                Some(words.fill("connections from a {pod} of Redis itself are not checked"));
            return Some(self);
        }
        self.names_redis = true;
        if ports.at_requested_port.is_none() && !service.has_known_ports(network) {
            self.unknown = Some(words.fill(
                "the {manifests} do not show whether Redis listens on that port; give Redis the \
                 port as an argument",
            ));
            return Some(self);
        }

        let route = RouteToRedis { services, service, ports, server, redis };
        self.dial = Some(self.check_route(network, client, configured, &route));
        Some(self)
    }

    /// Checks the port, the network policies, the login, the database and the target of writes.
    /// Each check records its fault, or its reason for doubt, in `self`. Their order matters,
    /// because [`Self::add_fault`] prefers the first fault.
    ///
    /// Returns the parameters with which a test tries the connection.
    fn check_route(
        &mut self,
        network: &RedisNetwork<'_>,
        client: &ClientContainer<'_>,
        configured: &ConfiguredAddress<'_>,
        route: &RouteToRedis<'_>,
    ) -> Dial {
        let workload = &client.container.workload;
        let service = route.service.service;
        let entrance = route.ports.at_requested_port;

        let tls = configured.address.tls.unwrap_or(entrance.is_some_and(|entrance| entrance.tls));
        match &entrance {
            None => self.report_wrong_port(route),
            Some(entrance) if route.service.has_known_ports(network) => {
                if route.ports.requested.is_none() {
                    self.check_default_port(client, entrance);
                }
                self.check_tls(entrance, tls);
            }
            // The manifests do not show all ports, so a mismatch would prove nothing.
            Some(_) => {}
        }

        let ConfiguredLogin { login, why_unknown } =
            login::read(network.set, configured, client, route.redis);
        if login == ClientLogin::Anonymous {
            self.sources.password = login::source_of_missing_password(configured, client);
        }
        self.unknown = why_unknown;

        let pod = entrance
            .and_then(|entrance| self.check_policies(network.set, workload, service, &entrance));

        let via = route.via(configured, &login);
        let database = configured.address.database.unwrap_or(0);
        if via != Via::Proxy {
            if let Some(fault) = login::fault(network, &login, configured, route.redis) {
                self.add_fault(fault);
            }
            self.check_database(database, route.redis);
        }

        let is_for_reading =
            is_for_readers(&self.setting) || is_for_readers(service.written_name());
        let is_long_running = workload.lasts();
        let writes = is_long_running && !is_for_reading;
        if writes && route.leads_to_one_pod(&via) && network.fails_over(route.redis) {
            let why = "it writes to one Redis, which is a replica after a failover";
            self.add_fault_at_address(ConnectionFaultKind::Replica, why, FactSource::Written);
        }

        Dial {
            hosts: self.hosts_to_dial(route),
            service: service.key(),
            server: route.server.clone(),
            via,
            database,
            tls,
            login,
            writes,
            pod,
        }
    }

    /// Returns the fully qualified hosts and the ports that a test client connects to.
    fn hosts_to_dial(&self, route: &RouteToRedis<'_>) -> Vec<(String, u16)> {
        let ports = &route.ports;
        let port = match (ports.requested, ports.at_requested_port) {
            (Some(port), _) => port,
            // The address has no port, and the client is taken to find the right one. If it cannot
            // (a port fault), the test dials the default port as the client would, and fails alike.
            (None, Some(entrance)) if !self.has_fault(ConnectionFaultKind::Port) => entrance.port,
            (None, _) => ports.default,
        };

        let services = route.services.iter();
        services.map(|service| (service.host.clone(), service.port.unwrap_or(port))).collect()
    }

    fn report_wrong_port(&mut self, route: &RouteToRedis<'_>) {
        let port = route.ports.requested.unwrap_or(route.ports.default);
        let name = route.service.service.written_name();
        let advice = match route.ports.best_at_any_port {
            Some(entrance) => format!("port {} does", entrance.port),
            None => "no port of it does: check its `targetPort`".into(),
        };

        let why = format!("port {port} of {name} does not lead to Redis; {advice}");
        self.add_fault_at_address(ConnectionFaultKind::Port, why, FactSource::Written);
    }

    /// Checks that a client whose address has no port finds Redis anyway.
    fn check_default_port(&mut self, client: &ClientContainer<'_>, entrance: &ServiceEntrance<'_>) {
        let port = entrance.port;
        let default = default_port(entrance.is_sentinel());
        if port == default || client.may_know_port(port) {
            return;
        }

        self.sources.port =
            FactSource::inferred("the application has no port in its code or its files");
        let why = format!("it names no port, so it connects to {default}, and Redis is at {port}");
        self.add_fault_at_address(ConnectionFaultKind::Port, why, FactSource::Written);
    }

    fn check_tls(&mut self, entrance: &ServiceEntrance<'_>, client_uses_tls: bool) {
        if entrance.tls == client_uses_tls {
            return;
        }

        let why = if client_uses_tls {
            "it uses TLS, and this port does not"
        } else {
            "this port needs TLS, and it uses none"
        };
        self.add_fault_at_address(ConnectionFaultKind::Tls, why, FactSource::Written);
    }

    fn check_database(&mut self, database: u32, redis: &Redis) {
        let Some(last) = last_database(redis) else { return };
        if database <= last {
            return;
        }

        let source = FactSource::written_if(
            !redis.is_cluster(),
            "its library selects a database in a cluster",
        );
        let why =
            format!("it selects database {database}, and the last database of Redis is {last}");
        self.add_fault_at_address(ConnectionFaultKind::Database, why, source);
    }

    /// Checks whether the network policies admit the connection. Returns the client's namespace and
    /// which pod selectors match the client, or `None` unless NetworkPolicies decide the
    /// connection.
    fn check_policies(
        &mut self,
        set: &ObjectIndex<'_>,
        client: &Workload<'_>,
        service: &Object,
        entrance: &ServiceEntrance<'_>,
    ) -> Option<(String, Vec<bool>)> {
        let server = Workload::of(set.get(entrance.workload)?)?;
        let mut access = policies::access(set, client, &server, entrance.pod_port());

        // To test policies, a run starts a pod with the client's labels. If the Service of Redis
        // selects those labels too, that pod would receive connections that are meant for Redis. So
        // the policies stay untested.
        let is_behind_service =
            service_selects(service, client) && service.namespace() == self.workload.namespace;
        if is_behind_service
            && matches!(access, PolicyAccess::Admitted | PolicyAccess::Blocked { .. })
        {
            access = PolicyAccess::Unknown("the Service of Redis selects its pods too".into());
        }

        match access {
            PolicyAccess::Open => return None,
            PolicyAccess::LeftToPlugin(policy) => {
                self.unknown.get_or_insert_with(|| {
                    format!("its network policies were not tested: {} may block it", policy.title)
                });
                self.plugin_policy = Some(policy);
                return None;
            }
            PolicyAccess::Unknown(why) => {
                self.unknown
                    .get_or_insert_with(|| format!("its network policies were not tested: {why}"));
                return None;
            }
            PolicyAccess::Blocked { why, place } => {
                let fault = ConnectionFault {
                    kind: ConnectionFaultKind::Blocked,
                    why,
                    place,
                    source: FactSource::Written,
                };
                self.add_fault(fault);
            }
            PolicyAccess::Admitted => {}
        }
        Some((self.workload.namespace.clone(), policies::selector_matches(set, client, &server)))
    }
}

fn default_port(is_sentinel: bool) -> u16 {
    if is_sentinel { SENTINEL_PORT } else { REDIS_PORT }
}

fn workload_keys(servers: &[&Redis]) -> Vec<ObjectKey> {
    servers.iter().map(|redis| redis.server.id.workload.clone()).collect()
}

/// Returns the hosts and ports of an address as the user's files spell them, separated by commas.
fn written_address(
    network: &RedisNetwork<'_>,
    client: &Object,
    configured: &ConfiguredAddress<'_>,
) -> String {
    let mut hosts = Vec::new();
    for (host, port) in &configured.address.hosts {
        let host = network.written_host(host, client);
        let port = port.map_or_default(|port| format!(":{port}"));
        hosts.push(format!("{host}{port}"));
    }
    hosts.join(",")
}

/// Returns every Redis that a client may reach through the workload `server`.
fn reached_redis<'s>(
    network: &RedisNetwork<'s>,
    server: &ObjectKey,
    entrance: Option<ServiceEntrance<'_>>,
) -> Vec<&'s Redis> {
    let may_pass_proxy = entrance.is_none_or(|entrance| entrance.server.is_none());
    match network.proxies.get(server) {
        Some(proxy) if may_pass_proxy => {
            proxy.backends.iter().flat_map(|backend| network.redis_behind(backend)).collect()
        }
        _ => network.redis_behind(server),
    }
}

/// Returns the client's login for the Sentinels, given its login for Redis. Unless the manifests
/// show both, the test uses its own credentials.
fn sentinel_login(configured: &ConfiguredAddress<'_>, redis_login: &ClientLogin) -> ClientLogin {
    let password = configured.sentinel_password.and_then(ContainerSetting::known_value);
    let user = configured.sentinel_user.map_or(Some(""), ContainerSetting::known_value);
    match (user, password) {
        (Some(user), Some(password))
            if *redis_login != ClientLogin::TestCredentials && !password.is_empty() =>
        {
            ClientLogin::given(user.into(), password.into())
        }
        _ => ClientLogin::TestCredentials,
    }
}

/// Returns the highest database number of a Redis, or `None` if the manifests do not show it.
fn last_database(redis: &Redis) -> Option<u32> {
    let config = &redis.server.config;
    let (setting, default) =
        if redis.is_cluster() { ("cluster-databases", "1") } else { ("databases", "16") };
    if config.unknown(setting).is_some() {
        return None;
    }

    let count = match config.value(setting) {
        Some(count) => count,
        // The default only applies if the manifests show the whole start command.
        None if redis.hidden_start.is_none() => default,
        None => return None,
    };
    count.parse::<u32>().ok()?.checked_sub(1)
}

/// Whether `localhost` in a mounted file may be a default that the client overrides or never uses.
fn may_be_unused_default(network: &RedisNetwork<'_>, client: &ClientContainer<'_>) -> bool {
    let object = client.container.workload.object;
    let has_redis_variable =
        client.settings.iter().any(|setting| !setting.is_in_file && setting.has_product_name());
    let is_built = object.compose().is_some_and(ComposeService::is_built);
    let may_be_overridden = has_redis_variable || client.has_hidden_settings || is_built;
    // Only a Compose service can show that it uses Redis, by naming it in `depends_on`.
    may_be_overridden || network.compose_dependencies(object).is_empty()
}
