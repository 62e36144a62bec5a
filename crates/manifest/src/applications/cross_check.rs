//! Compares the connections of all clients with each other.
//!
//! A connection that looks broken by itself may be harmless. For example, a workload may get
//! `REDIS_URL` from a shared env file and never use it. The other clients show how certain each
//! fault is.
//!
//! A bundle is an env file, ConfigMap or Secret from which a container takes all variables. A
//! program is a Dockerfile or an image. A fault is certain if its `FactSource` is `Written`, and a
//! guess if it is inferred.

use super::{
    AppConnection, ConnectionFaultKind,
    client::ClientEvidence,
    destination::{HOST_NOT_DEPLOYED_ELSEWHERE, RedisNetwork},
};
use crate::{FactSource, ObjectKey, Place, redis::roles::Redis};
use std::collections::{HashMap, HashSet};

/// The assumption behind a fault in a setting that other workloads have too.
const USES_SHARED_SETTING: &str = "it uses this setting, which it shares with other workloads";

/// One setting of one env file, ConfigMap or Secret.
#[derive(PartialEq, Eq, Hash)]
struct BundledName {
    bundle: String,
    setting: String,
}

/// The programs that get one setting from one bundle.
#[derive(Default)]
struct SettingSharers {
    /// Each program is identified by its Dockerfile, or else by its image without the tag.
    all: HashSet<String>,
    /// The programs whose connection by this setting works.
    working: HashSet<String>,
    /// The programs that show by other signs that they use Redis, such as being a queue worker.
    evident: HashSet<String>,
}

/// Marks the connections that may exist only because of a shared env file. Such a file shows that
/// one of its workloads uses Redis, and not that each does.
pub(super) fn weigh_bundled_settings(connections: &mut [AppConnection]) {
    let sharers = sharers_by_setting(connections);
    for connection in connections {
        let groups: Vec<&SettingSharers> =
            bundled_names(connection).iter().filter_map(|name| sharers.get(name)).collect();
        weigh_bundled_connection(connection, &groups);
    }
}

/// Returns the connection's setting once for each bundle that holds it.
fn bundled_names(connection: &AppConnection) -> Vec<BundledName> {
    let Some(bundled) = &connection.bundled else { return Vec::new() };
    bundled
        .bundles
        .iter()
        .map(|bundle| BundledName { bundle: bundle.clone(), setting: connection.setting.clone() })
        .collect()
}

fn sharers_by_setting(connections: &[AppConnection]) -> HashMap<BundledName, SettingSharers> {
    let mut by_setting: HashMap<BundledName, SettingSharers> = HashMap::new();
    for connection in connections {
        let Some(bundled) = &connection.bundled else { continue };
        for name in bundled_names(connection) {
            let sharers = by_setting.entry(name).or_default();
            sharers.all.insert(bundled.program.clone());
            if works(connection) {
                sharers.working.insert(bundled.program.clone());
            }
            if bundled.evidence > ClientEvidence::Nothing {
                sharers.evident.insert(bundled.program.clone());
            }
        }
    }
    by_setting
}

/// Compares one connection with the `groups` of programs that share its setting.
fn weigh_bundled_connection(connection: &mut AppConnection, groups: &[&SettingSharers]) {
    let Some(bundled) = &connection.bundled else { return };
    // A Compose service that depends on Redis is certainly a client.
    if bundled.evidence == ClientEvidence::Written {
        return;
    }

    let is_shared = groups.iter().any(|group| group.all.len() > 1);
    let this_program_is_evident =
        groups.iter().any(|group| group.evident.contains(&bundled.program));
    let this_program_works = groups.iter().any(|group| group.working.contains(&bundled.program));
    if is_shared && !this_program_is_evident {
        connection.doubtful.extend(connection.clients.iter().cloned());
    }

    // For example, `web` and `tool` import one ConfigMap with `REDIS_HOST`, and a NetworkPolicy
    // admits only `web`. The setting is then meant for `web`, and the fault of `tool` is only a
    // guess.
    let any_program_is_evident = groups.iter().any(|group| !group.evident.is_empty());
    let any_program_works = groups.iter().any(|group| !group.working.is_empty());
    let has_known_user = any_program_is_evident || any_program_works;
    let is_known_user = this_program_is_evident || this_program_works;
    let is_meant_for_another = has_known_user && !is_known_user;

    let has_fault = connection.fault.is_some();
    // Reports show an assumed fault only as a hint.
    connection.is_assumed = has_fault && is_meant_for_another;
    if has_fault && (is_meant_for_another || any_program_works) {
        connection.sources.host = FactSource::inferred(USES_SHARED_SETTING);
    }
}

/// Adjusts the certainty of each connection's fault by what the other clients do.
pub(super) fn weigh_against_other_clients(
    network: &RedisNetwork<'_>,
    connections: &mut Vec<AppConnection>,
) {
    let reached_redis: HashSet<ObjectKey> = connections
        .iter()
        .filter(|connection| connection.dial.is_some())
        .flat_map(|connection| connection.redis.clone())
        .collect();

    // A client that switches Redis off matters only if that Redis has no other client.
    connections.retain(|connection| {
        let has_other_client = connection.redis.iter().any(|redis| reached_redis.contains(redis));
        let is_harmless =
            connection.has_fault(ConnectionFaultKind::SwitchedOff) && has_other_client;
        !is_harmless
    });

    let working_settings: HashSet<_> =
        connections.iter().filter(|connection| works(connection)).map(setting_identity).collect();
    for connection in connections {
        // If the same line of the manifests works for another workload, this one may not use it.
        if connection.fault.is_some() && working_settings.contains(&setting_identity(connection)) {
            connection.sources.host = FactSource::inferred(USES_SHARED_SETTING);
        }
        if connection.has_fault(ConnectionFaultKind::Host) {
            choose_intended_redis(network, connection, &reached_redis);
        }
    }
}

fn works(connection: &AppConnection) -> bool {
    connection.dial.is_some() && connection.fault.is_none()
}

/// Returns the name and the location of a connection's setting. Workloads that share the setting
/// have the same result.
fn setting_identity(connection: &AppConnection) -> (String, Place) {
    (connection.setting.clone(), connection.place.clone())
}

/// Chooses the one Redis that a connection with a wrong host is reported with. Until now,
/// `connection.redis` has all candidates.
///
/// For example, a client names the host `sessions`, which does not exist. Other files might deploy
/// that host, so the fault is a guess. But if a Redis here has no client at all, it is probably the
/// intended one, and the fault becomes certain.
fn choose_intended_redis(
    network: &RedisNetwork<'_>,
    connection: &mut AppConnection,
    reached_redis: &HashSet<ObjectKey>,
) {
    let intended = connection
        .redis
        .iter()
        .flat_map(|key| network.redis_behind(key))
        .find(|redis| lacks_its_client(network, redis, &connection.address, reached_redis));
    let Some(intended) = intended else {
        connection.redis.truncate(1);
        return;
    };

    if let Some(fault) = &mut connection.fault
        && fault.source == FactSource::inferred(HOST_NOT_DEPLOYED_ELSEWHERE)
    {
        fault.source = FactSource::Written;
    }
    connection.redis = vec![intended.server.id.workload.clone()];
}

/// Whether a Redis should have a client and has none, so that the wrong `address` may mean it.
fn lacks_its_client(
    network: &RedisNetwork<'_>,
    redis: &Redis,
    address: &str,
    reached_redis: &HashSet<ObjectKey>,
) -> bool {
    let workload = &redis.server.id.workload;
    if reached_redis.contains(workload) {
        return false;
    }

    // If the manifests have no Service for this Redis, other files may define one with the very
    // name that the client uses. The missing client then proves nothing.
    let service_name = address.split(['.', ':']).next().unwrap_or_default();
    let has_service = !redis.server.services.is_empty()
        || network.set.named("Service", &workload.namespace, service_name).is_some();

    // It is normal for a replica to have no clients. But a replicating workload with several pods
    // may include the master, unless clients already reach another Redis.
    let may_include_master = redis.server.replicas > Some(1) && reached_redis.is_empty();
    let should_have_client = !redis.replicates || may_include_master;
    has_service && should_have_client
}
