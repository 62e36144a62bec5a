//! Steps about the tenants of any MCP server. They judge by what can be observed: keys in Redis,
//! and calls that work.

mod answer;
mod backend;
mod calls;
mod environment;
mod registered;
mod restarted;
mod server;
mod stored;
mod tools;

use crate::{manifest::ObjectKey, survival::traffic::Called, targets::ContainerRef};
use serde_json::Value;
use server::Server;
pub(super) use server::missing_server;
use std::collections::BTreeMap;

/// A server's name and a tenant's id.
type TenantKey = (String, String);

/// What earlier steps have started and registered.
#[derive(Debug, Default)]
pub(super) struct Register {
    /// The running servers, by name.
    servers: BTreeMap<String, Server>,
    tenants: BTreeMap<TenantKey, Tenant>,
    /// The address of each running backend, by the server's name and the backend's text.
    backends: BTreeMap<(String, String), String>,
    /// The table or bucket that a step chose for a tenant.
    texts: BTreeMap<TenantKey, String>,
    /// The tenants that one step made by the number.
    numbered: Vec<TenantKey>,
    /// The tenants that were put into a variable that their server may not read.
    in_guessed_variable: Vec<TenantKey>,
    /// Each server's answer to the last registration.
    last: Vec<Attempt>,
    /// The length of each server's log when Redis was stopped.
    log_lengths: BTreeMap<ContainerRef, usize>,
    /// The status of the last plain HTTP request.
    status: Option<u16>,
    /// The workload that was made from the template without a runbook.
    pub(super) from_template: Option<ObjectKey>,
}

/// A tenant that a server accepted.
#[derive(Clone, Debug)]
struct Tenant {
    arguments: Value,
    /// The answer to its registration.
    confirmation: Value,
    /// How to recognise a call that works for it.
    expected: answer::Expected,
}

/// A registration that may have been refused.
#[derive(Clone, Debug)]
struct Attempt {
    server: Server,
    tenant: String,
    answer: Called,
}
