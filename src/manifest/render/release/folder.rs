//! A folder that Flux or Argo CD applies: which of its files count, and what the declaration
//! changes.

use super::{render::default_namespace, source_ignore::SourceIgnore, variables::Variables};
use crate::{
    base::{glob::Glob, products::mentions_redis, root::Under as _, trust::Trust},
    manifest::{
        ManifestError, Object,
        object::{
            files,
            json::{list, text},
            pointer,
        },
        redis::concern::is_of_tools,
        render::{
            kustomization::Kustomization,
            overlay::Overlay,
            plan::{Plan, may_lead_to_redis},
        },
    },
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

#[derive(Clone, Debug)]
pub(in crate::manifest) struct Folder {
    pub(in crate::manifest) path: PathBuf,
    /// Flux moves all objects there, Argo CD those without a namespace.
    pub(in crate::manifest) namespace: Option<String>,
    pub(in crate::manifest) tool: Tool,
    pub(in crate::manifest) overlay: Overlay,
    pub(in crate::manifest) variables: Variables,
    pub(in crate::manifest) trust: Trust,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::manifest) enum Tool {
    Flux,
    /// With the field `directory`, which selects the files of a plain folder.
    ArgoCd(Value),
}

impl Folder {
    /// Whether its objects may differ from those of the folder alone by more than their namespace.
    pub(in crate::manifest) fn changes_objects(&self) -> bool {
        !self.overlay.is_empty() || !self.variables.is_empty()
    }

    /// Whether it must be read for its declaration even if its files were read already.
    pub(in crate::manifest) fn differs_from_files(&self) -> bool {
        let names_outside = |text: &str| text.contains("../");
        self.changes_objects()
            || !self.overlay.0.place.file.starts_with(&self.path)
                && (self.namespace.is_some()
                    || self.tool == Tool::Flux && self.has_text(names_outside))
    }

    /// Equal for declarations that make the same objects of the same files.
    pub(in crate::manifest) fn identity(&self) -> String {
        format!(
            "{:?}{}",
            (&self.path, &self.namespace, &self.tool, &self.variables),
            self.overlay.0.json
        )
    }

    pub(in crate::manifest) fn components(&self) -> impl Iterator<Item = PathBuf> {
        list(&self.overlay.0.json, "/components")
            .iter()
            .map(|way| files::normal(&self.path.join(text(way, ""))))
    }

    /// Carries out `ignoreMissingComponents`.
    pub(super) fn drop_missing_components(&mut self) {
        if let Some(components) = self.overlay.entries_mut("components") {
            components
                .retain(|way| self.path.join(text(way, "")).under(self.trust.root()).exists());
        }
    }

    /// Without a kustomization, Flux takes the YAML files at any depth, and a subfolder that has
    /// one as a whole. It renders no chart.
    pub(in crate::manifest) fn plan(&self) -> Result<Plan, ManifestError> {
        let root = self.trust.root();
        let path = Path::new(".").join(&self.path);
        if files::kustomization_in(&path, root).is_some() {
            return Ok(Plan { kustomizations: vec![path], ..Plan::default() });
        } else if path.under(root).is_file() {
            return Ok(Plan { files: vec![path], ..Plan::default() });
        }
        let is_built = |folder: &Path| {
            files::kustomization_in(folder, root).is_some()
                || folder.join("Chart.yaml").under(root).is_file()
        };
        let filters = ["include", "exclude"].map(|field| self.filter(field));
        let mut tree = files::walk_into(&path, root, |below, is_folder| {
            !is_of_tools(&below.file_name().unwrap_or_default().to_string_lossy())
                && (is_folder || self.applies(below, &filters))
                && !below.parent().is_some_and(is_built)
        })?;
        let is_component = |folder: &Path| matches!(Kustomization::read(folder, root), Ok(Some(own)) if own.object.kind() == "Component");
        let mut source = SourceIgnore::default();
        tree.kustomizations.retain(|folder| {
            self.tool == Tool::Flux && !is_component(folder) && !source.ignores(folder, root)
        });
        tree.files.retain(|file| self.tool != Tool::Flux || !source.ignores(file, root));
        Ok(Plan { kustomizations: tree.kustomizations, files: tree.files, ..Plan::default() })
    }

    /// Argo CD's `include` or `exclude`.
    fn filter(&self, field: &str) -> Option<Glob> {
        let Tool::ArgoCd(directory) = &self.tool else { return None };
        directory[field].as_str().filter(|pattern| !pattern.is_empty()).map(Glob::argo)
    }

    fn applies(&self, file: &Path, filters: &[Option<Glob>; 2]) -> bool {
        let Tool::ArgoCd(directory) = &self.tool else {
            return file.extension().is_some_and(|end| end == "yaml" || end == "yml");
        };
        let file = files::normal(file);
        let below = file.strip_prefix(&self.path).unwrap_or(&file).to_string_lossy();
        let [include, exclude] =
            filters.each_ref().map(|filter| filter.as_ref().map(|pattern| pattern.matches(&below)));
        (directory["recurse"] == true || !below.contains('/'))
            && include != Some(false)
            && exclude != Some(true)
    }

    /// The kustomization that its tool builds: the folder's own or one that lists the plan, with
    /// the overlay. `None` without an overlay, or if the folder's own is no YAML, which kustomize
    /// then reports.
    pub(in crate::manifest) fn edited(
        &self,
        plan: &Plan,
    ) -> Result<Option<Kustomization>, ManifestError> {
        let folder = Path::new(".").join(&self.path);
        let mut kustomization = if self.overlay.is_empty() {
            None
        } else if files::kustomization_in(&folder, self.trust.root()).is_some() {
            Kustomization::read(&folder, self.trust.root())?
        } else {
            let manifests = plan.files.iter().filter(|file| {
                files::read_text(file, self.trust.root())
                    .ok()
                    .is_none_or(|text| text.contains("apiVersion"))
            });
            let ways: Vec<_> = manifests
                .chain(&plan.kustomizations)
                .map(|path| files::relative(&folder, path).display().to_string())
                .collect();
            Some(Kustomization {
                folder,
                root: self.trust.root().clone(),
                object: Object::made(json!({ "resources": ways }), self.overlay.0.place.clone()),
            })
        };
        if let Some(kustomization) = &mut kustomization {
            self.overlay.edit(kustomization);
            if let Some(namespace) = self.namespace.as_deref().filter(|_| self.tool == Tool::Flux) {
                pointer::set(&mut kustomization.object.json, "/namespace", namespace.into());
                kustomization
                    .object
                    .places
                    .insert("/namespace".into(), self.overlay.0.place.clone());
            }
        }
        Ok(kustomization)
    }

    /// The files that its build reads. What cannot be read is left out: loading reports it.
    pub(in crate::manifest) fn files(&self) -> BTreeSet<PathBuf> {
        let plan = self.plan().unwrap_or_default();
        let folders = plan
            .kustomizations
            .into_iter()
            .chain(self.components().filter(|path| self.trust.is_inside(path)));
        let kustomizations = folders.flat_map(|folder| {
            Kustomization::read_all(&folder, self.trust.root()).unwrap_or_default()
        });
        let named = kustomizations.flat_map(|one| {
            one.references().into_iter().chain([one.object.place.file.to_path_buf()])
        });
        named
            .filter(|path| path.under(self.trust.root()).is_file())
            .chain(plan.files.iter().map(|file| files::normal(file)))
            .collect()
    }

    pub(in crate::manifest) fn has_text(&self, is_it: impl Fn(&str) -> bool) -> bool {
        self.files()
            .iter()
            .any(|file| files::read_text(file, self.trust.root()).is_ok_and(|text| is_it(&text)))
    }

    /// Whether building it may give a Redis. In doubt it may.
    pub(in crate::manifest) fn may_lead_to_redis(&self) -> bool {
        may_lead_to_redis(&self.path, self.trust.root())
            || self.components().any(|component| {
                !self.trust.is_inside(&component)
                    || may_lead_to_redis(&component, self.trust.root())
            })
            || mentions_redis(&self.overlay.0.json.to_string())
            || self
                .variables
                .that_name_redis()
                .any(|name| self.has_text(|text| text.contains(name)))
    }

    /// Puts its objects into the namespace that its declaration has for them.
    pub(in crate::manifest) fn adopt(&self, objects: &mut [Object]) {
        let Some(namespace) = self.namespace.as_deref() else { return };
        for object in objects.iter_mut().filter(|_| self.tool == Tool::Flux) {
            pointer::remove(&mut object.json, "/metadata/namespace");
            if (object.api_version(), object.kind()) == ("v1", "Namespace") {
                pointer::set(&mut object.json, "/metadata/name", namespace.into());
            }
        }
        default_namespace(objects, namespace);
    }
}
