//! Lists the candidates of one version of a repository without loading them.
//!
//! The command `gate`, which compares two versions, uses the list to load only the candidates that
//! a change can affect.

use super::{
    CandidateKind, DeploymentCandidate, DiscoveredDeployment, OnBuildError,
    candidate::CandidateRole, load_all, named, scan::Scan, walk::walk, without_bare_charts,
};
use crate::{
    LoadOptions, ManifestError,
    object::{
        files,
        json::{list, text},
        yaml,
    },
    render::{compose, kustomization::Kustomization},
};
use redis_conformance_base::root::{BaseFolder, Under as _};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The candidates of one version of a repository.
#[derive(Default)]
pub struct Survey {
    /// The candidates by name. The name is the candidate's path, or the path that the user gave if
    /// that has only one candidate.
    pub candidates: BTreeMap<String, DeploymentCandidate>,
    /// The files in which Flux, Argo CD or helmfile is set up to install another path, and the
    /// folders above them. Candidates at these paths are loaded before the ones that they may
    /// install.
    declaring_paths: BTreeSet<PathBuf>,
}

impl Survey {
    /// Adds the wanted candidates of the whole repository.
    pub fn add_repository(
        &mut self,
        options: &LoadOptions,
        is_wanted: impl Fn(&DeploymentCandidate) -> bool,
    ) -> Result<(), ManifestError> {
        let allow_whole_folder = false;
        let mut scan = Scan::for_path(Path::new("."), allow_whole_folder, options)?;
        scan.candidates.retain(is_wanted);
        self.add_scan(scan);
        Ok(())
    }

    /// Adds the candidates at the paths of a command line. Several paths that form one deployment
    /// are named after the last of them.
    pub fn add_paths(
        &mut self,
        paths: &[PathBuf],
        options: &LoadOptions,
    ) -> Result<(), ManifestError> {
        for group in named::groups(paths, options) {
            let mut scan = Scan::for_arguments(&group, options)?;
            // Leave out the bases and parts of kustomizations, which are loaded through those.
            // `Declared` means that Flux, Argo CD or helmfile installs the candidate.
            scan.candidates.retain(|candidate| {
                matches!(candidate.role, CandidateRole::Standalone | CandidateRole::Declared)
            });

            if let [candidate] = scan.candidates.as_slice()
                && let Some(path) = group.last()
            {
                self.add_only_candidate(path, candidate.clone(), options.root());
            } else {
                self.add_scan(scan);
            }
        }
        Ok(())
    }

    /// Adds the only candidate at `path` under that name. A single Compose file gets the override
    /// file that Docker Compose would add by default.
    fn add_only_candidate(
        &mut self,
        path: &Path,
        mut candidate: DeploymentCandidate,
        base_folder: &BaseFolder,
    ) {
        if let Some(override_file) = compose::override_of(path, base_folder)
            && candidate.paths.len() == 1
        {
            candidate.has_default_override = true;
            candidate.paths.push(override_file);
        }
        self.candidates.insert(path.display().to_string(), candidate);
    }

    fn add_scan(&mut self, scan: Scan) {
        self.declaring_paths.extend(scan.declaring_paths);
        for candidate in scan.candidates {
            self.candidates.insert(candidate.path().display().to_string(), candidate);
        }
    }

    /// Loads the candidates with these names, except those that another one of them applies. One
    /// that does not build is loaded from a repaired copy if possible.
    pub async fn load(
        &self,
        names: &BTreeSet<String>,
        options: &LoadOptions,
    ) -> Vec<DiscoveredDeployment> {
        // `load_all` takes its candidates from a scan, so build one that has only the wanted ones.
        let mut scan = Scan::default();
        let mut names_by_path: BTreeMap<&Path, &String> = BTreeMap::new();
        for (name, candidate) in &self.candidates {
            if names.contains(name) {
                scan.candidates.push(candidate.clone());
                names_by_path.insert(candidate.path(), name);
            }
        }
        scan.declaring_paths.clone_from(&self.declaring_paths);

        // Also load the candidates that Flux, Argo CD or helmfile installs.
        let loads_declared = true;
        let loaded = load_all(&mut scan, OnBuildError::RepairCopy, loads_declared, options).await;
        // A chart that is incomplete with its default values is dropped if it was also loaded with
        // a values file.
        let mut deployments = without_bare_charts(loaded, options.root());
        for deployment in &mut deployments {
            let name = names_by_path[deployment.candidate.path()].clone();
            deployment.name = name;
        }
        deployments
    }

    /// Returns every chart of the repository, with or without a Redis.
    pub fn charts(base_folder: &BaseFolder) -> Result<Vec<PathBuf>, ManifestError> {
        let is_repository_root = true;
        let tree = walk(Path::new("."), is_repository_root, base_folder)?.listing;
        Ok(tree.charts.iter().map(|chart| files::normalize_path(chart)).collect())
    }
}

impl DeploymentCandidate {
    /// Whether nothing else in the tree applies this candidate.
    pub fn stands_alone(&self) -> bool {
        self.role == CandidateRole::Standalone
    }

    /// Returns the paths at which loading begins.
    pub fn start_paths(&self, options: &LoadOptions) -> Vec<PathBuf> {
        if let Some(plan) = &self.plan {
            return [&plan.files[..], &plan.kustomizations, &plan.charts].concat();
        }
        if self.kind == CandidateKind::Compose {
            return self.sources(options).into_iter().collect();
        }
        // A values file such as `values-prod.yaml` is loaded together with its chart.
        match self.chart_of_values(options.root()) {
            Some(chart) => vec![chart, self.normalized_path()],
            None => vec![self.normalized_path()],
        }
    }

    /// Returns the chart's folder, if this candidate is a chart with its default values.
    pub fn bare_chart(&self, options: &LoadOptions) -> Option<PathBuf> {
        let base_folder = options.root();
        let is_values_file = self.chart_of_values(base_folder).is_some();
        if self.kind != CandidateKind::Chart || is_values_file {
            return None;
        }
        self.start_paths(options)
            .into_iter()
            .find(|path| path.join("Chart.yaml").under(base_folder).is_file())
    }

    /// Whether a part of the candidate is in another repository. Its own files then cannot show
    /// that it has no Redis.
    pub fn has_remote_part(&self, options: &LoadOptions) -> bool {
        let base_folder = options.root();
        self.start_paths(options).iter().any(|folder| {
            chart_has_remote_dependency(folder, base_folder)
                || kustomization_has_remote_part(folder, base_folder)
        })
    }
}

fn chart_has_remote_dependency(folder: &Path, base_folder: &BaseFolder) -> bool {
    let Ok(chart_yaml) = files::read_searchable(&folder.join("Chart.yaml"), base_folder) else {
        return false;
    };
    let metadata = yaml::embedded(&chart_yaml).unwrap_or_default();
    list(&metadata, "/dependencies")
        .iter()
        .map(|dependency| text(dependency, "/repository"))
        .any(|repository| !repository.is_empty() && !repository.starts_with("file://"))
}

/// Whether the kustomization, or one that it builds on, has a remote base or `helmCharts`.
fn kustomization_has_remote_part(folder: &Path, base_folder: &BaseFolder) -> bool {
    let Ok(kustomizations) = Kustomization::read_all(folder, base_folder) else { return false };
    kustomizations.iter().any(|kustomization| {
        kustomization.remote_base().is_some() || kustomization.object.at("/helmCharts").is_some()
    })
}
