//! Lists the files that the scenarios of a system can read. If a change edits one of these files,
//! `gate` must run the scenarios.

use super::{digest::digest, runbook::ShellFiles, version::VersionCheckout};
use redis_conformance_manifest::{
    LoadOptions, compose, folders_near,
    inputs::{InputGraph, files_below},
    inventory::DeploymentCandidate,
    is_manifest_name, kustomize_root_under, normalize_path, significant_content,
};
use redis_conformance_monitoring::Dashboard;
use redis_conformance_plan::spec::Property;
use redis_conformance_scenario::{
    case::{Subject, Variant},
    named_files::{named_files, named_folders},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

/// The permission bit that lets the owner execute a file.
const OWNER_EXECUTE: u32 = 0o100;

/// One thing that the results of a run depend on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum RunInput {
    /// An object that Redis needs or that a scenario can read, by its key.
    Object(String),
    /// How the applications connect to Redis.
    Clients,
    /// The settings of the config file.
    Settings,
    /// A file that a scenario can read, or of a program that runs in place of an image. It is
    /// relative to the top of the repository.
    File(PathBuf),
    /// The objects of a variant that a scenario uses.
    Variant(String),
}

/// The digest of each file, by its path from the top of the repository.
pub(super) type FileDigests = BTreeMap<PathBuf, String>;

/// Returns the digest of each file that the scenarios of a system can read.
pub(super) fn file_digests(
    subject: &Subject,
    version: &VersionCheckout,
    shell_files: &ShellFiles,
) -> FileDigests {
    let is_readable = |file: &Path| file.is_file() && subject.options.trust.admits_path(file);
    let portable_path = |file: &Path| version.portable_path(&normalize_path(file)).to_owned();
    let mut digests = FileDigests::new();

    // First the files that steps find by convention, and those that shell steps may use.
    let mut indirect_files = files_beside_manifests(subject, version);
    indirect_files.extend(shell_files.required.union(&shell_files.possible).cloned());
    for file in indirect_files {
        if version.trust.is_inside_repository(&file) && is_readable(&file) {
            // Comments are ignored only in manifests. In a runbook, a comment marks the code block
            // that a step runs.
            let content = if is_manifest_name(&file) {
                significant_content(&file)
            } else {
                fs::read(&file).ok().map(without_blank_lines_if_text)
            };
            digests.insert(portable_path(&file), digest((content, is_executable(&file))));
        }
    }

    // In the file of a task runner, such as a Makefile, only the recipes that run count. This
    // replaces any digest of the whole file from above.
    for (file, running_recipes) in &shell_files.recipes {
        digests.insert(portable_path(file), digest(running_recipes));
    }

    // A file that the config file names counts byte for byte, whatever digest it got above.
    for file in files_named_by_steps(subject, version) {
        if is_readable(&file) {
            digests
                .insert(portable_path(&file), digest((fs::read(&file).ok(), is_executable(&file))));
        }
    }
    digests
}

fn without_blank_lines_if_text(content: Vec<u8>) -> Vec<u8> {
    match String::from_utf8(content) {
        Ok(text) => without_blank_lines(&text).into_bytes(),
        Err(error) => error.into_bytes(),
    }
}

/// Keeps a blank line only after a backslash, where it ends a shell command.
pub(super) fn without_blank_lines(text: &str) -> String {
    let mut kept = String::new();
    for line in text.split_inclusive('\n') {
        if !line.trim().is_empty() || kept.ends_with("\\\n") {
            kept.push_str(line);
        }
    }
    kept
}

pub(super) fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.permissions().mode() & OWNER_EXECUTE != 0)
}

/// Returns the files that these variants of a system are made from. A variant is another form of
/// the system's manifests, such as a kustomize overlay.
pub(super) async fn variant_sources(
    subject: &Subject,
    variant_names: &[&String],
    version: &VersionCheckout,
    load_options: &LoadOptions,
) -> BTreeSet<PathBuf> {
    let mut entry_points = Vec::new();
    for name in variant_names {
        let Variant::Overlay(folder, _) = subject.variant(name).await else { continue };
        // The variant `compose` is special: it stands for the Compose files near the manifests.
        let compose_files = if *name == "compose" {
            compose::files_of(&folder, version.working_folder_as_root())
        } else {
            Vec::new()
        };
        let paths = if compose_files.is_empty() { vec![folder] } else { compose_files };
        entry_points.extend(
            DeploymentCandidate::from_paths(&paths, load_options).start_paths(load_options),
        );
    }
    InputGraph::within(&version.repository_top, load_options.clone()).inputs(&entry_points).files
}

/// Returns the files that the custom steps of the config file name, directly or by their folder.
fn files_named_by_steps(subject: &Subject, version: &VersionCheckout) -> Vec<PathBuf> {
    let system = &subject.system.name;
    let mut files = named_files(&subject.config, system);
    for folder in named_folders(&subject.config, system) {
        if version.path_in_repository(&folder).is_some() {
            files.extend(files_below(&folder, version.working_folder_as_root()));
        }
    }
    files
}

/// Returns the files that steps find by their position beside the manifests.
fn files_beside_manifests(subject: &Subject, version: &VersionCheckout) -> Vec<PathBuf> {
    let tree = version.working_folder.join(&subject.system.tree);
    let nearby_folders = folders_near(&tree, version.working_folder_as_root());

    let mut files = Vec::new();
    if has_step_with(subject, Property::ReadsMonitoring) {
        files.extend(Dashboard::file_near(&tree));
    }

    let built_in = subject.config.built_in(&subject.system.name);
    if let Some(system) = built_in {
        for name in system.files {
            files.extend(nearby_folders.iter().map(|folder| folder.join(name)));
        }
    }

    // For an overlay, this lists a wider folder: the one that also holds the bases it builds on.
    let files_in_tree = || {
        files_below(
            &kustomize_root_under(&tree, version.working_folder_as_root()),
            version.working_folder_as_root(),
        )
    };
    if has_step_with(subject, Property::RunsRunbook) {
        // A runbook may use any file of the tree.
        files.extend(nearby_folders.first().map(|folder| folder.join("README.md")));
        files.extend(files_in_tree());
    } else if built_in.is_some() {
        // Built-in steps also read kustomizations, and overlays that they do not name.
        files.extend(files_in_tree().into_iter().filter(|file| !is_markdown(file)));
    }
    files
}

fn has_step_with(subject: &Subject, property: Property) -> bool {
    subject
        .system
        .documents
        .iter()
        .flat_map(|document| &document.guarantees)
        .flat_map(|guarantee| &guarantee.scenarios)
        .any(|scenario| scenario.steps.any_has(property))
}

fn is_markdown(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "md")
}
