//! Steps for any application: wait for it, restart it.

pub(super) mod dependencies;
mod temporary_files;
pub(super) mod workloads;

use redis_conformance_manifest::ObjectKey;
use std::collections::BTreeSet;

/// The state that the application steps share within a scenario.
#[derive(Debug, Default)]
pub(super) struct ApplicationState {
    /// The workloads that a step has started and waited for.
    pub(super) started: BTreeSet<ObjectKey>,
}
