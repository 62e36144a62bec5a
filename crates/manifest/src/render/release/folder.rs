//! Describes a folder of manifests that Flux or Argo CD applies: which of its files count, and how
//! the declaration changes their objects.
//!
//! The declaration is the Flux `Kustomization` or the Argo CD `Application` that names the folder.
//! Its *overlay* is the kustomize fields that it adds, such as `patches` and `images`.

use super::{render::set_default_namespace, source_ignore::SourceIgnore, variables::Variables};
use crate::{
    ManifestError, Object, Place,
    object::{
        files,
        json::{list, text},
        pointer,
    },
    redis::redis_content::is_tool_file,
    render::{
        kustomization::Kustomization,
        overlay::KustomizeOverlay,
        plan::{RenderPlan, may_lead_to_redis},
    },
};
use redis_conformance_base::{
    glob::Glob,
    products::mentions_redis,
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    path::{Path, PathBuf},
};

/// A folder as a Flux Kustomization or an Argo CD Application declares it.
#[derive(Clone, Debug)]
pub(crate) struct AppliedFolder {
    pub(crate) path: PathBuf,
    /// The target namespace. Flux moves all objects there, Argo CD those without a namespace.
    pub(crate) namespace: Option<String>,
    pub(crate) tool: GitOpsTool,
    /// The kustomize fields that the declaration adds. `overlay.0` holds them as an [`Object`] that
    /// is located at the declaration.
    pub(crate) overlay: KustomizeOverlay,
    /// The variables that Flux substitutes after the build.
    pub(crate) variables: Variables,
    /// Limits what may be read outside the repository, and holds the folder that paths start from.
    pub(crate) trust: Trust,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum GitOpsTool {
    Flux,
    /// Holds the source's field `directory`, which selects the files of a plain folder.
    ArgoCd(Value),
}

impl AppliedFolder {
    /// Whether the declaration may change more of the objects than their namespace.
    pub(crate) fn changes_objects(&self) -> bool {
        !self.overlay.is_empty() || !self.variables.substitutes_nothing()
    }

    /// Whether applying the folder as declared may give other objects than reading it on its own.
    /// It must then be built for the declaration.
    pub(crate) fn differs_from_files(&self) -> bool {
        if self.changes_objects() {
            return true;
        }
        // A folder may hold its own declaration, as the one that `flux bootstrap` creates does.
        let is_declared_within = self.declaration_place().file.starts_with(&self.path);
        if is_declared_within {
            return false;
        }
        if self.namespace.is_some() {
            return true;
        }
        // Flux lets a kustomization read a file such as `../redis.yaml`. On its own, kustomize
        // refuses that.
        self.tool == GitOpsTool::Flux && self.has_text(|text| text.contains("../"))
    }

    /// Returns where the declaration is written.
    fn declaration_place(&self) -> &Place {
        &self.overlay.0.place
    }

    /// Returns the overlay's kustomize fields as JSON.
    fn overlay_fields(&self) -> &Value {
        &self.overlay.0.json
    }

    /// Returns a text that is equal for declarations that make the same objects of the same files.
    pub(crate) fn identity(&self) -> String {
        let fields = (&self.path, &self.namespace, &self.tool, &self.variables);
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(fields);
        format!("{hash}{}", self.overlay_fields())
    }

    /// Returns the folders of the kustomize components that the declaration adds.
    pub(crate) fn components(&self) -> impl Iterator<Item = PathBuf> {
        list(self.overlay_fields(), "/components")
            .iter()
            .map(|entry| files::normalize_path(&self.path.join(text(entry, ""))))
    }

    /// Removes the components that do not exist, as `ignoreMissingComponents` asks.
    pub(super) fn drop_missing_components(&mut self) {
        let base_folder = self.trust.root();
        if let Some(components) = self.overlay.entries_mut("components") {
            components.retain(|entry| self.path.join(text(entry, "")).under(base_folder).exists());
        }
    }

    /// Lists the kustomizations and files that the tool applies.
    ///
    /// If the folder has no kustomization, Flux takes the YAML files at any depth, and builds each
    /// subfolder that has one. It renders no chart.
    pub(crate) fn plan(&self) -> Result<RenderPlan, ManifestError> {
        let base_folder = self.trust.root();
        let path = Path::new(".").join(&self.path);
        if files::kustomization_in(&path, base_folder).is_some() {
            return Ok(RenderPlan { kustomizations: vec![path], ..RenderPlan::default() });
        }
        if path.under(base_folder).is_file() {
            return Ok(RenderPlan { files: vec![path], ..RenderPlan::default() });
        }

        let filters = FileFilters::for_tool(&self.tool);
        let mut tree = files::walk_filtered(&path, base_folder, |entry, is_folder| {
            let is_wanted = is_folder || self.applies_file(entry, &filters);
            is_wanted && !is_excluded_from_walk(entry, base_folder)
        })?;

        match self.tool {
            GitOpsTool::Flux => {
                let mut source_ignore = SourceIgnore::default();
                tree.kustomizations.retain(|folder| {
                    !is_component(folder, base_folder)
                        && !source_ignore.ignores(folder, base_folder)
                });
                tree.files.retain(|file| !source_ignore.ignores(file, base_folder));
            }
            // Argo CD builds no kustomizations in the subfolders of a plain folder.
            GitOpsTool::ArgoCd(_) => tree.kustomizations.clear(),
        }
        Ok(RenderPlan {
            kustomizations: tree.kustomizations,
            files: tree.files,
            ..RenderPlan::default()
        })
    }

    /// Whether the tool applies a file of a folder that has no kustomization.
    fn applies_file(&self, file: &Path, filters: &FileFilters) -> bool {
        let GitOpsTool::ArgoCd(directory) = &self.tool else {
            // Flux applies every YAML file.
            return file
                .extension()
                .is_some_and(|extension| extension == "yaml" || extension == "yml");
        };
        let file = files::normalize_path(file);
        let relative = file.strip_prefix(&self.path).unwrap_or(&file).to_string_lossy();
        let is_within_depth = directory["recurse"] == true || !relative.contains('/');
        is_within_depth && filters.admit(&relative)
    }

    /// Returns the kustomization that the tool builds, with the overlay applied. That is the
    /// folder's own, or else a generated one that lists the plan.
    ///
    /// Returns `None` without an overlay, or if the folder's own kustomization is not valid YAML,
    /// which kustomize then reports.
    pub(crate) fn edited_kustomization(
        &self,
        plan: &RenderPlan,
    ) -> Result<Option<Kustomization>, ManifestError> {
        if self.overlay.is_empty() {
            return Ok(None);
        }

        let base_folder = self.trust.root();
        let folder = Path::new(".").join(&self.path);
        let mut kustomization = if files::kustomization_in(&folder, base_folder).is_some() {
            let Some(own) = Kustomization::read(&folder, base_folder)? else { return Ok(None) };
            own
        } else {
            self.generate_kustomization(folder, plan)
        };

        self.overlay.apply_to(&mut kustomization);
        if self.tool == GitOpsTool::Flux
            && let Some(namespace) = self.namespace.as_deref()
        {
            let object = &mut kustomization.object;
            pointer::set(&mut object.json, "/namespace", namespace.into());
            object.places.insert("/namespace".into(), self.declaration_place().clone());
        }
        Ok(Some(kustomization))
    }

    /// Makes a kustomization whose resources are the manifests and kustomizations of a plan.
    fn generate_kustomization(&self, folder: PathBuf, plan: &RenderPlan) -> Kustomization {
        let base_folder = self.trust.root();
        let manifests = plan.files.iter().filter(|file| may_be_manifest(file, base_folder));
        let resources: Vec<String> = manifests
            .chain(&plan.kustomizations)
            .map(|path| files::relative(&folder, path).display().to_string())
            .collect();
        let object =
            Object::made(json!({ "resources": resources }), self.declaration_place().clone());
        Kustomization { folder, root: base_folder.clone(), object }
    }

    /// Returns the files that building the folder reads. Those that cannot be read are left out,
    /// because loading reports them.
    pub(crate) fn files(&self) -> BTreeSet<PathBuf> {
        let base_folder = self.trust.root();
        let plan = self.plan().unwrap_or_default();
        let components = self.components().filter(|path| self.trust.is_inside_repository(path));

        let mut paths = BTreeSet::new();
        for folder in plan.kustomizations.into_iter().chain(components) {
            for kustomization in Kustomization::read_all(&folder, base_folder).unwrap_or_default() {
                paths.extend(kustomization.references());
                paths.insert(kustomization.object.place.file.to_path_buf());
            }
        }
        paths.retain(|path| path.under(base_folder).is_file());

        paths.extend(plan.files.iter().map(|file| files::normalize_path(file)));
        paths
    }

    /// Whether the text of one of the folder's [`Self::files`] satisfies `predicate`.
    pub(crate) fn has_text(&self, predicate: impl Fn(&str) -> bool) -> bool {
        let base_folder = self.trust.root();
        self.files().iter().any(|file| {
            files::read_searchable(file, base_folder).is_ok_and(|text| predicate(&text))
        })
    }

    /// Whether building the folder may give a Redis. In doubt, the answer is yes.
    pub(crate) fn may_lead_to_redis(&self) -> bool {
        may_lead_to_redis(&self.path, self.trust.root())
            || self.components_may_lead_to_redis()
            || mentions_redis(&self.overlay_fields().to_string())
            || self.uses_redis_variable()
    }

    /// A component outside the repository is not read, so it may hold anything.
    fn components_may_lead_to_redis(&self) -> bool {
        self.components().any(|component| {
            !self.trust.is_inside_repository(&component)
                || may_lead_to_redis(&component, self.trust.root())
        })
    }

    /// Whether a file uses a Flux variable whose value mentions Redis, as `image: ${IMAGE}` may.
    fn uses_redis_variable(&self) -> bool {
        self.variables
            .names_with_redis_value()
            .any(|name| self.has_text(|text| text.contains(name)))
    }

    /// Puts the folder's objects into the target namespace, if the declaration has one.
    pub(crate) fn apply_namespace(&self, objects: &mut [Object]) {
        let Some(namespace) = self.namespace.as_deref() else { return };
        // Flux overrides each object's own namespace, so remove those before the default is filled
        // in. It also renames a Namespace object to the target.
        if self.tool == GitOpsTool::Flux {
            for object in objects.iter_mut() {
                pointer::remove(&mut object.json, "/metadata/namespace");
                if object.api_version() == "v1" && object.kind() == "Namespace" {
                    pointer::set(&mut object.json, "/metadata/name", namespace.into());
                }
            }
        }
        set_default_namespace(objects, namespace);
    }
}

/// Argo CD's `directory.include` and `directory.exclude`. Flux has neither.
#[derive(Default)]
struct FileFilters {
    include: Option<Glob>,
    exclude: Option<Glob>,
}

impl FileFilters {
    fn for_tool(tool: &GitOpsTool) -> Self {
        let GitOpsTool::ArgoCd(directory) = tool else { return Self::default() };
        let glob = |field: &str| {
            directory[field].as_str().filter(|pattern| !pattern.is_empty()).map(Glob::argo)
        };
        Self { include: glob("include"), exclude: glob("exclude") }
    }

    fn admit(&self, path: &str) -> bool {
        let is_included = self.include.as_ref().is_none_or(|glob| glob.matches(path));
        let is_excluded = self.exclude.as_ref().is_some_and(|glob| glob.matches(path));
        is_included && !is_excluded
    }
}

/// Whether a file or folder belongs to development tools, or lies directly in a kustomization or a
/// chart. The content of those is not applied file by file.
fn is_excluded_from_walk(entry: &Path, base_folder: &BaseFolder) -> bool {
    if is_tool_file(&entry.file_name().unwrap_or_default().to_string_lossy()) {
        return true;
    }
    let Some(parent) = entry.parent() else { return false };
    files::kustomization_in(parent, base_folder).is_some()
        || parent.join("Chart.yaml").under(base_folder).is_file()
}

fn is_component(folder: &Path, base_folder: &BaseFolder) -> bool {
    let Ok(Some(kustomization)) = Kustomization::read(folder, base_folder) else { return false };
    kustomization.object.kind() == "Component"
}

/// Whether a file has an `apiVersion`, or cannot be read.
fn may_be_manifest(file: &Path, base_folder: &BaseFolder) -> bool {
    files::read_searchable(file, base_folder).ok().is_none_or(|text| text.contains("apiVersion"))
}
