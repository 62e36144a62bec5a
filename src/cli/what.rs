//! What a run is about, as `verify` and `mutate` share it: systems, manifests, guarantees, target, and where evidence goes.

use super::{
    Problem,
    charts::ChartFlags,
    home::{home, near},
    target::Place,
};
use crate::{
    case::{OldManifests, Subject},
    config::Config,
    manifest::{self, STANDARD_INPUT},
    spec::{BUILT_IN, Document, System, SystemError},
};
use clap::Args;
use std::{
    convert::Infallible,
    path::{Path, PathBuf},
    sync::Arc,
    thread::available_parallelism,
};

/// The default of `--evidence`.
const EVIDENCE: &str = ".redis-conformance/evidence";

#[derive(Clone, Debug, Args)]
pub(super) struct What {
    /// Manifests to test: a file, a folder, a kustomization, a Helm chart (also oci://… or REPO/CHART), a Docker Compose file or `-` for standard input. Or a system: mcp, agentsmith, aikernel or one from the config file.
    #[arg(value_name = "SYSTEM|PATH", value_parser = given::<String>)]
    names: Vec<String>,

    /// Test these manifests instead of the system's own.
    #[arg(long, value_name = "DIR", value_parser = given::<PathBuf>)]
    manifests: Option<PathBuf>,

    /// Also apply these manifests, such as Secrets that lie outside the tested folder. Can be repeated.
    #[arg(long = "with", value_name = "FILE")]
    with: Vec<PathBuf>,

    /// Test only this guarantee, such as MCP-P5. Can be repeated.
    #[arg(long = "guarantee", value_name = "ID")]
    guarantees: Vec<String>,

    /// Values for Helm charts, as for `helm template --values`. Can be repeated.
    #[arg(long, value_name = "FILE")]
    values: Vec<PathBuf>,

    #[command(flatten)]
    pub(super) charts: ChartFlags,

    #[command(flatten)]
    pub(super) place: Place,

    /// Maximum number of Redis and Sentinel pods at once. Default: 10 per core, at most 64; on kind and k3d 2 per core, at most 16; on an existing cluster 1 per core and 1 more, at most 8.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    jobs: Option<u16>,

    /// Folder for the logs and other evidence of each run.
    #[arg(long, value_name = "DIR", default_value = EVIDENCE)]
    pub(super) evidence: PathBuf,

    #[arg(skip)]
    pub(super) old: Option<OldManifests>,
}

/// A path from the command line, on which `-` is standard input.
fn given<T: for<'a> From<&'a str>>(text: &str) -> Result<T, Infallible> {
    Ok(T::from(if text == "-" { STANDARD_INPUT } else { text }))
}

/// Whether nothing is at the path; a link that leads back to itself is something, which reading it will name.
fn is_missing(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

fn jobs(place: &Place) -> u16 {
    let cores = available_parallelism().map_or(1, |cores| u16::try_from(cores.get()).unwrap_or(u16::MAX));
    match place.target.as_str() {
        // They wait more than they work, and share one disk: the more there are, the likelier a Sentinel waits two seconds for it, and then
        // takes part in no failover for thirty. With 16 for each core that happened now and then.
        "local" | "docker" => cores.saturating_mul(10).clamp(4, 64),
        // Others work there too.
        "cluster" => cores.saturating_add(1).clamp(2, 8),
        // Its nodes work on these cores for each pod: two scenarios fill a core, and more of them only wait for each other.
        _ => cores.saturating_mul(2).clamp(2, 16),
    }
}

/// The manifests on which `mutate` tries the mutants of failover by default.
pub(super) const REPLICATED: &str = "k8s/aikernel";

impl What {
    /// The same, or where no system was named all that come with the product, one of them for the generic features as well.
    pub(super) fn or_everything(&self) -> Self {
        if !self.names.is_empty() {
            return self.clone();
        }
        let systems = BUILT_IN.iter().map(|(system, _)| (*system).to_owned());
        let generic = ["k8s/mcp", REPLICATED].into_iter().filter(|path| Path::new(path).is_dir()).map(ToOwned::to_owned);
        Self { names: systems.chain(generic).collect(), ..self.clone() }
    }

    /// The manifests that the command line names: files, folders and standard input.
    pub(super) fn manifests(&self) -> impl Iterator<Item = PathBuf> {
        let named = self.names.iter().map(PathBuf::from).chain(self.manifests.clone()).chain(self.old.iter().map(|old| old.path.clone()));
        named.filter(|path| path.exists())
    }

    /// Makes `--values` and the other flags for charts apply to every chart that is read afterwards.
    pub(super) fn apply_values(&self, config: &Config) {
        self.charts.options(&self.values, &self.with, config).apply();
    }

    /// Whether a name is a chart that Helm fetches.
    pub(super) fn is_chart(&self, name: &str) -> bool {
        manifest::is_chart_reference(name, self.charts.chart_version.is_some())
    }

    /// The files and folders of the command line that a run reads; a kustomization comes with what it builds on.
    pub(super) fn reads(&self) -> Vec<PathBuf> {
        let trees = self.manifests().filter(|path| path != Path::new(STANDARD_INPUT)).map(|path| {
            // A Compose file names others beside it.
            let is_compose =
                path.is_file() && std::fs::read_to_string(&path).is_ok_and(|text| text.lines().any(|line| line.starts_with("services:")));
            let folder = path.parent().map(|folder| if folder.as_os_str().is_empty() { Path::new(".") } else { folder });
            folder.filter(|_| is_compose).map_or_else(|| manifest::home(&path), Path::to_path_buf)
        });
        let folders = self.manifests.iter().flat_map(|path| manifest::neighbourhood(path)).filter(|folder| folder.is_dir());
        let beside = folders.flat_map(|folder| {
            let mut files = manifest::compose::files_of(&folder);
            files.extend((!files.is_empty()).then(|| folder.join(".env")));
            files.into_iter().chain([folder.join("template/k8s")])
        });
        let beside = beside.chain(self.manifests.as_deref().and_then(crate::monitoring::Dashboard::file_near));
        // Releases name charts and values elsewhere in the tree.
        let elsewhere = self.manifests().flat_map(|path| {
            let home = manifest::normal(&manifest::home(&path));
            manifest::sources(&path).into_iter().filter(move |source| !source.starts_with(&home))
        });
        trees
            .chain(elsewhere.filter(|path| path.exists()))
            .chain(beside.filter(|path| path.exists()))
            .chain(self.with.iter().chain(&self.values).cloned())
            .collect()
    }

    /// The same with another name.
    pub(super) fn only(&self, name: &str) -> Self {
        Self { names: vec![name.to_owned()], ..self.clone() }
    }

    /// The names of the command line.
    pub(super) fn names_given(&self) -> &[String] {
        &self.names
    }

    /// The same with the paths that `map` gives for each.
    pub(super) fn with_paths(&self, map: impl Fn(&Path) -> PathBuf) -> Self {
        Self {
            names: self.names.iter().map(|name| map(Path::new(name)).display().to_string()).collect(),
            manifests: self.manifests.as_deref().map(&map),
            with: self.with.iter().map(|path| map(path)).collect(),
            values: self.values.iter().map(|path| map(path)).collect(),
            ..self.clone()
        }
    }

    /// The same for a copy of the folder `here`. A file that is only in the `other` copy is left out; one in neither is that of `here`.
    pub(super) fn within(&self, copy: &Path, other: &Path, here: &Path) -> Self {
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
    pub(super) fn of_a_path(&self) -> Self {
        Self { manifests: None, guarantees: Vec::new(), ..self.clone() }
    }

    pub(super) fn manifests_given(&self) -> Option<&Path> {
        self.manifests.as_deref()
    }

    /// The files of `--with` and `--values`, which may belong to any set.
    pub(super) fn shared_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.with.iter().chain(&self.values)
    }

    /// The arguments beside the names by which `verify` comes to the same verdict.
    pub(super) fn options(&self, config: Option<&Path>) -> Vec<String> {
        self.options_with(config, false)
    }

    /// The same; without secrets if they are shown.
    pub(super) fn options_with(&self, config: Option<&Path>, are_shown: bool) -> Vec<String> {
        let jobs = self.jobs.iter().flat_map(|jobs| ["--jobs".to_owned(), jobs.to_string()]);
        self.paths_and_place(config).into_iter().chain(self.charts.arguments(are_shown)).chain(self.limited_by()).chain(jobs).collect()
    }

    /// The arguments that choose some guarantees.
    pub(super) fn limited_by(&self) -> Vec<String> {
        self.guarantees.iter().flat_map(|id| ["--guarantee".to_owned(), id.clone()]).collect()
    }

    /// Whether manifests come by standard input.
    pub(super) fn reads_standard_input(&self) -> bool {
        self.names.iter().any(|name| name == STANDARD_INPUT) || self.manifests.as_deref() == Some(Path::new(STANDARD_INPUT))
    }

    pub(super) fn jobs(&self) -> usize {
        self.jobs.unwrap_or_else(|| jobs(&self.place)).into()
    }

    /// Whether a guarantee was asked for.
    pub(super) fn takes(&self, guarantee: &str) -> bool {
        self.guarantees.is_empty() || self.guarantees.iter().any(|wanted| wanted.trim_start_matches('@').eq_ignore_ascii_case(guarantee))
    }

    /// The arguments beside the systems that somebody needs who wants to try again.
    pub(super) fn chosen_by(&self, config: Option<&Path>) -> Vec<String> {
        self.paths_and_place(config).into_iter().chain(self.charts.arguments(true)).collect()
    }

    fn paths_and_place(&self, config: Option<&Path>) -> Vec<String> {
        let manifests = self.manifests.iter().map(|path| ("--manifests", path.as_path()));
        let with = self.with.iter().map(|path| ("--with", path.as_path()));
        let values = self.values.iter().map(|path| ("--values", path.as_path()));
        let old = self.old.iter().map(|old| ("--from", old.path.as_path()));
        let paths = manifests.chain(old).chain(config.map(|path| ("--config", path))).chain(with).chain(values);
        paths.flat_map(|(name, path)| [name.to_owned(), path.display().to_string()]).chain(self.place.chosen_by()).collect()
    }

    /// The names that were asked for, checked without reading a feature.
    ///
    /// # Errors
    /// A usage problem that names what there is and what may have been meant.
    pub(super) fn names(&self, config: &Config) -> Result<Vec<String>, Problem> {
        let built_in = BUILT_IN.iter().map(|(name, _)| *name);
        let known: Vec<&str> = config.systems.keys().map(String::as_str).chain(built_in).collect();
        let names: Vec<String> = if self.names.is_empty() { config.systems.keys().cloned().collect() } else { self.names.clone() };
        if names.is_empty() {
            let known = known.join(", ");
            return Err(Problem::usage(format!("nothing to test: name a path to manifests or a system ({known})")));
        }
        for name in names.iter().filter(|name| !is_missing(Path::new(name)) || !self.is_chart(name)) {
            let is_path = !is_missing(Path::new(name)) || name.contains('/') || name.starts_with('.');
            if !known.contains(&name.as_str()) && !is_path {
                let near = near(name, known.iter().copied());
                let hint = if near.is_empty() { String::new() } else { format!("; did you mean {}?", near.join(" or ")) };
                let known = known.join(", ");
                return Err(Problem::usage(format!("{name:?} is neither an existing path nor a system ({known}){hint}")));
            }
            if !known.contains(&name.as_str()) && is_missing(Path::new(name)) {
                let wanted = "name a manifest file, a folder of manifests or a folder with a kustomization.yaml";
                return Err(Problem::usage(format!("{name} does not exist; {wanted}")));
            }
        }
        if let Some(missing) = self.with.iter().find(|path| !path.exists()) {
            return Err(Problem::usage(format!("--with: {} does not exist", missing.display())));
        }
        if let Some(manifests) = &self.manifests {
            let [name] = names.as_slice() else {
                return Err(Problem::usage("--manifests needs exactly one system, such as `verify mcp --manifests DIR`"));
            };
            if !known.contains(&name.as_str()) {
                return Err(Problem::usage(format!("--manifests needs a system, but {name} is a path; leave one of them out")));
            }
            if is_missing(manifests) && !self.is_chart(&manifests.to_string_lossy()) {
                return Err(Problem::usage(format!("--manifests: {} does not exist", manifests.display())));
            }
        }
        if let Some(missing) = self.values.iter().find(|path| is_missing(path)) {
            return Err(Problem::usage(format!("--values: {} does not exist", missing.display())));
        }
        Ok(names)
    }

    /// The systems with their documents; `spare` holds what comes with the program where the current folder is no checkout.
    ///
    /// # Errors
    /// A problem with a feature, or a guarantee that no document has.
    pub(super) fn subjects(&self, config: &Config, spare: &Path) -> Result<Vec<Arc<Subject>>, Problem> {
        let names = self.names(config)?;
        self.apply_values(config);
        let home = home(spare)?;
        let systems: Vec<System> = names.iter().map(|name| self.system(name, config, &home)).collect::<Result<_, _>>()?;
        let ids: Vec<&str> = systems
            .iter()
            .flat_map(|system| &system.documents)
            .flat_map(|document| &document.guarantees)
            .map(|guarantee| guarantee.id.as_str())
            .collect();
        for wanted in &self.guarantees {
            let wanted = wanted.trim_start_matches('@');
            if !ids.iter().any(|id| id.eq_ignore_ascii_case(wanted)) {
                let near = near(wanted, ids.iter().copied());
                let hint = if near.is_empty() { ids.join(", ") } else { format!("did you mean {}?", near.join(" or ")) };
                return Err(Problem::usage(format!("{} has no guarantee {wanted}; {hint}", names.join(" and "))));
            }
        }
        Ok(systems.into_iter().map(|system| Subject::configured(system, self.with.clone(), self.old.clone(), config.clone())).collect())
    }

    fn system(&self, name: &str, config: &Config, home: &Path) -> Result<System, Problem> {
        if let Some(paths) = config.systems.get(name) {
            let manifests = self.manifests.clone().unwrap_or_else(|| paths.manifests.clone());
            let documents = Document::read_all(&paths.features).map_err(|error| Problem::from(anyhow::Error::from(error)))?;
            return Ok(System { name: name.into(), documents, tree: manifests.clone(), manifests });
        }
        System::find(name, home, self.manifests.as_deref()).map_err(|error| match error {
            unknown @ SystemError::Unknown { .. } => Problem::usage(unknown),
            other => Problem::from(anyhow::Error::from(other)),
        })
    }
}
