//! What the commands of a block may act on.

use crate::manifest::{LoadOptions, ManifestSet, ObjectKey};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// What the built-in tools know of their scenario, besides its target.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    /// How `kubectl apply -k` reads manifests.
    pub(crate) options: LoadOptions,
    /// The manifests, in which `docker` finds its services.
    pub(crate) set: Arc<ManifestSet>,
    /// The workloads that the key `start` of the config file leaves out.
    pub(crate) not_started: BTreeSet<ObjectKey>,
    /// The user asked for the programs of this machine, so only `kubectl` is replaced.
    pub(crate) is_on_this_machine: bool,
    /// The variables that the step gives to its block.
    pub(crate) variables: BTreeMap<String, String>,
}

impl Scope {
    pub(super) fn without_manifests(options: LoadOptions) -> Self {
        Self {
            options,
            set: Arc::default(),
            not_started: BTreeSet::new(),
            is_on_this_machine: false,
            variables: BTreeMap::new(),
        }
    }
}
