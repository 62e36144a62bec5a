//! Reads what a server has stored in Redis for a tenant.

use super::{TenantServer, answer::as_text};
use redis_conformance_scenario::steps::{Failure, StepResult, World};

/// Returns the string under the tenant's key in Redis, or `None` if the key does not exist.
pub(super) async fn stored_tenant(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
) -> StepResult<Option<String>> {
    stored_text(world, server.database, &server.redis_key(tenant)).await
}

/// Returns the string under the key, or `None` if the key does not exist. A key of another type is
/// a violation.
pub(super) async fn stored_text(
    world: &mut World,
    database: u64,
    key: &str,
) -> StepResult<Option<String>> {
    let key_type = world.command_in_database(database, &["TYPE", key]).await?;
    match as_text(&key_type).as_str() {
        "none" => Ok(None),
        "string" => {
            let value = world.command_in_database(database, &["GET", key]).await?;
            Ok(Some(as_text(&value)))
        }
        other => Err(Failure::violated(format!(
            "{key} in database {database} is a {other}, not a JSON string"
        ))),
    }
}
