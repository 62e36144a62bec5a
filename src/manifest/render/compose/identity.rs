//! Records the names by which commands of Docker mean a service: its project, its files, its
//! containers and its bind mounts.
//!
//! They are kept in `Object::places`, because a copy of the project in another folder must give
//! equal objects.

use super::dockerfile::digest_of_options;
use crate::manifest::{
    ManifestSet, Object, Roles,
    object::{
        files::normal,
        json::{list, text},
    },
};
use serde_json::Value;
use std::path::{Path, PathBuf};

const PROJECT: &str = "/compose-project/";
const CONTAINER_NAME: &str = "/compose-container/";
/// Followed by `TARGET:SOURCE`.
const BINDS: &str = "/compose-binds/";
const FILES: &str = "/compose-files/";
const CONTEXT: &str = "/compose-context/";
const DOCKERFILE: &str = "/compose-dockerfile/";
const BUILD_OPTIONS: &str = "/compose-build-options/";

pub(super) fn record(
    set: &mut ManifestSet,
    project: &str,
    folder: &Path,
    files: &[PathBuf],
    services: &Value,
) {
    for service in set.objects.iter_mut().filter(|object| object.is_of_compose()) {
        service.places.insert(format!("{PROJECT}{project}"), service.place.clone());
        if let Some(name) = services[service.service_name()]["container_name"].as_str() {
            service.places.insert(format!("{CONTAINER_NAME}{name}"), service.place.clone());
        }
        for bind in list(&services[service.service_name()], "/volumes")
            .iter()
            .filter(|volume| volume["type"] == "bind")
        {
            let source = normal(&folder.join(text(bind, "/source")));
            service.places.insert(
                format!("{BINDS}{}:{}", text(bind, "/target"), source.display()),
                service.place.clone(),
            );
        }
        if let Some(build) =
            services[service.service_name()].get("build").filter(|build| !build.is_null())
        {
            let context = normal(&folder.join(text(build, "/context")));
            let dockerfile =
                normal(&context.join(build["dockerfile"].as_str().unwrap_or("Dockerfile")));
            service.places.insert(format!("{CONTEXT}{}", context.display()), service.place.clone());
            service
                .places
                .insert(format!("{DOCKERFILE}{}", dockerfile.display()), service.place.clone());
            service.places.insert(
                format!("{BUILD_OPTIONS}{}", digest_of_options(build)),
                service.place.clone(),
            );
        }
        for file in files.iter().filter_map(|file| file.file_name()) {
            service.places.insert(format!("{FILES}{}", file.display()), service.place.clone());
        }
    }
}

impl ManifestSet {
    /// The folders of this machine in which the user's own Redis keeps its data. A scenario has a
    /// volume in their place.
    pub(crate) fn bound_data_folders(&self) -> Vec<PathBuf> {
        let mut folders = Vec::new();
        for redis in Roles::of(self).redis {
            let Some(service) = self.get(&redis.server.id.workload) else { continue };
            for (target, source) in service.recorded(BINDS).filter_map(|bind| bind.split_once(':'))
            {
                if Path::new(&redis.data.dir).starts_with(target)
                    && Path::new(source).file_name().is_some()
                {
                    folders.push(PathBuf::from(source));
                }
            }
        }
        folders
    }
}

impl Object {
    /// The project of a Compose service.
    pub(crate) fn project_name(&self) -> Option<&str> {
        self.recorded(PROJECT).next()
    }

    /// The names of that project's files.
    pub(crate) fn compose_files(&self) -> impl Iterator<Item = &Path> {
        self.recorded(FILES).map(Path::new)
    }

    /// What Docker calls the container of a Compose service that has this number.
    pub(crate) fn container_name(&self, number: i64) -> String {
        match self.recorded(CONTAINER_NAME).next() {
            Some(name) => name.to_owned(),
            None => format!(
                "{}-{}-{number}",
                self.project_name().unwrap_or_default(),
                self.service_name()
            ),
        }
    }

    /// Whether a Compose service binds a file or folder of the host.
    pub(crate) fn has_bind_mounts(&self) -> bool {
        self.recorded(BINDS).next().is_some()
    }

    /// The context and the Dockerfile of a Compose service that has `build`.
    pub(crate) fn build_sources(&self) -> Option<(&Path, &Path)> {
        Some((
            Path::new(self.recorded(CONTEXT).next()?),
            Path::new(self.recorded(DOCKERFILE).next()?),
        ))
    }

    /// A hash of the arguments, the target and the other options of its `build`.
    pub(crate) fn build_options(&self) -> Option<&str> {
        self.recorded(BUILD_OPTIONS).next()
    }

    fn recorded(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.places.keys().filter_map(move |key| key.strip_prefix(prefix))
    }
}
