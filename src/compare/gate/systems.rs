//! The guarantees of the systems of the config file, as sets. [`super::forms`] has their events.

use super::{
    diff::{Diff, reads},
    gaps::Gap,
    request::Request,
    rules::Rules,
    set::Set,
    side::Side,
    state::State,
    version::Version,
};
use crate::{
    base::redact::Redactor,
    config_file::Config,
    manifest::is_manifest_name,
    plan::spec::{Document, Markdown},
    scenario::{problem::Problem, run::hiding_definitions, selection::Selection},
    verdicts::{change::Changes, is_generic},
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// So many edited files are named.
const MOST_NAMED: usize = 3;

/// The name of a system in each version that has it.
pub(super) type Names = [Option<String>; 2];

/// The selected systems. One that the change renames is followed by its features or its manifests,
/// and selected in both versions.
pub(super) fn follow(sides: &mut [Side<'_>; 2]) -> Vec<Names> {
    let [old, new] = sides.each_ref().map(|side| &side.config.systems);
    let mut gone: Vec<&String> =
        old.sources.keys().filter(|name| !new.sources.contains_key(*name)).collect();
    let (kept, added): (Vec<&String>, Vec<&String>) =
        new.sources.keys().partition(|name| old.sources.contains_key(*name));
    let mut all: Vec<Names> =
        kept.into_iter().map(|name| [Some(name.clone()), Some(name.clone())]).collect();
    let is_only_pair = gone.len() == 1 && added.len() == 1;
    for name in added {
        let has_its_features = |was: &String| {
            old.own
                .get(was)
                .zip(new.own.get(name))
                .is_some_and(|(old, new)| old.features == new.features)
        };
        let signs = |was: &String| {
            [old.sources[was] == new.sources[name], has_its_features(was), is_only_pair]
        };
        let was = gone
            .iter()
            .copied()
            .filter(|was| signs(was).contains(&true))
            .max_by_key(|was| signs(was));
        gone.retain(|other| Some(*other) != was);
        all.push([was.cloned(), Some(name.clone())]);
    }
    all.extend(gone.into_iter().map(|name| [Some(name.clone()), None]));
    let given = sides[0].asked.what.names_given();
    all.retain(|names| given.is_empty() || names.iter().flatten().any(|name| given.contains(name)));
    for (index, side) in sides.iter_mut().enumerate() {
        all.iter().flat_map(|names| &names[index]).for_each(|name| side.select(name));
    }
    all
}

/// The systems that `--guarantee` means without a name. Rendering reports features that cannot be
/// read.
pub(super) fn with_guarantees(
    what: &Selection,
    config: &Config,
    version: &Version,
) -> Result<Vec<String>, Problem> {
    let mut names = Vec::new();
    for name in config.systems.sources.keys() {
        let (documents, _) =
            Document::read_all_with_remarks(&version.features_of(name, config)?, version.root())
                .unwrap_or_default();
        if documents
            .iter()
            .flat_map(|document| &document.guarantees)
            .any(|guarantee| what.takes(&guarantee.id))
        {
            names.push(name.clone());
        }
    }
    Ok(names)
}

/// Refuses a built-in system without manifests in the repository. Its examples are the same in both
/// versions, so nothing could fail.
pub(super) fn refuse_examples(
    asked: &Request<'_>,
    configs: &[Config; 2],
    version: &Version,
) -> Result<(), Problem> {
    let given = asked.what.names_given();
    for system in asked.built_ins.systems() {
        let name = system.name;
        let is_named = given.iter().any(|given| given == name);
        let has_its_id = asked
            .what
            .guarantees
            .iter()
            .any(|id| id.trim_start_matches('@').to_uppercase().starts_with(system.id_prefix));
        let is_meant = is_named || given.is_empty() && has_its_id;
        if !is_meant || configs.iter().any(|config| config.systems.sources.contains_key(name)) {
            continue;
        }

        let folder = [system.manifests(), name.to_owned(), "k8s".to_owned()]
            .into_iter()
            .find(|folder| version.folder.join(folder).is_dir());
        let folder = folder.unwrap_or_else(|| "DIR".to_owned());
        return Err(Problem::usage(format!(
            "gate would compare the built-in examples of {name} with themselves. Add `systems: \
             {{{name}: {{manifests: {folder}}}}}` to {} and commit it, or run `gate {name} \
             --manifests {folder}`",
            asked.config_file().display()
        )));
    }
    Ok(())
}

/// Refuses a `--guarantee` that no system has in either version. It may be in one that cannot be
/// read, which is reported as such.
pub(super) fn check_guarantees(sides: &[Side<'_>; 2], systems: &[Names]) -> Result<(), Problem> {
    let mut all = Vec::new();
    for names in systems {
        for (side, name) in sides.iter().zip(names) {
            match name.as_ref().map(|name| &side.rendered[name]) {
                Some(Ok(rendered)) => all.push(&rendered.subject.system),
                Some(Err(_)) if side.version.side == 1 => return Ok(()),
                Some(Err(_)) | None => {}
            }
        }
    }
    if all.is_empty() {
        return Ok(());
    }

    let labels: Vec<String> = systems.iter().map(label).collect();
    let mut what = sides[0].asked.what.clone();
    let has_only_systems =
        !what.names.is_empty() && what.names.iter().all(|name| labels.contains(name));
    if !has_only_systems {
        what.guarantees.retain(|id| !is_generic(&id.trim_start_matches('@').to_uppercase()));
    }
    what.check_guarantees(&labels, all.into_iter())
}

/// The name that the report uses.
pub(super) fn label(names: &Names) -> String {
    names.iter().flatten().next_back().cloned().unwrap_or_default()
}

/// The guarantees of a system in both versions. The edits of its Rules go into `changes`.
///
/// # Errors
/// The change keeps `verify` from starting.
pub(super) async fn guarantees(
    sides: &mut [Side<'_>; 2],
    names: &Names,
    diff: &Diff,
    changes: &mut Changes,
) -> Result<Set, Problem> {
    let mut set = Set { name: label(names), ..Set::default() };
    let mut is_readable = [None, None];
    for (index, side) in sides.iter_mut().enumerate() {
        let Some(name) = &names[index] else { continue };
        check_definitions(side, name, diff);
        set.sources.extend(side.inputs[name].files.iter().cloned());
        is_readable[index] = Some(side.rendered[name].is_ok());
        match &side.rendered[name] {
            Ok(rendered) => {
                let rendered = rendered.clone();
                set.put(index, State::of(side, &rendered, None).await);
                set.gaps[index] = Gap::all_of(side, &rendered);
                side.version.untested.extend(set.gaps[index].iter().map(|gap| gap.subject.clone()));
            }
            Err(problem) if is_readable[0] == Some(true) => {
                return Err(side.version.reworded(problem));
            }
            Err(problem) => set.gaps[index].push(Gap::of_unreadable(side, name, problem, true)),
        }
    }
    if is_readable[0] == Some(false) && is_readable[1] != Some(false) {
        set.gaps[0].clear();
        changes.leave_out(format!(
            "the guarantees of {} could not run before the change, so their results are new",
            set.name
        ));
    }
    set.edits_undeclared_built_in = edits_undeclared_built_in(&set, sides, diff);
    note_other_manifests(sides, names, changes);
    changes.changed.extend(edited_files(&set, sides));
    set.rules = Some(rules(sides, names, &set, changes));
    Ok(set)
}

fn edits_undeclared_built_in(set: &Set, sides: &[Side<'_>; 2], diff: &Diff) -> bool {
    let [base, change] = sides;
    let [None, Some(state)] = &set.states else { return false };
    let is_built_in = change.config.systems.built_in_names().any(|name| *name == set.name);
    if !is_built_in || base.config.systems.sources.contains_key(&set.name) {
        return false;
    }

    // The system may have had a manifest that the change removes or moves.
    if diff
        .edited
        .iter()
        .any(|file| is_manifest_name(file) && !change.version.top.join(file).exists())
    {
        return true;
    }

    let had_manifests = set.sources.iter().any(|file| base.version.top.join(file).is_file());
    let declaration = files_of_declaration(&set.name, sides);
    had_manifests
        && diff
            .edited
            .difference(&declaration)
            .any(|file| reads(&set.sources, file) || state.files.contains_key(file))
}

/// The config file, and the new files that the entry of a system names under `with` and `values`.
fn files_of_declaration(system: &str, [base, change]: &[Side<'_>; 2]) -> BTreeSet<PathBuf> {
    let source = &change.config.systems.sources[system];
    let named = source
        .with
        .iter()
        .chain(&source.values)
        .filter_map(|file| change.version.in_repository(file));
    named
        .filter(|file| !base.version.top.join(file).exists())
        .chain(change.version.in_repository(change.asked.config_file()))
        .collect()
}

/// Makes a system unreadable if one of its definitions hides a built-in step, as `verify` does.
fn check_definitions(side: &mut Side<'_>, name: &str, diff: &Diff) {
    let Some(Ok(rendered)) = side.rendered.get(name) else { return };
    if !diff.edited.iter().any(|file| is_feature(file)) {
        return;
    }
    let errors = hiding_definitions(&rendered.subject.system, side.version.root())
        .unwrap_or_else(|error| vec![error]);
    if let Some(error) = errors.into_iter().next() {
        side.rendered.insert(name.to_owned(), Err(anyhow::Error::from(error).into()));
    }
}

pub(super) fn is_feature(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("feature"))
}

fn rules(sides: &[Side<'_>; 2], names: &Names, set: &Set, changes: &mut Changes) -> Rules {
    let [old, new] = [0, 1].map(|index| {
        names[index].as_ref().map_or(Some(Vec::new()), |name| features(&sides[index], name))
    });
    let are_readable = old.is_some() && new.is_some();
    let [old, new] = [old, new].map(Option::unwrap_or_default);
    let source = names[0].as_ref().map(|name| &sides[0].config.systems.sources[name]);
    let twins = sides[1]
        .config
        .systems
        .sources
        .iter()
        .filter(|(name, other)| **name != set.name && Some(*other) == source);
    let elsewhere: Vec<Document> =
        twins.filter_map(|(name, _)| features(&sides[1], name)).flatten().collect();
    let rules = Rules::of(&old, &new, &elsewhere);
    if are_readable {
        let redactor = Redactor::default();
        old.iter().chain(&new).for_each(|document| document.teach_secrets(&redactor));
        for (side, state) in sides.iter().zip(&set.states) {
            let Some(State { rendered, .. }) = state else { continue };
            rendered.set.teach_secrets_under(&redactor, side.version.root());
            rendered.subject.teach_secrets(&redactor);
        }
        changes.rules.extend(
            rules
                .edits(&set.name, &redactor)
                .into_iter()
                .filter(|edit| sides[0].asked.what.takes(&edit.id)),
        );
    }
    rules
}

/// `None` if they cannot be read; rendering the system reports why.
fn features(side: &Side<'_>, name: &str) -> Option<Vec<Document>> {
    if let Some(Ok(rendered)) = side.rendered.get(name) {
        return Some(rendered.subject.system.documents.clone());
    }
    let path = Some(&side.config.systems.own.get(name)?.features)
        .filter(|path| side.version.trust.is_inside(path))?;
    Some(Document::read_all_with_remarks(path, side.version.root()).ok()?.0)
}

/// Names the edited files from which no object is made, such as a runbook.
fn edited_files(set: &Set, sides: &[Side<'_>; 2]) -> Option<String> {
    let [Some(old), Some(new)] = &set.states else { return None };
    let is_rendered = |file: &PathBuf| {
        sides.iter().flat_map(|side| side.inputs.values()).any(|inputs| inputs.files.contains(file))
    };
    let edited = old
        .files
        .keys()
        .chain(new.files.keys())
        .filter(|file| old.files.get(*file) != new.files.get(*file));
    let edited: BTreeSet<&PathBuf> = edited.filter(|file| !is_rendered(file)).collect();
    if edited.is_empty() {
        return None;
    }

    let mut names: Vec<String> =
        edited.iter().take(MOST_NAMED).map(|file| file.display().to_string()).collect();
    if edited.len() > MOST_NAMED {
        names.push(format!("and {} more", edited.len() - MOST_NAMED));
    }
    Some(format!("{}: edited, and read by its scenarios: {}", set.name, names.join(", ")))
}

/// A system that is pointed at other files leaves the old ones without guarantees.
fn note_other_manifests([before, after]: &[Side<'_>; 2], names: &Names, changes: &mut Changes) {
    let [Some(was), Some(name)] = names else { return };
    if was != name {
        changes.changed.push(format!("{name}: the system was named {was}"));
    }
    let source = &before.config.systems.sources[was];
    if *source != after.config.systems.sources[name] {
        changes.changed.push(format!("{name}: the config file gives it other manifests or values"));
    }
    for path in source.manifests.iter().chain(&source.values) {
        let Some(in_repository) = after.version.in_repository(path) else { continue };
        let is_read = |side: &Side<'_>, name: &str| {
            side.inputs[name].files.iter().any(|file| file.starts_with(&in_repository))
        };
        let mut old_files =
            before.inputs[was].files.iter().filter(|file| file.starts_with(&in_repository));
        if !is_read(after, name) && old_files.any(|file| after.version.top.join(file).exists()) {
            changes.undecided.push(format!(
                "the guarantees of {name} no longer cover {}, which is still there",
                path.display()
            ));
        }
    }
}

/// Fails if `verify` cannot read the documents of a system after the change, unless it failed in
/// the same way before.
pub(super) fn check_documents(sides: &[Side<'_>; 2], changes: &mut Changes) -> Result<(), Problem> {
    let [old, new] = sides.each_ref().map(document_errors);
    for error in new {
        if !old.contains(&error) {
            return Err(Problem::usage(format!("verify cannot start after the change: {error}")));
        }
        changes.remarks.push(format!("verify cannot start, as before the change: {error}"));
    }
    Ok(())
}

fn document_errors(side: &Side<'_>) -> Vec<String> {
    let mut errors = Vec::new();
    for (name, paths) in &side.config.systems.documents {
        if !side.config.systems.own.contains_key(name) && side.config.built_ins.find(name).is_none()
        {
            errors.push(format!(
                "systems.{name} in the config file is not built in; add `features` and `manifests`"
            ));
        }
        for path in paths.iter().filter(|path| side.version.in_repository(path).is_some()) {
            if let Err(error) = Markdown::read(&side.version.folder.join(path)) {
                errors.push(format!(
                    "systems.{name}.documents in the config file: {}",
                    side.version.describe(&error.into())
                ));
            }
        }
    }
    errors
}
