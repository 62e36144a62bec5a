//! Steps about the servers that share a Redis: their databases and ports.

use super::tenants::missing_server;
use crate::{
    manifest::{ObjectKey, Workload},
    scenario::steps::{
        Failure, Premise, Step, World,
        phrase::rows,
        stage::services::{services, targets},
    },
    systems::mcp::workloads::{CALCULATOR, Server, database, variable},
};
use cucumber::{gherkin, then, when};
use std::collections::{BTreeMap, BTreeSet};

/// The servers whose keys an earlier step wrote, with their databases.
#[derive(Default)]
struct Written(Vec<(String, u64)>);

/// Checks which database each server uses. Needs a table with the port of each server and its
/// database number.
#[then("the servers use these databases")]
async fn the_servers_use_these_databases(world: &mut World, step: &gherkin::Step) -> Step {
    world.stage.needs_real_databases()?;
    let (servers, mut failures, mut listed) = (world.stage.databases()?, Vec::new(), Vec::new());
    for row in &rows(step)?[1..] {
        let port: u64 =
            row[0].parse().map_err(|_| Failure::broken(format!("{} is no port", row[0])))?;
        listed.push(port);
        let Some(server) = servers.iter().find(|server| server.ports.contains(&port)) else {
            // What the others do counts more than that one is not here.
            let failure = missing_server(world.stage.set()?.as_ref(), port);
            failures.push(failure.fixed_by(format!("Give the server a Service on port {port}.")));
            continue;
        };
        let database =
            server.database.map_or_else(|| "none".to_owned(), |number| number.to_string());
        if database != row[1] {
            let seen = format!(
                "{} on port {port} uses database {database} where the document says {}",
                server.workload.key(),
                row[1]
            );
            let change = format!("Set `REDIS_DB` of {} to {}.", server.workload.name(), row[1]);
            failures.push(
                Failure::violated_at(server.place.clone(), seen)
                    .titled(&format!(
                        "{} uses database {database}, expected {}",
                        server.workload.name(),
                        row[1]
                    ))
                    .unsafely_fixed_by(change),
            );
        }
        let set = world.stage.set()?;
        let Some(workload) = Workload::of(&server.workload) else { continue };
        if let Some((listens, place)) = variable(set.as_ref(), &workload, "MCP_PORT")
            && !targets(&services(set.as_ref(), &workload).collect::<Vec<_>>(), &workload, port)
                .iter()
                .any(|target| target.to_string() == listens.trim())
        {
            let name = server.workload.key();
            let seen = format!(
                "the Service on port {port} leads past {name}, whose MCP_PORT is {listens}"
            );
            failures.push(
                Failure::violated_at(place, seen)
                    .titled(&format!(
                        "the Service on port {port} misses {}, whose MCP_PORT is {listens}",
                        name.name
                    ))
                    .fixed_by(format!("Let the `targetPort` for {} be its `MCP_PORT`.", name.name)),
            );
        }
    }
    world.premise(Premise::AtLeastOne("row in the table"), !listed.is_empty());
    let mut users: BTreeMap<u64, String> = BTreeMap::new();
    for server in servers
        .iter()
        .filter(|server| server.database.is_some() || server.ports.contains(&CALCULATOR))
    {
        // Other ports, such as one for metrics, may be the same for all.
        for port in server
            .ports
            .iter()
            .copied()
            .filter(|port| listed.contains(port) || server.ports.len() == 1)
            .collect::<BTreeSet<u64>>()
        {
            let name = server.workload.key().to_string();
            if let Some(other) = users.insert(port, name.clone()) {
                let failure =
                    Failure::violated(format!("port {port} is used by {other} and {name}"));
                failures.push(failure.fixed_by("Give each server a port of its own."));
            }
        }
    }
    Failure::all(failures)
}

/// Reads the database number of every server from `REDIS_DB` or `REDIS_URL`. No number may occur
/// twice. Unsafe fix: Give each server a `REDIS_DB` of its own.
#[then("no two servers share a database")]
async fn no_two_servers_share_a_database(world: &mut World) -> Step {
    let mut servers = world.stage.databases()?;
    servers.retain(|server| server.database.is_some());
    if servers.is_empty() {
        return Err(Failure::absent("no server has a database number"));
    }
    world.premise(Premise::AtLeastOne("second server with a database number"), servers.len() > 1);
    servers.sort_by_key(|server| server.database);
    let share = |users: &[Server]| {
        let names: Vec<String> = users
            .iter()
            .map(|server| format!("{} ({})", server.workload.key(), server.place))
            .collect();
        let failure = Failure::violated(format!(
            "database {} is used by {}",
            users[0].database.unwrap_or_default(),
            names.join(" and ")
        ));
        failure.standing_at(users.iter().map(|server| server.place.clone()))
    };
    Failure::all(
        servers
            .chunk_by(|one, other| one.database == other.database)
            .filter(|users| users.len() > 1)
            .map(share),
    )
}

/// Like the servers, every other workload with `REDIS_HOST` or `REDIS_URL` needs a database of its
/// own. Without a number it uses 0. Unsafe fix: Give this workload a database number that no server
/// has.
#[then("no other workload uses the database of a server")]
async fn no_other_workload_shares_a_database(world: &mut World) -> Step {
    let (set, servers, redis) =
        (world.stage.set()?, world.stage.databases()?, world.stage.redis()?.workload);
    world.premise(
        Premise::AtLeastOne("server with a database number"),
        servers.iter().any(|server| server.database.is_some()),
    );
    let is_known = |key: ObjectKey| {
        key == redis
            || servers.iter().any(|server| {
                server.workload.key() == key
                    && (server.database.is_some() || server.ports.contains(&CALCULATOR))
            })
    };
    let mut failures = Vec::new();
    for workload in
        set.workloads().filter(|workload| workload.lasts() && !is_known(workload.object.key()))
    {
        let by_default = || variable(&set, &workload, "REDIS_HOST").map(|(_, place)| (0, place));
        if let Some((number, place)) = database(&set, &workload).or_else(by_default)
            && let Some(server) = servers.iter().find(|server| server.database == Some(number))
        {
            let text = format!(
                "{} uses database {number}, which belongs to {}",
                workload.object.key(),
                server.workload.key()
            );
            failures.push(Failure::violated_at(place, text).titled(&format!(
                "{} uses database {number} of {}",
                workload.object.name(),
                server.workload.name()
            )));
        }
    }
    Failure::all(failures)
}

/// Writes 20 keys for each server, with the address, database and password from the server's own
/// environment.
#[when("each server's tenants are written to the database that it is configured for")]
async fn each_server_s_tenants_are_written(world: &mut World) -> Step {
    world.stage.needs_real_databases()?;
    let all: Vec<(u64, Server)> = world
        .stage
        .databases()?
        .into_iter()
        .filter_map(|server| Some((server.database?, server)))
        .collect();
    if all.len() < 2 {
        let few = if all.is_empty() { "no server has" } else { "only one server has" };
        return Err(Failure::absent(format!("{few} a database number, and isolation needs two")));
    }
    for (database, server) in &all {
        // As the server itself would connect, from its namespace.
        let (name, namespace, mut endpoint) =
            (server.workload.name(), server.workload.namespace(), server.redis.clone());
        if endpoint.host.is_empty() {
            endpoint.host = "redis".into();
        }
        if !endpoint.host.contains('.') && namespace != world.stage.redis()?.workload.namespace {
            endpoint.host = format!("{}.{namespace}", endpoint.host);
        }
        endpoint
            .password
            .iter()
            .for_each(|password| world.stage.evidence().secret(password.expose()));
        endpoint.db = u32::try_from(*database)
            .map_err(|_| Failure::violated(format!("{name} has the database number {database}")))?;
        for tenant in 0..20 {
            world.command(&endpoint, &["SET", &format!("{name}:tenant:{tenant}"), name]).await?;
        }
    }
    world.state.get_mut::<Written>().0 = all
        .iter()
        .map(|(database, server)| (server.workload.name().to_owned(), *database))
        .collect();
    Ok(())
}

/// Lists the keys in each server's database. Only the server's own 20 keys from the earlier step
/// may be there. Unsafe fix: Give each server a `REDIS_DB` of its own.
#[then("no server sees the keys of another")]
async fn no_server_sees_the_keys_of_another(world: &mut World) -> Step {
    let servers = world.state.get::<Written>().0.clone();
    if servers.is_empty() {
        return Err(Failure::broken("no server's keys were written by an earlier step"));
    }
    let mut failures = Vec::new();
    for (server, database) in &servers {
        let keys = world.keys(*database, "*").await?;
        let own = keys.iter().filter(|key| key.starts_with(&format!("{server}:"))).count();
        if own != 20 {
            failures.push(Failure::violated(format!(
                "{server} sees {own} of its own 20 keys in database {database}"
            )));
        }
        let is_foreign = |key: &&String| {
            servers
                .iter()
                .any(|(other, _)| other != server && key.starts_with(&format!("{other}:")))
        };
        if let Some(key) = keys.iter().find(is_foreign) {
            let places = world
                .stage
                .databases()?
                .into_iter()
                .filter(|other| other.database == Some(*database));
            failures.push(
                Failure::violated(format!("{server} sees {key} in database {database}"))
                    .standing_at(places.map(|other| other.place)),
            );
        }
    }
    Failure::all(failures)
}
