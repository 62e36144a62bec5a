//! Follows the releases that a manifest set declares, into their folders and charts.
//!
//! A Flux Kustomization or an Argo CD Application may name a folder whose objects declare further
//! releases, and a chart may render such declarations too. A nested loader reads each level.
//!
//! A [`Guard`] stops cycles and limits the size of what is read.

use super::{Loader, PlanObjects};
use crate::{
    ManifestError, ManifestSet, Object, ObjectIndex, Releases, Roles,
    object::{
        files,
        guard::{Guard, GuardError},
    },
    render::{
        release::{
            AppliedFolder, GitOpsTool, Installs, ReleaseDeclaration, ReleaseFailure,
            files_with_variables, may_declare_release,
        },
        sources::{find_releases, find_releases_below},
    },
};
use futures::{StreamExt as _, future::BoxFuture, stream};
use redis_conformance_base::root::Under as _;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The number of declared folders that are read at the same time.
const CONCURRENT_FOLDERS: usize = 4;

/// The result of a nested loader.
type NestedResult = Result<(ManifestSet, Releases), ManifestError>;

/// A declaration together with the folder that it applies.
struct FolderDeclaration<'d> {
    declaration: &'d ReleaseDeclaration,
    folder: &'d AppliedFolder,
}

impl Loader {
    /// Returns a loader for the next level, which shares this loader's options and outer objects.
    fn nested(&self, guard: Guard) -> Self {
        Self {
            guard,
            // Only selected releases are followed, and everything within one is selected too.
            is_selected: true,
            outer_objects: Arc::clone(&self.outer_objects),
            ..Self::new(&self.options)
        }
    }

    /// Reads a declared folder and all that it declares. The future is boxed because it recurses.
    fn read_folder(mut self, folder: &AppliedFolder) -> BoxFuture<'_, NestedResult> {
        Box::pin(async move {
            let mut plan = folder.plan()?;
            let is_plain_folder = folder.overlay.is_empty()
                && files::kustomization_in(&folder.path, self.options.root()).is_none();
            if is_plain_folder {
                plan.kustomizations = self.skip_those_without_redis(folder, plan.kustomizations);
            }

            let set = self.read(&Path::new(".").join(&folder.path), plan, Some(folder)).await?;
            Ok((set, self.releases))
        })
    }

    /// Returns the kustomizations below a folder that may lead to a Redis, and records the others
    /// as skipped.
    fn skip_those_without_redis(
        &mut self,
        folder: &AppliedFolder,
        kustomizations: Vec<PathBuf>,
    ) -> Vec<PathBuf> {
        let mut kept = Vec::new();
        for path in kustomizations {
            let subfolder = AppliedFolder { path: files::normalize_path(&path), ..folder.clone() };
            if subfolder.may_lead_to_redis() {
                kept.push(path);
            } else {
                self.releases.skipped_folders.push(subfolder);
            }
        }
        kept
    }

    /// Returns the releases that `objects` and `helmfiles` declare.
    ///
    /// A Flux Kustomization may take variables from a ConfigMap or Secret, called its *source*,
    /// that another Flux Kustomization applies. That one's folder is built first, because its
    /// patches may change the source.
    pub(super) async fn read_declarations(
        &mut self,
        objects: &[Object],
        helmfiles: &[PathBuf],
    ) -> Vec<ReleaseDeclaration> {
        let declarations =
            find_releases_below(&self.outer_objects, objects, helmfiles, &self.options);
        let flux_folders: Vec<&AppliedFolder> = declarations
            .iter()
            .filter_map(ReleaseDeclaration::folder)
            .filter(|folder| folder.tool == GitOpsTool::Flux)
            .collect();
        // It takes two: one that applies a source, and one that uses it.
        if flux_folders.len() < 2 {
            return declarations;
        }
        let sources = self.build_variable_sources(&flux_folders).await;
        if sources.is_empty() {
            return declarations;
        }

        // Read the declarations again, now with the sources as they were built.
        let hashes: Vec<String> = sources.iter().map(Object::hash).collect();
        self.outer_objects = self.outer_objects.iter().cloned().chain(sources).collect();
        let mut declarations =
            find_releases_below(&self.outer_objects, objects, helmfiles, &self.options);
        for declaration in &mut declarations {
            if let Ok(Installs::Manifests(folder)) = &mut declaration.installs {
                folder.variables.supplied.clone_from(&hashes);
            }
        }
        declarations
    }

    /// Builds the folders that hold a source of Flux variables, and returns the objects from the
    /// files of those sources. `folders` must not be empty.
    async fn build_variable_sources(&mut self, folders: &[&AppliedFolder]) -> Vec<Object> {
        // An overlay is located at its declaration. Any declaring file serves to find the
        // repository, which is then searched for sources.
        let first_overlay = &folders[0].overlay.0;
        let declaring_file = &first_overlay.place.file;
        let source_files = files_with_variables(declaring_file, &self.options.trust);
        if source_files.is_empty() {
            return Vec::new();
        }

        let mut sources = Vec::new();
        let mut files_read = BTreeSet::new();
        for &folder in folders {
            let folder_files = folder.files();
            if folder_files.is_disjoint(&source_files) {
                continue;
            }
            files_read.extend(folder_files);

            // If the folder does not build, Flux applies none of it, and the source counts as it is
            // written.
            let loader = self.nested(self.guard.clone());
            if let Ok(objects) = loader.build_own_objects(folder).await {
                sources.extend(objects);
            }
        }

        sources.retain(|object| source_files.contains(&*object.place.file));
        if !sources.is_empty() {
            self.releases.referred_paths.extend(files_read);
        }
        sources
    }

    /// Returns the objects of a folder, without following the releases that they declare.
    async fn build_own_objects(
        mut self,
        folder: &AppliedFolder,
    ) -> Result<Vec<Object>, ManifestError> {
        let path = Path::new(".").join(&folder.path);
        let PlanObjects { kustomized: mut set, plain } =
            self.build(&path, folder.plan()?, Some(folder)).await?;
        set.append(plain);
        folder.apply_namespace(&mut set.objects);
        self.releases.substitute(folder, &mut set.objects)?;
        Ok(set.objects)
    }

    /// Returns the objects of the releases that `set` declares. Objects from the files that these
    /// releases read are removed from `set`.
    pub(super) async fn install(
        &mut self,
        declarations: &[ReleaseDeclaration],
        set: &mut ManifestSet,
    ) -> Result<ManifestSet, ManifestError> {
        for declaration in declarations {
            self.releases.declared.insert(declaration.summary(&set.objects));
            self.releases.referred_paths.extend(declaration.sources());
        }

        // `self.releases.used_paths` records every chart and values file that a release uses. The
        // local `used_paths` is narrower: it lists the paths whose objects are removed from `set`
        // at the end. It begins with the folders of the charts.
        let mut used_paths: BTreeSet<PathBuf> = declarations
            .iter()
            .filter(|declaration| matches!(declaration.installs, Ok(Installs::Chart(_))))
            .flat_map(ReleaseDeclaration::paths)
            .collect();
        self.releases.used_paths.extend(used_paths.iter().cloned());
        used_paths.retain(|path| path.under(self.options.root()).is_dir());

        let mut pending: Vec<&ReleaseDeclaration> = declarations
            .iter()
            .filter(|declaration| declaration.is_selected(self.is_selected, &self.options.charts))
            .collect();
        let mut installed =
            self.follow_folders(&mut pending, &set.objects, &mut used_paths).await?;

        let earlier_chart_count = self.releases.chart_count();
        self.releases.install_declared(&pending, &set.objects, &mut installed, &self.options).await;
        self.follow_charts(earlier_chart_count, &mut installed).await?;

        self.remove_files_of_releases(set, declarations, &used_paths);
        Ok(installed)
    }

    /// Removes the objects and remarks of the files that the releases have read again. Otherwise a
    /// file in a declared folder would count twice: once as a plain file, and once as its release
    /// applies it.
    ///
    /// A file that has one of the declarations stays, unless it was itself read for a declared
    /// folder.
    fn remove_files_of_releases(
        &self,
        set: &mut ManifestSet,
        declarations: &[ReleaseDeclaration],
        used_paths: &BTreeSet<PathBuf>,
    ) {
        let declaring_files: BTreeSet<&Path> =
            declarations.iter().map(|declaration| declaration.place.file.as_path()).collect();
        let is_read_again = |file: &Path| {
            let is_used = file.ancestors().any(|ancestor| used_paths.contains(ancestor));
            let must_stay =
                declaring_files.contains(file) && !self.releases.followed_paths.contains(file);
            is_used && !must_stay
        };

        set.objects.retain(|object| !is_read_again(&object.place.file));
        set.remarks.retain(|(place, _)| !is_read_again(&place.file));

        // The values files of releases are no manifests, so remarks about them are removed too.
        set.remarks.retain(|(place, _)| {
            let file = place.file.as_path();
            declaring_files.contains(file) || !self.releases.used_paths.contains(file)
        });
    }

    /// Reads the folders that `pending` declares, from the outermost inwards, and returns their
    /// objects. The paths that were read are added to `used_paths`.
    ///
    /// Their declarations are removed from `pending`. So are the declarations within such a folder,
    /// because they must be read with the changes that Flux or Argo CD makes to that folder.
    async fn follow_folders(
        &mut self,
        pending: &mut Vec<&ReleaseDeclaration>,
        siblings: &[Object],
        used_paths: &mut BTreeSet<PathBuf>,
    ) -> Result<ManifestSet, ManifestError> {
        if pending.iter().any(|declaration| declaration.folder().is_some()) {
            self.remember_config_maps_and_secrets(siblings);
        }

        let mut installed = ManifestSet::default();
        while let Some(outermost) = take_outermost(pending) {
            let results = self.read_folders(outermost, used_paths).await?;
            for (FolderDeclaration { declaration, folder }, result) in results {
                if let Ok((set, nested)) = &result {
                    self.releases
                        .owned
                        .extend(declaration.owned_objects(&set.objects, &nested.owned));
                }
                match self.merge_nested(result, &mut installed)? {
                    Ok(()) => mark_folder_as_read(declaration, folder, pending, used_paths),
                    Err(failure) => self.releases.leave_out_folder(
                        declaration,
                        folder,
                        siblings,
                        failure,
                        &mut installed,
                    ),
                }
            }

            // The top-level loader may have read a whole repository, including the plain files of
            // folders that only a nested declaration names. Those files have now been read through
            // their declarations, so they must not count a second time.
            let is_top_level = !self.is_selected;
            if is_top_level {
                let followed = &self.releases.followed_paths;
                let root = self.options.root();
                pending.retain(|declaration| !followed.contains(&*declaration.place.file));
                used_paths
                    .extend(followed.iter().filter(|path| path.under(root).is_file()).cloned());
            }
        }
        Ok(installed)
    }

    /// Keeps the ConfigMaps and Secrets among `objects` for the declarations in nested folders.
    fn remember_config_maps_and_secrets(&mut self, objects: &[Object]) {
        let sources =
            objects.iter().filter(|object| ["ConfigMap", "Secret"].contains(&object.kind()));
        self.outer_objects =
            self.outer_objects.iter().chain(sources).map(without_field_places).collect();
    }

    /// Reads declared folders concurrently. A folder that was read before is only added to
    /// `used_paths`.
    async fn read_folders<'d>(
        &mut self,
        declarations: Vec<FolderDeclaration<'d>>,
        used_paths: &mut BTreeSet<PathBuf>,
    ) -> Result<Vec<(FolderDeclaration<'d>, NestedResult)>, ManifestError> {
        let mut entered = Vec::new();
        let mut reads = Vec::new();
        for FolderDeclaration { declaration, folder } in declarations {
            let Some(guard) = self.enter_folder(declaration, folder)? else { continue };
            if guard.mark_first_visit((&declaration.place, folder.identity())) {
                entered.push(FolderDeclaration { declaration, folder });
                reads.push(self.nested(guard).read_folder(folder));
            } else {
                used_paths.insert(folder.path.clone());
            }
        }

        let results: Vec<_> = stream::iter(reads).buffered(CONCURRENT_FOLDERS).collect().await;
        Ok(entered.into_iter().zip(results).collect())
    }

    /// Returns the guard for reading a folder. `None` if reading the folder would add nothing.
    fn enter_folder(
        &mut self,
        declaration: &ReleaseDeclaration,
        folder: &AppliedFolder,
    ) -> Result<Option<Guard>, ManifestError> {
        // A declaration may apply the folder that it lies in, as Flux's own `flux-system` does.
        // Unless it changes the objects, reading that folder again would give the same ones.
        let applies_own_folder = declaration.place.file.starts_with(&folder.path);
        if applies_own_folder && !folder.changes_objects() {
            return Ok(None);
        }
        if !folder.may_lead_to_redis() {
            self.releases.skipped_folders.push(folder.clone());
            return Ok(None);
        }

        // Folders may form a cycle: A declares B, and B declares A. If the declaration changes the
        // objects, for example with patches, the folder is still read once more. Its `identity`
        // includes those changes, so the guard stops the cycle in the next round.
        let followed = match self.guard.follow(self.options.root().canonicalize(&folder.path)) {
            Err(GuardError::Cycle) if folder.changes_objects() => {
                self.guard.follow(folder.identity())
            }
            followed => followed,
        };
        match followed {
            Ok(guard) => Ok(Some(guard)),
            Err(GuardError::Cycle) => Ok(None),
            Err(guard_error) => Err(guard_error.at(declaration.place.clone())),
        }
    }

    /// Adds the result of a nested loader to `installed`.
    ///
    /// The inner error is the reason why that result is left out. The outer error ends all loading,
    /// and is only returned if a size limit was exceeded.
    fn merge_nested(
        &mut self,
        result: NestedResult,
        installed: &mut ManifestSet,
    ) -> Result<Result<(), ReleaseFailure>, ManifestError> {
        let (set, releases) = match result {
            Ok(loaded) => loaded,
            Err(error) if self.guard.check().is_err() => return Err(error),
            Err(error) => return Ok(Err(error.into())),
        };
        let set = match Releases::refuse_clash(set, installed) {
            Ok(set) => set,
            Err(failure) => return Ok(Err(failure)),
        };

        installed.append(set);
        self.releases.append(releases);
        Ok(Ok(()))
    }

    /// Follows the releases that rendered charts declare, as when a chart produces Argo CD
    /// Applications. The first `earlier_chart_count` charts are skipped, because they were rendered
    /// before.
    pub(super) fn follow_charts<'s>(
        &'s mut self,
        earlier_chart_count: usize,
        installed: &'s mut ManifestSet,
    ) -> BoxFuture<'s, Result<(), ManifestError>> {
        Box::pin(async move {
            let rendered_charts = self.releases.rendered_after(earlier_chart_count, |object| {
                may_declare_release(object.api_version())
            });
            for objects in rendered_charts {
                let mut declarations = find_releases(&objects, &[], &self.options);
                // A chart may render the Application that installs it. Each declaration is followed
                // only once, or that would never end.
                declarations.retain(|declaration| {
                    self.guard
                        .mark_first_visit((declaration.subject(), declaration.fingerprint(&[])))
                });
                let Some(first) = declarations.first() else { continue };

                let guard =
                    self.guard.nest().map_err(|guard_error| guard_error.at(first.place.clone()))?;
                let mut loader = self.nested(guard);
                let mut siblings = ManifestSet::of(objects);
                let result = loader.install(&declarations, &mut siblings).await;
                let result = result.map(|set| (set, loader.releases));

                if let Err(failure) = self.merge_nested(result, installed)? {
                    self.releases.leave_out(first, &siblings.objects, &failure, installed);
                }
            }
            Ok(())
        })
    }

    /// Reads the folders that were skipped because they name no Redis, if they may have a network
    /// policy or an object that a Redis of the set refers to.
    pub(super) async fn follow_skipped(&mut self, set: &mut ManifestSet) {
        if self.releases.skipped_folders.is_empty() || set.workloads().next().is_none() {
            return;
        }
        let Some(needed) = needed_by_redis(set) else {
            // Without a Redis, no folder is read. The last folder is still removed from the list,
            // so `Releases::skipped_files` does not report its files.
            self.releases.skipped_folders.pop();
            return;
        };

        // Reading a folder may add further skipped ones.
        let mut unneeded = Vec::new();
        while let Some(folder) = self.releases.skipped_folders.pop() {
            if !folder.has_text(|text| may_affect_redis(text, &needed)) {
                unneeded.push(folder);
                continue;
            }
            match self.nested(self.guard.clone()).read_folder(&folder).await {
                Ok((folder_set, releases)) => {
                    set.append(folder_set);
                    self.releases.append(releases);
                }
                Err(error) => {
                    let remark = format!("this names no Redis and is left out: {error}");
                    set.remark(error.place(), remark);
                }
            }
        }
        self.releases.skipped_folders.append(&mut unneeded);
    }
}

/// Adds a folder that was read to `used_paths`. If the folder holds declarations, its files are
/// added too, and the declarations in these files are removed from `pending`.
fn mark_folder_as_read(
    declaration: &ReleaseDeclaration,
    folder: &AppliedFolder,
    pending: &mut Vec<&ReleaseDeclaration>,
    used_paths: &mut BTreeSet<PathBuf>,
) {
    used_paths.insert(folder.path.clone());

    let holds_declarations = declaration.place.file.starts_with(&folder.path)
        || pending.iter().any(|other| other.place.file.starts_with(&folder.path));
    if holds_declarations {
        let files = folder.files();
        pending.retain(|other| !files.contains(&*other.place.file));
        used_paths.extend(files);
    }
}

/// Removes and returns the declarations of folders that do not themselves lie in another declared
/// folder. If all do, they form a cycle, and the first is taken. `None` if no folder is declared.
fn take_outermost<'d>(
    pending: &mut Vec<&'d ReleaseDeclaration>,
) -> Option<Vec<FolderDeclaration<'d>>> {
    let first = pending.iter().position(|declaration| declaration.folder().is_some())?;
    let folders: BTreeSet<&Path> = pending
        .iter()
        .filter_map(|declaration| Some(declaration.folder()?.path.as_path()))
        .collect();

    let mut outermost: Vec<&ReleaseDeclaration> =
        pending.extract_if(.., |declaration| is_outermost(declaration, &folders)).collect();
    if outermost.is_empty() {
        outermost.push(pending.remove(first));
    }
    outermost
        .into_iter()
        .map(|declaration| Some(FolderDeclaration { declaration, folder: declaration.folder()? }))
        .collect()
}

/// Whether a declaration applies a folder, and its file lies in none of `folders` but that one.
fn is_outermost(declaration: &ReleaseDeclaration, folders: &BTreeSet<&Path>) -> bool {
    let Some(folder) = declaration.folder() else { return false };
    let mut ancestors = declaration.place.file.ancestors();
    ancestors.all(|ancestor| ancestor == folder.path || !folders.contains(ancestor))
}

/// Copies an object without the locations of its fields.
fn without_field_places(object: &Object) -> Object {
    Object::made(object.json.clone(), object.place.clone())
}

/// An object that a Redis needs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NeededObject {
    kind: String,
    name: String,
}

impl NeededObject {
    /// Whether the text of a file may define this object.
    fn may_be_defined_in(&self, text: &str) -> bool {
        if self.kind == "Namespace" {
            return text.contains("kind: Namespace") && text.contains(&self.name);
        }
        // A `configMapGenerator:` or `secretGenerator:` defines an object without naming its kind,
        // and a variable such as `${APP}` may stand for its name.
        let may_have_kind = text.contains(&self.kind) || text.contains("Generator:");
        let may_have_name = text.contains(&self.name) || text.contains("${");
        may_have_kind && may_have_name
    }
}

/// Whether the text of a file may define a network policy or one of the `needed` objects.
fn may_affect_redis(text: &str, needed: &BTreeSet<NeededObject>) -> bool {
    text.contains("NetworkPolicy") || needed.iter().any(|object| object.may_be_defined_in(text))
}

/// Returns the ConfigMaps, Secrets and claims that the Redis servers of a set need, and those of
/// their namespaces that the set lacks. `None` if the set has no Redis.
fn needed_by_redis(set: &ManifestSet) -> Option<BTreeSet<NeededObject>> {
    let objects = set.objects.iter().map(without_field_places).collect();
    let mut finalized = ManifestSet::of(objects);
    finalized.finalize();
    let index = ObjectIndex::new(&finalized);
    let roles = Roles::from_index(&index);
    // Return `None` if there is no Redis or Sentinel.
    roles.servers().next()?;

    let mut needed = BTreeSet::new();
    for key in index.relevant(&roles).map(Object::key).chain(index.missing(&roles)) {
        if ["ConfigMap", "Secret", "PersistentVolumeClaim"].contains(&key.kind.as_str()) {
            needed.insert(NeededObject { kind: key.kind, name: key.name });
        }
    }
    for server in roles.servers() {
        let namespace = &server.id.workload.namespace;
        if namespace != "default" && index.named("Namespace", "", namespace).is_none() {
            needed.insert(NeededObject { kind: "Namespace".to_owned(), name: namespace.clone() });
        }
    }
    Some(needed)
}
