//! What the applications of a set do with each Redis: their connections, its use, and the restore
//! of its backup.
//!
//! It reads the whole set as it is written. A stand-in for a missing Secret would decide whether a
//! password fits.

mod client;
mod connection;
mod destination;
mod fault;
mod login;
mod policies;
mod restore;
#[cfg(test)]
mod tests;
mod upgrade;
mod uses;
mod workers;

use self::{
    client::{Bundled, Client, Evidence},
    destination::{NOT_ELSEWHERE, Network},
    policies::UndecidedLink,
};
use super::{
    Container, Index, ManifestSet, Object, ObjectKey, Place, Roles, Source, Workload,
    redis::{
        relevant::left_alone,
        roles::{Command, Redis, Script},
    },
    render::compose::{Development, Names},
};
use crate::{
    base::{products, redact::Redactor},
    manifest::redis::roles::clients::{configured, settings::Setting},
};
pub(crate) use connection::{Connection, Dial, Outdated, Via, is_for_readers};
pub(crate) use fault::{Fault, FaultKind};
pub(crate) use login::{Login, NEEDLESS_PASSWORD};
pub(crate) use restore::Restore;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    fmt,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};
pub(crate) use upgrade::{changed_configuration, is_reloaded};
pub use uses::Use;
pub(crate) use uses::{Origin, Purpose};
pub(crate) use workers::{RunApplications, Workers, likely_workers};

const USES_SHARED_SETTING: &str = "it uses this setting, which it shares with other workloads";

#[derive(Default)]
pub(crate) struct Applications {
    /// Equal connections are one.
    pub(crate) connections: Vec<Connection>,
    /// Those of the whole set. A run applies only a part of it.
    pub(crate) names: Names,
    /// By Redis workload: indices into `connections`.
    by_redis: HashMap<ObjectKey, Vec<usize>>,
    hints: HashMap<ObjectKey, Vec<Vec<Purpose>>>,
    restores: HashMap<ObjectKey, Restore>,
    /// The workloads that have an address of a Redis.
    clients: BTreeSet<ObjectKey>,
    /// The workloads that only use Redis. Nothing that a test needs comes from their images.
    users: HashSet<ObjectKey>,
    /// By Redis workload: the namespaces, Services and policies that decide whether its connections
    /// work.
    surroundings: BTreeMap<ObjectKey, BTreeMap<ObjectKey, Object>>,
    passwords: BTreeSet<String>,
    /// [`Usage::unknown_policy`] by namespace.
    unknown_policies: HashMap<String, String>,
    undecided_links: HashMap<String, Vec<UndecidedLink>>,
    /// The Redis workloads of a Compose project for development.
    for_development: HashMap<ObjectKey, Development>,
}

/// The passwords are not shown.
impl fmt::Debug for Applications {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applications")
            .field("connections", &self.connections)
            .finish_non_exhaustive()
    }
}

/// What the applications do with one Redis.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) connections: Vec<Connection>,
    /// `None` if its use is unknown.
    pub(crate) purpose: Option<Purpose>,
    /// A client that uses it as a cache, whatever others do.
    pub(crate) cache: Option<Purpose>,
    pub(crate) restore: Option<Restore>,
    /// Why the NetworkPolicies that isolate it are not all that decides who reaches it.
    pub(crate) unknown_policy: Option<String>,
    /// Those of its namespace. The objects of a run lack the policies of network plugins.
    pub(crate) undecided_links: Vec<UndecidedLink>,
    /// What does not matter for its use is a hint.
    pub(crate) hides_findings: bool,
    /// `None` also if it only looks like a Redis for development, and a client or the user says
    /// what it is for.
    pub(crate) development: Option<Development>,
    /// Its findings are only compared with others, so their advice is not worked out.
    pub(crate) needs_no_advice: bool,
}

impl Usage {
    pub(crate) fn kind(&self) -> Option<Use> {
        self.purpose.as_ref().map(|purpose| purpose.kind)
    }

    pub(crate) fn is_stated(&self) -> bool {
        self.purpose.as_ref().is_some_and(|purpose| purpose.origin == Origin::Stated)
    }

    /// Whether the user or a setting of a client says that it is a cache, which grows until it is
    /// full.
    pub(crate) fn is_written_cache(&self) -> bool {
        self.purpose
            .as_ref()
            .is_some_and(|purpose| purpose.kind == Use::Cache && purpose.is_written())
    }

    /// Whether a client or the user shows that its data must be kept.
    pub(crate) fn needs_data(&self) -> bool {
        self.purpose
            .as_ref()
            .is_some_and(|purpose| purpose.kind != Use::Cache && purpose.origin != Origin::Settings)
    }
}

impl Applications {
    pub(crate) fn of_set(set: &ManifestSet) -> Self {
        let index = Index::of(set);
        Self::of(&index, &Roles::of_index(&index))
    }

    pub(crate) fn of(set: &Index<'_>, roles: &Roles) -> Self {
        let mut applications = Self::default();
        let Some(first) = roles.redis.first() else { return applications };
        let proxies = roles.proxies(set);
        let network = Network::of(set, roles, &proxies);
        let parts =
            roles.servers().map(|server| &server.id).chain(proxies.iter().map(|proxy| &proxy.id));
        let parts: HashSet<_> = parts
            .chain(roles.exporters.iter().map(|exporter| &exporter.id))
            .map(|id| (&id.workload, &id.pointer))
            .collect();
        let (mut all, mut doubtful) = (Vec::new(), Vec::new());
        for workload in set.all.workloads() {
            let key = workload.object.key();
            let mut is_user = key.kind != "Job";
            for container in workload.containers().filter(|container| !container.init) {
                let is_part = parts.contains(&(&key, &container.pointer));
                is_user &= !is_part && !may_set_redis_up(set, &container);
                if is_part {
                    continue;
                }
                let client = Client::of(set, &container);
                if client.settings.iter().any(Setting::is_bundled)
                    && client.evidence(&network) == Evidence::Nothing
                {
                    doubtful.push(container.clone());
                } else {
                    all.extend(applications.read(&network, &client));
                }
            }
            applications.users.extend(is_user.then_some(key));
        }
        // Reports name the first client.
        all.extend(
            doubtful
                .iter()
                .flat_map(|container| applications.read(&network, &Client::of(set, container))),
        );
        compare_bundles(&mut all);
        compare_clients(&network, &mut all);
        applications.clients =
            all.iter().filter(|one| !one.is_external).map(|one| one.workload.clone()).collect();
        let mut known = BTreeMap::new();
        for mut connection in all {
            if connection.redis.is_empty() {
                let near = network.redis_in(&connection.workload.namespace).first().copied();
                connection.redis.push(near.unwrap_or(first).server.id.workload.clone());
            }
            applications.add(set, connection, &mut known);
        }
        applications.for_development = set
            .all
            .objects
            .iter()
            .filter_map(|object| object.development().map(|kind| (object.key(), kind)))
            .collect();
        applications.unknown_policies = policies::enforced_in_part(set, roles);
        applications.undecided_links = policies::undecided_links(set, roles);
        let claims = restore::by_claim(set);
        let restores = roles.redis.iter().filter_map(|redis| {
            Some((redis.server.id.workload.clone(), restore::find(set, redis, &claims)?))
        });
        Self { restores: restores.collect(), names: Names::of(set.all), ..applications }
    }

    /// The connections of a set that has no Redis.
    pub(crate) fn without_redis(set: &Index<'_>) -> Self {
        let (roles, mut applications) = (Roles::default(), Self::default());
        let network = Network::of(set, &roles, &[]);
        let containers = set
            .all
            .workloads()
            .flat_map(|workload| workload.containers())
            .filter(|container| !container.init);
        let connections = containers
            .flat_map(|container| applications.read(&network, &Client::of(set, &container)))
            .collect();
        Self { connections, ..applications }
    }

    /// The connections of one container.
    fn read(&mut self, network: &Network<'_>, client: &Client<'_>) -> Vec<Connection> {
        let (container, workload, settings) =
            (client.container, &client.container.workload, &client.settings);
        let (off, configured): (Vec<_>, Vec<_>) =
            configured::all(settings).into_iter().partition(|one| one.switched_off_by.is_some());
        let mut found: Vec<_> = configured
            .iter()
            .filter_map(|one| Some((one, Connection::of(network, client, one)?)))
            .collect();
        let working: Vec<_> = found
            .iter()
            .filter(|(_, connection)| connection.fault.is_none())
            .map(|(one, _)| one.stem)
            .collect();
        let has_variable = found.iter().any(|(one, _)| !one.setting.is_in_file);
        // A file may have defaults that a variable overrides, and settings for other environments.
        found.retain(|(one, connection)| {
            !one.setting.is_in_file
                || connection.fault.is_none()
                || !has_variable && working.is_empty()
        });
        let writers = found.iter().filter_map(|(_, connection)| {
            Some((&connection.redis, connection.dial.as_ref().filter(|dial| dial.writes)?))
        });
        let writers: BTreeSet<_> =
            writers.map(|(redis, dial)| (redis.clone(), dial.hosts.clone())).collect();
        let mut connections = Vec::from_iter(
            off.iter().find_map(|one| Connection::switched_off(network, client, one)),
        );
        for (one, mut connection) in found {
            let beside = [one.password, one.sentinel_password]
                .into_iter()
                .flatten()
                .filter_map(|setting| setting.value.as_ref());
            self.passwords.extend(
                beside
                    .chain(&one.address.password)
                    .filter(|password| !password.starts_with('$'))
                    .cloned(),
            );
            if workload.object.lacks_part_of(&one.setting.name) && connection.fault.take().is_some()
            {
                (connection.dial, connection.unknown) =
                    (None, Some("a variable in its value is not set".into()));
            }
            // With two addresses of one Redis, either may be for reading.
            if writers
                .iter()
                .filter(|(redis, _)| redis.iter().any(|key| connection.redis.contains(key)))
                .count()
                > 1
            {
                connection.dial.iter_mut().for_each(|dial| dial.writes = false);
                connection.fault.take_if(|fault| fault.kind == FaultKind::Replica);
            }
            if connection.fault.is_some()
                && (working.contains(&one.stem)
                    || one.setting.is_in_file && client.has_hidden_settings)
            {
                connection.sources.host = Source::inferred("no other setting overrides this one");
            }
            if !container.image().is_official() {
                let hints = client.uses(network, one, &configured);
                if !hints.is_empty() || !one.only_mentions_a_cache() {
                    connection.redis.iter().for_each(|redis| {
                        self.hints.entry(redis.clone()).or_default().push(hints.clone());
                    });
                }
            }
            connections.push(connection);
        }
        for setting in settings
            .iter()
            .filter(|setting| setting.value.is_none() && configured::names_a_redis(setting))
        {
            connections.push(Connection {
                unknown: Some("no file holds its value".into()),
                ..Connection::new(workload, setting, String::new())
            });
        }
        if connections.iter().all(|connection| connection.address.is_empty())
            && let Some((redis, purpose)) = client.implied_queue(network)
        {
            self.hints.entry(redis).or_default().push(vec![purpose]);
        }
        if !connections.is_empty() && only_forms_cluster(network.set, container) {
            for connection in &mut connections {
                connection.is_of_setup = true;
            }
        }
        connections
    }

    /// Adds a connection, or its client to an equal one.
    fn add(&mut self, set: &Index<'_>, connection: Connection, known: &mut BTreeMap<u64, usize>) {
        let Connection { dial, address, fault, sources, unknown, redis, .. } = &connection;
        let address = dial.is_none().then_some(address);
        let key = BuildHasherDefault::<DefaultHasher>::default().hash_one((
            dial,
            address,
            fault.as_ref().map(|fault| (fault.kind, &fault.place, &fault.source)),
            sources,
            unknown,
            redis,
            connection.is_assumed,
            &connection.plugin_policy,
        ));
        let index = *known.entry(key).or_insert(self.connections.len());
        if let Some(equal) = self.connections.get_mut(index) {
            equal.clients.extend(connection.clients);
            equal.clients.dedup();
            equal.is_of_setup &= connection.is_of_setup;
            equal.doubtful.extend(connection.doubtful);
            return;
        }
        for redis in redis {
            self.by_redis.entry(redis.clone()).or_default().push(index);
            let (Some(dial), known) = (dial, self.surroundings.entry(redis.clone()).or_default())
            else {
                continue;
            };
            let namespace = dial.pod.as_ref().map(|(namespace, _)| namespace.as_str());
            let policies = namespace
                .into_iter()
                .flat_map(|namespace| set.of_kind("NetworkPolicy", namespace))
                .copied();
            for object in policies
                .chain(set.get(&dial.service))
                .chain(namespace.and_then(|name| set.named("Namespace", "", name)))
            {
                known.entry(object.key()).or_insert_with(|| object.clone());
            }
            if let Some(name) = namespace.filter(|name| *name != dial.server.namespace) {
                let made = Object::made(
                    json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } }),
                    Place::default(),
                );
                known.entry(made.key()).or_insert(made);
            }
        }
        self.connections.push(connection);
    }

    /// `stated` is the use that the config file gives this Redis.
    pub(crate) fn usage(&self, redis: &Redis, stated: Option<Use>, hides_findings: bool) -> Usage {
        let key = &redis.server.id.workload;
        let hints = self.hints.get(key).map_or(&[][..], Vec::as_slice);
        let purpose = match (stated, self.evident_cache(redis)) {
            // `gate` states this use too, so the config file may not be the evidence.
            (Some(Use::Cache), Some(evident)) => {
                Some(Purpose { origin: Origin::Stated, ..evident.clone() })
            }
            _ => stated.map(Purpose::stated).or_else(|| uses::infer(hints, redis)),
        };
        let is_written = purpose.as_ref().is_some_and(Purpose::is_written);
        Usage {
            development: self
                .for_development
                .get(key)
                .copied()
                .filter(|kind| hides_findings && kind.outweighs(stated.is_some(), is_written)),
            connections: self
                .by_redis
                .get(key)
                .into_iter()
                .flatten()
                .map(|index| self.connections[*index].clone())
                .collect(),
            purpose,
            cache: hints.iter().flatten().find(|purpose| purpose.kind == Use::Cache).cloned(),
            restore: self.restores.get(key).cloned(),
            unknown_policy: self.unknown_policies.get(&key.namespace).cloned(),
            undecided_links: self.undecided_links.get(&key.namespace).cloned().unwrap_or_default(),
            hides_findings,
            needs_no_advice: false,
        }
    }

    pub(crate) fn evident_cache(&self, redis: &Redis) -> Option<&Purpose> {
        uses::evident_cache(self.hints.get(&redis.server.id.workload)?, redis)
    }

    pub(crate) fn restores(&self, redis: &Redis) -> bool {
        self.restores.contains_key(&redis.server.id.workload)
    }

    pub(crate) fn only_uses_redis(&self, workload: &ObjectKey) -> bool {
        self.users.contains(workload)
    }

    /// One sentence about the objects that neither Redis nor its clients need; `None` if there are
    /// none.
    pub(crate) fn unrelated(&self, set: &ManifestSet, roles: &Roles) -> Option<String> {
        roles.servers().next()?;
        let index = Index::of(set);
        let related: HashSet<ObjectKey> =
            index.relevant_with(roles, self.clients.iter()).map(Object::key).collect();
        left_alone(
            set.objects.iter().filter(|object| !related.contains(&object.key())).map(Object::kind),
        )
    }

    /// One workload for each connection to this Redis, with the objects that decide whether it
    /// works.
    pub(crate) fn clients_of<'a>(&'a self, set: &'a Index<'a>, redis: &Redis) -> Vec<&'a Object> {
        let key = &redis.server.id.workload;
        let clients = self
            .by_redis
            .get(key)
            .into_iter()
            .flatten()
            .filter_map(|index| set.get(&self.connections[*index].workload));
        // The Service of a Compose service has its networks.
        let with_services = clients
            .filter_map(Workload::of)
            .flat_map(|client| set.selectors("Service", &client).chain([client.object]));
        with_services
            .chain(self.surroundings.get(key).into_iter().flat_map(BTreeMap::values))
            .collect()
    }

    /// Takes out the workloads that only use Redis.
    pub(crate) fn remove_from(&self, objects: &mut Vec<Object>) {
        objects.retain(|object| !self.users.contains(&object.key()));
    }

    /// Adds the namespaces, Services and policies that the connections to this Redis depend on.
    pub(crate) fn add_surroundings(&self, redis: &Redis, objects: &mut Vec<Object>) {
        let present: HashSet<ObjectKey> = objects.iter().map(Object::key).collect();
        let all = self.surroundings.get(&redis.server.id.workload).into_iter().flatten();
        let missing =
            all.filter(|(key, _)| !present.contains(key)).map(|(_, object)| object.clone());
        let (namespaces, others): (Vec<_>, Vec<_>) =
            missing.partition(|object| object.kind() == "Namespace");
        objects.splice(..0, namespaces);
        objects.extend(others);
    }

    pub(crate) fn teach_secrets(&self, redactor: &Redactor) {
        self.passwords.iter().for_each(|password| redactor.secret(password.as_bytes()));
    }

    /// Differs if a connection, a use or a restore does.
    pub(crate) fn fingerprint(&self) -> String {
        let connections: Vec<_> = self
            .connections
            .iter()
            .map(|one| {
                (
                    &one.address,
                    &one.dial,
                    one.fault.as_ref().map(|fault| fault.kind),
                    one.plugin_policy.is_some(),
                )
            })
            .collect();
        let uses: BTreeSet<_> = self
            .hints
            .iter()
            .flat_map(|(redis, hints)| {
                hints.iter().flatten().map(move |hint| (redis, hint.kind.to_string()))
            })
            .collect();
        let restores: BTreeSet<_> = self
            .restores
            .iter()
            .map(|(redis, restore)| (redis, &restore.file, restore.converts))
            .collect();
        let hash =
            BuildHasherDefault::<DefaultHasher>::default().hash_one((connections, uses, restores));
        format!(
            "{:x}",
            Sha256::digest(format!(
                "{hash}{:?}",
                self.surroundings
                    .values()
                    .flat_map(BTreeMap::values)
                    .map(Object::hash)
                    .collect::<Vec<_>>()
            ))
        )
    }
}

/// Whether a container has the tools to configure Redis or to label its pods, or may be a server
/// itself.
fn may_set_redis_up(set: &Index<'_>, container: &Container<'_>) -> bool {
    let mut text = format!(
        "{}{}{}",
        container.json["image"], container.json["command"], container.json["args"]
    );
    text.extend(
        set.mounted_files(container)
            .into_iter()
            .map(|file| file.content)
            .filter(|content| content.starts_with("#!")),
    );
    container.image().family().is_some()
        || products::mentions_redis_with(&text, "-cli")
        || ["kubectl", "operator"].iter().any(|word| text.contains(word))
        || container.ports().iter().any(|port| [6379, 26379].contains(port))
}

/// Whether a container of a Redis image creates a Cluster, and sends no command about data.
fn only_forms_cluster(set: &Index<'_>, container: &Container<'_>) -> bool {
    if container.image().family().is_none() {
        return false;
    }
    let mut commands = Script::all_commands(set, container);
    commands.retain(Command::is_redis_cli);
    commands.iter().any(Command::creates_cluster) && commands.iter().all(leaves_data_alone)
}

fn leaves_data_alone(command: &Command) -> bool {
    let has_any = |words: &[&str]| words.iter().any(|word| command.has_argument(word));
    has_any(&["--cluster", "cluster", "ping"]) && !has_any(&["call", "import"])
}

/// The programs that get one setting from one bundle.
#[derive(Default)]
struct Sharers {
    all: HashSet<String>,
    working: HashSet<String>,
    /// Something else shows that they use Redis.
    evident: HashSet<String>,
}

/// An env file that several workloads share shows that one of them uses Redis, and not that each
/// does.
fn compare_bundles(all: &mut [Connection]) {
    let keys = |one: &Connection| {
        let bundles = one.bundled.iter().flat_map(|bundled| &bundled.bundles);
        bundles.map(|bundle| (bundle.clone(), one.setting.clone())).collect::<Vec<_>>()
    };
    let mut sharers = HashMap::<_, Sharers>::new();
    for (one, Bundled { program, evidence, .. }) in
        all.iter().filter_map(|one| Some((one, one.bundled.as_ref()?)))
    {
        for key in keys(one) {
            let Sharers { all, working, evident } = sharers.entry(key).or_default();
            all.insert(program.clone());
            working.extend((one.dial.is_some() && one.fault.is_none()).then(|| program.clone()));
            evident.extend((*evidence > Evidence::Nothing).then(|| program.clone()));
        }
    }
    for one in all {
        let groups: Vec<&Sharers> = keys(one).iter().filter_map(|key| sharers.get(key)).collect();
        let Some(Bundled { program, .. }) =
            one.bundled.as_ref().filter(|bundled| bundled.evidence < Evidence::Written)
        else {
            continue;
        };
        let is_doubtful = groups.iter().any(|group| group.all.len() > 1)
            && groups.iter().all(|group| !group.evident.contains(program));
        let mut meant = groups.iter().flat_map(|group| [&group.working, &group.evident]);
        let is_for_another = meant.clone().any(|programs| !programs.is_empty())
            && meant.all(|programs| !programs.contains(program));
        one.is_assumed = one.fault.is_some() && is_for_another;
        one.doubtful.extend(one.clients.iter().filter(|_| is_doubtful).cloned());
        if one.is_assumed
            || one.fault.is_some() && groups.iter().any(|group| !group.working.is_empty())
        {
            one.sources.host = Source::inferred(USES_SHARED_SETTING);
        }
    }
}

/// Weighs the facts of each connection by what the other clients do.
fn compare_clients(network: &Network<'_>, all: &mut Vec<Connection>) {
    let reached: HashSet<ObjectKey> =
        all.iter().filter(|one| one.dial.is_some()).flat_map(|one| one.redis.clone()).collect();
    all.retain(|one| {
        !one.has_fault(FaultKind::SwitchedOff)
            || one.redis.iter().all(|redis| !reached.contains(redis))
    });
    let shared = |one: &Connection| (one.setting.clone(), one.place.clone());
    let working: HashSet<_> =
        all.iter().filter(|one| one.dial.is_some() && one.fault.is_none()).map(shared).collect();
    for connection in all.iter_mut() {
        if connection.fault.is_some() && working.contains(&shared(connection)) {
            connection.sources.host = Source::inferred(USES_SHARED_SETTING);
        }
        if connection.has_fault(FaultKind::Host) {
            let redis = connection.redis.iter().flat_map(|key| network.redis_behind(key));
            let mut unused = redis.filter(|redis| !reached.contains(&redis.server.id.workload));
            // A replica has no clients of its own, and a Redis without a Service may have it in
            // other files.
            let is_named = |redis: &Redis| {
                !redis.server.services.is_empty()
                    || network
                        .set
                        .named(
                            "Service",
                            &redis.server.id.workload.namespace,
                            connection.address.split(['.', ':']).next().unwrap_or_default(),
                        )
                        .is_some()
            };
            let meant = unused.find(|redis| {
                is_named(redis)
                    && (!redis.replicates || redis.server.replicas > Some(1) && reached.is_empty())
            });
            if let Some(fault) = connection
                .fault
                .as_mut()
                .filter(|fault| meant.is_some() && fault.source == Source::inferred(NOT_ELSEWHERE))
            {
                fault.source = Source::Written;
            }
            connection.redis = meant
                .map(|redis| redis.server.id.workload.clone())
                .or(connection.redis.first().cloned())
                .into_iter()
                .collect();
        }
    }
}
