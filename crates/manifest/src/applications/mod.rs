//! Analyzes how the applications of a set use each Redis: their connections, the purpose of the
//! Redis, and the restore of its backup.
//!
//! The analysis reads the set as it is written, without the placeholders that a run adds for
//! missing objects. A placeholder for a missing Secret would decide whether a password matches.
//!
//! A purpose is a use with its evidence.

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
    render::compose::{Development, Wording},
};
pub use connection::{AppConnection, Dial, Outdated, Via, is_for_readers};
pub use fault::{ConnectionFault, ConnectionFaultKind};
pub use login::{ClientLogin, NEEDLESS_PASSWORD};
use redis_conformance_base::redact::Redactor;
pub(crate) use restore::Restore;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    fmt,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};
pub use upgrade::{changed_configuration, is_reloaded};
pub use uses::{RedisPurpose, Use, UseOrigin};
pub use workers::{RunApplications, Workers, likely_workers};

/// The result of analyzing all applications of a set.
#[derive(Default)]
pub struct ApplicationAnalysis {
    /// The distinct connections. Clients with equal connections share one entry.
    pub connections: Vec<AppConnection>,
    /// This covers the whole set, of which a run applies only a part.
    pub wording: Wording,
    /// For each Redis workload, the indices of its entries in `connections`.
    connection_indices_by_redis: HashMap<ObjectKey, Vec<usize>>,
    /// For each Redis workload, the signs of what its clients use it for. There is one inner list
    /// for each address that leads to the Redis, and it is empty if nothing shows the use of that
    /// address.
    purpose_hints: HashMap<ObjectKey, Vec<Vec<RedisPurpose>>>,
    /// The restore of each Redis workload that has one.
    pub restores: HashMap<ObjectKey, Restore>,
    /// The workloads that have an address of a Redis.
    client_workloads: BTreeSet<ObjectKey>,
    /// The workloads that are nothing but clients of Redis. A test can leave them out, because
    /// nothing that it needs comes from their images.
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
    /// The Redis workloads that seem to be meant for development, each with the sign of that.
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
pub struct RedisUsage {
    pub connections: Vec<AppConnection>,
    /// `None` if the use of the Redis is unknown.
    pub purpose: Option<RedisPurpose>,
    /// The evidence that one client uses the Redis as a cache, whatever the others do.
    pub cache_evidence: Option<RedisPurpose>,
    /// Whether a client's setting names the Redis as its broker, and nothing suggests that it is
    /// for development. Unlike `development`, this does not depend on `hides_findings`.
    pub is_production_broker: bool,
    pub restore: Option<Restore>,
    /// A message about a network plugin's policy, such as Calico's, that applies to the Redis
    /// beside standard NetworkPolicies. A run enforces only the standard ones, so it may block
    /// traffic that production allows.
    pub unknown_policy: Option<String>,
    /// The links between servers that lead into the namespace of the Redis, and that a network
    /// plugin's policy may block. They are recorded here because a run does not deploy such
    /// policies, so it cannot find them later.
    pub undecided_links: Vec<UndecidedLink>,
    /// Whether findings that do not matter for the use are lowered to hints. For example, it does
    /// not matter that a cache loses its data.
    pub hides_findings: bool,
    /// The sign that this is a Redis for development, such as the name of its file. A weak sign
    /// does not count if a client or the user states the use of the Redis.
    pub development: Option<Development>,
    /// Whether working out the advice for findings can be skipped, because they are only compared
    /// with other findings and never shown.
    pub skips_advice: bool,
}

impl RedisUsage {
    pub fn kind(&self) -> Option<Use> {
        self.purpose.as_ref().map(|purpose| purpose.kind)
    }

    /// Whether the user has stated the use.
    pub fn is_stated(&self) -> bool {
        self.purpose.as_ref().is_some_and(|purpose| purpose.origin == UseOrigin::Stated)
    }

    /// Whether the user or a setting of a client says that the Redis is a cache, which grows until
    /// it is full.
    pub fn is_explicit_cache(&self) -> bool {
        self.purpose
            .as_ref()
            .is_some_and(|purpose| purpose.kind == Use::Cache && purpose.is_explicit())
    }

    /// Whether the data of the Redis must be kept, because it is a queue or a store. The settings
    /// of Redis itself, such as `appendonly yes`, do not count as evidence for that.
    pub fn needs_data(&self) -> bool {
        self.purpose.as_ref().is_some_and(|purpose| {
            purpose.kind != Use::Cache && purpose.origin != UseOrigin::Settings
        })
    }
}

impl ApplicationAnalysis {
    pub fn from_set(set: &ManifestSet) -> Self {
        let index = ObjectIndex::new(set);
        Self::analyze(&index, &Roles::from_index(&index))
    }

    /// Analyzes the applications of a set. The result is empty if the set has no Redis.
    pub fn analyze(index: &ObjectIndex<'_>, roles: &Roles) -> Self {
        let mut applications = Self::default();
        let Some(first_redis) = roles.redis.first() else { return applications };
        let proxies = roles.proxies(index);
        let network = RedisNetwork::new(index, roles, &proxies);

        // Reading also records passwords, purposes and pure clients in `applications`.
        let mut connections = applications.read_workloads(&network, roles, &proxies);
        // Adjust how certain each connection and its fault are, by comparing it with the others.
        cross_check::weigh_bundled_settings(&mut connections);
        cross_check::weigh_against_other_clients(&network, &mut connections);
        applications.client_workloads = connections
            .iter()
            .filter(|connection| !connection.is_external)
            .map(|connection| connection.workload.clone())
            .collect();

        let mut indices_by_hash = BTreeMap::new();
        for mut connection in connections {
            // Reports list each connection under a Redis. One that leads to none, such as a
            // misspelled host, goes under a Redis of its own namespace, or else under the first.
            if connection.redis.is_empty() {
                let nearby = network.redis_in(&connection.workload.namespace).first().copied();
                connection.redis.push(nearby.unwrap_or(first_redis).server.id.workload.clone());
            }
            applications.add_connection(index, connection, &mut indices_by_hash);
        }

        Self {
            for_development: development_workloads(index.manifests),
            unknown_policies: policies::partly_enforced_by_namespace(index, roles),
            undecided_links: policies::undecided_links(index, roles),
            restores: restores_by_redis(index, roles),
            wording: Wording::of(&index.manifests.objects),
            ..applications
        }
    }

    /// Reads the connections of a set that has no Redis.
    pub fn without_redis(index: &ObjectIndex<'_>) -> Self {
        let roles = Roles::default();
        let network = RedisNetwork::new(index, &roles, &[]);

        let mut applications = Self::default();
        for workload in index.manifests.workloads() {
            for container in workload.containers().filter(|container| !container.init) {
                let connections =
                    applications.read_container(&network, &ClientContainer::new(index, &container));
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
        // A connection with a new hash gets the next free index, at which there is no entry yet.
        let next_index = self.connections.len();
        let index = *indices_by_hash.entry(hash).or_insert(next_index);
        if let Some(equal) = self.connections.get_mut(index) {
            equal.clients.extend(connection.clients);
            equal.clients.dedup();
            equal.is_cluster_setup &= connection.is_cluster_setup;
            equal.doubtful.extend(connection.doubtful);
            return;
        }

        for redis in &connection.redis {
            self.connection_indices_by_redis.entry(redis.clone()).or_default().push(index);
            let surroundings = self.surroundings.entry(redis.clone()).or_default();
            if let Some(dial) = &connection.dial {
                add_objects_of_dial(set, dial, surroundings);
            }
        }
        self.connections.push(connection);
    }

    /// Returns the connections to a Redis workload.
    fn connections_to(&self, redis: &ObjectKey) -> Vec<&AppConnection> {
        let Some(indices) = self.connection_indices_by_redis.get(redis) else { return Vec::new() };
        indices.iter().map(|index| &self.connections[*index]).collect()
    }

    /// Returns the connections to a Redis that a run must try.
    pub fn required_connections(&self, redis: &Redis) -> impl Iterator<Item = &AppConnection> {
        let connections = self.connections_to(&redis.server.id.workload);
        connections.into_iter().filter(|connection| connection.must_be_tried())
    }

    /// Returns how the applications use one Redis. `stated_use` is the use that the config file
    /// gives it. With `hides_findings`, a finding that does not matter for the use is only a hint.
    pub fn usage(
        &self,
        redis: &Redis,
        stated_use: Option<Use>,
        hides_findings: bool,
    ) -> RedisUsage {
        let key = &redis.server.id.workload;
        let hints = self.purpose_hints.get(key).map_or(&[][..], Vec::as_slice);
        let purpose = match (stated_use, self.evident_cache(redis)) {
            // A stated use usually has the evidence "the config file says so". But the command
            // `gate` may state a cache that is not in the config file. So if the manifests show a
            // cache too, keep their evidence.
            (Some(Use::Cache), Some(evidence)) => {
                Some(RedisPurpose { origin: UseOrigin::Stated, ..evidence.clone() })
            }
            (Some(kind), _) => Some(RedisPurpose::stated(kind)),
            (None, _) => uses::infer(hints, redis),
        };

        let is_explicit = purpose.as_ref().is_some_and(RedisPurpose::is_explicit);
        let development_sign = self.for_development.get(key).copied();
        let development = development_sign
            .filter(|sign| hides_findings && sign.outweighs(stated_use.is_some(), is_explicit));
        let is_broker = purpose.as_ref().is_some_and(|purpose| purpose.names_broker);

        RedisUsage {
            development,
            is_production_broker: is_broker && development_sign.is_none(),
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
            skips_advice: false,
        }
    }

    /// Returns the evidence for a cache, if every client and the Redis itself agree on that use.
    pub fn evident_cache(&self, redis: &Redis) -> Option<&RedisPurpose> {
        uses::evident_cache(self.purpose_hints.get(&redis.server.id.workload)?, redis)
    }

    /// Whether the manifests restore this Redis from a backup.
    pub fn restores(&self, redis: &Redis) -> bool {
        self.restores.contains_key(&redis.server.id.workload)
    }

    pub fn is_pure_client(&self, workload: &ObjectKey) -> bool {
        self.pure_clients.contains(workload)
    }

    /// Returns one sentence about the objects that neither Redis nor its clients need, or `None` if
    /// there are none.
    pub fn describe_unrelated(&self, set: &ManifestSet, roles: &Roles) -> Option<String> {
        // Without a server, there is nothing to be related to.
        let _first_server = roles.servers().next()?;

        let index = ObjectIndex::new(set);
        let related: HashSet<ObjectKey> =
            index.relevant_with(roles, self.client_workloads.iter()).map(Object::key).collect();
        let unrelated = set.objects.iter().filter(|object| !related.contains(&object.key()));
        describe_unrelated_objects(unrelated.map(Object::kind), set.platform())
    }

    /// Returns one client workload for each connection to this Redis, and the objects that decide
    /// whether those connections work.
    pub fn objects_for_connections_to<'a>(
        &'a self,
        index: &'a ObjectIndex<'a>,
        redis: &Redis,
    ) -> Vec<&'a Object> {
        let key = &redis.server.id.workload;

        let mut objects = Vec::new();
        for connection in self.connections_to(key) {
            let Some(client) = index.get(&connection.workload).and_then(Workload::of) else {
                continue;
            };
            // Also take the Services in front of the client. For a client from a Compose file, its
            // Service records which networks it is on.
            objects.extend(index.selecting_objects("Service", &client));
            objects.push(client.object);
        }

        if let Some(surroundings) = self.surroundings.get(key) {
            objects.extend(surroundings.values());
        }
        objects
    }

    /// Removes the workloads that only use Redis.
    pub fn remove_pure_clients(&self, objects: &mut Vec<Object>) {
        objects.retain(|object| !self.pure_clients.contains(&object.key()));
    }

    /// Adds the namespaces, Services and policies that the connections to this Redis depend on.
    /// Namespaces go first.
    pub fn add_surroundings(&self, redis: &Redis, objects: &mut Vec<Object>) {
        let Some(surroundings) = self.surroundings.get(&redis.server.id.workload) else { return };
        let present: HashSet<ObjectKey> = objects.iter().map(Object::key).collect();

        let (namespaces, others): (Vec<_>, Vec<_>) = surroundings
            .iter()
            .filter(|(key, _)| !present.contains(key))
            .map(|(_, object)| object.clone())
            .partition(|object| object.kind() == "Namespace");
        // Insert the namespaces at the front.
        objects.splice(..0, namespaces);
        objects.extend(others);
    }

    /// Registers the passwords of the clients with the redactor.
    pub fn register_secrets(&self, redactor: &Redactor) {
        for password in &self.passwords {
            redactor.secret(password.as_bytes());
        }
    }

    /// Returns a hash that changes whenever a connection, a use or a restore changes.
    pub fn fingerprint(&self) -> String {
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
                uses.insert((redis, purpose.kind.to_string(), purpose.names_broker));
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
        hex::encode(Sha256::digest(format!("{hash} {}", object_hashes.join(" "))))
    }
}

/// Returns a hash that is equal for connections that differ only in their clients.
fn hash_without_clients(connection: &AppConnection) -> u64 {
    // Two spellings of an address, such as `redis` and `redis.shop.svc`, are the same connection if
    // they give the same dial. So the address counts only if there is no dial.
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
    index: &ObjectIndex<'_>,
    dial: &Dial,
    objects: &mut BTreeMap<ObjectKey, Object>,
) {
    if let Some(service) = index.get(&dial.service) {
        objects.entry(service.key()).or_insert_with(|| service.clone());
    }

    // `dial.pod` describes the client's pod, and is set only if NetworkPolicies decide.
    let Some((namespace, _selector_matches)) = &dial.pod else { return };
    let policies = index.of_kind("NetworkPolicy", namespace).iter().copied();
    // A Namespace is itself in no namespace.
    let namespace_object = index.named("Namespace", "", namespace);
    for object in policies.chain(namespace_object) {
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
        .filter_map(|object| object.compose()?.development.map(|sign| (object.key(), sign)))
        .collect()
}

fn restores_by_redis(index: &ObjectIndex<'_>, roles: &Roles) -> HashMap<ObjectKey, Restore> {
    let mounts = restore::claim_mounts(index);
    let mut restores = HashMap::new();
    for redis in &roles.redis {
        if let Some(restore) = restore::find(index, redis, &mounts) {
            restores.insert(redis.server.id.workload.clone(), restore);
        }
    }
    restores
}
