//! Both versions of a deployment, with each Redis followed from one to the other.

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

pub(super) struct View<'s> {
    pub(super) state: &'s State,
    pub(super) index: Index<'s>,
    pub(super) roles: Roles,
    pub(super) proxies: Vec<Proxy>,
    pub(super) stock: Stock,
    config: Config,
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

    /// The hosts that commands name. A run shows what becomes of those of the servers.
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

    pub(super) fn usage(&self, redis: &Redis) -> Usage {
        self.config.usage(&self.state.applications, redis)
    }

    pub(super) fn is_of_compose(&self, redis: &Redis) -> bool {
        self.index.get(&redis.server.id.workload).is_some_and(Object::is_of_compose)
    }
}

pub(super) struct Pair<'s> {
    pub(super) old: View<'s>,
    pub(super) new: View<'s>,
    /// The workloads of the base that may lose their data.
    pub(super) caches: Vec<ObjectKey>,
    /// For each new Redis, the index of the old one.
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

    /// Each Redis that both versions have.
    pub(super) fn redis(&self) -> impl Iterator<Item = (&Redis, &Redis)> {
        self.counterparts
            .iter()
            .zip(&self.new.roles.redis)
            .filter_map(|(old, new)| Some((&self.old.roles.redis[(*old)?], new)))
    }

    /// Whether an object leaves this deployment for another file of the repository.
    pub(super) fn is_moved(&self, key: &ObjectKey) -> bool {
        let is_it = |other: ObjectKey| {
            other.kind == key.kind
                && other.name == key.name
                && (other.namespace == key.namespace || other.namespace == "default")
        };
        self.new.index.get(key).is_none()
            && self
                .added
                .objects
                .iter()
                .map(Object::key)
                .chain(Maker::all_of(self.added).into_keys())
                .any(is_it)
    }
}
