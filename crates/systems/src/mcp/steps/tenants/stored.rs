//! Cucumber steps that read and write tenants directly in Redis, bypassing their MCP (Model Context
//! Protocol) server. They check what a server stores, and what it loads.
//!
//! A tenant is stored as JSON under `mcp:SERVER:tenant:ID`. A step can give a `text` that names the
//! backend's table or bucket, so that an answer shows which backend the server used.

use super::{
    RegisteredTenant, TenantServer, TenantsState,
    answer::{ExpectedAnswer, contains, first_difference},
    backend::{DEFAULT_TEXT, PlaceholderValues, prepare_tenant},
    calls::{call_for_tenant, check_works_as_before},
    redis_keys::{stored_tenant, stored_text},
    registered::register_tenant,
    registered_tenant,
    server::ensure_servers_run,
    tools::{ToolInvocation, ToolPurpose},
};
use crate::mcp::workloads::DOCUMENTED_SERVERS;
use cucumber::{given, then, when};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_plan::spec::declare;
use redis_conformance_scenario::steps::{Failure, Premise, StepResult, World, data};
use redis_conformance_traffic::{Client, Endpoint, Load, ToolCallResult};
use serde_json::Value;
use std::{cell::Cell, time::Duration};

/// How long a server may take to notice that Redis is back.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a new tenant is registered while waiting for a server to reconnect.
const REGISTRATION_INTERVAL: Duration = Duration::from_secs(2);
/// With so many other keys, a server that reads only the first page of `SCAN` misses tenants.
const OTHER_KEY_COUNT: u64 = 5000;
/// If there are more tenants than this, only an evenly spaced selection is called.
const MAX_CALLS: usize = 50;
/// The id of a tenant that is stored under the key prefix of another server.
const FOREIGN_TENANT: &str = "stranger";
/// The reply to `TTL` for a key that exists and does not expire.
const NO_EXPIRY: i64 = -1;

/// A tenant as its server stores it.
///
/// The design documents of the servers do not name the fields of the stored JSON. So a step that
/// writes tenants to Redis first lets the server store one, and then writes copies of that sample
/// with other ids.
struct TenantSample {
    id: String,
    /// The value that the server wrote to Redis.
    json: String,
    /// The scenario's own record of the tenant.
    record: RegisteredTenant,
}

impl TenantSample {
    /// Returns the stored JSON for a copy with this id.
    fn json_for(&self, copy_id: &str) -> String {
        let quoted = Value::from(copy_id).to_string();
        // The id is escaped for JSON, and goes between the quotes that are there already.
        let escaped = &quoted[1..quoted.len() - 1];
        self.json.replace(&self.id, escaped)
    }

    /// Returns the scenario's record for a copy with this id.
    fn record_for(&self, copy_id: &str) -> StepResult<RegisteredTenant> {
        let mut copy = self.record.clone();
        // An answer that must match exactly may name the tenant, so it gets the new id too.
        if let ExpectedAnswer::Exactly(answer) = &mut copy.expected {
            *answer = serde_json::from_str(&answer.to_string().replace(&self.id, copy_id))?;
        }
        Ok(copy)
    }
}

/// Checks that the key exists and does not expire.
async fn check_key_is_permanent(
    world: &mut World,
    server: &TenantServer,
    database: u64,
    key: &str,
) -> StepResult {
    let ttl = world.command_in_database(database, &["TTL", key]).await?;
    match ttl.as_i64() {
        Some(NO_EXPIRY) => Ok(()),
        Some(seconds @ 0..) => {
            Err(server.violation(format!("{key} in database {database} expires in {seconds} s")))
        }
        // `TTL` answers -2 for a key that does not exist.
        _ => Err(missing_key_failure(world, server, database, key).await),
    }
}

/// Returns the failure for a missing key. It blames the manifests if they give the server another
/// database, and otherwise the server's program.
async fn missing_key_failure(
    world: &mut World,
    server: &TenantServer,
    database: u64,
    key: &str,
) -> Failure {
    let message = format!("there is no {key} in database {database}");
    if server.database != database {
        let title =
            format!("{server} is set to use database {}, expected {database}", server.database);
        return Failure::violated_at(server.place_of_database.clone(), message)
            .titled(&title)
            .unsafely_fixed_by(format!("Set `REDIS_DB` to {database}."));
    }

    // The title says whether the tenant is under another key, or not in the database at all.
    let tenant = key.rsplit(':').next().unwrap_or_default();
    let similar_keys = world.keys(database, &format!("*{tenant}*")).await;
    let title = match similar_keys.as_deref() {
        Ok([]) => format!(
            "{server} has written no key for {tenant:?} to database {database} of this Redis"
        ),
        Ok([other]) => format!("database {database} has the key {other}, expected {key}"),
        _ => format!("{server} has not written {key} to database {database}"),
    };
    server.violation(message).titled(&title)
}

/// Checks that the key holds JSON with all arguments of the tenant's registration.
async fn check_parameters(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
    database: u64,
    key: &str,
) -> StepResult {
    let arguments = registered_tenant(world, server, tenant)?.arguments;
    check_key_is_permanent(world, server, database, key).await?;

    let text = stored_text(world, database, key).await?.unwrap_or_default();
    let stored: Value = serde_json::from_str(&text).map_err(|error| {
        let message = format!("{key} in database {database} is not JSON: {error}");
        server.violation(message).titled(&format!("{key} is not stored as JSON"))
    })?;

    let Some(difference) = first_difference(tenant, &arguments, &stored) else { return Ok(()) };
    let message = format!("{key} in database {database} is not what was registered: {difference}");
    // `titled` ignores a text that is not valid as a title, such as one that is too long. So the
    // first call sets a short fallback.
    Err(server
        .violation(message)
        .titled(&format!("{key} is not stored as it was registered"))
        .titled(&format!("the stored tenant {tenant:?} of {server} differs: {difference}")))
}

/// Registers a tenant so that the server stores it, and then reads that entry and deletes it from
/// Redis.
async fn register_and_take_sample(
    world: &mut World,
    server: &TenantServer,
    text: Option<&str>,
) -> StepResult<TenantSample> {
    // The number of tenants so far makes the id unique in the scenario.
    let id = format!("specimen{}", world.state.get::<TenantsState>().tenants.len());
    register_tenant(world, server, &id, text).await?;

    let Some(json) = stored_tenant(world, server, &id).await? else {
        let reason = format!("{server} does not store its tenants under {}", server.redis_key("*"));
        return Err(Failure::skipped(reason));
    };
    world.command_in_database(server.database, &["DEL", &server.redis_key(&id)]).await?;

    let record = registered_tenant(world, server, &id)?;
    Ok(TenantSample { id, json, record })
}

/// Writes a valid tenant to the server's database, under the key prefix of another server.
async fn write_foreign_tenant(
    world: &mut World,
    server: &TenantServer,
    sample: &TenantSample,
) -> StepResult {
    let key = format!("mcp:other:tenant:{FOREIGN_TENANT}");
    let json = sample.json_for(FOREIGN_TENANT);
    world.command_in_database(server.database, &["SET", &key, &json]).await?;
    Ok(())
}

/// Reads this key in Redis. It must contain all data with which an earlier step registered the
/// tenant. Fix: In the server's code, store all parameters as JSON under `{4}`, without an expiry.
#[then(expr = "database {int} holds the tenant {string} of the {string} server under {string}, \
               with all its parameters")]
async fn the_database_holds_the_tenant(
    world: &mut World,
    database: u64,
    tenant: String,
    server_name: String,
    key: String,
) -> StepResult {
    let mut failures = Vec::new();
    for server in ensure_servers_run(world, &server_name).await? {
        let result = check_parameters(world, &server, &tenant, database, &key).await;
        failures.extend(result.err());
    }
    Failure::all(failures)
}

/// The tenant's key must hold JSON with every value of its registration, under any names. Secrets
/// may be encrypted. Fix: In the server's code, store every parameter of the registration as JSON,
/// without an expiry.
#[then(expr = "the {string} server has stored the tenant {string} as JSON with all its parameters")]
async fn the_tenant_is_stored_as_json(
    world: &mut World,
    server_name: String,
    tenant: String,
) -> StepResult {
    let mut failures = Vec::new();
    for server in ensure_servers_run(world, &server_name).await? {
        let key = server.redis_key(&tenant);
        let result = check_parameters(world, &server, &tenant, server.database, &key).await;
        failures.extend(result.err());
    }
    Failure::all(failures)
}

/// The key `mcp:SERVER:tenant:TENANT` must be in this database, and must not expire.
#[then(expr = "the {string} server has stored the tenant {string} in database {int}")]
async fn the_tenant_is_stored_in(
    world: &mut World,
    server_name: String,
    tenant: String,
    database: u64,
) -> StepResult {
    let mut failures = Vec::new();
    for server in ensure_servers_run(world, &server_name).await? {
        let result =
            check_key_is_permanent(world, &server, database, &server.redis_key(&tenant)).await;
        failures.extend(result.err());
    }
    Failure::all(failures)
}

/// The tenant's key must be in database 0 for `postgres`, 1 for `minio` and 2 for `pdf-generator`.
/// Fix: In the server's code, connect to `redis:6379` by default and write `mcp:SERVER:tenant:{2}`
/// without an expiry.
#[then(expr = "the {string} server has stored the tenant {string} in its own database")]
async fn the_tenant_is_stored_in_its_own_database(
    world: &mut World,
    server_name: String,
    tenant: String,
) -> StepResult {
    let mut failures = Vec::new();
    for server in ensure_servers_run(world, &server_name).await? {
        let database = DOCUMENTED_SERVERS
            .iter()
            .find(|documented| documented.name == server.name)
            .map_or(server.database, |documented| documented.database);
        let result =
            check_key_is_permanent(world, &server, database, &server.redis_key(&tenant)).await;
        failures.extend(result.err());
    }
    Failure::all(failures)
}

/// Waits up to 30 seconds until the server has saved the tenant, for example after Redis was
/// unavailable.
#[then(expr = "Redis eventually has the tenant {string} of the {string} server")]
async fn redis_has_the_tenant(
    world: &mut World,
    tenant: String,
    server_name: String,
) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let endpoint = world.endpoint(server.database).await?;
        let client = world.get_or_start_client().await?;
        let key = server.redis_key(&tenant);

        let poll = || poll_for_key(&client, &endpoint, &key);
        Until::within(RECONNECT_TIMEOUT)
            .every(POLL_INTERVAL)
            .met(format!("{key} to be in database {}", server.database), poll)
            .await
            .map_err(|failure| failure.standing_at([server.place_of_image.clone()]))?;
    }
    Ok(())
}

async fn poll_for_key(client: &Client, endpoint: &Endpoint, key: &str) -> StepResult<Look<()>> {
    let reply = client.command(endpoint, &["EXISTS", key]).await?;
    if reply.number() == Some(1) {
        Ok(Look::Ready(()))
    } else {
        Ok(Look::NotYet(format!("EXISTS answers {reply}")))
    }
}

declare!(the_server_stores_again: StartsBackend);
/// Registers a new tenant every two seconds until one of them is in Redis.
/// Fix: In the server's code, connect to Redis again after an error.
#[then(expr = "the {string} server stores new tenants again within {int} seconds")]
async fn the_server_stores_again(
    world: &mut World,
    server_name: String,
    seconds: u64,
) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let endpoint = world.endpoint(server.database).await?;
        let client = world.get_or_start_client().await?;
        let registration = server.invocation(ToolPurpose::Register)?;
        let values = prepare_tenant(world, &server, "later", /* text */ None).await?;

        let attempts = Cell::new(0);
        let poll =
            || register_next_tenant(&client, &endpoint, &server, &registration, &values, &attempts);
        Until::within(Duration::from_secs(seconds))
            .every(REGISTRATION_INTERVAL)
            .met(format!("{server} to use Redis again"), poll)
            .await
            .map_err(|failure| failure.standing_at([server.place_of_image.clone()]))?;
    }
    Ok(())
}

/// Registers a new tenant, whose id ends in the number of the attempt. Returns [`Look::Ready`] if
/// Redis then has that tenant.
async fn register_next_tenant(
    client: &Client,
    redis: &Endpoint,
    server: &TenantServer,
    registration: &ToolInvocation,
    values: &PlaceholderValues,
    attempts: &Cell<u32>,
) -> StepResult<Look<()>> {
    let attempt = attempts.get();
    attempts.set(attempt + 1);
    let mut values = values.clone();
    values.tenant.push_str(&attempt.to_string());

    let arguments = Value::Object(values.fill(&registration.arguments));
    let answer = client.call_tool_at(&server.endpoint, &registration.tool, arguments).await?;

    let exists = client.command(redis, &["EXISTS", &server.redis_key(&values.tenant)]).await?;
    if exists.number() == Some(1) {
        Ok(Look::Ready(()))
    } else {
        Ok(Look::NotYet(format!("a new tenant is not in Redis; the server answers {answer}")))
    }
}

declare!(tenants_are_registered: StartsBackend);
/// Registers tenants, and writes 5,000 unrelated keys and another server's tenant to the same
/// database.
#[given(expr = "{int} tenants are registered at the {string} server, among other keys")]
async fn tenants_are_registered(world: &mut World, count: u64, server_name: String) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let sample = register_and_take_sample(world, &server, /* text */ None).await?;
        write_foreign_tenant(world, &server, &sample).await?;
        // A bulk load runs the command once for each number, which replaces `{}`.
        let other_keys = Load::command(&["SET", "cache:{}", "1"], 0..OTHER_KEY_COUNT);
        data::send_unrecorded_load(world, server.database, other_keys, OTHER_KEY_COUNT).await?;
    }

    for server in ensure_servers_run(world, &server_name).await? {
        for number in 0..count {
            // The tenants alternate between two backends. That shows whether the server connects
            // each one to its own backend again.
            let text = if number.is_multiple_of(2) { DEFAULT_TEXT } else { "invoices" };
            let tenant = format!("tenant{number}");
            register_tenant(world, &server, &tenant, Some(text)).await?;
            world.state.get_mut::<TenantsState>().numbered_tenants.push(server.tenant_key(&tenant));
        }
    }
    Ok(())
}

declare!(redis_holds_tenants: StartsBackend);
/// Writes valid tenants directly to Redis, and damaged or foreign entries that the server must
/// ignore.
#[given(expr = "Redis holds {int} tenants of the {string} server, and some invalid entries")]
async fn redis_holds_tenants(world: &mut World, count: u64, server_name: String) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let mut sample = register_and_take_sample(world, &server, /* text */ None).await?;
        // The bulk load replaces each `{}` by a number, which would turn `"options": {}` into
        // `"options": 7`. A space keeps the JSON the same and hides it from that replacement.
        sample.json = sample.json.replace("{}", "{ }");

        write_numbered_tenants(world, &server, &sample, count).await?;
        write_foreign_tenant(world, &server, &sample).await?;
        write_invalid_entries(world, &server).await?;
    }
    Ok(())
}

/// Writes copies of the sample as the tenants `t0`, `t1` and so on, and records them.
async fn write_numbered_tenants(
    world: &mut World,
    server: &TenantServer,
    sample: &TenantSample,
    count: u64,
) -> StepResult {
    let key = server.redis_key("t{}");
    let json = sample.json_for("t{}");
    let load = Load::command(&["SET", &key, &json], 0..count);
    data::send_unrecorded_load(world, server.database, load, count).await?;

    let state = world.state.get_mut::<TenantsState>();
    for number in 0..count {
        let tenant = format!("t{number}");
        state.tenants.insert(server.tenant_key(&tenant), sample.record_for(&tenant)?);
        state.numbered_tenants.push(server.tenant_key(&tenant));
    }
    Ok(())
}

/// Writes entries that are not tenants under the server's key prefix: JSON that is cut off, JSON
/// that is no object, and a key that is no string. Their keys sort before those of the tenants.
async fn write_invalid_entries(world: &mut World, server: &TenantServer) -> StepResult {
    let entries = [
        ("SET", "a-damaged", "{\"tenant_id\": \"a-dam"),
        ("SET", "a-list", "[]"),
        ("RPUSH", "a-queue", "1"),
    ];
    for (command, id, value) in entries {
        world
            .command_in_database(server.database, &[command, &server.redis_key(id), value])
            .await?;
    }
    Ok(())
}

declare!(another_server_writes: StartsBackend);
/// Writes a tenant directly to Redis, as a second instance of the server would.
#[when(expr = "the tenant {string} of the {string} server is written to Redis by another server, \
               with the text {string}")]
async fn another_server_writes(
    world: &mut World,
    tenant: String,
    server_name: String,
    text: String,
) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let sample = register_and_take_sample(world, &server, Some(&text)).await?;
        let json = sample.json_for(&tenant);
        world
            .command_in_database(server.database, &["SET", &server.redis_key(&tenant), &json])
            .await?;
    }
    Ok(())
}

/// The server must have the tenants of the earlier step in memory: each key is hidden during its
/// call. At most 50 are called. Fix: In the server's code, load all keys with its own prefix at the
/// start, and skip those that it cannot read.
#[then(expr = "the {string} server has these {int} tenants and no other")]
async fn the_server_has_these_tenants(
    world: &mut World,
    server_name: String,
    count: usize,
) -> StepResult {
    // Without any tenant the step would prove nothing, so the scenario must not pass.
    world.require_premise(Premise::AtLeastOne("tenant"), count > 0);
    for server in ensure_servers_run(world, &server_name).await? {
        let tenants = numbered_tenants(world, &server);
        if tenants.len() != count {
            return Err(Failure::broken(format!(
                "earlier steps gave {server} {} tenants, not {count}",
                tenants.len()
            )));
        }

        // Call at most `MAX_CALLS` tenants, evenly spaced, and always the last one.
        let spacing = count.div_ceil(MAX_CALLS).max(1);
        let selected: Vec<String> = tenants.into_iter().rev().step_by(spacing).collect();
        check_tenants_are_in_memory(world, &server, &selected).await?;
        check_foreign_tenant_is_ignored(world, &server).await?;

        world.stage.note(format!(
            "{server} works for {} tenants while their keys are hidden",
            selected.len()
        ));
    }
    Ok(())
}

/// Returns the ids of the server's tenants that earlier steps created in bulk.
fn numbered_tenants(world: &World, server: &TenantServer) -> Vec<String> {
    let numbered = &world.state.get::<TenantsState>().numbered_tenants;
    numbered.iter().filter(|key| key.server == server.name).map(|key| key.tenant.clone()).collect()
}

/// Checks that each tenant works while its key is renamed, so that the server cannot look it up.
async fn check_tenants_are_in_memory(
    world: &mut World,
    server: &TenantServer,
    tenants: &[String],
) -> StepResult {
    // Hide all keys first, because the first call may make the server load the other tenants.
    for tenant in tenants {
        let key = server.redis_key(tenant);
        check_key_is_permanent(world, server, server.database, &key).await?;
        world.command_in_database(server.database, &["RENAME", &key, &hidden_key(tenant)]).await?;
    }

    for tenant in tenants {
        if let Err(reason) = check_works_as_before(world, server, tenant).await? {
            let title = format!("{server} did not load {tenant:?} at its start");
            let message = format!("{title}. With the key hidden: {reason}");
            return Err(server.violation(message).titled(&title));
        }
        let key = server.redis_key(tenant);
        world.command_in_database(server.database, &["RENAME", &hidden_key(tenant), &key]).await?;
    }
    Ok(())
}

fn hidden_key(tenant: &str) -> String {
    format!("hidden:{tenant}")
}

/// Checks that the server has not loaded the tenant under another server's key prefix. That
/// tenant's backend has the table or bucket [`DEFAULT_TEXT`], so an answer with it shows that it
/// was loaded.
async fn check_foreign_tenant_is_ignored(world: &mut World, server: &TenantServer) -> StepResult {
    if let ToolCallResult::Done(answer) = call_for_tenant(world, server, FOREIGN_TENANT).await?
        && contains(&answer, DEFAULT_TEXT)
    {
        let message = format!("{server} has loaded {FOREIGN_TENANT:?}, a tenant of another server");
        return Err(server.violation(message));
    }
    Ok(())
}

declare!(redis_takes_no_more_writes: InjectsFault);
/// Makes Redis refuse every write. Reads still work.
#[when("Redis takes no more writes")]
async fn redis_takes_no_more_writes(world: &mut World) -> StepResult {
    // This Redis has no replica, so requiring one blocks all writes.
    world.command_in_database(0, &["CONFIG", "SET", "min-replicas-to-write", "1"]).await.map(drop)
}
