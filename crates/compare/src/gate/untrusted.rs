//! Keeps the change that `gate` tests from running its own programs on this machine.
//!
//! The base is trusted. Unless the user passes `--trust-change`, the temporary copy of the change
//! gets the base's version of each script, and of each setting of the config file that can affect
//! this machine. The report lists the edits that were held back in this way.
//!
//! A program under `images:` that stays in its pod runs in the change's version.

use super::{
    configs::read_as_json,
    programs,
    recipes::has_recipes,
    request::GateRequest,
    set::ComparedSet,
    used_files::has_shebang,
    version::{Side, VersionCheckout, copy_files},
};
use anyhow::Context as _;
use redis_conformance_base::trust::{Confinement, TRUST_CHANGE_HINT, Trust};
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::problem::CommandError;
use redis_conformance_verdicts::change::Changes;
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

/// Extensions of files that count as data and not as programs, unless a command names them.
/// Features and runbooks (`md`) may hold scripts, but each of those is checked against the scripts
/// of the base before it runs.
const DATA_EXTENSIONS: [&str; 7] = ["yaml", "yml", "json", "conf", "acl", "feature", "md"];

/// Restricts what both versions may access, and gives the change the base's config for everything
/// that can affect this machine. `variables` are the environment variables that the user passes on.
///
/// Each edit that is held back leaves the change undecided (neither passed nor failed) in
/// `changes`, the result of the comparison.
pub(super) fn confine(
    versions: &mut [VersionCheckout; 2],
    request: &GateRequest<'_>,
    base_config: &Config,
    variables: &[String],
    changes: &mut Changes,
) -> Result<(), CommandError> {
    for version in versions.iter_mut() {
        version.trust = confined_trust(version, base_config, variables);
    }

    let config_file = request.config_file();
    let config_files = versions.each_ref().map(|version| version.working_folder.join(config_file));
    // An absolute path is not in the two copies, so both versions read the same file.
    if config_file.is_absolute() || !config_files.iter().any(|file| file.is_file()) {
        return Ok(());
    }

    let old_settings = read_as_json(&config_files[Side::Base]);
    let mut new_settings = read_as_json(&config_files[Side::Change]);
    let mut needing_trust = programs_in(&new_settings);
    needing_trust.retain(|program| {
        programs::needs_trust(program, config_file, versions, request.selection.is_local)
    });
    for key in hold_back_settings(&old_settings, &mut new_settings, base_config, &needing_trust) {
        changes.undecided.push(format!(
            "the change to `{key}` in {} was not used; {TRUST_CHANGE_HINT}",
            config_file.display()
        ));
    }

    for program in programs_in(&new_settings).intersection(&needing_trust) {
        if programs::is_edited(program, config_file, versions) {
            changes.undecided.push(format!(
                "the change to the program {program} was not used, because it reaches beyond its \
                 pod; {TRUST_CHANGE_HINT}"
            ));
        }
    }

    for (mut config, file) in [old_settings, new_settings].into_iter().zip(&config_files) {
        resolve_programs(&mut config, &needing_trust, &config_files[Side::Base]);
        write_config(config, file).context("the config file cannot be copied")?;
    }
    Ok(())
}

/// Returns the programs under `images` in a config file, as they are written there.
fn programs_in(config: &Value) -> BTreeSet<String> {
    let entries = config["images"].as_object().into_iter().flatten();
    entries.filter_map(|(_, program)| program.as_str()).map(str::to_owned).collect()
}

fn confined_trust(version: &VersionCheckout, base_config: &Config, variables: &[String]) -> Trust {
    let password_variables =
        base_config.clients.iter().filter_map(|client| client.password_env.clone());
    let confinement = Confinement {
        top: version.repository_top.clone(),
        is_base: version.side == Side::Base,
        compose_variables: variables.iter().cloned().collect(),
        variables: password_variables.collect(),
        ..Confinement::default()
    };
    Trust::confined(confinement).rooted_at(&version.working_folder)
}

/// Reverts the settings in the `new` config file that reach this machine. Returns the keys whose
/// edits were dropped.
fn hold_back_settings(
    old: &Value,
    new: &mut Value,
    base_config: &Config,
    needing_trust: &BTreeSet<String>,
) -> Vec<&'static str> {
    let mut held_back = Vec::new();
    if hold_back_images(old, new, needing_trust) {
        held_back.push("images");
    }

    for key in ["clients", "registries"] {
        // A key that the change removes is restored too, but that is not reported.
        if old[key] != new[key] && !new[key].is_null() {
            held_back.push(key);
        }
        new[key] = old[key].clone();
    }

    if hold_back_start(base_config, new) {
        held_back.push("start");
    }
    held_back
}

/// Removes the entries of `images` that bring in a new program which needs trust. Returns whether
/// there were any. The change may use any program that the base lists, even for another image.
fn hold_back_images(old: &Value, new: &mut Value, needing_trust: &BTreeSet<String>) -> bool {
    let Some(images) = new.get_mut("images").and_then(Value::as_object_mut) else { return false };
    let known_programs = programs_in(old);
    let is_allowed =
        |program: &str| known_programs.contains(program) || !needing_trust.contains(program);

    let count_before = images.len();
    images.retain(|_, program| program.as_str().is_some_and(is_allowed));
    images.len() < count_before
}

/// Gives each system the base's `start` list, if the change would let more workloads start. Returns
/// whether that happened.
///
/// A system is an entry under `systems:`, and `start` lists the only workloads that start beside
/// its Redis. Without that key, there is no limit.
fn hold_back_start(base_config: &Config, new: &mut Value) -> bool {
    let Some(systems) = new.get_mut("systems").and_then(Value::as_object_mut) else {
        return false;
    };

    let mut starts_more = false;
    for (name, system) in systems {
        let Some(system) = system.as_object_mut() else { continue };
        if !system.contains_key("manifests") {
            continue;
        }
        let Some(allowed) = allowed_to_start(base_config, name) else { continue };

        let is_within_limit =
            system.get("start").is_some_and(|start| has_only_allowed_names(start, allowed));
        if !is_within_limit {
            system.insert("start".into(), json!(allowed));
            starts_more = true;
        }
    }
    starts_more
}

/// Returns the workloads that the base lets a system start, or `None` if it sets no limit.
fn allowed_to_start<'c>(base_config: &'c Config, system: &str) -> Option<&'c [String]> {
    let systems = &base_config.systems;
    match systems.start.get(system) {
        Some(allowed) => Some(allowed.as_slice()),
        // The base limits no system at all, or it has this system and does not limit it.
        None if systems.start.is_empty() || systems.sources.contains_key(system) => None,
        // A new or renamed system must not get around the `start` limits of the base.
        None => Some(&[]),
    }
}

/// Whether the value of `start` has only allowed names.
fn has_only_allowed_names(start: &Value, allowed: &[String]) -> bool {
    match start {
        Value::Array(names) => names.iter().all(|name| has_only_allowed_names(name, allowed)),
        Value::String(name) => allowed.contains(name),
        // An empty value names nothing. A name such as `123` is read from YAML as a number.
        other => other.is_null() || allowed.contains(&other.to_string()),
    }
}

/// Resolves the paths of the `chosen` programs against the config file of another copy of the
/// repository, so that `./bin/worker` runs from that copy. A bare program name stays.
fn resolve_programs(config: &mut Value, chosen: &BTreeSet<String>, other_config_file: &Path) {
    let Some(images) = config.get_mut("images").and_then(Value::as_object_mut) else { return };
    for program in images.values_mut() {
        if let Some(path) = program.as_str()
            && path.contains('/')
            && chosen.contains(path)
        {
            *program = json!(other_config_file.with_file_name(path));
        }
    }
}

/// Lets the programs under `images` run from a second copy of the change. Pods then keep its
/// version of the files that are replaced for shell steps.
fn copy_programs_for_pods(change: &VersionCheckout, config_file: &Path) -> io::Result<()> {
    let Some(config_path) = change.path_in_repository(config_file) else { return Ok(()) };
    let file = change.repository_top.join(&config_path);
    let mut config = read_as_json(&file);

    // The paths of the programs that need trust are absolute by now.
    let mut own_programs = programs_in(&config);
    own_programs.retain(|program| program.contains('/') && Path::new(program).is_relative());
    if own_programs.is_empty() {
        return Ok(());
    }

    let copy = change.repository_top.with_file_name("for-pods");
    copy_files(&change.repository_top, &copy)?;
    let config_of_copy = copy.join(config_path);
    fs::create_dir_all(config_of_copy.with_file_name(""))?;
    resolve_programs(&mut config, &own_programs, &config_of_copy);
    write_config(config, &file)
}

/// Replaces a config file with this content, without the keys that have no value.
fn write_config(mut config: Value, file: &Path) -> io::Result<()> {
    if let Some(keys) = config.as_object_mut() {
        keys.retain(|_, value| !value.is_null());
    }
    remove_if_exists(file)?;
    fs::write(file, config.to_string())
}

/// Gives shell steps (the steps of scenarios that run commands on this machine) the base's version
/// of every changed file that they might run.
///
/// If one of the compared deployments (`sets`) needs the changed file, the file keeps its change,
/// and then no shell step runs at all.
pub(super) fn hold_back_programs(
    [base, change]: &mut [VersionCheckout; 2],
    config_file: &Path,
    changed: &[PathBuf],
    sets: &mut [ComparedSet],
    changes: &mut Changes,
) -> Result<(), CommandError> {
    if !change.trust.has_scripts() {
        return Ok(());
    }
    copy_programs_for_pods(change, config_file).context("the programs cannot be copied")?;

    // The files that scenarios can read and that are replaced with the base's version.
    let mut outdated = Vec::new();
    for path in changed {
        let base_file = base.repository_top.join(path);
        let changed_file = change.repository_top.join(path);
        let is_script = has_shebang(&changed_file);
        // A task file, such as a Makefile, consists of recipes that run separately.
        let is_task_file =
            has_recipes(path) && sets.iter().any(|set| set.has_guarantees() && set.may_read(path));

        // If the steps run `make restore` and the change edits only `lint`, the base's file gives
        // the same result, and there is nothing to report.
        let edits_only_unused_recipes = is_task_file
            && base_file.is_file()
            && sets.iter().all(|set| set.is_same_for_steps(path));
        if edits_only_unused_recipes {
            take_from_base(&base_file, &changed_file, path)?;
            continue;
        }

        let is_data = has_data_extension(path) && !is_script && !is_task_file;
        let is_data_of_command = is_data && base.trust.is_named_by_base_command(path);
        if is_data && !is_data_of_command {
            continue;
        }

        // With the base's version of a required file, the run would not test the change.
        let is_required = is_data_of_command || sets.iter().any(|set| set.requires(path));
        let copies = [&base_file, &changed_file];
        let is_submodule = copies.iter().any(|copy| copy.is_dir())
            && !copies.iter().any(|copy| copy.is_file() || copy.is_symlink());
        if is_submodule && !is_required && !sets.iter().any(|set| set.may_read(path)) {
            replace_folder(&base_file, &changed_file)
                .with_context(|| format!("{} cannot be taken from the base", path.display()))?;
            continue;
        }
        if is_required || copies.iter().any(|copy| copy.is_dir()) {
            change.trust.refuse_scripts_because_of(path);
            continue;
        }

        if sets.iter().any(|set| set.may_read(path)) {
            outdated.push(path.as_path());
        } else if is_script {
            let remark = format!(
                "shell steps do not get the change to {}; {TRUST_CHANGE_HINT}",
                path.display()
            );
            changes.remarks.push(remark);
        }
        take_from_base(&base_file, &changed_file, path)?;
    }

    report_outdated_files(&outdated, sets, changes);
    Ok(())
}

fn has_data_extension(path: &Path) -> bool {
    path.extension().is_some_and(|extension| DATA_EXTENSIONS.iter().any(|data| extension == *data))
}

/// Reports that the scenarios run with the base's version of these files, and gives their verdicts
/// another cache key.
fn report_outdated_files(outdated: &[&Path], sets: &mut [ComparedSet], changes: &mut Changes) {
    let [first, others @ ..] = outdated else { return };

    // Once this change is merged, it is the base of the next one, whose run looks for its results
    // in the cache. These results came from older scripts, so their key must not match.
    for state in sets.iter_mut().flat_map(|set| &mut set.states[Side::Change]) {
        if state.has_guarantees {
            state.cache_digest.push_str(" held back");
        }
    }

    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    changes.note_untested(format!(
        "the scenarios ran with the base's version of {}{more}; {TRUST_CHANGE_HINT}",
        first.display()
    ));
}

/// Replaces the `new` file with the `old` one. `path` is the name of both in the repository.
fn take_from_base(old: &Path, new: &Path, path: &Path) -> anyhow::Result<()> {
    replace_file(old, new)
        .with_context(|| format!("{} cannot be taken from the base", path.display()))
}

/// Copies `source` over `target`, or removes `target` if `source` is not a file.
fn replace_file(source: &Path, target: &Path) -> io::Result<()> {
    remove_if_exists(target)?;
    if source.is_file() {
        fs::create_dir_all(target.with_file_name(""))?;
        fs::copy(source, target)?;
    }
    Ok(())
}

/// Copies the folder `source` over `target`. Either may be absent.
fn replace_folder(source: &Path, target: &Path) -> io::Result<()> {
    if target.is_dir() {
        fs::remove_dir_all(target)?;
    }
    if source.is_dir() { copy_files(source, target) } else { Ok(()) }
}

/// Removes a file or a link, if there is one.
fn remove_if_exists(file: &Path) -> io::Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
