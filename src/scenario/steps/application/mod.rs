//! Steps for any application: send it a request, check the answer, restart it.

mod answers;
mod requests;
mod workloads;

use crate::{manifest::ObjectKey, survival::traffic::Client};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// What these steps share within a scenario.
#[derive(Debug, Default)]
pub(super) struct Applications {
    /// Workloads that have been ready once.
    started: BTreeSet<ObjectKey>,
    /// The client pod of each namespace.
    clients: BTreeMap<String, Arc<Client>>,
    last: Option<requests::Exchange>,
}
