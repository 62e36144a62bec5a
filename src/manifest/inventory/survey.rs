//! The candidates of one version of a repository, of which `gate` loads only those that a change
//! can touch.

use super::{
    Candidate, Deployment, Kind, OnBuildError, candidate::Role, load_all, named, scan::Scan,
    walk::walk, without_bare_charts,
};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        LoadOptions, ManifestError,
        object::{
            files,
            json::{list, text},
            yaml,
        },
        render::{compose, kustomization::Kustomization},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

#[derive(Default)]
pub(crate) struct Survey {
    /// By their paths. The only one of a path that the user gave has that path's name.
    pub(crate) candidates: BTreeMap<String, Candidate>,
    declaring: BTreeSet<PathBuf>,
}

impl Survey {
    /// Adds the wanted candidates below the root.
    pub(crate) fn add_repository(
        &mut self,
        options: &LoadOptions,
        is_wanted: impl Fn(&Candidate) -> bool,
    ) -> Result<(), ManifestError> {
        let mut scan = Scan::of(Path::new("."), false, options)?;
        scan.candidates.retain(is_wanted);
        self.add(scan);
        Ok(())
    }

    /// Adds those at the paths of a command line. Paths that are one deployment come under the last
    /// one.
    pub(crate) fn add_paths(
        &mut self,
        paths: &[PathBuf],
        options: &LoadOptions,
    ) -> Result<(), ManifestError> {
        for group in named::groups(paths, options) {
            let mut scan = Scan::of_given(&group, options)?;
            scan.candidates
                .retain(|candidate| matches!(candidate.role, Role::Own | Role::Declared));
            if let ([sole], Some(path)) = (scan.candidates.as_mut_slice(), group.last()) {
                let overriding =
                    compose::override_of(path, options.root()).filter(|_| sole.paths.len() == 1);
                sole.has_default_override |= overriding.is_some();
                sole.paths.extend(overriding);
                self.candidates.insert(path.display().to_string(), sole.clone());
            } else {
                self.add(scan);
            }
        }
        Ok(())
    }

    fn add(&mut self, mut scan: Scan) {
        self.declaring.append(&mut scan.declaring);
        self.candidates.extend(
            scan.candidates
                .into_iter()
                .map(|candidate| (candidate.path().display().to_string(), candidate)),
        );
    }

    /// Loads the candidates with these names, except those that another of them applies.
    pub(crate) async fn load(
        &self,
        names: &BTreeSet<String>,
        options: &LoadOptions,
    ) -> Vec<Deployment> {
        let wanted = || self.candidates.iter().filter(|(name, _)| names.contains(*name));
        let mut scan = Scan::default();
        (scan.candidates, scan.declaring) =
            (wanted().map(|(_, candidate)| candidate.clone()).collect(), self.declaring.clone());
        let names: BTreeMap<&Path, &String> =
            wanted().map(|(name, candidate)| (candidate.path(), name)).collect();
        let found = without_bare_charts(
            load_all(&mut scan, OnBuildError::Stop, true, options).await,
            options.root(),
        );
        found
            .into_iter()
            .map(|one| Deployment { name: names[one.candidate.path()].clone(), ..one })
            .collect()
    }

    /// Every chart below the root, with or without a Redis.
    pub(crate) fn charts(root: &Root) -> Result<Vec<PathBuf>, ManifestError> {
        Ok(walk(Path::new("."), true, root)?
            .tree
            .charts
            .iter()
            .map(|chart| files::normal(chart))
            .collect())
    }
}

impl Candidate {
    /// Whether nothing else in the tree applies it.
    pub(crate) fn stands_alone(&self) -> bool {
        self.role == Role::Own
    }

    /// The paths at which loading begins.
    pub(crate) fn roots(&self, options: &LoadOptions) -> Vec<PathBuf> {
        match (&self.plan, self.kind) {
            (Some(plan), _) => [&plan.files[..], &plan.kustomizations, &plan.charts].concat(),
            (None, Kind::Compose) => self.sources(options).into_iter().collect(),
            (None, _) => {
                self.chart_of_values(options.root()).into_iter().chain([self.folder()]).collect()
            }
        }
    }

    /// The chart, if it is one with its default values.
    pub(crate) fn bare_chart(&self, options: &LoadOptions) -> Option<PathBuf> {
        let mut folders = self
            .roots(options)
            .into_iter()
            .filter(|folder| folder.join("Chart.yaml").under(options.root()).is_file());
        folders
            .next()
            .filter(|_| self.kind == Kind::Chart && self.chart_of_values(options.root()).is_none())
    }

    /// Whether a part of it is in another repository, so that its files cannot show that it has no
    /// Redis.
    pub(crate) fn has_remote_part(&self, options: &LoadOptions) -> bool {
        self.roots(options).iter().any(|folder| {
            let about = files::read_text(&folder.join("Chart.yaml"), options.root())
                .ok()
                .and_then(|text| yaml::embedded(&text))
                .unwrap_or_default();
            let is_remote =
                |repository: &str| !repository.is_empty() && !repository.starts_with("file://");
            list(&about, "/dependencies")
                .iter()
                .any(|dependency| is_remote(text(dependency, "/repository")))
                || Kustomization::read_all(folder, options.root()).iter().flatten().any(|one| {
                    one.remote_base().is_some() || one.object.at("/helmCharts").is_some()
                })
        })
    }
}
