//! The facts about a Compose service that its Deployment has no field for.
//!
//! A fact that a finding may point to has its location as its value. Facts that must survive a
//! YAML file, or count when two Deployments are compared, are annotations instead.

use super::{ContainerLifecycle, Development, Restart};
use crate::{
    Object, Place,
    redis::job_libraries::{JOB_LIBRARIES, JobLibrary},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

/// A service of a Compose project. One that another run has passed on as YAML has only its `name`
/// and its `lifecycle`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ComposeService {
    /// The name, as it is written in the Compose file.
    pub name: String,
    pub project: Option<String>,
    /// The names of the project's Compose files, without their folders.
    pub files: BTreeSet<PathBuf>,
    /// Its `container_name`.
    pub(super) fixed_container_name: Option<String>,
    pub build: Option<ServiceBuild>,
    pub lifecycle: ContainerLifecycle,
    /// The restart policy as it is written. A run applies that of `lifecycle`.
    pub(super) restart: Restart,
    /// Where the restart policy belongs, if this is a Redis that stays down after a reboot.
    pub missing_restart_policy: Option<Place>,
    /// The entries of `depends_on`, by the name of the other service.
    pub depends_on: BTreeMap<String, Place>,
    /// The `depends_on` of another service that starts only when this one is healthy.
    pub(super) awaited_by: Option<Place>,
    /// Whether this is a server in a file for Swarm, which replaces unhealthy containers.
    pub(super) is_replaced_when_unhealthy: bool,
    pub network: ServiceNetwork,
    pub mounts: ServiceMounts,
    pub(crate) variables: ServiceVariables,
    /// The strongest sign that the service is for development.
    pub development: Option<Development>,
    /// Whether its project is meant to keep running: it is named for production, or restarts a
    /// service after a reboot.
    pub runs_unattended: bool,
    /// The fields of a Redis or Sentinel that a run ignores, by their keys in `fields`.
    pub(super) ignored_in_server: BTreeMap<String, Place>,
    /// The same for any other service.
    pub(super) ignored_in_application: BTreeMap<String, Place>,
}

/// The `build` of a service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ServiceBuild {
    pub place: Place,
    pub context: PathBuf,
    pub dockerfile: Place,
    /// A hash of the arguments, the target and the other options.
    pub options: String,
    /// The name of the job library that a dependency file in the context lists, with its line.
    pub(super) job_library: Option<(String, Place)>,
}

/// How a service is reached from outside its container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServiceNetwork {
    /// The `network_mode: host` that applies to the service.
    pub on_host: Option<Place>,
    /// The `network_mode` by which other containers or the host reach it at `127.0.0.1`.
    pub(super) shared_loopback: Option<Place>,
    /// The entry that publishes the port of a Redis to other machines.
    pub published_redis_port: Option<Place>,
    /// The ports of a Redis, Sentinel or proxy that are published to other machines.
    pub published_listeners: BTreeMap<u16, Place>,
}

/// The mounts of a service. Each map has paths in the container as its keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServiceMounts {
    /// The file or folder of the host that each bind mount has.
    pub binds: BTreeMap<String, PathBuf>,
    /// Where a built service mounts its source tree or a volume for libraries.
    pub over_code: BTreeMap<String, Place>,
    /// Where an application gets a bind mount without its subfolders.
    pub partly_bound: BTreeMap<String, Place>,
    /// The bind-mounted files that each new container gets as a fresh copy from the project.
    pub copied_files: BTreeMap<String, Place>,
    /// The bind mounts whose content only the production host has. A run has empty volumes there.
    pub(crate) outside_project: BTreeMap<String, Place>,
    /// Those of them whose folder is in the host's `/tmp`.
    pub(crate) in_host_tmp: BTreeMap<String, Place>,
}

/// Where the variables of a service come from, and which are missing.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ServiceVariables {
    /// For a server, the readable env files that provide variables for the Compose files.
    pub(crate) project_env_files: Vec<Place>,
    /// The files in its `env_file`.
    pub(super) env_files: Vec<Place>,
    /// Its `env_file`, if one of those files does not exist.
    pub(crate) missing_env_file: Option<Place>,
    /// The variables that only its env files set.
    pub(super) from_env_files: BTreeMap<String, Place>,
    /// Whether its definition uses a variable that is not set.
    pub(super) uses_unset: bool,
    /// The variables whose values refer to an unset variable.
    pub(super) incomplete: BTreeMap<String, Place>,
}

/// Lists the locations in a shared or a mutable [`ComposeService`]. The patterns have no `..`, so a
/// new field does not compile until it is listed here.
macro_rules! places_in {
    ($service:expr) => {{
        let ComposeService {
            build,
            missing_restart_policy,
            depends_on,
            awaited_by,
            network,
            mounts,
            variables,
            ignored_in_server,
            ignored_in_application,
            name: _,
            project: _,
            files: _,
            fixed_container_name: _,
            lifecycle: _,
            restart: _,
            is_replaced_when_unhealthy: _,
            development: _,
            runs_unattended: _,
        } = $service;
        let ServiceNetwork { on_host, shared_loopback, published_redis_port, published_listeners } =
            network;
        let ServiceMounts {
            binds: _,
            over_code,
            partly_bound,
            copied_files,
            outside_project,
            in_host_tmp,
        } = mounts;
        let ServiceVariables {
            project_env_files,
            env_files,
            missing_env_file,
            from_env_files,
            uses_unset: _,
            incomplete,
        } = variables;

        let mut places = Vec::new();
        if let Some(ServiceBuild { place, dockerfile, job_library, context: _, options: _ }) = build
        {
            places.extend([place, dockerfile]);
            if let Some((_, place)) = job_library {
                places.push(place);
            }
        }
        for place in [missing_restart_policy, awaited_by, missing_env_file] {
            places.extend(place);
        }
        for place in [on_host, shared_loopback, published_redis_port] {
            places.extend(place);
        }
        places.extend(project_env_files);
        places.extend(env_files);
        places.extend(values(published_listeners));
        for by_name in [depends_on, ignored_in_server, ignored_in_application] {
            places.extend(values(by_name));
        }
        for by_path in [over_code, partly_bound, copied_files, outside_project, in_host_tmp] {
            places.extend(values(by_path));
        }
        places.extend(values(from_env_files).chain(values(incomplete)));
        places
    }};
}

fn values<K, V>(map: impl IntoIterator<Item = (K, V)>) -> impl Iterator<Item = V> {
    map.into_iter().map(|(_, value)| value)
}

impl ComposeService {
    /// Returns the name that Docker gives to the container with this number.
    pub fn container_name(&self, number: i64) -> String {
        self.fixed_container_name.clone().unwrap_or_else(|| {
            format!("{}-{}-{number}", self.project.as_deref().unwrap_or_default(), self.name)
        })
    }

    pub fn is_built(&self) -> bool {
        self.build.is_some()
    }

    /// Whether other containers or the host reach it at `127.0.0.1`.
    pub fn shares_loopback(&self) -> bool {
        self.network.shared_loopback.is_some()
    }

    /// Whether another service starts only when this one is healthy.
    pub fn is_awaited(&self) -> bool {
        self.awaited_by.is_some()
    }

    /// Whether its clients reach it while its health check fails.
    pub fn serves_when_unhealthy(&self) -> bool {
        !self.is_awaited() && !self.is_replaced_when_unhealthy
    }

    /// Whether the value of a variable is incomplete, because it refers to an unset variable.
    pub(crate) fn has_incomplete_variable(&self, name: &str) -> bool {
        self.variables.incomplete.contains_key(name)
    }

    /// Returns the job library that a dependency file in the build context names, with its line.
    pub(crate) fn job_library(&self) -> Option<(&'static JobLibrary, &Place)> {
        let (name, place) = self.build.as_ref()?.job_library.as_ref()?;
        Some((JOB_LIBRARIES.iter().find(|library| library.name == name)?, place))
    }

    pub(crate) fn places(&self) -> Vec<&Place> {
        places_in!(self)
    }

    pub(crate) fn places_mut(&mut self) -> Vec<&mut Place> {
        places_in!(self)
    }
}

impl ServiceVariables {
    /// Whether the service may get values in production that the checkout does not have.
    pub(crate) fn may_be_lacking(&self) -> bool {
        self.missing_env_file.is_some() || self.uses_unset
    }

    /// Returns the service's env files if the variable comes from one of them, and otherwise none.
    pub(crate) fn env_files_of(&self, variable: &str) -> &[Place] {
        if self.from_env_files.contains_key(variable) { &self.env_files } else { &[] }
    }
}

/// Returns the facts of a service's Deployment, for recording more.
pub(super) fn service_mut(deployment: &mut Object) -> &mut ComposeService {
    Arc::make_mut(deployment.facts.compose.get_or_insert_default())
}
