//! Chooses the config file of a comparison, makes that of the base usable, and names the others.

use super::{
    diff::{objects_in, reads},
    request::Request,
    set::Set,
    version::Version,
};
use crate::{
    config_file::{Acceptance, Config, FILE},
    manifest::{Concern, embedded, inventory::is_example, is_manifest_name, relative},
    scenario::problem::Problem,
    verdicts::change::Changes,
};
use anyhow::Context as _;
use serde_json::{Map, Value, json};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The config files of the repository that are not used, from its top.
pub(super) struct Unused {
    files: BTreeSet<PathBuf>,
    /// The user has named nothing, and so expects that all is tested.
    is_whole: bool,
}

/// Without a config file at the top, takes one that is about the whole change. That of the base
/// comes first.
pub(super) fn choose(
    asked: &mut Request<'_>,
    versions: &[Version; 2],
    tracked: &[PathBuf],
    changed: &[PathBuf],
    changes: &mut Changes,
) -> Unused {
    let all = tracked.iter().chain(changed).filter(|file| file.ends_with(FILE));
    let mut files: BTreeSet<PathBuf> = all.cloned().collect();
    let is_whole = asked.config.is_none() && asked.what.names_given().is_empty();
    if is_whole && !files.contains(Path::new(FILE)) {
        let fitting = files.iter().filter(|file| {
            versions[1].top.join(file).is_file() && is_about(versions, file, changed)
        });
        asked.config = fitting
            .max_by_key(|file| (versions[0].top.join(file).is_file(), file.iter().count()))
            .cloned();
        changes.remarks.extend(
            asked.config.iter().map(|file| format!("the config file is {}", file.display())),
        );
    }
    let used = versions[1].in_repository(asked.config_file());
    files.retain(|file| Some(file) != used.as_ref());
    Unused { files, is_whole }
}

/// Whether the change is in the folder or the systems of a config file. Its `uses` and `accept` are
/// not meant for other manifests.
fn is_about(versions: &[Version; 2], config: &Path, changed: &[PathBuf]) -> bool {
    let mut paths = files_of_systems(&versions[1], config);
    paths.extend((!is_example(Path::new(""), config)).then(|| config.with_file_name("")));
    let (inside, outside): (Vec<&PathBuf>, Vec<&PathBuf>) =
        changed.iter().partition(|file| paths.iter().any(|path| file.starts_with(path)));
    !inside.is_empty()
        && !outside.iter().any(|file| versions.iter().any(|version| is_manifest(version, file)))
}

fn is_manifest(version: &Version, file: &Path) -> bool {
    is_manifest_name(file)
        && (!objects_in(version, file).is_empty()
            || !Concern::of(&version.top, file).parts.is_empty())
}

impl Unused {
    /// Names those with a system that the change touches.
    pub(super) fn report(
        &self,
        versions: &[Version; 2],
        changed: &[PathBuf],
        sets: &[Set],
        changes: &mut Changes,
    ) {
        let touched: BTreeSet<PathBuf> =
            sets.iter().flat_map(|set| &set.sources).chain(changed).cloned().collect();
        for file in &self.files {
            if !versions
                .iter()
                .flat_map(|version| files_of_systems(version, file))
                .any(|path| reads(&touched, &path))
            {
                continue;
            }
            let name = relative(&versions[1].folder, &versions[1].top.join(file));
            let text = format!(
                "the guarantees of {0} were not tested; run gate with --config {0}",
                name.display()
            );
            if self.is_whole {
                changes.undecided.push(text);
            } else {
                changes.remarks.push(text);
            }
        }
    }
}

/// The config file and the paths of its systems; nothing if it has only examples, or cannot be read
/// in this version.
fn files_of_systems(version: &Version, file: &Path) -> Vec<PathBuf> {
    let Ok(Config { systems, .. }) = Config::read(&version.top.join(file)) else {
        return Vec::new();
    };
    let paths = systems
        .sources
        .keys()
        .flat_map(|name| systems.files(name))
        .filter_map(|path| version.in_repository(path));
    let mut manifests = systems
        .sources
        .values()
        .filter_map(|source| version.in_repository(source.manifests.last()?));
    if manifests.all(|path| is_example(Path::new(""), &path) && is_example(Path::new(""), file)) {
        return Vec::new();
    }
    paths.chain([file.to_owned()]).collect()
}

/// The config of both versions. If only that of the base has an error, its copy keeps the keys that
/// work.
///
/// # Errors
/// The config file of the change cannot be used.
pub(super) fn read(
    asked: &Request<'_>,
    [base, change]: &[Version; 2],
    unused: &Unused,
    changes: &mut Changes,
) -> Result<[Config; 2], Problem> {
    let new = asked.config(change.root())?;
    let problem = match asked.config(base.root()) {
        Ok(old) => return Ok([old, new]),
        Err(problem) => problem,
    };
    let Some(file) = base.in_repository(asked.config_file()).map(|file| base.top.join(file)) else {
        return Err(problem);
    };
    if !file.exists() {
        write(&file, &json!({}))?;
        let mut old = asked.config(base.root())?;
        // A new or moved config file must not get around the guarantees and the key `start` of
        // another.
        for other in unused.files.iter().filter(|other| !files_of_systems(base, other).is_empty()) {
            if !change.top.join(other).exists() {
                changes.undecided.push(format!(
                    "{} is gone, and its guarantees were not compared",
                    other.display()
                ));
            }
            if Config::read(&base.top.join(other))
                .is_ok_and(|config| !config.systems.start.is_empty())
            {
                old.systems.start =
                    new.systems.sources.keys().map(|system| (system.clone(), Vec::new())).collect();
            }
        }
        return Ok([old, new]);
    }
    let text = fs::read_to_string(&file).context("the config file of the base cannot be read")?;
    let mut usable = Map::new();
    for (key, value) in embedded(&text).as_ref().and_then(Value::as_object).into_iter().flatten() {
        write(&file, &json!({ key: value }))?;
        if asked.config(base.root()).is_ok() {
            usable.insert(key.clone(), value.clone());
        }
    }
    // An entry that the base already has must not count as written for this change.
    let accepted = new
        .accept
        .iter()
        .filter(|entry| entry.reason.split_whitespace().all(|word| text.contains(word)));
    let as_json = |entry: &Acceptance| json!({ "finding": entry.finding, "reason": entry.reason, "path": entry.path });
    usable.entry("accept").or_insert_with(|| accepted.map(as_json).collect());
    write(&file, &usable.into())?;
    changes.leave_out(format!(
        "{} has an error before the change, so only its valid keys were compared",
        asked.config_file().display()
    ));
    let mut old = asked.config(base.root())?;
    keep_start(&text, &mut old, &new);
    if old.systems.own.is_empty() {
        let dropped = dropped_features(&text, &file, &new);
        changes.undecided.extend(dropped.iter().map(|path| {
            format!("no system has the features {path} any more; keep them in the repair")
        }));
    }
    Ok([old, new])
}

/// Declares for the base each built-in system that the change declares, if the same entry can be
/// used there. Its guarantees are the same in both versions, so only those that the change breaks
/// must block it.
pub(super) fn backdate_built_ins(
    asked: &Request<'_>,
    versions: &[Version; 2],
    [old, new]: &mut [Config; 2],
) -> Result<(), Problem> {
    let base = &versions[0];
    let added =
        new.systems.built_in_names().filter(|name| !old.systems.sources.contains_key(*name));
    let added: Vec<&String> = added.filter(|name| chooses_only_files_of(base, name, new)).collect();
    if added.is_empty() {
        return Ok(());
    }

    let files = versions.each_ref().map(|version| version.folder.join(asked.config_file()));
    let [mut of_base, of_change] = files.each_ref().map(|file| keys_in(file));
    for name in added {
        for key in [
            "manifests",
            "with",
            "values",
            "release",
            "release-name",
            "release-namespace",
            "variants",
            "start",
        ] {
            if let Some(value) = of_change["systems"][name].get(key) {
                of_base["systems"][name][key] = value.clone();
            }
        }
        if !old.systems.start.is_empty() {
            of_base["systems"][name]["start"] = json!([]);
        }
    }
    write(&files[0], &of_base)?;
    *old = asked.config(base.root())?;
    Ok(())
}

/// The base is trusted, so the change must not give it values or another chart.
fn chooses_only_files_of(base: &Version, system: &str, config: &Config) -> bool {
    let is_in_base =
        |path: &&PathBuf| base.in_repository(path).is_some() && base.folder.join(path).exists();
    let mut sources =
        config.systems.variants[system].values().chain([&config.systems.sources[system]]);
    sources.all(|source| source.set.is_empty() && source.version.is_none())
        && config.systems.files(system).iter().all(is_in_base)
}

/// The keys of a config file; none if this version has no such file.
pub(super) fn keys_in(file: &Path) -> Value {
    fs::read_to_string(file)
        .ok()
        .and_then(|text| embedded(&text))
        .filter(Value::is_object)
        .unwrap_or(json!({}))
}

/// Lets a change start only the workloads that the `text` of the base's broken config file names,
/// if that limits them.
fn keep_start(text: &str, old: &mut Config, new: &Config) {
    if !old.systems.sources.is_empty() || !text.contains("start:") {
        return;
    }
    let words: BTreeSet<&str> = words_of(text).collect();
    for system in new.systems.sources.keys() {
        let named = new
            .systems
            .start
            .get(system)
            .into_iter()
            .flatten()
            .filter(|workload| words.contains(workload.as_str()));
        old.systems.start.insert(system.clone(), named.cloned().collect());
    }
}

/// The features that the `text` of the base's broken config file names, even by a misspelt key, and
/// that no system has after the change.
fn dropped_features<'t>(text: &'t str, file: &Path, new: &Config) -> Vec<&'t str> {
    let words: Vec<&str> = words_of(text).filter(|word| !["", ":"].contains(word)).collect();
    let is_key = |word: &str| strsim::osa_distance(word.trim_matches(['{', ':']), "features") <= 1;
    let is_kept = |path: &str| {
        new.systems.own.values().any(|system| {
            system
                .features
                .ends_with(path.rsplit("./").next().unwrap_or(path).trim_end_matches('.'))
        })
    };
    let paths = words.windows(2).filter(|pair| is_key(pair[0])).map(|pair| pair[1]);
    paths.filter(|path| file.with_file_name("").join(path).exists() && !is_kept(path)).collect()
}

fn words_of(yaml: &str) -> impl Iterator<Item = &str> {
    yaml.lines().filter_map(|line| line.split('#').next()).flat_map(|line| line.split(SEPARATORS))
}

/// What stands around a name in YAML.
const SEPARATORS: [char; 7] = [' ', ',', '[', ']', '}', '"', '\''];

fn write(file: &Path, config: &Value) -> anyhow::Result<()> {
    let written = fs::create_dir_all(file.with_file_name(""))
        .and_then(|()| fs::write(file, config.to_string()));
    written.context("the config file cannot be copied")
}
