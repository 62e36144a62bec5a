//! Tries the change of each rule on a copy, and keeps it if the finding is gone and nothing got
//! worse.
//!
//! This is the `fix` command. It reads the user's files into memory (`tree`), searches for fixes
//! (`search`), and tests each one with `verify` (`trial`). The user's files change only at the end,
//! and only with `--write`.

mod outside;
mod request;
mod search;
mod tree;
mod trial;

use crate::{
    config_file::{self, Config},
    manifest::{
        LoadOptions,
        inventory::{DeploymentCandidate, DiscoveredDeployment, Inventory},
        relative,
    },
    report::FixReport,
    scenario::{
        problem::CommandError,
        selection::{Selection, manifest_problem},
    },
    targets::local::node::Scratch,
    verdicts::Exit,
};
use anyhow::Context as _;
use outside::OutsideDeployments;
pub(crate) use request::FixRequest;
use search::{FixSearch, FixTarget};
use std::{
    env,
    path::{Path, PathBuf},
};
use tokio_util::sync::CancellationToken;
use tree::FileTree;

/// Searches for fixes, and writes them if the user asked for that.
pub(crate) async fn run(
    request: &FixRequest<'_>,
    cancel: &CancellationToken,
) -> Result<FixReport, CommandError> {
    let here = env::current_dir().context("the current folder cannot be read")?;
    // Fails for a name that is unknown.
    request.selection.names(&request.config)?;

    let given = request.selection.with_paths(|path| made_relative(path, &here));
    let names = given.names_given().to_vec();
    // The runs on a copy get the system's keys as flags, so that they read the copy's files.
    let selection = match (names.first(), given.manifests_given()) {
        (Some(system), Some(_)) => given.for_system(system, &request.config),
        _ => given.clone(),
    };

    let loading = selection.load_options(&request.config);
    let loaded = cancel.run_until_cancelled(load_deployments(&selection, &loading)).await;
    let Some(deployments) = loaded else {
        return Err(CommandError {
            exit: Exit::Interrupted,
            error: anyhow::anyhow!("interrupted; no file was changed"),
        });
    };
    let deployments = deployments?;

    let further_files = further_files(&selection, &request.config);
    let sources = deployments.iter().flat_map(|deployment| deployment.sources(&loading));
    let original = FileTree::read(&here, sources.chain(further_files))?;

    let scratch = Scratch::create().context("there is no temporary folder")?;
    let copies = scratch.path().canonicalize().context("the temporary folder cannot be read")?;
    let config_path = config_path(request).map(|file| here.join(file));
    let options = verify_options(&selection.for_path_events(), config_path.as_deref(), &here);
    let system = if selection.manifests_given().is_some() {
        Some([names, verify_options(&selection, config_path.as_deref(), &here)].concat())
    } else {
        None
    };

    let search = FixSearch {
        request,
        options,
        system_arguments: system,
        outside: OutsideDeployments::find(&deployments, &here, &copies, &loading),
        scratch: copies,
        here: here.clone(),
        loading: loading.clone(),
    };
    let targets = deployments
        .iter()
        .map(|deployment| FixTarget::new(deployment, request, &loading))
        .collect();
    let (fixed_tree, mut report) = Box::pin(search.run(&original, targets, cancel)).await?;

    if request.write && !cancel.is_cancelled() {
        let written = original.write(&fixed_tree)?;
        report.written = written.iter().map(|path| relative(&here, path)).collect();
    }
    Ok(report)
}

/// Makes a path relative to `here`, so that it means the same in a copy of the files.
fn made_relative(path: &Path, here: &Path) -> PathBuf {
    if path.is_absolute() { Path::new(".").join(relative(here, path)) } else { path.to_owned() }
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
    if !selection.manifests.is_empty() {
        return Ok(vec![DeploymentCandidate::from_paths(&paths, options).load(options).await]);
    }

    let inventory = Inventory::discover(&paths, options).await.map_err(manifest_problem)?;
    if inventory.deployments.is_empty() {
        return Err(CommandError {
            exit: Exit::Undecided,
            error: anyhow::anyhow!(inventory.without_redis.join("; ")),
        });
    }
    Ok(inventory.deployments)
}

/// Returns the files that a copy needs besides the sources of the deployments.
fn further_files(selection: &Selection, config: &Config) -> Vec<PathBuf> {
    if selection.manifests_given().is_some() {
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

/// Returns the options of `verify` for a run on a copy. Evidence goes to the user's own folder.
fn verify_options(selection: &Selection, config_path: Option<&Path>, here: &Path) -> Vec<String> {
    let mut options = selection.verify_arguments(config_path);
    options.push("--evidence".to_owned());
    options.push(here.join(&selection.evidence).display().to_string());
    options
}
