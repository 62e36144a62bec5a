//! Keeps a change from running its own programs on this machine: those come from the base.

use super::{
    called::has_shebang, configs::keys_in, recipes::has_recipes, request::Request, set::Set,
    version::Version,
};
use crate::{
    base::trust::{Confinement, REMEDY, Trust},
    config_file::Config,
    scenario::problem::Problem,
    verdicts::change::Changes,
};
use anyhow::Context as _;
use serde_json::{Value, json};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Extensions of files that count as data, unless a command names them. Scripts in features and
/// runbooks are compared with those of the base.
const DATA: [&str; 7] = ["yaml", "yml", "json", "conf", "acl", "feature", "md"];

/// Confines both versions, and gives the change the base's config for everything that reaches this
/// machine.
pub(super) fn confine(
    versions: &mut [Version; 2],
    asked: &Request<'_>,
    base: &Config,
    named: &[String],
    changes: &mut Changes,
) -> Result<(), Problem> {
    for version in versions.iter_mut() {
        version.trust = Trust::confined(Confinement {
            top: version.top.clone(),
            is_base: version.side == 0,
            compose_variables: named.iter().cloned().collect(),
            variables: base
                .clients
                .iter()
                .filter_map(|client| client.password_env.clone())
                .collect(),
            ..Confinement::default()
        })
        .rooted_at(&version.folder);
    }
    let name = asked.config_file();
    let files = versions.each_ref().map(|version| version.folder.join(name));
    if name.is_absolute() || !files.iter().any(|file| file.is_file()) {
        return Ok(());
    }
    let [mut old, mut new] = files.each_ref().map(|file| keys_in(file));
    let programs: Vec<Value> = old["images"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(_, program)| program.clone())
        .collect();
    let mut held_back = Vec::new();
    // Another image may get a program that the base already runs.
    if let Some(images) = new.get_mut("images").and_then(Value::as_object_mut) {
        let count = images.len();
        images.retain(|_, program| programs.contains(program));
        held_back.extend((images.len() < count).then_some("images"));
    }
    for key in ["clients", "registries"] {
        held_back.extend((old[key] != new[key] && !new[key].is_null()).then_some(key));
        new[key] = old[key].clone();
    }
    held_back.extend(hold_back_start(base, &mut new).then_some("start"));
    changes.undecided.extend(
        held_back.iter().map(|key| {
            format!("the change to `{key}` in {} was not used; {REMEDY}", name.display())
        }),
    );
    for (config, file) in [&mut old, &mut new].into_iter().zip(&files) {
        for program in config
            .get_mut("images")
            .and_then(Value::as_object_mut)
            .into_iter()
            .flatten()
            .map(|(_, program)| program)
        {
            if let Some(path) = program.as_str().filter(|path| path.contains('/')) {
                *program = json!(files[0].with_file_name(path));
            }
        }
        config
            .as_object_mut()
            .into_iter()
            .for_each(|keys| keys.retain(|_, value| !value.is_null()));
        remove(file)
            .and_then(|()| fs::write(file, config.to_string()))
            .context("the config file cannot be copied")?;
    }
    Ok(())
}

/// Gives each system the base's `start`, if the change lets more start. Returns whether it does.
fn hold_back_start(base: &Config, changed: &mut Value) -> bool {
    let mut starts_more = false;
    let Some(systems) = changed.get_mut("systems").and_then(Value::as_object_mut) else {
        return false;
    };
    for (name, system) in systems {
        let Some(system) = system.as_object_mut().filter(|system| system.contains_key("manifests"))
        else {
            continue;
        };
        let allowed: &[String] = match base.systems.start.get(name) {
            Some(allowed) => allowed,
            None if base.systems.start.is_empty() || base.systems.sources.contains_key(name) => {
                continue;
            }
            // A new or renamed system must not get around the key.
            None => &[],
        };
        if !system.get("start").is_some_and(|start| names_only(start, allowed)) {
            system.insert("start".into(), json!(allowed));
            starts_more = true;
        }
    }
    starts_more
}

fn names_only(start: &Value, allowed: &[String]) -> bool {
    match start {
        Value::Array(names) => names.iter().all(|name| names_only(name, allowed)),
        Value::String(name) => allowed.contains(name),
        other => other.is_null() || allowed.contains(&other.to_string()),
    }
}

/// Gives shell steps the base's version of every file that they might run. A file that a set
/// requires stays, and then no shell step runs.
pub(super) fn hold_back_programs(
    [base, change]: &mut [Version; 2],
    changed: &[PathBuf],
    sets: &mut [Set],
    changes: &mut Changes,
) -> Result<(), Problem> {
    if !change.trust.has_scripts() {
        return Ok(());
    }
    let mut outdated = Vec::new();
    for path in changed {
        let (old, new) = (base.top.join(path), change.top.join(path));
        let is_script = has_shebang(&new);
        let is_task_file =
            has_recipes(path) && sets.iter().any(|set| set.has_guarantees() && set.may_read(path));
        if is_task_file && old.is_file() && sets.iter().all(|set| set.is_same_for_steps(path)) {
            take_from_base(&old, &new)
                .with_context(|| format!("{} cannot be taken from the base", path.display()))?;
            continue;
        }

        let has_commands = is_script || is_task_file;
        let is_data =
            path.extension().is_some_and(|extension| DATA.iter().any(|data| extension == *data))
                && !has_commands;
        if is_data && !base.trust.is_named(path) {
            continue;
        }
        let is_required = is_data || sets.iter().any(|set| set.requires(path));
        if is_required || old.is_dir() || new.is_dir() {
            change.trust.note_altered_program(path);
            continue;
        }

        if sets.iter().any(|set| set.may_read(path)) {
            outdated.push(path);
        } else if is_script {
            changes
                .remarks
                .push(format!("shell steps do not get the change to {}; {REMEDY}", path.display()));
        }
        take_from_base(&old, &new)
            .with_context(|| format!("{} cannot be taken from the base", path.display()))?;
    }

    let Some(first) = outdated.first() else { return Ok(()) };
    // The verdict is not that of the merged files, so the next change must not find it in the
    // cache.
    for state in
        sets.iter_mut().flat_map(|set| &mut set.states[1]).filter(|state| state.has_guarantees)
    {
        state.places.push_str(" held back");
    }
    let others = if outdated.len() > 1 {
        format!(" and {} more", outdated.len() - 1)
    } else {
        String::new()
    };
    changes.leave_out(format!(
        "the scenarios ran with the base's version of {}{others}; {REMEDY}",
        first.display()
    ));
    Ok(())
}

fn take_from_base(old: &Path, new: &Path) -> io::Result<()> {
    remove(new)?;
    if old.is_file() {
        fs::create_dir_all(new.with_file_name(""))?;
        fs::copy(old, new)?;
    }
    Ok(())
}

/// Removes a file or a link, if there is one.
fn remove(file: &Path) -> io::Result<()> {
    fs::remove_file(file)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
