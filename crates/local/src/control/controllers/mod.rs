//! The controllers of one cluster: pure functions that reconcile the store towards the desired
//! state.
//!
//! [`reconcile`] runs each controller once. A controller that waits for time to pass asks for
//! another round with [`ControllerContext::requeue_after`].
//!
//! The local target runs pods on this machine without a cluster, so it has its own versions of the
//! controllers of Kubernetes.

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

use super::{json, node::NodePower, options::LocalOptions, pods, store::ClusterStore};
pub(super) use claims::admit as admit_claim;
use serde_json::Value;
use std::{cell::Cell, time::Duration};

/// Makes a deletion use the object's own grace period, and not override it.
const DEFAULT_GRACE_PERIOD: Option<u64> = None;

/// The state that the controllers share during one round, which is one call of [`reconcile`].
struct ControllerContext<'a> {
    store: &'a ClusterStore,
    /// The options with which the cluster was started.
    options: &'a LocalOptions,
    /// Which nodes a scenario has powered off.
    nodes: &'a NodePower,
    /// The shortest delay after which a controller has asked for another round.
    requeue_delay: Cell<Option<Duration>>,
}

impl<'a> ControllerContext<'a> {
    fn new(store: &'a ClusterStore, options: &'a LocalOptions, nodes: &'a NodePower) -> Self {
        Self { store, options, nodes, requeue_delay: Cell::new(None) }
    }

    /// Asks for another round after `delay`, even if no object changes.
    fn requeue_after(&self, delay: Duration) {
        let delay = delay.max(Duration::from_millis(1));
        let shortest = self.requeue_delay.get().map_or(delay, |earlier| earlier.min(delay));
        self.requeue_delay.set(Some(shortest));
    }

    /// Applies `change` to the stored object, unless the object was deleted or replaced.
    fn update(&self, object: &Value, change: impl FnOnce(&mut Value)) {
        self.store.update_if_same_uid(&json::key(object), &object["metadata"]["uid"], change);
    }
}

/// Whether the pod has been ready for `min_ready_seconds`. If it is ready but not yet for that
/// long, asks for another round at the time when it will be.
fn is_available_or_requeue(
    context: &ControllerContext<'_>,
    pod: &Value,
    min_ready_seconds: i64,
) -> bool {
    match pods::availability(pod, min_ready_seconds) {
        Ok(is_available) => is_available,
        Err(remaining) => {
            context.requeue_after(remaining);
            false
        }
    }
}

/// A function that reconciles one workload.
type Reconciler = fn(&ControllerContext<'_>, &Value);

/// The controller for each kind of workload.
const WORKLOAD_CONTROLLERS: [(&str, Reconciler); 5] = [
    ("Deployment", deployment::reconcile),
    ("ReplicaSet", replica_set::reconcile),
    ("StatefulSet", stateful_set::reconcile),
    ("DaemonSet", daemon_set::reconcile),
    ("Job", job::reconcile),
];

/// Runs every controller once. Returns the delay after which another round is due even if no
/// object changes, or `None` if no controller is waiting for time to pass.
pub(super) fn reconcile(
    store: &ClusterStore,
    options: &LocalOptions,
    nodes: &NodePower,
) -> Option<Duration> {
    let context = &ControllerContext::new(store, options, nodes);
    nodes::reconcile(context);
    garbage::reconcile(context);

    for (kind, controller) in WORKLOAD_CONTROLLERS {
        for workload in context.store.list(kind, None) {
            if !json::has(&workload, "/metadata/deletionTimestamp") {
                controller(context, &workload);
            }
        }
    }

    disruption::reconcile(context);
    scheduler::reconcile(context);
    claims::reconcile(context);
    endpoints::reconcile(context);
    context.requeue_delay.get()
}
