//! Prepares the guarantees of each system for `gate` to compare, and checks that `verify` can run
//! them.
//!
//! A system gets one set for its guarantees, and [`super::forms`] builds the sets for its events.

use super::{
    diff::{Diff, overlaps_path},
    gaps::CoverageGap,
    inputs::FileDigests,
    promises,
    request::GateRequest,
    rules::RuleVersions,
    set::ComparedSet,
    side::ComparedSide,
    state::DeploymentState,
    version::{Side, VersionCheckout},
};
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::is_manifest_name;
use redis_conformance_plan::{
    config_file::Config,
    spec::{Document, Markdown, is_feature},
};
use redis_conformance_scenario::{
    problem::CommandError, run::shadowing_definition_errors, selection::Selection,
};
use redis_conformance_verdicts::change::Changes;
use std::{collections::BTreeSet, path::PathBuf};

/// How many edited files a line of the report names.
const MAX_NAMED_FILES: usize = 3;

/// The name of a system in each version that has it.
pub(super) type SystemNames = [Option<String>; 2];

/// The signs that a new system is a removed one under another name. An earlier field outweighs the
/// later ones.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct RenameLikeness {
    same_manifests: bool,
    same_features: bool,
    /// The change removes only one system, and adds only one.
    is_only_pair: bool,
}

/// Whether one version has a system, and can read it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Readability {
    Absent,
    Readable,
    Unreadable,
}

/// Marks the systems to compare for rendering in both versions, and returns their names.
pub(super) fn select_systems(sides: &mut [ComparedSide<'_>; 2]) -> Vec<SystemNames> {
    let mut systems = pair_names(&sides[Side::Base].config, &sides[Side::Change].config);
    let given_names = sides[Side::Base].request.selection.names_given();
    if !given_names.is_empty() {
        systems.retain(|names| names.iter().flatten().any(|name| given_names.contains(name)));
    }

    for side in sides {
        let which_side = side.version.side;
        for name in systems.iter().flat_map(|names| &names[which_side]) {
            side.add_always_rendered(name);
        }
    }
    systems
}

/// Pairs the systems of both config files. A renamed one is recognised by its manifests or
/// features.
fn pair_names(old: &Config, new: &Config) -> Vec<SystemNames> {
    let old_sources = &old.systems.sources;
    let new_sources = &new.systems.sources;
    let mut removed: Vec<&String> =
        old_sources.keys().filter(|name| !new_sources.contains_key(*name)).collect();
    let (kept, added): (Vec<&String>, Vec<&String>) =
        new_sources.keys().partition(|name| old_sources.contains_key(*name));
    let is_only_pair = removed.len() == 1 && added.len() == 1;

    let mut systems: Vec<SystemNames> =
        kept.into_iter().map(|name| [Some(name.clone()), Some(name.clone())]).collect();
    for name in added {
        let mut rename_candidates = Vec::new();
        for &old_name in &removed {
            let likeness = RenameLikeness {
                same_manifests: old_sources[old_name] == new_sources[name],
                same_features: have_same_features(old, old_name, new, name),
                is_only_pair,
            };
            let has_any_likeness = likeness != RenameLikeness::default();
            if has_any_likeness {
                rename_candidates.push((likeness, old_name));
            }
        }

        let old_name = rename_candidates.into_iter().max().map(|(_, old_name)| old_name);
        removed.retain(|other| Some(*other) != old_name);
        systems.push([old_name.cloned(), Some(name.clone())]);
    }
    systems.extend(removed.into_iter().map(|name| [Some(name.clone()), None]));
    systems
}

fn have_same_features(old: &Config, old_name: &str, new: &Config, new_name: &str) -> bool {
    match (old.systems.own.get(old_name), new.systems.own.get(new_name)) {
        (Some(old), Some(new)) => old.features == new.features,
        _ => false,
    }
}

/// Returns the systems that have a guarantee that `--guarantee` selects.
pub(super) fn names_with_selected_guarantees(
    selection: &Selection,
    config: &Config,
    version: &VersionCheckout,
) -> Result<Vec<String>, CommandError> {
    let mut names = Vec::new();
    for name in config.systems.sources.keys() {
        let features = version.features_of(name, config)?;
        // Features that cannot be read are reported when the system is rendered.
        let (documents, _) =
            Document::read_all_with_remarks(&features, version.working_folder_as_root())
                .unwrap_or_default();

        let mut guarantees = documents.iter().flat_map(|document| &document.guarantees);
        if guarantees.any(|guarantee| selection.includes_guarantee(&guarantee.id)) {
            names.push(name.clone());
        }
    }
    Ok(names)
}

/// Refuses a selected built-in system for which neither config file names manifests. It would run
/// on the example manifests that come with this program. Those are the same in both versions, so
/// nothing could fail.
pub(super) fn refuse_examples(
    request: &GateRequest<'_>,
    configs: &[Config; 2],
    version: &VersionCheckout,
) -> Result<(), CommandError> {
    let given = request.selection.names_given();
    for system in request.built_ins.systems() {
        let name = system.name;
        let is_selected = if given.is_empty() {
            request
                .selection
                .guarantees
                .iter()
                .any(|id| normalize_id(id).starts_with(system.id_prefix))
        } else {
            given.iter().any(|given| given == name)
        };
        let has_manifests = configs.iter().any(|config| config.systems.sources.contains_key(name));
        if !is_selected || has_manifests {
            continue;
        }

        // Guess the folder of the user's manifests, for the advice in the message.
        let folder = [system.manifests_folder(), name.to_owned(), "k8s".to_owned()]
            .into_iter()
            .find(|folder| version.working_folder.join(folder).is_dir())
            .unwrap_or_else(|| "DIR".to_owned());
        return Err(CommandError::usage(format!(
            "gate would compare the built-in examples of {name} with themselves. Add `systems: \
             {{{name}: {{manifests: {folder}}}}}` to {} and commit it, or run `gate {name} \
             --manifests {folder}`",
            request.config_file().display()
        )));
    }
    Ok(())
}

/// Returns the id of a guarantee in upper case and without the `@` of its tag.
fn normalize_id(id: &str) -> String {
    id.trim_start_matches('@').to_uppercase()
}

/// Refuses a `--guarantee` that no system has in either version.
pub(super) fn check_guarantees(
    sides: &[ComparedSide<'_>; 2],
    systems: &[SystemNames],
) -> Result<(), CommandError> {
    let mut readable_systems = Vec::new();
    for names in systems {
        for (side, name) in sides.iter().zip(names) {
            let Some(name) = name else { continue };
            match &side.rendered[name] {
                Ok(rendered) => readable_systems.push(&rendered.subject.system),
                // The guarantee may be in the system that cannot be read after the change. That
                // error is reported later, and "no such guarantee" would hide it.
                Err(_) if side.version.side == Side::Change => return Ok(()),
                Err(_) => {}
            }
        }
    }
    if readable_systems.is_empty() {
        return Ok(());
    }

    let labels: Vec<String> = systems.iter().map(label).collect();
    let mut selection = sides[Side::Base].request.selection.clone();

    // Generic guarantees are tested on plain paths and are in no system. So the id of one is
    // refused only if the user names nothing but systems.
    let has_only_systems =
        !selection.names.is_empty() && selection.names.iter().all(|name| labels.contains(name));
    if !has_only_systems && !selection.guarantees.is_empty() {
        let generic_ids = sides[Side::Change].version.generic_guarantees()?;
        selection.guarantees.retain(|id| !generic_ids.contains(&normalize_id(id)));
    }
    selection.check_guarantees(&labels, readable_systems.into_iter())
}

/// Returns the name of a system in the report: its new name, or else its old one.
pub(super) fn label(names: &SystemNames) -> String {
    names.iter().flatten().next_back().cloned().unwrap_or_default()
}

/// Builds the set for the guarantees of a system. The edits of its Rules go into `changes`, which
/// collects the results for the report.
///
/// # Errors
/// Fails if the system can be read in the base and not after the change, because `verify` then
/// cannot start.
pub(super) async fn set_of_guarantees(
    sides: &mut [ComparedSide<'_>; 2],
    names: &SystemNames,
    diff: &Diff,
    changes: &mut Changes,
) -> Result<ComparedSet, CommandError> {
    let mut set = ComparedSet { name: label(names), ..ComparedSet::default() };
    let mut readability = [Readability::Absent; 2];
    for side in sides.iter_mut() {
        let which_side = side.version.side;
        let Some(name) = &names[which_side] else { continue };
        mark_unreadable_if_steps_are_hidden(side, name, diff);
        set.sources.extend(side.inputs[name].files.iter().cloned());

        match &side.rendered[name] {
            Ok(rendered) => {
                readability[which_side] = Readability::Readable;
                let rendered = rendered.clone();
                set.states[which_side] =
                    DeploymentState::from_rendered(side, &rendered, None).await;
                // A gap is a part of the system that cannot be rendered or run.
                set.gaps[which_side] = CoverageGap::find_all(side, &rendered);
                side.version
                    .untested_parts
                    .extend(set.gaps[which_side].iter().map(|gap| gap.subject.clone()));
            }
            // The base came first in this loop, so it is the change that broke the system.
            Err(problem) if readability[Side::Base] == Readability::Readable => {
                return Err(side.version.portable_error(problem));
            }
            Err(problem) => {
                readability[which_side] = Readability::Unreadable;
                let shows_redis = true;
                let mut gap = CoverageGap::for_unreadable(side, name, problem, shows_redis);
                let has_own_features = side.config.systems.own.contains_key(name);
                if has_own_features && read_features(side, name).is_none() {
                    gap = gap.with_unknown_inputs();
                }
                set.gaps[which_side].push(gap);
            }
        }
    }

    let is_repaired_or_removed = readability[Side::Base] == Readability::Unreadable
        && readability[Side::Change] != Readability::Unreadable;
    if is_repaired_or_removed {
        set.gaps[Side::Base].clear();
        changes.note_untested(format!(
            "the guarantees of {} could not run before the change, so their results are new",
            set.name
        ));
    }

    set.edits_undeclared_built_in = edits_undeclared_built_in(&set, sides, diff);
    set.edited_promises = promises::edited(sides, names);
    report_renamed_or_repointed(sides, names, changes);
    changes.manifest_differences.extend(describe_edited_files(&set, sides));
    set.rules = Some(compare_rules(sides, names, &set, changes));
    Ok(set)
}

/// Whether the change declares a built-in system for the first time, and also edits the manifests
/// that the system had in the base.
///
/// The first guarantees of a new system may normally fail. In this case they must pass, because the
/// edit may be what breaks them.
fn edits_undeclared_built_in(
    set: &ComparedSet,
    sides: &[ComparedSide<'_>; 2],
    diff: &Diff,
) -> bool {
    let [base, change] = sides;
    let [None, Some(state)] = &set.states else { return false };
    let is_built_in = change.config.systems.built_in_names().any(|name| *name == set.name);
    if !is_built_in || base.config.systems.sources.contains_key(&set.name) {
        return false;
    }

    // The base does not say where the manifests of the system were. If the change moves
    // `k8s/mcp` to `k8s/moved` and declares the latter, the old files are not among the sources.
    // So any manifest that is gone counts.
    let mut edited_manifests = diff.edited.iter().filter(|file| is_manifest_name(file));
    if edited_manifests.any(|file| !change.version.repository_top.join(file).exists()) {
        return true;
    }

    let had_manifests =
        set.sources.iter().any(|file| base.version.repository_top.join(file).is_file());
    let declaration = files_of_declaration(&set.name, sides);
    let mut other_edits = diff.edited.difference(&declaration);
    had_manifests
        && other_edits.any(|file| {
            overlaps_path(&set.sources, file) || state.readable_files.contains_key(file)
        })
}

/// Returns the files that a change must edit just to declare a system: the config file, and the new
/// files that the system's entry names under `with` and `values`.
fn files_of_declaration(system: &str, [base, change]: &[ComparedSide<'_>; 2]) -> BTreeSet<PathBuf> {
    let source = &change.config.systems.sources[system];
    let named = source.with.iter().chain(&source.values);
    let mut files: BTreeSet<PathBuf> = named
        .filter_map(|file| change.version.path_in_repository(file))
        .filter(|file| !base.version.repository_top.join(file).exists())
        .collect();
    files.extend(change.version.path_in_repository(change.request.config_file()));
    files
}

/// Marks a system as unreadable if a step that its features define hides a built-in step, because
/// `verify` refuses such a system. The check is made only if the change edits a feature file.
fn mark_unreadable_if_steps_are_hidden(side: &mut ComparedSide<'_>, name: &str, diff: &Diff) {
    let Some(Ok(rendered)) = side.rendered.get(name) else { return };
    if !diff.edited.iter().any(|file| is_feature(file)) {
        return;
    }

    let errors = shadowing_definition_errors(
        &rendered.subject.system,
        side.version.working_folder_as_root(),
    )
    .unwrap_or_else(|error| vec![error]);
    if let Some(error) = errors.into_iter().next() {
        side.rendered.insert(name.to_owned(), Err(anyhow::Error::from(error).into()));
    }
}

/// Matches the Rules of both versions. If the features of both can be read, the edits of the Rules
/// go into `changes`.
fn compare_rules(
    sides: &[ComparedSide<'_>; 2],
    names: &SystemNames,
    set: &ComparedSet,
    changes: &mut Changes,
) -> RuleVersions {
    let [old, new] = Side::BOTH.map(|side| match &names[side] {
        Some(name) => read_features(&sides[side], name),
        // A version without the system has no features, which is not an error.
        None => Some(Vec::new()),
    });
    let are_readable = old.is_some() && new.is_some();
    let old = old.unwrap_or_default();
    let new = new.unwrap_or_default();

    let other_features = features_of_other_systems(sides, names, &set.name);
    let rules = RuleVersions::new(&old, &new, &other_features);
    if !are_readable {
        return rules;
    }

    let redactor = Redactor::default();
    for document in old.iter().chain(&new) {
        document.register_secrets(&redactor);
    }
    for (side, state) in sides.iter().zip(&set.states) {
        let Some(DeploymentState { rendered, .. }) = state else { continue };
        rendered.manifests.register_secrets_under(&redactor, side.version.working_folder_as_root());
        rendered.subject.register_secrets(&redactor);
    }

    let mut edits = rules.edits(&set.name, &redactor);
    edits.retain(|edit| sides[Side::Base].request.selection.includes_guarantee(&edit.id));
    changes.rule_edits.extend(edits);
    rules
}

/// Returns the features of the other systems that, after the change, have the manifests that this
/// system had in the base. A Rule may have moved to one of them.
fn features_of_other_systems(
    [base, change]: &[ComparedSide<'_>; 2],
    names: &SystemNames,
    own_name: &str,
) -> Vec<Document> {
    let Some(old_name) = &names[Side::Base] else { return Vec::new() };
    let old_source = &base.config.systems.sources[old_name];

    let mut documents = Vec::new();
    for (name, source) in &change.config.systems.sources {
        if name != own_name && source == old_source {
            documents.extend(read_features(change, name).unwrap_or_default());
        }
    }
    documents
}

/// Returns the features of a system, or `None` if they cannot be read. Rendering the system reports
/// why.
fn read_features(side: &ComparedSide<'_>, name: &str) -> Option<Vec<Document>> {
    if let Some(Ok(rendered)) = side.rendered.get(name) {
        return Some(rendered.subject.system.documents.clone());
    }

    let path = &side.config.systems.own.get(name)?.features;
    if !side.version.trust.is_inside_repository(path) {
        return None;
    }
    let (documents, _) =
        Document::read_all_with_remarks(path, side.version.working_folder_as_root()).ok()?;
    Some(documents)
}

/// Returns a line that names the edited files that scenarios read and from which no object is made,
/// such as a runbook or a program under `images:`. Returns `None` if there are none.
fn describe_edited_files(set: &ComparedSet, sides: &[ComparedSide<'_>; 2]) -> Option<String> {
    let [Some(old), Some(new)] = &set.states else { return None };
    let mut edited = differing_files(&old.readable_files, &new.readable_files);
    edited.extend(differing_files(&old.program_files, &new.program_files));
    edited.retain(|file| !sides.iter().any(|side| side.has_input(file)));
    if edited.is_empty() {
        return None;
    }

    let mut names: Vec<String> =
        edited.iter().take(MAX_NAMED_FILES).map(|file| file.display().to_string()).collect();
    if edited.len() > MAX_NAMED_FILES {
        names.push(format!("and {} more", edited.len() - MAX_NAMED_FILES));
    }
    Some(format!("{}: edited, and read by its scenarios: {}", set.name, names.join(", ")))
}

fn differing_files<'f>(old: &'f FileDigests, new: &'f FileDigests) -> BTreeSet<&'f PathBuf> {
    old.keys().chain(new.keys()).filter(|file| old.get(*file) != new.get(*file)).collect()
}

/// Reports a system that the change renames or points at other files. If the old files still exist,
/// no guarantee tests them any more. That leaves the change undecided: neither passed nor failed.
fn report_renamed_or_repointed(
    [base, change]: &[ComparedSide<'_>; 2],
    names: &SystemNames,
    changes: &mut Changes,
) {
    let [Some(old_name), Some(new_name)] = names else { return };
    if old_name != new_name {
        changes.manifest_differences.push(format!("{new_name}: the system was named {old_name}"));
    }
    let source = &base.config.systems.sources[old_name];
    if *source != change.config.systems.sources[new_name] {
        changes
            .manifest_differences
            .push(format!("{new_name}: the config file gives it other manifests or values"));
    }

    for path in source.manifests.iter().chain(&source.values) {
        let Some(path_in_repository) = change.version.path_in_repository(path) else { continue };
        let is_still_used =
            change.inputs[new_name].files.iter().any(|file| file.starts_with(&path_in_repository));
        if is_still_used {
            continue;
        }

        let mut old_files =
            base.inputs[old_name].files.iter().filter(|file| file.starts_with(&path_in_repository));
        if old_files.any(|file| change.version.repository_top.join(file).exists()) {
            changes.undecided.push(format!(
                "the guarantees of {new_name} no longer cover {}, which is still there",
                path.display()
            ));
        }
    }
}

/// Fails if `verify` cannot read the Markdown files that a system lists under `documents` after the
/// change. If it failed in the same way before, that is only a remark in the report.
pub(super) fn check_documents(
    sides: &[ComparedSide<'_>; 2],
    changes: &mut Changes,
) -> Result<(), CommandError> {
    let [old, new] = sides.each_ref().map(document_errors);
    for error in new {
        if !old.contains(&error) {
            return Err(CommandError::usage(format!(
                "verify cannot start after the change: {error}"
            )));
        }
        changes.remarks.push(format!("verify cannot start, as before the change: {error}"));
    }
    Ok(())
}

/// Returns the errors in the `documents` entries of one version's config file.
fn document_errors(side: &ComparedSide<'_>) -> Vec<String> {
    let config = &side.config;
    let mut errors = Vec::new();
    for (name, paths) in &config.systems.documents {
        if !config.systems.own.contains_key(name) && config.built_ins.find(name).is_none() {
            errors.push(format!(
                "systems.{name} in the config file is not built in; add `features` and `manifests`"
            ));
        }

        for path in paths.iter().filter(|path| side.version.path_in_repository(path).is_some()) {
            if let Err(error) = Markdown::read(&side.version.working_folder.join(path)) {
                errors.push(format!(
                    "systems.{name}.documents in the config file: {}",
                    side.version.portable_message(&error.into())
                ));
            }
        }
    }
    errors
}
