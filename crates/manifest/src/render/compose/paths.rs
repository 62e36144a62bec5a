//! Recognizes Compose files, and finds the files that belong to one project.
//!
//! Paths are relative to a [`BaseFolder`], and `path.under(root)` gives the path to open. A
//! [`Trust`] holds that folder, and limits which files may be read.

use super::{
    Project,
    environment::EnvLoader,
    resolve::{Resolved, resolve},
    source_map::ComposeFile,
    variables::ComposeVariables,
};
use crate::{
    object::{
        files,
        guard::Guard,
        json::{list, map, text},
    },
    redis::redis_content::{is_compose, is_redis_service},
    render::release::is_values_file,
};
use redis_conformance_base::{
    products::mentions_redis,
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The file names that Docker Compose looks for, in its order of preference.
const DEFAULT_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

pub(crate) fn has_default_name(file: &Path) -> bool {
    DEFAULT_NAMES.iter().any(|name| file.ends_with(name))
}

/// Whether a path is a Compose file, judged by its content and its name.
pub fn is_compose_file(path: &Path, root: &BaseFolder) -> bool {
    if !path.under(root).is_file() {
        return false;
    }
    let Ok(text) = files::read_searchable(path, root) else { return false };

    // The values file of a Helm chart may have a key `services` too.
    let has_compose_content = is_compose(&text) && !is_values_file(path, root);
    has_compose_content || is_named_for_compose(path, &text)
}

/// Whether the name of a file, and a hint in its text, show that it is for Compose. This recognizes
/// files whose content alone does not show that, such as an override file that only sets `ports`.
pub(crate) fn is_named_for_compose(path: &Path, text: &str) -> bool {
    let name_mentions_compose =
        path.file_name().is_some_and(|name| name.to_string_lossy().contains("compose"));
    let is_compose_key = |line: &str| line.starts_with("services:") || line.starts_with("include:");
    if name_mentions_compose && text.lines().any(is_compose_key) {
        return true;
    }

    // This also accepts JSON, in which no line starts with `services:`. A file with `apiVersion` is
    // a Kubernetes manifest.
    has_default_name(path) && text.contains("services") && !text.contains("apiVersion")
}

/// Returns the override file, such as `compose.override.yaml`, that Docker Compose reads by default
/// after this file.
pub(crate) fn override_of(file: &Path, root: &BaseFolder) -> Option<PathBuf> {
    if !file.under(root).is_file() || !has_default_name(file) {
        return None;
    }
    DEFAULT_NAMES
        .iter()
        .map(|name| file.with_file_name(name.replace('.', ".override.")))
        .find(|candidate| candidate.under(root).is_file())
}

/// Returns the files that Docker Compose reads for a folder or a file. An override file comes after
/// the file that it overrides.
pub fn files_of(path: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = Vec::new();
    if path.under(root).is_dir() {
        let mut candidates = DEFAULT_NAMES.iter().map(|name| path.join(name));
        let Some(base) = candidates.find(|file| file.under(root).is_file()) else {
            return Vec::new();
        };
        paths.push(base.clone());
        paths.extend(override_of(&base, root));
    } else {
        paths.extend(base_of_override(path, root));
        paths.push(path.to_owned());
    }
    paths.iter().map(|file| files::normalize_path(file)).collect()
}

/// Returns the file that `file` overrides by default: `compose.yaml` for `compose.override.yaml`.
/// Returns `None` if `file` is not an override file.
fn base_of_override(file: &Path, root: &BaseFolder) -> Option<PathBuf> {
    DEFAULT_NAMES
        .iter()
        .map(|name| file.with_file_name(name))
        .find(|base| override_of(base, root).as_deref() == Some(file))
}

/// The names of the services in one Compose file.
#[derive(Default)]
pub(crate) struct ServiceNames {
    /// The services that the file defines completely.
    pub(crate) defined: BTreeSet<String>,
    /// The services that the file only changes, so that it needs a base file.
    pub(crate) changed: BTreeSet<String>,
    /// Whether the file includes other files, which may define any service.
    pub(crate) includes: bool,
}

impl ServiceNames {
    /// Reads the names from a file. An unreadable file has none: loading the project reports the
    /// error.
    pub(crate) fn read(file: &Path, root: &BaseFolder) -> Self {
        let Ok(file) = ComposeFile::read(file, root) else { return Self::default() };

        let defined: BTreeSet<String> = file
            .services()
            .filter(|(_, service)| is_complete_definition(service))
            .map(|(name, _)| name.clone())
            .collect();
        let includes = file.documents.iter().any(|document| document.at("/include").is_some());
        // With `include`, an incomplete service may be completed by an included file. So it does
        // not show that a base file is needed.
        let changed = if includes {
            BTreeSet::new()
        } else {
            let names = file.services().map(|(name, _)| name.clone());
            names.filter(|name| !defined.contains(name)).collect()
        };
        Self { defined, changed, includes }
    }
}

/// Whether a service says what it runs, so that it does not need a base file.
fn is_complete_definition(service: &Value) -> bool {
    ["image", "build", "extends", "provider"].iter().any(|field| !service[field].is_null())
}

/// Whether `file` has only services that `base` has too, and publishes no port. Such a file is
/// taken for a variant of `base`, and not for a project of its own.
pub(crate) fn only_changes(file: &Path, base: &Path, root: &BaseFolder) -> bool {
    let (Ok(file), Ok(base)) = (ComposeFile::read(file, root), ComposeFile::read(base, root))
    else {
        return false;
    };
    let base_names: BTreeSet<&String> = base.services().map(|(name, _)| name).collect();
    file.services().all(|(name, service)| base_names.contains(name) && service["ports"].is_null())
}

/// Returns the files that `COMPOSE_FILE` names in the `.env` next to `file`. Returns `None` if the
/// variable is not set, or if one of the files is missing or outside the repository.
pub(crate) fn files_named_in_env(file: &Path, trust: &Trust) -> Option<Vec<PathBuf>> {
    // An error in the `.env` is reported when the project is loaded.
    let variables = EnvLoader::new(Guard::default(), trust)
        .project_variables(&[file.with_file_name(".env")], &ComposeVariables::new(), None)
        .ok()?;

    let names = variables.get("COMPOSE_FILE")?;
    let separator = variables.get("COMPOSE_PATH_SEPARATOR").map_or(":", String::as_str);
    let folder = file.with_file_name("");
    let chosen: Vec<PathBuf> = names.split(separator).map(|name| folder.join(name)).collect();

    let are_usable = chosen
        .iter()
        .all(|file| file.under(trust.root()).is_file() && trust.is_inside_repository(file));
    are_usable.then_some(chosen)
}

/// Whether a service of the project has a Redis image. This also finds an image that the Compose
/// files do not name, because it comes from a variable or a Dockerfile.
pub(crate) fn has_redis_image(paths: &[PathBuf], trust: &Trust) -> bool {
    let Some(first) = paths.first() else { return false };
    let Ok(Resolved { project, .. }) = resolve(paths, &first.with_file_name(""), trust) else {
        return false;
    };
    map(&project.model, "/services").values().any(|service| {
        mentions_redis(text(service, "/image")) || project.redis_build(service).is_some()
    })
}

/// Returns the relative paths that the services of a file mount. A path that contains the Compose
/// file itself, as the source of `.:/app` does, is left out.
pub(crate) fn mounted_folders(file: &Path, trust: &Trust) -> Vec<PathBuf> {
    let folder = file.with_file_name("");
    let Ok(Resolved { project, .. }) = resolve(&[file.to_owned()], &folder, trust) else {
        return Vec::new();
    };

    map(&project.model, "/services")
        .values()
        .flat_map(|service| list(service, "/volumes"))
        .map(|mount| text(mount, "/source"))
        .filter(|source| source.starts_with('.'))
        .map(|source| files::normalize_path(&project.path(source)))
        .filter(|path| !files::normalize_path(file).starts_with(path))
        .collect()
}

/// Returns the files of a project: `paths`, the Compose files that they include or extend, and all
/// other files that its Redis is made from.
pub(crate) fn sources(paths: &[PathBuf], trust: &Trust) -> BTreeSet<PathBuf> {
    let mut source_paths: BTreeSet<PathBuf> = paths.iter().cloned().collect();
    let folder = paths.first().map_or_default(|first| first.with_file_name(""));
    let Ok(Resolved { project, files: files_read, .. }) = resolve(paths, &folder, trust) else {
        return source_paths;
    };
    source_paths.extend(files_read);

    for service in map(&project.model, "/services").values() {
        if let Some(build) = project.redis_build(service) {
            source_paths.extend(build.files);
        }
    }

    // A mounted path is a file, or a folder that contributes the files directly inside it.
    for mounted in paths_mounted_for_redis(&project) {
        let mut candidates = trust.root().entries(&mounted).unwrap_or_default();
        candidates.push(mounted);
        for path in candidates {
            if path.under(trust.root()).is_file() {
                source_paths.insert(files::normalize_path(&path));
            }
        }
    }
    source_paths
}

/// Returns the relative paths that the Redis services mount, and those of all configs and secrets.
fn paths_mounted_for_redis(project: &Project) -> Vec<PathBuf> {
    let mut sources_as_written = Vec::new();
    for (name, service) in map(&project.model, "/services") {
        if is_redis_service(name, service) || project.redis_build(service).is_some() {
            sources_as_written
                .extend(list(service, "/volumes").iter().map(|mount| text(mount, "/source")));
        }
    }
    for section in ["/configs", "/secrets"] {
        sources_as_written
            .extend(map(&project.model, section).values().map(|entry| text(entry, "/file")));
    }

    sources_as_written
        .into_iter()
        .filter(|path| path.starts_with('.'))
        .map(|path| project.path(path))
        .collect()
}
