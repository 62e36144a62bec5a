//! The user's choice of what to test and where: systems or paths, values, guarantees and the
//! target.
//!
//! The user names either a path to manifests, or a system that is built in or is defined in the
//! config file.
//!
//! This module does not parse the command line. It validates a [`Selection`], turns it into the
//! subjects that run, and turns it back into arguments, so that a run can be repeated.

mod charts;
mod choice;
mod config_names;
pub mod home;
mod images;
mod inputs;
mod overlay_uses;
mod rendered_input;
mod subjects;
mod systems;

use crate::{case::OldManifests, problem::CommandError};
pub use charts::ChartSettings;
pub use choice::EventChoice;
pub use config_names::ConfigNames;
pub use home::similar_names;
pub use overlay_uses::separate_overlays_by_use;
use redis_conformance_base::{
    argument,
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use redis_conformance_manifest as manifest;
use redis_conformance_manifest::{
    LoadOptions, STANDARD_INPUT, applications::RunApplications, inventory::OnBuildError,
};
use redis_conformance_plan::config_file::{Config, mixed_manifests_problem};
pub use rendered_input::RenderedInput;
use std::path::{Path, PathBuf};
pub use subjects::{Subjects, manifest_problem};

/// The systems or paths to test, with the options for reading and running them.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The positional arguments. Each is the name of a system or a path to manifests.
    pub names: Vec<String>,
    /// `--manifests`: replaces the manifests of the system. Several paths form one deployment.
    pub manifests: Vec<PathBuf>,
    /// Whether the names come from the config file. A path that belongs to a system is then read
    /// with the settings of that system.
    pub names_come_from_config: bool,
    /// Whether all paths in `names` are applied together as one deployment. Otherwise only paths
    /// that need each other are applied together.
    pub is_one_deployment: bool,
    /// A file with a [`RenderedInput`]. The run tests that deployment, and searches no path.
    pub rendered_input: Option<PathBuf>,
    /// `--with`: further manifests that supply objects which the tested ones lack.
    pub with: Vec<PathBuf>,
    /// `--guarantee`: the ids to test. Empty means all.
    pub guarantees: Vec<String>,
    /// `--values`: the values files for Helm.
    pub values: Vec<PathBuf>,
    /// The flags for Helm charts, other than `--values`.
    pub charts: ChartSettings,
    /// Limits what the manifests may use outside their repository, and holds the folder that
    /// relative paths start from.
    pub trust: Trust,
    /// The command-line arguments that choose the target.
    pub target_arguments: Vec<String>,
    /// Whether the target is the local one, which several runs can use at the same time.
    pub is_local: bool,
    /// Whether pods reach servers outside the run, as `--allow-network` lets them.
    pub reaches_network: bool,
    /// The value of `--jobs`.
    pub jobs: Option<u16>,
    /// `--evidence`: the folder in which the run stores its records.
    pub evidence: PathBuf,
    /// `--from`: the manifests that run before an upgrade.
    pub old_manifests: Option<OldManifests>,
    /// Whether manifests that do not build are left with their error, or are loaded from a repaired
    /// copy.
    pub on_build_error: OnBuildError,
    /// Whether a system that does not start is tested again on a repaired copy.
    pub repairs_start: bool,
    /// `--run-applications`: the workloads that may start beside Redis.
    ///
    /// - `None`: the flag is not given, and no application starts.
    /// - An empty list: the flag has no value, and all applications start.
    /// - Any other list: the names in `--run-applications=worker,database`.
    pub applications: Option<Vec<String>>,
}

impl Selection {
    /// Returns the paths that exist among the names, `--manifests` and `--from`: files, folders and
    /// standard input.
    pub fn manifests(&self) -> impl Iterator<Item = PathBuf> {
        let mut paths: Vec<PathBuf> = self.names.iter().map(PathBuf::from).collect();
        paths.extend_from_slice(&self.manifests);
        if let Some(old) = &self.old_manifests {
            paths.push(old.path.clone());
        }
        paths.into_iter().filter(|path| path.under(self.trust.root()).exists())
    }

    /// Returns the options for reading the manifests.
    pub fn load_options(&self, config: &Config) -> LoadOptions {
        self.charts.load_options(&self.values, &self.with, config, self.trust.clone())
    }

    /// Whether a name refers to a remote chart, which Helm fetches.
    pub fn is_chart(&self, name: &str) -> bool {
        manifest::is_chart_reference(name, self.charts.chart_version.is_some(), self.trust.root())
    }

    /// Returns this selection with `name` as its only name.
    pub fn only(&self, name: &str) -> Self {
        Self { names: vec![name.to_owned()], ..self.clone() }
    }

    /// Returns the names as they are on the command line, without validating them.
    pub fn names_given(&self) -> &[String] {
        &self.names
    }

    /// Returns this selection with `map` applied to its names and to the paths of `--manifests`,
    /// `--with` and `--values`.
    pub fn with_paths(&self, map: impl Fn(&Path) -> PathBuf) -> Self {
        let map_name = |name: &String| map(Path::new(name)).display().to_string();
        Self {
            names: self.names.iter().map(map_name).collect(),
            manifests: self.manifests.iter().map(|path| map(path)).collect(),
            with: self.with.iter().map(|path| map(path)).collect(),
            values: self.values.iter().map(|path| map(path)).collect(),
            ..self.clone()
        }
    }

    /// Returns this selection for a run in `copy`. The command `gate` compares two versions of the
    /// user's folder `original`, and has a copy of each: `copy` and `other_copy`.
    ///
    /// A file of `--with` or `--values` that exists only in `other_copy` is left out, as when the
    /// change adds that file. A file that exists in neither copy is read from `original`.
    pub fn for_copy(&self, copy: &Path, other_copy: &Path, original: &Path) -> Self {
        let locate = |path: &PathBuf| locate_for_copy(path, copy, other_copy, original);
        Self {
            with: self.with.iter().filter_map(locate).collect(),
            values: self.values.iter().filter_map(locate).collect(),
            evidence: original.join(&self.evidence),
            ..self.clone()
        }
    }

    /// Returns this selection without `--manifests` and `--guarantee`, for testing a deployment by
    /// its path. A path is tested with *events*, which are disruptions such as a deleted pod. The
    /// two flags apply only to a system.
    pub fn for_path_events(&self) -> Self {
        Self { manifests: Vec::new(), guarantees: Vec::new(), ..self.clone() }
    }

    /// Returns the last path of `--manifests`.
    pub fn last_manifests_path(&self) -> Option<&Path> {
        self.manifests.last().map(PathBuf::as_path)
    }

    /// Returns the files of `--with` and `--values`. All manifests of the run share them.
    pub fn shared_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.with.iter().chain(&self.values)
    }

    /// Whether manifests are read from standard input.
    pub fn reads_standard_input(&self) -> bool {
        self.names.iter().any(|name| name == STANDARD_INPUT)
            || self.last_manifests_path() == Some(Path::new(STANDARD_INPUT))
    }

    /// Whether the guarantee with this id is selected.
    pub fn includes_guarantee(&self, guarantee: &str) -> bool {
        let is_match =
            |wanted: &String| wanted.trim_start_matches('@').eq_ignore_ascii_case(guarantee);
        self.guarantees.is_empty() || self.guarantees.iter().any(is_match)
    }

    /// Returns the request of `--run-applications`, or `None` without that flag.
    pub(crate) fn run_applications(&self) -> Option<RunApplications> {
        // Where pods reach the network, only the workloads that the user has named may start.
        let only_named = self.reaches_network;
        self.applications.clone().map(|names| RunApplications { names, only_named })
    }

    /// Returns the arguments, other than the names, with which the command `verify` reaches the
    /// same verdict. Secrets are included as they are.
    pub fn verify_arguments(&self, config: Option<&Path>) -> Vec<String> {
        let redact_secrets = false;
        self.verify_arguments_with(config, redact_secrets)
    }

    /// Like [`Self::verify_arguments`], but can redact secrets. Set `redact_secrets` if the
    /// arguments will be shown.
    pub fn verify_arguments_with(
        &self,
        config: Option<&Path>,
        redact_secrets: bool,
    ) -> Vec<String> {
        let mut arguments = self.path_and_target_arguments(config);
        arguments.extend(self.charts.arguments(redact_secrets));
        arguments.extend(self.guarantee_arguments());
        if let Some(jobs) = self.jobs {
            arguments.extend(["--jobs".to_owned(), jobs.to_string()]);
        }
        arguments
    }

    /// Returns the `--guarantee` arguments.
    pub fn guarantee_arguments(&self) -> Vec<String> {
        self.guarantees.iter().flat_map(|id| ["--guarantee".to_owned(), id.clone()]).collect()
    }

    /// Returns the arguments for a command that repeats the run and is shown to the user. Unlike
    /// [`Self::verify_arguments`], it leaves out `--guarantee` and `--jobs`, and redacts secrets.
    pub fn rerun_arguments(&self, config: Option<&Path>) -> Vec<String> {
        let mut arguments = self.path_and_target_arguments(config);
        let redact_secrets = true;
        arguments.extend(self.charts.arguments(redact_secrets));
        arguments
    }

    fn path_and_target_arguments(&self, config: Option<&Path>) -> Vec<String> {
        let path_flag = |flag: &str, path: &Path| [flag.to_owned(), argument::from_path(path)];

        let mut arguments = Vec::new();
        for path in &self.manifests {
            arguments.extend(path_flag("--manifests", path));
        }
        if let Some(old) = &self.old_manifests {
            arguments.extend(path_flag("--from", &old.path));
        }
        if let Some(path) = config {
            arguments.extend(path_flag("--config", path));
        }
        for path in &self.with {
            arguments.extend(path_flag("--with", path));
        }
        for path in &self.values {
            arguments.extend(path_flag("--values", path));
        }

        arguments.extend_from_slice(&self.target_arguments);
        if let Some(names) = &self.applications {
            let separator = if names.is_empty() { "" } else { "=" };
            arguments.push(format!("--run-applications{separator}{}", names.join(",")));
        }
        arguments
    }

    /// Refuses `--run-applications` without a list of workloads if pods reach the network. An
    /// application that the user did not name could contact its real services.
    pub fn check_applications(&self) -> Result<(), CommandError> {
        let runs_all_applications = self.applications.as_ref().is_some_and(Vec::is_empty);
        if !self.reaches_network || !runs_all_applications {
            return Ok(());
        }

        let risk = "with --allow-network, pods reach the real services of an application";
        Err(CommandError::usage(format!(
            "{risk}; name the workloads that may start: --run-applications=worker,database"
        )))
    }

    /// Validates the names and paths without reading a feature file, and returns the names. If the
    /// user gave none, they are the systems of the config file.
    ///
    /// # Errors
    /// A usage problem. For an unknown name, it lists the systems and suggests similar ones.
    pub fn names(&self, config: &Config) -> Result<Vec<String>, CommandError> {
        let root = self.trust.root();
        let systems: Vec<&str> =
            config.systems.own.keys().map(String::as_str).chain(config.built_ins.names()).collect();

        let names: Vec<String> = if self.names.is_empty() {
            config.systems.sources.keys().cloned().collect()
        } else {
            self.names.clone()
        };
        if names.is_empty() {
            return Err(CommandError::usage(format!(
                "nothing to test: name a path to manifests or a system ({})",
                systems.join(", ")
            )));
        }

        for name in &names {
            self.check_name(name, &systems)?;
        }
        if let Some(missing) = self.with.iter().find(|path| !path.under(root).exists()) {
            return Err(CommandError::usage(format!(
                "--with: {} does not exist",
                missing.display()
            )));
        }
        self.check_manifests_flag(&names, &systems, config)?;
        if let Some(missing) = self.values.iter().find(|path| is_missing(path, root)) {
            return Err(CommandError::usage(format!(
                "--values: {} does not exist",
                missing.display()
            )));
        }
        Ok(names)
    }

    /// Fails unless the name is an existing path, a remote chart or one of the `systems`.
    fn check_name(&self, name: &str, systems: &[&str]) -> Result<(), CommandError> {
        let may_exist = !is_missing(Path::new(name), self.trust.root());
        if may_exist || self.is_chart(name) || systems.contains(&name) {
            return Ok(());
        }

        let looks_like_path = name.contains('/') || name.starts_with('.');
        if looks_like_path {
            let remedy =
                "name a manifest file, a folder of manifests or a folder with a kustomization.yaml";
            return Err(CommandError::usage(format!("{name} does not exist; {remedy}")));
        }

        let suggestions = similar_names(name, systems.iter().copied());
        let hint = if suggestions.is_empty() {
            String::new()
        } else {
            format!("; did you mean {}?", suggestions.join(" or "))
        };
        Err(CommandError::usage(format!(
            "{name:?} is neither an existing path nor a system ({}){hint}",
            systems.join(", ")
        )))
    }

    /// Checks that `--manifests` is used with exactly one system, and that its paths exist and form
    /// one project.
    fn check_manifests_flag(
        &self,
        names: &[String],
        systems: &[&str],
        config: &Config,
    ) -> Result<(), CommandError> {
        if self.manifests.is_empty() {
            return Ok(());
        }

        let [name] = names else {
            let example = config.built_ins.names().next().unwrap_or("SYSTEM");
            return Err(CommandError::usage(format!(
                "--manifests needs exactly one system, such as `verify {example} --manifests DIR`"
            )));
        };
        if !systems.contains(&name.as_str()) {
            return Err(CommandError::usage(format!(
                "--manifests needs a system, but {name} is a path; leave one of them out"
            )));
        }

        let root = self.trust.root();
        for path in &self.manifests {
            if is_missing(path, root) && !self.is_chart(&path.to_string_lossy()) {
                let message = format!("--manifests: {} does not exist", path.display());
                return Err(CommandError::usage(message));
            }
        }
        if let Some(problem) = mixed_manifests_problem(&self.manifests, "--with", root) {
            return Err(CommandError::usage(format!("--manifests: {problem}")));
        }
        Ok(())
    }
}

/// Whether the path is known not to exist. A symbolic link loop does not count as missing, so that
/// reading it reports the real error.
fn is_missing(path: &Path, root: &BaseFolder) -> bool {
    matches!(path.under(root).try_exists(), Ok(false))
}

/// Returns the path by which a run in `copy` reads a file, or `None` if only the other copy has it.
fn locate_for_copy(
    path: &Path,
    copy: &Path,
    other_copy: &Path,
    original: &Path,
) -> Option<PathBuf> {
    if copy.join(path).exists() {
        Some(path.to_owned())
    } else if other_copy.join(path).exists() {
        None
    } else {
        Some(original.join(path))
    }
}
