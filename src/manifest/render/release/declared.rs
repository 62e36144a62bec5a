//! Releases that files declare, before anything is fetched or rendered.

use super::{
    Folder, Owner, Release, SOURCE_IGNORE, Source, argo, flux, helmfile, repository,
    values::{RENDER_IT, Values},
};
use crate::{
    base::{
        products::mentions_redis,
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        LoadOptions, Object, Place,
        object::{files, json, meaning::meaning},
        redis::concern::below_redis,
        render::helm,
    },
};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Kinds that act on every Redis of their namespace or cluster.
const POLICIES: [&str; 5] =
    ["NetworkPolicy", "LimitRange", "ResourceQuota", "PodDisruptionBudget", "StorageClass"];

pub(crate) fn is_policy(object: &Object) -> bool {
    POLICIES.contains(&object.kind()) || object.is_plugin_policy()
}
/// Fields of Flux that only say when it applies objects, and what it does if that fails.
const SCHEDULING: [&str; 11] = [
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

#[derive(Debug)]
pub(in crate::manifest) struct Declared {
    /// `HelmRelease`.
    pub(in crate::manifest) kind: String,
    pub(in crate::manifest) name: String,
    /// The line that names its chart.
    pub(in crate::manifest) place: Place,
    /// Its name, chart or values mention a Redis.
    pub(in crate::manifest) suggests_redis: bool,
    pub(super) owner: Owner,
    /// The folders of the repository that it names.
    pub(super) folders: Vec<PathBuf>,
    /// What the declaration says, as JSON.
    written: String,
    /// The files of the objects that it refers to, and the values files of one that cannot be read.
    pub(super) referred: Vec<PathBuf>,
    /// What it installs, or why that cannot be worked out.
    pub(in crate::manifest) installs: Result<Installs, String>,
    pub(super) root: Root,
}

#[derive(Debug)]
pub(in crate::manifest) enum Installs {
    Chart(Release),
    Manifests(Folder),
}

/// A declared release, as far as it is known before it is rendered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Listed {
    pub(crate) name: String,
    /// `HelmRelease redis`.
    pub(crate) subject: String,
    pub(crate) owner: Owner,
    pub(crate) file: Arc<PathBuf>,
    /// The declaration, as JSON.
    pub(crate) written: String,
    /// Covers all that it is made from, except for the content of `folders` and `files`.
    pub(crate) fingerprint: String,
    /// Its charts or manifests.
    pub(crate) folders: Vec<PathBuf>,
    /// Its values, and the files that say what Flux ignores.
    pub(in crate::manifest) files: Vec<PathBuf>,
    pub(crate) is_folder: bool,
    pub(crate) suggests_redis: bool,
}

/// The releases among these objects and in these helmfiles. `leads_to_redis` reads the folder of a
/// release that cannot be rendered.
pub(in crate::manifest) fn declarations(
    above: &[Object],
    objects: &[Object],
    helmfiles: &[PathBuf],
    leads_to_redis: LeadsToRedis,
    options: &LoadOptions,
) -> Vec<Declared> {
    let of_object = |object: &Object| match (object.group(), object.kind()) {
        ("helm.toolkit.fluxcd.io", "HelmRelease") => vec![flux::read(object, objects, options)],
        ("kustomize.toolkit.fluxcd.io", "Kustomization") => {
            flux::read_kustomization(object, &[objects, above], options).into_iter().collect()
        }
        ("argoproj.io", "Application") => argo::read(object, &options.trust),
        ("argoproj.io", kind @ "ApplicationSet") | ("helm.cattle.io", kind @ "HelmChart") => {
            vec![Declared::new(
                kind,
                object.name(),
                object,
                "/spec",
                Err(format!("this kind is not rendered here; {RENDER_IT}")),
                &options.trust,
            )]
        }
        _ => Vec::new(),
    };
    let mut all: Vec<Declared> = objects
        .iter()
        .flat_map(of_object)
        .chain(helmfiles.iter().flat_map(|file| helmfile::read(file, &options.trust)))
        .collect();
    for declared in
        all.iter_mut().filter(|declared| declared.installs.is_err() && !declared.suggests_redis)
    {
        declared.suggests_redis =
            declared.folders.iter().any(|folder| leads_to_redis(folder, options));
    }
    all
}

pub(in crate::manifest) type LeadsToRedis = fn(&Path, &LoadOptions) -> bool;

impl Declared {
    /// `at` is the part of the object that declares it.
    pub(super) fn new(
        kind: &str,
        name: &str,
        object: &Object,
        at: &str,
        installs: Result<Installs, String>,
        trust: &Trust,
    ) -> Self {
        let mut part = object.at(at).cloned().unwrap_or_default();
        part.as_object_mut()
            .into_iter()
            .for_each(|fields| fields.retain(|field, _| !SCHEDULING.contains(&field.as_str())));
        part.sort_all_objects();
        let fields = ["/chart/spec/chart", "/chartRef/name", "/chart", "/path", "/name"]
            .map(|field| format!("{at}{field}"));
        let chart = fields.iter().find(|field| object.str_at(field).is_some());
        // A chart in a Helm repository has a name, which is no path. Argo CD uses `chart` only for
        // those.
        let is_name = json::text(&part, "/chart/spec/sourceRef/kind") == "HelmRepository"
            || json::has(&part, "/chart")
                && ["/repoURL", "/repo"].iter().any(|field| json::has(&part, field));
        let folders = chart
            .into_iter()
            .filter(|field| !is_name && !field.ends_with("/name"))
            .cloned()
            .chain([format!("{at}/template/spec/source/path")]);
        let folders = folders
            .filter_map(|field| {
                repository::path(&object.place.file, object.str_at(&field)?, trust.root())
            })
            .filter(|path| {
                trust.is_inside(path) && !argo::means_another_root(&part, path, trust.root())
            });
        let is_remote_redis = matches!(&installs, Ok(Installs::Chart(Release { source: Source::Remote(remote), .. })) if mentions_redis(&remote.name));
        Self {
            kind: kind.into(),
            name: name.into(),
            place: object.place_of(chart.map_or(at, String::as_str)),
            suggests_redis: mentions_redis(name)
                || is_remote_redis
                || chart.is_some_and(|field| mentions_redis(json::text(&object.json, field)))
                || !below_redis(&part).is_empty(),
            owner: Owner::of(kind, name, object, installs.as_ref().ok(), trust.root()),
            folders: folders.collect(),
            written: part.to_string(),
            referred: if installs.is_ok() {
                Vec::new()
            } else {
                values_files(&object.place.file, &part, trust)
            },
            installs,
            root: trust.root().clone(),
        }
    }

    /// `HelmRelease redis`.
    pub(in crate::manifest) fn subject(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    pub(in crate::manifest) fn folder(&self) -> Option<&Folder> {
        if let Ok(Installs::Manifests(folder)) = &self.installs { Some(folder) } else { None }
    }

    /// The charts, values files and folders of the tree that it installs.
    pub(in crate::manifest) fn paths(&self) -> Vec<PathBuf> {
        match &self.installs {
            Ok(Installs::Chart(release)) => release.paths(&self.root).collect(),
            Ok(Installs::Manifests(folder)) => {
                folder.components().chain([folder.path.clone()]).collect()
            }
            Err(_) => Vec::new(),
        }
    }

    /// The files and folders that its chart and values are made from. A folder of manifests is a
    /// set of its own.
    pub(in crate::manifest) fn sources(&self) -> BTreeSet<PathBuf> {
        let paths =
            if matches!(self.installs, Ok(Installs::Chart(_))) { self.paths() } else { Vec::new() };
        let paths = paths.into_iter().flat_map(|path| {
            if path.join("Chart.yaml").under(&self.root).is_file() {
                helm::chart_files(&path, &self.root)
            } else {
                vec![path]
            }
        });
        paths.chain(self.referred.iter().cloned()).map(|path| files::normal(&path)).collect()
    }

    /// The files of the objects that it refers to.
    pub(in crate::manifest) fn referred_files(&self) -> impl Iterator<Item = PathBuf> {
        self.referred
            .iter()
            .cloned()
            .chain(self.paths())
            .filter(|path| path.under(&self.root).is_file())
    }

    pub(in crate::manifest) fn listed(&self, set: &[Object]) -> Listed {
        let paths: Vec<PathBuf> = match &self.installs {
            // Values that stand in an object count by the fingerprint.
            Ok(Installs::Chart(release)) => {
                let values = release
                    .values
                    .iter()
                    .filter(|values| !matches!(values, Values::Inline(_)))
                    .cloned()
                    .collect();
                Release { values, ..Release::of(release.source.clone()) }
                    .paths(&self.root)
                    .collect()
            }
            Ok(Installs::Manifests(_)) => self.paths(),
            // A pattern may name a folder of applications, which are deployments of their own.
            Err(_) => self
                .referred
                .iter()
                .filter(|path| {
                    **path != *self.place.file
                        && (path.under(&self.root).is_file() || self.suggests_redis)
                })
                .cloned()
                .collect(),
        };
        let is_folder = self.folder().is_some();
        let (mut files, folders): (Vec<_>, _) =
            paths.into_iter().partition(|path| path.under(&self.root).is_file() && !is_folder);
        files.extend(self.referred.iter().filter(|path| path.ends_with(SOURCE_IGNORE)).cloned());
        let (name, file, written) =
            (self.name.clone(), self.place.file.clone(), self.written.clone());
        let (subject, fingerprint, suggests_redis) =
            (self.subject(), self.fingerprint(set), self.suggests_redis);
        Listed {
            name,
            subject,
            owner: self.owner.clone(),
            file,
            written,
            fingerprint,
            folders,
            files,
            is_folder,
            suggests_redis,
        }
    }

    /// A hash of the declaration, its values, and the objects of its set that act on what it
    /// installs.
    pub(in crate::manifest) fn fingerprint(&self, set: &[Object]) -> String {
        let mut text = self.written.clone();
        let mut hash = Sha256::new();
        match &self.installs {
            Ok(Installs::Chart(release)) => {
                text.push_str(&format!(
                    "{:?}",
                    (&release.name, &release.namespace, &release.source)
                ));
                for values in &release.values {
                    match values {
                        Values::Inline(object) => {
                            let mut json = object.json.clone();
                            json.sort_all_objects();
                            text.push_str(&json.to_string());
                        }
                        Values::File(file) => {
                            text.push_str(&String::from_utf8_lossy(
                                &meaning(&file.under(&self.root)).unwrap_or_default(),
                            ));
                        }
                        Values::OfChart(_) => {}
                    }
                }
                text.extend(release.set.iter().map(|set| set.text.as_str()));
            }
            Ok(Installs::Manifests(folder)) => text.push_str(&folder.identity()),
            Err(_) => {}
        }
        let is_named = |object: &Object| {
            ["Secret", "ConfigMap", "PersistentVolumeClaim"].contains(&object.kind())
                && text.contains(object.name())
        };
        let acting = set
            .iter()
            .filter(|object| is_named(object) || self.suggests_redis && is_policy(object));
        acting.for_each(|object| hash.update(object.hash()));
        format!("{:x}", hash.chain_update(text).chain_update(&self.owner.cluster).finalize())
    }
}

/// The values files that a declaration seems to name. For a pattern, its folder.
fn values_files(from: &Path, declaration: &serde_json::Value, trust: &Trust) -> Vec<PathBuf> {
    let mut texts = Vec::new();
    json::every_text(declaration, &mut texts);
    let words = texts.iter().flat_map(|text| text.split([' ', '\n', '"', '\'', '[', ']', ',']));
    let names = words
        .filter(|word| [".yaml", ".yml", "/{{"].iter().any(|part| word.contains(part)))
        .filter_map(|word| {
            let name = if word.starts_with('$') { word.split_once('/')?.1 } else { word };
            name.find(['{', '*'])
                .map_or(Some(name), |pattern| Some(name[..pattern].rsplit_once('/')?.0))
        });
    let names = names.filter(|name| !name.trim_matches(['.', '/']).is_empty());
    names
        .filter_map(|name| repository::path(from, name, trust.root()))
        .filter(|path| trust.is_inside(path))
        .collect()
}
