//! Steps that write tenant keys straight to Redis, as MCP servers would. No server has to run.
//!
//! The MCP servers share one Redis. Each stores its tenants in a database of its own.

use cucumber::given;
use redis_conformance_scenario::steps::{StepResult, World, data};
use redis_conformance_survival::run;
use redis_conformance_traffic::WorkloadKind;

/// The data to write: many small string values. Each entry of `keys` is the database number and the
/// key prefix of one MCP server.
const TENANTS: run::ClientData = run::ClientData {
    kind: WorkloadKind::Strings,
    keys: &[
        (0, "mcp:postgres:tenant:"),
        (1, "mcp:minio:tenant:"),
        (2, "mcp:pdf-generator:tenant:"),
    ],
};

/// Writes 300 keys as MCP servers do and records them, so that a later step can check what is left.
#[given("clients have written tenants to databases 0, 1 and 2")]
async fn clients_have_written_tenants(world: &mut World) -> StepResult {
    data::write_data(world, TENANTS).await
}

/// Writes 200 keys per second as MCP servers do, in the background, so that later steps can measure
/// an outage.
#[given("tenants keep registering")]
async fn tenants_keep_registering(world: &mut World) -> StepResult {
    data::keep_writing(world, TENANTS).await
}
