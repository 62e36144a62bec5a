//! Checks a fix against the deployments outside the given paths that read the same files.
//!
//! A fix to a kustomize base, for example, also changes the overlays that the user did not name.
//! Such deployments never run: the change is judged on their rendered objects.
//!
//! The judge is the guard (`rules::guard`), which rejects a change that weakens a setting or alters
//! anything else.

use super::tree::FileTree;
use redis_conformance_manifest::{
    ChartOptions, Edit, LoadOptions, ManifestSet,
    applications::ApplicationAnalysis,
    inventory::{DeploymentCandidate, DiscoveredDeployment, in_repository},
    normalize_path, relative,
    roles::Redis,
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_rules as rules;
use redis_conformance_rules::{guard, guard::AcceptedRepair};
use redis_conformance_scenario::problem::CommandError;
use redis_conformance_verdicts::finding::Finding;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The deployments that the user did not name, and that share files with the named ones.
pub(super) struct OutsideDeployments {
    /// The user's current folder.
    current_folder: PathBuf,
    /// The folder for the copies of these deployments.
    copies_folder: PathBuf,
    /// The options for rendering these deployments. They lack the Helm values and release names of
    /// the command line, which are meant for the named charts.
    load_options: LoadOptions,
    readers: Vec<OutsideReader>,
    /// A migration step that warns the user, if the search for these deployments failed.
    search_warning: Option<String>,
}

/// One outside deployment. It is called a reader because it reads a file of a named deployment.
struct OutsideReader {
    /// The paths and the kind of the deployment, from which it can be rendered.
    candidate: DeploymentCandidate,
    /// The absolute paths of the files and folders that it is made from.
    sources: BTreeSet<PathBuf>,
}

/// A change that passed the guard on the deployment of its finding.
pub(super) struct ProposedChange<'c> {
    /// The finding that the change fixes.
    pub(super) fixed_finding: &'c Finding,
    pub(super) edits: &'c [Edit],
    pub(super) files_before: &'c FileTree,
    pub(super) files_after: &'c FileTree,
    /// The rendered objects of the finding's deployment.
    pub(super) objects_before: &'c ManifestSet,
    pub(super) objects_after: &'c ManifestSet,
    /// The guard's notes from accepting the change on the finding's deployment, such as its risks.
    pub(super) accepted: &'c AcceptedRepair,
}

impl OutsideDeployments {
    /// Finds the deployments that share files with the `named` ones.
    pub(super) fn find(
        named: &[DiscoveredDeployment],
        current_folder: &Path,
        scratch: &Path,
        options: &LoadOptions,
    ) -> Self {
        let named_sources: BTreeSet<PathBuf> = named
            .iter()
            .flat_map(|deployment| deployment.sources(options))
            .map(|path| absolute(current_folder, &path))
            .collect();
        let charts = ChartOptions {
            offline: options.charts.offline,
            cache: options.charts.cache.clone(),
            ..ChartOptions::default()
        };
        let load_options = LoadOptions::new(charts, options.trust.clone());

        let mut candidates = Vec::new();
        let mut search_warning = None;
        if let Some(search_folder) = folder_to_search(named, &named_sources, current_folder) {
            match in_repository(&relative(current_folder, &search_folder), &load_options) {
                Ok(discovered) => candidates = discovered,
                Err(error) => {
                    search_warning = Some(format!(
                        "Check the other deployments that read this file. They were not searched: \
                         {error}"
                    ));
                }
            }
        }

        let named_paths: BTreeSet<PathBuf> = named
            .iter()
            .flat_map(|deployment| {
                deployment.equivalent_overlays.iter().chain([&deployment.candidate])
            })
            .map(|candidate| absolute(current_folder, candidate.path()))
            .collect();

        let mut readers = Vec::new();
        for candidate in candidates {
            if named_paths.contains(&absolute(current_folder, candidate.path())) {
                continue;
            }
            let sources: BTreeSet<PathBuf> = candidate
                .sources(&load_options)
                .iter()
                .map(|path| absolute(current_folder, path))
                .collect();
            if overlap(&sources, &named_sources) {
                readers.push(OutsideReader { candidate, sources });
            }
        }

        Self {
            current_folder: current_folder.to_owned(),
            copies_folder: scratch.join("outside"),
            load_options,
            readers,
            search_warning,
        }
    }

    /// Judges a change on each outside deployment that reads an edited file.
    ///
    /// Returns `Ok(Ok(steps))` with the migration steps that only these deployments need, or
    /// `Ok(Err(reason))` if the change must be dropped. The outer error means that a copy of the
    /// files could not be written.
    pub(super) async fn judge(
        &self,
        change: &ProposedChange<'_>,
        config: &Config,
    ) -> Result<Result<Vec<String>, String>, CommandError> {
        let edited_files: Vec<PathBuf> = change
            .edits
            .iter()
            .filter_map(Edit::file)
            .map(|file| absolute(&self.current_folder, file))
            .collect();

        let mut steps = Vec::from_iter(self.search_warning.clone());
        for reader in &self.readers {
            if !edited_files.iter().any(|file| covers(&reader.sources, file)) {
                continue;
            }

            let name = reader.candidate.name();
            match self.judge_reader(reader, change, config).await? {
                Ok(further_steps) => {
                    steps.extend(further_steps.iter().map(|step| format!("In {name}: {step}")));
                }
                Err(reason) => {
                    return Ok(Err(format!("in {name}, which reads the same file, {reason}")));
                }
            }
        }
        Ok(Ok(steps))
    }

    /// Renders one outside deployment before and after the change, and compares the objects. The
    /// result is nested like that of [`Self::judge`].
    async fn judge_reader(
        &self,
        reader: &OutsideReader,
        change: &ProposedChange<'_>,
        config: &Config,
    ) -> Result<Result<Vec<String>, String>, CommandError> {
        let reader_files = match reader.read_files(&self.current_folder) {
            Ok(tree) => tree,
            Err(error) => return Ok(Err(format!("{error:#}"))),
        };

        // A deployment that cannot be rendered today, or has no Redis, gets no worse.
        let old = self.load(&reader.candidate, &reader_files, change.files_before).await?;
        let before = match &old.loaded {
            Ok((objects, _)) if !old.redis.is_empty() => objects,
            _ => return Ok(Ok(Vec::new())),
        };

        let new = self.load(&reader.candidate, &reader_files, change.files_after).await?;
        match &new.loaded {
            Ok((after, _)) => Ok(judge_objects(before, after, change, config)),
            Err(error) => Ok(Err(error.to_string())),
        }
    }

    /// Copies the files of an outside deployment, writes one version of the named deployments'
    /// files over them, and renders the outside deployment from that copy.
    async fn load(
        &self,
        candidate: &DeploymentCandidate,
        reader_files: &FileTree,
        named_files: &FileTree,
    ) -> Result<DiscoveredDeployment, CommandError> {
        reader_files.copy_to(&self.copies_folder, &self.current_folder)?;
        let folder = named_files.copy_to(&self.copies_folder, &self.current_folder)?;
        Ok(candidate.load(&self.load_options.rooted_at(&folder)).await)
    }
}

impl OutsideReader {
    /// Reads the sources, and the `.gitignore` of each folder above them.
    ///
    /// A deployment may name a file of secrets that git ignores and that is therefore missing.
    /// Without the `.gitignore`, that file would keep the copy from building.
    fn read_files(&self, current_folder: &Path) -> anyhow::Result<FileTree> {
        let ignore_files = self
            .sources
            .iter()
            .flat_map(|path| path.ancestors())
            .map(|folder| folder.join(".gitignore"));
        FileTree::read(current_folder, self.sources.iter().cloned().chain(ignore_files))
    }
}

/// Returns the top of the Git repository of the `named` deployments. Without a repository, returns
/// the nearest folder that holds all their `sources`, if that is in the current folder.
fn folder_to_search(
    named: &[DiscoveredDeployment],
    sources: &BTreeSet<PathBuf>,
    current_folder: &Path,
) -> Option<PathBuf> {
    let first_deployment = absolute(current_folder, named.first()?.candidate.path());
    if let Some(repository) =
        first_deployment.ancestors().find(|folder| folder.join(".git").exists())
    {
        return Some(repository.to_owned());
    }

    first_deployment
        .ancestors()
        .filter(|folder| folder.is_dir() && folder.starts_with(current_folder))
        .find(|folder| sources.iter().all(|path| path.starts_with(folder)))
        .map(Path::to_owned)
}

/// Compares the objects of an outside deployment. Returns the migration steps that the deployment
/// of the finding does not need, or the reason why the change must be dropped.
fn judge_objects(
    before: &ManifestSet,
    after: &ManifestSet,
    change: &ProposedChange<'_>,
    config: &Config,
) -> Result<Vec<String>, String> {
    let accepted = guard::judge(before, after, &change.fixed_finding.subject)?;

    // The change must bring no new finding. One that it also brings to the named deployment is
    // allowed here, because the test run of that deployment judges it.
    let usage =
        |applications: &ApplicationAnalysis, redis: &Redis| config.usage(applications, redis);
    let new_in_named = rules::new_findings(
        [change.objects_before, change.objects_after],
        change.fixed_finding,
        usage,
    );
    for finding in rules::new_findings([before, after], change.fixed_finding, usage) {
        if new_in_named.iter().all(|known| known.id != finding.id) {
            return Err(format!("it would bring {}", finding.id));
        }
    }

    let accepted_in_named = change.accepted;
    let mut steps = accepted.risks;
    steps.extend(accepted.initial_data_changes);
    steps.retain(|step| {
        !accepted_in_named.risks.contains(step)
            && !accepted_in_named.initial_data_changes.contains(step)
    });
    Ok(steps)
}

fn absolute(current_folder: &Path, path: &Path) -> PathBuf {
    normalize_path(&current_folder.join(path))
}

/// Whether `path` is one of the `sources`, or is below one.
fn covers(sources: &BTreeSet<PathBuf>, path: &Path) -> bool {
    path.ancestors().any(|ancestor| sources.contains(ancestor))
}

/// Whether a path of either set is at or below a path of the other.
fn overlap(left: &BTreeSet<PathBuf>, right: &BTreeSet<PathBuf>) -> bool {
    left.iter().any(|path| covers(right, path)) || right.iter().any(|path| covers(left, path))
}
