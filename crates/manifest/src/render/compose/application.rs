//! Records facts about a Compose service that its Deployment has no field for: its build, job
//! library, restart policy, dependencies, and missing env files or variables.
//!
//! Each Compose service is converted to a Deployment, whose `Object::places` maps JSON pointers to
//! their locations in the files. Each fact is an extra key in that map, so that it comes with a
//! location. The constants below are those keys. For example, `depends_on: [db]` becomes the key
//! `/dependencies/db`, with the location of that entry.
//!
//! A job library, such as Sidekiq or Celery, keeps a queue of jobs in Redis.

use super::Project;
use crate::{
    Object, Place,
    object::json::{list, map, text},
    redis::{job_libraries, job_libraries::JobLibrary},
};
use redis_conformance_base::root::Under as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The service's `build`. Below this key is the line that names its job library.
const BUILD: &str = "/build";
/// The service's `env_file`, if one of those files does not exist.
const MISSING_ENV_FILE: &str = "/env_file";
/// Marks a service whose definition uses a variable that is not set.
const USES_UNSET_VARIABLE: &str = "/uses-unset-variable";
/// Below this key are the service's env files, by index.
const OWN_ENV_FILES: &str = "/own-env-files";
/// Below this key are the variables that only its env files set.
const FROM_ENV_FILE: &str = "/from-env-file";
/// The Dockerfile that the service is built with.
const DOCKERFILE: &str = "/dockerfile";
/// Below this key are the variables whose values refer to an unset variable.
const INCOMPLETE: &str = "/incomplete";
/// Below this key is the service's restart policy. A Deployment always restarts.
const RESTART_POLICY: &str = "/restart-policy";
/// Below this key are the services in its `depends_on`.
const DEPENDENCIES: &str = "/dependencies";

/// When a container that has exited is started again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Restart {
    #[default]
    Always,
    OnFailure,
    Never,
}

impl Restart {
    /// Whether a container is restarted after it exits with this code.
    pub fn restarts_after(self, exit_code: i32) -> bool {
        match self {
            Self::Always => true,
            Self::OnFailure => exit_code != 0,
            Self::Never => false,
        }
    }

    /// Reads the policy of a service. `deploy.restart_policy` takes precedence over `restart`.
    pub(super) fn for_service(service: &Value) -> Self {
        let policy = match service["deploy"].get("restart_policy") {
            Some(restart_policy) => restart_policy["condition"].as_str().unwrap_or("any"),
            None => text(service, "/restart"),
        };
        match policy {
            "always" | "unless-stopped" | "any" => Self::Always,
            _ if policy.starts_with("on-failure") => Self::OnFailure,
            _ => Self::Never,
        }
    }
}

impl Project {
    /// Records the facts about a service in the `places` of its Deployment.
    pub(super) fn record_application_facts(
        &self,
        name: &str,
        service: &Value,
        deployment: &mut Object,
    ) {
        let restart_key = format!("{RESTART_POLICY}/{:?}", Restart::for_service(service));
        deployment.places.insert(restart_key, deployment.place.clone());

        self.record_env_files(name, service, deployment);
        // An entry such as `environment: [RESET]` has no value if its variable is unset.
        let passes_unset_variable = map(service, "/environment").values().any(Value::is_null);
        if passes_unset_variable || self.unset_variables_in(name).next().is_some() {
            deployment.places.insert(USES_UNSET_VARIABLE.into(), deployment.place.clone());
        }
        for variable in self.incomplete_environments.get(name).into_iter().flatten() {
            let place = self.place(name, "environment", variable);
            deployment.places.insert(format!("{INCOMPLETE}/{variable}"), place);
        }
        for dependency in map(service, "/depends_on").keys() {
            let place = self.place(name, "depends_on", dependency);
            deployment.places.insert(format!("{DEPENDENCIES}/{dependency}"), place);
        }

        self.record_incomplete_mounts(name, service, deployment);
        if !service["build"].is_null() {
            self.record_build(name, service, deployment);
        }
    }

    fn record_env_files(&self, name: &str, service: &Value, deployment: &mut Object) {
        let entries = list(service, "/env_file");
        let path_of = |entry: &Value| self.path(text(entry, "/path"));
        if entries.iter().any(|entry| !path_of(entry).under(self.trust.root()).exists()) {
            deployment.places.insert(MISSING_ENV_FILE.into(), self.place(name, "env_file", ""));
        }
        for (index, entry) in entries.iter().enumerate() {
            let place = Place::of_file(path_of(entry));
            deployment.places.insert(format!("{OWN_ENV_FILES}/{index}"), place);
        }

        if !service["env_file"].is_array() {
            return;
        }
        // The variables of the env files have been merged into `environment` by now. They have no
        // line there, so looking up their location gives the same as for the whole field.
        let place_of_field = self.place(name, "environment", "");
        for variable in map(service, "/environment").keys() {
            if self.place(name, "environment", variable) == place_of_field {
                deployment
                    .places
                    .insert(format!("{FROM_ENV_FILE}/{variable}"), place_of_field.clone());
            }
        }
    }

    fn record_build(&self, name: &str, service: &Value, deployment: &mut Object) {
        let context = self.path(text(service, "/build/context"));
        let dockerfile = text(service, "/build/dockerfile");
        deployment.places.insert(BUILD.into(), self.place(name, "build", ""));
        deployment.places.insert(DOCKERFILE.into(), Place::of_file(context.join(dockerfile)));

        // In a repository of several applications, each has its files beside its Dockerfile.
        let folders = match dockerfile.rsplit_once('/') {
            Some((dockerfile_folder, _)) => vec![context.join(dockerfile_folder), context],
            None => vec![context],
        };
        let job_library =
            folders.iter().find_map(|folder| job_libraries::find_in_folder(folder, &self.trust));
        if let Some((library, place)) = job_library {
            deployment.places.insert(format!("{BUILD}/{}", library.name), place);
        }
    }
}

impl Object {
    /// Returns the restart policy of a Compose service or a bare Pod.
    #[doc(hidden)]
    pub fn restart_policy(&self) -> Restart {
        for policy in [Restart::Never, Restart::OnFailure] {
            // The names of the variants are also the values of a Pod's `restartPolicy`.
            let name = format!("{policy:?}");
            let is_pod_policy = self.str_at("/spec/restartPolicy") == Some(name.as_str());
            if is_pod_policy || self.places.contains_key(&format!("{RESTART_POLICY}/{name}")) {
                return policy;
            }
        }
        Restart::Always
    }

    /// Whether the service may get values in production that the checkout does not have.
    pub(crate) fn may_lack_variables(&self) -> bool {
        self.lacks_env_file() || self.places.contains_key(USES_UNSET_VARIABLE)
    }

    /// Whether a file in the service's `env_file` does not exist.
    pub(crate) fn lacks_env_file(&self) -> bool {
        self.places.contains_key(MISSING_ENV_FILE)
    }

    /// Whether the value of a variable is incomplete, because it refers to an unset variable.
    pub(crate) fn has_incomplete_variable(&self, variable: &str) -> bool {
        self.places.contains_key(&format!("{INCOMPLETE}/{variable}"))
    }

    /// Returns the service's env files if the variable comes from one of them, and otherwise none.
    pub(crate) fn env_files_of(&self, variable: &str) -> Vec<String> {
        let is_from_file = self.is_of_compose()
            && self.places.contains_key(&format!("{FROM_ENV_FILE}/{variable}"));
        if !is_from_file {
            return Vec::new();
        }
        self.env_file_places().map(ToString::to_string).collect()
    }

    fn env_file_places(&self) -> impl Iterator<Item = &Place> {
        (0..).map_while(|index: usize| self.places.get(&format!("{OWN_ENV_FILES}/{index}")))
    }

    pub(crate) fn dockerfile(&self) -> Option<&Place> {
        self.places.get(DOCKERFILE)
    }

    /// Whether this Compose service lists the other one in its `depends_on`.
    #[doc(hidden)]
    pub fn depends_on(&self, other: &Self) -> bool {
        other.is_of_compose()
            && self.places.contains_key(&format!("{DEPENDENCIES}/{}", other.service_name()))
    }

    /// Whether this is a Compose service with `build`.
    #[doc(hidden)]
    pub fn is_built(&self) -> bool {
        self.places.contains_key(BUILD)
    }

    /// Returns the job library that a dependency file in the build context names, with its line.
    pub(crate) fn job_library(&self) -> Option<(&'static JobLibrary, &Place)> {
        if !self.is_built() {
            return None;
        }
        job_libraries::JOB_LIBRARIES.iter().find_map(|library| {
            let place = self.places.get(&format!("{BUILD}/{}", library.name))?;
            Some((library, place))
        })
    }
}
