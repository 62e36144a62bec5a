//! Finds the clients in the repository that reach a Redis before a change (in the base), and no
//! longer do after it.
//!
//! Each such client becomes a [`PredictedLoss`]. A route is a port of a Service that leads to
//! Redis.

use super::{
    routes::{ComparedRedis, routes_to},
    view::{DeploymentPair, DeploymentView},
};
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{
    ObjectKey, Place,
    applications::AppConnection,
    roles::{Client, ServicePort},
};
use redis_conformance_survival::run::peers;
use redis_conformance_verdicts::finding::Severity;
use std::collections::BTreeSet;

/// Returns the losses for the clients that move to other data or lose the address of this Redis.
///
/// A connection is a setting, such as the variable `REDIS_URL`, with the address in it and the
/// clients (workloads) that have it.
pub(super) fn losses(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let mut losses = clients_that_leave(redis);
    losses.extend(clients_without_address(redis));
    losses.extend(clients_without_inline_address(redis));
    losses
}

/// Returns a loss for each client that gets another Redis or database in the place of this one, and
/// so leaves its data behind. Connections to a cache are skipped, because their data may be lost.
fn clients_that_leave(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let connections_to_same_data = new_connections_to_group(redis);

    let mut losses = Vec::new();
    for old in redis.old_connections().filter(|old| !is_for_cache(old)) {
        for client in &old.clients {
            let mut client_connections =
                connections_to_same_data.iter().filter(|new| has_client(new, client));
            if client_connections.any(|new| may_reach_same_database(old, new)) {
                continue;
            }
            let Some(new) = added_connection(redis.pair, client) else { continue };

            // If only the number of the database changes, the message names that.
            let target = match database_of(new) {
                Some(number) if new.address == old.address => format!("database {number}"),
                _ => new.address.clone(),
            };
            let cause = format!("{client} uses {target} after the change");
            losses.extend(redis.data_left_behind(&cause, new.place.clone()));
        }
    }
    losses
}

/// Returns the connections that reach this Redis or a server of its replication group after the
/// change.
fn new_connections_to_group(redis: &ComparedRedis<'_>) -> Vec<AppConnection> {
    let view = &redis.pair.new;
    let group = peers(&view.roles, redis.new);

    let mut connections = Vec::new();
    for other in &view.roles.redis {
        if group.iter().any(|(server, _)| server.id == other.server.id) {
            connections.extend(view.usage(other).connections);
        }
    }
    connections
}

/// Returns the first connection that the change gives a client, to a new address or database.
fn added_connection<'p>(pair: &'p DeploymentPair<'_>, client: &str) -> Option<&'p AppConnection> {
    let old_connections = &pair.old.state.applications.connections;
    let before: Vec<&AppConnection> =
        old_connections.iter().filter(|old| has_client(old, client)).collect();

    let new_connections = &pair.new.state.applications.connections;
    new_connections
        .iter()
        .filter(|new| has_client(new, client))
        .filter(|new| is_testable(new) || new.is_external)
        .find(|new| !before.iter().any(|old| has_same_target(old, new)))
}

/// Whether a run knows enough about the connection to try it. `dial` holds those details, such as
/// the number of the database.
fn is_testable(connection: &AppConnection) -> bool {
    connection.dial.is_some()
}

fn has_client(connection: &AppConnection, client: &str) -> bool {
    connection.clients.iter().any(|name| name == client)
}

fn has_same_target(old: &AppConnection, new: &AppConnection) -> bool {
    old.address == new.address && database_of(old) == database_of(new)
}

/// Whether `new` may lead to the database of `old`. An unknown database may be the same one, but an
/// address outside the manifests is not.
fn may_reach_same_database(old: &AppConnection, new: &AppConnection) -> bool {
    let may_be_same_number = database_of(new).is_none() || database_of(new) == database_of(old);
    !new.is_external && may_be_same_number
}

fn database_of(connection: &AppConnection) -> Option<u32> {
    connection.dial.as_ref().map(|dial| dial.database)
}

/// Whether the name of the setting, such as `CACHE_URL`, suggests a cache.
fn is_for_cache(connection: &AppConnection) -> bool {
    connection.setting.to_lowercase().contains("cache")
}

/// Returns a warning for each client that stays, and whose settings no longer lead to any Redis of
/// these files. No run has a connection to test for such a client.
fn clients_without_address(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let new_workloads = redis.pair.new.state.rendered.manifests.workloads();
    let remaining_workloads: BTreeSet<String> =
        new_workloads.map(|workload| workload.object.report_name()).collect();

    let mut losses = Vec::new();
    for old in redis.old_connections() {
        // A connection that never worked is no loss. One that fails only after a restart or a
        // failover did work until then.
        let was_broken =
            old.fault.as_ref().is_some_and(|fault| !fault.kind.needs_restart_or_failover());
        if was_broken {
            continue;
        }

        let replacements = possible_replacements(redis, old);
        for client in &old.clients {
            // A doubtful client only shares an env file with other programs, and may never have
            // used Redis.
            let is_remaining_client =
                remaining_workloads.contains(client) && !old.doubtful.contains(client);
            if is_remaining_client && !replacements.iter().any(|new| has_client(new, client)) {
                let address = format!("{} ({})", old.address, old.setting);
                losses.push(lost_address(redis, client, &address, &old.place));
            }
        }
    }
    losses
}

/// Returns the connections after the change that may take the place of the `old` one.
fn possible_replacements<'r>(
    redis: &'r ComparedRedis<'_>,
    old: &AppConnection,
) -> Vec<&'r AppConnection> {
    // If a client moves to a Redis outside the manifests and leaves data behind,
    // `clients_that_leave` reports that. The external address then counts as a replacement, so that
    // the client is not reported twice.
    let is_external_reported = redis.severity_of_abandoning_data().is_some() && !is_for_cache(old);
    let old_connections = &redis.pair.old.state.applications.connections;

    let mut replacements = Vec::new();
    for new in &redis.pair.new.state.applications.connections {
        if new.is_external && !is_external_reported {
            continue;
        }

        // A connection to another address that the client already had is no replacement. If a
        // client loses `QUEUE_URL` and keeps `CACHE_URL`, it has still lost its queue.
        let existed_before = old_connections.iter().any(|known| is_same_setting(known, new));
        if new.address == old.address || !existed_before {
            replacements.push(new);
        }
    }
    replacements
}

fn is_same_setting(old: &AppConnection, new: &AppConnection) -> bool {
    old.clients == new.clients && old.setting == new.setting && old.address == new.address
}

/// Does the same as [`clients_without_address`] for the clients whose address is not a setting: it
/// is in a script, or in a file of another format.
fn clients_without_inline_address(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let DeploymentPair { old, new, .. } = redis.pair;
    let old_routes = routes_to(old, redis.old);
    let new_routes = routes_to(new, redis.new);
    let closed_routes: Vec<&ServicePort> =
        old_routes.iter().filter(|route| !has_service(&new_routes, &route.key)).collect();

    // A client whose address is in a setting is left to the other checks and to the runs.
    let new_usage = new.usage(redis.new);
    let new_connections = new_usage.connections.iter().filter(|connection| is_testable(connection));
    let connections = redis.old_connections().chain(new_connections);
    let clients_with_setting: BTreeSet<&String> =
        connections.flat_map(|connection| &connection.clients).collect();

    let mut still_connected = BTreeSet::new();
    for client in non_init_clients(new) {
        if client.addresses.iter().any(|address| has_service(&new_routes, &address.service)) {
            still_connected.insert(&client.id.workload);
        }
    }

    let mut losses = Vec::new();
    for client in non_init_clients(old) {
        let workload = &client.id.workload;
        if still_connected.contains(workload)
            || has_stranded_command(redis, workload, &closed_routes)
        {
            continue;
        }

        // A client that the change removes has lost nothing.
        let Some(object) = new.index.get(workload) else { continue };
        let client_name = object.report_name();
        let address =
            client.addresses.iter().find(|address| has_service(&old_routes, &address.service));
        if let Some(address) = address
            && !clients_with_setting.contains(&client_name)
        {
            losses.push(lost_address(redis, &client_name, &address.host, &address.place));
        }
    }
    losses
}

fn has_service(routes: &[ServicePort], service: &ObjectKey) -> bool {
    routes.iter().any(|route| route.key == *service)
}

/// Whether the check of the routes already reports this workload. It does so if a command of the
/// workload, such as `redis-cli -h redis`, still uses the address of a route that the change
/// closes. For a Compose file, that check does not report such commands.
fn has_stranded_command(
    redis: &ComparedRedis<'_>,
    workload: &ObjectKey,
    closed_routes: &[&ServicePort],
) -> bool {
    let mut calls = closed_routes.iter().filter_map(|route| redis.stranded_command(route));
    redis.pair.old.platform(redis.old).has_shared_network
        && calls.any(|call| call.workload == *workload)
}

/// Returns the containers that use Redis, except init containers, which often only wait for it.
fn non_init_clients<'v>(view: &'v DeploymentView<'_>) -> impl Iterator<Item = &'v Client> {
    view.roles.clients.iter().filter(|client| !client.id.pointer.contains("/initContainers/"))
}

fn lost_address(
    redis: &ComparedRedis<'_>,
    client: &str,
    address: &str,
    place: &Place,
) -> PredictedLoss {
    let text =
        format!("{client} reached Redis at {address}, and its settings no longer lead there.");
    let fix = "If it still needs this Redis, give it that address again.";
    redis.loss(Severity::Warning, Some(place.clone()), text, fix)
}
