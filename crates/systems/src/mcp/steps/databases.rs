//! Steps that check the databases and ports of the MCP (Model Context Protocol) servers. The
//! servers share one Redis, so each needs a database number of its own. In messages, "the document"
//! is the system's design document, from which the scenarios take their expected values.
//!
//! A step can fail in three ways:
//!
//! - `Failure::violated` reports a fault of the deployment. `standing_at` adds locations to it, and
//!   `unsafely_fixed_by` adds a fix whose rollout can lose data.
//! - `Failure::absent` skips the check, because the manifests lack what it is about.
//! - `Failure::broken` means that the step could not decide, for example because of a bad table.

use super::tenants::missing_server_failure;
use crate::mcp::workloads::{
    CALCULATOR_PORT, ConfiguredServer, configured_servers, database_number, environment_variable,
    require_known_database_numbers,
};
use cucumber::{gherkin, then, when};
use redis_conformance_manifest::{ManifestSet, ObjectKey, Place, Workload};
use redis_conformance_scenario::steps::{
    Failure, Premise, StepResult, World,
    phrase::table_rows,
    stage::services::{container_ports_behind, services},
};
use redis_conformance_traffic::Endpoint;
use std::collections::{BTreeMap, BTreeSet};

/// How many keys are written for each server, to check that the servers are isolated.
const KEYS_PER_SERVER: usize = 20;

/// The servers whose keys an earlier step wrote.
#[derive(Default)]
struct WrittenDatabases(Vec<ServerDatabase>);

/// A server's name, and the database that holds its keys.
#[derive(Clone)]
struct ServerDatabase {
    server: String,
    database: u64,
}

/// Whether the workload is an MCP server, and not just any workload with a Service.
fn is_mcp_server(server: &ConfiguredServer) -> bool {
    server.database.is_some() || server.ports.contains(&CALCULATOR_PORT)
}

/// Checks which database each server uses. Needs a table with the port of each server and its
/// database number.
#[then("the servers use these databases")]
async fn the_servers_use_these_databases(world: &mut World, step: &gherkin::Step) -> StepResult {
    require_known_database_numbers(&world.stage)?;
    let servers = configured_servers(&world.stage)?;

    let mut failures = Vec::new();
    let mut listed_ports = Vec::new();
    // Each row below the header has a port and the expected database.
    for row in &table_rows(step)?[1..] {
        let port: u64 =
            row[0].parse().map_err(|_| Failure::broken(format!("{} is no port", row[0])))?;
        listed_ports.push(port);

        let set = world.stage.set()?;
        let Some(server) = servers.iter().find(|server| server.ports.contains(&port)) else {
            // Keep going: a wrong setting of another server matters more than this missing server.
            let failure = missing_server_failure(&set, port);
            failures.push(failure.fixed_by(format!("Give the server a Service on port {port}.")));
            continue;
        };
        failures.extend(wrong_database(server, port, &row[1]));
        failures.extend(wrong_target_port(&set, server, port));
    }
    world.require_premise(Premise::AtLeastOne("row in the table"), !listed_ports.is_empty());

    failures.extend(shared_ports(&servers, &listed_ports));
    Failure::all(failures)
}

/// Returns a failure if the server does not use the expected database, which is a number or `none`.
fn wrong_database(server: &ConfiguredServer, port: u64, expected: &str) -> Option<Failure> {
    let actual = match server.database {
        Some(number) => number.to_string(),
        None => "none".to_owned(),
    };
    if actual == expected {
        return None;
    }

    let name = server.workload.name();
    let message = format!(
        "{} on port {port} uses database {actual} where the document says {expected}",
        server.workload.key()
    );
    let failure = Failure::violated_at(server.place.clone(), message)
        .titled(&format!("{name} uses database {actual}, expected {expected}"))
        .unsafely_fixed_by(format!("Set `REDIS_DB` of {name} to {expected}."));
    Some(failure)
}

/// Returns a failure if the Service on this port does not forward to the server's `MCP_PORT`.
fn wrong_target_port(set: &ManifestSet, server: &ConfiguredServer, port: u64) -> Option<Failure> {
    let workload = Workload::of(&server.workload)?;
    let (mcp_port, place) = environment_variable(set, &workload, "MCP_PORT")?;

    let own_services: Vec<_> = services(set, &workload).collect();
    let target_ports = container_ports_behind(&own_services, &workload, port);
    if target_ports.iter().any(|target| target.to_string() == mcp_port.trim()) {
        return None;
    }

    let key = server.workload.key();
    let name = &key.name;
    let message =
        format!("the Service on port {port} leads past {key}, whose MCP_PORT is {mcp_port}");
    let failure = Failure::violated_at(place, message)
        .titled(&format!("the Service on port {port} misses {name}, whose MCP_PORT is {mcp_port}"))
        .fixed_by(format!("Let the `targetPort` for {name} be its `MCP_PORT`."));
    Some(failure)
}

/// Returns a failure for each port that two MCP servers share.
fn shared_ports(servers: &[ConfiguredServer], listed_ports: &[u64]) -> Vec<Failure> {
    let mut failures = Vec::new();
    let mut owners: BTreeMap<u64, String> = BTreeMap::new();
    for server in servers.iter().filter(|server| is_mcp_server(server)) {
        // A port is a server's MCP port if the step's table lists it, or if the server has no
        // other. Further ports, such as 9090 for metrics, may be the same for all servers.
        let mcp_ports: BTreeSet<u64> = server
            .ports
            .iter()
            .copied()
            .filter(|port| listed_ports.contains(port) || server.ports.len() == 1)
            .collect();

        let name = server.workload.key().to_string();
        for port in mcp_ports {
            if let Some(other) = owners.insert(port, name.clone()) {
                let failure =
                    Failure::violated(format!("port {port} is used by {other} and {name}"));
                failures.push(failure.fixed_by("Give each server a port of its own."));
            }
        }
    }
    failures
}

/// Reads the database number of every server from `REDIS_DB` or `REDIS_URL`. No number may occur
/// twice. Unsafe fix: Give each server a `REDIS_DB` of its own.
#[then("no two servers share a database")]
async fn no_two_servers_share_a_database(world: &mut World) -> StepResult {
    let mut servers = configured_servers(&world.stage)?;
    servers.retain(|server| server.database.is_some());
    if servers.is_empty() {
        return Err(Failure::absent("no server has a database number"));
    }
    world.require_premise(
        Premise::AtLeastOne("second server with a database number"),
        servers.len() > 1,
    );

    servers.sort_by_key(|server| server.database);
    let by_database = servers.chunk_by(|left, right| left.database == right.database);
    Failure::all(by_database.filter(|group| group.len() > 1).map(shared_database_failure))
}

/// Returns the failure for two or more servers that use the same database.
fn shared_database_failure(servers: &[ConfiguredServer]) -> Failure {
    let database = servers[0].database.unwrap_or_default();
    let names: Vec<String> = servers
        .iter()
        .map(|server| format!("{} ({})", server.workload.key(), server.place))
        .collect();
    Failure::violated(format!("database {database} is used by {}", names.join(" and ")))
        .standing_at(servers.iter().map(|server| server.place.clone()))
}

/// Like the servers, every other workload with `REDIS_HOST` or `REDIS_URL` needs a database of its
/// own. Without a number it uses 0. Unsafe fix: Give this workload a database number that no server
/// has.
#[then("no other workload uses the database of a server")]
async fn no_other_workload_shares_a_database(world: &mut World) -> StepResult {
    let set = world.stage.set()?;
    let servers = configured_servers(&world.stage)?;
    let redis_workload = world.stage.redis()?.workload;
    world.require_premise(
        Premise::AtLeastOne("server with a database number"),
        servers.iter().any(|server| server.database.is_some()),
    );

    let mcp_servers: Vec<ObjectKey> = servers
        .iter()
        .filter(|server| is_mcp_server(server))
        .map(|server| server.workload.key())
        .collect();

    let mut failures = Vec::new();
    // Only long-running workloads count, not Jobs or CronJobs.
    for workload in set.workloads().filter(Workload::lasts) {
        let key = workload.object.key();
        if key == redis_workload || mcp_servers.contains(&key) {
            continue;
        }

        if let Some((number, place)) = database_or_default(&set, &workload)
            && let Some(owner) = servers.iter().find(|server| server.database == Some(number))
        {
            let message =
                format!("{key} uses database {number}, which belongs to {}", owner.workload.key());
            let title = format!(
                "{} uses database {number} of {}",
                workload.object.name(),
                owner.workload.name()
            );
            failures.push(Failure::violated_at(place, message).titled(&title));
        }
    }
    Failure::all(failures)
}

/// Returns the workload's database and where it is set. With only a `REDIS_HOST`, the database is
/// 0. Returns `None` if the workload has no Redis settings.
fn database_or_default(set: &ManifestSet, workload: &Workload<'_>) -> Option<(u64, Place)> {
    if let Some(configured) = database_number(set, workload) {
        return Some(configured);
    }
    let (_, place) = environment_variable(set, workload, "REDIS_HOST")?;
    Some((0, place))
}

/// Writes 20 keys for each server, with the address, database and password from the server's own
/// environment.
#[when("each server's tenants are written to the database that it is configured for")]
async fn each_server_s_tenants_are_written(world: &mut World) -> StepResult {
    require_known_database_numbers(&world.stage)?;
    let mut servers = configured_servers(&world.stage)?;
    servers.retain(|server| server.database.is_some());
    if servers.len() < 2 {
        let subject = if servers.is_empty() { "no server has" } else { "only one server has" };
        return Err(Failure::absent(format!(
            "{subject} a database number, and isolation needs two"
        )));
    }

    let mut written = Vec::new();
    for server in &servers {
        let Some(database) = server.database else { continue };
        let name = server.workload.name();
        let endpoint = prepare_redis_endpoint(world, server, database)?;
        for tenant in 0..KEYS_PER_SERVER {
            world.command(&endpoint, &["SET", &format!("{name}:tenant:{tenant}"), name]).await?;
        }
        written.push(ServerDatabase { server: name.to_owned(), database });
    }

    *world.state.get_mut::<WrittenDatabases>() = WrittenDatabases(written);
    Ok(())
}

/// Returns the endpoint that the server itself would connect to, from its own namespace. Also marks
/// its password as a secret, so that the evidence does not show it.
fn prepare_redis_endpoint(
    world: &World,
    server: &ConfiguredServer,
    database: u64,
) -> StepResult<Endpoint> {
    let mut endpoint = server.redis.clone();
    // A server without `REDIS_HOST` connects to `redis`.
    if endpoint.host.is_empty() {
        endpoint.host = "redis".into();
    }
    // A short name such as `redis` is resolved in the server's own namespace. If that is not the
    // namespace of Redis, spell it out, so that our client reaches what the server would.
    let namespace = server.workload.namespace();
    if !endpoint.host.contains('.') && namespace != world.stage.redis()?.workload.namespace {
        endpoint.host = format!("{}.{namespace}", endpoint.host);
    }

    if let Some(password) = &endpoint.password {
        world.stage.evidence().secret(password.expose());
    }

    let name = server.workload.name();
    endpoint.db = u32::try_from(database)
        .map_err(|_| Failure::violated(format!("{name} has the database number {database}")))?;
    Ok(endpoint)
}

/// Lists the keys in each server's database. Only the server's own 20 keys from the earlier step
/// may be there. Unsafe fix: Give each server a `REDIS_DB` of its own.
#[then("no server sees the keys of another")]
async fn no_server_sees_the_keys_of_another(world: &mut World) -> StepResult {
    let written = world.state.get::<WrittenDatabases>().0.clone();
    if written.is_empty() {
        return Err(Failure::broken("no server's keys were written by an earlier step"));
    }

    let mut failures = Vec::new();
    for ServerDatabase { server, database } in &written {
        let keys = world.keys(*database, "*").await?;

        let own_count = keys.iter().filter(|key| is_key_of(key, server)).count();
        if own_count != KEYS_PER_SERVER {
            failures.push(Failure::violated(format!(
                "{server} sees {own_count} of its own {KEYS_PER_SERVER} keys in database {database}"
            )));
        }

        if let Some(key) = keys.iter().find(|key| is_key_of_another(key, server, &written)) {
            let mut servers_of_database = configured_servers(&world.stage)?;
            servers_of_database.retain(|configured| configured.database == Some(*database));
            let failure = Failure::violated(format!("{server} sees {key} in database {database}"));
            let places = servers_of_database.into_iter().map(|configured| configured.place);
            failures.push(failure.standing_at(places));
        }
    }
    Failure::all(failures)
}

fn is_key_of(key: &str, server: &str) -> bool {
    key.starts_with(&format!("{server}:"))
}

fn is_key_of_another(key: &str, server: &str, written: &[ServerDatabase]) -> bool {
    written.iter().any(|other| other.server != server && is_key_of(key, &other.server))
}
