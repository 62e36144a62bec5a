//! The controllers of one cluster: pure functions that reconcile the store towards what was asked
//! for.

mod claims;
mod daemon_set;
mod deployment;
pub(super) mod disruption;
mod endpoints;
mod garbage;
mod job;
mod node_selector;
mod nodes;
mod replica_set;
mod rollout;
mod scheduler;
mod stateful_set;

use super::{json, node::Nodes, options::LocalOptions, store::Store};
pub(super) use claims::admit as admit_claim;
use serde_json::Value;
use std::{cell::Cell, time::Duration};

/// What a controller sees and may do.
struct Context<'a> {
    /// The objects.
    store: &'a Store,
    /// How the cluster was made.
    options: &'a LocalOptions,
    /// Which nodes have power.
    nodes: &'a Nodes,
    wake: Cell<Option<Duration>>,
}

impl<'a> Context<'a> {
    /// For one round of looks.
    fn new(store: &'a Store, options: &'a LocalOptions, nodes: &'a Nodes) -> Self {
        Self { store, options, nodes, wake: Cell::new(None) }
    }

    /// Asks for another look after so long, even if nothing changes.
    fn requeue_after(&self, after: Duration) {
        let after = after.max(Duration::from_millis(1));
        self.wake.set(Some(self.wake.get().map_or(after, |wake| wake.min(after))));
    }

    /// Changes the status of an object: `change` gets the whole object.
    fn update(&self, object: &Value, change: impl FnOnce(&mut Value)) {
        self.store.update_uid(&json::key(object), &object["metadata"]["uid"], change);
    }
}

/// Looks at one object and does what is due.
type Look = fn(&Context<'_>, &Value);

/// Those that look at the objects of one kind, one by one.
const WORKLOADS: [(&str, Look); 5] = [
    ("Deployment", deployment::reconcile),
    ("ReplicaSet", replica_set::reconcile),
    ("StatefulSet", stateful_set::reconcile),
    ("DaemonSet", daemon_set::reconcile),
    ("Job", job::reconcile),
];

/// Every controller looks once; the answer is when to look again though nothing changes.
pub(super) fn reconcile(store: &Store, options: &LocalOptions, nodes: &Nodes) -> Option<Duration> {
    let context = &Context::new(store, options, nodes);
    nodes::reconcile(context);
    garbage::reconcile(context);
    for (kind, controller) in WORKLOADS {
        let objects = context.store.list(kind, None);
        for object in
            objects.iter().filter(|object| !json::has(object, "/metadata/deletionTimestamp"))
        {
            controller(context, object);
        }
    }
    for controller in
        [disruption::reconcile, scheduler::reconcile, claims::reconcile, endpoints::reconcile]
    {
        controller(context);
    }
    context.wake.get()
}
