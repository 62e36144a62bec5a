//! Tracks which nodes are powered on, and since when the others are off, in the cluster that this
//! tool imitates on this machine.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// The node that runs the client pods, from which this tool sends its commands to Redis. No fault
/// affects it.
pub(super) const OBSERVER_NODE: &str = "observer";

/// The power state of each node, by its name.
#[derive(Debug, Default)]
pub(super) struct NodePower(Mutex<BTreeMap<String, NodePowerState>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodePowerState {
    On,
    OffSince(Instant),
}

impl NodePower {
    /// Starts with all nodes powered on.
    pub(super) fn new(names: impl IntoIterator<Item = String>) -> Self {
        Self(Mutex::new(names.into_iter().map(|name| (name, NodePowerState::On)).collect()))
    }

    /// Whether the node exists.
    pub(super) fn has(&self, name: &str) -> bool {
        self.lock().contains_key(name)
    }

    /// Whether the node exists and is powered on.
    pub(super) fn is_up(&self, name: &str) -> bool {
        self.lock().get(name) == Some(&NodePowerState::On)
    }

    /// Powers the node on or off. Returns whether its state changed.
    pub(super) fn set_power(&self, name: &str, is_on: bool) -> bool {
        let mut states = self.lock();
        let Some(state) = states.get_mut(name) else { return false };
        let was_on = *state == NodePowerState::On;
        if was_on == is_on {
            return false;
        }

        *state = if is_on { NodePowerState::On } else { NodePowerState::OffSince(Instant::now()) };
        true
    }

    /// Returns how long the node has been off. `None` if it is on or does not exist.
    pub(super) fn powered_off_for(&self, name: &str) -> Option<Duration> {
        match self.lock().get(name)? {
            NodePowerState::On => None,
            NodePowerState::OffSince(since) => Some(since.elapsed()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, NodePowerState>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stopped_node_grows_silent_until_it_is_started() {
        let nodes = NodePower::new(["node-1".to_owned()]);
        assert!(nodes.set_power("node-1", false) && !nodes.set_power("node-1", false));
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(nodes.powered_off_for("node-1"), Some(Duration::from_secs(5)));
        nodes.set_power("node-1", true);
        assert_eq!(
            (nodes.powered_off_for("node-1"), nodes.is_up("node-1"), nodes.has("x")),
            (None, true, false)
        );
    }
}
