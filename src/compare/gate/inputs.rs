//! The files that the scenarios of a system can read. An edit of one makes them run.

use super::{digest::digest, runbook::ShellFiles, version::Version};
use crate::{
    manifest::{
        LoadOptions, compose, home_under,
        inputs::{InputGraph, files_below},
        inventory::Candidate,
        is_manifest_name, meaning, neighbourhood, normal,
    },
    plan::spec::Property,
    scenario::{
        case::{Subject, Variant},
        monitoring::Dashboard,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

/// The digest of each file, by its path from the top of the repository.
pub(super) type Files = BTreeMap<PathBuf, String>;

pub(super) fn files(subject: &Subject, version: &Version, of_shell: &ShellFiles) -> Files {
    let is_readable = |file: &PathBuf| file.is_file() && subject.options.trust.admits_path(file);
    let mut files = Files::new();
    let found = looked_up(subject, version)
        .into_iter()
        .chain(of_shell.required.union(&of_shell.possible).cloned());
    for file in found.filter(|file| version.trust.is_inside(file)).filter(is_readable) {
        // In a runbook, a comment marks the block.
        let content = if is_manifest_name(&file) { meaning(&file) } else { fs::read(&file).ok() };
        files.insert(
            version.portable(&normal(&file)).to_owned(),
            digest((content, is_executable(&file))),
        );
    }
    for (file, running) in &of_shell.recipes {
        files.insert(version.portable(&normal(file)).to_owned(), digest(running));
    }
    for file in named(subject, version).into_iter().filter(is_readable) {
        files.insert(
            version.portable(&normal(&file)).to_owned(),
            digest((fs::read(&file).ok(), is_executable(&file))),
        );
    }
    files
}

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|about| about.permissions().mode() & 0o100 != 0)
}

/// The files that these variants are made from.
pub(super) async fn of_variants(
    subject: &Subject,
    names: &[&String],
    version: &Version,
    listing: &LoadOptions,
) -> BTreeSet<PathBuf> {
    let mut roots = Vec::new();
    for name in names {
        let Variant::Overlay(folder, _) = subject.variant(name).await else { continue };
        let project = if *name == "compose" {
            compose::files_of(&folder, version.root())
        } else {
            Vec::new()
        };
        let paths = if project.is_empty() { vec![folder] } else { project };
        roots.extend(Candidate::of_paths(&paths, listing).roots(listing));
    }
    InputGraph::within(&version.top, listing.clone()).inputs(&roots).files
}

/// The files that a team's steps name, by themselves or by their folder.
fn named(subject: &Subject, version: &Version) -> Vec<PathBuf> {
    let name = &subject.system.name;
    let folders = subject
        .config
        .named_folders(name)
        .into_iter()
        .filter(|folder| version.in_repository(folder).is_some());
    let in_folders = folders.flat_map(|folder| files_below(&folder, version.root()));
    subject.config.named_files(name).into_iter().chain(in_folders).collect()
}

/// The files that steps find by their position beside the manifests.
fn looked_up(subject: &Subject, version: &Version) -> Vec<PathBuf> {
    let system = &subject.system;
    let tree = version.folder.join(&system.tree);
    let folders = neighbourhood(&tree, version.root());
    let scenarios = || {
        system
            .documents
            .iter()
            .flat_map(|document| &document.guarantees)
            .flat_map(|guarantee| &guarantee.scenarios)
    };
    let has = |property| scenarios().any(|scenario| scenario.steps.have(property));

    let mut files = Vec::new();
    if has(Property::ReadsMonitoring) {
        files.extend(Dashboard::file_near(&tree));
    }

    let built_in = subject.config.built_in(&system.name);
    for name in built_in.into_iter().flat_map(|system| system.files) {
        files.extend(folders.iter().map(|folder| folder.join(name)));
    }

    // A runbook may use any file of the tree. Built-in steps also read kustomizations, and overlays
    // that they do not name.
    let of_tree = || files_below(&home_under(&tree, version.root()), version.root());
    if has(Property::RunsRunbook) {
        files.extend(folders.first().map(|folder| folder.join("README.md")));
        files.extend(of_tree());
    } else if built_in.is_some() {
        files.extend(
            of_tree()
                .into_iter()
                .filter(|file| file.extension().is_none_or(|extension| extension != "md")),
        );
    }
    files
}
