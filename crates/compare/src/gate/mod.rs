//! Runs the manifests as they were before a change and as they are after it, and reports what got
//! worse.
//!
//! [`compare`] copies both versions out of git. [`test_versions`] then has four stages: it lists
//! the edits (`edits.rs`), plans the runs (`plan.rs`), runs them (`schedule.rs`), and accounts for
//! each edit (`account/`).
//!
//! The results go into [`Changes`], together with remarks and the reasons why the change is
//! undecided.

mod account;
mod admission;
mod applications;
mod applied_objects;
mod base_need;
mod blocked;
mod build_context;
mod charts;
mod configs;
mod diff;
mod digest;
mod early;
mod edits;
mod equal_sides;
mod flattened;
mod forms;
mod gaps;
mod inputs;
mod jobs;
mod judge;
mod left_out;
mod lesser_loss;
mod limits;
mod loss;
mod moved;
mod optional_events;
mod order;
mod plan;
mod predictions;
mod programs;
mod promises;
mod provides;
mod races;
mod recipes;
mod releases;
mod repaired;
mod request;
mod results;
mod rules;
mod runbook;
mod runs;
mod schedule;
mod set;
mod sets;
mod sharing;
mod shell_words;
mod side;
mod state;
mod summary;
mod systems;
mod uncommitted;
mod unguarded;
mod unread;
mod untrusted;
mod used_files;
mod uses;
mod values;
mod verdict_cache;
mod version;

use crate::versions::{Repository, VersionError};
use anyhow::Context as _;
use diff::Diff;
use judge::ChangeJudge;
use plan::GatePlan;
use redis_conformance_manifest::{ChartOptions, LoadOptions, normalize_path};
use redis_conformance_plan::{config_file, config_file::Config};
use redis_conformance_report::Compared;
use redis_conformance_scenario::problem::CommandError;
use redis_conformance_verdicts::change::Changes;
pub use request::GateRequest;
use set::ComparedSet;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    thread,
};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use version::{Side, VersionCheckout};

/// How many characters of a commit id the report shows.
const SHORT_ID_LENGTH: usize = 9;

/// The git ids of the two commits or trees that are compared.
struct ComparedCommits {
    base: String,
    head: String,
}

/// Both versions of the repository, ready to be rendered.
struct GitChange {
    versions: [VersionCheckout; 2],
    changed_files: Vec<PathBuf>,
    configs: [Config; 2],
    unused_configs: configs::UnusedConfigs,
}

/// Compares the base with the change, and writes the result into `report`. Both versions are
/// copied into the temporary folder `scratch`.
pub fn compare(
    mut request: GateRequest<'_>,
    scratch: &Path,
    runtime: &Runtime,
    cancel: &CancellationToken,
    report: &mut Compared,
) -> Result<(), CommandError> {
    if request.selection.reads_standard_input() {
        return Err(CommandError::usage(
            "gate takes both versions of the manifests from git; name their path instead of `-`",
        ));
    }

    let current_folder = request.current_folder;
    let repository = Repository::of(current_folder).map_err(anyhow::Error::from)?;
    let commits = resolve_commits(&request, &repository, report).map_err(anyhow::Error::from)?;
    let changed_files =
        repository.changed(&commits.base, &commits.head).map_err(anyhow::Error::from)?;

    // `report.folder` is the folder of the repository that all paths are relative to. It stays the
    // top, and the whole repository is compared, unless the user names a path, a system or a config
    // file. Then it is the user's current folder.
    if !request.selection.names_given().is_empty() || request.config.is_some() {
        let current_subfolder = &repository.below;
        report.folder.clone_from(current_subfolder);
    }
    let in_version =
        |path: &Path| path_in_version(path, current_folder, &repository, &report.folder);
    request.selection = request.selection.with_paths(in_version);
    request.config = request.config.as_deref().map(in_version);

    let scratch = scratch.canonicalize().context("the temporary folder cannot be read")?;
    if !request.staged {
        let check = check_working_tree(&request, &repository, &commits.head, &scratch, report);
        runtime
            .block_on(cancel.run_until_cancelled(Box::pin(check)))
            .ok_or_else(CommandError::interrupted)??;
    }
    if changed_files.is_empty() {
        return Ok(());
    }

    let versions = write_versions(&request, &repository, &commits, &scratch, &report.folder)
        .map_err(anyhow::Error::from)?;
    let changes = &mut report.changes;
    let change = prepare_change(&mut request, &repository, versions, changed_files, changes)?;
    runtime.block_on(Box::pin(test_versions(&request, change, cancel, changes)))
}

/// Chooses and reads the config files of both versions, and completes the request.
fn prepare_change(
    request: &mut GateRequest<'_>,
    repository: &Repository,
    mut versions: [VersionCheckout; 2],
    changed_files: Vec<PathBuf>,
    changes: &mut Changes,
) -> Result<GitChange, CommandError> {
    let mut config_files = Vec::new();
    for name in [config_file::FILE, config_file::MISNAMED_FILE] {
        config_files.extend(repository.files_named(name).map_err(anyhow::Error::from)?);
    }
    // This may also set `request.config`.
    let unused_configs =
        configs::choose(request, &versions, &config_files, &changed_files, changes);
    let configs = prepare_configs(request, &mut versions, &unused_configs, changes)?;
    Ok(GitChange { versions, changed_files, configs, unused_configs })
}

/// Lists the edits from the commit `head` to the working tree. If one needs a test, the report gets
/// an untested edit.
async fn check_working_tree(
    request: &GateRequest<'_>,
    repository: &Repository,
    head: &str,
    scratch: &Path,
    report: &mut Compared,
) -> Result<(), CommandError> {
    let files =
        uncommitted::files(repository, request, &report.folder).map_err(anyhow::Error::from)?;
    if files.is_empty() {
        return Ok(());
    }

    let commits = ComparedCommits { base: head.to_owned(), head: head.to_owned() };
    let scratch = scratch.join("working-tree");
    let versions = write_versions(request, repository, &commits, &scratch, &report.folder)
        .map_err(anyhow::Error::from)?;
    uncommitted::apply(&files, repository, &versions[Side::Change])
        .context("the working tree cannot be copied")?;

    let mut request = request.clone();
    let mut listed = Changes::default();
    let listing =
        match prepare_change(&mut request, repository, versions, files.clone(), &mut listed) {
            Ok(mut change) => Box::pin(list_edits(&request, &mut change, &mut listed)).await,
            Err(problem) => Err(problem),
        };
    match listing {
        Ok(sets) if sets.is_empty() && listed.undecided.is_empty() => return Ok(()),
        Ok(_) => {}
        Err(problem) => {
            let remark = format!("the working tree cannot be read: {:#}", problem.error);
            report.changes.remarks.push(remark);
        }
    }
    report.changes.edits.push(uncommitted::untested_edit(&files, &listed));
    Ok(())
}

/// Finds the commits to compare, and writes their readable names into the report.
fn resolve_commits(
    request: &GateRequest<'_>,
    repository: &Repository,
    report: &mut Compared,
) -> Result<ComparedCommits, VersionError> {
    if request.staged && request.base == "HEAD" && repository.is_new() {
        report.base = "nothing: this is the first commit".into();
        report.head = "what is staged".into();
        let empty_tree = repository.nothing();
        let staged_tree = repository.staged();
        return Ok(ComparedCommits { base: empty_tree?, head: staged_tree? });
    }

    let named_base = repository.commit(request.base)?;
    let head = repository.commit("HEAD")?;

    // Commits that were added to the base after the fork point are no part of this change.
    let fork_point = repository.fork(&named_base, &head);
    if fork_point.is_none() {
        let remedy =
            "get the whole history: `git fetch --unshallow`, or `fetch-depth: 0` in GitHub Actions";
        report.changes.undecided.push(format!(
            "this clone does not show where the change left {}; {remedy}",
            request.base
        ));
    }
    let base = fork_point.unwrap_or(named_base);
    report.base = format!("{} ({})", request.base, short_id(&base));

    if request.staged {
        report.head = "what is staged".into();
        return Ok(ComparedCommits { base, head: repository.staged()? });
    }

    report.head = format!("HEAD ({})", short_id(&head));
    Ok(ComparedCommits { base, head })
}

fn short_id(id: &str) -> String {
    id.chars().take(SHORT_ID_LENGTH).collect()
}

/// Rewrites a path of the command line so that each version finds its own copy of the file, however
/// the user named it. In a repository at `/repo`, for example, `/repo/deploy` becomes `deploy`.
///
/// `subfolder` is the folder of the repository from which the versions resolve their paths.
fn path_in_version(
    path: &Path,
    current_folder: &Path,
    repository: &Repository,
    subfolder: &Path,
) -> PathBuf {
    let absolute = normalize_path(&current_folder.join(path));
    let Ok(from_top) = absolute.strip_prefix(&repository.top) else {
        // The path leads out of the repository, so both versions share the one real file.
        return if absolute.exists() { absolute } else { path.to_owned() };
    };

    // A relative path is already right if the versions start from the current folder. One that does
    // not exist is kept too, because it may be no path at all but the name of a system.
    let resolves_from_current_folder = subfolder == repository.below;
    if path.is_relative() && (resolves_from_current_folder || !absolute.exists()) {
        return path.to_owned();
    }

    // Go up from `subfolder` to the top, and down to the file. The final `.` keeps the path of the
    // top itself from being empty, and `components` drops it from any other path.
    let up_to_top = subfolder.iter().map(|_| Path::new(".."));
    let from_subfolder: PathBuf = up_to_top.chain([from_top, Path::new(".")]).collect();
    from_subfolder.components().collect()
}

/// Writes both versions into `scratch`, in parallel.
fn write_versions(
    request: &GateRequest<'_>,
    repository: &Repository,
    commits: &ComparedCommits,
    scratch: &Path,
    subfolder: &Path,
) -> Result<[VersionCheckout; 2], VersionError> {
    let trust = &request.selection.trust;
    let write =
        |side, id: &str| VersionCheckout::write(repository, id, side, scratch, subfolder, trust);
    thread::scope(|scope| {
        let base_thread = scope.spawn(|| write(Side::Base, &commits.base));
        let change = write(Side::Change, &commits.head);
        let base = base_thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok([base?, change?])
    })
}

/// Reads the config files of both versions, and completes the request with what they say.
fn prepare_configs(
    request: &mut GateRequest<'_>,
    versions: &mut [VersionCheckout; 2],
    unused_configs: &configs::UnusedConfigs,
    changes: &mut Changes,
) -> Result<[Config; 2], CommandError> {
    let mut configs = configs::read(request, versions, unused_configs, changes)?;
    configs::declare_built_ins_in_base(request, versions, &mut configs)?;

    applications::choose(request, &configs, changes)?;
    select_systems_by_guarantee(request, &configs, versions)?;
    systems::refuse_examples(request, &configs, &versions[Side::Change])?;

    // The change may come from anyone, so restrict what it can reach before it is rendered.
    if !request.trust_change {
        untrusted::confine(versions, request, &configs[Side::Base], request.variables, changes)?;
    }
    Ok(configs)
}

/// Lists the edits, plans the runs, runs them, and accounts for each edit in `changes`.
async fn test_versions(
    request: &GateRequest<'_>,
    mut change: GitChange,
    cancel: &CancellationToken,
    changes: &mut Changes,
) -> Result<(), CommandError> {
    let listing = Box::pin(list_edits(request, &mut change, changes));
    let sets =
        cancel.run_until_cancelled(listing).await.ok_or_else(CommandError::interrupted)??;
    let GitChange { versions, changed_files, configs, .. } = &change;

    let plan = GatePlan::new(&sets, configs, request);

    // An error of the runs is returned last, so that the results so far are cached and reported.
    let runs = runs::GateRuns::new(versions, configs, request);
    let judge = ChangeJudge { configs, request, sets: &sets };
    predictions::announce(&judge);
    let (finished, outcome) = schedule::run_plan(&runs, &judge, &plan, cancel, changes).await;
    runs.cache.save();

    account::record(&judge, &plan, &finished, changes);
    for set in &sets {
        values::point_at_edits(set, versions, changed_files, changes);
    }
    predictions::mark_old_warnings(&judge, changes);
    for set in &sets {
        values::point_at_patches(set, &versions[Side::Change], changed_files, changes);
    }
    order::sort_findings(changes);
    let states = sets.iter().flat_map(|set| set.states.iter().flatten());
    changes.reword_remarks(states.map(|state| &state.applications.wording));
    changes.remarks.sort();
    changes.remarks.dedup();
    outcome
}

/// Renders both versions, and returns the sets with edits that have an effect. The other edits, and
/// those that no run can test, go into `changes`.
async fn list_edits(
    request: &GateRequest<'_>,
    change: &mut GitChange,
    changes: &mut Changes,
) -> Result<Vec<ComparedSet>, CommandError> {
    let GitChange { versions, changed_files, unused_configs, .. } = change;
    let options = LoadOptions::new(ChartOptions::default(), request.selection.trust.clone());
    let diff = Diff::between(changed_files, versions, &options);
    let mut sets = Box::pin(sets::build_sets(request, versions, &diff, changes)).await?;

    // Nothing has run yet, so only a part of the base that could not be read needs a review.
    let base_is_broken = !changes.remarks_to_review.is_empty();
    if base_is_broken {
        repaired::check_features(versions, changed_files, &sets, changes);
    }

    // Shell steps get the base's version of the scripts that an untrusted change edits.
    let config_file = request.config_file();
    untrusted::hold_back_programs(versions, config_file, changed_files, &mut sets, changes)?;
    let sets = edits::settle_without_runs(sets, &diff, &versions[Side::Change], changes);
    unused_configs.report(versions, changed_files, &sets, changes);
    Ok(sets)
}

/// If the user gave `--guarantee` and no name, selects the systems that have those guarantees.
fn select_systems_by_guarantee(
    request: &mut GateRequest<'_>,
    configs: &[Config; 2],
    versions: &[VersionCheckout; 2],
) -> Result<(), CommandError> {
    if !request.selection.names.is_empty() || request.selection.guarantees.is_empty() {
        return Ok(());
    }

    let mut names = BTreeSet::new();
    for (config, version) in configs.iter().zip(versions) {
        names.extend(systems::names_with_selected_guarantees(&request.selection, config, version)?);
    }
    request.selection.names = Vec::from_iter(names);
    Ok(())
}
