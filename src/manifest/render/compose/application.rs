//! Records what a service has besides its settings: code that is built, a job library, and env
//! files or variables that are missing.

use super::Project;
use crate::{
    base::root::Under as _,
    manifest::{
        Object, Place,
        object::json::{list, map, text},
        redis::{job_libraries, job_libraries::JobLibrary},
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The key in `Object::places` of a service's `build`. Below it is the line that names its job
/// library.
const BUILD: &str = "/build";
/// The same for an `env_file` that does not exist.
const MISSING_ENV_FILE: &str = "/env_file";
/// Below this key are its env files, and below the next the variables that only they give it.
const OWN_ENV_FILES: &str = "/own-env-files";
const FROM_ENV_FILE: &str = "/from-env-file";
/// The key of the Dockerfile that it is built with.
const DOCKERFILE: &str = "/dockerfile";
/// Below this key are the variables whose values lack an unset one.
const INCOMPLETE: &str = "/incomplete";
/// Below this key is its restart policy. A Deployment always restarts.
const RESTART_POLICY: &str = "/restart-policy";
/// Below this key are the services of its `depends_on`.
const DEPENDENCIES: &str = "/dependencies";

/// When a container that has exited is started again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Restart {
    #[default]
    Always,
    OnFailure,
    Never,
}

impl Restart {
    pub(crate) fn follows(self, exit_code: i32) -> bool {
        self == Self::Always || self == Self::OnFailure && exit_code != 0
    }

    pub(super) fn of(service: &Value) -> Self {
        let of_deploy = service["deploy"]
            .get("restart_policy")
            .map(|policy| policy["condition"].as_str().unwrap_or("any"));
        match of_deploy.unwrap_or_else(|| text(service, "/restart")) {
            "always" | "unless-stopped" | "any" => Self::Always,
            policy if policy.starts_with("on-failure") => Self::OnFailure,
            _ => Self::Never,
        }
    }
}

impl Project {
    pub(super) fn describe_application(
        &self,
        name: &str,
        service: &Value,
        deployment: &mut Object,
    ) {
        deployment.places.insert(
            format!("{RESTART_POLICY}/{:?}", Restart::of(service)),
            deployment.place.clone(),
        );
        if list(service, "/env_file")
            .iter()
            .any(|entry| !self.path(text(entry, "/path")).under(self.trust.root()).exists())
        {
            deployment.places.insert(MISSING_ENV_FILE.into(), self.place(name, "env_file", ""));
        }
        for (index, entry) in list(service, "/env_file").iter().enumerate() {
            deployment.places.insert(
                format!("{OWN_ENV_FILES}/{index}"),
                Place::of_file(self.path(text(entry, "/path"))),
            );
        }
        let no_entry = self.place(name, "environment", "");
        for variable in
            map(service, "/environment").keys().filter(|_| service["env_file"].is_array())
        {
            if self.place(name, "environment", variable) == no_entry {
                deployment.places.insert(format!("{FROM_ENV_FILE}/{variable}"), no_entry.clone());
            }
        }
        for variable in self.incomplete.get(name).into_iter().flatten() {
            deployment.places.insert(
                format!("{INCOMPLETE}/{variable}"),
                self.place(name, "environment", variable),
            );
        }
        for other in map(service, "/depends_on").keys() {
            deployment
                .places
                .insert(format!("{DEPENDENCIES}/{other}"), self.place(name, "depends_on", other));
        }
        self.describe_mounts(name, service, deployment);
        if service["build"].is_null() {
            return;
        }
        deployment.places.insert(BUILD.into(), self.place(name, "build", ""));
        let context = self.path(text(service, "/build/context"));
        deployment.places.insert(
            DOCKERFILE.into(),
            Place::of_file(context.join(text(service, "/build/dockerfile"))),
        );
        // In a repository of several applications, each has its files beside its Dockerfile.
        let beside = text(service, "/build/dockerfile")
            .rsplit_once('/')
            .map(|(folder, _)| context.join(folder));
        if let Some((library, place)) = beside
            .into_iter()
            .chain([context])
            .find_map(|folder| job_libraries::in_folder(&folder, &self.trust))
        {
            deployment.places.insert(format!("{BUILD}/{}", library.name), place);
        }
    }
}

impl Object {
    /// The restart policy of a Compose service or a bare Pod.
    pub(crate) fn restart(&self) -> Restart {
        let has = |name: &str| {
            self.str_at("/spec/restartPolicy") == Some(name)
                || self.places.contains_key(&format!("{RESTART_POLICY}/{name}"))
        };
        [Restart::Never, Restart::OnFailure]
            .into_iter()
            .find(|policy| has(&format!("{policy:?}")))
            .unwrap_or_default()
    }

    pub(in crate::manifest) fn lacks_env_file(&self) -> bool {
        self.places.contains_key(MISSING_ENV_FILE)
    }

    pub(in crate::manifest) fn lacks_part_of(&self, variable: &str) -> bool {
        self.places.contains_key(&format!("{INCOMPLETE}/{variable}"))
    }

    /// The files of its `env_file`.
    pub(in crate::manifest) fn own_env_files(&self) -> impl Iterator<Item = &std::path::Path> {
        (0..)
            .map_while(|index: usize| self.places.get(&format!("{OWN_ENV_FILES}/{index}")))
            .map(|place| place.file.as_path())
    }

    /// Its env files, if the variable is from one of them.
    pub(in crate::manifest) fn env_files_of(&self, variable: &str) -> Vec<String> {
        let files =
            (0..).map_while(|index: usize| self.places.get(&format!("{OWN_ENV_FILES}/{index}")));
        let is_from_file = self.is_of_compose()
            && self.places.contains_key(&format!("{FROM_ENV_FILE}/{variable}"));
        if is_from_file { files.map(ToString::to_string).collect() } else { Vec::new() }
    }

    pub(in crate::manifest) fn dockerfile(&self) -> Option<&Place> {
        self.places.get(DOCKERFILE)
    }

    /// Whether `depends_on` of a Compose service names the other one.
    pub(crate) fn depends_on(&self, other: &Self) -> bool {
        other.is_of_compose()
            && self.places.contains_key(&format!("{DEPENDENCIES}/{}", other.service_name()))
    }

    pub(crate) fn is_built(&self) -> bool {
        self.places.contains_key(BUILD)
    }

    /// The library that a dependency file in its build context names.
    pub(in crate::manifest) fn job_library(&self) -> Option<(&'static JobLibrary, &Place)> {
        let mut libraries = job_libraries::ALL.iter().filter(|_| self.is_built());
        libraries.find_map(|library| {
            Some((library, self.places.get(&format!("{BUILD}/{}", library.name))?))
        })
    }
}
