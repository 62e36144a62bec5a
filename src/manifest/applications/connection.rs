//! Makes a connection of what a container is configured with: how to try it, and what the manifests
//! show to be wrong with it.

use super::{
    client::{Bundled, Client},
    destination::{Destination, Entrance, Found, Network},
    fault::{Fault, FaultKind},
    login,
    login::Login,
    policies,
    policies::{Access, PluginPolicy},
};
use crate::manifest::{
    ObjectKey, Place, Source, Workload,
    object::index::leads_to,
    redis::roles::{
        Redis,
        clients::{
            configured::{Configured, Sources},
            settings::Setting,
        },
    },
};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// Words in the names of Services and variables that are meant for reading.
const FOR_READERS: [&str; 6] = ["read", "reader", "readonly", "replica", "ro", "slave"];

pub(crate) fn is_for_readers(name: &str) -> bool {
    name.to_lowercase()
        .split(['-', '_', '.'])
        .any(|word| FOR_READERS.contains(&word.trim_end_matches('s')))
}

/// The end of a connection that still has the settings from before an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outdated {
    Client,
    Redis,
}

/// What one or more workloads are configured with to reach a Redis.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    /// `Deployment shop/web`, or `service web`.
    pub(crate) clients: Vec<String>,
    /// Those of them that have nothing but an env file which other programs have too.
    pub(crate) doubtful: BTreeSet<String>,
    /// The first of `clients`.
    pub(crate) workload: ObjectKey,
    pub(crate) labels: Map<String, Value>,
    /// `REDIS_URL`.
    pub(crate) setting: String,
    pub(crate) place: Place,
    /// Hosts and ports as they are written.
    pub(crate) address: String,
    /// The Redis workloads that it reaches or is meant for.
    pub(super) redis: Vec<ObjectKey>,
    /// `None` if it cannot be tried.
    pub(crate) dial: Option<Dial>,
    pub(crate) fault: Option<Fault>,
    pub(crate) sources: Sources,
    /// What the manifests do not show.
    pub(crate) unknown: Option<String>,
    /// It may block the connection, and no run enforces it.
    pub(crate) plugin_policy: Option<PluginPolicy>,
    pub(crate) is_external: bool,
    /// All its clients only form the Cluster, and use no data.
    pub(crate) is_of_setup: bool,
    pub(super) bundled: Option<Bundled>,
    /// It has a fault, and only an env file that it shares with a client suggests that it uses
    /// Redis.
    pub(crate) is_assumed: bool,
    /// Set if it exists only between an upgrade and the next restart of that end.
    pub(crate) outdated: Option<Outdated>,
    /// At an upgrade, the logins with which its clients reached a Redis before.
    pub(crate) old_logins: Vec<Login>,
}

/// How a test client makes the same connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Dial {
    pub(crate) hosts: Vec<(String, u16)>,
    pub(crate) service: ObjectKey,
    /// The workload that answers.
    pub(crate) server: ObjectKey,
    pub(crate) via: Via,
    pub(crate) database: u32,
    pub(crate) tls: bool,
    pub(crate) login: Login,
    /// The client has no other address to write to.
    pub(crate) writes: bool,
    /// The client's namespace and [`policies::class`], if policies decide.
    pub(crate) pod: Option<(String, Vec<bool>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Via {
    Service,
    Pod,
    Proxy,
    Sentinels { master: Option<String>, login: Login },
}

impl Via {
    fn of(
        configured: &Configured<'_>,
        login: &Login,
        found: &Found<'_>,
        entrance: Option<&Entrance<'_>>,
    ) -> Self {
        match entrance {
            Some(entrance) if entrance.is_sentinel() => {
                let password = configured
                    .sentinel_password
                    .and_then(Setting::known)
                    .filter(|text| *login != Login::Ours && !text.is_empty());
                let login = password
                    .map_or(Login::Ours, |text| Login::Given { user: None, password: text.into() });
                Self::Sentinels { master: configured.address.master.clone(), login }
            }
            Some(Entrance { server: None, .. }) => Self::Proxy,
            _ if found.is_pinned => Self::Pod,
            _ => Self::Service,
        }
    }
}

impl Connection {
    pub(super) fn new(workload: &Workload<'_>, setting: &Setting, address: String) -> Self {
        Self {
            clients: vec![workload.object.subject()],
            doubtful: BTreeSet::new(),
            workload: workload.object.key(),
            labels: workload.labels().clone(),
            setting: if setting.name.is_empty() {
                "an argument".into()
            } else {
                setting.name.clone()
            },
            place: setting.place.clone(),
            address,
            redis: Vec::new(),
            dial: None,
            fault: None,
            sources: Sources::default(),
            unknown: None,
            plugin_policy: None,
            is_external: false,
            is_of_setup: false,
            bundled: None,
            is_assumed: false,
            outdated: None,
            old_logins: Vec::new(),
        }
    }

    /// `Deployment shop/web and 2 more`.
    pub(crate) fn client(&self) -> String {
        match &self.clients[..] {
            [first, _, ..] => format!("{first} and {} more", self.clients.len() - 1),
            clients => clients.concat(),
        }
    }

    /// `None` if the address has nothing to do with a Redis.
    pub(super) fn of(
        network: &Network<'_>,
        client: &Client<'_>,
        configured: &Configured<'_>,
    ) -> Option<Self> {
        let (workload, address) = (&client.container.workload, &configured.address);
        let shown = |(host, port): &(String, Option<u16>)| {
            format!(
                "{}{}",
                network.written(host, workload.object),
                port.map(|port| format!(":{port}")).unwrap_or_default()
            )
        };
        let shown = address.hosts.iter().map(shown).collect::<Vec<_>>().join(",");
        let bundled = client.bundled(network, configured.setting);
        let mut connection = Self {
            sources: configured.sources.clone(),
            bundled,
            ..Self::new(workload, configured.setting, shown)
        };
        if let Some(flaw) = address.flaw {
            connection.address.clear();
            connection.blame(
                FaultKind::Url,
                flaw,
                Source::inferred("its library refuses such a URL, as most do"),
            );
            return Some(connection);
        }
        let (mut found, mut others) = (Vec::new(), Vec::new());
        for (host, port) in &address.hosts {
            match network.resolve(host, *port, workload) {
                Destination::Found(service) => found.push(service),
                other => others.push(other),
            }
        }
        if !found.is_empty() {
            found.sort_by_key(|found| found.obstacle.is_some());
            return connection.reach(network, client, configured, &found).map(|()| connection);
        }
        let keys =
            |all: &[&Redis]| all.iter().map(|redis| redis.server.id.workload.clone()).collect();
        match others.into_iter().next().filter(|_| configured.is_redis)? {
            Destination::Loopback { .. } if network.servers.contains_key(&connection.workload) => {
                connection.redis = keys(&network.redis_behind(&connection.workload));
                connection.unknown = Some("it stays inside its pod".into());
            }
            Destination::Loopback { .. } if workload.containers().count() > 1 => return None,
            Destination::Loopback { .. }
                if configured.setting.is_in_file && may_be_unused_default(network, client) =>
            {
                return None;
            }
            Destination::Loopback { is_of_host: false } => {
                connection.blame(
                    FaultKind::Host,
                    "this is the client's own container",
                    Source::inferred("its image runs no Redis of its own"),
                );
            }
            Destination::Loopback { .. } if workload.object.is_of_compose() => {
                connection.blame(
                    FaultKind::Port,
                    "no service publishes this port",
                    Source::inferred("the host runs no Redis of its own"),
                );
            }
            Destination::Missing { why, namespace, source } => {
                connection.blame(FaultKind::Host, why, source);
                connection.redis = keys(network.redis_in(&namespace));
            }
            Destination::Unknown(why) => connection.unknown = Some(why),
            Destination::External | Destination::Loopback { .. } | Destination::Found(_) => {
                connection.is_external = true;
            }
        }
        Some(connection)
    }

    /// `None` unless a switch keeps the application from a Redis of the set.
    pub(super) fn switched_off(
        network: &Network<'_>,
        client: &Client<'_>,
        configured: &Configured<'_>,
    ) -> Option<Self> {
        let Setting { name, place, source, is_in_file, .. } = configured.switched_off_by?;
        let connection =
            Self::of(network, client, configured).filter(|connection| connection.dial.is_some())?;
        let is_final = !(*is_in_file && client.has_hidden_settings);
        let source =
            source.clone().max(Source::written_if(is_final, "no other setting overrides this one"));
        let fault = Fault {
            kind: FaultKind::SwitchedOff,
            why: format!("{name} switches it off"),
            place: place.clone(),
            source,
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

    pub(super) fn has_fault(&self, kind: FaultKind) -> bool {
        self.fault.as_ref().is_some_and(|fault| fault.kind == kind)
    }

    fn blame(&mut self, kind: FaultKind, why: impl Into<String>, source: Source) {
        self.add_fault(Fault { kind, why: why.into(), place: self.place.clone(), source });
    }

    /// The first fault counts, but a guess hides no fault that the files prove.
    fn add_fault(&mut self, fault: Fault) {
        if self
            .fault
            .as_ref()
            .is_none_or(|first| !self.sources.prove(first) && self.sources.prove(&fault))
        {
            self.fault = Some(fault);
        }
    }

    /// Completes a connection whose hosts are Services of the set.
    fn reach(
        &mut self,
        network: &Network<'_>,
        client: &Client<'_>,
        configured: &Configured<'_>,
        found: &[Found<'_>],
    ) -> Option<()> {
        let (set, address, first) = (network.set, &configured.address, &found[0]);
        let entrances = first.entrances(set);
        let usual_port = if address.has_sentinels { 26379 } else { 6379 };
        let port = first.port.or(address.is_url.then_some(usual_port));
        let rank = |entrance: &&Entrance<'_>| {
            (
                entrance.is_sentinel() != address.has_sentinels,
                address.tls.is_some_and(|tls| tls != entrance.tls),
                entrance.port != usual_port,
            )
        };
        let (nearest, exact) = (
            entrances.iter().min_by_key(rank),
            entrances
                .iter()
                .filter(|entrance| port.is_none_or(|port| port == entrance.port))
                .min_by_key(rank),
        );
        (configured.is_redis || exact.is_some()).then_some(())?;
        let server = exact
            .or(nearest)
            .map(|entrance| entrance.workload)
            .or_else(|| Some(&first.servers.first()?.0.id.workload))?;
        let behind = network
            .proxies
            .get(server)
            .filter(|_| exact.is_none_or(|entrance| entrance.server.is_none()));
        let all: Vec<&Redis> = behind
            .map_or(std::slice::from_ref(server), |proxy| &proxy.backends)
            .iter()
            .flat_map(|key| network.redis_behind(key))
            .collect();
        self.redis = all.iter().map(|redis| redis.server.id.workload.clone()).collect();
        let (redis, name) = (*all.first()?, first.service.written_name());
        if let Some((why, source)) = &first.obstacle {
            self.blame(FaultKind::Blocked, why, source.clone());
            return Some(());
        }
        if exact.is_none() && !first.has_known_ports(network)
            || network.servers.contains_key(&self.workload)
        {
            self.unknown = Some(
                "the manifests do not show what answers at its port, or it is in the pod of Redis"
                    .into(),
            );
            return Some(());
        }
        if exact.is_none() {
            let known = nearest.map_or_else(
                || "no port of it does: check its `targetPort`".into(),
                |entrance| format!("port {} does", entrance.port),
            );
            self.blame(
                FaultKind::Port,
                format!(
                    "port {} of {name} does not lead to Redis; {known}",
                    port.unwrap_or(usual_port)
                ),
                Source::Written,
            );
        }
        let tls = address.tls.unwrap_or(exact.is_some_and(|entrance| entrance.tls));
        if let Some(entrance) = exact.filter(|_| first.has_known_ports(network)) {
            self.check_entrance(client, entrance, port.is_some(), tls);
        }
        let (login, unknown) = login::read(set, configured, client, redis);
        if login == Login::Anonymous {
            self.sources.password = login::absence(configured, client);
        }
        let mut dial = Dial {
            hosts: Vec::new(),
            service: first.service.key(),
            server: server.clone(),
            database: address.database.unwrap_or(0),
            writes: client.container.workload.lasts()
                && !is_for_readers(&self.setting)
                && !is_for_readers(name),
            via: Via::of(configured, &login, first, exact),
            tls,
            login,
            pod: None,
        };
        self.unknown = unknown;
        dial.pod = exact.and_then(|entrance| {
            self.pass_policies(network, &client.container.workload, first, entrance)
        });
        if dial.via != Via::Proxy {
            login::fault(network, &dial.login, configured, redis)
                .into_iter()
                .for_each(|fault| self.add_fault(fault));
            self.check_database(dial.database, redis);
        }
        let is_one_pod = dial.via == Via::Pod
            || dial.via == Via::Service
                && first.servers.len() == 1
                && redis.server.replicas == Some(1);
        if dial.writes && is_one_pod && found.len() == 1 && network.fails_over(redis) {
            self.blame(
                FaultKind::Replica,
                "it writes to one Redis, which is a replica after a failover",
                Source::Written,
            );
        }
        // A run tries the fault that is reported.
        let exact =
            exact.filter(|_| self.fault.as_ref().is_none_or(|fault| fault.kind != FaultKind::Port));
        let port = port.or(exact.map(|entrance| entrance.port)).unwrap_or(usual_port);
        dial.hosts =
            found.iter().map(|found| (found.host.clone(), found.port.unwrap_or(port))).collect();
        self.dial = Some(dial);
        Some(())
    }

    fn check_entrance(
        &mut self,
        client: &Client<'_>,
        entrance: &Entrance<'_>,
        has_port: bool,
        tls: bool,
    ) {
        let (port, usual) = (entrance.port, if entrance.is_sentinel() { 26379 } else { 6379 });
        if !has_port && port != usual && !client.may_know_port(port) {
            self.sources.port =
                Source::inferred("the application has no port in its code or its files");
            self.blame(
                FaultKind::Port,
                format!("it names no port, so it connects to {usual}, and Redis is at {port}"),
                Source::Written,
            );
        }
        if entrance.tls != tls {
            let why = if tls {
                "it uses TLS, and this port does not"
            } else {
                "this port needs TLS, and it uses none"
            };
            self.blame(FaultKind::Tls, why, Source::Written);
        }
    }

    fn check_database(&mut self, database: u32, redis: &Redis) {
        let (name, default) =
            if redis.is_cluster() { ("cluster-databases", "1") } else { ("databases", "16") };
        let count =
            redis.server.config.value(name).or(redis.hidden_start.is_none().then_some(default));
        let count = count
            .filter(|_| redis.server.config.unknown(name).is_none())
            .and_then(|count| count.parse::<u32>().ok());
        if let Some(last) =
            count.and_then(|count| count.checked_sub(1)).filter(|last| database > *last)
        {
            let source = Source::written_if(
                !redis.is_cluster(),
                "its library selects a database in a cluster",
            );
            self.blame(
                FaultKind::Database,
                format!("it selects database {database}, and the last database of Redis is {last}"),
                source,
            );
        }
    }

    /// Applies the network policies. Returns [`Dial::pod`].
    fn pass_policies(
        &mut self,
        network: &Network<'_>,
        client: &Workload<'_>,
        found: &Found<'_>,
        entrance: &Entrance<'_>,
    ) -> Option<(String, Vec<bool>)> {
        let server = Workload::of(network.set.get(entrance.workload)?)?;
        let port = entrance.server.map_or(entrance.port, |(server, _)| {
            server.tls.as_ref().filter(|_| entrance.tls).map_or(server.port, |tls| tls.port)
        });
        // A test pod with these labels would get the connections of others.
        let is_behind_service =
            leads_to(found.service, client) && found.service.namespace() == self.workload.namespace;
        let access = match policies::access(network.set, client, &server, port) {
            Access::Admitted | Access::Blocked { .. } if is_behind_service => {
                Access::Unknown("the Service of Redis selects its pods too".into())
            }
            access => access,
        };
        match access {
            Access::Open => return None,
            Access::LeftToPlugin(policy) => {
                self.unknown.get_or_insert_with(|| {
                    format!("its network policies were not tested: {} may block it", policy.title)
                });
                self.plugin_policy = Some(policy);
                return None;
            }
            Access::Unknown(why) => {
                self.unknown
                    .get_or_insert_with(|| format!("its network policies were not tested: {why}"));
                return None;
            }
            Access::Blocked { why, place } => self.add_fault(Fault {
                kind: FaultKind::Blocked,
                why,
                place,
                source: Source::Written,
            }),
            Access::Admitted => {}
        }
        Some((self.workload.namespace.clone(), policies::class(network.set, client, &server)))
    }
}

/// Whether an address in a mounted file may be a default that the client replaces, or has no use
/// for.
fn may_be_unused_default(network: &Network<'_>, client: &Client<'_>) -> bool {
    let service = client.container.workload.object;
    let has_variable =
        client.settings.iter().any(|setting| !setting.is_in_file && setting.has_product_name());
    has_variable
        || client.has_hidden_settings
        || service.is_built()
        || network.dependencies(service).is_empty()
}
