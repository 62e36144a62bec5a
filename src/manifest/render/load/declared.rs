//! Follows the declarations of a set: into folders, into charts, and on to what those declare.

use super::Loader;
use crate::{
    base::root::Under as _,
    manifest::{
        Index, ManifestError, ManifestSet, Object, Releases, Roles,
        object::{
            files,
            guard::{Guard, Refused},
        },
        render::{
            release::{Declared, Folder, Installs, Tool, files_with_variables, may_declare},
            sources::{declared, declared_below},
        },
    },
};
use futures::{StreamExt as _, future::BoxFuture, stream};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Declared folders that are read at the same time.
const AT_ONCE: usize = 4;

type Loaded = Result<(ManifestSet, Releases), ManifestError>;

impl Loader {
    fn nested(&self, guard: Guard) -> Self {
        Self {
            guard,
            is_selected: true,
            above: Arc::clone(&self.above),
            ..Self::new(&self.options)
        }
    }

    fn read_folder(mut self, folder: &Folder) -> BoxFuture<'_, Loaded> {
        Box::pin(async move {
            let mut plan = folder.plan()?;
            if folder.overlay.is_empty()
                && files::kustomization_in(&folder.path, self.options.root()).is_none()
            {
                let part = |path: &Path| Folder { path: files::normal(path), ..folder.clone() };
                let skipped =
                    plan.kustomizations.extract_if(.., |path| !part(path).may_lead_to_redis());
                self.releases.skipped.extend(skipped.map(|path| part(&path)));
            }
            let set = self.read(&Path::new(".").join(&folder.path), plan, Some(folder)).await?;
            Ok((set, self.releases))
        })
    }

    /// The declarations of a set. A folder with a source of variables is built first, because an
    /// overlay may change that source.
    pub(super) async fn declarations(
        &mut self,
        objects: &[Object],
        helmfiles: &[PathBuf],
    ) -> Vec<Declared> {
        let all = declared_below(&self.above, objects, helmfiles, &self.options);
        let folders: Vec<&Folder> = all
            .iter()
            .filter_map(Declared::folder)
            .filter(|folder| folder.tool == Tool::Flux)
            .collect();
        let [first, _, ..] = folders[..] else { return all };
        let (files, mut supplied) =
            (files_with_variables(&first.overlay.0.place.file, &self.options.trust), Vec::new());
        let mut read = BTreeSet::new();
        for folder in folders {
            let own = if files.is_empty() { BTreeSet::new() } else { folder.files() };
            if !own.is_disjoint(&files) {
                read.extend(own);
                // If it does not build, Flux applies none of it, and the source counts as it is
                // written.
                supplied.extend(
                    self.nested(self.guard.clone()).objects_of(folder).await.into_iter().flatten(),
                );
            }
        }
        supplied.retain(|object| files.contains(&*object.place.file));
        if supplied.is_empty() {
            return all;
        }
        self.releases.referred.extend(read);
        let hashes: Vec<String> = supplied.iter().map(Object::hash).collect();
        self.above = self.above.iter().cloned().chain(supplied).collect();
        let mut all = declared_below(&self.above, objects, helmfiles, &self.options);
        for declared in &mut all {
            if let Ok(Installs::Manifests(folder)) = &mut declared.installs {
                folder.variables.supplied.clone_from(&hashes);
            }
        }
        all
    }

    /// The objects of a folder itself, without what they declare.
    async fn objects_of(mut self, folder: &Folder) -> Result<Vec<Object>, ManifestError> {
        let (mut set, plain) =
            self.build(&Path::new(".").join(&folder.path), folder.plan()?, Some(folder)).await?;
        set.append(plain);
        folder.adopt(&mut set.objects);
        self.releases.substitute(folder, &mut set.objects)?;
        Ok(set.objects)
    }

    /// The objects of the declared releases. What they read in the tree leaves `set`.
    pub(super) async fn install(
        &mut self,
        declared: &[Declared],
        set: &mut ManifestSet,
    ) -> Result<ManifestSet, ManifestError> {
        self.releases
            .declared
            .extend(declared.iter().map(|declared| declared.listed(&set.objects)));
        self.releases.referred.extend(declared.iter().flat_map(Declared::sources));
        let of_charts =
            declared.iter().filter(|declared| matches!(declared.installs, Ok(Installs::Chart(_))));
        let mut used: BTreeSet<PathBuf> = of_charts.flat_map(Declared::paths).collect();
        self.releases.used.extend(used.iter().cloned());
        used.retain(|path| path.under(self.options.root()).is_dir());
        let mut open: Vec<&Declared> = declared
            .iter()
            .filter(|declared| declared.is_selected(self.is_selected, &self.options.charts))
            .collect();
        let mut installed = self.follow_folders(&mut open, &set.objects, &mut used).await?;
        let known = self.releases.count();
        self.releases.install_declared(&open, &set.objects, &mut installed, &self.options).await;
        self.follow_charts(known, &mut installed).await?;
        let own_files: BTreeSet<&Path> =
            declared.iter().map(|declared| declared.place.file.as_path()).collect();
        let is_used = |file: &Path| file.ancestors().any(|above| used.contains(above));
        let is_read_again = |file: &Path| {
            is_used(file) && (!own_files.contains(file) || self.releases.followed.contains(file))
        };
        set.objects.retain(|object| !is_read_again(&object.place.file));
        set.remarks.retain(|(place, _)| {
            !is_read_again(&place.file)
                && (own_files.contains(place.file.as_path())
                    || !self.releases.used.contains(&*place.file))
        });
        Ok(installed)
    }

    /// Takes the declarations of folders out of `open`, and those that such a folder holds: they
    /// count as its tool has changed them.
    async fn follow_folders(
        &mut self,
        open: &mut Vec<&Declared>,
        beside: &[Object],
        used: &mut BTreeSet<PathBuf>,
    ) -> Result<ManifestSet, ManifestError> {
        let mut installed = ManifestSet::default();
        if open.iter().any(|declared| declared.folder().is_some()) {
            let sources =
                beside.iter().filter(|object| ["ConfigMap", "Secret"].contains(&object.kind()));
            self.above = self
                .above
                .iter()
                .chain(sources)
                .map(|object| Object::made(object.json.clone(), object.place.clone()))
                .collect();
        }
        while let Some(wave) = outermost(open) {
            let (mut nested, mut reading) = (Vec::new(), Vec::new());
            for (declared, folder) in wave {
                let Some(guard) = self.enter(declared, folder)? else { continue };
                if guard.is_first_visit((&declared.place, folder.identity())) {
                    nested.push((declared, folder));
                    reading.push(self.nested(guard).read_folder(folder));
                } else {
                    used.insert(folder.path.clone());
                }
            }
            let results: Vec<_> = stream::iter(reading).buffered(AT_ONCE).collect().await;
            for ((declared, folder), result) in nested.into_iter().zip(results) {
                self.releases.owned.extend(
                    result
                        .iter()
                        .flat_map(|(set, inner)| declared.owned(&set.objects, &inner.owned)),
                );
                if let Err(reason) = self.take(result, &mut installed)? {
                    self.releases.leave_out_folder(
                        declared,
                        folder,
                        beside,
                        &reason,
                        &mut installed,
                    );
                    continue;
                }
                used.insert(folder.path.clone());
                if declared.place.file.starts_with(&folder.path)
                    || open.iter().any(|other| other.place.file.starts_with(&folder.path))
                {
                    let files = folder.files();
                    open.retain(|other| !files.contains(&*other.place.file));
                    used.extend(files);
                }
            }
            // The first set may be a whole tree, with the plain files of folders at any depth.
            if !self.is_selected {
                open.retain(|other| !self.releases.followed.contains(&*other.place.file));
                used.extend(
                    self.releases
                        .followed
                        .iter()
                        .filter(|path| path.under(self.options.root()).is_file())
                        .cloned(),
                );
            }
        }
        Ok(installed)
    }

    /// The guard for reading a folder; `None` if that would add nothing.
    fn enter(
        &mut self,
        declared: &Declared,
        folder: &Folder,
    ) -> Result<Option<Guard>, ManifestError> {
        if !folder.changes_objects() && declared.place.file.starts_with(&folder.path) {
            return Ok(None);
        } else if !folder.may_lead_to_redis() {
            self.releases.skipped.push(folder.clone());
            return Ok(None);
        }
        // A release may apply a folder that leads to it. If it changes the objects, they are read
        // once more.
        let followed = match self.guard.follow(self.options.root().real(&folder.path)) {
            Err(Refused::Cycle) if folder.changes_objects() => self.guard.follow(folder.identity()),
            followed => followed,
        };
        match followed {
            Err(Refused::Cycle) => Ok(None),
            followed => followed.map(Some).map_err(|refused| refused.at(declared.place.clone())),
        }
    }

    /// Adds what a nested loader has read, or gives the reason against it. Only an exceeded limit
    /// ends all loading.
    fn take(
        &mut self,
        loaded: Loaded,
        installed: &mut ManifestSet,
    ) -> Result<Result<(), String>, ManifestError> {
        match loaded {
            Err(error) if self.guard.check().is_err() => Err(error),
            Err(error) => Ok(Err(error.to_string())),
            Ok((set, releases)) => Ok(Releases::without_clash(set, installed).map(|set| {
                installed.append(set);
                self.releases.append(releases);
            })),
        }
    }

    /// Follows what the charts after the first `known` ones declare, such as the Applications of an
    /// app of apps.
    pub(super) fn follow_charts<'s>(
        &'s mut self,
        known: usize,
        installed: &'s mut ManifestSet,
    ) -> BoxFuture<'s, Result<(), ManifestError>> {
        Box::pin(async move {
            for objects in
                self.releases.rendered_after(known, |object| may_declare(object.api_version()))
            {
                let mut all = declared(&objects, &[], &self.options);
                // A chart may render the Application that installs it.
                all.retain(|declared| {
                    self.guard.is_first_visit((declared.subject(), declared.fingerprint(&[])))
                });
                let Some(first) = all.first() else { continue };
                let mut loader = self
                    .nested(self.guard.nest().map_err(|refused| refused.at(first.place.clone()))?);
                let mut beside = ManifestSet { objects, remarks: Vec::new() };
                let loaded = loader.install(&all, &mut beside).await;
                if let Err(reason) =
                    self.take(loaded.map(|set| (set, loader.releases)), installed)?
                {
                    self.releases.leave_out(first, &beside.objects, &reason, installed);
                }
            }
            Ok(())
        })
    }

    /// Reads the folders that name no Redis but may have a network policy, or an object that a
    /// Redis of the set refers to.
    pub(super) async fn follow_skipped(&mut self, set: &mut ManifestSet) {
        if self.releases.skipped.is_empty() || set.workloads().next().is_none() {
            return;
        }
        let needed = needed_by_redis(set);
        let may_have_one = |text: &str| {
            let has_kind = |kind: &str| text.contains(kind) || text.contains("Generator:");
            text.contains("NetworkPolicy")
                || needed.iter().flatten().any(|(kind, name)| match kind.as_str() {
                    "Namespace" => text.contains("kind: Namespace") && text.contains(name),
                    kind => has_kind(kind) && (text.contains(name) || text.contains("${")),
                })
        };
        let mut unneeded = Vec::new();
        while let Some(folder) = self.releases.skipped.pop().filter(|_| needed.is_some()) {
            if !folder.has_text(may_have_one) {
                unneeded.push(folder);
                continue;
            }
            match self.nested(self.guard.clone()).read_folder(&folder).await {
                Ok((more, releases)) => {
                    set.append(more);
                    self.releases.append(releases);
                }
                Err(error) => set
                    .remark(error.place(), format!("this names no Redis and is left out: {error}")),
            }
        }
        self.releases.skipped.append(&mut unneeded);
    }
}

/// Takes out the declarations of folders that lie in no folder of another one; of a cycle, the
/// first. `None` if there are none.
fn outermost<'d>(open: &mut Vec<&'d Declared>) -> Option<Vec<(&'d Declared, &'d Folder)>> {
    let first = open.iter().position(|declared| declared.folder().is_some())?;
    let folders: BTreeSet<&Path> =
        open.iter().filter_map(|declared| Some(declared.folder()?.path.as_path())).collect();
    let is_outermost = |declared: &mut &Declared| {
        declared.folder().is_some_and(|own| {
            declared
                .place
                .file
                .ancestors()
                .all(|above| above == own.path || !folders.contains(above))
        })
    };
    let mut wave: Vec<&Declared> = open.extract_if(.., is_outermost).collect();
    if wave.is_empty() {
        wave.push(open.remove(first));
    }
    wave.into_iter().map(|declared| Some((declared, declared.folder()?))).collect()
}

/// The kind and name of each ConfigMap, Secret and claim that Redis needs, and of its namespaces
/// that the set lacks; `None` without a Redis.
fn needed_by_redis(set: &ManifestSet) -> Option<BTreeSet<(String, String)>> {
    let objects = set
        .objects
        .iter()
        .map(|object| Object::made(object.json.clone(), object.place.clone()))
        .collect();
    let mut settled = ManifestSet { objects, remarks: Vec::new() };
    settled.settle();
    let index = Index::of(&settled);
    let roles = Roles::of_index(&index);
    roles.servers().next()?;
    let namespaces = roles.servers().map(|server| server.id.workload.namespace.clone());
    let namespaces =
        namespaces.filter(|name| name != "default" && index.named("Namespace", "", name).is_none());
    let keys = index
        .relevant(&roles)
        .map(Object::key)
        .chain(index.missing(&roles))
        .map(|key| (key.kind, key.name));
    let keys = keys.filter(|(kind, _)| {
        ["ConfigMap", "Secret", "PersistentVolumeClaim"].contains(&kind.as_str())
    });
    Some(keys.chain(namespaces.map(|name| ("Namespace".to_owned(), name))).collect())
}
