//! Records facts about a Compose service that its Deployment has no field for: its build, job
//! library, restart policy, dependencies, and missing env files or variables.
//!
//! A job library, such as Sidekiq or Celery, keeps a queue of jobs in Redis.

use super::{
    Project, ServiceBuild, dockerfile::digest_of_options, facts::ServiceVariables, service_mut,
};
use crate::{
    Object, Place,
    object::{
        files::normalize_path,
        json::{list, map, text},
    },
    redis::job_libraries,
};
use redis_conformance_base::root::Under as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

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
    /// Returns the restart policy of a Compose service or a bare Pod.
    pub fn of(workload: &Object) -> Self {
        match workload.str_at("/spec/restartPolicy") {
            Some("Never") => Self::Never,
            Some("OnFailure") => Self::OnFailure,
            _ => workload.compose().map_or(Self::Always, |service| service.restart),
        }
    }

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
    /// Records these facts about a service in its Deployment.
    pub(super) fn record_application_facts(
        &self,
        name: &str,
        service: &Value,
        deployment: &mut Object,
    ) {
        let facts = service_mut(deployment);
        facts.name = name.to_owned();
        facts.restart = Restart::for_service(service);
        facts.variables = self.variables_of(name, service);
        facts.build = self.build_of(name, service);
        for dependency in map(service, "/depends_on").keys() {
            facts.depends_on.insert(dependency.clone(), self.place(name, "depends_on", dependency));
        }
        self.record_incomplete_mounts(name, service, &mut facts.mounts);
    }

    fn variables_of(&self, name: &str, service: &Value) -> ServiceVariables {
        let mut variables = ServiceVariables::default();
        // An entry such as `environment: [RESET]` has no value if its variable is unset.
        let passes_unset_variable = map(service, "/environment").values().any(Value::is_null);
        variables.uses_unset =
            passes_unset_variable || self.unset_variables_in(name).next().is_some();
        for variable in self.incomplete_environments.get(name).into_iter().flatten() {
            variables
                .incomplete
                .insert(variable.clone(), self.place(name, "environment", variable));
        }

        if !service["env_file"].is_array() {
            return variables;
        }
        for entry in list(service, "/env_file") {
            let path = self.path(text(entry, "/path"));
            if !path.under(self.trust.root()).exists() {
                variables.missing_env_file = Some(self.place(name, "env_file", ""));
            }
            variables.env_files.push(Place::of_file(path));
        }

        // The variables of the env files have been merged into `environment` by now. They have no
        // line there, so looking up their location gives the same as for the whole field.
        let place_of_field = self.place(name, "environment", "");
        for variable in map(service, "/environment").keys() {
            if self.place(name, "environment", variable) == place_of_field {
                variables.from_env_files.insert(variable.clone(), place_of_field.clone());
            }
        }
        variables
    }

    fn build_of(&self, name: &str, service: &Value) -> Option<ServiceBuild> {
        let build = service.get("build").filter(|build| !build.is_null())?;
        let context = self.path(text(build, "/context"));
        let dockerfile = build["dockerfile"].as_str().unwrap_or("Dockerfile");

        // In a repository of several applications, each has its files beside its Dockerfile.
        let folders = match dockerfile.rsplit_once('/') {
            Some((dockerfile_folder, _)) => vec![context.join(dockerfile_folder), context.clone()],
            None => vec![context.clone()],
        };
        let job_library =
            folders.iter().find_map(|folder| job_libraries::find_in_folder(folder, &self.trust));

        Some(ServiceBuild {
            place: self.place(name, "build", ""),
            dockerfile: Place::of_file(normalize_path(&context.join(dockerfile))),
            context: normalize_path(&context),
            options: digest_of_options(build),
            job_library: job_library.map(|(library, place)| (library.name.to_owned(), place)),
        })
    }
}
