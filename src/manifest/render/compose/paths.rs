//! Which Compose files belong together.

use super::{
    environment::Environment,
    resolve::{Resolved, resolve},
    variables::Variables,
    written::File,
};
use crate::{
    base::{
        products::mentions_redis,
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        object::{
            files,
            guard::Guard,
            json::{list, map, text},
        },
        redis::concern::{is_compose, is_redis_service},
        render::release::is_values_file,
    },
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Where a Compose file is looked for, in the order of Docker Compose.
const NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

pub(crate) fn has_default_name(file: &Path) -> bool {
    NAMES.iter().any(|name| file.ends_with(name))
}

pub(crate) fn is_compose_file(path: &Path, root: &Root) -> bool {
    path.under(root).is_file()
        && files::read_text(path, root).is_ok_and(|text| {
            is_compose(&text) && !is_values_file(path, root) || is_named_for_compose(path, &text)
        })
}

/// Whether a file is for Compose by its name: one that starts nothing by itself, or one in JSON.
pub(in crate::manifest) fn is_named_for_compose(path: &Path, text: &str) -> bool {
    let is_named = path.file_name().is_some_and(|name| name.to_string_lossy().contains("compose"));
    is_named
        && text.lines().any(|line| line.starts_with("services:") || line.starts_with("include:"))
        || has_default_name(path) && text.contains("services") && !text.contains("apiVersion")
}

/// The file that Docker Compose reads by default after this one.
pub(crate) fn override_of(file: &Path, root: &Root) -> Option<PathBuf> {
    let overrides = NAMES.iter().map(|name| file.with_file_name(name.replace('.', ".override.")));
    overrides
        .filter(|_| file.under(root).is_file() && has_default_name(file))
        .find(|file| file.under(root).is_file())
}

/// The files that Docker Compose reads for a path, the one that overrides the other last.
pub(crate) fn files_of(path: &Path, root: &Root) -> Vec<PathBuf> {
    if !path.under(root).is_dir() {
        let mut overridden = NAMES.iter().map(|name| path.with_file_name(name));
        let overridden =
            overridden.find(|file| override_of(file, root).is_some_and(|file| file == path));
        return overridden.iter().map(PathBuf::as_path).chain([path]).map(files::normal).collect();
    }
    let Some(file) =
        NAMES.iter().map(|name| path.join(name)).find(|file| file.under(root).is_file())
    else {
        return Vec::new();
    };
    [Some(file.clone()), override_of(&file, root)]
        .into_iter()
        .flatten()
        .map(|file| files::normal(&file))
        .collect()
}

/// The services of one file, by their names.
#[derive(Default)]
pub(in crate::manifest) struct ServiceNames {
    pub(in crate::manifest) defined: BTreeSet<String>,
    /// Those that it only changes, so that it needs a base.
    pub(in crate::manifest) changed: BTreeSet<String>,
    /// It includes files, which may define any service.
    pub(in crate::manifest) includes: bool,
}

impl ServiceNames {
    /// Loading the project reports a file that cannot be read.
    pub(in crate::manifest) fn of(file: &Path, root: &Root) -> Self {
        let Ok(file) = File::read(file, root) else { return Self::default() };
        let is_whole = |service: &Value| {
            ["image", "build", "extends", "provider"].iter().any(|field| !service[field].is_null())
        };
        let defined: BTreeSet<String> = file
            .services()
            .filter(|(_, service)| is_whole(service))
            .map(|(name, _)| name.clone())
            .collect();
        let includes = file.documents.iter().any(|document| document.at("/include").is_some());
        let changed = file
            .services()
            .map(|(name, _)| name.clone())
            .filter(|name| !includes && !defined.contains(name))
            .collect();
        Self { defined, changed, includes }
    }
}

/// Whether a file has only services of another one and publishes no port, so that it is of no use
/// alone.
pub(in crate::manifest) fn only_changes(file: &Path, base: &Path, root: &Root) -> bool {
    let [Ok(own), Ok(base)] = [file, base].map(|path| File::read(path, root)) else { return false };
    let of_base: BTreeSet<&String> = base.services().map(|(name, _)| name).collect();
    own.services().all(|(name, service)| of_base.contains(name) && service["ports"].is_null())
}

/// The files that `COMPOSE_FILE` in the `.env` beside a file names, if they all exist.
pub(in crate::manifest) fn chosen_by_env(file: &Path, trust: &Trust) -> Option<Vec<PathBuf>> {
    // Loading the project reports a file that is refused.
    let variables = Environment::new(Guard::default(), trust)
        .of_project(&[file.with_file_name(".env")], &Variables::new(), None)
        .ok()?;
    let separator = variables.get("COMPOSE_PATH_SEPARATOR").map_or(":", String::as_str);
    let chosen: Vec<PathBuf> = variables
        .get("COMPOSE_FILE")?
        .split(separator)
        .map(|name| file.with_file_name("").join(name))
        .collect();
    chosen
        .iter()
        .all(|file| file.under(trust.root()).is_file() && trust.is_inside(file))
        .then_some(chosen)
}

/// Whether a service has a Redis image that the Compose files need not name: by a variable, or by
/// its Dockerfile.
pub(in crate::manifest) fn has_redis_image(paths: &[PathBuf], trust: &Trust) -> bool {
    let Some(Ok(Resolved { project, .. })) =
        paths.first().map(|first| resolve(paths, &first.with_file_name(""), trust))
    else {
        return false;
    };
    map(&project.model, "/services").values().any(|service| {
        mentions_redis(text(service, "/image")) || project.redis_build(service).is_some()
    })
}

/// The paths that the services of a file mount, except those that hold the project itself.
pub(in crate::manifest) fn mounted_folders(file: &Path, trust: &Trust) -> Vec<PathBuf> {
    let Ok(Resolved { project, .. }) = resolve(&[file.to_owned()], &file.with_file_name(""), trust)
    else {
        return Vec::new();
    };
    let mounts =
        map(&project.model, "/services").values().flat_map(|service| list(service, "/volumes"));
    let paths = mounts
        .map(|mount| text(mount, "/source"))
        .filter(|path| path.starts_with('.'))
        .map(|path| files::normal(&project.path(path)));
    paths.filter(|path| !files::normal(file).starts_with(path)).collect()
}

/// The Compose files that a project includes or extends, and all other files that its Redis is made
/// from.
pub(in crate::manifest) fn sources(paths: &[PathBuf], trust: &Trust) -> BTreeSet<PathBuf> {
    let folder = paths.first().map(|first| first.with_file_name("")).unwrap_or_default();
    let mut all: BTreeSet<PathBuf> = paths.iter().cloned().collect();
    let Ok(Resolved { project, files: read, .. }) = resolve(paths, &folder, trust) else {
        return all;
    };
    all.extend(read);
    all.extend(
        map(&project.model, "/services")
            .values()
            .filter_map(|service| project.redis_build(service))
            .flat_map(|build| build.files),
    );
    let services = map(&project.model, "/services").iter().filter(|(name, service)| {
        is_redis_service(name, service) || project.redis_build(service).is_some()
    });
    let mounted = services
        .flat_map(|(_, service)| list(service, "/volumes"))
        .map(|mount| text(mount, "/source"));
    let given = ["/configs", "/secrets"]
        .into_iter()
        .flat_map(|kind| map(&project.model, kind).values())
        .map(|entry| text(entry, "/file"));
    for named in
        mounted.chain(given).filter(|path| path.starts_with('.')).map(|path| project.path(path))
    {
        let within = trust.root().entries(&named).into_iter().flatten();
        all.extend(
            within
                .chain([named])
                .filter(|path| path.under(trust.root()).is_file())
                .map(|path| files::normal(&path)),
        );
    }
    all
}
