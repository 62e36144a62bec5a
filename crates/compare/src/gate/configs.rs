//! Chooses and reads the config file with which `gate` compares a change with its base, the version
//! before the change.
//!
//! A change may add, move or repair the config file, so the base's version can be missing or
//! broken. It is then rewritten in the temporary copy of the base. The repository's other config
//! files are reported if the change touches their systems.
//!
//! A system's key `start` lists the only workloads that may start beside Redis.

use super::{
    diff::{objects_in, overlaps_path},
    request::GateRequest,
    set::ComparedSet,
    version::{Side, VersionCheckout},
};
use anyhow::Context as _;
use redis_conformance_base::text;
use redis_conformance_manifest::{
    RedisContent, embedded, inventory::is_example, is_manifest_name, relative,
};
use redis_conformance_plan::config_file::{Acceptance, Config, FILE, MISNAMED_FILE};
use redis_conformance_scenario::problem::CommandError;
use redis_conformance_verdicts::change::Changes;
use serde_json::{Map, Value, json};
use std::{
    collections::BTreeSet,
    fs, io,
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
    /// Whether the user has named no path, system or config file, and so expects that the whole
    /// repository is tested.
    is_whole_repository: bool,
}

/// Sets `request.config` to the config file that fits the change best, if the user has named
/// nothing and the top of the repository has no config file. The choice is noted in `comparison`,
/// the result of `gate`.
///
/// Returns the config files that remain unused.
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
        .filter(|file| file.ends_with(FILE) || file.ends_with(MISNAMED_FILE))
        .cloned()
        .collect();

    let is_whole_repository =
        request.config.is_none() && request.selection.names_given().is_empty();
    let has_file_at_top = [FILE, MISNAMED_FILE].iter().any(|name| files.contains(Path::new(name)));
    if is_whole_repository && !has_file_at_top {
        request.config = best_config_file(&files, versions, changed_files);
        if let Some(file) = &request.config {
            comparison.remarks.push(format!("the config file is {}", file.display()));
        }
    }

    if let Some(used) = versions[Side::Change].path_in_repository(request.config_file()) {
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
            change.repository_top.join(file).is_file()
                && covers_change(versions, file, changed_files)
        })
        .max_by_key(|file| (base.repository_top.join(file).is_file(), file.iter().count()))
        .cloned()
}

/// Whether a config file is meant for the whole change: the change touches the file's folder or its
/// systems, and no manifests outside them. Settings such as `uses` and `accept` must not be applied
/// to other manifests.
fn covers_change(
    versions: &[VersionCheckout; 2],
    config_file: &Path,
    changed_files: &[PathBuf],
) -> bool {
    let mut covered = files_of_systems(&versions[Side::Change], config_file);
    // A config file in a folder such as `examples` covers only its systems, and not that folder.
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
            || !RedisContent::read(&version.repository_top, file).parts.is_empty()
    })
}

/// Whether the path marks a file as an example, a test or documentation. `path` is relative to the
/// top of the repository.
fn is_example_path(path: &Path) -> bool {
    is_example(Path::new(""), path)
}

impl UnusedConfigs {
    /// Reports each unused config file that has a system which the change touches. If the whole
    /// repository was to be tested, the change is then undecided: it neither passes nor fails.
    /// Otherwise the report only gets a remark.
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
            let name = relative(&change.working_folder, &change.repository_top.join(file));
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

/// Returns the paths of a config file's systems, and the file itself. Returns nothing if the file
/// cannot be read in this version, or if it has no systems other than examples.
fn files_of_systems(version: &VersionCheckout, config_file: &Path) -> Vec<PathBuf> {
    let Ok(Config { systems, .. }) = Config::read(&version.repository_top.join(config_file)) else {
        return Vec::new();
    };

    let has_only_examples = systems
        .sources
        .values()
        .filter_map(|source| version.path_in_repository(source.manifests.last()?))
        .all(|manifests| is_example_path(&manifests) && is_example_path(config_file));
    if has_only_examples {
        return Vec::new();
    }

    let mut paths: Vec<PathBuf> = systems
        .sources
        .keys()
        .flat_map(|name| systems.files(name))
        .filter_map(|path| version.path_in_repository(path))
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
    let change_config = request.config(change.working_folder_as_root())?;
    if request.config.is_none() {
        correct_file_name(base).context("the config file of the base cannot be renamed")?;
    }
    let base_error = match request.config(base.working_folder_as_root()) {
        Ok(base_config) => return Ok([base_config, change_config]),
        Err(base_error) => base_error,
    };

    let Some(in_repository) = base.path_in_repository(request.config_file()) else {
        return Err(base_error);
    };
    let base_file = base.repository_top.join(in_repository);
    if base_file.exists() {
        let base_config =
            repair_base_config(request, base, &base_file, &change_config, comparison)?;
        return Ok([base_config, change_config]);
    }

    // The change adds or moves the config file, so the base gets an empty one.
    write_config(&base_file, &json!({}))?;
    let mut base_config = request.config(base.working_folder_as_root())?;
    enforce_other_configs(versions, unused, &mut base_config, &change_config, comparison);
    Ok([base_config, change_config])
}

/// Renames a misnamed config file in the copy of the base, so that the change which corrects the
/// name can be compared with it.
fn correct_file_name(base: &VersionCheckout) -> io::Result<()> {
    let misnamed = base.working_folder.join(MISNAMED_FILE);
    let file = base.working_folder.join(FILE);
    if !misnamed.exists() {
        return Ok(());
    }
    if file.exists() { fs::remove_file(misnamed) } else { fs::rename(misnamed, file) }
}

/// Handles a config file that is new or has moved, and so is empty in the base. Such a file must
/// not get around the base's other config files.
///
/// For example, a change could move the config file and drop a guarantee on the way, or leave out
/// the key `start` so that any workload may start. So a config file that is gone leaves the change
/// undecided. And if another config file has `start`, no system of the new one may start a workload
/// beside Redis.
fn enforce_other_configs(
    [base, change]: &[VersionCheckout; 2],
    unused: &UnusedConfigs,
    base_config: &mut Config,
    change_config: &Config,
    comparison: &mut Changes,
) {
    for other in unused.files.iter().filter(|other| !files_of_systems(base, other).is_empty()) {
        if !change.repository_top.join(other).exists() {
            comparison
                .undecided
                .push(format!("{} is gone, and its guarantees were not compared", other.display()));
        }

        let other_config = Config::read(&base.repository_top.join(other));
        if other_config.is_ok_and(|config| !config.systems.start.is_empty()) {
            // The limits of the base are the ones that count, and an empty list allows nothing.
            base_config.systems.start = change_config
                .systems
                .sources
                .keys()
                .map(|system| (system.clone(), Vec::new()))
                .collect();
        }
    }
}

/// Rewrites the base's broken config `file` with only its valid keys, and reads it again.
fn repair_base_config(
    request: &GateRequest<'_>,
    base: &VersionCheckout,
    file: &Path,
    change_config: &Config,
    comparison: &mut Changes,
) -> Result<Config, CommandError> {
    let bytes = fs::read(file).context("the config file of the base cannot be read")?;
    let broken_text = text::searchable(&bytes);

    // A key is valid if a config file with only that key can be read.
    let mut valid = Map::new();
    if let Some(Value::Object(entries)) = embedded(&broken_text) {
        for (key, value) in &entries {
            write_config(file, &json!({ key: value }))?;
            if request.config(base.working_folder_as_root()).is_ok() {
                valid.insert(key.clone(), value.clone());
            }
        }
    }

    // An `accept` entry counts only in the change that adds it. If the base lost its entries with
    // the broken key, they would all look new. So they are restored from the change's config.
    valid.entry("accept").or_insert_with(|| acceptances_in(&broken_text, change_config));
    write_config(file, &valid.into())?;
    comparison.note_untested(format!(
        "{} has an error before the change, so only its valid keys were compared",
        request.config_file().display()
    ));

    let mut base_config = request.config(base.working_folder_as_root())?;
    keep_start_limits(&broken_text, &mut base_config, change_config);

    // The base has no system with features left to compare, as when `systems` was the broken key.
    // So look in its text for features that the change has dropped.
    if base_config.systems.own.is_empty() {
        for path in dropped_features(&broken_text, file, change_config) {
            comparison.undecided.push(format!(
                "no system has the features {path} any more; keep them in the repair"
            ));
        }
    }
    Ok(base_config)
}

/// Returns, as JSON, those `accept` entries of the change that the base's broken file seems to have
/// too. An entry is recognised by the words of its reason.
fn acceptances_in(broken_text: &str, change_config: &Config) -> Value {
    let mut entries = Vec::new();
    for Acceptance { finding, reason, path } in &change_config.accept {
        if reason.split_whitespace().all(|word| broken_text.contains(word)) {
            entries.push(json!({ "finding": finding, "reason": reason, "path": path }));
        }
    }
    Value::Array(entries)
}

/// Restores the limits of the key `start` if they were lost with the systems of the base's broken
/// config file. A system may then start only those of its workloads whose names occur in that file.
fn keep_start_limits(broken_text: &str, base_config: &mut Config, change_config: &Config) {
    if !base_config.systems.sources.is_empty() || !broken_text.contains("start:") {
        return;
    }

    let words: BTreeSet<&str> = words_of(broken_text).collect();
    for system in change_config.systems.sources.keys() {
        let mut workloads = change_config.systems.start.get(system).cloned().unwrap_or_default();
        workloads.retain(|workload| words.contains(workload.as_str()));
        base_config.systems.start.insert(system.clone(), workloads);
    }
}

/// Returns the paths of the features that the base's broken config `file` names, even under a
/// misspelt key, and that no system has after the change.
fn dropped_features<'t>(broken_text: &'t str, file: &Path, change_config: &Config) -> Vec<&'t str> {
    let words: Vec<&str> = words_of(broken_text).filter(|word| !["", ":"].contains(word)).collect();
    let folder = file.with_file_name("");

    let mut dropped = Vec::new();
    for pair in words.windows(2) {
        let key = pair[0].trim_matches(['{', ':']);
        let path = pair[1];
        // One typo is allowed, as in `featurs`.
        let is_features_key = strsim::osa_distance(key, "features") <= 1;
        if is_features_key && folder.join(path).exists() && !has_features(change_config, path) {
            dropped.push(path);
        }
    }
    dropped
}

/// Whether a system of `config` has its features at `path`. Only the part after the last `./` or
/// `../` is compared, so `../tests/features` matches any path that ends in `tests/features`.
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
    [base_config, change_config]: &mut [Config; 2],
) -> Result<(), CommandError> {
    let added: Vec<&String> = change_config
        .systems
        .built_in_names()
        .filter(|name| !base_config.systems.sources.contains_key(*name))
        .filter(|name| uses_only_files_of(base, name, change_config))
        .collect();
    if added.is_empty() {
        return Ok(());
    }

    let base_file = base.working_folder.join(request.config_file());
    let mut base_json = read_as_json(&base_file);
    let change_json = read_as_json(&change.working_folder.join(request.config_file()));
    for name in added {
        for key in BUILT_IN_SYSTEM_KEYS {
            if let Some(value) = change_json["systems"][name].get(key) {
                base_json["systems"][name][key] = value.clone();
            }
        }
        // If the base limits what may start, an added system must not get around that limit.
        if !base_config.systems.start.is_empty() {
            base_json["systems"][name]["start"] = json!([]);
        }
    }

    write_config(&base_file, &base_json)?;
    *base_config = request.config(base.working_folder_as_root())?;
    Ok(())
}

/// Whether the entry of a system names only files that the base has, and has neither `set` nor
/// `version`. The base is trusted, so the change must not give it values or another chart.
fn uses_only_files_of(base: &VersionCheckout, system: &str, config: &Config) -> bool {
    let systems = &config.systems;
    let mut sources = systems.variants[system].values().chain([&systems.sources[system]]);
    if sources.any(|source| !source.set.is_empty() || source.version.is_some()) {
        return false;
    }

    systems.files(system).into_iter().all(|path| {
        base.path_in_repository(path).is_some() && base.working_folder.join(path).exists()
    })
}

/// Reads a config file as JSON. Returns an empty object if it is missing or holds no YAML mapping.
pub(super) fn read_as_json(file: &Path) -> Value {
    embedded(&text::read_searchable(file)).filter(Value::is_object).unwrap_or(json!({}))
}

fn write_config(file: &Path, config: &Value) -> anyhow::Result<()> {
    fs::create_dir_all(file.with_file_name(""))
        .and_then(|()| fs::write(file, config.to_string()))
        .context("the config file cannot be copied")
}
