//! Steps about the tenants of any MCP server.
//!
//! A tenant's backend is the database or object store that the server uses for it.
//!
//! The steps judge only by what can be observed: keys in Redis, and tool calls that work. This file
//! holds the state that the steps of one scenario share.

mod answer;
mod backend;
mod calls;
mod environment;
mod redis_keys;
mod registered;
mod restarted;
mod series;
mod server;
mod service_link;
mod stored;
mod tools;

use redis_conformance_manifest::ObjectKey;
use redis_conformance_scenario::steps::{Failure, StepResult, World};
use redis_conformance_target::ContainerRef;
use redis_conformance_traffic::ToolCallResult;
use serde_json::Value;
use server::TenantServer;
pub(super) use server::missing_server_failure;
use std::collections::BTreeMap;

/// Identifies a tenant. Different servers may have tenants with the same id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TenantKey {
    server: String,
    tenant: String,
}

/// Identifies a backend. The tenants of a server share one if they have the same marker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct BackendKey {
    server: String,
    /// The table, bucket or text by which the backend is recognised in a tool's answer.
    marker: String,
}

/// The servers and tenants that earlier steps of the scenario have started and registered.
#[derive(Debug, Default)]
pub(super) struct TenantsState {
    /// The running servers, by name.
    servers: BTreeMap<String, TenantServer>,
    tenants: BTreeMap<TenantKey, RegisteredTenant>,
    /// The address of each running backend.
    backends: BTreeMap<BackendKey, String>,
    /// The table or bucket that a step chose for a tenant.
    chosen_markers: BTreeMap<TenantKey, String>,
    /// The tenants that a step created in bulk, with numbered ids.
    numbered_tenants: Vec<TenantKey>,
    /// The tenants that were put into an environment variable whose name is only a guess. Their
    /// server might not read it.
    in_guessed_variable: Vec<TenantKey>,
    /// The registrations of the latest step that registered tenants.
    last_attempts: Vec<RegistrationAttempt>,
    /// The length of each server's log when Redis was stopped, in bytes.
    log_lengths: BTreeMap<ContainerRef, usize>,
    /// The status of the last plain HTTP request.
    last_http_status: Option<u16>,
    /// The workload of the server that a step made from the project's manifest template, and not by
    /// running the commands of a runbook.
    pub(super) from_template: Option<ObjectKey>,
}

/// A tenant that a server accepted.
#[derive(Clone, Debug)]
struct RegisteredTenant {
    /// The arguments that it was registered with.
    arguments: Value,
    /// The answer to its registration.
    confirmation: Value,
    /// How to recognise a call that works for it.
    expected: answer::ExpectedAnswer,
}

/// A registration and the server's answer, which may be a refusal.
#[derive(Clone, Debug)]
struct RegistrationAttempt {
    server: TenantServer,
    tenant: String,
    answer: ToolCallResult,
}

/// Returns the record of a tenant that an earlier step registered.
fn registered_tenant(
    world: &World,
    server: &TenantServer,
    tenant: &str,
) -> StepResult<RegisteredTenant> {
    let record = world.state.get::<TenantsState>().tenants.get(&server.tenant_key(tenant)).cloned();
    record
        .ok_or_else(|| Failure::broken(format!("{tenant:?} was not registered by an earlier step")))
}
