//! Who is who in a set: Redis, Sentinel, exporter and client, found from what objects say and never
//! from what they are called.

mod around;
mod capacity;
pub(in crate::manifest) mod clients;
mod commands;
mod conf;
mod data;
mod disk;
mod entrypoint;
mod environment;
mod masters;
mod mounted;
mod options;
mod outside;
mod program;
mod proxy;
mod redis;
mod script;
mod service_links;
mod tls;
mod unresolved;

use crate::{
    base::products,
    manifest::{
        Container, ImageRef, Index, ManifestSet, ObjectKey, Place, Workload, object::guard::Guard,
        on_all_cores,
    },
};
pub use around::ServicePort;
pub use clients::Address;
pub(crate) use clients::calls::Call;
pub(crate) use commands::Script;
pub use conf::{Config, Setting, Unknown, bytes};
pub use data::{Data, Volume};
use disk::{Disk, Written};
pub use environment::Variable;
use mounted::File;
use program::Start;
pub(crate) use proxy::{Listener, ListenerKind, Proxy, is_tunnel};
pub(crate) use script::{
    Command, Parent, Runs, commands_of, has_words, server_commands, with_arguments,
};
use service_links::ServiceLinks;
pub use tls::Tls;

/// A container of a set, by the object that has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerId {
    /// The Deployment, StatefulSet, Pod …
    pub workload: ObjectKey,
    /// The pointer to the container in it.
    pub pointer: String,
    /// The container's name.
    pub name: String,
    /// Its image.
    pub image: ImageRef,
    /// Where it stands.
    pub place: Place,
}

/// A password, and where it comes from.
#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    /// The password; `None` where the set does not hold it.
    pub value: Option<String>,
    /// The Secret or ConfigMap that holds it, with the key; `None` where it is written out.
    pub source: Option<(ObjectKey, String)>,
    /// Where it is set.
    pub place: Place,
}

/// The password is not shown.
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

/// What Redis and Sentinel have in common: a container, its ports and its configuration.
#[derive(Clone, Debug)]
pub struct Server {
    /// Which container.
    pub id: ContainerId,
    /// How many pods of it are asked for; `None` for one a node.
    pub replicas: Option<u64>,
    /// The port it listens on without TLS; 0 where that is turned off.
    pub port: u16,
    /// TLS, where it speaks that too.
    pub tls: Option<Tls>,
    /// Services that lead to one of its ports.
    pub services: Vec<ServicePort>,
    /// Its configuration: files, then arguments.
    pub config: Config,
    /// Each command of its container that may start a server. A script can have several.
    pub starts: Vec<Place>,
    /// The fixed address of its Compose service.
    pub(crate) address: Option<std::net::Ipv4Addr>,
    /// The networks of its Compose service: the key in the file, and the name if that is the same
    /// in every project.
    pub(crate) networks: std::collections::BTreeMap<String, Option<String>>,
}

/// A container that runs Redis or one of its forks.
#[derive(Clone, Debug)]
pub struct Redis {
    /// Its container, ports and configuration.
    pub server: Server,
    /// Why its configuration may be another: a part of the start is in the image, or its script
    /// chooses.
    pub hidden_start: Option<Unknown>,
    /// Why the data directory is not known; `None` where it is.
    pub unknown_dir: Option<Unknown>,
    /// Its data directory and the volume behind it.
    pub data: Data,
    /// What clients must give; `None` where anybody may come in.
    pub password: Option<Password>,
    /// It follows a master, or may do so after its start.
    pub replicates: bool,
    /// Budgets that count its pods.
    pub budgets: Vec<ObjectKey>,
    /// Policies that select its pods.
    pub policies: Vec<ObjectKey>,
}

/// A container that runs Redis Sentinel.
#[derive(Clone, Debug)]
pub struct Sentinel {
    /// Its container, ports and configuration.
    pub server: Server,
    /// The masters that it watches.
    pub monitors: Vec<Monitor>,
}

/// A master that a Sentinel watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Monitor {
    /// `mymaster`.
    pub name: String,
    /// Address or name, as written.
    pub host: String,
    /// As written; `None` where it is no number.
    pub port: Option<u16>,
    /// How many Sentinels must agree; `None` where it is no number.
    pub quorum: Option<u32>,
    /// In milliseconds; 30,000 where nothing is written.
    pub down_after: u64,
    /// In milliseconds; 180,000 where nothing is written.
    pub failover_timeout: u64,
    /// Where the `sentinel monitor` line stands.
    pub place: Place,
}

/// A container that reports metrics of Redis.
#[derive(Clone, Debug)]
pub struct Exporter {
    /// Which container.
    pub id: ContainerId,
    /// The port it listens on.
    pub port: u16,
    /// Services that lead to it.
    pub services: Vec<ServicePort>,
}

/// A container that is none of these and names a Service of Redis or Sentinel.
#[derive(Clone, Debug)]
pub struct Client {
    /// Which container.
    pub id: ContainerId,
    /// It runs to its end instead of staying.
    pub ends: bool,
    /// The addresses that it is given.
    pub addresses: Vec<Address>,
}

/// Who is who in a set.
#[derive(Clone, Debug, Default)]
pub struct Roles {
    /// In the order of the set.
    pub redis: Vec<Redis>,
    /// In the order of the set.
    pub sentinels: Vec<Sentinel>,
    /// In the order of the set.
    pub exporters: Vec<Exporter>,
    /// In the order of the set.
    pub clients: Vec<Client>,
    /// Every other container that stays.
    pub others: Vec<ContainerId>,
}

/// A container whose role the manifests leave open. The program no longer uses this type.
#[derive(Clone, Debug)]
pub struct Undecided {
    /// Which container.
    pub id: ContainerId,
    /// Why, and where it is decided.
    pub unknown: Unknown,
}

/// A container with everything that must be read to know it.
struct Seen<'s> {
    container: Container<'s>,
    environment: Vec<Variable>,
    files: Vec<File>,
    start: Start,
}

impl Roles {
    /// Reads the roles of a set.
    #[must_use]
    pub fn of(set: &ManifestSet) -> Self {
        Self::of_index(&Index::of(set))
    }

    pub(crate) fn of_index(set: &Index<'_>) -> Self {
        let mut roles = Self::default();
        let mut rest: Vec<Seen<'_>> = Vec::new();
        let links = ServiceLinks::of(set);
        let workloads: Vec<Workload<'_>> = set.all.workloads().collect();
        for (own, others) in
            on_all_cores(&workloads, |workload| Self::of_workload(set, &links, workload))
        {
            roles.redis.extend(own.redis);
            roles.sentinels.extend(own.sentinels);
            roles.exporters.extend(own.exporters);
            rest.extend(others);
        }
        let of_pods =
            roles.servers().flat_map(|server| server.pod_services(set)).map(|(_, service)| service);
        let services = clients::Services::of(
            roles.servers().flat_map(|server| &server.services).cloned().chain(of_pods),
        );
        for seen in rest {
            let addresses =
                clients::addresses(&seen.container, &seen.environment, &seen.files, &services);
            let ends = seen.container.init || !seen.container.workload.lasts();
            let id = ContainerId::of(&seen.container);
            if !addresses.is_empty() {
                roles.clients.push(Client { id, ends, addresses });
            } else if !ends {
                roles.others.push(id);
            }
        }
        roles
    }

    /// Its servers and exporters, and its other containers.
    fn of_workload<'s>(
        set: &Index<'_>,
        links: &ServiceLinks<'_>,
        workload: &Workload<'s>,
    ) -> (Self, Vec<Seen<'s>>) {
        let (mut roles, mut rest) = (Self::default(), Vec::new());
        let mut written = Written::new();
        for container in workload.containers() {
            let guard = Guard::default();
            let environment = environment::variables_within(&guard, set, &container);
            let files = mounted::files(set, &container);
            let start =
                program::start(links, &container, &environment, &files, &mut written, &guard);
            let seen = Seen { container, environment, files, start };
            let disk = Disk {
                container: Some(&seen.container),
                mounted: &seen.files,
                written: &mut written,
            };
            let stays = workload.lasts() && !seen.container.init;
            match seen.start.runs {
                Runs::Redis if stays => roles.redis.push(redis::redis(set, &seen, &disk)),
                Runs::Sentinel if stays => roles.sentinels.push(redis::sentinel(set, &seen, &disk)),
                _ => match exporter_port(&seen.container) {
                    Some(port) if stays => {
                        let services = around::services(set, workload, port, false);
                        roles.exporters.push(Exporter {
                            id: ContainerId::of(&seen.container),
                            port,
                            services,
                        });
                    }
                    _ => rest.push(seen),
                },
            }
        }
        (roles, rest)
    }

    /// Whether the other containers of its pod wait for it: an init container, or a native sidecar.
    /// Targets take out an exporter that cannot run.
    pub(crate) fn is_awaited(&self, container: &Container<'_>) -> bool {
        let is_it = |id: &ContainerId| {
            id.pointer == container.pointer && id.workload == container.workload.object.key()
        };
        container.pointer.contains("/initContainers/")
            && !self.exporters.iter().any(|exporter| is_it(&exporter.id))
    }

    /// Every Redis, then every Sentinel.
    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.redis
            .iter()
            .map(|redis| &redis.server)
            .chain(self.sentinels.iter().map(|sentinel| &sentinel.server))
    }
}

impl ContainerId {
    fn of(container: &Container<'_>) -> Self {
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

/// The port of an exporter of Redis metrics; `None` for other containers.
fn exporter_port(container: &Container<'_>) -> Option<u16> {
    let base = container.image().base().replace('_', "-");
    let by_name = base.contains("exporter") && products::mentions_redis(&base);
    if by_name {
        return Some(container.ports().first().copied().unwrap_or(9121));
    }
    container.ports().into_iter().find(|port| *port == 9121)
}

#[doc(hidden)]
impl ManifestSet {
    /// The environment that the set gives a container.
    #[must_use]
    pub fn environment(&self, container: &Container<'_>) -> Vec<Variable> {
        Index::of(self).environment(container)
    }
}

impl Index<'_> {
    pub(crate) fn environment(&self, container: &Container<'_>) -> Vec<Variable> {
        environment::variables(self, container)
    }

    /// The files of ConfigMaps and Secrets that a container sees.
    pub(crate) fn mounted_files(&self, container: &Container<'_>) -> Vec<File> {
        mounted::files(self, container)
    }

    /// Those of one volume of a workload, by their paths within it.
    pub(crate) fn files_of_volume(
        &self,
        workload: &Workload<'_>,
        volume: &serde_json::Value,
    ) -> Vec<File> {
        mounted::of_volume(self, workload.object, volume, |path| Some(path.to_owned()))
    }
}
