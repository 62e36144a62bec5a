//! Analyzes how the applications of a set use each Redis: their connections, the purpose of the
//! Redis, and the restore of its backup.
//!
//! The set is all objects of the manifests. The analysis reads it as it is written, without the
//! placeholders that a run adds for missing objects. A placeholder for a missing Secret would
//! decide whether a password matches.
//!
//! The use of a Redis is cache, queue or store, and a purpose is a use with its evidence. A dial
//! holds the parameters with which a test client repeats an application's connection.

mod client;
mod connection;
mod containers;
mod cross_check;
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

use self::{client::ClientContainer, destination::RedisNetwork, policies::UndecidedLink};
use super::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Place, Roles, Workload,
    redis::{relevant::describe_unrelated_objects, roles::Redis},
    render::compose::{ComposeNames, Development},
};
use crate::base::redact::Redactor;
pub(crate) use connection::{AppConnection, Dial, Outdated, Via, is_for_readers};
pub(crate) use fault::{ConnectionFault, ConnectionFaultKind};
pub(crate) use login::{ClientLogin, NEEDLESS_PASSWORD};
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
pub(crate) use uses::{RedisPurpose, UseOrigin};
pub(crate) use workers::{RunApplications, Workers, likely_workers};

/// The result of analyzing all applications of a set.
#[derive(Default)]
pub(crate) struct ApplicationAnalysis {
    /// The distinct connections. Clients with equal connections share one entry.
    pub(crate) connections: Vec<AppConnection>,
    /// The Compose names of the whole set, of which a run applies only a part.
    pub(crate) names: ComposeNames,
    /// For each Redis workload, the indices of its entries in `connections`.
    by_redis: HashMap<ObjectKey, Vec<usize>>,
    /// For each Redis workload, one list of purposes per address that leads to it.
    purpose_hints: HashMap<ObjectKey, Vec<Vec<RedisPurpose>>>,
    /// The restore of each Redis workload that has one.
    restores: HashMap<ObjectKey, Restore>,
    /// The workloads that have an address of a Redis.
    clients: BTreeSet<ObjectKey>,
    /// The workloads that only use Redis. Nothing that a test needs comes from their images.
    pure_clients: HashSet<ObjectKey>,
    /// For each Redis workload, the namespaces, Services and policies that decide whether its
    /// connections work.
    surroundings: BTreeMap<ObjectKey, BTreeMap<ObjectKey, Object>>,
    /// The passwords of the clients, which reports must redact.
    passwords: BTreeSet<String>,
    /// [`RedisUsage::unknown_policy`] by namespace.
    unknown_policies: HashMap<String, String>,
    /// [`RedisUsage::undecided_links`] by namespace.
    undecided_links: HashMap<String, Vec<UndecidedLink>>,
    /// The Redis workloads that belong to a Compose project for development.
    for_development: HashMap<ObjectKey, Development>,
}

/// Hides the passwords.
impl fmt::Debug for ApplicationAnalysis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Applications")
            .field("connections", &self.connections)
            .finish_non_exhaustive()
    }
}

/// The way in which the applications use one Redis.
#[derive(Clone, Debug, Default)]
pub(crate) struct RedisUsage {
    pub(crate) connections: Vec<AppConnection>,
    /// `None` if the use of the Redis is unknown.
    pub(crate) purpose: Option<RedisPurpose>,
    /// The evidence that one client uses the Redis as a cache, whatever the others do.
    pub(crate) cache_evidence: Option<RedisPurpose>,
    pub(crate) restore: Option<Restore>,
    /// Why the NetworkPolicies that isolate the Redis are not all that decides who can reach it.
    pub(crate) unknown_policy: Option<String>,
    /// The links into the namespace of the Redis that a network plugin's policy may block. They are
    /// recorded here because the objects of a run lack those policies.
    pub(crate) undecided_links: Vec<UndecidedLink>,
    /// Whether a finding that does not matter for the use is only a hint.
    pub(crate) hides_findings: bool,
    /// The sign that this is a Redis for development. It is `None` also if the Redis only looks
    /// like one, and a client or the user states its use.
    pub(crate) development: Option<Development>,
    /// Whether the findings are only compared with others, so that their advice is not worked out.
    pub(crate) needs_no_advice: bool,
}

impl RedisUsage {
    pub(crate) fn kind(&self) -> Option<Use> {
        self.purpose.as_ref().map(|purpose| purpose.kind)
    }

    /// Whether the user has stated the use.
    pub(crate) fn is_stated(&self) -> bool {
        self.purpose.as_ref().is_some_and(|purpose| purpose.origin == UseOrigin::Stated)
    }

    /// Whether the user or a setting of a client says that the Redis is a cache, which grows until
    /// it is full.
    pub(crate) fn is_explicit_cache(&self) -> bool {
        self.purpose
            .as_ref()
            .is_some_and(|purpose| purpose.kind == Use::Cache && purpose.is_explicit())
    }

    /// Whether a client or the user shows that the data of the Redis must be kept.
    pub(crate) fn needs_data(&self) -> bool {
        self.purpose.as_ref().is_some_and(|purpose| {
            purpose.kind != Use::Cache && purpose.origin != UseOrigin::Settings
        })
    }
}

impl ApplicationAnalysis {
    pub(crate) fn from_set(set: &ManifestSet) -> Self {
        let index = ObjectIndex::new(set);
        Self::analyze(&index, &Roles::from_index(&index))
    }

    /// Analyzes the applications of a set. The result is empty if the set has no Redis.
    pub(crate) fn analyze(set: &ObjectIndex<'_>, roles: &Roles) -> Self {
        let mut applications = Self::default();
        let Some(first_redis) = roles.redis.first() else { return applications };
        let proxies = roles.proxies(set);
        let network = RedisNetwork::new(set, roles, &proxies);

        let mut connections = applications.read_workloads(&network, roles, &proxies);
        cross_check::weigh_bundled_settings(&mut connections);
        cross_check::weigh_against_other_clients(&network, &mut connections);
        applications.clients = connections
            .iter()
            .filter(|connection| !connection.is_external)
            .map(|connection| connection.workload.clone())
            .collect();

        let mut indices_by_hash = BTreeMap::new();
        for mut connection in connections {
            // Connections are reported with a Redis, so each needs one.
            if connection.redis.is_empty() {
                let nearby = network.redis_in(&connection.workload.namespace).first().copied();
                connection.redis.push(nearby.unwrap_or(first_redis).server.id.workload.clone());
            }
            applications.add_connection(set, connection, &mut indices_by_hash);
        }

        Self {
            for_development: development_workloads(set.manifests),
            unknown_policies: policies::partly_enforced_by_namespace(set, roles),
            undecided_links: policies::undecided_links(set, roles),
            restores: restores_by_redis(set, roles),
            names: ComposeNames::for_set(set.manifests),
            ..applications
        }
    }

    /// Reads the connections of a set that has no Redis.
    pub(crate) fn without_redis(set: &ObjectIndex<'_>) -> Self {
        let roles = Roles::default();
        let network = RedisNetwork::new(set, &roles, &[]);

        let mut applications = Self::default();
        for workload in set.manifests.workloads() {
            for container in workload.containers().filter(|container| !container.init) {
                let connections =
                    applications.read_container(&network, &ClientContainer::new(set, &container));
                applications.connections.extend(connections);
            }
        }
        applications
    }

    /// Adds a connection. If an equal one exists, adds only its clients to that one.
    fn add_connection(
        &mut self,
        set: &ObjectIndex<'_>,
        connection: AppConnection,
        indices_by_hash: &mut BTreeMap<u64, usize>,
    ) {
        let hash = hash_without_clients(&connection);
        let index = *indices_by_hash.entry(hash).or_insert(self.connections.len());
        if let Some(equal) = self.connections.get_mut(index) {
            equal.clients.extend(connection.clients);
            equal.clients.dedup();
            equal.is_cluster_setup &= connection.is_cluster_setup;
            equal.doubtful.extend(connection.doubtful);
            return;
        }

        for redis in &connection.redis {
            self.by_redis.entry(redis.clone()).or_default().push(index);
            let surroundings = self.surroundings.entry(redis.clone()).or_default();
            if let Some(dial) = &connection.dial {
                add_objects_of_dial(set, dial, surroundings);
            }
        }
        self.connections.push(connection);
    }

    /// Returns the connections to a Redis workload.
    fn connections_to(&self, redis: &ObjectKey) -> Vec<&AppConnection> {
        let Some(indices) = self.by_redis.get(redis) else { return Vec::new() };
        indices.iter().map(|index| &self.connections[*index]).collect()
    }

    /// Returns how the applications use one Redis. `stated` is the use that the config file gives
    /// it. With `hides_findings`, a finding that does not matter for the use is only a hint.
    pub(crate) fn usage(
        &self,
        redis: &Redis,
        stated: Option<Use>,
        hides_findings: bool,
    ) -> RedisUsage {
        let key = &redis.server.id.workload;
        let hints = self.purpose_hints.get(key).map_or(&[][..], Vec::as_slice);
        let purpose = match (stated, self.evident_cache(redis)) {
            // The command `gate` may have stated this use in place of the config file. So the
            // purpose keeps the evidence from the manifests.
            (Some(Use::Cache), Some(evident)) => {
                Some(RedisPurpose { origin: UseOrigin::Stated, ..evident.clone() })
            }
            (Some(kind), _) => Some(RedisPurpose::stated(kind)),
            (None, _) => uses::infer(hints, redis),
        };

        let is_written = purpose.as_ref().is_some_and(RedisPurpose::is_explicit);
        let development = self.for_development.get(key).copied().filter(|development_sign| {
            hides_findings && development_sign.outweighs(stated.is_some(), is_written)
        });

        RedisUsage {
            development,
            connections: self.connections_to(key).into_iter().cloned().collect(),
            purpose,
            cache_evidence: hints
                .iter()
                .flatten()
                .find(|purpose| purpose.kind == Use::Cache)
                .cloned(),
            restore: self.restores.get(key).cloned(),
            unknown_policy: self.unknown_policies.get(&key.namespace).cloned(),
            undecided_links: self.undecided_links.get(&key.namespace).cloned().unwrap_or_default(),
            hides_findings,
            needs_no_advice: false,
        }
    }

    /// Returns the evidence for a cache, if every client and the Redis itself agree on that use.
    pub(crate) fn evident_cache(&self, redis: &Redis) -> Option<&RedisPurpose> {
        uses::evident_cache(self.purpose_hints.get(&redis.server.id.workload)?, redis)
    }

    /// Whether the manifests restore this Redis from a backup.
    pub(crate) fn restores(&self, redis: &Redis) -> bool {
        self.restores.contains_key(&redis.server.id.workload)
    }

    pub(crate) fn only_uses_redis(&self, workload: &ObjectKey) -> bool {
        self.pure_clients.contains(workload)
    }

    /// Returns one sentence about the objects that neither Redis nor its clients need, or `None` if
    /// there are none.
    pub(crate) fn describe_unrelated(&self, set: &ManifestSet, roles: &Roles) -> Option<String> {
        // Without a server, there is nothing to be related to.
        roles.servers().next()?;

        let index = ObjectIndex::new(set);
        let related: HashSet<ObjectKey> =
            index.relevant_with(roles, self.clients.iter()).map(Object::key).collect();
        let unrelated = set.objects.iter().filter(|object| !related.contains(&object.key()));
        describe_unrelated_objects(unrelated.map(Object::kind))
    }

    /// Returns one client workload for each connection to this Redis, and the objects that decide
    /// whether those connections work.
    pub(crate) fn clients_of<'a>(
        &'a self,
        set: &'a ObjectIndex<'a>,
        redis: &Redis,
    ) -> Vec<&'a Object> {
        let key = &redis.server.id.workload;

        let mut objects = Vec::new();
        for connection in self.connections_to(key) {
            let Some(client) = set.get(&connection.workload).and_then(Workload::of) else {
                continue;
            };
            // The Service of a Compose service records its networks.
            objects.extend(set.selectors("Service", &client));
            objects.push(client.object);
        }

        if let Some(surroundings) = self.surroundings.get(key) {
            objects.extend(surroundings.values());
        }
        objects
    }

    /// Removes the workloads that only use Redis.
    pub(crate) fn remove_pure_clients(&self, objects: &mut Vec<Object>) {
        objects.retain(|object| !self.pure_clients.contains(&object.key()));
    }

    /// Adds the namespaces, Services and policies that the connections to this Redis depend on.
    /// Namespaces go first.
    pub(crate) fn add_surroundings(&self, redis: &Redis, objects: &mut Vec<Object>) {
        let Some(surroundings) = self.surroundings.get(&redis.server.id.workload) else { return };
        let present: HashSet<ObjectKey> = objects.iter().map(Object::key).collect();

        let (namespaces, others): (Vec<_>, Vec<_>) = surroundings
            .iter()
            .filter(|(key, _)| !present.contains(key))
            .map(|(_, object)| object.clone())
            .partition(|object| object.kind() == "Namespace");
        objects.splice(..0, namespaces);
        objects.extend(others);
    }

    /// Registers the passwords of the clients with the redactor.
    pub(crate) fn register_secrets(&self, redactor: &Redactor) {
        for password in &self.passwords {
            redactor.secret(password.as_bytes());
        }
    }

    /// Returns a hash that changes whenever a connection, a use or a restore changes.
    pub(crate) fn fingerprint(&self) -> String {
        let mut connections = Vec::new();
        for connection in &self.connections {
            let fault_kind = connection.fault.as_ref().map(|fault| fault.kind);
            let has_plugin_policy = connection.plugin_policy.is_some();
            connections.push((
                &connection.address,
                &connection.dial,
                fault_kind,
                has_plugin_policy,
            ));
        }

        let mut uses = BTreeSet::new();
        for (redis, hints) in &self.purpose_hints {
            for purpose in hints.iter().flatten() {
                uses.insert((redis, purpose.kind.to_string()));
            }
        }

        let restores: BTreeSet<_> = self
            .restores
            .iter()
            .map(|(redis, restore)| (redis, &restore.file, restore.converts_snapshot))
            .collect();
        let hash =
            BuildHasherDefault::<DefaultHasher>::default().hash_one((connections, uses, restores));

        let object_hashes: Vec<_> =
            self.surroundings.values().flat_map(BTreeMap::values).map(Object::hash).collect();
        format!("{:x}", Sha256::digest(format!("{hash}{object_hashes:?}")))
    }
}

/// Returns a hash that is equal for connections that differ only in their clients.
fn hash_without_clients(connection: &AppConnection) -> u64 {
    // Two spellings of an address are the same connection if they give the same dial.
    let address = connection.dial.is_none().then_some(&connection.address);
    let fault = connection.fault.as_ref().map(|fault| (fault.kind, &fault.place, &fault.source));
    BuildHasherDefault::<DefaultHasher>::default().hash_one((
        &connection.dial,
        address,
        fault,
        &connection.sources,
        &connection.unknown,
        &connection.redis,
        connection.is_assumed,
        &connection.plugin_policy,
    ))
}

/// Adds the objects that a test needs to try a dial: the Service and, if NetworkPolicies decide,
/// the client's namespace with its policies.
fn add_objects_of_dial(
    set: &ObjectIndex<'_>,
    dial: &Dial,
    objects: &mut BTreeMap<ObjectKey, Object>,
) {
    if let Some(service) = set.get(&dial.service) {
        objects.entry(service.key()).or_insert_with(|| service.clone());
    }

    let Some((namespace, _selector_matches)) = &dial.pod else { return };
    let policies = set.of_kind("NetworkPolicy", namespace).iter().copied();
    for object in policies.chain(set.named("Namespace", "", namespace)) {
        objects.entry(object.key()).or_insert_with(|| object.clone());
    }

    // The client's namespace must exist, even if the manifests do not define it.
    if *namespace != dial.server.namespace {
        let object = Object::made(
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": namespace } }),
            Place::default(),
        );
        objects.entry(object.key()).or_insert(object);
    }
}

fn development_workloads(set: &ManifestSet) -> HashMap<ObjectKey, Development> {
    set.objects
        .iter()
        .filter_map(|object| object.development().map(|sign| (object.key(), sign)))
        .collect()
}

fn restores_by_redis(set: &ObjectIndex<'_>, roles: &Roles) -> HashMap<ObjectKey, Restore> {
    let mounts = restore::claim_mounts(set);
    let mut restores = HashMap::new();
    for redis in &roles.redis {
        if let Some(restore) = restore::find(set, redis, &mounts) {
            restores.insert(redis.server.id.workload.clone(), restore);
        }
    }
    restores
}
