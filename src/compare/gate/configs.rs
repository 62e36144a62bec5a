//! Chooses and reads the config file with which `gate` compares a change with its base, the version
//! before the change.
//!
//! A change may add, move or repair the config file, so the base's version can be missing or
//! broken. It is then rewritten in the temporary copy of the base. The repository's other config
//! files are reported if the change touches their systems.
//!
//! A system is a named deployment with guarantees, which its feature files state. The features of a
//! built-in system come with this program. A system's key `start` lists the only workloads that may
//! start beside Redis.

use super::{
    diff::{objects_in, overlaps_path},
    request::GateRequest,
    set::ComparedSet,
    version::{Side, VersionCheckout},
};
use crate::{
    config_file::{Acceptance, Config, FILE},
    manifest::{RedisContent, embedded, inventory::is_example, is_manifest_name, relative},
    scenario::problem::CommandError,
    verdicts::change::Changes,
};
use anyhow::Context as _;
use serde_json::{Map, Value, json};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The keys of a built-in system that are copied from the change's config file to the base's.
const BUILT_IN_SYSTEM_KEYS: [&str; 8] = [
    "manifests",
    "with",
    "values",
    "release",
    "release-name",
    "release-namespace",
    "variants",
    "start",
];
/// The characters that can stand around a name in YAML.
const SEPARATORS: [char; 7] = [' ', ',', '[', ']', '}', '"', '\''];

/// The config files of the repository that the comparison does not use.
pub(super) struct UnusedConfigs {
    /// Relative to the top of the repository.
    files: BTreeSet<PathBuf>,
    /// The user has named nothing, and so expects that the whole repository is tested.
    is_whole_repository: bool,
}

/// Chooses a config file if the user has named nothing and the top of the repository has none.
/// Returns the config files that remain unused. The choice is noted in `comparison`, the result of
/// `gate`.
pub(super) fn choose(
    request: &mut GateRequest<'_>,
    versions: &[VersionCheckout; 2],
    tracked_files: &[PathBuf],
    changed_files: &[PathBuf],
    comparison: &mut Changes,
) -> UnusedConfigs {
    let mut files: BTreeSet<PathBuf> = tracked_files
        .iter()
        .chain(changed_files)
        .filter(|file| file.ends_with(FILE))
        .cloned()
        .collect();

    let is_whole_repository =
        request.config.is_none() && request.selection.names_given().is_empty();
    if is_whole_repository && !files.contains(Path::new(FILE)) {
        request.config = best_config_file(&files, versions, changed_files);
        if let Some(file) = &request.config {
            comparison.remarks.push(format!("the config file is {}", file.display()));
        }
    }

    if let Some(used) = versions[Side::Change].in_repository(request.config_file()) {
        files.remove(&used);
    }
    UnusedConfigs { files, is_whole_repository }
}

/// Returns a config file that covers the whole change. Prefers one that the base has too, and then
/// the deepest.
fn best_config_file(
    files: &BTreeSet<PathBuf>,
    versions: &[VersionCheckout; 2],
    changed_files: &[PathBuf],
) -> Option<PathBuf> {
    let [base, change] = versions;
    files
        .iter()
        .filter(|file| {
            change.top.join(file).is_file() && covers_change(versions, file, changed_files)
        })
        .max_by_key(|file| (base.top.join(file).is_file(), file.iter().count()))
        .cloned()
}

/// Whether the change touches the folder or the systems of a config file, and no manifests outside
/// them. The file's `uses` and `accept` are not meant for other manifests.
fn covers_change(
    versions: &[VersionCheckout; 2],
    config_file: &Path,
    changed_files: &[PathBuf],
) -> bool {
    let mut covered = files_of_systems(&versions[Side::Change], config_file);
    if !is_example_path(config_file) {
        covered.push(config_file.with_file_name(""));
    }

    let is_covered = |file: &&PathBuf| covered.iter().any(|path| file.starts_with(path));
    let (inside, outside): (Vec<&PathBuf>, Vec<&PathBuf>) =
        changed_files.iter().partition(is_covered);
    !inside.is_empty() && !outside.iter().any(|file| is_manifest(versions, file))
}

/// Whether the file is a manifest in either version.
fn is_manifest(versions: &[VersionCheckout; 2], file: &Path) -> bool {
    if !is_manifest_name(file) {
        return false;
    }
    versions.iter().any(|version| {
        !objects_in(version, file).is_empty()
            || !RedisContent::read(&version.top, file).parts.is_empty()
    })
}

/// Whether the path marks a file as an example, a test or documentation. `path` is relative to the
/// top of the repository.
fn is_example_path(path: &Path) -> bool {
    is_example(Path::new(""), path)
}

impl UnusedConfigs {
    /// Reports each unused config file that has a system which the change touches.
    pub(super) fn report(
        &self,
        versions: &[VersionCheckout; 2],
        changed_files: &[PathBuf],
        sets: &[ComparedSet],
        comparison: &mut Changes,
    ) {
        let touched: BTreeSet<PathBuf> =
            sets.iter().flat_map(|set| &set.sources).chain(changed_files).cloned().collect();

        for file in &self.files {
            let mut paths = versions.iter().flat_map(|version| files_of_systems(version, file));
            if !paths.any(|path| overlaps_path(&touched, &path)) {
                continue;
            }

            let change = &versions[Side::Change];
            let name = relative(&change.folder, &change.top.join(file));
            let text = format!(
                "the guarantees of {0} were not tested; run gate with --config {0}",
                name.display()
            );
            if self.is_whole_repository {
                comparison.undecided.push(text);
            } else {
                comparison.remarks.push(text);
            }
        }
    }
}

/// Returns the paths of a config file's systems, and the file itself. Returns nothing if it has
/// only examples, or cannot be read in this version.
fn files_of_systems(version: &VersionCheckout, config_file: &Path) -> Vec<PathBuf> {
    let Ok(Config { systems, .. }) = Config::read(&version.top.join(config_file)) else {
        return Vec::new();
    };

    let has_only_examples = systems
        .sources
        .values()
        .filter_map(|source| version.in_repository(source.manifests.last()?))
        .all(|manifests| is_example_path(&manifests) && is_example_path(config_file));
    if has_only_examples {
        return Vec::new();
    }

    let mut paths: Vec<PathBuf> = systems
        .sources
        .keys()
        .flat_map(|name| systems.files(name))
        .filter_map(|path| version.in_repository(path))
        .collect();
    paths.push(config_file.to_owned());
    paths
}

/// Reads the config of both versions. If only the base's file has an error, its copy keeps the keys
/// that work.
///
/// # Errors
/// The config file of the change cannot be used.
pub(super) fn read(
    request: &GateRequest<'_>,
    versions: &[VersionCheckout; 2],
    unused: &UnusedConfigs,
    comparison: &mut Changes,
) -> Result<[Config; 2], CommandError> {
    let [base, change] = versions;
    let new = request.config(change.root())?;
    let base_error = match request.config(base.root()) {
        Ok(old) => return Ok([old, new]),
        Err(base_error) => base_error,
    };

    let Some(in_repository) = base.in_repository(request.config_file()) else {
        return Err(base_error);
    };
    let base_file = base.top.join(in_repository);
    if base_file.exists() {
        let old = repair_base_config(request, base, &base_file, &new, comparison)?;
        return Ok([old, new]);
    }

    // The change adds or moves the config file, so the base gets an empty one.
    write_config(&base_file, &json!({}))?;
    let mut old = request.config(base.root())?;
    respect_other_configs(versions, unused, &mut old, &new, comparison);
    Ok([old, new])
}

/// Keeps a new or moved config file from getting around the guarantees and the key `start` of the
/// base's other config files.
fn respect_other_configs(
    [base, change]: &[VersionCheckout; 2],
    unused: &UnusedConfigs,
    old: &mut Config,
    new: &Config,
    comparison: &mut Changes,
) {
    for other in unused.files.iter().filter(|other| !files_of_systems(base, other).is_empty()) {
        if !change.top.join(other).exists() {
            comparison
                .undecided
                .push(format!("{} is gone, and its guarantees were not compared", other.display()));
        }

        let other_config = Config::read(&base.top.join(other));
        if other_config.is_ok_and(|config| !config.systems.start.is_empty()) {
            old.systems.start =
                new.systems.sources.keys().map(|system| (system.clone(), Vec::new())).collect();
        }
    }
}

/// Rewrites the base's broken config `file` with only its valid keys, and reads it again.
fn repair_base_config(
    request: &GateRequest<'_>,
    base: &VersionCheckout,
    file: &Path,
    new: &Config,
    comparison: &mut Changes,
) -> Result<Config, CommandError> {
    let broken_text =
        fs::read_to_string(file).context("the config file of the base cannot be read")?;

    // A key is valid if a config file with only that key can be read.
    let mut valid = Map::new();
    if let Some(Value::Object(entries)) = embedded(&broken_text) {
        for (key, value) in &entries {
            write_config(file, &json!({ key: value }))?;
            if request.config(base.root()).is_ok() {
                valid.insert(key.clone(), value.clone());
            }
        }
    }
    // An entry that the base already has must not count as written for this change.
    valid.entry("accept").or_insert_with(|| acceptances_in(&broken_text, new));
    write_config(file, &valid.into())?;
    comparison.note_untested(format!(
        "{} has an error before the change, so only its valid keys were compared",
        request.config_file().display()
    ));

    let mut old = request.config(base.root())?;
    keep_start_limits(&broken_text, &mut old, new);
    if old.systems.own.is_empty() {
        for path in dropped_features(&broken_text, file, new) {
            comparison.undecided.push(format!(
                "no system has the features {path} any more; keep them in the repair"
            ));
        }
    }
    Ok(old)
}

/// Returns, as JSON, the `accept` entries of `new` whose reason the broken file has too.
fn acceptances_in(broken_text: &str, new: &Config) -> Value {
    let mut entries = Vec::new();
    for Acceptance { finding, reason, path } in &new.accept {
        if reason.split_whitespace().all(|word| broken_text.contains(word)) {
            entries.push(json!({ "finding": finding, "reason": reason, "path": path }));
        }
    }
    Value::Array(entries)
}

/// If the base's broken config file has the key `start`, lets the change start only the workloads
/// that this file names.
fn keep_start_limits(broken_text: &str, old: &mut Config, new: &Config) {
    if !old.systems.sources.is_empty() || !broken_text.contains("start:") {
        return;
    }

    let words: BTreeSet<&str> = words_of(broken_text).collect();
    for system in new.systems.sources.keys() {
        let mut workloads = new.systems.start.get(system).cloned().unwrap_or_default();
        workloads.retain(|workload| words.contains(workload.as_str()));
        old.systems.start.insert(system.clone(), workloads);
    }
}

/// Returns the paths of the features that the base's broken config `file` names, even under a
/// misspelt key, and that no system has after the change.
fn dropped_features<'t>(broken_text: &'t str, file: &Path, new: &Config) -> Vec<&'t str> {
    let words: Vec<&str> = words_of(broken_text).filter(|word| !["", ":"].contains(word)).collect();
    let folder = file.with_file_name("");

    let mut dropped = Vec::new();
    for pair in words.windows(2) {
        let key = pair[0].trim_matches(['{', ':']);
        let path = pair[1];
        let is_features_key = strsim::osa_distance(key, "features") <= 1;
        if is_features_key && folder.join(path).exists() && !has_features(new, path) {
            dropped.push(path);
        }
    }
    dropped
}

/// Whether a system of `config` has its features at a path that ends like `path`.
fn has_features(config: &Config, path: &str) -> bool {
    let suffix = path.rsplit("./").next().unwrap_or(path).trim_end_matches('.');
    config.systems.own.values().any(|system| system.features.ends_with(suffix))
}

/// Splits YAML that may not parse into words, without its comments.
fn words_of(yaml: &str) -> impl Iterator<Item = &str> {
    yaml.lines().filter_map(|line| line.split('#').next()).flat_map(|line| line.split(SEPARATORS))
}

/// Declares for the base each built-in system that only the change declares, if the same entry can
/// be used there.
///
/// The guarantees of such a system are the same in both versions, so only those that the change
/// breaks must block it.
pub(super) fn declare_built_ins_in_base(
    request: &GateRequest<'_>,
    [base, change]: &[VersionCheckout; 2],
    [old, new]: &mut [Config; 2],
) -> Result<(), CommandError> {
    let added: Vec<&String> = new
        .systems
        .built_in_names()
        .filter(|name| !old.systems.sources.contains_key(*name))
        .filter(|name| uses_only_files_of(base, name, new))
        .collect();
    if added.is_empty() {
        return Ok(());
    }

    let base_file = base.folder.join(request.config_file());
    let mut base_keys = keys_in(&base_file);
    let change_keys = keys_in(&change.folder.join(request.config_file()));
    for name in added {
        for key in BUILT_IN_SYSTEM_KEYS {
            if let Some(value) = change_keys["systems"][name].get(key) {
                base_keys["systems"][name][key] = value.clone();
            }
        }
        if !old.systems.start.is_empty() {
            base_keys["systems"][name]["start"] = json!([]);
        }
    }

    write_config(&base_file, &base_keys)?;
    *old = request.config(base.root())?;
    Ok(())
}

/// Whether the entry of a system names only files that the base has. The base is trusted, so the
/// change must not give it values or another chart.
fn uses_only_files_of(base: &VersionCheckout, system: &str, config: &Config) -> bool {
    let systems = &config.systems;
    let mut sources = systems.variants[system].values().chain([&systems.sources[system]]);
    if sources.any(|source| !source.set.is_empty() || source.version.is_some()) {
        return false;
    }

    systems
        .files(system)
        .into_iter()
        .all(|path| base.in_repository(path).is_some() && base.folder.join(path).exists())
}

/// Reads a config file as JSON. Returns an empty object if it is missing or holds no YAML mapping.
pub(super) fn keys_in(file: &Path) -> Value {
    fs::read_to_string(file)
        .ok()
        .and_then(|text| embedded(&text))
        .filter(Value::is_object)
        .unwrap_or(json!({}))
}

fn write_config(file: &Path, config: &Value) -> anyhow::Result<()> {
    fs::create_dir_all(file.with_file_name(""))
        .and_then(|()| fs::write(file, config.to_string()))
        .context("the config file cannot be copied")
}
