//! Describes the part of a scenario that the shell commands of a runbook may act on.
//!
//! Those commands call built-in tools, which act on the target.

use redis_conformance_manifest::{LoadOptions, ManifestSet, ObjectKey};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The facts about a scenario that the built-in tools need, besides its target.
#[derive(Clone, Debug)]
pub struct ToolScope {
    /// The options that `kubectl apply -k` uses to load manifests.
    pub options: LoadOptions,
    /// The manifests, in which `docker` finds its services.
    pub manifests: Arc<ManifestSet>,
    /// The workloads that the key `start` of the config file leaves out.
    pub not_started: BTreeSet<ObjectKey>,
    /// Whether the user asked for the programs of this machine. If so, only `kubectl` is replaced.
    pub is_on_this_machine: bool,
    /// The environment variables that the step passes to its block.
    pub variables: BTreeMap<String, String>,
}

impl ToolScope {
    /// Returns the scope for use outside a scenario, in which `docker` knows no services.
    pub(super) fn without_manifests(options: LoadOptions) -> Self {
        Self {
            options,
            manifests: Arc::default(),
            not_started: BTreeSet::new(),
            is_on_this_machine: false,
            variables: BTreeMap::new(),
        }
    }
}
