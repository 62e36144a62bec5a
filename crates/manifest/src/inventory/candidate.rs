//! A candidate is a group of files that are loaded together and may turn out to deploy a Redis.
//!
//! Candidates are found without rendering anything. Loading one gives a [`DiscoveredDeployment`].

use super::{DiscoveredDeployment, fingerprint};
use crate::{
    LoadOptions, ManifestError, ManifestSet, Object, ObjectIndex, Releases, Roles,
    object::files,
    redis::{redis_content::has_redis_below, untested::unknown_servers},
    render::{
        compose,
        intended::intended_files,
        kustomization::Kustomization,
        load::run_blocking,
        plan::{RenderPlan, is_chart, plain_files},
        release::{Release, chart_of_values},
        sources::{sources, sources_of_plan},
    },
};
use redis_conformance_base::{argument, products::mentions_redis, root::BaseFolder};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
};

/// The format of a candidate's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CandidateKind {
    Kustomization,
    Chart,
    Compose,
    Manifests,
}

impl fmt::Display for CandidateKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kustomization => "kustomization",
            Self::Chart => "chart",
            Self::Compose => "compose",
            Self::Manifests => "manifests",
        })
    }
}

/// The relation of a candidate to the others, which decides whether it is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CandidateRole {
    /// It stands alone, and is always loaded.
    Standalone,
    /// A kustomization above includes it. It is loaded only if that kustomization fails.
    Part,
    /// Overlays build on it. It is loaded only if one of them fails.
    Base,
    /// A Flux, Argo CD or helmfile release names it. It is loaded only if it is not read for that
    /// release.
    Declared,
}

/// Files that are loaded together.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeploymentCandidate {
    pub kind: CandidateKind,
    /// Usually one path. Compose files and plain manifests can have several, in the order of `-f`.
    pub paths: Vec<PathBuf>,
    /// Files outside the path that define objects which its Redis needs.
    pub supporting_files: Vec<PathBuf>,
    pub(super) role: CandidateRole,
    /// The exact files to read. `None` means that loading reads everything at `paths`.
    pub(super) plan: Option<RenderPlan>,
    /// Whether there are two paths, and Docker Compose adds the second one by default, as it adds
    /// `compose.override.yaml` to `compose.yaml`.
    pub(super) has_default_override: bool,
}

impl DeploymentCandidate {
    /// Returns the candidate for everything at one path, and detects its kind.
    pub fn from_path(path: &Path, options: &LoadOptions) -> Self {
        let root = options.root();
        let kind = if compose::is_compose_file(path, root) {
            CandidateKind::Compose
        } else if files::is_kustomization_file(path)
            || files::kustomization_in(path, root).is_some()
        {
            CandidateKind::Kustomization
        } else if is_chart(path, root)
            || path.ends_with("Chart.yaml")
            || Release::from_path(path, &options.charts, root).is_some()
        {
            CandidateKind::Chart
        } else {
            CandidateKind::Manifests
        };
        Self::new(kind, path)
    }

    /// Returns the candidate for one path, for the Compose files of one project, or for plain
    /// manifests that are applied together.
    pub fn from_paths(paths: &[PathBuf], options: &LoadOptions) -> Self {
        match paths {
            [path] => Self::from_path(path, options),
            _ if paths.iter().any(|path| compose::is_compose_file(path, options.root())) => {
                Self::from_compose_files(paths.to_vec(), options.root())
            }
            _ => Self::from_plain_manifests(paths, options.root()),
        }
    }

    fn from_plain_manifests(paths: &[PathBuf], root: &BaseFolder) -> Self {
        // A path that cannot be read is kept, so that loading reports it.
        let files = paths
            .iter()
            .flat_map(|path| plain_files(path, root).unwrap_or_else(|| vec![path.clone()]))
            .collect();
        Self {
            paths: paths.to_vec(),
            plan: Some(RenderPlan { files, ..RenderPlan::default() }),
            ..Self::without_paths(CandidateKind::Manifests)
        }
    }

    pub(super) fn new(kind: CandidateKind, path: &Path) -> Self {
        Self { paths: vec![path.to_owned()], ..Self::without_paths(kind) }
    }

    /// Returns the defaults for all fields. The caller must set `paths`.
    fn without_paths(kind: CandidateKind) -> Self {
        Self {
            kind,
            paths: Vec::new(),
            supporting_files: Vec::new(),
            role: CandidateRole::Standalone,
            plan: None,
            has_default_override: false,
        }
    }

    pub(super) fn from_compose_files(paths: Vec<PathBuf>, root: &BaseFolder) -> Self {
        let has_default_override = match paths.as_slice() {
            [first, last] => compose::override_of(first, root)
                .is_some_and(|file| files::normalize_path(&file) == files::normalize_path(last)),
            _ => false,
        };
        Self { paths, has_default_override, ..Self::without_paths(CandidateKind::Compose) }
    }

    /// Returns the path that distinguishes this candidate from others. Of several Compose files,
    /// that is the last one, unless Docker Compose adds it by default.
    pub fn path(&self) -> &Path {
        match self.paths.as_slice() {
            [first, _] if self.has_default_override => first,
            paths => paths.last().map_or(Path::new(""), PathBuf::as_path),
        }
    }

    /// Whether its folder or values file is named for development. A Compose project has signs of
    /// its own.
    pub fn is_development_overlay(&self, root: &BaseFolder) -> bool {
        let is_named = |path: &Path| compose::is_for_development(path, root);
        // The only deployment below a path has the name of that path, and not of its folder.
        let files = self.own_plain_files();
        let is_in_named_folder =
            !files.is_empty() && files.iter().all(|file| file.parent().is_some_and(is_named));
        self.kind != CandidateKind::Compose && (is_named(self.path()) || is_in_named_folder)
    }

    /// Returns the files of plain manifests, without the supporting ones. Empty for another kind.
    fn own_plain_files(&self) -> Vec<&PathBuf> {
        match &self.plan {
            Some(plan) if self.kind == CandidateKind::Manifests => {
                plan.files.iter().filter(|file| !self.supporting_files.contains(file)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Whether a user can load this candidate by naming [`Self::path`] alone. That also holds for
    /// `compose.yaml` with its default override.
    pub fn is_one_path(&self) -> bool {
        self.paths.len() == 1 || self.paths.first().is_some_and(|first| first == self.path())
    }

    /// If the candidate is a folder with one kustomization or chart and plain manifests beside it,
    /// returns the folder of that kustomization or chart, and those files.
    pub fn rendered_folder_and_plain_files(&self) -> Option<(&Path, &[PathBuf])> {
        let plan = self.plan.as_ref()?;
        match (plan.kustomizations.as_slice(), plan.charts.as_slice()) {
            ([folder], []) | ([], [folder]) => Some((folder, &plan.files)),
            _ => None,
        }
    }

    /// Returns the name under which reports list this candidate.
    pub fn name(&self) -> String {
        path_argument(self.path())
    }

    /// Returns the arguments that make `check`, `verify` and `fix` take this candidate alone.
    pub fn arguments(&self) -> Vec<String> {
        let mut arguments: Vec<String> =
            self.paths.iter().map(|path| path_argument(path)).collect();
        for file in &self.supporting_files {
            arguments.extend(["--with".to_owned(), path_argument(file)]);
        }
        arguments
    }

    /// Returns the normalized path by which other files refer to this candidate. For a
    /// kustomization or a chart, that is its folder.
    pub(super) fn normalized_path(&self) -> PathBuf {
        let path = self.path();
        if files::is_kustomization_file(path) || path.ends_with("Chart.yaml") {
            files::normalize_path(&path.with_file_name(""))
        } else {
            files::normalize_path(path)
        }
    }

    pub(super) fn depth(&self) -> usize {
        self.normalized_path().components().count()
    }

    /// Returns the folder of the chart, if this candidate is one of its values files.
    pub(super) fn chart_of_values(&self, root: &BaseFolder) -> Option<PathBuf> {
        if self.kind != CandidateKind::Chart {
            return None;
        }
        chart_of_values(self.path(), root).map(files::normalize_path)
    }

    /// Returns the folders that a kustomization builds on. Other kinds have none.
    pub(super) fn base_folders(&self, root: &BaseFolder) -> Vec<PathBuf> {
        match Kustomization::read(&self.normalized_path(), root) {
            Ok(Some(kustomization)) if self.kind == CandidateKind::Kustomization => {
                kustomization.bases()
            }
            _ => Vec::new(),
        }
    }

    /// Whether this candidate is among these normalized paths. For plain manifests, all of their
    /// files must be, except for the supporting ones. For any other kind, its own path is enough.
    pub(super) fn is_among(&self, paths: &BTreeSet<PathBuf>) -> bool {
        match self.own_plain_files().as_slice() {
            [] => paths.contains(&self.normalized_path()),
            own_files => own_files.iter().all(|file| paths.contains(&files::normalize_path(file))),
        }
    }

    /// Returns the files and folders that loading reads.
    pub fn sources(&self, options: &LoadOptions) -> BTreeSet<PathBuf> {
        match &self.plan {
            Some(plan) => sources_of_plan(self.path(), plan.clone(), options),
            None if self.paths.len() > 1 => compose::sources(&self.paths, &options.trust)
                .iter()
                .map(|path| files::normalize_path(path))
                .collect(),
            None => sources(self.path(), options),
        }
    }

    /// Whether the files mention a Redis server. This is the fallback for a candidate that cannot
    /// be loaded.
    pub fn may_have_redis(&self, options: &LoadOptions) -> bool {
        let root = options.root();
        let kustomizations =
            Kustomization::read_all(&self.normalized_path(), root).unwrap_or_default();
        // Plain manifests and Compose files become candidates only if they hint at a Redis, or if
        // the user names them.
        if matches!(self.kind, CandidateKind::Manifests | CandidateKind::Compose)
            || kustomizations.iter().any(has_remote_redis)
        {
            return true;
        }

        if self.kind == CandidateKind::Chart {
            let chart = self.chart_of_values(root).unwrap_or_else(|| self.normalized_path());
            if has_redis_below(&chart, root) {
                return true;
            }
        }

        let mut sources = self.sources(options);
        if self.kind == CandidateKind::Kustomization {
            for folder in self.start_paths(options) {
                sources.extend(intended_files(&folder, root));
            }
        }
        sources.iter().any(|source| has_redis_below(source, root))
    }

    /// Moves the files of this candidate out of `parsed`, so that they are not parsed again.
    pub(super) fn take_parsed(
        &self,
        parsed: &mut BTreeMap<PathBuf, ManifestSet>,
    ) -> BTreeMap<PathBuf, ManifestSet> {
        let Some(plan) = &self.plan else { return BTreeMap::new() };
        plan.files.iter().filter_map(|file| parsed.remove_entry(file)).collect()
    }

    /// Loads the candidate from its files as they are now.
    pub async fn load(&self, options: &LoadOptions) -> DiscoveredDeployment {
        let is_only_candidate = false;
        self.clone().load_parsed(BTreeMap::new(), is_only_candidate, options).await
    }

    /// Loads the candidate. Files that are in `parsed` are not parsed again.
    ///
    /// A deployment's fingerprint is the digest by which others with the same Redis are recognized.
    /// With `is_only_candidate`, there are no others, and it is not computed.
    pub(super) async fn load_parsed(
        self,
        parsed: BTreeMap<PathBuf, ManifestSet>,
        is_only_candidate: bool,
        options: &LoadOptions,
    ) -> DiscoveredDeployment {
        let loaded = Box::pin(self.read(parsed, options)).await;
        // The fields about Redis stay empty if loading has failed.
        let mut deployment = DiscoveredDeployment {
            name: self.name(),
            candidate: self,
            loaded,
            roles: Roles::default(),
            redis: Vec::new(),
            equivalent_overlays: Vec::new(),
            fingerprint: None,
        };
        fill_in_redis(&mut deployment, is_only_candidate);
        deployment
    }

    async fn read(
        &self,
        parsed: BTreeMap<PathBuf, ManifestSet>,
        options: &LoadOptions,
    ) -> Result<(ManifestSet, Releases), ManifestError> {
        match &self.plan {
            Some(plan) => {
                ManifestSet::load_plan(self.path(), RenderPlan { parsed, ..plan.clone() }, options)
                    .await
            }
            // Only a Compose project has several paths and no plan.
            None if self.paths.len() > 1 => {
                let paths = self.paths.clone();
                let options = options.clone();
                let why_empty = String::new();
                let load_compose = move || ManifestSet::load_compose(&paths, why_empty, &options);
                run_blocking(self.path(), load_compose).await
            }
            None => ManifestSet::load_without_roles(self.path(), options).await,
        }
    }
}

/// Fills in the roles, the Redis workloads and the fingerprint of a deployment that has loaded.
fn fill_in_redis(deployment: &mut DiscoveredDeployment, is_only_candidate: bool) {
    let Ok((set, releases)) = &mut deployment.loaded else { return };
    let index = ObjectIndex::new(set);
    let roles = Roles::from_index(&index);
    releases.untested.extend(unknown_servers(&index, &roles));

    deployment.redis = roles
        .redis
        .iter()
        .filter_map(|redis| index.get(&redis.server.id.workload))
        .map(Object::report_name)
        .collect();

    let has_server = roles.servers().next().is_some();
    deployment.fingerprint = if !has_server {
        None
    } else if is_only_candidate {
        // Nothing is compared with this fingerprint. It only has to be `Some`, which says that the
        // deployment has a server.
        Some(String::new())
    } else {
        Some(fingerprint::fingerprint(&index, &roles, &releases.untested))
    };
    deployment.roles = roles;
}

/// Whether a kustomization has a remote base, and its resources mention Redis.
fn has_remote_redis(kustomization: &Kustomization) -> bool {
    kustomization.remote_base().is_some()
        && mentions_redis(&kustomization.object.json["resources"].to_string())
}

/// Formats a path as a user would type it: `./k8s/prod` becomes `k8s/prod`. The `./` stays in
/// `./-x`, which would look like a flag, and in `./shop`, which would look like the name of a
/// system.
fn path_argument(path: &Path) -> String {
    let text = path.display().to_string();
    match text.strip_prefix("./") {
        Some(rest) if rest.contains(['/', '.']) => argument::from_path(rest),
        _ => argument::from_path(path),
    }
}
