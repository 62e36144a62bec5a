//! Records the names by which Docker commands refer to a service: its project, its Compose files,
//! its container name, its bind mounts and its build sources.
//!
//! `Object::places` normally maps the JSON pointer of each field to its source line. These names
//! are kept as extra keys of that map and not in the JSON, because a copy of the project in another
//! folder must give equal objects. Each key is a prefix followed by the recorded value.

use super::dockerfile::digest_of_options;
use crate::{
    ManifestSet, Object, Roles,
    object::{
        files::normalize_path,
        json::{list, text},
    },
};
use serde_json::Value;
use std::path::{Path, PathBuf};

// The prefixes of the keys.
const PROJECT: &str = "/compose-project/";
const CONTAINER_NAME: &str = "/compose-container/";
/// The prefix of the key of a bind mount. `TARGET:SOURCE` follows.
const BINDS: &str = "/compose-binds/";
const FILES: &str = "/compose-files/";
const CONTEXT: &str = "/compose-context/";
const DOCKERFILE: &str = "/compose-dockerfile/";
const BUILD_OPTIONS: &str = "/compose-build-options/";

/// Records these names in the object of each service. `services` is the project's top-level
/// `services` mapping.
pub(super) fn record(
    set: &mut ManifestSet,
    project: &str,
    folder: &Path,
    files: &[PathBuf],
    services: &Value,
) {
    for object in set.objects.iter_mut().filter(|object| object.is_of_compose()) {
        let service = &services[object.service_name()];
        for key in identity_keys(service, project, folder, files) {
            object.places.insert(key, object.place.clone());
        }
    }
}

/// Returns the keys to record for one service.
fn identity_keys(service: &Value, project: &str, folder: &Path, files: &[PathBuf]) -> Vec<String> {
    let mut keys = vec![format!("{PROJECT}{project}")];
    if let Some(name) = service["container_name"].as_str() {
        keys.push(format!("{CONTAINER_NAME}{name}"));
    }

    for bind in list(service, "/volumes").iter().filter(|volume| volume["type"] == "bind") {
        let source = normalize_path(&folder.join(text(bind, "/source")));
        keys.push(format!("{BINDS}{}:{}", text(bind, "/target"), source.display()));
    }

    let build = &service["build"];
    if !build.is_null() {
        let context = normalize_path(&folder.join(text(build, "/context")));
        let dockerfile_name = build["dockerfile"].as_str().unwrap_or("Dockerfile");
        let dockerfile = normalize_path(&context.join(dockerfile_name));
        keys.push(format!("{CONTEXT}{}", context.display()));
        keys.push(format!("{DOCKERFILE}{}", dockerfile.display()));
        keys.push(format!("{BUILD_OPTIONS}{}", digest_of_options(build)));
    }

    for file_name in files.iter().filter_map(|file| file.file_name()) {
        keys.push(format!("{FILES}{}", file_name.display()));
    }
    keys
}

impl ManifestSet {
    /// Returns the folders of this machine that the Compose files bind-mount for the data of a
    /// Redis. A scenario mounts a volume in their place.
    #[doc(hidden)]
    pub fn bound_data_folders(&self) -> Vec<PathBuf> {
        let mut folders = Vec::new();
        for redis in Roles::of(self).redis {
            let Some(service) = self.get(&redis.server.id.workload) else { continue };
            let binds = service.recorded_values(BINDS).filter_map(|bind| bind.split_once(':'));
            for (target, source) in binds {
                let holds_data = Path::new(&redis.data.dir).starts_with(target);
                if holds_data && Path::new(source).file_name().is_some() {
                    folders.push(PathBuf::from(source));
                }
            }
        }
        folders
    }
}

impl Object {
    /// Returns the name of the project that a Compose service belongs to.
    #[doc(hidden)]
    pub fn project_name(&self) -> Option<&str> {
        self.recorded_values(PROJECT).next()
    }

    /// Returns the names of the project's Compose files, without their folders.
    #[doc(hidden)]
    pub fn compose_files(&self) -> impl Iterator<Item = &Path> {
        self.recorded_values(FILES).map(Path::new)
    }

    /// Returns the name that Docker gives to the container with this number of a Compose service.
    #[doc(hidden)]
    pub fn container_name(&self, number: i64) -> String {
        if let Some(name) = self.recorded_values(CONTAINER_NAME).next() {
            return name.to_owned();
        }
        let project = self.project_name().unwrap_or_default();
        format!("{project}-{}-{number}", self.service_name())
    }

    /// Whether a Compose service mounts a file or folder of the host.
    #[doc(hidden)]
    pub fn has_bind_mounts(&self) -> bool {
        self.recorded_values(BINDS).next().is_some()
    }

    /// Returns the build context and the Dockerfile of a Compose service that has `build`.
    #[doc(hidden)]
    pub fn build_sources(&self) -> Option<(&Path, &Path)> {
        let context = self.recorded_values(CONTEXT).next()?;
        let dockerfile = self.recorded_values(DOCKERFILE).next()?;
        Some((Path::new(context), Path::new(dockerfile)))
    }

    /// Returns a hash of the arguments, the target and the other options of the service's `build`.
    #[doc(hidden)]
    pub fn build_options(&self) -> Option<&str> {
        self.recorded_values(BUILD_OPTIONS).next()
    }

    fn recorded_values(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.places.keys().filter_map(move |key| key.strip_prefix(prefix))
    }
}
