//! What Docker does with the container of a service, and no field of a pod can say. A target that
//! is its own kubelet carries it out.

use super::{
    Project, Restart, VOLUME,
    addresses::{Addresses, Wiring},
    storage,
};
use crate::{
    base::{
        assumption::{Assumption, Effect, Kind, Topic},
        root::Under as _,
    },
    manifest::{
        ManifestSet, Object, Roles,
        object::json::{list, map, text},
        redis::roles::Server,
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The start of the key in `Object::places` that has the [`Life`] as JSON. Variants that differ
/// only in it stay equal objects.
const LIFE: &str = "/compose-life/";
/// Has the [`Life`] as JSON where the places of an object are lost: in a file, a hash or a pod.
pub(crate) const LIFE_ANNOTATION: &str = "redis-conformance.io/compose-life";

/// How the container of a service starts, stops and is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Life {
    pub(crate) restart: Restart,
    /// By the name of the other service.
    pub(crate) depends_on: BTreeMap<String, Dependency>,
    /// Folders that are empty at each start.
    pub(crate) tmpfs: Vec<String>,
    /// The mount points of bound folders that are missing on the host. Docker creates those for
    /// root.
    pub(crate) root_folders: Vec<String>,
    /// The mount points of named volumes whose data `down --volumes` leaves alone.
    pub(crate) external_volumes: Vec<String>,
    /// Swarm may spread the services over several machines.
    pub(crate) is_for_swarm: bool,
    pub(crate) wiring: Wiring,
}

/// An entry of `depends_on`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dependency {
    pub(crate) condition: Condition,
    /// `docker compose restart` of the other service restarts this one too.
    pub(crate) restarts: bool,
}

/// What a service waits for in one that it depends on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Condition {
    #[default]
    Started,
    Healthy,
    Completed,
}

impl Dependency {
    fn of(entry: &Value) -> Self {
        let condition = match text(entry, "/condition") {
            "service_healthy" => Condition::Healthy,
            "service_completed_successfully" => Condition::Completed,
            _ => Condition::Started,
        };
        Self { condition, restarts: entry["restart"] == true }
    }
}

impl Project {
    /// Gives each service its [`Life`].
    pub(super) fn record_lives(&self, set: &mut ManifestSet, roles: &Roles, addresses: &Addresses) {
        for object in set.objects.iter_mut().filter(|object| object.is_of_compose()) {
            let name = object.service_name();
            let service = &self.model["services"][name];
            let server = roles.servers().find(|server| server.id.workload == object.key());
            let life = Life {
                restart: self.restart_of(name, server),
                depends_on: map(service, "/depends_on")
                    .iter()
                    .map(|(other, entry)| (other.clone(), Dependency::of(entry)))
                    .collect(),
                tmpfs: storage::in_memory(&self.model, service),
                root_folders: if server.is_some() {
                    self.missing_folders(service)
                } else {
                    Vec::new()
                },
                external_volumes: self.external_volumes(service),
                is_for_swarm: self.is_for_swarm(&object.place.file),
                wiring: addresses.wiring(name),
            };
            object
                .places
                .insert(format!("{LIFE}{}", serde_json::json!(life)), object.place.clone());
        }
    }

    fn restart_of(&self, name: &str, server: Option<&Server>) -> Restart {
        let service = &self.model["services"][name];
        // A server that daemonizes exits with 0 at its start. It is retried like any other that
        // fails there.
        if self.starts_after_reboot(name, service)
            || server.is_some_and(|server| server.config.is_on("daemonize", false))
        {
            return Restart::Always;
        }
        Restart::of(service)
    }

    fn external_volumes(&self, service: &Value) -> Vec<String> {
        let mut targets = Vec::new();
        for mount in list(service, "/volumes") {
            let definition = &self.model["volumes"][text(mount, "/source")];
            let is_external = definition["external"] == true || definition["external"].is_object();
            if is_external || !definition["driver_opts"]["device"].is_null() {
                targets.push(text(mount, "/target").to_owned());
            }
        }
        targets
    }

    /// The mount points of a service's bound folders that the project lacks.
    fn missing_folders(&self, service: &Value) -> Vec<String> {
        // The run may start a service that opens such a folder before Docker would have created it.
        let opens_folders = |other: &Value| {
            format!("{}{}", other["entrypoint"], other["command"]).contains("chmod")
        };
        if map(&self.model, "/services").values().any(opens_folders) {
            return Vec::new();
        }

        let mut targets = Vec::new();
        for bind in list(service, "/volumes").iter().filter(|mount| mount["type"] == "bind") {
            let source = text(bind, "/source");
            // A folder outside the project is one of the server, and its owner is unknown.
            let is_in_project = !source.starts_with(['/', '~'])
                && self.path(source).starts_with(&self.folder)
                && !source.starts_with("..");
            if is_in_project && !self.path(source).under(self.trust.root()).exists() {
                targets.push(text(bind, "/target").to_owned());
            }
        }
        targets
    }
}

impl ManifestSet {
    /// A copy whose YAML and hashes include the life of each service.
    pub(crate) fn with_annotated_lives(&self) -> Self {
        let mut set = self.clone();
        for object in &mut set.objects {
            let Some(life) = object.life() else { continue };
            object.json["metadata"]["annotations"][LIFE_ANNOTATION] =
                serde_json::json!(life).to_string().into();
        }
        set
    }
}

impl Object {
    /// `None` unless it is the Deployment of a Compose service.
    pub(crate) fn life(&self) -> Option<Life> {
        if self.kind() != "Deployment" {
            return None;
        }
        let in_places = self.places.keys().find_map(|key| key.strip_prefix(LIFE));
        serde_json::from_str(in_places.or_else(|| self.annotation(LIFE_ANNOTATION))?).ok()
    }

    /// What Docker calls the named volume that this claim stands for.
    pub(crate) fn docker_volume(&self) -> Option<&str> {
        self.annotation(VOLUME)?.strip_prefix("volume ")?.split(',').next()
    }

    /// The records for a service on a cluster, whose kubelet gives a container new files at each
    /// start.
    pub(crate) fn files_lost_on_cluster(&self, on_pass: Effect) -> [Assumption; 2] {
        let files = format!("the files of {}", self.subject());
        let text = format!(
            "on a cluster a restart keeps only the volumes, and Docker also keeps {files}; use \
             the target local or docker"
        );
        let of_pass = Assumption::new(Kind::LostFiles, on_pass, &files, &text);
        [of_pass, Assumption::hindering(Kind::LostFiles, files, text).about(Topic::MissingFile)]
    }
}
