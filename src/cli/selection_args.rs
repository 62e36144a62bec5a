//! The flags that `verify`, `gate`, `fix`, `demo` and `mutate` share: systems, manifests,
//! guarantees, target, and where evidence goes.

use super::{charts::ChartFlags, headings, output::print_error, target::TargetArgs};
use clap::Args;
use redis_conformance_base::{root::BaseFolder, trust::Trust};
use redis_conformance_evidence::{Clock, EvidenceContents, Store, replacement_for, reserve_run};
use redis_conformance_images::cache;
use redis_conformance_manifest::{STANDARD_INPUT, inventory::OnBuildError};
use redis_conformance_plan::{
    built_in::{BuiltIn, GenericMutants},
    config_file::Config,
};
use redis_conformance_scenario::{
    case::OldManifests,
    run::{RoomLimits, RoomShare},
    selection::{ChartSettings, Selection, home::is_checkout},
};
use redis_conformance_systems::BUILT_INS;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    thread::available_parallelism,
};

/// The default of `--evidence`.
pub(super) const DEFAULT_EVIDENCE_FOLDER: &str = ".redis-conformance/evidence";

#[derive(Clone, Debug, Args)]
pub(super) struct SelectionArgs {
    /// A path with manifests, or the name of a system.
    ///
    /// A path is a repository, a folder, a file, a kustomization, a Helm chart (also oci://… or
    /// REPO/CHART), a Docker Compose file or `-` for standard input. A system is mcp, agentsmith,
    /// aikernel or one from the config file.
    #[arg(value_name = "SYSTEM|PATH", value_parser = parse_path::<String>)]
    names: Vec<String>,

    /// Test these manifests instead of the system's own.
    ///
    /// Repeat it for several Compose files or plain manifests.
    #[arg(long, value_name = "DIR", value_parser = parse_path::<PathBuf>, help_heading = headings::MANIFESTS)]
    manifests: Vec<PathBuf>,

    /// Also apply these manifests, such as Secrets from another folder.
    ///
    /// Can be repeated.
    #[arg(long = "with", value_name = "FILE", help_heading = headings::MANIFESTS)]
    with: Vec<PathBuf>,

    /// Test only this guarantee, such as MCP-P5.
    ///
    /// Can be repeated.
    #[arg(long = "guarantee", value_name = "ID", value_delimiter = ',', help_heading = headings::SELECTION)]
    guarantees: Vec<String>,

    /// Values for Helm charts, as for `helm template --values`.
    ///
    /// Can be repeated.
    #[arg(long, value_name = "FILE", help_heading = headings::CHARTS)]
    values: Vec<PathBuf>,

    #[command(flatten)]
    charts: ChartFlags,

    #[command(flatten)]
    pub(super) place: TargetArgs,

    /// Maximum number of Redis and Sentinel pods at once.
    ///
    /// Fewer run while the machine is busy. Default: 64; on kind and k3d 4 per core, at most 16; on
    /// an existing cluster 1 per core and 1 more, at most 8.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256), help_heading = headings::RUN)]
    jobs: Option<u16>,

    /// Folder for logs and evidence.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_EVIDENCE_FOLDER, overrides_with = "evidence", help_heading = headings::RUN)]
    pub(super) evidence: PathBuf,

    // The remaining fields are not flags. Commands set them, and they are passed on to `Selection`.
    //
    // Whether `names` were taken from the config file, because the user named nothing.
    #[arg(skip)]
    is_configured: bool,

    // Whether all paths in `names` are applied together, even if they do not need each other.
    #[arg(skip)]
    pub(super) is_one_deployment: bool,

    // The file with the objects that `gate` has rendered.
    #[arg(skip)]
    pub(super) rendered_input: Option<PathBuf>,

    // Set if `gate` has other runs that count against the same `--jobs`.
    #[arg(skip)]
    pub(super) room_share: Option<RoomShare>,

    // The manifests of `--from`, which run before an upgrade.
    #[arg(skip)]
    pub(super) old: Option<OldManifests>,

    #[arg(skip)]
    pub(super) on_build_error: OnBuildError,

    // Whether a fault that keeps Redis from starting is repaired in a copy.
    #[arg(skip)]
    pub(super) repairs_start: bool,

    // The workloads of `--run-applications`. `None` runs none, and an empty list runs all.
    #[arg(skip)]
    pub(super) applications: Option<Vec<String>>,

    /// The only releases that a comparison renders.
    #[arg(skip)]
    pub(super) rendered: Vec<String>,

    // Limits what the manifests may use outside their repository.
    #[arg(skip = Trust::inherited())]
    pub(super) trust: Trust,
}

/// Parses a name or path from the command line, on which `-` is standard input.
fn parse_path<T: for<'a> From<&'a str>>(text: &str) -> Result<T, !> {
    Ok(T::from(if text == "-" { STANDARD_INPUT } else { text }))
}

/// Returns the limits of a target without `--jobs`.
pub(super) fn default_room(target_args: &TargetArgs) -> RoomLimits {
    let cores = available_parallelism().map_or(1, usize::from);
    match target_args.target.as_str() {
        // Pods wait more than they work.
        "local" | "docker" => RoomLimits::new(cores * 5, 64),
        // The cluster has other users, and the load of this machine says nothing about it.
        "cluster" => RoomLimits::fixed((cores + 1).min(8)),
        // The nodes of kind and k3d run on this machine's cores. Two starting scenarios fill one.
        _ => RoomLimits::new(cores * 2, (cores * 4).min(16)),
    }
}

/// Returns the paths of `limits` and the manifests of all systems, as command-line arguments.
fn configured_paths(config: &Config) -> Vec<String> {
    let system_paths = config.systems.sources.values().filter_map(|source| source.manifests.last());
    outermost_paths(config.limits.keys().chain(system_paths).collect(), config)
}

/// Returns the paths of `limits` that only a run of the events can hold to their entry.
fn limited_paths(config: &Config) -> Vec<&PathBuf> {
    config.limits.iter().filter(|(_, limits)| limits.needs_events()).map(|(path, _)| path).collect()
}

/// Returns the path that stands for the manifests of a system, if limits cover any part of them.
fn limited_manifests<'c>(system: &str, config: &'c Config) -> Option<&'c PathBuf> {
    let manifests = &config.systems.sources.get(system)?.manifests;
    manifests.last().filter(|_| have_limits(manifests, config))
}

/// Whether limits cover any part of these manifests.
fn have_limits(manifests: &[PathBuf], config: &Config) -> bool {
    limited_paths(config).into_iter().any(|limited| {
        manifests.iter().any(|path| {
            config.is_at_or_below(path, limited) || config.is_at_or_below(limited, path)
        })
    })
}

/// Returns those of the paths that exist, as command-line arguments. A path inside another one is
/// left out.
fn outermost_paths(paths: Vec<&PathBuf>, config: &Config) -> Vec<String> {
    let by_real_path: BTreeMap<PathBuf, &PathBuf> = paths
        .into_iter()
        .filter(|path| path.exists())
        .map(|path| (path.canonicalize().unwrap_or_else(|_| path.clone()), path))
        .collect();

    let mut arguments = Vec::new();
    for (real_path, path) in &by_real_path {
        let is_nested =
            real_path.ancestors().skip(1).any(|parent| by_real_path.contains_key(parent));
        if is_nested {
            continue;
        }

        // Without `./`, a path with the name of a system would select that system.
        let path = path.display().to_string();
        let is_system = config.systems.own.contains_key(&path) || BUILT_INS.find(&path).is_some();
        arguments.push(if is_system { format!("./{path}") } else { path });
    }
    arguments
}

impl SelectionArgs {
    /// Returns a copy that selects a default if no system was named:
    ///
    /// - If the config file gives manifests to some built-in systems, it selects those.
    /// - Otherwise it selects all built-in systems. In a checkout of this project, it also selects
    ///   the paths of their manifests, on which the generic features (those for any Redis) are
    ///   tested.
    pub(super) fn or_everything(&self, config: &Config) -> Self {
        if !self.names.is_empty() {
            return self.clone();
        }
        let configured: Vec<String> = config.systems.built_in_names().cloned().collect();
        if !configured.is_empty() {
            return self.with_names(configured);
        }

        let systems = BUILT_INS.names().map(ToOwned::to_owned);
        let generic_paths = BUILT_INS
            .systems()
            .filter(|system| {
                system.generic_mutants != GenericMutants::None && is_checkout(BaseFolder::CURRENT)
            })
            .map(BuiltIn::generic_manifests);
        Self { names: systems.chain(generic_paths).collect(), ..self.clone() }
    }

    pub(super) fn with_names(&self, names: Vec<String>) -> Self {
        Self { names, ..self.clone() }
    }

    /// Returns the folder of `--evidence`. If that holds another user's evidence and cannot be
    /// written, it prints a warning and returns another folder.
    pub(super) fn evidence_root(&self) -> anyhow::Result<PathBuf> {
        let fallback = cache().ok().map(|images| images.with_file_name("evidence"));
        let Some(root) = replacement_for(&self.evidence, fallback)? else {
            return Ok(self.evidence.clone());
        };
        print_error(&format!(
            "warning: {} belongs to another user; evidence goes to {}",
            self.evidence.display(),
            root.display()
        ));
        Ok(root)
    }

    /// Makes the evidence folder of a new run, and returns it with the id of the run.
    pub(super) fn open_evidence(
        &self,
        contents: EvidenceContents,
        clock: Clock,
    ) -> anyhow::Result<(String, Store)> {
        let root = self.evidence_root()?;
        let id = reserve_run(&root, clock)?;
        let store = Store::open_for(contents, &root, &id, clock)?;
        for warning in store.warnings() {
            print_error(&format!("warning: {warning}"));
        }
        Ok((id, store))
    }

    pub(super) fn room(&self) -> RoomLimits {
        let default = default_room(&self.place);
        match self.jobs.map(usize::from) {
            None => default,
            Some(jobs) if self.place.target == "cluster" => RoomLimits::fixed(jobs),
            Some(jobs) => RoomLimits::new(default.assured(), jobs),
        }
    }

    /// Returns a copy that selects the current folder, if nothing was named and the config file has
    /// no system.
    pub(super) fn or_current_folder(&self, config: &Config) -> Self {
        if self.names_nothing() && config.systems.sources.is_empty() {
            self.with_names(vec![".".into()])
        } else {
            self.clone()
        }
    }

    /// Like [`Self::or_current_folder`], and adds to the systems of the config file the paths on
    /// which the events must meet its `limits`: all of them if nothing was named, or else those of
    /// the named systems. The scenarios of a system are not held to limits.
    pub(super) fn with_limited_paths(&self, config: &Config) -> Self {
        let sources = &config.systems.sources;
        if sources.is_empty() || !self.manifests.is_empty() {
            return self.or_current_folder(config);
        }

        let (mut names, mut paths): (Vec<String>, Vec<&PathBuf>) = if self.names.is_empty() {
            (sources.keys().cloned().collect(), limited_paths(config))
        } else {
            (self.names.clone(), Vec::new())
        };
        paths.extend(names.iter().filter_map(|system| limited_manifests(system, config)));
        for named_path in self.names.iter().filter(|name| !sources.contains_key(*name)) {
            paths.retain(|path| !config.is_at_or_below(path, Path::new(named_path)));
        }
        if paths.is_empty() {
            return self.clone();
        }

        names.extend(outermost_paths(paths, config));
        Self { is_configured: true, ..self.with_names(names) }
    }

    /// Returns the manifests of a selected system, if limits cover them and no events run beside
    /// it. That is so with `--manifests` and `--from`.
    pub(super) fn limited_path_without_events<'a>(
        &'a self,
        config: &'a Config,
    ) -> Option<&'a PathBuf> {
        if self.old.is_none() || !self.manifests.is_empty() {
            return self.manifests.last().filter(|_| have_limits(&self.manifests, config));
        }

        let systems = config.systems.sources.keys();
        systems
            .filter(|system| self.names.is_empty() || self.names.contains(system))
            .find_map(|system| limited_manifests(system, config))
    }

    /// Returns a copy that selects all systems and paths of the config file, if nothing was named.
    pub(super) fn or_configured(&self, config: &Config) -> Self {
        if !self.names_nothing() {
            return self.clone();
        }

        let mut names: Vec<String> = config.systems.sources.keys().cloned().collect();
        names.extend(configured_paths(config));
        let configured = Self { is_configured: true, ..self.with_names(names) };
        configured.or_current_folder(config)
    }

    pub(super) fn names_nothing(&self) -> bool {
        self.names.is_empty() && self.manifests.is_empty()
    }

    /// Converts the flags to the form that the rest of the program uses.
    pub(super) fn selection(&self) -> Selection {
        let Self {
            names,
            manifests,
            is_configured,
            is_one_deployment,
            rendered_input,
            with,
            guarantees,
            values,
            charts,
            place: target_args,
            jobs,
            evidence,
            old,
            on_build_error,
            repairs_start,
            room_share: _,
            applications,
            rendered,
            trust,
        } = self.clone();

        let mut charts = ChartSettings { rendered_releases: rendered, ..charts.charts() };
        // Without `--context`, `--namespace` is another name for `--release-namespace`.
        if target_args.context.is_none() && charts.release_namespace.is_none() {
            charts.release_namespace.clone_from(&target_args.namespace);
        }

        Selection {
            names,
            manifests,
            names_come_from_config: is_configured,
            is_one_deployment,
            rendered_input,
            with,
            guarantees,
            values,
            charts,
            trust,
            target_arguments: target_args.to_arguments(),
            is_local: target_args.is_local(),
            reaches_network: target_args.reaches_network(),
            jobs,
            evidence,
            old_manifests: old,
            on_build_error,
            repairs_start,
            applications,
        }
    }
}
