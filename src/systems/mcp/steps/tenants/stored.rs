//! Reads and writes tenants in Redis, past their server.

use super::{
    Register, Server, Tenant,
    answer::{Expected, as_text, contains, difference},
    backend::DEFAULT_TEXT,
    tools::Purpose,
};
use crate::{
    base::wait::{Look, Until},
    plan::spec::declare,
    scenario::steps::{Failure, Premise, Step, World, data},
    survival::traffic::{Called, Load},
    systems::mcp::{
        steps::tenants::{backend, calls, registered, server},
        workloads::SERVERS,
    },
};
use cucumber::{given, then, when};
use serde_json::Value;
use std::time::Duration;

/// How long a server may take to notice that Redis is back.
const RECONNECT: Duration = Duration::from_secs(30);
/// With so many other keys, a server that reads only the first page of `SCAN` misses tenants.
const OTHER_KEYS: u64 = 5000;
/// Of more tenants than this, an evenly spaced sample is called.
const MAX_CALLS: usize = 50;
/// A tenant under the key of another server.
const STRANGER: &str = "stranger";

/// A tenant as its server stores it. Entries that steps write are copies of one, since the
/// documents do not name the fields.
struct Sample {
    id: String,
    json: String,
    tenant: Tenant,
}

impl Sample {
    fn json_for(&self, tenant: &str) -> String {
        let quoted = Value::from(tenant).to_string();
        self.json.replace(&self.id, &quoted[1..quoted.len() - 1])
    }

    fn tenant_for(&self, tenant: &str) -> Step<Tenant> {
        let mut copy = self.tenant.clone();
        if let Expected::Answer(answer) = &mut copy.expected {
            *answer = serde_json::from_str(&answer.to_string().replace(&self.id, tenant))?;
        }
        Ok(copy)
    }
}

impl World {
    /// What Redis holds under the tenant's key.
    pub(super) async fn stored_tenant(
        &mut self,
        server: &Server,
        tenant: &str,
    ) -> Step<Option<String>> {
        stored_text(self, server.database, &server.key(tenant)).await
    }
}

async fn stored_text(world: &mut World, database: u64, key: &str) -> Step<Option<String>> {
    match as_text(&world.in_database(database, &["TYPE", key]).await?).as_str() {
        "none" => Ok(None),
        "string" => Ok(Some(as_text(&world.in_database(database, &["GET", key]).await?))),
        other => Err(Failure::violated(format!(
            "{key} in database {database} is a {other}, not a JSON string"
        ))),
    }
}

/// The key must exist and must not expire.
async fn has_key(world: &mut World, server: &Server, database: u64, key: &str) -> Step {
    let missing = format!("there is no {key} in database {database}");
    match world.in_database(database, &["TTL", key]).await?.as_i64() {
        Some(-1) => Ok(()),
        Some(seconds @ 0..) => {
            Err(server.violation(format!("{key} in database {database} expires in {seconds} s")))
        }
        _ if server.database == database => {
            Err(server.violation(missing).titled(&missing_key_title(world, server, key).await))
        }
        _ => Err(Failure::violated_at(server.place_of_database.clone(), missing)
            .titled(&format!(
                "{server} is set to use database {}, expected {database}",
                server.database
            ))
            .unsafely_fixed_by(format!("Set `REDIS_DB` to {database}."))),
    }
}

/// Tells a tenant under another key from one that is not in the server's database.
async fn missing_key_title(world: &mut World, server: &Server, key: &str) -> String {
    let (tenant, database) = (key.rsplit(':').next().unwrap_or_default(), server.database);
    match world.keys(database, &format!("*{tenant}*")).await.as_deref() {
        Ok([]) => format!(
            "{server} has written no key for {tenant:?} to database {database} of this Redis"
        ),
        Ok([other]) => format!("database {database} has the key {other}, expected {key}"),
        _ => format!("{server} has not written {key} to database {database}"),
    }
}

async fn has_all_parameters(
    world: &mut World,
    server: &Server,
    tenant: &str,
    database: u64,
    key: &str,
) -> Step {
    let arguments = world.registered_tenant(server, tenant)?.arguments;
    has_key(world, server, database, key).await?;
    let stored =
        serde_json::from_str(&stored_text(world, database, key).await?.unwrap_or_default());
    let stored = stored.map_err(|error| {
        server
            .violation(format!("{key} in database {database} is not JSON: {error}"))
            .titled(&format!("{key} is not stored as JSON"))
    })?;
    match difference(tenant, &arguments, &stored) {
        Some(difference) => Err(server
            .violation(format!(
                "{key} in database {database} is not what was registered: {difference}"
            ))
            .titled(&format!("{key} is not stored as it was registered"))
            .titled(&format!("the stored tenant {tenant:?} of {server} differs: {difference}"))),
        None => Ok(()),
    }
}

/// Lets the server store a tenant, and takes that entry out of Redis.
async fn stored_sample(world: &mut World, server: &Server, text: Option<&str>) -> Step<Sample> {
    let id = format!("specimen{}", world.state.get::<Register>().tenants.len());
    registered::register_tenant(world, server, &id, text).await?;
    let elsewhere = || {
        Failure::skipped(format!("{server} does not store its tenants under {}", server.key("*")))
    };
    let json = world.stored_tenant(server, &id).await?.ok_or_else(elsewhere)?;
    world.in_database(server.database, &["DEL", &server.key(&id)]).await?;
    Ok(Sample { tenant: world.registered_tenant(server, &id)?, id, json })
}

async fn write_stranger(world: &mut World, server: &Server, sample: &Sample) -> Step {
    world
        .in_database(
            server.database,
            &["SET", &format!("mcp:other:tenant:{STRANGER}"), &sample.json_for(STRANGER)],
        )
        .await
        .map(drop)
}

/// Reads this key in Redis. It must contain all data with which an earlier step registered the
/// tenant. Fix: In the server's code, store all parameters as JSON under `{4}`, without an expiry.
#[then(expr = "database {int} holds the tenant {string} of the {string} server under {string}, \
               with all its parameters")]
async fn the_database_holds_the_tenant(
    world: &mut World,
    database: u64,
    tenant: String,
    server: String,
    key: String,
) -> Step {
    let mut failures = Vec::new();
    for server in server::running_servers(world, &server).await? {
        failures.extend(has_all_parameters(world, &server, &tenant, database, &key).await.err());
    }
    Failure::all(failures)
}

/// The tenant's key must hold JSON with every value of its registration, under any names. Secrets
/// may be encrypted. Fix: In the server's code, store every parameter of the registration as JSON,
/// without an expiry.
#[then(expr = "the {string} server has stored the tenant {string} as JSON with all its parameters")]
async fn the_tenant_is_stored_as_json(world: &mut World, server: String, tenant: String) -> Step {
    let mut failures = Vec::new();
    for server in server::running_servers(world, &server).await? {
        failures.extend(
            has_all_parameters(world, &server, &tenant, server.database, &server.key(&tenant))
                .await
                .err(),
        );
    }
    Failure::all(failures)
}

/// The key `mcp:SERVER:tenant:TENANT` must be in this database, and must not expire.
#[then(expr = "the {string} server has stored the tenant {string} in database {int}")]
async fn the_tenant_is_stored_in(
    world: &mut World,
    server: String,
    tenant: String,
    database: u64,
) -> Step {
    let mut failures = Vec::new();
    for server in server::running_servers(world, &server).await? {
        failures.extend(has_key(world, &server, database, &server.key(&tenant)).await.err());
    }
    Failure::all(failures)
}

/// The tenant's key must be in database 0 for `postgres`, 1 for `minio` and 2 for `pdf-generator`.
/// Fix: In the server's code, connect to `redis:6379` by default and write `mcp:SERVER:tenant:{2}`
/// without an expiry.
#[then(expr = "the {string} server has stored the tenant {string} in its own database")]
async fn the_tenant_is_stored_in_its_own_database(
    world: &mut World,
    server: String,
    tenant: String,
) -> Step {
    let mut failures = Vec::new();
    for server in server::running_servers(world, &server).await? {
        let database = SERVERS
            .iter()
            .find(|(name, ..)| *name == server.name)
            .map_or(server.database, |(.., database)| *database);
        failures.extend(has_key(world, &server, database, &server.key(&tenant)).await.err());
    }
    Failure::all(failures)
}

/// Waits up to 30 seconds until the server has saved the tenant, for example after Redis was
/// unavailable.
#[then(expr = "Redis eventually has the tenant {string} of the {string} server")]
async fn redis_has_the_tenant(world: &mut World, tenant: String, server: String) -> Step {
    for server in server::running_servers(world, &server).await? {
        let (endpoint, key, client) =
            (world.endpoint(server.database).await?, server.key(&tenant), world.client().await?);
        let wait = Until::within(RECONNECT).every(Duration::from_millis(100));
        wait.met::<_, Failure, _>(
            format!("{key} to be in database {}", server.database),
            || async {
                let answer = client.command(&endpoint, &["EXISTS", &key]).await?;
                Ok(if answer.number() == Some(1) {
                    Look::Ready(())
                } else {
                    Look::NotYet(format!("EXISTS answers {answer}"))
                })
            },
        )
        .await
        .map_err(|late| late.standing_at([server.place.clone()]))?;
    }
    Ok(())
}

declare!(the_server_stores_again: StartsBackend);
/// Registers a new tenant every two seconds until one of them is in Redis.
/// Fix: In the server's code, connect to Redis again after an error.
#[then(expr = "the {string} server stores new tenants again within {int} seconds")]
async fn the_server_stores_again(world: &mut World, server: String, seconds: u64) -> Step {
    for server in server::running_servers(world, &server).await? {
        let (endpoint, client) = (world.endpoint(server.database).await?, world.client().await?);
        let (register, values) = (
            server.invocation(Purpose::Register)?,
            backend::tenant_values(world, &server, "later", None).await?,
        );
        let attempts = std::cell::Cell::new(0);
        let wait = Until::within(Duration::from_secs(seconds)).every(Duration::from_secs(2));
        wait.met::<_, Failure, _>(format!("{server} to use Redis again"), || async {
            let mut values = values.clone();
            values.tenant += &attempts.replace(attempts.get() + 1).to_string();
            let answer = client
                .call_tool_at(
                    &server.endpoint,
                    &register.tool,
                    values.fill(&register.arguments).into(),
                )
                .await?;
            let is_stored =
                client.command(&endpoint, &["EXISTS", &server.key(&values.tenant)]).await?.number()
                    == Some(1);
            Ok(if is_stored {
                Look::Ready(())
            } else {
                Look::NotYet(format!("a new tenant is not in Redis; the server answers {answer}"))
            })
        })
        .await
        .map_err(|late| late.standing_at([server.place.clone()]))?;
    }
    Ok(())
}

declare!(tenants_are_registered: StartsBackend);
/// Registers tenants, and writes 5,000 unrelated keys and another server's tenant to the same
/// database.
#[given(expr = "{int} tenants are registered at the {string} server, among other keys")]
async fn tenants_are_registered(world: &mut World, count: u64, name: String) -> Step {
    for server in server::running_servers(world, &name).await? {
        let sample = stored_sample(world, &server, None).await?;
        write_stranger(world, &server, &sample).await?;
        data::load(
            world,
            server.database,
            Load::command(&["SET", "cache:{}", "1"], 0..OTHER_KEYS),
            OTHER_KEYS,
        )
        .await?;
    }
    for server in server::running_servers(world, &name).await? {
        // Two backends show whether each tenant gets its own pool back.
        for (tenant, text) in (0..count)
            .map(|number| format!("tenant{number}"))
            .zip([DEFAULT_TEXT, "invoices"].into_iter().cycle())
        {
            registered::register_tenant(world, &server, &tenant, Some(text)).await?;
            world.state.get_mut::<Register>().numbered.push(server.tenant_key(&tenant));
        }
    }
    Ok(())
}

declare!(redis_holds_tenants: StartsBackend);
/// Writes valid tenants directly to Redis, and damaged or foreign entries that the server must
/// ignore.
#[given(expr = "Redis holds {int} tenants of the {string} server, and some invalid entries")]
async fn redis_holds_tenants(world: &mut World, count: u64, server: String) -> Step {
    for server in server::running_servers(world, &server).await? {
        let mut sample = stored_sample(world, &server, None).await?;
        // An empty object must not be taken for the number's place.
        sample.json = sample.json.replace("{}", "{ }");
        data::load(
            world,
            server.database,
            Load::command(&["SET", &server.key("t{}"), &sample.json_for("t{}")], 0..count),
            count,
        )
        .await?;
        for tenant in (0..count).map(|number| format!("t{number}")) {
            world
                .state
                .get_mut::<Register>()
                .tenants
                .insert(server.tenant_key(&tenant), sample.tenant_for(&tenant)?);
            world.state.get_mut::<Register>().numbered.push(server.tenant_key(&tenant));
        }
        write_stranger(world, &server, &sample).await?;
        // All sort before the tenants.
        for [command, name, value] in [
            ["SET", "a-damaged", "{\"tenant_id\": \"a-dam"],
            ["SET", "a-list", "[]"],
            ["RPUSH", "a-queue", "1"],
        ] {
            world.in_database(server.database, &[command, &server.key(name), value]).await?;
        }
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
    server: String,
    text: String,
) -> Step {
    for server in server::running_servers(world, &server).await? {
        let json = stored_sample(world, &server, Some(&text)).await?.json_for(&tenant);
        world.in_database(server.database, &["SET", &server.key(&tenant), &json]).await?;
    }
    Ok(())
}

/// The server must have the tenants of the earlier step in memory: each key is hidden during its
/// call. At most 50 are called. Fix: In the server's code, load all keys with its own prefix at the
/// start, and skip those that it cannot read.
#[then(expr = "the {string} server has these {int} tenants and no other")]
async fn the_server_has_these_tenants(world: &mut World, server: String, count: usize) -> Step {
    world.premise(Premise::AtLeastOne("tenant"), count > 0);
    for server in server::running_servers(world, &server).await? {
        let of_server =
            world.state.get::<Register>().numbered.iter().filter(|(name, _)| *name == server.name);
        let tenants: Vec<String> = of_server.map(|(_, tenant)| tenant.clone()).collect();
        if tenants.len() != count {
            return Err(Failure::broken(format!(
                "earlier steps gave {server} {} tenants, not {count}",
                tenants.len()
            )));
        }
        let called: Vec<&String> =
            tenants.iter().rev().step_by(count.div_ceil(MAX_CALLS).max(1)).collect();
        // All at once: the first call may make the server load the others.
        for tenant in &called {
            has_key(world, &server, server.database, &server.key(tenant)).await?;
            world
                .in_database(
                    server.database,
                    &["RENAME", &server.key(tenant), &format!("hidden:{tenant}")],
                )
                .await?;
        }
        for tenant in &called {
            let not_loaded = |seen| {
                server
                    .violation(format!(
                        "{server} did not load {tenant:?} at its start. With the key hidden: \
                         {seen}"
                    ))
                    .titled(&format!("{server} did not load {tenant:?} at its start"))
            };
            calls::works_as_before(world, &server, tenant).await?.map_err(not_loaded)?;
            world
                .in_database(
                    server.database,
                    &["RENAME", &format!("hidden:{tenant}"), &server.key(tenant)],
                )
                .await?;
        }
        if matches!(calls::call_for(world, &server, STRANGER).await?, Called::Done(answer) if contains(&answer, DEFAULT_TEXT))
        {
            return Err(server.violation(format!(
                "{server} has loaded {STRANGER:?}, a tenant of another server"
            )));
        }
        world.stage.note(format!(
            "{server} works for {} tenants while their keys are hidden",
            called.len()
        ));
    }
    Ok(())
}

declare!(redis_takes_no_more_writes: InjectsFault);
/// Makes Redis refuse every write. Reads still work.
#[when("Redis takes no more writes")]
async fn redis_takes_no_more_writes(world: &mut World) -> Step {
    // It has no replica.
    world.in_database(0, &["CONFIG", "SET", "min-replicas-to-write", "1"]).await.map(drop)
}
