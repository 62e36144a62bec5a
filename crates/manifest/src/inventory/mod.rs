//! Finds the deployments with a Redis below a path. `list`, `check`, `verify`, `fix` and `gate` all
//! start here.
//!
//! A scan groups the files into candidates without rendering them. The candidates are then loaded,
//! and those without a Redis, or with the same Redis as another, are set aside.
//!
//! A candidate that a release names is "declared".

mod candidate;
mod duplicates;
mod fingerprint;
pub mod installers;
mod named;
pub mod operators;
mod plain;
mod projects;
mod rendered;
mod repaired;
mod scan;
mod survey;
mod unused_values;
mod walk;

use self::{candidate::CandidateRole, scan::Scan};
use super::{
    LoadOptions, ManifestError, ManifestSet, Releases, Remark, RemarkKind, Roles, Untested,
    object::files, render::release::AppliedFolder,
};
pub use candidate::{CandidateKind, DeploymentCandidate};
use futures::{FutureExt as _, StreamExt as _, stream};
pub use plain::is_example;
use redis_conformance_base::root::{BaseFolder, Under as _};
pub use repaired::OnBuildError;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};
pub use survey::Survey;
pub use walk::{is_in_excluded_folder, markdown_files};

/// The number of candidates that are rendered at the same time.
const CONCURRENT_LOADS: usize = 4;

/// Manifests that are applied together and have a Redis, or may have one.
#[derive(Debug)]
pub struct DiscoveredDeployment {
    /// The path that the user gave, if it holds only this deployment. Otherwise the candidate's
    /// name.
    pub name: String,
    pub candidate: DeploymentCandidate,
    /// The result of loading. `Releases::untested` lists everything in it that cannot run.
    pub loaded: Result<(ManifestSet, Releases), ManifestError>,
    /// The roles in the loaded set.
    pub roles: Roles,
    /// The Redis workloads as reports name them: `Deployment shop/redis`, or `service redis` for
    /// Compose.
    pub redis: Vec<String>,
    /// Other overlays that give the same Redis.
    pub equivalent_overlays: Vec<DeploymentCandidate>,
    /// A digest that is equal for overlays that give the same Redis. It is `None` if no Redis or
    /// Sentinel was loaded, and empty if the scan found no other candidate to compare with.
    fingerprint: Option<String>,
}

/// The deployments that were found at the user's paths, and notes on everything else.
#[derive(Debug, Default)]
pub struct Inventory {
    pub deployments: Vec<DiscoveredDeployment>,
    /// Messages that say which files were skipped, and why.
    pub remarks: Vec<Remark>,
    pub paths_without_redis: Vec<PathWithoutRedis>,
    /// The sets that were read and have no Redis. Plain files are among them only if the path has
    /// no deployment for Kubernetes.
    pub sets_without_redis: Vec<ManifestSet>,
    /// The paths that the user gave.
    pub paths: Vec<PathBuf>,
}

/// A path in which no Redis was found.
#[derive(Clone, Debug)]
pub struct PathWithoutRedis {
    pub name: String,
    /// What was searched, and what was skipped.
    pub searched: String,
}

impl std::fmt::Display for PathWithoutRedis {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "no Redis in {}: {}", self.name, self.searched)
    }
}

impl Inventory {
    /// Returns a message for each path without a Redis.
    pub fn no_redis_messages(&self) -> Vec<String> {
        self.paths_without_redis.iter().map(ToString::to_string).collect()
    }

    /// Finds and loads the deployments, without repairing any that fail to build.
    ///
    /// # Errors
    /// A path does not exist, or one of its folders cannot be read.
    pub async fn discover(paths: &[PathBuf], options: &LoadOptions) -> Result<Self, ManifestError> {
        Self::load(paths, OnBuildError::Stop, options).await
    }

    /// Finds and loads the deployments. Paths that need each other become one deployment.
    pub async fn load(
        paths: &[PathBuf],
        on_error: OnBuildError,
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        Self::from_groups(&named::groups(paths, options), on_error, options).await
    }

    /// Finds and loads the deployments, given groups of paths that are applied together.
    pub async fn from_groups(
        groups: &[Vec<PathBuf>],
        on_error: OnBuildError,
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        let mut inventory = Self {
            paths: groups.iter().flatten().map(|path| path.under(options.root())).collect(),
            ..Self::default()
        };
        for group in groups.iter().filter(|group| !group.is_empty()) {
            let scan = Scan::for_arguments(group, options)?;
            inventory.add_group(group, scan, on_error, options).await?;
        }
        Ok(inventory)
    }

    /// Loads the candidates that `scan` found at the `given_paths`, and adds the results.
    async fn add_group(
        &mut self,
        given_paths: &[PathBuf],
        mut scan: Scan,
        on_error: OnBuildError,
        options: &LoadOptions,
    ) -> Result<(), ManifestError> {
        let root = options.root();
        // If the user has selected releases, the folders that other releases name are not wanted.
        let loads_declared = !options.charts.selects_releases();
        let loaded = load_all(&mut scan, on_error, loads_declared, options).await;
        let mut deployments = without_redundant_failures(loaded, root);

        skip_unrelated_failures(&mut deployments, &mut scan, options);
        if let Some(index) = deployments.iter().position(DiscoveredDeployment::has_missing_path) {
            // A path that does not exist ends the search. `loaded` is that error, so this always
            // returns `Err`.
            return deployments.remove(index).loaded.map(drop);
        }

        // Both messages are also about deployments without a Redis, so collect them before those
        // are moved away.
        let left_out = describe_left_out(&deployments);
        let turned_off = describe_turned_off_charts(&deployments, options);
        self.move_sets_without_redis(&mut deployments, &mut scan, options);
        let bare_charts = charts_without_values(&deployments, options);
        let unused_values = unused_values::remark(&bare_charts, &scan.unused_values, root);
        scan.remarks.extend(unused_values.map(|text| RemarkKind::Deviation.remark(text)));

        // The errors of a candidate that the user has named are always reported as errors.
        if !scan.is_named_by_user {
            mark_failures_untested(&mut deployments);
        }
        let mut deployments = duplicates::merge_duplicates(deployments);

        let given_name = given_paths.last().map_or_default(|path| path.display().to_string());
        match deployments.as_mut_slice() {
            [] => {
                scan.skipped_file_errors.extend(left_out);
                let mut sentences = vec![scan.describe_search()];
                sentences.extend(turned_off.first().cloned());
                self.paths_without_redis
                    .push(PathWithoutRedis { name: given_name, searched: sentences.join("; ") });
            }
            // The only deployment at the user's path is called by that path.
            [sole] if sole.equivalent_overlays.is_empty() => sole.name = given_name,
            _ => {}
        }

        self.deployments.append(&mut deployments);
        self.remarks.append(&mut scan.remarks);
        for reason in &scan.skipped_file_errors {
            self.remarks
                .push(format!("skipped, because it has nothing to do with Redis: {reason}").into());
        }
        self.remarks.extend(turned_off.into_iter().map(|text| RemarkKind::Deviation.remark(text)));
        Ok(())
    }

    /// Moves the sets without a Redis from `deployments` and from `scan` to
    /// [`Self::sets_without_redis`].
    fn move_sets_without_redis(
        &mut self,
        deployments: &mut Vec<DiscoveredDeployment>,
        scan: &mut Scan,
        options: &LoadOptions,
    ) {
        // The files of `--with` may have the Redis of a candidate that the user named.
        let may_get_redis = scan.is_named_by_user && !options.charts.with.is_empty();
        if !may_get_redis {
            for deployment in deployments.extract_if(.., |deployment| !deployment.concerns_redis())
            {
                if let Ok((set, _)) = deployment.loaded {
                    self.sets_without_redis.push(set);
                }
            }
        }

        // The scan still holds the plain files that no candidate has taken. If no deployment for
        // Kubernetes was found, they form one more set without a Redis.
        let has_kubernetes_deployment = deployments
            .iter()
            .any(|deployment| deployment.candidate.kind != CandidateKind::Compose);
        if !has_kubernetes_deployment {
            let plain_sets = std::mem::take(&mut scan.parsed_files).into_values();
            let objects = plain_sets.flat_map(|set| set.objects).collect();
            let mut set = ManifestSet::of(objects);
            set.finalize();
            self.sets_without_redis.push(set);
        }
    }
}

/// Removes the deployments that failed to load and have nothing to do with Redis. Their errors go
/// to `scan.skipped`.
fn skip_unrelated_failures(
    deployments: &mut Vec<DiscoveredDeployment>,
    scan: &mut Scan,
    options: &LoadOptions,
) {
    if scan.is_named_by_user {
        return;
    }

    let unrelated =
        deployments.extract_if(.., |deployment| deployment.is_unrelated_failure(options));
    for deployment in unrelated {
        match deployment.loaded {
            Ok(_) | Err(ManifestError::Empty { .. }) => {}
            Err(error) => scan.skipped_file_errors.push(error.to_string()),
        }
    }
}

/// Returns one message for each release that was left out of a deployment.
fn describe_left_out(deployments: &[DiscoveredDeployment]) -> Vec<String> {
    deployments
        .iter()
        .filter_map(DiscoveredDeployment::releases)
        .flat_map(|releases| &releases.left_out)
        .map(|release| format!("{}: {}: {}", release.place, release.subject, release.reason))
        .collect()
}

/// Returns one message for each chart that mentions a Redis and renders none, unless one of its
/// values files turns the Redis on.
fn describe_turned_off_charts(
    deployments: &[DiscoveredDeployment],
    options: &LoadOptions,
) -> Vec<String> {
    let turned_on: BTreeSet<PathBuf> = deployments
        .iter()
        .filter(|deployment| deployment.concerns_redis())
        .filter_map(|deployment| deployment.candidate.chart_of_values(options.root()))
        .collect();

    let mut messages = Vec::new();
    for deployment in deployments {
        let candidate = &deployment.candidate;
        if deployment.concerns_redis() || candidate.kind != CandidateKind::Chart {
            continue;
        }

        if !turned_on.contains(&candidate.normalized_path()) && candidate.may_have_redis(options) {
            let has_values = !options.charts.values.is_empty()
                || candidate.chart_of_values(options.root()).is_some();
            let advice = if has_values {
                " with these values; to test one, turn it on in them"
            } else {
                "; if values turn it on, add --values FILE"
            };
            let name = &deployment.name;
            messages.push(format!("{name} mentions a Redis and renders none{advice}"));
        }
    }
    messages
}

/// Returns the charts that were rendered with their default values only.
fn charts_without_values(
    deployments: &[DiscoveredDeployment],
    options: &LoadOptions,
) -> Vec<PathBuf> {
    if !options.charts.values.is_empty() {
        return Vec::new();
    }

    deployments
        .iter()
        .filter(|deployment| deployment.candidate.kind == CandidateKind::Chart)
        .filter_map(|deployment| deployment.candidate.bare_chart(options))
        .collect()
}

/// Replaces each load error with an empty set and an "untested" entry, so that the other
/// deployments can still be checked.
///
/// A deployment that kustomize refuses keeps its error, which is a finding. So does the only
/// deployment, unless the cause may be this machine, such as a missing `kustomize`.
fn mark_failures_untested(deployments: &mut [DiscoveredDeployment]) {
    let is_sole = deployments.len() == 1;
    for deployment in deployments {
        let Err(error) = &deployment.loaded else { continue };
        let is_refused = matches!(error, ManifestError::Kustomize { .. });
        if is_refused || (is_sole && !may_be_caused_by_this_machine(error)) {
            continue;
        }

        let place = error.place();
        let message = error.to_string();
        let reason = message.strip_prefix(&format!("{place}: ")).unwrap_or(&message).to_owned();

        let mut releases = Releases::default();
        releases.untested.push(Untested {
            needs_operator: false,
            subject: format!("{} {}", deployment.candidate.kind, deployment.name),
            place,
            fingerprint: reason.clone(),
            reason,
        });
        deployment.loaded = Ok((ManifestSet::default(), releases));
    }
}

/// Whether the manifests may be right, and only cannot be rendered on this machine.
fn may_be_caused_by_this_machine(error: &ManifestError) -> bool {
    error.is_template()
        || matches!(
            error,
            ManifestError::Release { .. }
                | ManifestError::Chart { .. }
                | ManifestError::NoKustomize { .. }
        )
}

/// Loads the candidates of a scan in waves.
///
/// The first wave has the candidates that stand alone. A candidate that another one applies is
/// loaded later, and only if that one could not read it. Candidates that a release declares are
/// loaded last, and only if `loads_declared` is set.
async fn load_all(
    scan: &mut Scan,
    on_error: OnBuildError,
    loads_declared: bool,
    options: &LoadOptions,
) -> Vec<DiscoveredDeployment> {
    let mut pending = std::mem::take(&mut scan.candidates);
    let is_only_candidate = pending.len() == 1;
    let mut wave: Vec<DeploymentCandidate> =
        pending.extract_if(.., |candidate| candidate.role == CandidateRole::Standalone).collect();

    let mut deployments: Vec<DiscoveredDeployment> = Vec::new();
    loop {
        let loaded =
            load_wave(wave, &mut scan.parsed_files, is_only_candidate, on_error, options).await;
        let parts_of_failed = parts_of_failed(&loaded, options.root());
        deployments.extend(loaded);

        // A candidate that a loaded release has already read need not be loaded by itself.
        let applied = applied_paths(&deployments);
        pending.retain(|candidate| !candidate.is_among(&applied));

        // If a kustomization fails, load the folders that it includes one by one. Otherwise an
        // error in `monitoring/` would hide the Redis in `redis/`.
        wave = pending
            .extract_if(.., |candidate| {
                candidate.role != CandidateRole::Declared
                    && parts_of_failed.contains(&candidate.normalized_path())
            })
            .collect();
        if wave.is_empty() && loads_declared {
            wave = take_next_declared(&mut pending, &scan.declaring_paths);
        }
        if wave.is_empty() {
            return without_applied(deployments);
        }
    }
}

/// Loads several candidates concurrently, and keeps their order.
async fn load_wave(
    candidates: Vec<DeploymentCandidate>,
    parsed_files: &mut BTreeMap<PathBuf, ManifestSet>,
    is_only_candidate: bool,
    on_error: OnBuildError,
    options: &LoadOptions,
) -> Vec<DiscoveredDeployment> {
    let with_parsed: Vec<_> = candidates
        .into_iter()
        .map(|candidate| (candidate.take_parsed(parsed_files), candidate))
        .collect();

    let loads = stream::iter(with_parsed).map(|(parsed, candidate)| {
        candidate
            .load_parsed(parsed, is_only_candidate, options)
            .then(move |deployment| deployment.reload_from_repaired_copy(on_error, options))
    });
    loads.buffered(CONCURRENT_LOADS).collect().await
}

/// Returns the folders that the kustomizations which failed to load build on.
fn parts_of_failed(deployments: &[DiscoveredDeployment], root: &BaseFolder) -> BTreeSet<PathBuf> {
    deployments
        .iter()
        .filter(|deployment| deployment.loaded.is_err())
        .flat_map(|deployment| deployment.candidate.base_folders(root))
        .collect()
}

/// Takes the next wave out of `pending`, from the candidates that a release declares.
///
/// Loading one folder may read others, which then need no load of their own. So the folders in
/// `declaring_paths`, which declare releases themselves, go first, and among equals the shallowest.
fn take_next_declared(
    pending: &mut Vec<DeploymentCandidate>,
    declaring_paths: &BTreeSet<PathBuf>,
) -> Vec<DeploymentCandidate> {
    let rank = |candidate: &DeploymentCandidate| {
        let declares_nothing = !declaring_paths.contains(&candidate.normalized_path());
        (declares_nothing, candidate.depth())
    };
    let best_rank = pending
        .iter()
        .filter(|candidate| candidate.role == CandidateRole::Declared)
        .map(rank)
        .min();

    pending
        .extract_if(.., |candidate| {
            candidate.role == CandidateRole::Declared && Some(rank(candidate)) == best_rank
        })
        .collect()
}

/// Returns the kustomizations, charts and files that were read for a declared release.
fn applied_paths(deployments: &[DiscoveredDeployment]) -> BTreeSet<PathBuf> {
    deployments
        .iter()
        .filter_map(DiscoveredDeployment::releases)
        .flat_map(|releases| releases.followed_paths.iter().chain(&releases.used_paths))
        .cloned()
        .collect()
}

/// Drops the deployments that another deployment applies. Of two that apply each other, the first
/// stays.
fn without_applied(mut deployments: Vec<DiscoveredDeployment>) -> Vec<DiscoveredDeployment> {
    let applied_by_any = applied_paths(&deployments);
    for index in (0..deployments.len()).rev() {
        if !deployments[index].candidate.is_among(&applied_by_any) {
            continue;
        }

        // A deployment may apply its own folder, or be applied only by one that was just dropped.
        // So take it out, and put it back unless one of the rest applies it.
        let deployment = deployments.remove(index);
        let is_applied_by_rest = deployment.candidate.is_among(&applied_paths(&deployments));
        if !is_applied_by_rest {
            deployments.insert(index, deployment);
        }
    }
    deployments
}

/// Drops each chart that does not render completely with its default values, if it was also loaded
/// with a values file. A chart may need the values of one of its environments.
fn without_bare_charts(
    mut deployments: Vec<DiscoveredDeployment>,
    root: &BaseFolder,
) -> Vec<DiscoveredDeployment> {
    let charts_with_values: BTreeSet<PathBuf> = deployments
        .iter()
        .filter_map(|deployment| deployment.candidate.chart_of_values(root))
        .collect();

    deployments.retain(|deployment| {
        deployment.loaded_without_stand_ins()
            || !charts_with_values.contains(&deployment.candidate.normalized_path())
    });
    deployments
}

/// Drops each failure that another deployment resolves or reports as well. Sorts the deployments by
/// their paths.
fn without_redundant_failures(
    deployments: Vec<DiscoveredDeployment>,
    root: &BaseFolder,
) -> Vec<DiscoveredDeployment> {
    let failed_by_folder: BTreeMap<PathBuf, bool> = deployments
        .iter()
        .map(|deployment| (deployment.candidate.normalized_path(), deployment.loaded.is_err()))
        .collect();

    let mut deployments = without_bare_charts(deployments, root);
    for deployment in &mut deployments {
        let Ok((_, releases)) = &mut deployment.loaded else { continue };
        // A folder that a release could not read has an "untested" entry. Drop that entry if the
        // folder was also loaded by itself, and that result says enough.
        for (folder, subject) in &releases.unread_folders {
            if is_covered_by_own_load(folder, &failed_by_folder) {
                releases.untested.retain(|untested| untested.subject != *subject);
            }
        }
    }

    deployments.sort_by(|left, right| left.candidate.paths.cmp(&right.candidate.paths));
    deployments
}

/// Whether a folder that a release could not read was also loaded as a candidate of its own, with a
/// result that applies to the release too.
fn is_covered_by_own_load(
    folder: &AppliedFolder,
    failed_by_folder: &BTreeMap<PathBuf, bool>,
) -> bool {
    let Some(&has_failed) = failed_by_folder.get(&folder.path) else { return false };

    // If the folder fails by itself, that error is reported already. If it loads, the result stands
    // for the release only if the release adds no patches or variables.
    has_failed || !folder.changes_objects()
}

impl DiscoveredDeployment {
    /// Whether it is an overlay that is named for development. Overlays that give the same Redis
    /// are tested once, so if `dev` and `prod` give the same one, it is not just for development.
    pub fn is_development_overlay(&self, root: &BaseFolder) -> bool {
        let mut overlays = self.equivalent_overlays.iter().chain([&self.candidate]);
        overlays.all(|overlay| overlay.is_development_overlay(root))
    }

    /// Returns `None` if loading failed.
    fn releases(&self) -> Option<&Releases> {
        let (_, releases) = self.loaded.as_ref().ok()?;
        Some(releases)
    }

    /// Whether the deployment has loaded without any made-up substitute for a missing value or
    /// file.
    fn loaded_without_stand_ins(&self) -> bool {
        self.releases().is_some_and(|releases| releases.stand_ins.is_empty())
    }

    fn has_missing_path(&self) -> bool {
        matches!(self.loaded, Err(ManifestError::Missing { .. }))
    }

    /// Whether the deployment has a Redis, or may have one in a part that was not read.
    fn concerns_redis(&self) -> bool {
        match &self.loaded {
            Ok((_, releases)) => self.fingerprint.is_some() || !releases.untested.is_empty(),
            Err(_) => true,
        }
    }

    /// Whether loading failed, and nothing suggests that the files have a Redis.
    fn is_unrelated_failure(&self, options: &LoadOptions) -> bool {
        match &self.loaded {
            // `Reference` means that the files refer to something that was not followed. A Redis
            // may be there.
            Ok(_) | Err(ManifestError::Reference { .. }) => false,
            Err(ManifestError::Empty { .. }) => true,
            Err(_) => !self.candidate.may_have_redis(options),
        }
    }

    pub fn has_same_redis(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }

    /// Returns the files and folders that the deployment is made from.
    pub fn sources(&self, options: &LoadOptions) -> BTreeSet<PathBuf> {
        let mut sources = BTreeSet::new();
        for candidate in self.equivalent_overlays.iter().chain([&self.candidate]) {
            sources.extend(candidate.sources(options));
        }

        if let Some(releases) = self.releases() {
            for path in &releases.followed_paths {
                sources.extend(super::sources(path, options));
            }
            sources.extend(releases.referred_paths.iter().cloned());
        }
        sources
    }
}

/// Returns the candidates of a repository without rendering any. It includes every kustomization
/// except for bases.
pub fn in_repository(
    repository: &Path,
    options: &LoadOptions,
) -> Result<Vec<DeploymentCandidate>, ManifestError> {
    let allow_whole_folder = false;
    let mut candidates = Scan::for_path(repository, allow_whole_folder, options)?.candidates;
    candidates.retain(|candidate| candidate.role != CandidateRole::Base);
    Ok(candidates)
}

/// Whether a path is exactly one deployment, so that nothing below it is searched. That holds for a
/// file, and for a kustomization or a chart that is not the top of the repository.
fn is_one_deployment(path: &Path, root: &BaseFolder) -> bool {
    if !path.under(root).is_dir() {
        return true;
    }

    let is_repository_root = path.join(".git").under(root).exists()
        || path.under(root).canonicalize().ok() == root.folder().ok();
    if is_repository_root {
        return false;
    }
    files::kustomization_in(path, root).is_some() || super::render::plan::is_chart(path, root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::btree_map, prelude::*, sample::select};
    use std::fs;

    const PATHS: [&str; 8] = [
        "a.yaml",
        "b.yaml",
        "k/a.yaml",
        "k/b.yaml",
        "k/x/a.yaml",
        "k/examples/a.yaml",
        "l/y/a.yaml",
        "l/z/a.yaml",
    ];
    /// A name and what follows the name of the container.
    const PODS: [(&str, &str); 5] = [
        ("one", "image: 'redis:7'"),
        ("two", "image: 'redis:7'"),
        ("copy", "image: 'redis:7', args: [--replicaof, one, '6379']"),
        ("web", "image: nginx"),
        ("broken", "image: 'redis:7', args: ["),
    ];

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn every_file_with_a_redis_is_in_a_candidate(tree in btree_map(select(&PATHS[..]), select(&PODS[..]), 0..7), is_whole: bool) {
            let top = tempfile::tempdir()?;
            for (path, (name, rest)) in &tree {
                let path = top.path().join(path);
                fs::create_dir_all(path.with_file_name(""))?;
                fs::write(path, format!("apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec: {{containers: [{{name: a, {rest}}}]}}\n"))?;
            }
            let options = LoadOptions::for_library();
            let read: BTreeSet<PathBuf> = Scan::for_path(top.path(), is_whole, &options)?.candidates.iter().flat_map(|one| one.sources(&options)).collect();
            for (path, _) in tree.iter().filter(|(_, (name, _))| *name != "web") {
                prop_assert!(read.contains(&top.path().join(path)), "{path} is not in {read:?}");
            }
        }
    }
}
