//! Records the names by which commands of Docker mean a service: its project, its files and its containers.
//!
//! They are kept in `Object::places`, because a copy of the project in another folder must give equal objects.

use crate::manifest::{ManifestSet, Object};
use serde_json::Value;
use std::path::{Path, PathBuf};

const PROJECT: &str = "/compose-project/";
const CONTAINER_NAME: &str = "/compose-container/";
const FILES: &str = "/compose-files/";

pub(super) fn record(set: &mut ManifestSet, project: &str, files: &[PathBuf], services: &Value) {
    for service in set.objects.iter_mut().filter(|object| object.is_of_compose()) {
        service.places.insert(format!("{PROJECT}{project}"), service.place.clone());
        if let Some(name) = services[service.service_name()]["container_name"].as_str() {
            service.places.insert(format!("{CONTAINER_NAME}{name}"), service.place.clone());
        }
        for file in files.iter().filter_map(|file| file.file_name()) {
            service.places.insert(format!("{FILES}{}", file.display()), service.place.clone());
        }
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
            None => format!("{}-{}-{number}", self.project_name().unwrap_or_default(), self.service_name()),
        }
    }

    fn recorded(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.places.keys().filter_map(move |key| key.strip_prefix(prefix))
    }
}
