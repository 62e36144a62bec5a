//! Indexes both versions of a deployment, and matches each old Redis with the new one that it
//! becomes.
//!
//! The checks in the parent module use these views to find what the change takes away.

use crate::gate::{applied_objects::AppliedObjects, side::ComparedSide, state::DeploymentState};
use redis_conformance_manifest::{
    Container, ManifestSet, Object, ObjectIndex, ObjectKey, Platform, Roles, SecretGenerator,
    Workload,
    applications::RedisUsage,
    roles::{HostCall, Proxy, Redis},
};
use redis_conformance_plan::config_file::Config;
use std::cell::OnceCell;

/// One version of a deployment, with lookups for all its objects.
pub(super) struct DeploymentView<'s> {
    pub(super) state: &'s DeploymentState,
    pub(super) index: ObjectIndex<'s>,
    /// The containers that run Redis or Sentinel.
    pub(super) roles: Roles,
    pub(super) proxies: Vec<Proxy>,
    /// Tells which objects the deployment tool deletes when another version is applied.
    pub(super) applied: AppliedObjects,
    config: Config,
    /// The result of [`Self::host_calls`], computed on first use.
    host_calls: OnceCell<Vec<HostCall>>,
}

impl<'s> DeploymentView<'s> {
    pub(super) fn new(side: &mut ComparedSide<'_>, state: &'s DeploymentState) -> Self {
        let index = ObjectIndex::new(&state.rendered.manifests);
        let roles = Roles::from_index(&index);
        Self {
            state,
            proxies: roles.proxies(&index),
            roles,
            index,
            applied: AppliedObjects::new(side, &state.rendered),
            config: side.config.clone(),
            host_calls: OnceCell::new(),
        }
    }

    /// Returns the hosts that the commands of containers name. The commands of Redis and Sentinel
    /// are left out, because a run tests those.
    pub(super) fn host_calls(&self) -> &[HostCall] {
        let containers =
            self.index.manifests.workloads().flat_map(|workload| workload.containers());
        let other_containers = containers.filter(|container| !self.is_server(container));
        self.host_calls.get_or_init(|| {
            other_containers
                .flat_map(|container| HostCall::for_container(&self.index, &container))
                .collect()
        })
    }

    fn is_server(&self, container: &Container<'_>) -> bool {
        self.roles.servers().any(|server| {
            server.id.pointer == container.pointer
                && server.id.workload == container.workload.object.key()
        })
    }

    pub(super) fn workload(&self, key: &ObjectKey) -> Option<Workload<'s>> {
        self.index.get(key).and_then(Workload::of)
    }

    /// Returns the connections to a Redis, and the purpose for which it is used.
    pub(super) fn usage(&self, redis: &Redis) -> RedisUsage {
        self.config.usage(&self.state.applications, redis)
    }

    pub(super) fn platform(&self, redis: &Redis) -> &'static Platform {
        Platform::of(self.index.get(&redis.server.id.workload))
    }
}

/// Both versions of a deployment.
pub(super) struct DeploymentPair<'s> {
    pub(super) old: DeploymentView<'s>,
    pub(super) new: DeploymentView<'s>,
    /// The Redis workloads of the base that are caches, and so may lose their data.
    pub(super) caches: Vec<ObjectKey>,
    /// For each Redis of the change, its index in the base. `None` if it is new.
    counterparts: Vec<Option<usize>>,
    /// The objects that the change adds to any file of the repository, except examples.
    pub(super) added: &'s ManifestSet,
}

impl<'s> DeploymentPair<'s> {
    pub(super) fn new(
        old: DeploymentView<'s>,
        new: DeploymentView<'s>,
        caches: Vec<ObjectKey>,
        added: &'s ManifestSet,
    ) -> Self {
        Self { counterparts: old.roles.counterparts(&new.roles), old, new, caches, added }
    }

    /// Returns the old and the new form of each Redis that both versions have.
    pub(super) fn redis_in_both(&self) -> impl Iterator<Item = (&Redis, &Redis)> {
        self.counterparts
            .iter()
            .zip(&self.new.roles.redis)
            .filter_map(|(old_index, new)| Some((&self.old.roles.redis[(*old_index)?], new)))
    }

    /// Whether an object leaves this deployment for another file of the repository.
    pub(super) fn is_moved(&self, key: &ObjectKey) -> bool {
        if self.new.index.get(key).is_some() {
            return false;
        }

        let defined_in_files = self.added.objects.iter().map(Object::key);
        let made_by_operators = SecretGenerator::find_all(self.added).into_keys();
        defined_in_files.chain(made_by_operators).any(|added| may_be_same_object(&added, key))
    }
}

/// Whether an added object may be the one with this `key`. An object that is read straight from its
/// file may have no namespace, and then counts as being in `default`.
fn may_be_same_object(added: &ObjectKey, key: &ObjectKey) -> bool {
    let namespace_fits = added.namespace == key.namespace || added.namespace == "default";
    added.kind == key.kind && added.name == key.name && namespace_fits
}
