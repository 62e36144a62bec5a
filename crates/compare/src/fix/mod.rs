//! Tries the change of each rule on a copy, and keeps it if the finding is gone and nothing got
//! worse.
//!
//! This is the `fix` command. It reads the user's files into memory (`tree`), searches for fixes
//! (`search`), and tests each one with `verify` (`trial`). The user's files change only at the end,
//! and only with `--write`.
//!
//! The user names either paths, or a system with `--manifests`. A system has guarantees of its own,
//! which are tested too.

mod outside;
mod request;
mod search;
mod tree;
mod trial;

use anyhow::Context as _;
use outside::OutsideDeployments;
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{
    LoadOptions,
    inventory::{DeploymentCandidate, DiscoveredDeployment, Inventory},
    relative,
};
use redis_conformance_plan::{config_file, config_file::Config};
use redis_conformance_report::FixReport;
use redis_conformance_scenario::{
    problem::CommandError,
    selection::{Selection, manifest_problem},
};
use redis_conformance_verdicts::Exit;
pub use request::FixRequest;
use search::{FixSearch, FixTarget};
use std::{
    env,
    path::{Path, PathBuf},
};
use tokio_util::sync::CancellationToken;
use tree::FileTree;

/// Searches for fixes, and writes them if the user asked for that. They are tried on copies in the
/// temporary folder `scratch`.
pub async fn run(
    request: &FixRequest<'_>,
    scratch: &Path,
    cancel: &CancellationToken,
) -> Result<FixReport, CommandError> {
    let current_folder = env::current_dir().context("the current folder cannot be read")?;
    // Only the error is of interest: a name that is neither a known system nor a path.
    request.selection.names(&request.config)?;

    let relative_selection =
        request.selection.with_paths(|path| made_relative(path, &current_folder));
    let names = relative_selection.names_given().to_vec();
    // For a system, the settings in its entry of the config file, such as `values`, go into the
    // selection. The runs on a copy then get them as flags, and so read the copy's files.
    let selection = match (names.first(), relative_selection.last_manifests_path()) {
        (Some(system), Some(_)) => relative_selection.for_system(system, &request.config),
        _ => relative_selection.clone(),
    };

    let load_options = selection.load_options(&request.config);
    let loaded = cancel.run_until_cancelled(load_deployments(&selection, &load_options)).await;
    let Some(deployments) = loaded else {
        return Err(CommandError {
            exit: Exit::Interrupted,
            error: anyhow::anyhow!("interrupted; no file was changed"),
        });
    };
    let deployments = deployments?;

    let extra_files = extra_files_to_copy(&selection, &request.config);
    let sources = deployments.iter().flat_map(|deployment| deployment.sources(&load_options));
    let original = FileTree::read(&current_folder, sources.chain(extra_files))?;

    let copies_folder = scratch.canonicalize().context("the temporary folder cannot be read")?;
    let config_path = config_path(request).map(|file| current_folder.join(file));

    // Each deployment is tested by its path, with disruptions such as a deleted pod. A system is
    // also tested by its name, which runs its guarantees.
    let path_arguments =
        verify_options(&selection.for_path_events(), config_path.as_deref(), &current_folder);
    let names_a_system = selection.last_manifests_path().is_some();
    let system_arguments = if names_a_system {
        Some([names, verify_options(&selection, config_path.as_deref(), &current_folder)].concat())
    } else {
        None
    };

    let search = FixSearch {
        request,
        path_arguments,
        system_arguments,
        outside: OutsideDeployments::find(
            &deployments,
            &current_folder,
            &copies_folder,
            &load_options,
        ),
        copies_folder,
        current_folder: current_folder.clone(),
        load_options: load_options.clone(),
        redactor: Redactor::default(),
    };
    let targets = deployments
        .iter()
        .map(|deployment| FixTarget::new(deployment, request, &load_options))
        .collect();
    let (fixed_tree, mut report) = Box::pin(search.run(&original, targets, cancel)).await?;

    if request.write && !cancel.is_cancelled() {
        let written = original.write(&fixed_tree)?;
        report.written = written.iter().map(|path| relative(&current_folder, path)).collect();
    }
    Ok(report)
}

/// Makes a path relative to the current folder, so that it means the same in a copy of the files.
fn made_relative(path: &Path, current_folder: &Path) -> PathBuf {
    if path.is_absolute() {
        Path::new(".").join(relative(current_folder, path))
    } else {
        path.to_owned()
    }
}

/// Loads the deployments at the paths that the user named.
async fn load_deployments(
    selection: &Selection,
    options: &LoadOptions,
) -> Result<Vec<DiscoveredDeployment>, CommandError> {
    let paths: Vec<PathBuf> = if selection.manifests.is_empty() {
        selection.names_given().iter().map(PathBuf::from).collect()
    } else {
        selection.manifests.clone()
    };
    if !paths.iter().all(|path| path.exists()) || selection.reads_standard_input() {
        return Err(CommandError::usage(
            "fix edits your files: name one file or folder, or a system with --manifests DIR",
        ));
    }

    // All paths of `--manifests` together are the one deployment of a system.
    if !selection.manifests.is_empty() {
        return Ok(vec![DeploymentCandidate::from_paths(&paths, options).load(options).await]);
    }

    let inventory = Inventory::discover(&paths, options).await.map_err(manifest_problem)?;
    if inventory.deployments.is_empty() {
        return Err(CommandError {
            exit: Exit::Undecided,
            error: anyhow::anyhow!(inventory.no_redis_messages().join("; ")),
        });
    }
    Ok(inventory.deployments)
}

/// Returns the files that a copy needs besides the sources of the deployments: for a system, all
/// that a run of it reads, and otherwise the files of `--with` and `--values`.
fn extra_files_to_copy(selection: &Selection, config: &Config) -> Vec<PathBuf> {
    if selection.last_manifests_path().is_some() {
        selection.input_paths(config)
    } else {
        selection.shared_files().cloned().collect()
    }
}

/// Returns the file of `--config`, or else the default config file if it exists.
fn config_path<'a>(request: &FixRequest<'a>) -> Option<&'a Path> {
    let default = Path::new(config_file::FILE);
    match request.config_file {
        Some(file) => Some(file),
        None if default.exists() => Some(default),
        None => None,
    }
}

/// Returns the options of `verify` for a run on a copy. `--evidence` is made absolute, so that the
/// files which document the run go to the user's own folder, and not into the temporary copy.
fn verify_options(
    selection: &Selection,
    config_path: Option<&Path>,
    current_folder: &Path,
) -> Vec<String> {
    let mut options = selection.verify_arguments(config_path);
    options.push("--evidence".to_owned());
    options.push(current_folder.join(&selection.evidence).display().to_string());
    options
}
