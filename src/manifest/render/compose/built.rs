//! The image of a service that has `build` and no `image`, and the mounts that lie over an
//! application's code.

use super::Project;
use crate::{
    base::{products, root::Under as _},
    manifest::{
        ImageRef, Object,
        object::json::{list, text},
    },
};
use serde_json::Value;
use std::path::Path;

/// The project and the service follow. Compose's own name, such as `redis-exporter` in a folder
/// `redis`, could be taken for a known image.
const REFERENCE: &str = "compose-build:";
/// The key of `images:` that stands for every built service.
const ANY_SERVICE: &str = "built.invalid/application";

/// Keys in `Object::places`, each followed by a path in the container.
const OVER_CODE: &str = "/mounts-over-code/";
const PARTLY_BOUND: &str = "/partly-bound/";
/// Folders that a Dockerfile fills with libraries.
const LIBRARIES: [&str; 4] = ["node_modules", "vendor", ".venv", "venv"];

/// What `docker compose build` makes for a service.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BuiltImage {
    project: String,
    service: String,
}

impl BuiltImage {
    pub(super) fn new(project: &str, service: &str) -> Self {
        Self { project: project.to_owned(), service: service.to_owned() }
    }

    /// `None` for any other image.
    pub(crate) fn of(reference: &str) -> Option<Self> {
        // The name of a project has no dot.
        let (project, service) = reference.strip_prefix(REFERENCE)?.split_once('.')?;
        Some(Self::new(project, service))
    }

    /// What the service's container has as its image.
    pub(super) fn reference(&self) -> String {
        format!("{REFERENCE}{}.{}", self.project, self.service)
    }

    /// Its name in Docker.
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.project, self.service).to_lowercase()
    }

    /// The name in Docker of any image.
    #[cfg(feature = "kube")]
    pub(crate) fn name_of(reference: &str) -> String {
        Self::of(reference).map_or_else(|| reference.to_owned(), |built| built.name())
    }

    /// The keys by which `images:` in the config file can name it.
    pub(crate) fn config_keys(&self) -> [String; 4] {
        [self.service.clone(), self.name(), self.reference(), ANY_SERVICE.to_owned()]
    }

    pub(crate) fn remedy(&self) -> String {
        format!(
            "run `docker compose build {0}`, or name a program in redis-conformance.yaml:  \
             images: {{ {0}: ./program }}",
            self.service
        )
    }
}

impl Project {
    /// Whether a service may start a Redis in a way that only its Dockerfile shows.
    pub(super) fn hides_redis(&self, name: &str, service: &Value) -> bool {
        if service["build"].is_null() {
            return false;
        }
        let start = format!("{}{}", service["command"], service["entrypoint"]);
        if text(service, "/image").is_empty() {
            let names_server = ["-server", "-sentinel"]
                .iter()
                .any(|program| products::mentions_redis_with(&start, program));
            return !names_server && self.looks_like_redis(name, service);
        }

        let has_own_start = ["command", "entrypoint"].iter().any(|field| !service[field].is_null());
        let is_unknown = ImageRef::parse(text(service, "/image")).family().is_none();
        !has_own_start
            && self.redis_build(service).is_some_and(|build| is_unknown || build.sets_command)
    }

    /// Whether a service without an image has no `build`, or gets its image from an unset variable.
    pub(super) fn cannot_be_built(&self, name: &str, service: &Value) -> bool {
        service["build"].is_null() || self.unset_in(name).any(|(_, usage)| usage.field == "image")
    }

    /// Records the mounts of an application that hold less here than in Docker.
    pub(super) fn describe_mounts(&self, name: &str, service: &Value, deployment: &mut Object) {
        let is_server = ImageRef::parse(text(service, "/image")).family().is_some()
            || self.looks_like_redis(name, service);
        if is_server {
            return;
        }

        let context = service.get("build").map(|build| self.path(text(build, "/context")));
        for mount in list(service, "/volumes") {
            let target = text(mount, "/target");
            let place = self.place(name, "volumes", target);
            let is_over_code = if mount["type"] == "bind" {
                let source = self.path(text(mount, "/source"));
                let is_partial = self.has_subfolders(&source);
                if is_partial {
                    deployment.places.insert(format!("{PARTLY_BOUND}{target}"), place.clone());
                }
                is_partial || context.as_ref() == Some(&source)
            } else {
                let is_anonymous = mount["type"] == "volume" && text(mount, "/source").is_empty();
                is_anonymous || LIBRARIES.iter().any(|folder| Path::new(target).ends_with(folder))
            };
            if is_over_code && context.is_some() {
                deployment.places.insert(format!("{OVER_CODE}{target}"), place);
            }
        }
    }

    fn has_subfolders(&self, folder: &Path) -> bool {
        let root = self.trust.root();
        let is_visible = |entry: &Path| {
            !entry.file_name().unwrap_or_default().to_string_lossy().starts_with('.')
        };
        self.trust.admits_path(folder)
            && root
                .entries(folder)
                .into_iter()
                .flatten()
                .any(|entry| is_visible(&entry) && entry.under(root).is_dir())
    }
}

impl Object {
    /// The paths at which a built service mounts its source tree or a volume for libraries.
    pub(crate) fn mounts_over_code(&self) -> impl Iterator<Item = &str> {
        self.places.keys().filter_map(|key| key.strip_prefix(OVER_CODE))
    }

    /// The paths at which an application gets a bound folder without its subfolders.
    pub(crate) fn partly_bound_folders(&self) -> impl Iterator<Item = &str> {
        self.places.keys().filter_map(|key| key.strip_prefix(PARTLY_BOUND))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_leads_to_the_name_in_docker_and_is_no_known_image() {
        let reference = BuiltImage::new("redis", "Sentinel.a").reference();
        assert_eq!(
            BuiltImage::of(&reference).map(|image| image.name()).as_deref(),
            Some("redis-sentinel.a")
        );
        assert_eq!(ImageRef::parse(&reference).to_string(), reference);
        assert_eq!(ImageRef::parse(&reference).family(), None);
    }
}
