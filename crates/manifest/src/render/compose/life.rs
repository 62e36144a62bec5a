//! Records how Docker starts, restarts and connects the container of a service.
//!
//! Each Compose service is converted to a Deployment. No field of a pod can express these settings,
//! so they are among its facts. They are enforced where this program starts the containers itself,
//! as on the local target. A real cluster cannot enforce them.

use super::{
    Project, Restart,
    addresses::{ProjectWiring, Wiring},
    service_mut, service_name, storage,
};
use crate::{
    ManifestSet, Object, Roles,
    object::json::{list, map, text},
    redis::roles::Server,
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    root::Under as _,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The annotation that holds the [`ContainerLifecycle`] as JSON where the facts of an object are
/// lost: in a file, a hash or a pod.
pub const LIFECYCLE_ANNOTATION: &str = "redis-conformance.io/compose-life";

/// How the container of a service starts, stops and is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerLifecycle {
    pub restart: Restart,
    /// The entries of `depends_on`, by the name of the other service.
    pub depends_on: BTreeMap<String, Dependency>,
    /// Folders that are empty at each start.
    pub tmpfs: Vec<String>,
    /// The mount points of bind mounts whose folder is missing on the host. Docker creates such a
    /// folder with root as its owner.
    pub root_folders: Vec<String>,
    /// The mount points of named volumes whose data `down --volumes` does not remove.
    pub external_volumes: Vec<String>,
    /// Whether the file is for Swarm, which may spread the services over several machines.
    pub is_for_swarm: bool,
    /// Whether the service is only in profiles that no Redis or Sentinel is in, so that the `up`
    /// which starts Redis does not start it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_on_demand: bool,
    /// Whether a crash that Docker would not restart ends the service. By default a run retries it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_never_retried: bool,
    /// The addresses at which the service is reached, and the other hosts that it knows.
    pub wiring: Wiring,
}

/// An entry of `depends_on`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub condition: DependencyCondition,
    /// Whether `docker compose restart` of the other service restarts this one too.
    pub restarts: bool,
}

/// The state that a dependency must reach before the dependent service starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DependencyCondition {
    #[default]
    Started,
    Healthy,
    Completed,
}

impl Dependency {
    fn from_entry(entry: &Value) -> Self {
        let condition = match text(entry, "/condition") {
            "service_healthy" => DependencyCondition::Healthy,
            "service_completed_successfully" => DependencyCondition::Completed,
            _ => DependencyCondition::Started,
        };
        Self { condition, restarts: entry["restart"] == true }
    }
}

impl Project {
    /// Stores the [`ContainerLifecycle`] of each service in its object.
    pub(super) fn record_lifecycles(
        &self,
        set: &mut ManifestSet,
        roles: &Roles,
        addresses: &ProjectWiring,
    ) {
        let server_profiles: Vec<&Value> = roles
            .servers()
            .filter_map(|server| set.get(&server.id.workload))
            .flat_map(|object| list(&self.model["services"][service_name(object)], "/profiles"))
            .collect();

        for object in set.objects.iter_mut().filter(|object| object.is_of_compose()) {
            let name = service_name(object);
            let service = &self.model["services"][name];
            let server = roles.servers().find(|server| server.id.workload == object.key());

            let depends_on = map(service, "/depends_on")
                .iter()
                .map(|(other, entry)| (other.clone(), Dependency::from_entry(entry)))
                .collect();
            let root_folders =
                if server.is_some() { self.mounts_of_missing_folders(service) } else { Vec::new() };
            let profiles = list(service, "/profiles");
            let starts_with_redis = profiles.is_empty()
                || profiles.iter().any(|profile| server_profiles.contains(&profile));
            let lifecycle = ContainerLifecycle {
                restart: self.effective_restart_policy(name, server),
                depends_on,
                tmpfs: storage::folders_in_memory(&self.model, service),
                root_folders,
                external_volumes: self.mounts_of_external_volumes(service),
                is_for_swarm: self.is_for_swarm(&object.place.file),
                is_on_demand: !starts_with_redis,
                is_never_retried: false,
                wiring: addresses.for_service(name),
            };

            service_mut(object).lifecycle = lifecycle;
        }
    }

    /// Returns the restart policy that a run applies to a service. `server` is `None` for a service
    /// that is not a Redis or Sentinel.
    fn effective_restart_policy(&self, name: &str, server: Option<&Server>) -> Restart {
        let service = &self.model["services"][name];
        // With `daemonize yes`, Redis forks and its container exits with 0 at once. `Always` makes
        // the run retry it like any other server that fails to start, despite that exit code.
        let daemonizes = server.is_some_and(|server| server.config.is_on("daemonize", false));
        if self.starts_after_reboot(name, service) || daemonizes {
            return Restart::Always;
        }
        Restart::for_service(service)
    }

    /// Returns the mount points of the volumes that are `external` or backed by a `device`.
    fn mounts_of_external_volumes(&self, service: &Value) -> Vec<String> {
        let mut targets = Vec::new();
        for mount in list(service, "/volumes") {
            let definition = &self.model["volumes"][text(mount, "/source")];
            let is_external = definition["external"] == true || definition["external"].is_object();
            let has_device = !definition["driver_opts"]["device"].is_null();
            if is_external || has_device {
                targets.push(text(mount, "/target").to_owned());
            }
        }
        targets
    }

    /// Returns the mount points of the bind mounts whose folder is missing from the project.
    fn mounts_of_missing_folders(&self, service: &Value) -> Vec<String> {
        // The listed folders get root as their owner, so Redis may be unable to write to them. But
        // a helper service may run `chmod 777` on such a folder. A run may start that helper before
        // the folder exists, and Redis would then fail only here. So no folder is listed.
        if map(&self.model, "/services").values().any(runs_chmod) {
            return Vec::new();
        }

        let mut targets = Vec::new();
        for bind in list(service, "/volumes").iter().filter(|mount| mount["type"] == "bind") {
            let source = text(bind, "/source");
            let path = self.path(source);
            // A folder outside the project belongs to the production host. Its owner is unknown.
            let is_outside = source.starts_with(['/', '~']) || source.starts_with("..");
            let is_in_project = !is_outside && path.starts_with(&self.folder);
            if is_in_project && !path.under(self.trust.root()).exists() {
                targets.push(text(bind, "/target").to_owned());
            }
        }
        targets
    }
}

fn runs_chmod(service: &Value) -> bool {
    format!("{}{}", service["entrypoint"], service["command"]).contains("chmod")
}

impl ManifestSet {
    /// Returns a copy that has the lifecycle of each service in an annotation, so that its YAML and
    /// its hashes include it.
    #[doc(hidden)]
    pub fn with_lifecycle_annotations(&self) -> Self {
        let mut set = self.clone();
        for object in &mut set.objects {
            let Some(lifecycle) = object.compose_lifecycle() else { continue };
            let serialized = json!(lifecycle).to_string();
            object.json["metadata"]["annotations"][LIFECYCLE_ANNOTATION] = serialized.into();
        }
        set
    }
}

impl Object {
    /// Returns the lifecycle settings, or `None` if this is not the Deployment of a Compose
    /// service. A Job that runs the service once has the life of a Job.
    #[doc(hidden)]
    pub fn compose_lifecycle(&self) -> Option<&ContainerLifecycle> {
        let service = self.compose().filter(|_| self.kind() == "Deployment")?;
        Some(&service.lifecycle)
    }
}

/// Restores the name and the lifecycle of a service that another run has written as YAML.
pub(crate) fn read_lifecycle_annotation(object: &mut Object) {
    let annotation = object.annotation(LIFECYCLE_ANNOTATION);
    let Some(Ok(lifecycle)) = annotation.map(serde_json::from_str) else { return };

    let name = service_name(object).to_owned();
    let service = service_mut(object);
    service.name = name;
    service.lifecycle = lifecycle;
}

/// Returns a copy of a Compose service that only its restart policy starts again after a crash.
pub fn without_retries(service: &Object) -> Object {
    let mut copy = service.clone();
    if copy.compose().is_some() {
        service_mut(&mut copy).lifecycle.is_never_retried = true;
    }
    copy
}

/// Returns the assumptions for running a service on a cluster, where the kubelet gives a
/// container a fresh file system at each start.
///
/// The first applies to a pass, with the effect `on_pass`. The second applies to a failure that
/// is about a missing file.
pub fn files_lost_on_cluster(service: &Object, on_pass: VerdictEffect) -> [Assumption; 2] {
    let files = format!("the files of {}", service.report_name());
    let message = format!(
        "on a cluster a restart keeps only the volumes, and Docker also keeps {files}; use \
             the target local or docker"
    );
    let for_pass = Assumption::new(AssumptionKind::LostFiles, on_pass, &files, &message);
    let for_failure = Assumption::hindering(AssumptionKind::LostFiles, files, message)
        .about(VerdictTopic::MissingFile);
    [for_pass, for_failure]
}
