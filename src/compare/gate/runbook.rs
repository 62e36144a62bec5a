//! The procedures of a system's runbook, and the files of the repository that they and other shell
//! steps use.

use super::{
    called::{Used, used_by},
    recipes::has_recipes,
    version::Version,
};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        LoadOptions,
        inputs::{InputGraph, files_below},
        inventory::Candidate,
        neighbourhood, normal,
    },
    plan::spec::{Property, Scenario, System},
    scenario::{
        case::Subject,
        runbook::Document,
        steps::runbook::{CERTIFICATE_PROCEDURE, runbook_root},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

/// A block of commands that a step can name.
pub(super) struct Procedure {
    id: String,
    pub(super) script: String,
    /// The `README.md` that has it.
    runbook: PathBuf,
}

/// Empty if no step runs the runbook.
pub(super) fn procedures(system: &System, root: &Root) -> Vec<Procedure> {
    let mut all = Vec::new();
    if ids_in_steps(system).is_empty() {
        return all;
    }
    for folder in neighbourhood(&system.tree, root) {
        let runbook = folder.join("README.md").under(root);
        let Ok(document) = Document::read(&runbook) else { continue };
        for block in document.blocks {
            all.extend(block.id.map(|id| Procedure {
                id,
                script: block.text,
                runbook: runbook.clone(),
            }));
        }
    }
    all
}

fn scenarios(system: &System) -> impl Iterator<Item = &Arc<Scenario>> {
    system
        .documents
        .iter()
        .flat_map(|document| &document.guarantees)
        .flat_map(|guarantee| &guarantee.scenarios)
}

fn ids_in_steps(system: &System) -> BTreeSet<&str> {
    let running = scenarios(system)
        .flat_map(|scenario| &scenario.steps)
        .filter(|step| Property::RunsRunbook.is_of(step));
    running
        .map(|step| Property::RunsRunbook.first_argument(step).unwrap_or(CERTIFICATE_PROCEDURE))
        .collect()
}

/// The commands that the features run outside any pod.
fn commands_in_steps(system: &System) -> Vec<&str> {
    let mut commands = Vec::new();
    for step in scenarios(system).flat_map(|scenario| &scenario.steps) {
        if Property::RunsDocString.is_of(step) {
            commands.extend(step.docstring.as_deref());
        }
        commands.extend(Property::RunsLocalCommand.first_argument(step));
    }
    commands
}

/// Those, and the procedures that the features name.
pub(super) fn scripts_in_steps(system: &System, root: &Root) -> Vec<String> {
    let ids = ids_in_steps(system);
    let named = procedures(system, root)
        .into_iter()
        .filter(|procedure| ids.contains(procedure.id.as_str()));
    named
        .map(|procedure| procedure.script)
        .chain(commands_in_steps(system).into_iter().map(str::to_owned))
        .collect()
}

/// The files of a repository that the shell steps of a system may use.
#[derive(Default)]
pub(super) struct ShellFiles {
    /// Those that they call, name or apply.
    pub(super) required: BTreeSet<PathBuf>,
    /// Scripts that only a computed name can lead to.
    pub(super) possible: BTreeSet<PathBuf>,
    /// Of each task runner's file, the part that runs.
    pub(super) recipes: BTreeMap<PathBuf, String>,
}

pub(super) fn shell_files(
    subject: &Subject,
    version: &Version,
    listing: &LoadOptions,
) -> ShellFiles {
    let ids = ids_in_steps(&subject.system);
    let mut procedures = procedures(&subject.system, version.root());
    procedures.retain(|procedure| ids.contains(procedure.id.as_str()));
    let mut commands = commands_in_steps(&subject.system);
    commands.extend(procedures.iter().map(|procedure| procedure.script.as_str()));
    if commands.is_empty() {
        return ShellFiles::default();
    }

    let mut starts = vec![normal(&version.folder.join(subject.config.root()))];
    starts.extend(procedures.iter().map(|procedure| runbook_root(&procedure.runbook)));
    let mut of_repository = files_below(&version.top, version.root());
    of_repository
        .retain(|file| !file.is_symlink() || file.is_file() && version.trust.is_inside(file));
    let Used { mut scripts, data: mut required, applied, unnamed_scripts } =
        used_by(&commands, &starts, of_repository);
    required.extend(scripts.keys().cloned());

    let roots: Vec<PathBuf> = applied
        .iter()
        .flat_map(|folder| Candidate::named(folder, listing).roots(listing))
        .collect();
    if !roots.is_empty() {
        let of_applied = InputGraph::within(&version.top, listing.clone()).inputs(&roots).files;
        required.extend(of_applied.iter().map(|file| version.folder.join(file)));
    }

    // Git names the target of a link as changed.
    let targets: Vec<PathBuf> =
        required.iter().filter_map(|file| file.canonicalize().ok()).collect();
    required.extend(targets);
    required.retain(|file| version.in_repository(file).is_some() && file.is_file());
    // The dependencies in a `package.json` run too.
    scripts.retain(|file, _| has_recipes(file) && !file.ends_with("package.json"));
    ShellFiles { required, possible: unnamed_scripts, recipes: scripts }
}
