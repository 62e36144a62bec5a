//! What may be a deployment: the files that are loaded together, and the arguments that name them.

use super::{Deployment, fingerprint};
use crate::{
    base::{products::mentions_redis, root::Root},
    manifest::{
        Index, LoadOptions, ManifestError, ManifestSet, Object, Releases, Roles,
        object::files,
        redis::{concern::has_redis_below, untested::unknown_servers},
        render::{
            compose,
            kustomization::Kustomization,
            load::blocking,
            plan::{Plan, is_chart, plain_files},
            release::{Release, chart_of_values},
            sources::{sources, sources_of_plan},
        },
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Kustomization,
    Chart,
    Compose,
    Manifests,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kustomization => "kustomization",
            Self::Chart => "chart",
            Self::Compose => "compose",
            Self::Manifests => "manifests",
        })
    }
}

/// When a candidate is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Own,
    /// A kustomization above includes it: only if that one fails.
    Part,
    /// Overlays build on it: only if one of them fails.
    Base,
    /// A Flux, Argo CD or helmfile release names it: only if it is not read for that release.
    Declared,
}

#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) kind: Kind,
    /// Compose and plain manifests can have several, in the order of `-f`.
    pub(crate) paths: Vec<PathBuf>,
    /// Files outside the path with objects that its Redis needs.
    pub(crate) with: Vec<PathBuf>,
    pub(super) role: Role,
    /// What is read of the path; `None` for all of it.
    pub(super) plan: Option<Plan>,
    /// There are two paths, and Docker Compose adds the second by itself.
    pub(super) has_default_override: bool,
}

impl Candidate {
    /// The path as one set.
    pub(crate) fn named(path: &Path, options: &LoadOptions) -> Self {
        let root = options.root();
        let kind = if compose::is_compose_file(path, root) {
            Kind::Compose
        } else if files::is_kustomization_file(path)
            || files::kustomization_in(path, root).is_some()
        {
            Kind::Kustomization
        } else if is_chart(path, root)
            || path.ends_with("Chart.yaml")
            || Release::named(path, &options.charts, root).is_some()
        {
            Kind::Chart
        } else {
            Kind::Manifests
        };
        Self::of(kind, path)
    }

    /// One path, the Compose files of one project, or plain manifests that are applied together.
    pub(crate) fn of_paths(paths: &[PathBuf], options: &LoadOptions) -> Self {
        match paths {
            [path] => Self::named(path, options),
            _ if paths.iter().any(|path| compose::is_compose_file(path, options.root())) => {
                Self::of_compose(paths.to_vec(), options.root())
            }
            _ => Self::of_plain(paths, options.root()),
        }
    }

    fn of_plain(paths: &[PathBuf], root: &Root) -> Self {
        // Loading reports a path that cannot be read.
        let files = paths
            .iter()
            .flat_map(|path| plain_files(path, root).unwrap_or_else(|| vec![path.clone()]))
            .collect();
        Self {
            paths: paths.to_vec(),
            plan: Some(Plan { files, ..Plan::default() }),
            ..Self::of(Kind::Manifests, Path::new(""))
        }
    }

    pub(super) fn of(kind: Kind, path: &Path) -> Self {
        Self {
            kind,
            paths: vec![path.to_owned()],
            with: Vec::new(),
            role: Role::Own,
            plan: None,
            has_default_override: false,
        }
    }

    pub(super) fn of_compose(paths: Vec<PathBuf>, root: &Root) -> Self {
        let has_default_override = match paths.as_slice() {
            [first, last] => compose::override_of(first, root)
                .is_some_and(|file| files::normal(&file) == files::normal(last)),
            _ => false,
        };
        Self { paths, has_default_override, ..Self::of(Kind::Compose, Path::new("")) }
    }

    /// The path that distinguishes it from others. Of Compose files that is the last one, unless
    /// Docker Compose adds that by itself.
    pub(crate) fn path(&self) -> &Path {
        match self.paths.as_slice() {
            [first, _] if self.has_default_override => first,
            paths => paths.last().map_or(Path::new(""), PathBuf::as_path),
        }
    }

    /// Whether [`Self::path`] alone gives the same objects.
    pub(crate) fn is_one_path(&self) -> bool {
        self.paths.len() == 1 || self.paths.first().is_some_and(|first| first == self.path())
    }

    pub(crate) fn name(&self) -> String {
        argument(self.path())
    }

    /// The arguments by which `check`, `verify` and `fix` take it alone.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let with = self.with.iter().flat_map(|file| ["--with".to_owned(), argument(file)]);
        self.paths.iter().map(|path| argument(path)).chain(with).collect()
    }

    /// The path as others refer to it: a kustomization and a chart by their folders.
    pub(super) fn folder(&self) -> PathBuf {
        let path = self.path();
        files::normal(&if files::is_kustomization_file(path) || path.ends_with("Chart.yaml") {
            path.with_file_name("")
        } else {
            path.to_owned()
        })
    }

    pub(super) fn depth(&self) -> usize {
        self.folder().components().count()
    }

    pub(super) fn chart_of_values(&self, root: &Root) -> Option<PathBuf> {
        chart_of_values(self.path(), root).filter(|_| self.kind == Kind::Chart).map(files::normal)
    }

    /// The folders that a kustomization builds on.
    pub(super) fn parts(&self, root: &Root) -> Vec<PathBuf> {
        let kustomization = Kustomization::read(&self.folder(), root)
            .ok()
            .flatten()
            .filter(|_| self.kind == Kind::Kustomization);
        kustomization.map(|kustomization| kustomization.bases()).unwrap_or_default()
    }

    /// Whether all that it would read is among these normal paths.
    pub(super) fn is_among(&self, paths: &BTreeSet<PathBuf>) -> bool {
        match self
            .plan
            .as_ref()
            .filter(|plan| self.kind == Kind::Manifests && !plan.files.is_empty())
        {
            Some(plan) => plan
                .files
                .iter()
                .filter(|file| !self.with.contains(file))
                .all(|file| paths.contains(&files::normal(file))),
            None => paths.contains(&self.folder()),
        }
    }

    /// The files and folders that loading reads.
    pub(crate) fn sources(&self, options: &LoadOptions) -> BTreeSet<PathBuf> {
        match &self.plan {
            Some(plan) => sources_of_plan(self.path(), plan.clone(), options),
            None if self.paths.len() > 1 => compose::sources(&self.paths, &options.trust)
                .iter()
                .map(|path| files::normal(path))
                .collect(),
            None => sources(self.path(), options),
        }
    }

    /// Whether its files say something about a Redis server, for one that cannot be loaded.
    pub(crate) fn may_have_redis(&self, options: &LoadOptions) -> bool {
        let root = options.root();
        let bases = Kustomization::read_all(&self.folder(), root).unwrap_or_default();
        let is_remote_redis = |one: &Kustomization| {
            one.remote_base().is_some() && mentions_redis(&one.object.json["resources"].to_string())
        };
        matches!(self.kind, Kind::Manifests | Kind::Compose)
            || bases.iter().any(is_remote_redis)
            || self.kind == Kind::Chart
                && has_redis_below(
                    &self.chart_of_values(root).unwrap_or_else(|| self.folder()),
                    root,
                )
            || self.sources(options).iter().any(|source| has_redis_below(source, root))
    }

    pub(super) fn take_parsed(
        &self,
        parsed: &mut BTreeMap<PathBuf, ManifestSet>,
    ) -> BTreeMap<PathBuf, ManifestSet> {
        self.plan
            .iter()
            .flat_map(|plan| &plan.files)
            .filter_map(|file| parsed.remove_entry(file))
            .collect()
    }

    /// Reads its files as they are now.
    pub(crate) async fn load(&self, options: &LoadOptions) -> Deployment {
        self.clone().load_parsed(BTreeMap::new(), false, options).await
    }

    /// A deployment that `is_alone` is compared with no other, and needs no fingerprint.
    pub(super) async fn load_parsed(
        self,
        parsed: BTreeMap<PathBuf, ManifestSet>,
        is_alone: bool,
        options: &LoadOptions,
    ) -> Deployment {
        let (mut loaded, mut redis, mut fingerprint) =
            (Box::pin(self.read(parsed, options)).await, Vec::new(), None);
        let mut roles = Roles::default();
        if let Ok((set, releases)) = &mut loaded {
            let index = Index::of(set);
            roles = Roles::of_index(&index);
            releases.untested.extend(unknown_servers(&index, &roles));
            redis = roles
                .redis
                .iter()
                .filter_map(|redis| index.get(&redis.server.id.workload))
                .map(Object::subject)
                .collect();
            fingerprint = roles.servers().next().map(|_| {
                if is_alone {
                    String::new()
                } else {
                    fingerprint::fingerprint(&index, &roles, &releases.untested)
                }
            });
        }
        Deployment {
            name: self.name(),
            candidate: self,
            loaded,
            roles,
            redis,
            same: Vec::new(),
            fingerprint,
        }
    }

    async fn read(
        &self,
        parsed: BTreeMap<PathBuf, ManifestSet>,
        options: &LoadOptions,
    ) -> Result<(ManifestSet, Releases), ManifestError> {
        match (&self.plan, self.paths.clone()) {
            (Some(plan), _) => {
                ManifestSet::load_plan(self.path(), Plan { parsed, ..plan.clone() }, options).await
            }
            (None, paths) if paths.len() > 1 => {
                let trust = options.trust.clone();
                blocking(self.path(), move || {
                    ManifestSet::of_compose(&paths, String::new(), &trust)
                })
                .await
            }
            (None, _) => ManifestSet::load_without_roles(self.path(), options).await,
        }
    }
}

/// A path as one would type it. One that looks like the name of a system or a flag keeps its `./`.
fn argument(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain =
        |rest: &&str| !rest.is_empty() && !rest.starts_with('-') && (rest.contains(['/', '.']));
    text.strip_prefix("./").filter(is_plain).unwrap_or(&text).to_owned()
}
