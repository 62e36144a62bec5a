//! Tries the change of each rule on a copy, and keeps it if the finding is gone and nothing got
//! worse.

mod outside;
mod request;
mod search;
mod tree;
mod trial;

use crate::{
    config_file,
    manifest::{
        LoadOptions,
        inventory::{Candidate, Deployment, Inventory},
        relative,
    },
    report::Fixed,
    scenario::{
        problem::Problem,
        selection::{Selection, problem_of},
    },
    targets::local::node::Scratch,
    verdicts::Exit,
};
use anyhow::Context as _;
use outside::Outside;
pub(crate) use request::Request;
use search::{Search, Target};
use std::{
    env,
    path::{Path, PathBuf},
};
use tokio_util::sync::CancellationToken;
use tree::Tree;

/// Searches for fixes, and writes them if that was asked for.
pub(crate) async fn run(
    request: &Request<'_>,
    cancel: &CancellationToken,
) -> Result<Fixed, Problem> {
    let here = env::current_dir().context("the current folder cannot be read")?;
    request.what.names(&request.config)?;
    let what = request.what.with_paths(|path| {
        if path.is_absolute() {
            Path::new(".").join(relative(&here, path))
        } else {
            path.to_owned()
        }
    });
    let names = what.names_given().to_vec();
    // The runs on a copy get the system's keys as flags, so that they read the copy's files.
    let what = match (names.first(), what.manifests_given()) {
        (Some(system), Some(_)) => what.of_system(system, &request.config),
        _ => what.clone(),
    };
    let loading = what.load_options(&request.config);
    let interrupted = || Problem {
        exit: Exit::Interrupted,
        error: anyhow::anyhow!("interrupted; no file was changed"),
    };
    let deployments = cancel
        .run_until_cancelled(deployments(&what, &loading))
        .await
        .ok_or_else(interrupted)??;
    let beside = if what.manifests_given().is_some() {
        what.reads(&request.config)
    } else {
        what.shared_files().cloned().collect()
    };
    let original = Tree::read(
        &here,
        deployments.iter().flat_map(|deployment| deployment.sources(&loading)).chain(beside),
    )?;
    let scratch = Scratch::create().context("there is no temporary folder")?;
    let file = request
        .config_file
        .or(Some(Path::new(config_file::FILE)).filter(|file| file.exists()))
        .map(|file| here.join(file));
    let evidence = ["--evidence".to_owned(), here.join(&what.evidence).display().to_string()];
    let options = |what: &Selection| [what.options(file.as_deref()), evidence.to_vec()].concat();
    let copies = scratch.path().canonicalize().context("the temporary folder cannot be read")?;
    let search = Search {
        request,
        options: options(&what.of_a_path()),
        system: what.manifests_given().map(|_| [names, options(&what)].concat()),
        outside: Outside::of(&deployments, &here, &copies, &loading),
        scratch: copies,
        here: here.clone(),
        loading: loading.clone(),
    };
    let targets =
        deployments.iter().map(|deployment| Target::of(deployment, request, &loading)).collect();
    let (tree, mut fixed) = Box::pin(search.run(&original, targets, cancel)).await?;
    if request.write && !cancel.is_cancelled() {
        fixed.written = original.write(&tree)?.iter().map(|path| relative(&here, path)).collect();
    }
    Ok(fixed)
}

async fn deployments(what: &Selection, options: &LoadOptions) -> Result<Vec<Deployment>, Problem> {
    let named = || what.names_given().iter().map(PathBuf::from).collect();
    let paths: Vec<PathBuf> =
        if what.manifests.is_empty() { named() } else { what.manifests.clone() };
    if !paths.iter().all(|path| path.exists()) || what.reads_standard_input() {
        return Err(Problem::usage(
            "fix edits your files: name one file or folder, or a system with --manifests DIR",
        ));
    }
    if !what.manifests.is_empty() {
        return Ok(vec![Candidate::of_paths(&paths, options).load(options).await]);
    }
    let inventory = Inventory::of(&paths, options).await.map_err(problem_of)?;
    if inventory.deployments.is_empty() {
        return Err(Problem {
            exit: Exit::Undecided,
            error: anyhow::anyhow!(inventory.without_redis.join("; ")),
        });
    }
    Ok(inventory.deployments)
}
