//! Steps for any application: wait for it, restart it.

pub(super) mod dependencies;
mod temporary_files;
pub(super) mod workloads;

use crate::manifest::ObjectKey;
use std::collections::BTreeSet;

/// What these steps share within a scenario.
#[derive(Debug, Default)]
pub(super) struct Applications {
    /// Workloads that have been ready once.
    pub(super) started: BTreeSet<ObjectKey>,
}
