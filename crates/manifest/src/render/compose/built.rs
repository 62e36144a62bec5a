//! Handles Compose services that have `build`.
//!
//! It names the image of a service that has no `image`, and records the mounts that cover an
//! application's code. For example, `.:/app` hides the code that the image has in `/app`. A test
//! run does not copy the subfolders of a bind mount, so the application would lack files there.

use super::{Project, ServiceMounts};
use crate::object::json::{list, text};
use redis_conformance_base::{image::ImageRef, products, root::Under as _};
use serde_json::Value;
use std::path::Path;

/// Our reference to a built image is this prefix followed by `PROJECT.SERVICE`. Compose's own name,
/// such as `redis-exporter` in a folder `redis`, could be mistaken for a known image.
const REFERENCE_PREFIX: &str = "compose-build:";
/// The key of `images:` in the config file that stands for every built service. It has the form of
/// an image name, with a host that cannot exist.
const ANY_SERVICE: &str = "built.invalid/application";

/// Folders that a Dockerfile fills with libraries.
const LIBRARY_FOLDERS: [&str; 4] = ["node_modules", "vendor", ".venv", "venv"];

/// The image that `docker compose build` makes for a service.
#[derive(Debug, PartialEq, Eq)]
pub struct BuiltImage {
    project: String,
    service: String,
}

impl BuiltImage {
    pub(super) fn new(project: &str, service: &str) -> Self {
        Self { project: project.to_owned(), service: service.to_owned() }
    }

    /// Parses the result of [`Self::reference`]. `None` for any other image.
    pub fn from_reference(reference: &str) -> Option<Self> {
        // The name of a project has no dot.
        let (project, service) = reference.strip_prefix(REFERENCE_PREFIX)?.split_once('.')?;
        Some(Self::new(project, service))
    }

    /// Returns the value for the `image` field of the service's container.
    pub(super) fn reference(&self) -> String {
        format!("{REFERENCE_PREFIX}{}.{}", self.project, self.service)
    }

    /// Returns the name of the image in Docker.
    pub fn docker_name(&self) -> String {
        format!("{}-{}", self.project, self.service).to_lowercase()
    }

    /// Returns the name in Docker of any image, whether it is built or not.
    pub fn name_of(reference: &str) -> String {
        Self::from_reference(reference)
            .map_or_else(|| reference.to_owned(), |built| built.docker_name())
    }

    /// Returns the keys by which `images:` in the config file can name this image.
    pub fn config_keys(&self) -> [String; 4] {
        [self.service.clone(), self.docker_name(), self.reference(), ANY_SERVICE.to_owned()]
    }

    /// Returns the advice for a user who does not have this image.
    pub fn remedy(&self) -> String {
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

        let image = text(service, "/image");
        if image.is_empty() {
            // An example is a service `redis` with just `build: ./redis`. A `command` such as
            // `redis-server` would show how it starts.
            let command_line = format!("{}{}", service["command"], service["entrypoint"]);
            let names_server = ["-server", "-sentinel"]
                .iter()
                .any(|suffix| products::mentions_redis_with_suffix(&command_line, suffix));
            return !names_server && self.looks_like_redis(name, service);
        }

        // With both `build` and `image`, the image's name is only a tag for the result of the
        // build. It is enough to go by only if it is a known Redis image (it has a family), and
        // the Dockerfile does not change the command.
        let overrides_command = !service["command"].is_null() || !service["entrypoint"].is_null();
        if overrides_command {
            return false;
        }
        let is_unknown_image = ImageRef::parse(image).family().is_none();
        self.redis_build(service).is_some_and(|build| is_unknown_image || build.sets_command)
    }

    /// Whether no build gives the missing image of a service. Either it has no `build`, or its
    /// image is only missing because a variable is unset, as in `image: ${REDIS_IMAGE}`.
    pub(super) fn cannot_be_built(&self, name: &str, service: &Value) -> bool {
        service["build"].is_null()
            || self.unset_variables_in(name).any(|(_, usage)| usage.field == "image")
    }

    /// Records the mounts of an application that hold fewer files in a run than in Docker.
    pub(super) fn record_incomplete_mounts(
        &self,
        name: &str,
        service: &Value,
        mounts: &mut ServiceMounts,
    ) {
        let is_server = ImageRef::parse(text(service, "/image")).family().is_some()
            || self.looks_like_redis(name, service);
        if is_server {
            return;
        }

        let build_context = service.get("build").map(|build| self.path(text(build, "/context")));
        for mount in list(service, "/volumes") {
            let target = text(mount, "/target");
            let place = self.place(name, "volumes", target);

            let is_over_code = if mount["type"] == "bind" {
                let source = self.path(text(mount, "/source"));
                let has_subfolders = self.has_subfolders(&source);
                if has_subfolders {
                    mounts.partly_bound.insert(target.to_owned(), place.clone());
                }
                has_subfolders || build_context.as_ref() == Some(&source)
            } else {
                // Docker fills a new volume, such as `/app/node_modules`, with the image's files.
                let is_anonymous = mount["type"] == "volume" && text(mount, "/source").is_empty();
                is_anonymous || is_library_folder(target)
            };
            if is_over_code && build_context.is_some() {
                mounts.over_code.insert(target.to_owned(), place);
            }
        }
    }

    /// Whether a folder may be read, and has subfolders that are not hidden.
    fn has_subfolders(&self, folder: &Path) -> bool {
        if !self.trust.admits_path(folder) {
            return false;
        }
        let root = self.trust.root();
        let entries = root.entries(folder).unwrap_or_default();
        entries.iter().any(|entry| !is_hidden(entry) && entry.under(root).is_dir())
    }
}

fn is_library_folder(path: &str) -> bool {
    LIBRARY_FOLDERS.iter().any(|folder| Path::new(path).ends_with(folder))
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().unwrap_or_default().to_string_lossy().starts_with('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_leads_to_the_name_in_docker_and_is_no_known_image() {
        let reference = BuiltImage::new("redis", "Sentinel.a").reference();
        assert_eq!(
            BuiltImage::from_reference(&reference).map(|image| image.docker_name()).as_deref(),
            Some("redis-sentinel.a")
        );
        assert_eq!(ImageRef::parse(&reference).to_string(), reference);
        assert_eq!(ImageRef::parse(&reference).family(), None);
    }
}
