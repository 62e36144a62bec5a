//! Reads the containers in the manifests, and collects their connections to Redis, their passwords
//! and the hints at what they use Redis for (cache, queue or store).
//!
//! A setting is bundled if the container gets it with all other variables of an env file, ConfigMap
//! or Secret, and so may not use it.

use super::{
    AppConnection, ApplicationAnalysis, ConnectionFaultKind,
    client::{ClientContainer, ClientEvidence},
    destination::{REDIS_PORT, RedisNetwork, SENTINEL_PORT},
};
use crate::{
    Container, FactSource, ObjectIndex, ObjectKey, Roles, Workload,
    redis::roles::{
        Proxy, Script, ScriptCommand,
        clients::{configured, configured::ConfiguredAddress, settings::ContainerSetting},
        is_admin_console,
    },
};
use redis_conformance_base::products;
use std::collections::{BTreeSet, HashSet};

/// An address of a container, with the connection that it gives.
struct ResolvedAddress<'a> {
    configured: &'a ConfiguredAddress<'a>,
    connection: AppConnection,
}

/// An address through which a container may write.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WriteAddress {
    redis: Vec<ObjectKey>,
    hosts: Vec<(String, u16)>,
}

impl ApplicationAnalysis {
    /// Returns the connections of all containers other than Redis, Sentinels, proxies and
    /// exporters.
    ///
    /// Also fills `pure_clients` with the workloads that take no part in running or setting up
    /// Redis. A test can leave those out.
    pub(super) fn read_workloads(
        &mut self,
        network: &RedisNetwork<'_>,
        roles: &Roles,
        proxies: &[Proxy],
    ) -> Vec<AppConnection> {
        let set = network.set;
        let redis_containers: HashSet<_> = roles
            .servers()
            .map(|server| &server.id)
            .chain(proxies.iter().map(|proxy| &proxy.id))
            .chain(roles.exporters.iter().map(|exporter| &exporter.id))
            .map(|id| (&id.workload, &id.pointer))
            .collect();

        let mut connections = Vec::new();
        let mut doubtful_containers = Vec::new();
        for workload in set.manifests.workloads().chain(custom_applications(set)) {
            let key = workload.object.key();
            // Any Job may be there to set Redis up.
            let mut is_pure_client = key.kind != "Job";

            for container in workload.containers().filter(|container| !container.init) {
                if redis_containers.contains(&(&key, &container.pointer)) {
                    is_pure_client = false;
                    continue;
                }
                if may_set_redis_up(set, &container) {
                    is_pure_client = false;
                }

                let client = ClientContainer::new(set, &container);
                // A container is a doubtful client if it imports a whole env file, ConfigMap or
                // Secret, and nothing else shows that it uses Redis.
                let has_bundle = client.settings.iter().any(ContainerSetting::is_bundled);
                if has_bundle && client.evidence(network) == ClientEvidence::Nothing {
                    doubtful_containers.push(container.clone());
                } else {
                    connections.extend(self.read_container(network, &client));
                }
            }

            if is_pure_client {
                self.pure_clients.insert(key);
            }
        }

        // Reports name the first client of a connection, so the doubtful clients come last.
        for container in &doubtful_containers {
            connections.extend(self.read_container(network, &ClientContainer::new(set, container)));
        }
        connections
    }

    /// Returns the connections of one container, and records its passwords and its hints at a use.
    pub(super) fn read_container(
        &mut self,
        network: &RedisNetwork<'_>,
        client: &ClientContainer<'_>,
    ) -> Vec<AppConnection> {
        let (switched_off, addresses): (Vec<_>, Vec<_>) =
            configured::find_addresses(&client.settings)
                .into_iter()
                .partition(|address| address.switched_off_by.is_some());

        let mut connections: Vec<AppConnection> = Vec::new();
        connections.extend(
            switched_off
                .iter()
                .find_map(|address| AppConnection::switched_off(network, client, address)),
        );
        connections.extend(self.read_addresses(network, client, &addresses));
        connections.extend(connections_without_value(client));

        // A worker may have the address in its code, and still show that Redis holds a queue.
        let has_no_address = connections.iter().all(|connection| connection.address.is_empty());
        if has_no_address && let Some((redis, purpose)) = client.implied_queue(network) {
            self.purpose_hints.entry(redis).or_default().push(vec![purpose]);
        }

        if !connections.is_empty() && only_forms_cluster(network.set, client.container) {
            for connection in &mut connections {
                connection.is_cluster_setup = true;
            }
        }
        connections
    }

    /// Returns the connections of a container's addresses. Each is judged in view of the others.
    fn read_addresses(
        &mut self,
        network: &RedisNetwork<'_>,
        client: &ClientContainer<'_>,
        addresses: &[ConfiguredAddress<'_>],
    ) -> Vec<AppConnection> {
        let resolved = resolve_addresses(network, client, addresses);
        let write_addresses = write_addresses(&resolved);
        // The stem is the part of a setting's name before `host` or `url`. For example,
        // `REDIS_HOST` and `REDIS_URL` have the same stem.
        let working_stems: Vec<&[String]> = resolved
            .iter()
            .filter(|address| address.connection.fault.is_none())
            .map(|address| address.configured.stem)
            .collect();

        let mut connections = Vec::new();
        for ResolvedAddress { configured, mut connection } in resolved {
            self.record_passwords(configured);

            // With `redis://:${PASSWORD}@redis` and `PASSWORD` unset, a fault may come from the
            // missing value alone.
            let object = client.container.workload.object;
            if object
                .compose()
                .is_some_and(|it| it.has_incomplete_variable(&configured.setting.name))
                && connection.fault.is_some()
            {
                connection.fault = None;
                connection.dial = None;
                connection.unknown = Some("a variable in its value is not set; set it".into());
            }

            // A client with two addresses of one Redis may write to one and read from the other.
            // The manifests do not show which, so neither is blamed for writing to a replica. Nor
            // is a console, which shows a single server on purpose.
            let has_two_addresses = count_write_addresses(&write_addresses, &connection.redis) > 1;
            if has_two_addresses || is_admin_console(client.container) {
                assume_read_only(&mut connection);
            }

            // The fault is only a guess if the client may ignore this setting: a wrong `REDIS_HOST`
            // beside a working `REDIS_URL`, or a line of a file that an unseen variable may
            // override.
            let has_working_sibling = working_stems.contains(&configured.stem);
            let may_be_overridden = configured.setting.is_in_file && client.has_hidden_settings;
            if connection.fault.is_some() && (has_working_sibling || may_be_overridden) {
                connection.sources.host =
                    FactSource::inferred("no other setting overrides this one");
            }

            let runs_redis_image = client.container.image().is_official();
            if !runs_redis_image {
                let purposes = client.purposes_of_address(network, configured, addresses);
                // An empty list is a hint too: a client of unknown purpose keeps Redis from
                // counting as an evident cache. A mere `wait-for-it page-cache:6379` must not have
                // that effect.
                let is_mere_mention = purposes.is_empty() && configured.only_mentions_a_cache();
                if !is_mere_mention {
                    for redis in &connection.redis {
                        self.purpose_hints.entry(redis.clone()).or_default().push(purposes.clone());
                    }
                }
            }
            connections.push(connection);
        }
        connections
    }

    /// Remembers the passwords of an address, so that reports can redact them.
    fn record_passwords(&mut self, configured: &ConfiguredAddress<'_>) {
        let settings = [configured.password, configured.sentinel_password].into_iter().flatten();
        let in_settings = settings.filter_map(|setting| setting.value.as_ref());
        for password in in_settings.chain(&configured.address.password) {
            let is_variable_reference = password.starts_with('$');
            if !is_variable_reference {
                self.passwords.insert(password.clone());
            }
        }
    }
}

/// Returns the applications of a custom kind, such as an Argo Rollout. No run starts them, but
/// their settings and labels are enough to try a connection.
fn custom_applications<'s>(set: &ObjectIndex<'s>) -> impl Iterator<Item = Workload<'s>> + use<'s> {
    let custom = set.manifests.objects.iter().filter(|object| object.is_custom_workload());
    custom.map(|object| Workload { object, template: "/spec/template" }).filter(|workload| {
        workload.containers().all(|container| container.image().family().is_none())
    })
}

/// Resolves the addresses of a container, and drops those that it probably does not use.
fn resolve_addresses<'a>(
    network: &RedisNetwork<'_>,
    client: &ClientContainer<'_>,
    addresses: &'a [ConfiguredAddress<'a>],
) -> Vec<ResolvedAddress<'a>> {
    let mut resolved = Vec::new();
    for configured in addresses {
        if let Some(connection) = AppConnection::resolve(network, client, configured) {
            resolved.push(ResolvedAddress { configured, connection });
        }
    }

    // A broken address in a mounted file may be a default that a variable overrides, or may be for
    // another environment. So it is dropped if the container has an address outside its files, or
    // one that works.
    let is_in_file = |address: &ResolvedAddress<'_>| address.configured.setting.is_in_file;
    let has_address_outside_files = !resolved.iter().all(is_in_file);
    let has_working_address = resolved.iter().any(|address| address.connection.fault.is_none());
    if has_address_outside_files || has_working_address {
        resolved.retain(|address| {
            let is_broken_in_file = is_in_file(address) && address.connection.fault.is_some();
            !is_broken_in_file
        });
    }
    resolved
}

fn write_addresses(resolved: &[ResolvedAddress<'_>]) -> BTreeSet<WriteAddress> {
    let mut addresses = BTreeSet::new();
    for ResolvedAddress { connection, .. } in resolved {
        if let Some(dial) = &connection.dial
            && dial.writes
        {
            let redis = connection.redis.clone();
            addresses.insert(WriteAddress { redis, hosts: dial.hosts.clone() });
        }
    }
    addresses
}

/// Counts the addresses that lead to one of these Redis workloads.
fn count_write_addresses(addresses: &BTreeSet<WriteAddress>, redis: &[ObjectKey]) -> usize {
    addresses.iter().filter(|address| address.redis.iter().any(|key| redis.contains(key))).count()
}

fn assume_read_only(connection: &mut AppConnection) {
    if let Some(dial) = &mut connection.dial {
        dial.writes = false;
    }
    if connection.has_fault(ConnectionFaultKind::Replica) {
        connection.fault = None;
    }
}

/// Returns a connection for each setting that is named like a Redis address, and whose value is not
/// in the manifests.
fn connections_without_value(client: &ClientContainer<'_>) -> Vec<AppConnection> {
    let mut connections = Vec::new();
    for setting in &client.settings {
        if setting.value.is_none() && configured::names_a_redis(setting) {
            connections.push(AppConnection {
                unknown: Some("no file holds its value".into()),
                ..AppConnection::new(&client.container.workload, setting, String::new())
            });
        }
    }
    connections
}

/// Whether a container has the tools to configure Redis or to label its pods, or may be a server
/// itself.
fn may_set_redis_up(set: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    let json = container.json;
    let mut text = format!("{}{}{}", json["image"], json["command"], json["args"]);
    for file in set.mounted_files(container) {
        if file.content.starts_with("#!") {
            text.push_str(&file.content);
        }
    }

    let has_tools = products::mentions_redis_with_suffix(&text, "-cli")
        || ["kubectl", "operator"].iter().any(|word| text.contains(word));
    let may_be_server = container.image().family().is_some()
        || container.ports().iter().any(|port| [REDIS_PORT, SENTINEL_PORT].contains(port));
    has_tools || may_be_server
}

/// Whether a container with a Redis image creates a Redis Cluster, and sends no command about data.
fn only_forms_cluster(set: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    if container.image().family().is_none() {
        return false;
    }

    let mut commands = Script::all_commands(set, container);
    commands.retain(ScriptCommand::is_redis_cli);
    commands.iter().any(ScriptCommand::creates_cluster) && commands.iter().all(leaves_data_alone)
}

/// Whether a `redis-cli` command only manages or pings the cluster, and touches no keys.
fn leaves_data_alone(command: &ScriptCommand) -> bool {
    let has_any = |words: &[&str]| words.iter().any(|word| command.has_argument(word));
    has_any(&["--cluster", "cluster", "ping"]) && !has_any(&["call", "import"])
}
