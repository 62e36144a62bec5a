//! Finds the shell commands that the scenarios of a system run, and the files that these commands
//! use. `gate` runs the scenarios again if a change edits one of those files.
//!
//! A command is either written in a step, or is a procedure of the runbook: a code block with an id
//! in a `README.md` near the manifests.

use super::{
    recipes::has_recipes,
    used_files::{UsedFiles, used_by},
    version::VersionCheckout,
};
use redis_conformance_base::root::{BaseFolder, Under as _};
use redis_conformance_manifest::{
    LoadOptions, folders_near,
    inputs::{InputGraph, files_below},
    inventory::DeploymentCandidate,
    normalize_path,
};
use redis_conformance_plan::spec::{GherkinStep, Property, System};
use redis_conformance_runbook::Document;
use redis_conformance_scenario::{case::Subject, steps::runbook::CERTIFICATE_PROCEDURE};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

/// A block of commands in a runbook that a step can run by its id.
pub(super) struct RunbookProcedure {
    id: String,
    pub(super) script: String,
}

/// Returns all procedures of the system's runbooks. Empty if no step runs a runbook.
pub(super) fn procedures(system: &System, root: &BaseFolder) -> Vec<RunbookProcedure> {
    if ids_in_steps(system).is_empty() {
        return Vec::new();
    }

    let mut procedures = Vec::new();
    for folder in folders_near(&system.tree, root) {
        let runbook = folder.join("README.md").under(root);
        let Ok(document) = Document::read(&runbook) else { continue };
        for block in document.blocks {
            if let Some(id) = block.id {
                procedures.push(RunbookProcedure { id, script: block.text });
            }
        }
    }
    procedures
}

/// Returns the procedures that a step of the system names.
fn procedures_in_steps(system: &System, root: &BaseFolder) -> Vec<RunbookProcedure> {
    let ids = ids_in_steps(system);
    let mut named = procedures(system, root);
    named.retain(|procedure| ids.contains(procedure.id.as_str()));
    named
}

/// Returns the steps of all scenarios of a system.
pub(super) fn steps_of(system: &System) -> impl Iterator<Item = &GherkinStep> {
    system
        .documents
        .iter()
        .flat_map(|document| &document.guarantees)
        .flat_map(|guarantee| &guarantee.scenarios)
        .flat_map(|scenario| &scenario.steps)
}

/// Returns the ids of the procedures that the steps run. The step `Redis has a certificate` names
/// no id, and runs [`CERTIFICATE_PROCEDURE`].
fn ids_in_steps(system: &System) -> BTreeSet<&str> {
    steps_of(system)
        .filter(|step| Property::RunsRunbook.applies_to(step))
        .map(|step| Property::RunsRunbook.first_argument(step).unwrap_or(CERTIFICATE_PROCEDURE))
        .collect()
}

/// Returns the commands that are written in steps and run outside any pod.
fn commands_in_steps(system: &System) -> Vec<&str> {
    let mut commands = Vec::new();
    for step in steps_of(system) {
        if Property::RunsDocString.applies_to(step) {
            commands.extend(step.docstring.as_deref());
        }
        commands.extend(Property::RunsLocalCommand.first_argument(step));
    }
    commands
}

/// Returns all shell code that the steps run outside any pod: procedures first, then commands.
pub(super) fn scripts_in_steps(system: &System, root: &BaseFolder) -> Vec<String> {
    let named = procedures_in_steps(system, root).into_iter().map(|procedure| procedure.script);
    let written = commands_in_steps(system).into_iter().map(str::to_owned);
    named.chain(written).collect()
}

/// The files of a repository that the shell steps of a system may use.
#[derive(Default)]
pub(super) struct ShellFiles {
    /// The files that the steps call, name or apply.
    pub(super) required: BTreeSet<PathBuf>,
    /// The scripts that no step names, but that a computed name such as `./scripts/$ACTION.sh`
    /// might lead to.
    pub(super) possible: BTreeSet<PathBuf>,
    /// For each file of a task runner, such as a `Makefile`, the text of the targets that run.
    pub(super) recipes: BTreeMap<PathBuf, String>,
}

/// Follows the shell steps of a system to the files that they use in one version.
pub(super) fn shell_files(
    subject: &Subject,
    version: &VersionCheckout,
    load_options: &LoadOptions,
) -> ShellFiles {
    let procedures = procedures_in_steps(&subject.system, version.working_folder_as_root());
    let mut commands = commands_in_steps(&subject.system);
    commands.extend(procedures.iter().map(|procedure| procedure.script.as_str()));
    if commands.is_empty() {
        return ShellFiles::default();
    }

    // Commands and procedures start in the repository's root.
    let working_folders =
        [normalize_path(&version.working_folder.join(subject.config.repository_root()))];
    // Follow a link only if it leads to a file within the repository.
    let mut repository_files =
        files_below(&version.repository_top, version.working_folder_as_root());
    repository_files.retain(|file| {
        !file.is_symlink() || (file.is_file() && version.trust.is_inside_repository(file))
    });
    let UsedFiles { mut scripts, data: data_files, applied_folders, unnamed_scripts } =
        used_by(&commands, &working_folders, repository_files);
    let mut required = data_files;
    required.extend(scripts.keys().cloned());

    // A step such as `kubectl apply -k overlays/prod` also uses every file that the folder is
    // rendered from.
    let render_roots: Vec<PathBuf> = applied_folders
        .iter()
        .flat_map(|folder| {
            DeploymentCandidate::from_path(folder, load_options).start_paths(load_options)
        })
        .collect();
    if !render_roots.is_empty() {
        let inputs =
            InputGraph::within(&version.repository_top, load_options.clone()).inputs(&render_roots);
        required.extend(inputs.files.iter().map(|file| version.working_folder.join(file)));
    }

    // If a step names a link and the change edits the file behind it, git reports only that file.
    let link_targets: Vec<PathBuf> =
        required.iter().filter_map(|file| file.canonicalize().ok()).collect();
    required.extend(link_targets);
    required.retain(|file| version.path_in_repository(file).is_some() && file.is_file());

    // Of a task runner's file, only the targets that run matter. A `package.json` is left out here
    // and so counts as a whole, because an edit of its dependencies also changes what runs.
    scripts.retain(|file, _| has_recipes(file) && !file.ends_with("package.json"));
    ShellFiles { required, possible: unnamed_scripts, recipes: scripts }
}
