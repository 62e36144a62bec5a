//! Which Compose files belong together.

use super::{resolve::resolve, variables, written::Written};
use crate::{
    manifest::{
        concern::{is_compose, is_redis_service},
        files,
        guard::Guard,
        json::{every_text, map},
    },
    trust,
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// Where a Compose file is looked for, in the order of Docker Compose.
const NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

pub(crate) fn has_default_name(file: &Path) -> bool {
    NAMES.iter().any(|name| file.ends_with(name))
}

pub(crate) fn is_compose_file(path: &Path) -> bool {
    path.is_file() && files::read_text(path).is_ok_and(|text| is_compose(&text) || is_named_for_compose(path, &text))
}

/// Whether a file is for Compose by its name: one that starts nothing by itself, or one in JSON.
pub(in crate::manifest) fn is_named_for_compose(path: &Path, text: &str) -> bool {
    let is_named = path.file_name().is_some_and(|name| name.to_string_lossy().contains("compose"));
    is_named && text.lines().any(|line| line.starts_with("services:") || line.starts_with("include:"))
        || has_default_name(path) && text.contains("services") && !text.contains("apiVersion")
}

/// The file that Docker Compose reads by default after this one.
pub(crate) fn override_of(file: &Path) -> Option<PathBuf> {
    let overrides = NAMES.iter().map(|name| file.with_file_name(name.replace('.', ".override.")));
    overrides.filter(|_| file.is_file() && has_default_name(file)).find(|file| file.is_file())
}

/// The files that Docker Compose reads for a path, the one that overrides the other last.
pub(crate) fn files_of(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        let mut overridden = NAMES.iter().map(|name| path.with_file_name(name));
        let overridden = overridden.find(|file| override_of(file).is_some_and(|file| file == path));
        return overridden.iter().map(PathBuf::as_path).chain([path]).map(files::normal).collect();
    }
    let Some(file) = NAMES.iter().map(|name| path.join(name)).find(|file| file.is_file()) else { return Vec::new() };
    [Some(file.clone()), override_of(&file)].into_iter().flatten().map(|file| files::normal(&file)).collect()
}

/// Whether a file only changes services that another one defines.
pub(in crate::manifest) fn needs_a_base(file: &Path) -> bool {
    let Ok(written) = Written::read(&[file.to_owned()]) else { return false };
    let is_partial = |service: &Value| ["image", "build", "extends"].iter().all(|field| service[field].is_null());
    written.documents().any(|file| file.at("/include").is_none() && map(&file.json, "/services").values().any(is_partial))
}

/// Whether a file has only services of another one and publishes no port, so that it is of no use alone.
pub(in crate::manifest) fn only_changes(file: &Path, base: &Path) -> bool {
    let [Ok(own), Ok(base)] = [file, base].map(|file| Written::read(&[file.to_owned()])) else { return false };
    let is_in_base = |name: &String| base.documents().any(|file| file.json["services"].get(name).is_some());
    own.documents().all(|file| map(&file.json, "/services").iter().all(|(name, service)| is_in_base(name) && service["ports"].is_null()))
}

/// The files that `COMPOSE_FILE` in the `.env` beside a file names, if they all exist.
pub(in crate::manifest) fn chosen_by_env(file: &Path) -> Option<Vec<PathBuf>> {
    let env = file.with_file_name(".env");
    // Loading the project reports a file that is refused.
    let variables = variables::of_env_file(&env, &files::read_text(&env).ok()?, &BTreeMap::new(), &Guard::default()).ok()?;
    let chosen: Vec<PathBuf> = variables.get("COMPOSE_FILE")?.split(':').map(|name| file.with_file_name("").join(name)).collect();
    chosen.iter().all(|file| file.is_file() && trust::is_inside(file)).then_some(chosen)
}

/// The Compose files that a project includes or extends, and all other files that its Redis is made from.
pub(in crate::manifest) fn sources(paths: &[PathBuf]) -> BTreeSet<PathBuf> {
    let folder = paths.first().map(|first| first.with_file_name("")).unwrap_or_default();
    let mut all: BTreeSet<PathBuf> = paths.iter().cloned().collect();
    let Ok(mut project) = resolve(paths, &folder) else { return all };
    all.append(&mut project.files);
    let services = map(&project.model, "/services").iter().filter(|(name, service)| is_redis_service(name, service));
    let mut texts = Vec::new();
    let parts = services.map(|(_, service)| &service["volumes"]).chain(["configs", "secrets"].map(|field| &project.model[field]));
    parts.for_each(|part| every_text(part, &mut texts));
    for named in texts.iter().filter_map(|text| text.split(':').next()).filter(|text| !text.starts_with('/') && !text.is_empty()) {
        let named = folder.join(named);
        let within = fs::read_dir(&named).into_iter().flatten().flatten().map(|entry| entry.path());
        all.extend(within.chain([named]).filter(|path| path.is_file()).map(|path| files::normal(&path)));
    }
    all
}
