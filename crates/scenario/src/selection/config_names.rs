//! Refuses a name under `uses` or `limits` of the config file that fits no Redis.
//!
//! A command may test only a part of the repository. So a name that fits none of its Redis is
//! looked for in the systems of the config file, and then in the rest of the repository.

use super::{Selection, subjects::manifest_problem};
use crate::{case::Subject, problem::CommandError};
use redis_conformance_base::trust::Trust;
use redis_conformance_manifest::{
    LoadOptions, ManifestSet, ObjectKey, Roles, Untested,
    inventory::{DeploymentCandidate, DiscoveredDeployment, in_repository},
    relative,
};
use redis_conformance_plan::config_file::{Config, names_redis};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The names of a config file, and the Redis that were found for them so far.
pub struct ConfigNames<'c> {
    config: &'c Config,
    trust: &'c Trust,
    workloads: BTreeSet<ObjectKey>,
    /// The deployments with a Redis, and the files that define one, as absolute paths.
    paths: BTreeSet<PathBuf>,
    /// Whether a Redis may be in something that could not be read, under any name.
    has_unread_redis: bool,
}

impl<'c> ConfigNames<'c> {
    pub fn new(config: &'c Config, trust: &'c Trust) -> Self {
        Self {
            config,
            trust,
            workloads: BTreeSet::new(),
            paths: BTreeSet::new(),
            has_unread_redis: false,
        }
    }

    /// Whether no name is left to look for.
    pub fn all_fit(&self) -> bool {
        self.unmatched_use().is_none() && self.unmatched_limits().is_empty()
    }

    /// Adds the Redis of a subject that the command tests.
    pub async fn add_subject(&mut self, subject: &Subject) {
        match subject.manifests().await {
            Ok(set) => self.add_set(&subject.system.manifests, &set, subject.untested()),
            Err(_) => self.add_unread(&subject.system.manifests),
        }
    }

    /// Adds the Redis of a deployment. One that did not load is taken to have a Redis.
    pub fn add_deployment(&mut self, deployment: &DiscoveredDeployment) {
        let path = deployment.candidate.path();
        match &deployment.loaded {
            Ok((set, releases)) => self.add_set(path, set, &releases.untested),
            Err(_) => self.add_unread(path),
        }
    }

    /// Looks for the remaining names in the repository at the absolute path `top`.
    ///
    /// # Errors
    /// A usage problem for the first name that fits nothing.
    pub async fn check(mut self, top: &Path) -> Result<(), CommandError> {
        if self.all_fit() {
            return Ok(());
        }

        // The flags of the command are meant for the manifests that it names.
        let selection = Selection::for_name(".", self.trust.clone());
        self.search_systems(&selection).await;

        let options = selection.load_options(self.config);
        let current_folder = self.absolute(Path::new(""));
        self.search(&relative(&current_folder, top), &options).await?;
        if !current_folder.starts_with(top) {
            self.search(Path::new("."), &options).await?;
        }
        for path in self.unmatched_limits() {
            self.search(path, &options).await?;
        }

        match self.describe_unmatched(&current_folder) {
            Some(problem) => Err(CommandError::usage(format!("config file: {problem}"))),
            None => Ok(()),
        }
    }

    /// Loads each system and variant with its own values, which may decide the name of its Redis.
    async fn search_systems(&mut self, selection: &Selection) {
        let config = self.config;
        for name in config.systems.sources.keys() {
            if !config.systems.files(name).into_iter().all(|path| self.trust.admits_path(path)) {
                self.has_unread_redis = true;
                continue;
            }

            for variant in selection.with_variants(name, config) {
                let variant = variant.narrowed_to_applied_part(name, config);
                let options = variant.load_options(config);
                let candidate = DeploymentCandidate::from_paths(&variant.manifests, &options);
                self.load(&candidate, &options).await;
            }
        }
    }

    async fn search(&mut self, path: &Path, options: &LoadOptions) -> Result<(), CommandError> {
        if self.all_fit() {
            return Ok(());
        }
        if !self.trust.admits_path(path) {
            self.add_unread(path);
            return Ok(());
        }

        for candidate in in_repository(path, options).map_err(manifest_problem)? {
            self.load(&candidate, options).await;
        }
        Ok(())
    }

    async fn load(&mut self, candidate: &DeploymentCandidate, options: &LoadOptions) {
        if self.all_fit() {
            return;
        }
        let deployment = Box::pin(candidate.load(options)).await;
        if deployment.loaded.is_ok() || candidate.may_have_redis(options) {
            self.add_deployment(&deployment);
        }
    }

    fn add_set(&mut self, path: &Path, set: &ManifestSet, untested: &[Untested]) {
        if self.all_fit() {
            return;
        }

        for part in untested {
            self.add_unread(path);
            self.add_path(&part.place.file);
        }
        for redis in Roles::of(set).redis {
            let workload = redis.server.id.workload;
            self.add_path(path);
            if let Some(object) = set.get(&workload) {
                self.add_path(&object.place.file);
            }
            self.workloads.insert(workload);
        }
    }

    fn add_unread(&mut self, path: &Path) {
        self.has_unread_redis = true;
        self.add_path(path);
    }

    fn add_path(&mut self, path: &Path) {
        let path = self.absolute(path);
        // A chart from a registry has no path here.
        if path.is_absolute() {
            self.paths.insert(path);
        }
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        self.trust.root().canonicalize(path)
    }

    fn unmatched_use(&self) -> Option<&'c String> {
        if self.has_unread_redis {
            return None;
        }
        let fits = |name: &str| self.workloads.iter().any(|workload| names_redis(name, workload));
        self.config.uses.keys().find(|name| !fits(name.as_str()))
    }

    fn unmatched_limits(&self) -> Vec<&'c PathBuf> {
        let mut unmatched = Vec::new();
        for limited in self.config.limits.keys() {
            let folder = self.absolute(limited);
            if !self.paths.iter().any(|path| path.starts_with(&folder)) {
                unmatched.push(limited);
            }
        }
        unmatched
    }

    fn describe_unmatched(&self, current_folder: &Path) -> Option<String> {
        if let Some(name) = self.unmatched_use() {
            let known = self.workloads.iter().flat_map(keys_of).collect();
            return Some(format!("uses.{name} names no Redis; {}", remedy(name, known)));
        }

        let path = self.unmatched_limits().first()?.display().to_string();
        let known =
            self.paths.iter().map(|path| relative(current_folder, path).display().to_string());
        Some(format!("limits.{path} has no Redis; {}", remedy(&path, known.collect())))
    }
}

/// Returns the keys of `uses` that name a workload.
fn keys_of(workload: &ObjectKey) -> [String; 3] {
    let ObjectKey { kind, namespace, name } = workload;
    [name.clone(), format!("{namespace}/{name}"), format!("{kind}/{name}")]
}

fn remedy(name: &str, known: Vec<String>) -> String {
    match known.into_iter().min_by_key(|other| strsim::levenshtein(name, other)) {
        Some(nearest) => format!("remove the entry, or correct it: the nearest is {nearest}"),
        None => "remove the entry".to_owned(),
    }
}
