//! Describes the releases that files declare, before anything is fetched or rendered.
//!
//! A declaration is a Flux HelmRelease or Kustomization, a source of an Argo CD Application, or a
//! release of a helmfile or a kustomization. It installs a chart or a folder of manifests.
//!
//! A [`Trust`] says which files the run may read. Its `root()` is the base folder, to which all
//! paths are relative.

use super::{
    AppliedFolder, ChartSource, OwningRelease, Release, SOURCE_IGNORE, argo, flux, helmfile,
    repository,
    values::{RENDER_YOURSELF_ADVICE, ValuesSource},
};
use crate::{
    LoadOptions, Object, Place,
    object::{files, json, meaning::significant_content},
    redis::redis_content::nested_redis_values,
    render::helm,
};
use redis_conformance_base::{
    products::mentions_redis,
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Kinds that act on every Redis of their namespace or cluster.
const POLICIES: [&str; 5] =
    ["NetworkPolicy", "LimitRange", "ResourceQuota", "PodDisruptionBudget", "StorageClass"];

/// Fields of Flux that only say when it applies objects, and what it does if that fails.
const SCHEDULING_FIELDS: [&str; 11] = [
    "interval",
    "retryInterval",
    "timeout",
    "dependsOn",
    "wait",
    "healthChecks",
    "healthCheckExprs",
    "maxHistory",
    "driftDetection",
    "rollback",
    "test",
];

/// The fields that may name a declaration's chart or folder. The first that it has counts.
const CHART_FIELDS: [&str; 5] = ["/chart/spec/chart", "/chartRef/name", "/chart", "/path", "/name"];

/// Whether an object acts on every Redis of its namespace or cluster.
pub fn is_policy(object: &Object) -> bool {
    POLICIES.contains(&object.kind()) || object.is_plugin_policy()
}

/// A release as a file declares it.
#[derive(Debug)]
pub(crate) struct ReleaseDeclaration {
    /// The kind of the declaration, such as `HelmRelease`.
    pub(crate) kind: String,
    pub(crate) name: String,
    /// The line that names its chart.
    pub(crate) place: Place,
    /// Whether its name, chart or values mention a Redis.
    pub(crate) suggests_redis: bool,
    /// The release as the owner of its objects, with the settings that decide whether Flux or Argo
    /// CD deletes them.
    pub(super) owner: OwningRelease,
    /// The folders of the repository that it names for its chart or manifests. They may be known
    /// even if `installs` is an error.
    pub(super) folders: Vec<PathBuf>,
    /// The declaration as JSON, without the [`SCHEDULING_FIELDS`].
    spec_json: String,
    /// The files of the objects that it refers to, such as the ConfigMap in a `valuesFrom`. If
    /// `installs` is an error, this also has a guess at its values files.
    pub(super) referred_paths: Vec<PathBuf>,
    /// The chart or folder that it installs, or the reason why that cannot be worked out.
    pub(crate) installs: Result<Installs, String>,
    /// The folder to which all these paths are relative.
    pub(super) root: BaseFolder,
}

/// The thing that a declaration installs.
#[derive(Debug)]
pub(crate) enum Installs {
    Chart(Release),
    Manifests(AppliedFolder),
}

/// The summary of a declared release, as far as it is known before it is rendered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReleaseSummary {
    pub name: String,
    /// Its kind and name, such as `HelmRelease redis`.
    pub subject: String,
    pub owner: OwningRelease,
    pub file: Arc<PathBuf>,
    /// The declaration as JSON.
    pub spec_json: String,
    /// A hash of all its inputs, except for the content of `folders` and `files`.
    pub(crate) fingerprint: String,
    /// The folders of its charts or manifests.
    pub folders: Vec<PathBuf>,
    /// Its values files, and the files that say what Flux ignores.
    pub(crate) files: Vec<PathBuf>,
    /// Whether it installs a folder of manifests.
    pub is_folder: bool,
    pub suggests_redis: bool,
}

/// Reads a folder, and returns whether it leads to a Redis.
pub(crate) type LeadsToRedis = fn(&Path, &LoadOptions) -> bool;

/// Returns the releases that `objects` and `helmfiles` declare.
///
/// `outer_objects` come from the outer manifest sets whose declarations led to these objects. A
/// Flux Kustomization may refer to them.
/// `leads_to_redis` is asked about the folders of a release that cannot be rendered.
pub(crate) fn declarations(
    outer_objects: &[Object],
    objects: &[Object],
    helmfiles: &[PathBuf],
    leads_to_redis: LeadsToRedis,
    options: &LoadOptions,
) -> Vec<ReleaseDeclaration> {
    let mut releases = Vec::new();
    for object in objects {
        releases.extend(declared_by(object, objects, outer_objects, options));
    }
    for file in helmfiles {
        releases.extend(helmfile::read(file, &options.trust));
    }

    // A release that cannot be rendered may still be a Redis, so look into the folders it names.
    for declaration in &mut releases {
        if declaration.installs.is_err() && !declaration.suggests_redis {
            declaration.suggests_redis =
                declaration.folders.iter().any(|folder| leads_to_redis(folder, options));
        }
    }
    releases
}

/// Returns the releases that one object of `set` declares.
fn declared_by(
    object: &Object,
    set: &[Object],
    outer_objects: &[Object],
    options: &LoadOptions,
) -> Vec<ReleaseDeclaration> {
    match (object.group(), object.kind()) {
        ("helm.toolkit.fluxcd.io", "HelmRelease") => vec![flux::read(object, set, options)],
        ("kustomize.toolkit.fluxcd.io", "Kustomization") => {
            flux::read_kustomization(object, &[set, outer_objects], options).into_iter().collect()
        }
        ("argoproj.io", "Application") => argo::read(object, &options.trust),
        ("argoproj.io", kind @ "ApplicationSet") | ("helm.cattle.io", kind @ "HelmChart") => {
            let installs = Err(format!("this kind is not rendered here; {RENDER_YOURSELF_ADVICE}"));
            vec![ReleaseDeclaration::new(
                kind,
                object.name(),
                object,
                "/spec",
                installs,
                &options.trust,
            )]
        }
        _ => Vec::new(),
    }
}

impl ReleaseDeclaration {
    /// Describes the release that `object` declares in its part at `declaration_pointer`.
    pub(super) fn new(
        kind: &str,
        name: &str,
        object: &Object,
        declaration_pointer: &str,
        installs: Result<Installs, String>,
        trust: &Trust,
    ) -> Self {
        let mut spec = object.at(declaration_pointer).cloned().unwrap_or_default();
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|field, _| !SCHEDULING_FIELDS.contains(&field.as_str()));
        }
        spec.sort_all_objects();

        let chart_pointer = CHART_FIELDS
            .iter()
            .map(|field| format!("{declaration_pointer}{field}"))
            .find(|field| object.str_at(field).is_some());
        let chart_pointer = chart_pointer.as_deref();
        let chart_mentions_redis =
            chart_pointer.is_some_and(|field| mentions_redis(json::text(&object.json, field)));
        let suggests_redis = mentions_redis(name)
            || chart_mentions_redis
            || installs.as_ref().is_ok_and(is_remote_redis_chart)
            || !nested_redis_values(&spec).is_empty();

        let owner = OwningRelease::from_declaration(
            kind,
            name,
            object,
            installs.as_ref().ok(),
            trust.root(),
        );
        let folders = named_folders(object, declaration_pointer, chart_pointer, &spec, trust);
        let guessed_values_files = if installs.is_ok() {
            Vec::new()
        } else {
            guess_values_files(&object.place.file, &spec, trust)
        };
        Self {
            kind: kind.into(),
            name: name.into(),
            place: object.place_of(chart_pointer.unwrap_or(declaration_pointer)),
            suggests_redis,
            owner,
            folders,
            spec_json: spec.to_string(),
            referred_paths: guessed_values_files,
            installs,
            root: trust.root().clone(),
        }
    }

    /// Returns the kind and name for reports, such as `HelmRelease redis`.
    pub(crate) fn subject(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    /// Returns the folder of manifests that the release installs, if it installs one.
    pub(crate) fn folder(&self) -> Option<&AppliedFolder> {
        if let Ok(Installs::Manifests(folder)) = &self.installs { Some(folder) } else { None }
    }

    /// Returns the paths in the working tree that the release installs: a chart's folders and
    /// values files, or a folder of manifests and its kustomize components.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        match &self.installs {
            Ok(Installs::Chart(release)) => release.paths(&self.root).collect(),
            Ok(Installs::Manifests(folder)) => {
                folder.components().chain([folder.path.clone()]).collect()
            }
            Err(_) => Vec::new(),
        }
    }

    /// Returns the release's input files, with a chart's folder expanded to the files in it. A
    /// folder of manifests is not among them, because it is loaded as a manifest set of its own.
    pub(crate) fn sources(&self) -> BTreeSet<PathBuf> {
        let mut sources = Vec::new();
        if matches!(self.installs, Ok(Installs::Chart(_))) {
            for path in self.paths() {
                if self.is_file(&path.join("Chart.yaml")) {
                    sources.extend(helm::chart_files(&path, &self.root));
                } else {
                    sources.push(path);
                }
            }
        }
        sources.iter().chain(&self.referred_paths).map(|path| files::normalize_path(path)).collect()
    }

    /// Returns the single files that the release reads, such as values files and the files of the
    /// objects that it refers to. Unlike [`Self::sources`], this leaves out the content of charts.
    pub(crate) fn referred_files(&self) -> impl Iterator<Item = PathBuf> {
        self.referred_paths.iter().cloned().chain(self.paths()).filter(|path| self.is_file(path))
    }

    /// Summarizes the release. `set` has the objects beside its declaration.
    pub(crate) fn summary(&self, set: &[Object]) -> ReleaseSummary {
        let is_folder = self.folder().is_some();
        let mut files = Vec::new();
        let mut folders = Vec::new();
        for path in self.paths_for_summary() {
            if !is_folder && self.is_file(&path) {
                files.push(path);
            } else {
                folders.push(path);
            }
        }
        files.extend(
            self.referred_paths.iter().filter(|path| path.ends_with(SOURCE_IGNORE)).cloned(),
        );

        ReleaseSummary {
            name: self.name.clone(),
            subject: self.subject(),
            owner: self.owner.clone(),
            file: self.place.file.clone(),
            spec_json: self.spec_json.clone(),
            fingerprint: self.fingerprint(set),
            folders,
            files,
            is_folder,
            suggests_redis: self.suggests_redis,
        }
    }

    /// Returns the files and folders for the summary of the release. Unlike [`Self::paths`], this
    /// leaves out the files that have inline values, and has a guess for a release that cannot be
    /// rendered.
    fn paths_for_summary(&self) -> Vec<PathBuf> {
        match &self.installs {
            Ok(Installs::Chart(release)) => {
                // The fingerprint covers the values that are written within an object.
                let mut values = release.values.clone();
                values.retain(|values| !matches!(values, ValuesSource::Inline(_)));
                let without_inline = Release { values, ..Release::new(release.source.clone()) };
                without_inline.paths(&self.root).collect()
            }
            Ok(Installs::Manifests(_)) => self.paths(),
            // A pattern such as `apps/*/values.yaml` was guessed as the folder `apps`. That may
            // hold applications which are deployments of their own, so a folder is kept only if the
            // release suggests a Redis.
            Err(_) => self
                .referred_paths
                .iter()
                .filter(|path| **path != *self.place.file)
                .filter(|path| self.suggests_redis || self.is_file(path))
                .cloned()
                .collect(),
        }
    }

    /// Returns a hash of the declaration, its values, and the objects of its set that act on the
    /// installed objects.
    pub(crate) fn fingerprint(&self, set: &[Object]) -> String {
        let mut text = self.spec_json.clone();
        match &self.installs {
            Ok(Installs::Chart(release)) => text.push_str(&release_text(release, &self.root)),
            Ok(Installs::Manifests(folder)) => text.push_str(&folder.identity()),
            Err(_) => {}
        }

        let mut hash = Sha256::new();
        for object in set {
            // An object counts as referred to if its name appears anywhere in the text.
            let is_referred_to = ["Secret", "ConfigMap", "PersistentVolumeClaim"]
                .contains(&object.kind())
                && text.contains(object.name());
            if is_referred_to || (self.suggests_redis && is_policy(object)) {
                hash.update(object.hash());
            }
        }
        hex::encode(hash.chain_update(text).chain_update(&self.owner.cluster).finalize())
    }

    fn is_file(&self, path: &Path) -> bool {
        path.under(&self.root).is_file()
    }
}

/// Returns a release's name, namespace, chart and values as one text for its fingerprint.
fn release_text(release: &Release, base_folder: &BaseFolder) -> String {
    let mut text = format!("{:?}", (&release.name, &release.namespace, &release.source));
    for values in &release.values {
        match values {
            ValuesSource::Inline(object) => {
                let mut json = object.json.clone();
                json.sort_all_objects();
                text.push_str(&json.to_string());
            }
            ValuesSource::File(file) => {
                let content = significant_content(&file.under(base_folder)).unwrap_or_default();
                text.push_str(&String::from_utf8_lossy(&content));
            }
            ValuesSource::InChart(_) => {}
        }
    }
    text.extend(release.set.iter().map(|set| set.text.as_str()));
    text
}

fn is_remote_redis_chart(installs: &Installs) -> bool {
    match installs {
        Installs::Chart(Release { source: ChartSource::Remote(remote), .. }) => {
            mentions_redis(&remote.name)
        }
        _ => false,
    }
}

/// Returns the folders of the repository that a declaration names.
///
/// `spec` is the content at `declaration_pointer`. `chart_pointer` points to the field that names
/// its chart or folder.
fn named_folders(
    object: &Object,
    declaration_pointer: &str,
    chart_pointer: Option<&str>,
    spec: &Value,
    trust: &Trust,
) -> Vec<PathBuf> {
    // The field holds a path, unless it is the name of a release, of a referred object or of a
    // chart in a Helm repository.
    let mut path_fields = Vec::new();
    if let Some(field) = chart_pointer
        && !field.ends_with("/name")
        && !has_chart_in_helm_repository(spec)
    {
        path_fields.push(field.to_owned());
    }
    // An ApplicationSet has its path here.
    path_fields.push(format!("{declaration_pointer}/template/spec/source/path"));

    let base_folder = trust.root();
    path_fields
        .iter()
        .filter_map(|field| {
            repository::resolve_path(&object.place.file, object.str_at(field)?, base_folder)
        })
        .filter(|path| {
            trust.is_inside_repository(path) && !argo::means_another_root(spec, path, base_folder)
        })
        .collect()
}

/// Whether a declaration's chart is in a Helm repository, where it has a name and not a path. Argo
/// CD uses `chart` only for such charts.
fn has_chart_in_helm_repository(spec: &Value) -> bool {
    if json::text(spec, "/chart/spec/sourceRef/kind") == "HelmRepository" {
        return true;
    }
    json::has(spec, "/chart") && (json::has(spec, "/repoURL") || json::has(spec, "/repo"))
}

/// Returns the values files that a declaration in the file `from` seems to name. For a pattern, its
/// folder is returned.
fn guess_values_files(from: &Path, declaration: &Value, trust: &Trust) -> Vec<PathBuf> {
    let mut texts = Vec::new();
    json::every_text(declaration, &mut texts);

    texts
        .iter()
        .flat_map(|text| text.split([' ', '\n', '"', '\'', '[', ']', ',']))
        .filter_map(values_path_in)
        .filter(|name| !name.trim_matches(['.', '/']).is_empty())
        .filter_map(|name| repository::resolve_path(from, name, trust.root()))
        .filter(|path| trust.is_inside_repository(path))
        .collect()
}

/// Returns the path in a word that looks like a values file. For a pattern, returns the folder
/// before its first wildcard: `envs/{{name}}.yaml` gives `envs`.
fn values_path_in(word: &str) -> Option<&str> {
    if ![".yaml", ".yml", "/{{"].iter().any(|part| word.contains(part)) {
        return None;
    }

    // Argo CD writes `$reference/path` for a file of another source.
    let path = if word.starts_with('$') { word.split_once('/')?.1 } else { word };
    let Some(pattern_start) = path.find(['{', '*']) else { return Some(path) };
    let (folder, _) = path[..pattern_start].rsplit_once('/')?;
    Some(folder)
}
