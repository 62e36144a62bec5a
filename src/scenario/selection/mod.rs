//! What the user chose to test, and where: systems or paths, values, guarantees and the target. It
//! parses no command line.

mod charts;
mod choice;
pub(crate) mod home;
mod images;
mod subjects;
mod systems;

use crate::{
    base::{
        root::{Root, Under as _},
        trust::Trust,
    },
    config_file::{Config, not_one_project},
    manifest,
    manifest::{
        LoadOptions, STANDARD_INPUT, applications::RunApplications, inventory,
        inventory::OnBuildError,
    },
    scenario::{case::OldManifests, problem::Problem},
};
pub(crate) use charts::Charts;
pub(crate) use choice::Choice;
pub(crate) use home::near;
use std::path::{Path, PathBuf};
pub(crate) use subjects::{Subjects, problem_of};

#[derive(Clone, Debug)]
pub(crate) struct Selection {
    /// Systems and paths.
    pub(crate) names: Vec<String>,
    /// They replace those of the system. Several are one deployment.
    pub(crate) manifests: Vec<PathBuf>,
    /// The names come from the config file, so the path of a system is read as that system reads
    /// it.
    pub(crate) is_configured: bool,
    /// Several paths among the names are applied together, whether or not they need each other.
    pub(crate) is_one_deployment: bool,
    pub(crate) with: Vec<PathBuf>,
    pub(crate) guarantees: Vec<String>,
    pub(crate) values: Vec<PathBuf>,
    pub(crate) charts: Charts,
    pub(crate) trust: Trust,
    /// The arguments that choose the target.
    pub(crate) place: Vec<String>,
    /// Several runs can use the target at the same time.
    pub(crate) is_local: bool,
    pub(crate) jobs: Option<u16>,
    pub(crate) evidence: PathBuf,
    pub(crate) old: Option<OldManifests>,
    pub(crate) on_build_error: OnBuildError,
    /// The workloads of `--run-applications`: empty for all, `None` for none.
    pub(crate) applications: Option<Vec<String>>,
}

/// Whether nothing is at the path; a link that leads back to itself is something, which reading it
/// will name.
fn is_missing(path: &Path, root: &Root) -> bool {
    matches!(path.under(root).try_exists(), Ok(false))
}

impl Selection {
    /// The manifests that the command line names: files, folders and standard input.
    pub(crate) fn manifests(&self) -> impl Iterator<Item = PathBuf> {
        let named = self
            .names
            .iter()
            .map(PathBuf::from)
            .chain(self.manifests.clone())
            .chain(self.old.iter().map(|old| old.path.clone()));
        named.filter(|path| path.under(self.trust.root()).exists())
    }

    /// How its manifests are read.
    pub(crate) fn load_options(&self, config: &Config) -> LoadOptions {
        LoadOptions::new(self.charts.options(&self.values, &self.with, config), self.trust.clone())
    }

    /// Whether a name is a chart that Helm fetches.
    pub(crate) fn is_chart(&self, name: &str) -> bool {
        manifest::is_chart_reference(name, self.charts.chart_version.is_some(), self.trust.root())
    }

    /// The files and folders of the command line that a run reads; a kustomization comes with what
    /// it builds on.
    pub(crate) fn reads(&self, config: &Config) -> Vec<PathBuf> {
        let options = &self.load_options(config);
        let (roots, paths): (Vec<PathBuf>, Vec<PathBuf>) = self.manifests().partition(|path| {
            self.manifests.is_empty() && path.join(".git").under(self.trust.root()).exists()
        });
        // Of a repository only its deployments, and what marks its root.
        let of_roots = roots.iter().flat_map(|root| {
            let candidates = inventory::in_repository(root, options).unwrap_or_default();
            candidates
                .into_iter()
                .flat_map(|candidate| candidate.sources(options))
                .chain([root.join(".git/HEAD")])
        });
        let trees = paths.iter().filter(|path| *path != Path::new(STANDARD_INPUT)).map(|path| {
            // A Compose file names others beside it.
            let is_compose = path.under(self.trust.root()).is_file()
                && std::fs::read_to_string(path.under(self.trust.root()))
                    .is_ok_and(|text| text.lines().any(|line| line.starts_with("services:")));
            let folder = path
                .parent()
                .map(|folder| if folder.as_os_str().is_empty() { Path::new(".") } else { folder });
            folder
                .filter(|_| is_compose)
                .map_or_else(|| manifest::home_under(path, self.trust.root()), Path::to_path_buf)
        });
        let folders = self
            .manifests
            .iter()
            .flat_map(|path| manifest::neighbourhood(path, self.trust.root()))
            .filter(|folder| folder.under(self.trust.root()).is_dir());
        let beside = folders.flat_map(|folder| {
            let mut files = manifest::compose::files_of(&folder, self.trust.root());
            files.extend((!files.is_empty()).then(|| folder.join(".env")));
            files.into_iter().chain([folder.join("template/k8s")])
        });
        let beside = beside.chain(
            self.manifests_given().and_then(crate::scenario::monitoring::Dashboard::file_near),
        );
        // Releases name charts and values elsewhere in the tree.
        let elsewhere = paths.iter().flat_map(|path| {
            let home = manifest::normal(&manifest::home_under(path, self.trust.root()));
            manifest::sources(path, options)
                .into_iter()
                .filter(move |source| !source.starts_with(&home))
        });
        trees
            .chain(elsewhere.chain(of_roots).filter(|path| path.under(self.trust.root()).exists()))
            .chain(beside.filter(|path| path.under(self.trust.root()).exists()))
            .chain(self.with.iter().chain(&self.values).cloned())
            .collect()
    }

    /// The same with another name.
    pub(crate) fn only(&self, name: &str) -> Self {
        Self { names: vec![name.to_owned()], ..self.clone() }
    }

    /// The names of the command line.
    pub(crate) fn names_given(&self) -> &[String] {
        &self.names
    }

    /// The same with the paths that `map` gives for each.
    pub(crate) fn with_paths(&self, map: impl Fn(&Path) -> PathBuf) -> Self {
        Self {
            names: self
                .names
                .iter()
                .map(|name| map(Path::new(name)).display().to_string())
                .collect(),
            manifests: self.manifests.iter().map(|path| map(path)).collect(),
            with: self.with.iter().map(|path| map(path)).collect(),
            values: self.values.iter().map(|path| map(path)).collect(),
            ..self.clone()
        }
    }

    /// The same for a copy of the folder `here`. A file that is only in the `other` copy is left
    /// out; one in neither is that of `here`.
    pub(crate) fn within(&self, copy: &Path, other: &Path, here: &Path) -> Self {
        let found = |path: &PathBuf| match (copy.join(path).exists(), other.join(path).exists()) {
            (true, _) => Some(path.clone()),
            (false, true) => None,
            (false, false) => Some(here.join(path)),
        };
        Self {
            with: self.with.iter().filter_map(found).collect(),
            values: self.values.iter().filter_map(found).collect(),
            evidence: here.join(&self.evidence),
            ..self.clone()
        }
    }

    /// The same for the events of a path, without a system's manifests and guarantees.
    pub(crate) fn of_a_path(&self) -> Self {
        Self { manifests: Vec::new(), guarantees: Vec::new(), ..self.clone() }
    }

    pub(crate) fn manifests_given(&self) -> Option<&Path> {
        self.manifests.last().map(PathBuf::as_path)
    }

    /// The files of `--with` and `--values`, which may belong to any set.
    pub(crate) fn shared_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.with.iter().chain(&self.values)
    }

    /// The arguments beside the names by which `verify` comes to the same verdict.
    pub(crate) fn options(&self, config: Option<&Path>) -> Vec<String> {
        self.options_with(config, false)
    }

    /// The same; without secrets if they are shown.
    pub(crate) fn options_with(&self, config: Option<&Path>, are_shown: bool) -> Vec<String> {
        let jobs = self.jobs.iter().flat_map(|jobs| ["--jobs".to_owned(), jobs.to_string()]);
        self.paths_and_place(config)
            .into_iter()
            .chain(self.charts.arguments(are_shown))
            .chain(self.limited_by())
            .chain(jobs)
            .collect()
    }

    /// The arguments that choose some guarantees.
    pub(crate) fn limited_by(&self) -> Vec<String> {
        self.guarantees.iter().flat_map(|id| ["--guarantee".to_owned(), id.clone()]).collect()
    }

    /// Whether manifests come by standard input.
    pub(crate) fn reads_standard_input(&self) -> bool {
        self.names.iter().any(|name| name == STANDARD_INPUT)
            || self.manifests_given() == Some(Path::new(STANDARD_INPUT))
    }

    /// Whether a guarantee was asked for.
    pub(crate) fn takes(&self, guarantee: &str) -> bool {
        self.guarantees.is_empty()
            || self
                .guarantees
                .iter()
                .any(|wanted| wanted.trim_start_matches('@').eq_ignore_ascii_case(guarantee))
    }

    /// The arguments beside the systems that a repetition needs.
    pub(crate) fn chosen_by(&self, config: Option<&Path>) -> Vec<String> {
        self.paths_and_place(config).into_iter().chain(self.charts.arguments(true)).collect()
    }

    fn paths_and_place(&self, config: Option<&Path>) -> Vec<String> {
        let manifests = self.manifests.iter().map(|path| ("--manifests", path.as_path()));
        let with = self.with.iter().map(|path| ("--with", path.as_path()));
        let values = self.values.iter().map(|path| ("--values", path.as_path()));
        let old = self.old.iter().map(|old| ("--from", old.path.as_path()));
        let paths = manifests
            .chain(old)
            .chain(config.map(|path| ("--config", path)))
            .chain(with)
            .chain(values);
        let flag = |names: &Vec<String>| {
            format!(
                "--run-applications{}{}",
                if names.is_empty() { "" } else { "=" },
                names.join(",")
            )
        };
        let others = self.place.iter().cloned().chain(self.applications.as_ref().map(flag));
        paths
            .flat_map(|(name, path)| [name.to_owned(), path.display().to_string()])
            .chain(others)
            .collect()
    }

    pub(crate) fn run_applications(&self) -> Option<RunApplications> {
        self.applications.clone().map(|names| RunApplications { names, only_named: !self.is_local })
    }

    /// Fails if applications would reach the network without being named.
    pub(crate) fn check_applications(&self) -> Result<(), Problem> {
        if self.is_local || self.applications.as_ref().is_none_or(|names| !names.is_empty()) {
            return Ok(());
        }
        let risk =
            "pods of this target can reach the network, and so the real services of an application";
        Err(Problem::usage(format!(
            "{risk}; name the workloads that may start: --run-applications=worker,database"
        )))
    }

    /// The names that were asked for, checked without reading a feature.
    ///
    /// # Errors
    /// A usage problem that names what there is and what may have been meant.
    pub(crate) fn names(&self, config: &Config) -> Result<Vec<String>, Problem> {
        let root = self.trust.root();
        let known: Vec<&str> =
            config.systems.own.keys().map(String::as_str).chain(config.built_ins.names()).collect();
        let names: Vec<String> = if self.names.is_empty() {
            config.systems.sources.keys().cloned().collect()
        } else {
            self.names.clone()
        };
        if names.is_empty() {
            let known = known.join(", ");
            return Err(Problem::usage(format!(
                "nothing to test: name a path to manifests or a system ({known})"
            )));
        }
        for name in
            names.iter().filter(|name| !is_missing(Path::new(name), root) || !self.is_chart(name))
        {
            let is_path =
                !is_missing(Path::new(name), root) || name.contains('/') || name.starts_with('.');
            if !known.contains(&name.as_str()) && !is_path {
                let near = near(name, known.iter().copied());
                let hint = if near.is_empty() {
                    String::new()
                } else {
                    format!("; did you mean {}?", near.join(" or "))
                };
                let known = known.join(", ");
                return Err(Problem::usage(format!(
                    "{name:?} is neither an existing path nor a system ({known}){hint}"
                )));
            }
            if !known.contains(&name.as_str()) && is_missing(Path::new(name), root) {
                let wanted = "name a manifest file, a folder of manifests or a folder with a \
                              kustomization.yaml";
                return Err(Problem::usage(format!("{name} does not exist; {wanted}")));
            }
        }
        if let Some(missing) = self.with.iter().find(|path| !path.under(root).exists()) {
            return Err(Problem::usage(format!("--with: {} does not exist", missing.display())));
        }
        for manifests in &self.manifests {
            let [name] = names.as_slice() else {
                let example = config.built_ins.names().next().unwrap_or("SYSTEM");
                return Err(Problem::usage(format!(
                    "--manifests needs exactly one system, such as `verify {example} --manifests \
                     DIR`"
                )));
            };
            if !known.contains(&name.as_str()) {
                return Err(Problem::usage(format!(
                    "--manifests needs a system, but {name} is a path; leave one of them out"
                )));
            }
            if is_missing(manifests, root) && !self.is_chart(&manifests.to_string_lossy()) {
                return Err(Problem::usage(format!(
                    "--manifests: {} does not exist",
                    manifests.display()
                )));
            }
        }
        if let Some(problem) = not_one_project(&self.manifests, "--with", root) {
            return Err(Problem::usage(format!("--manifests: {problem}")));
        }
        if let Some(missing) = self.values.iter().find(|path| is_missing(path, root)) {
            return Err(Problem::usage(format!("--values: {} does not exist", missing.display())));
        }
        Ok(names)
    }
}
