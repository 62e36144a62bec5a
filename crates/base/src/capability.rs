//! The capabilities that a target may have.
//!
//! A target detects a capability by trying it out. Nothing here depends on a particular target.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A feature that a scenario may need from its target.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Capability {
    /// The kernel kills a container that exceeds its memory limit.
    MemoryLimit,
    /// Unsynced data can be dropped, as in a power loss.
    PowerLoss,
    /// Processes run under the uid that the manifest asks for.
    RunAsUser,
    /// A node can be stopped and started.
    NodeFaults,
    /// At least this many nodes are schedulable.
    Nodes(u32),
    /// Connections that a NetworkPolicy forbids are blocked.
    NetworkPolicies,
    /// Evictions that would violate a PodDisruptionBudget are refused.
    DisruptionBudgets,
    /// Packets between two pods can be dropped, while both keep running and their nodes still reach
    /// them.
    Partition,
    /// A storage class allows volume expansion, and a resizer is running.
    VolumeExpansion,
    /// Storage classes can be created and deleted, including the default one.
    StorageClasses,
    /// A volume follows its pod to another node.
    SharedStorage,
    /// New volumes can be made root-owned, like the file system of a fresh block device.
    RootOwnedVolumes,
    /// A user can open a shell in a container from a terminal on this machine.
    Shell,
    /// This image can run, or a program of this machine can stand in for it.
    Program(String),
    /// An object kind or field that the target does not implement: its name and location.
    Field(String),
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MemoryLimit => f.write_str("memory-limit"),
            Self::PowerLoss => f.write_str("power-loss"),
            Self::RunAsUser => f.write_str("run-as-user"),
            Self::NodeFaults => f.write_str("node-faults"),
            Self::Nodes(count) => write!(f, "{count} schedulable nodes"),
            Self::NetworkPolicies => f.write_str("network-policies"),
            Self::DisruptionBudgets => f.write_str("disruption-budgets"),
            Self::Partition => f.write_str("partition"),
            Self::VolumeExpansion => f.write_str("volume-expansion"),
            Self::StorageClasses => f.write_str("storage-classes"),
            Self::SharedStorage => f.write_str("shared-storage"),
            Self::RootOwnedVolumes => f.write_str("root-owned-volumes"),
            Self::Shell => f.write_str("shell"),
            Self::Program(image) => write!(f, "program for {image}"),
            Self::Field(field) => f.write_str(field),
        }
    }
}
