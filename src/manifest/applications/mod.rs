//! What the applications of a set do with each Redis: their connections, its use, and the restore of its backup.
//!
//! It reads the whole set as it is written. A stand-in for a missing Secret would decide whether a password fits.

mod address;
mod client;
mod configured;
mod connection;
mod destination;
mod fault;
mod login;
pub(crate) mod policies;
mod restore;
mod settings;
#[cfg(test)]
mod tests;
mod upgrade;
mod uses;
mod workers;

use self::{
    client::Client,
    destination::{NOT_ELSEWHERE, Network},
};
use super::{
    Container, Index, ManifestSet, Object, ObjectKey, Place, Roles, Source,
    redis::roles::Redis,
    render::compose::{Development, Names},
};
use crate::base::{products, redact::Redactor};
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
pub(crate) use workers::{RunApplications, Workers};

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
    /// The workloads that only use Redis. Nothing that a test needs comes from their images.
    users: HashSet<ObjectKey>,
    /// By Redis workload: the namespaces, Services and policies that decide whether its connections work.
    surroundings: BTreeMap<ObjectKey, BTreeMap<ObjectKey, Object>>,
    passwords: BTreeSet<String>,
    /// The Redis workloads of a Compose project for development.
    for_development: HashMap<ObjectKey, Development>,
}

/// The passwords are not shown.
impl fmt::Debug for Applications {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applications").field("connections", &self.connections).finish_non_exhaustive()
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
    /// What does not matter for its use is a hint.
    pub(crate) hides_findings: bool,
    /// `None` also if it only looks like a Redis for development, and a client or the user says what it is for.
    pub(crate) development: Option<Development>,
}

impl Usage {
    pub(crate) fn kind(&self) -> Option<Use> {
        self.purpose.as_ref().map(|purpose| purpose.kind)
    }

    pub(crate) fn is_stated(&self) -> bool {
        self.purpose.as_ref().is_some_and(|purpose| purpose.origin == Origin::Stated)
    }

    /// Whether the user or a setting of a client says that it is a cache, which grows until it is full.
    pub(crate) fn is_written_cache(&self) -> bool {
        self.purpose.as_ref().is_some_and(|purpose| purpose.kind == Use::Cache && purpose.is_written())
    }

    /// Whether a client or the user shows that its data must be kept.
    pub(crate) fn needs_data(&self) -> bool {
        self.purpose.as_ref().is_some_and(|purpose| purpose.kind != Use::Cache && purpose.origin != Origin::Settings)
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
        let parts = roles.servers().map(|server| &server.id).chain(proxies.iter().map(|proxy| &proxy.id));
        let parts: HashSet<_> =
            parts.chain(roles.exporters.iter().map(|exporter| &exporter.id)).map(|id| (&id.workload, &id.pointer)).collect();
        let mut all = Vec::new();
        for workload in set.all.workloads() {
            let key = workload.object.key();
            let mut is_user = key.kind != "Job";
            for container in workload.containers().filter(|container| !container.init) {
                let is_part = parts.contains(&(&key, &container.pointer));
                is_user &= !is_part && !may_set_redis_up(set, &container);
                if !is_part {
                    all.extend(applications.read(&network, &container));
                }
            }
            applications.users.extend(is_user.then_some(key));
        }
        compare_clients(&network, &mut all);
        let mut known = BTreeMap::new();
        for mut connection in all {
            if connection.redis.is_empty() {
                let near = network.redis_in(&connection.workload.namespace).first().copied();
                connection.redis.push(near.unwrap_or(first).server.id.workload.clone());
            }
            applications.add(set, connection, &mut known);
        }
        applications.for_development =
            set.all.objects.iter().filter_map(|object| object.development().map(|kind| (object.key(), kind))).collect();
        let claims = restore::by_claim(set);
        let restores = roles.redis.iter().filter_map(|redis| Some((redis.server.id.workload.clone(), restore::find(set, redis, &claims)?)));
        Self { restores: restores.collect(), names: Names::of(set.all), ..applications }
    }

    /// The connections of one container.
    fn read(&mut self, network: &Network<'_>, container: &Container<'_>) -> Vec<Connection> {
        let (client, workload) = (Client::of(network.set, container), &container.workload);
        let (settings, configured) = (&client.settings, configured::all(&client.settings));
        let mut found: Vec<_> = configured.iter().filter_map(|one| Some((one, Connection::of(network, &client, one)?))).collect();
        let working: Vec<_> = found.iter().filter(|(_, connection)| connection.fault.is_none()).map(|(one, _)| one.stem).collect();
        let has_variable = found.iter().any(|(one, _)| !one.setting.is_in_file);
        // A file may have defaults that a variable overrides, and settings for other environments.
        found.retain(|(one, connection)| !one.setting.is_in_file || connection.fault.is_none() || !has_variable && working.is_empty());
        let writers =
            found.iter().filter_map(|(_, connection)| Some((&connection.redis, connection.dial.as_ref().filter(|dial| dial.writes)?)));
        let writers: BTreeSet<_> = writers.map(|(redis, dial)| (redis.clone(), dial.hosts.clone())).collect();
        let mut connections = Vec::new();
        for (one, mut connection) in found {
            let beside = [one.password, one.sentinel_password].into_iter().flatten().filter_map(|setting| setting.value.as_ref());
            self.passwords.extend(beside.chain(&one.address.password).filter(|password| !password.starts_with('$')).cloned());
            if workload.object.lacks_part_of(&one.setting.name) && connection.fault.take().is_some() {
                (connection.dial, connection.unknown) = (None, Some("a variable in its value is not set".into()));
            }
            // With two addresses of one Redis, either may be for reading.
            if writers.iter().filter(|(redis, _)| redis.iter().any(|key| connection.redis.contains(key))).count() > 1 {
                connection.dial.iter_mut().for_each(|dial| dial.writes = false);
                connection.fault.take_if(|fault| fault.kind == FaultKind::Replica);
            }
            if connection.fault.is_some() && (working.contains(&one.stem) || one.setting.is_in_file && client.has_hidden_settings) {
                connection.sources.host = Source::inferred("no other setting overrides this one");
            }
            if !container.image().is_official() {
                let hints = client.uses(network, one, &configured);
                if !hints.is_empty() || !one.only_mentions_a_cache() {
                    connection.redis.iter().for_each(|redis| self.hints.entry(redis.clone()).or_default().push(hints.clone()));
                }
            }
            connections.push(connection);
        }
        for setting in settings.iter().filter(|setting| setting.value.is_none() && configured::names_a_redis(setting)) {
            connections
                .push(Connection { unknown: Some("no file holds its value".into()), ..Connection::new(workload, setting, String::new()) });
        }
        if connections.iter().all(|connection| connection.address.is_empty())
            && let Some((redis, purpose)) = client.implied_queue(network)
        {
            self.hints.entry(redis).or_default().push(vec![purpose]);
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
        ));
        let index = *known.entry(key).or_insert(self.connections.len());
        if let Some(equal) = self.connections.get_mut(index) {
            equal.clients.extend(connection.clients);
            equal.clients.dedup();
            return;
        }
        for redis in redis {
            self.by_redis.entry(redis.clone()).or_default().push(index);
            let (Some(dial), known) = (dial, self.surroundings.entry(redis.clone()).or_default()) else { continue };
            let namespace = dial.pod.as_ref().map(|(namespace, _)| namespace.as_str());
            let policies = namespace.into_iter().flat_map(|namespace| set.of_kind("NetworkPolicy", namespace)).copied();
            for object in policies.chain(set.get(&dial.service)).chain(namespace.and_then(|name| set.named("Namespace", "", name))) {
                known.entry(object.key()).or_insert_with(|| object.clone());
            }
            if let Some(name) = namespace.filter(|name| *name != dial.server.namespace) {
                let made = Object::made(json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } }), Place::default());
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
            (Some(Use::Cache), Some(evident)) => Some(Purpose { origin: Origin::Stated, ..evident.clone() }),
            _ => stated.map(Purpose::stated).or_else(|| uses::infer(hints, redis)),
        };
        let is_written = purpose.as_ref().is_some_and(Purpose::is_written);
        Usage {
            development: self
                .for_development
                .get(key)
                .copied()
                .filter(|kind| hides_findings && kind.outweighs(stated.is_some(), is_written)),
            connections: self.by_redis.get(key).into_iter().flatten().map(|index| self.connections[*index].clone()).collect(),
            purpose,
            cache: hints.iter().flatten().find(|purpose| purpose.kind == Use::Cache).cloned(),
            restore: self.restores.get(key).cloned(),
            hides_findings,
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

    /// Takes out the workloads that only use Redis.
    pub(crate) fn remove_from(&self, objects: &mut Vec<Object>) {
        objects.retain(|object| !self.users.contains(&object.key()));
    }

    /// Adds the namespaces, Services and policies that the connections to this Redis depend on.
    pub(crate) fn add_surroundings(&self, redis: &Redis, objects: &mut Vec<Object>) {
        let present: HashSet<ObjectKey> = objects.iter().map(Object::key).collect();
        let all = self.surroundings.get(&redis.server.id.workload).into_iter().flatten();
        let missing = all.filter(|(key, _)| !present.contains(key)).map(|(_, object)| object.clone());
        let (namespaces, others): (Vec<_>, Vec<_>) = missing.partition(|object| object.kind() == "Namespace");
        objects.splice(..0, namespaces);
        objects.extend(others);
    }

    pub(crate) fn teach_secrets(&self, redactor: &Redactor) {
        self.passwords.iter().for_each(|password| redactor.secret(password.as_bytes()));
    }

    /// Differs if a connection, a use or a restore does.
    pub(crate) fn fingerprint(&self) -> String {
        let connections: Vec<_> =
            self.connections.iter().map(|one| (&one.address, &one.dial, one.fault.as_ref().map(|fault| fault.kind))).collect();
        let uses: BTreeSet<_> =
            self.hints.iter().flat_map(|(redis, hints)| hints.iter().flatten().map(move |hint| (redis, hint.kind.to_string()))).collect();
        let restores: BTreeSet<_> = self.restores.iter().map(|(redis, restore)| (redis, &restore.file, restore.converts)).collect();
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((connections, uses, restores));
        format!(
            "{:x}",
            Sha256::digest(format!(
                "{hash}{:?}",
                self.surroundings.values().flat_map(BTreeMap::values).map(Object::hash).collect::<Vec<_>>()
            ))
        )
    }
}

/// Whether a container has the tools to configure Redis or to label its pods, or may be a server itself.
fn may_set_redis_up(set: &Index<'_>, container: &Container<'_>) -> bool {
    let mut text = format!("{}{}{}", container.json["image"], container.json["command"], container.json["args"]);
    text.extend(set.mounted_files(container).into_iter().map(|file| file.content).filter(|content| content.starts_with("#!")));
    container.image().family().is_some()
        || products::mentions_redis_with(&text, "-cli")
        || ["kubectl", "operator"].iter().any(|word| text.contains(word))
        || container.ports().iter().any(|port| [6379, 26379].contains(port))
}

/// Weighs the facts of each connection by what the other clients do.
fn compare_clients(network: &Network<'_>, all: &mut [Connection]) {
    let reached: HashSet<ObjectKey> = all.iter().filter(|one| one.dial.is_some()).flat_map(|one| one.redis.clone()).collect();
    let shared = |one: &Connection| (one.setting.clone(), one.place.clone());
    let working: HashSet<_> = all.iter().filter(|one| one.dial.is_some() && one.fault.is_none()).map(shared).collect();
    for connection in all.iter_mut() {
        if connection.fault.is_some() && working.contains(&shared(connection)) {
            connection.sources.host = Source::inferred("it uses this setting, which it shares with other workloads");
        }
        if connection.fault.as_ref().is_some_and(|fault| fault.kind == FaultKind::Host) {
            let redis = connection.redis.iter().flat_map(|key| network.redis_behind(key));
            let mut unused = redis.filter(|redis| !reached.contains(&redis.server.id.workload));
            // A replica has no clients of its own, and a Redis without a Service may have it in other files.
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
            let meant =
                unused.find(|redis| is_named(redis) && (!redis.replicates || redis.server.replicas > Some(1) && reached.is_empty()));
            if let Some(fault) =
                connection.fault.as_mut().filter(|fault| meant.is_some() && fault.source == Source::inferred(NOT_ELSEWHERE))
            {
                fault.source = Source::Written;
            }
            connection.redis =
                meant.map(|redis| redis.server.id.workload.clone()).or(connection.redis.first().cloned()).into_iter().collect();
        }
    }
}
