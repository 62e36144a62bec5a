//! Finds the kustomizations and charts of a directory tree, and the files that belong to them.
//!
//! kustomize or Helm reads those files, so the scan must not also treat them as plain manifests.

use super::{CandidateKind, DeploymentCandidate, candidate::CandidateRole};
use crate::{
    ChartOptions,
    object::{files, files::FolderListing},
    render::{
        kustomization::Kustomization,
        plan::{hints_at_redis, is_chart, may_lead_to_redis},
        release::{ReleaseDeclaration, chart_of_values, of_kustomization},
    },
};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// A kustomization below a folder with one of these names is only a base for overlays.
const BASE_FOLDERS: [&str; 4] = ["base", "bases", "common", "components"];
/// The subfolders of a chart that Helm and its test tools read.
const CHART_SUBFOLDERS: [&str; 6] = ["templates", "charts", "crds", "files", "ci", "tests"];

/// The paths of a directory tree that kustomize and Helm read.
pub(super) struct RenderedPaths<'t> {
    tree: &'t FolderListing,
    /// The charts that are not part of another chart or of a kustomization.
    pub(super) standalone_charts: Vec<&'t PathBuf>,
    /// The normalized folders of all charts.
    all_charts: BTreeSet<PathBuf>,
    kustomize: KustomizeReferences,
    /// The normalized paths that are, or contain, a chart, a kustomization or a file that a
    /// kustomization refers to.
    paths_with_inputs: BTreeSet<PathBuf>,
}

/// The normalized paths that the kustomizations of a tree declare.
#[derive(Default)]
struct KustomizeReferences {
    /// The folders of the kustomizations of kind `Component`.
    components: BTreeSet<PathBuf>,
    /// The files and folders that any kustomization refers to.
    referenced: BTreeSet<PathBuf>,
    /// The folders that a kustomization above them includes.
    included_subfolders: BTreeSet<PathBuf>,
    /// The charts and values files that `helmCharts` entries use.
    helm_inputs: BTreeSet<PathBuf>,
}

impl KustomizeReferences {
    /// Reads the kustomizations in these folders. One that cannot be read is skipped.
    fn read(folders: &[PathBuf], trust: &Trust) -> Self {
        let kustomizations = files::parallel_map(folders, |folder| {
            Kustomization::read(folder, trust.root()).ok().flatten()
        });

        let mut references = Self::default();
        for kustomization in kustomizations.iter().flatten() {
            references.add(kustomization, trust);
        }
        references
    }

    fn add(&mut self, kustomization: &Kustomization, trust: &Trust) {
        let folder = files::normalize_path(&kustomization.folder);
        self.referenced.extend(kustomization.references());

        let releases = of_kustomization(kustomization, trust);
        self.helm_inputs.extend(releases.iter().flat_map(ReleaseDeclaration::paths));

        for base in kustomization.bases() {
            // The current folder is the empty path, with which even `../base` starts.
            if base.starts_with(&folder) && !base.starts_with("..") {
                self.included_subfolders.insert(base);
            }
        }
        if kustomization.object.kind() == "Component" {
            self.components.insert(folder);
        }
    }
}

impl<'t> RenderedPaths<'t> {
    /// Reads the kustomizations and charts of `tree`, which lists `search_folder`.
    pub(super) fn read(search_folder: &Path, tree: &'t FolderListing, trust: &Trust) -> Self {
        let kustomize = KustomizeReferences::read(&tree.kustomizations, trust);
        let mut charts: Vec<&PathBuf> =
            tree.charts.iter().filter(|chart| is_chart(chart, trust.root())).collect();
        let all_charts: BTreeSet<PathBuf> =
            charts.iter().map(|chart| files::normalize_path(chart)).collect();

        let normalized_search_folder = files::normalize_path(search_folder);
        let kustomizations: Vec<PathBuf> =
            tree.kustomizations.iter().map(|folder| files::normalize_path(folder)).collect();
        // Mark each input and all folders above it. None of those folders is plain.
        let mut paths_with_inputs = BTreeSet::new();
        for input in all_charts.iter().chain(&kustomize.referenced).chain(&kustomizations) {
            if input.starts_with(&normalized_search_folder) {
                paths_with_inputs.extend(input.ancestors().map(Path::to_owned));
            }
        }

        // A subchart, or a chart that a kustomization renders, is no deployment of its own.
        charts.retain(|chart| {
            !is_in_chart_subfolder(chart, &all_charts)
                && !kustomize.helm_inputs.contains(&files::normalize_path(chart))
        });
        Self { tree, standalone_charts: charts, all_charts, kustomize, paths_with_inputs }
    }

    /// Whether the path is in a subfolder that a chart reads, such as `templates`.
    pub(super) fn is_chart_content(&self, path: &Path) -> bool {
        is_in_chart_subfolder(path, &self.all_charts)
    }

    /// Whether kustomize or Helm reads the file, so that it is not applied by itself.
    pub(super) fn is_read_by_kustomize_or_helm(&self, file: &Path) -> bool {
        files::is_kustomization_file(file)
            || self.kustomize.referenced.contains(&files::normalize_path(file))
            || self.is_chart_metadata_or_values(file)
            || self.is_chart_content(file)
    }

    fn is_chart_metadata_or_values(&self, file: &Path) -> bool {
        let is_in_chart = files::normalize_path(file)
            .parent()
            .is_some_and(|folder| self.all_charts.contains(folder));
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        is_in_chart && (name.contains("values") || name.starts_with("Chart."))
    }

    /// Whether a folder contains nothing that kustomize or Helm reads.
    pub(super) fn is_plain(&self, folder: &Path) -> bool {
        !self.paths_with_inputs.contains(&files::normalize_path(folder))
    }

    /// Returns the kustomizations, charts and values files of environments that may have a Redis.
    ///
    /// A kustomization or chart is usually named by its folder. One in `search_folder` itself is
    /// named by its file, because that folder stands for everything below it.
    pub(super) fn candidates(
        &self,
        search_folder: &Path,
        options: &ChartOptions,
        root: &BaseFolder,
    ) -> Vec<DeploymentCandidate> {
        let kustomizations = files::parallel_map(&self.tree.kustomizations, |folder| {
            self.kustomization_candidate(folder, search_folder, root)
        });
        let mut candidates: Vec<DeploymentCandidate> =
            kustomizations.into_iter().flatten().collect();

        for chart in self.standalone_charts.iter().copied() {
            if !self.chart_may_have_redis(chart, root) {
                continue;
            }
            // A folder that also has a kustomization would be loaded as that kustomization.
            let is_named_by_file =
                chart == search_folder || files::kustomization_in(chart, root).is_some();
            let path = if is_named_by_file { chart.join("Chart.yaml") } else { chart.clone() };
            candidates.push(DeploymentCandidate::new(CandidateKind::Chart, &path));

            // With `--values`, the user has chosen the environment.
            if options.values.is_empty() {
                candidates.extend(self.environment_candidates(chart, root));
            }
        }
        candidates
    }

    /// Returns the candidate (a possible deployment) for the kustomization in `folder`. Returns
    /// `None` for a component, for a part of a chart, and for a kustomization that cannot have a
    /// Redis.
    fn kustomization_candidate(
        &self,
        folder: &Path,
        search_folder: &Path,
        root: &BaseFolder,
    ) -> Option<DeploymentCandidate> {
        let path = if folder == search_folder {
            files::kustomization_in(folder, root).unwrap_or_else(|| folder.to_owned())
        } else {
            folder.to_owned()
        };

        let is_component = self.kustomize.components.contains(&files::normalize_path(folder));
        if is_component || self.is_chart_content(&path) || !may_lead_to_redis(folder, root) {
            return None;
        }

        let role = self.kustomization_role(folder, search_folder);
        Some(DeploymentCandidate {
            role,
            ..DeploymentCandidate::new(CandidateKind::Kustomization, &path)
        })
    }

    /// Decides whether a kustomization is a deployment of its own.
    ///
    /// One that another refers to is a base if it is below a folder such as `base`, and a part if a
    /// kustomization above includes it. Otherwise it still stands alone, as an overlay `staging`
    /// does on which `prod` builds.
    fn kustomization_role(&self, folder: &Path, search_folder: &Path) -> CandidateRole {
        let normalized_folder = files::normalize_path(folder);
        if !self.kustomize.referenced.contains(&normalized_folder) {
            return CandidateRole::Standalone;
        }

        let relative_folder = folder.strip_prefix(search_folder).unwrap_or(folder);
        if relative_folder.iter().any(|name| BASE_FOLDERS.iter().any(|base| name == *base)) {
            CandidateRole::Base
        } else if self.kustomize.included_subfolders.contains(&normalized_folder) {
            CandidateRole::Part
        } else {
            CandidateRole::Standalone
        }
    }

    /// Whether the chart hints at a Redis, or has subcharts or dependencies, which may bring one.
    fn chart_may_have_redis(&self, chart: &Path, root: &BaseFolder) -> bool {
        if chart.join("charts").under(root).is_dir() {
            return true;
        }
        self.files_below(chart)
            .iter()
            .filter_map(|file| files::read_excerpt(file, root).ok())
            .any(|text| hints_at_redis(&text) || declares_dependencies(&text))
    }

    /// Returns a candidate for each values file of an environment, such as `values-prod.yaml`.
    fn environment_candidates(&self, chart: &Path, root: &BaseFolder) -> Vec<DeploymentCandidate> {
        self.files_below(chart)
            .iter()
            .filter(|file| chart_of_values(file, root) == Some(chart))
            .map(|file| DeploymentCandidate::new(CandidateKind::Chart, file))
            .collect()
    }

    fn files_below(&self, folder: &Path) -> &[PathBuf] {
        // The files are sorted, so those of one folder are adjacent.
        let start = self.tree.files.partition_point(|file| file.as_path() < folder);
        let rest = &self.tree.files[start..];
        let count = rest.partition_point(|file| file.starts_with(folder));
        &rest[..count]
    }
}

/// Whether the path is below one of the [`CHART_SUBFOLDERS`] of any of these charts.
fn is_in_chart_subfolder(path: &Path, charts: &BTreeSet<PathBuf>) -> bool {
    files::normalize_path(path).ancestors().skip(1).any(|folder| is_chart_subfolder(folder, charts))
}

fn is_chart_subfolder(folder: &Path, charts: &BTreeSet<PathBuf>) -> bool {
    CHART_SUBFOLDERS.iter().any(|name| folder.ends_with(name))
        && folder.parent().is_some_and(|parent| charts.contains(parent))
}

fn declares_dependencies(text: &str) -> bool {
    text.contains("\ndependencies:") || text.starts_with("dependencies:")
}
