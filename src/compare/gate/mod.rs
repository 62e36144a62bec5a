//! Runs the manifests as they were before a change and as they are after it, and reports what got
//! worse.

mod applications;
mod budget;
mod called;
mod charts;
mod configs;
mod diff;
mod digest;
mod early;
mod forms;
mod gaps;
mod inputs;
mod jobs;
mod judge;
mod limits;
mod loss;
mod moved;
mod past;
mod provides;
mod races;
mod recipes;
mod releases;
mod repaired;
mod request;
mod rules;
mod runbook;
mod schedule;
mod set;
mod sets;
mod sharing;
mod shell_words;
mod side;
mod state;
mod stock;
mod summary;
mod systems;
mod tried;
mod unguarded;
mod unread;
mod untrusted;
mod uses;
mod values;
mod version;

use crate::{
    compare::versions::Repository, config_file, manifest::normal, report::Compared,
    scenario::problem::Problem, targets::local::node::Scratch, verdicts::change::Changes,
};
use anyhow::Context as _;
pub(crate) use request::Request;
use set::Set;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    thread,
};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use version::Version;

/// What is compared, by the commits' names.
struct Ends {
    base: String,
    head: String,
}

/// Fills in what the change does.
pub(crate) fn compare(
    mut asked: Request<'_>,
    runtime: &Runtime,
    cancel: &CancellationToken,
    compared: &mut Compared,
) -> Result<(), Problem> {
    if asked.what.reads_standard_input() {
        return Err(Problem::usage(
            "gate takes both versions of the manifests from git; name their path instead of `-`",
        ));
    }
    let here = asked.here;
    let repository = Repository::of(here).map_err(anyhow::Error::from)?;
    let ends = ends(&asked, &repository, compared)?;
    let changed = repository.changed(&ends.base, &ends.head).map_err(anyhow::Error::from)?;
    // Without a name the whole repository is meant, wherever the user stands.
    if !asked.what.names_given().is_empty() || asked.config.is_some() {
        compared.folder.clone_from(&repository.below);
    }
    // Each version has its own copy of every file of the repository, however the user names it.
    let in_version = |path: &Path| {
        let whole = normal(&here.join(path));
        let is_meant_from_here =
            path.is_relative() && (compared.folder == repository.below || !whole.exists());
        match whole.strip_prefix(&repository.top) {
            Ok(below) if !is_meant_from_here => compared
                .folder
                .iter()
                .map(|_| Path::new(".."))
                .chain([below, ".".as_ref()])
                .collect::<PathBuf>()
                .components()
                .collect(),
            Err(_) if whole.exists() => whole,
            _ => path.to_owned(),
        }
    };
    (asked.what, asked.config) =
        (asked.what.with_paths(in_version), asked.config.as_deref().map(in_version));
    if changed.is_empty() {
        return Ok(());
    }
    let scratch = Scratch::create().context("there is no temporary folder")?;
    let folder = scratch.path().canonicalize().context("the temporary folder cannot be read")?;
    let version = |side, id| {
        Version::write(&repository, id, side, &folder, &compared.folder, &asked.what.trust)
            .map_err(anyhow::Error::from)
    };
    let (before, after) = thread::scope(|scope| {
        let (base, head) = (scope.spawn(|| version(0, &ends.base)), version(1, &ends.head));
        (base.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), head)
    });
    let versions = [before?, after?];
    let config_files = repository.files_named(config_file::FILE).map_err(anyhow::Error::from)?;
    let unused =
        configs::choose(&mut asked, &versions, &config_files, &changed, &mut compared.changes);
    test(&mut asked, runtime, cancel, versions, &changed, &unused, &mut compared.changes)
}

/// The commits, and in the report their names as a reader knows them.
fn ends(
    asked: &Request<'_>,
    repository: &Repository,
    compared: &mut Compared,
) -> Result<Ends, Problem> {
    if asked.staged && asked.base == "HEAD" && repository.is_new() {
        compared.base = "nothing: this is the first commit".into();
        compared.head = "what is staged".into();
        let [base, head] =
            [repository.nothing(), repository.staged()].map(|id| id.map_err(anyhow::Error::from));
        return Ok(Ends { base: base?, head: head? });
    }
    let named = repository.commit(asked.base).map_err(anyhow::Error::from)?;
    let commit = repository.commit("HEAD").map_err(anyhow::Error::from)?;
    let short = |id: &str| id.chars().take(9).collect::<String>();
    // What others have done to the base since is no part of this change.
    let fork = repository.fork(&named, &commit);
    if fork.is_none() {
        let remedy =
            "get the whole history: `git fetch --unshallow`, or `fetch-depth: 0` in GitHub Actions";
        compared.changes.undecided.push(format!(
            "this clone does not show where the change left {}; {remedy}",
            asked.base
        ));
    }
    let base = fork.unwrap_or(named);
    compared.base = format!("{} ({})", asked.base, short(&base));
    if asked.staged {
        compared.head = "what is staged".into();
        return Ok(Ends { base, head: repository.staged().map_err(anyhow::Error::from)? });
    }
    let uncommitted = repository.uncommitted().map_err(anyhow::Error::from)?;
    if uncommitted > 0 {
        let files = if uncommitted == 1 {
            "1 file has".to_owned()
        } else {
            format!("{uncommitted} files have")
        };
        compared
            .changes
            .remarks
            .push(format!("{files} changes that are not committed and were not tested"));
    }
    compared.head = format!("HEAD ({})", short(&commit));
    Ok(Ends { base, head: commit })
}

fn test(
    asked: &mut Request<'_>,
    runtime: &Runtime,
    cancel: &CancellationToken,
    mut versions: [Version; 2],
    changed: &[PathBuf],
    unused: &configs::Unused,
    changes: &mut Changes,
) -> Result<(), Problem> {
    let mut configs = configs::read(asked, &versions, unused, changes)?;
    configs::backdate_built_ins(asked, &versions, &mut configs)?;
    applications::choose(asked, &configs, changes)?;
    if asked.what.names.is_empty() && !asked.what.guarantees.is_empty() {
        let mut names = BTreeSet::new();
        for (config, version) in configs.iter().zip(&versions) {
            names.extend(systems::with_guarantees(&asked.what, config, version)?);
        }
        asked.what.names = Vec::from_iter(names);
    }
    let asked = &*asked;
    systems::refuse_examples(asked, &configs, &versions[1])?;
    if !asked.trust_change {
        untrusted::confine(&mut versions, asked, &configs[0], asked.variables, changes)?;
    }
    let rendering = Box::pin(sets::sets(asked, &mut versions, changed, changes));
    let mut sets = runtime
        .block_on(cancel.run_until_cancelled(rendering))
        .ok_or_else(Problem::interrupted)??;
    // So far, only a broken base makes the comparison partial.
    if changes.is_partial {
        repaired::check_features(&versions, changed, &sets, changes);
    }
    untrusted::hold_back_programs(&mut versions, changed, &mut sets, changes)?;
    let sets: Vec<Set> = sets.into_iter().filter(Set::differs).collect();
    unused.report(&versions, changed, &sets, changes);

    let runs = tried::Runs::new(&versions, &configs, asked);
    let ended = runtime.block_on(Box::pin(schedule::test(&runs, &sets, cancel, changes)));
    runs.cache.save();

    for set in &sets {
        values::point_at_edits(set, &versions, changed, changes);
    }
    changes.remarks.sort();
    changes.remarks.dedup();
    ended
}
