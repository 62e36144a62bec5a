//! Indexes both versions of a deployment for the checks, and matches each Redis of the base with
//! the one that it becomes.

use crate::{
    compare::gate::{side::Side, state::State, stock::Stock},
    config_file::Config,
    manifest::{
        Container, Index, Maker, ManifestSet, Object, ObjectKey, Roles, Workload,
        applications::Usage,
        roles::{Call, Proxy, Redis},
    },
};
use std::cell::OnceCell;

/// One version of a deployment, with lookups for all its objects.
pub(super) struct View<'s> {
    pub(super) state: &'s State,
    pub(super) index: Index<'s>,
    pub(super) roles: Roles,
    pub(super) proxies: Vec<Proxy>,
    pub(super) stock: Stock,
    config: Config,
    /// The result of [`Self::calls`], computed on first use.
    calls: OnceCell<Vec<Call>>,
}

impl<'s> View<'s> {
    pub(super) fn of(side: &mut Side<'_>, state: &'s State) -> Self {
        let index = Index::of(&state.rendered.set);
        let roles = Roles::of_index(&index);
        Self {
            state,
            proxies: roles.proxies(&index),
            roles,
            index,
            stock: Stock::of(side, &state.rendered),
            config: side.config.clone(),
            calls: OnceCell::new(),
        }
    }

    /// Returns the hosts that the commands of containers name. The commands of Redis and Sentinel
    /// are left out, because a run tests those.
    pub(super) fn calls(&self) -> &[Call] {
        let containers = self.index.all.workloads().flat_map(|workload| workload.containers());
        let others = containers.filter(|container| !self.is_server(container));
        self.calls.get_or_init(|| {
            others.flat_map(|container| Call::all_of(&self.index, &container)).collect()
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
    pub(super) fn usage(&self, redis: &Redis) -> Usage {
        self.config.usage(&self.state.applications, redis)
    }

    pub(super) fn is_of_compose(&self, redis: &Redis) -> bool {
        self.index.get(&redis.server.id.workload).is_some_and(Object::is_of_compose)
    }
}

/// Both versions of a deployment.
pub(super) struct Pair<'s> {
    pub(super) old: View<'s>,
    pub(super) new: View<'s>,
    /// The workloads of the base that may lose their data.
    pub(super) caches: Vec<ObjectKey>,
    /// For each Redis of the change, its index in the base. `None` if it is new.
    counterparts: Vec<Option<usize>>,
    /// The objects that the change adds to any file of the repository, except examples.
    pub(super) added: &'s ManifestSet,
}

impl<'s> Pair<'s> {
    pub(super) fn of(
        old: View<'s>,
        new: View<'s>,
        caches: Vec<ObjectKey>,
        added: &'s ManifestSet,
    ) -> Self {
        Self { counterparts: old.roles.counterparts(&new.roles), old, new, caches, added }
    }

    /// Returns the old and the new form of each Redis that both versions have.
    pub(super) fn redis(&self) -> impl Iterator<Item = (&Redis, &Redis)> {
        self.counterparts
            .iter()
            .zip(&self.new.roles.redis)
            .filter_map(|(old, new)| Some((&self.old.roles.redis[(*old)?], new)))
    }

    /// Whether an object leaves this deployment for another file of the repository.
    pub(super) fn is_moved(&self, key: &ObjectKey) -> bool {
        if self.new.index.get(key).is_some() {
            return false;
        }

        let written = self.added.objects.iter().map(Object::key);
        let made_by_operators = Maker::all_of(self.added).into_keys();
        written.chain(made_by_operators).any(|added| may_be_same_object(&added, key))
    }
}

/// An object that is read straight from its file may have no namespace, and is then in `default`.
fn may_be_same_object(added: &ObjectKey, key: &ObjectKey) -> bool {
    let namespace_fits = added.namespace == key.namespace || added.namespace == "default";
    added.kind == key.kind && added.name == key.name && namespace_fits
}
