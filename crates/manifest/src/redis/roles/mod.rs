//! Finds the role of each container in a manifest set: Redis, Sentinel, exporter or client.
//!
//! A role is derived from the content of an object, never from the object's name. [`Roles::of`] is
//! the entry point.

mod capacity;
pub(crate) mod clients;
mod commands;
mod conf;
mod data;
mod disk;
mod entrypoint;
mod environment;
mod launch;
mod line_ends;
mod masters;
mod mounted;
mod options;
mod outside;
mod program;
mod proxy;
mod redis;
mod script;
mod selectors;
mod service_links;
mod tls;

use crate::{
    Container, ManifestSet, ObjectIndex, ObjectKey, Place, Workload, object::guard::Guard,
    parallel_map,
};
pub use clients::{Address, calls::HostCall};
pub use commands::{Script, ScriptRole};
pub use conf::{Config, Setting, Unknown, bytes, usual_setting_name};
pub use data::{Data, Volume};
pub(crate) use disk::PREDEFINED_VARIABLES;
pub use environment::Variable;
pub use launch::StartedProgram;
pub use line_ends::CrlfScript;
pub use mounted::MountedFile;
use program::ContainerStart;
pub(crate) use proxy::is_admin_console;
pub use proxy::{ListenerKind, Proxy, RedisListener, is_tunnel};
use redis_conformance_base::{image::ImageRef, products};
use redis_conformance_shell::Files;
pub use redis_conformance_shell::{CarriageReturnEffect, ParentProcess, has_words};
pub(crate) use script::possible_hosts;
pub use script::{ScriptCommand, commands_of, server_commands, with_arguments};
pub use selectors::ServicePort;
use service_links::ServiceLinks;
pub use tls::Tls;

const REDIS_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
/// The default port of `redis_exporter`.
const EXPORTER_PORT: u16 = 9121;

/// Identifies a container in a manifest set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerId {
    /// The object that has the container, such as a Deployment, a StatefulSet or a Pod.
    pub workload: ObjectKey,
    /// The JSON pointer to the container in that object.
    pub pointer: String,
    /// The container's name.
    pub name: String,
    /// The container's image.
    pub image: ImageRef,
    /// Where the container is written.
    pub place: Place,
}

/// A password, and where it comes from.
#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    /// The password. `None` if the manifest set does not contain it.
    pub value: Option<String>,
    /// The Secret or ConfigMap that holds it, with the key. `None` if it is written inline.
    pub source: Option<(ObjectKey, String)>,
    /// Where the password is set.
    pub place: Place,
}

/// Hides the password.
impl std::fmt::Debug for Password {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let value = self.value.as_ref().map(|_| "(secret)");
        f.debug_struct("Password")
            .field("value", &value)
            .field("source", &self.source)
            .field("place", &self.place)
            .finish()
    }
}

/// The properties that Redis and Sentinel share: a container, its ports and its configuration.
#[derive(Clone, Debug)]
pub struct Server {
    /// The container.
    pub id: ContainerId,
    /// The number of pods that its workload asks for. `None` for one pod per node.
    pub replicas: Option<u64>,
    /// The port that it listens on without TLS. 0 if that port is turned off.
    pub port: u16,
    /// Its TLS settings. `None` if TLS is off.
    pub tls: Option<Tls>,
    /// Services that lead to one of its ports.
    pub services: Vec<ServicePort>,
    /// Its configuration, read from its config files and then from its arguments.
    pub config: Config,
    /// The location of each command that may start the server. A script can have several.
    pub starts: Vec<Place>,
    /// The fixed address of its Compose service.
    pub address: Option<std::net::Ipv4Addr>,
    /// The networks of its Compose service, by their keys in the file. The value is the network's
    /// real name if that is the same in every Compose project, and `None` if it depends on the
    /// project.
    pub networks: std::collections::BTreeMap<String, Option<String>>,
}

/// A container that runs Redis or one of its forks.
#[derive(Clone, Debug)]
pub struct Redis {
    /// Its container, ports and configuration.
    pub server: Server,
    /// Why its real configuration may differ from the one that was read: a part of its start is in
    /// the image, or its script chooses between several commands.
    pub hidden_start: Option<Unknown>,
    /// Why the data directory is not known. `None` if it is known.
    pub unknown_dir: Option<Unknown>,
    /// Its data directory and the volume behind it.
    pub data: Data,
    /// The password that clients must give. `None` if it requires none.
    pub password: Option<Password>,
    /// Whether it is a replica, or may become one after its start.
    pub replicates: bool,
    /// The disruption budgets that select its pods.
    pub budgets: Vec<ObjectKey>,
    /// The network policies that select its pods.
    pub policies: Vec<ObjectKey>,
}

/// A container that runs Redis Sentinel.
#[derive(Clone, Debug)]
pub struct Sentinel {
    /// Its container, ports and configuration.
    pub server: Server,
    /// The masters that it watches.
    pub monitors: Vec<Monitor>,
    /// As [`Redis::hidden_start`].
    pub hidden_start: Option<Unknown>,
}

/// A master that a Sentinel watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Monitor {
    /// The name of the master, such as `mymaster`.
    pub name: String,
    /// The master's IP address or host name, as written. It has a `$` if only the running script
    /// knows it.
    pub host: String,
    /// The master's port. `None` if it is not a number.
    pub port: Option<u16>,
    /// How many Sentinels must agree that the master is down. `None` if it is not a number.
    pub quorum: Option<u32>,
    /// `down-after-milliseconds`. The default is 30,000.
    pub down_after: u64,
    /// `failover-timeout`, in milliseconds. The default is 180,000.
    pub failover_timeout: u64,
    /// Where the `sentinel monitor` line is written.
    pub place: Place,
}

/// A container that reports metrics of Redis.
#[derive(Clone, Debug)]
pub struct Exporter {
    /// The container.
    pub id: ContainerId,
    /// The port it listens on.
    pub port: u16,
    /// Services that lead to it.
    pub services: Vec<ServicePort>,
}

/// A container that names a Service of Redis or Sentinel, and is neither a server nor an exporter.
#[derive(Clone, Debug)]
pub struct Client {
    /// The container.
    pub id: ContainerId,
    /// Whether it runs to completion, as a Job or an init container does.
    pub ends: bool,
    /// The Redis and Sentinel addresses that it is given.
    pub addresses: Vec<Address>,
}

/// The containers of a manifest set by role. Each list is in the order of the set.
#[derive(Clone, Debug, Default)]
pub struct Roles {
    /// The containers that run Redis.
    pub redis: Vec<Redis>,
    /// The containers that run Sentinel.
    pub sentinels: Vec<Sentinel>,
    /// The containers that export metrics of Redis.
    pub exporters: Vec<Exporter>,
    /// The containers that are given the address of a Redis or Sentinel.
    pub clients: Vec<Client>,
    /// All other long-running containers.
    pub others: Vec<ContainerId>,
}

/// A container with everything that decides its role: its variables, its files and its start.
struct InspectedContainer<'s> {
    container: Container<'s>,
    environment: Vec<Variable>,
    files: Vec<MountedFile>,
    start: ContainerStart,
}

impl Roles {
    /// Finds the role of each container in a manifest set.
    #[must_use]
    pub fn of(set: &ManifestSet) -> Self {
        Self::from_index(&ObjectIndex::new(set))
    }

    pub fn from_index(index: &ObjectIndex<'_>) -> Self {
        let links = ServiceLinks::new(index);
        let workloads: Vec<Workload<'_>> = index.manifests.workloads().collect();
        let per_workload =
            parallel_map(&workloads, |workload| Self::classify_workload(index, &links, workload));

        let mut roles = Self::default();
        let mut unclassified: Vec<InspectedContainer<'_>> = Vec::new();
        for (workload_roles, other_containers) in per_workload {
            roles.redis.extend(workload_roles.redis);
            roles.sentinels.extend(workload_roles.sentinels);
            roles.exporters.extend(workload_roles.exporters);
            unclassified.extend(other_containers);
        }

        // Clients can be recognized only after the Services of all servers are known.
        let services = roles.services_of_servers(index);
        for InspectedContainer { container, environment, files, .. } in unclassified {
            let addresses = clients::addresses(&container, &environment, &files, &services);
            let is_job = !container.workload.lasts();
            let runs_to_completion = container.init || is_job;
            let id = ContainerId::from_container(&container);
            if !addresses.is_empty() {
                roles.clients.push(Client { id, ends: runs_to_completion, addresses });
            } else if !runs_to_completion {
                roles.others.push(id);
            }
        }
        roles
    }

    /// Returns the servers and exporters of one workload, and its remaining containers.
    fn classify_workload<'s>(
        index: &ObjectIndex<'_>,
        links: &ServiceLinks<'_>,
        workload: &Workload<'s>,
    ) -> (Self, Vec<InspectedContainer<'s>>) {
        let mut roles = Self::default();
        let mut unclassified = Vec::new();
        let mut guessed = Vec::new();
        let mut written_files = Files::default();

        for container in workload.containers() {
            // An init container is read too, because it may write the files of a later container.
            let inspected = inspect(index, links, container, &mut written_files);
            // A Job or an init container may be a client, but is never a server or an exporter.
            let is_long_running = workload.lasts() && !inspected.container.init;
            if !is_long_running {
                unclassified.push(inspected);
                continue;
            }

            match inspected.start.program {
                StartedProgram::Redis if inspected.start.is_guessed_from_image => {
                    guessed.push((inspected, written_files.clone()));
                }
                StartedProgram::Redis => {
                    roles.redis.push(redis::describe_redis(index, &inspected, &written_files));
                }
                StartedProgram::Sentinel => {
                    roles.sentinels.push(redis::describe_sentinel(
                        index,
                        &inspected,
                        &written_files,
                    ));
                }
                StartedProgram::Other => match as_exporter(index, &inspected.container) {
                    Some(exporter) => roles.exporters.push(exporter),
                    None => unclassified.push(inspected),
                },
            }
        }

        // Sidecars often have the image of Redis for its CLI. So the image alone makes a container
        // a Redis only if the pod has no other.
        guessed.sort_by_key(|(inspected, _)| !products::is_server_name(inspected.container.name()));
        for (inspected, files) in guessed {
            let is_expected = program::is_expected_as_redis(index, &inspected.container);
            if roles.redis.is_empty() && (roles.sentinels.is_empty() || is_expected) {
                roles.redis.push(redis::describe_redis(index, &inspected, &files));
            } else {
                unclassified.push(inspected);
            }
        }
        (roles, unclassified)
    }

    /// Returns the Services that lead to all pods of a server, followed by those that select a
    /// single one of its pods, such as `redis-0`.
    fn services_of_servers(&self, index: &ObjectIndex<'_>) -> clients::RedisServices {
        let shared_services = self.servers().flat_map(|server| &server.services).cloned();
        let pod_services = self
            .servers()
            .flat_map(|server| server.pod_services(index))
            .map(|(_, service)| service);
        clients::RedisServices::new(shared_services.chain(pod_services))
    }

    /// Whether the other containers of its pod wait for this container. They do for each entry of
    /// `initContainers`, which includes native sidecars. Exporters do not count, because a test run
    /// removes an exporter that cannot run.
    pub fn is_awaited(&self, container: &Container<'_>) -> bool {
        if !container.pointer.contains("/initContainers/") {
            return false;
        }

        let workload = container.workload.object.key();
        let is_exporter = self.exporters.iter().any(|exporter| {
            exporter.id.pointer == container.pointer && exporter.id.workload == workload
        });
        !is_exporter
    }

    /// Returns every Redis, and then every Sentinel.
    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.redis
            .iter()
            .map(|redis| &redis.server)
            .chain(self.sentinels.iter().map(|sentinel| &sentinel.server))
    }
}

impl ContainerId {
    fn from_container(container: &Container<'_>) -> Self {
        let owner = container.workload.object;
        Self {
            workload: owner.key(),
            pointer: container.pointer.clone(),
            name: container.name().to_owned(),
            image: container.image(),
            place: owner.place_of(&container.pointer),
        }
    }
}

/// Reads a container's variables, files and start command. The files that its scripts write are
/// added to `written_files`.
fn inspect<'s>(
    index: &ObjectIndex<'_>,
    links: &ServiceLinks<'_>,
    container: Container<'s>,
    written_files: &mut Files,
) -> InspectedContainer<'s> {
    let guard = Guard::default();
    let environment = environment::variables_within(&guard, index, &container);
    let files = mounted::files(index, &container);
    let start =
        program::read_start(index, links, &container, &environment, &files, written_files, &guard);
    InspectedContainer { container, environment, files, start }
}

/// Describes the container as an exporter of Redis metrics. `None` if it is not one.
fn as_exporter(index: &ObjectIndex<'_>, container: &Container<'_>) -> Option<Exporter> {
    let image_name = container.image().base().replace('_', "-");
    let has_exporter_image =
        image_name.contains("exporter") && products::mentions_redis(&image_name);

    let declared_ports = container.ports();
    let port = if has_exporter_image {
        declared_ports.first().copied().unwrap_or(EXPORTER_PORT)
    } else if declared_ports.contains(&EXPORTER_PORT) {
        EXPORTER_PORT
    } else {
        return None;
    };

    let uses_tls = false;
    let services = selectors::services(index, &container.workload, port, uses_tls);
    Some(Exporter { id: ContainerId::from_container(container), port, services })
}

#[doc(hidden)]
impl ManifestSet {
    /// Returns the environment variables that the manifests give a container.
    #[must_use]
    pub fn environment(&self, container: &Container<'_>) -> Vec<Variable> {
        ObjectIndex::new(self).environment(container)
    }
}

impl ObjectIndex<'_> {
    pub fn environment(&self, container: &Container<'_>) -> Vec<Variable> {
        environment::variables(self, container)
    }

    /// Returns the files of ConfigMaps and Secrets that a container mounts.
    pub fn mounted_files(&self, container: &Container<'_>) -> Vec<MountedFile> {
        mounted::files(self, container)
    }

    /// Returns the files of one volume of a workload, with their paths within that volume.
    pub fn files_of_volume(
        &self,
        workload: &Workload<'_>,
        volume: &serde_json::Value,
    ) -> Vec<MountedFile> {
        mounted::files_in_volume(self, workload.object, volume, |path| Some(path.to_owned()))
    }
}
