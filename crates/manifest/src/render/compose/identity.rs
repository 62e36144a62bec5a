//! Records the names by which Docker commands refer to a service: its project, its Compose files,
//! its container name and its bind mounts.
//!
//! They are not in the JSON, because a copy of the project in another folder must give equal
//! objects.

use super::{service_mut, service_name};
use crate::{
    ManifestSet, Object, Roles,
    object::{
        files::normalize_path,
        json::{list, text},
    },
};
use serde_json::Value;
use std::path::{Path, PathBuf};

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
        let definition = &services[service_name(object)];
        let service = service_mut(object);
        service.project = Some(project.to_owned());
        service.files = files.iter().filter_map(|file| file.file_name()).map(Into::into).collect();
        service.fixed_container_name = definition["container_name"].as_str().map(str::to_owned);

        for bind in list(definition, "/volumes").iter().filter(|volume| volume["type"] == "bind") {
            let source = normalize_path(&folder.join(text(bind, "/source")));
            service.mounts.binds.insert(text(bind, "/target").to_owned(), source);
        }
    }
}

impl ManifestSet {
    /// Returns the folders of this machine that the Compose files bind-mount for the data of a
    /// Redis. A scenario mounts a volume in their place.
    #[doc(hidden)]
    pub fn bound_data_folders(&self) -> Vec<PathBuf> {
        let mut folders = Vec::new();
        for redis in Roles::of(self).redis {
            let workload = self.get(&redis.server.id.workload);
            let Some(service) = workload.and_then(Object::compose) else { continue };
            for (target, source) in &service.mounts.binds {
                let holds_data = Path::new(&redis.data.dir).starts_with(target);
                if holds_data && source.file_name().is_some() {
                    folders.push(source.clone());
                }
            }
        }
        folders
    }
}
