//! Loads the manifests of a scenario, and the other files of the user's *tree*: the folder with the
//! manifests.
//!
//! A set of manifests is rendered from its files. It is either the system's own, which steps call
//! `.`, or a named *variant* of them, such as an overlay. If the case has a mutant, the mutant
//! changes the set. Then the set is completed with stand-ins.

use crate::{
    case::{Rendered, Subject, Variant},
    steps::{
        Failure, StepResult,
        stage::{ScenarioStage, changes, release, stand_ins::SetStandIns, variants},
    },
};
use redis_conformance_base::{capability::Capability, root::BaseFolder, text, trust::Trust};
use redis_conformance_manifest::{
    CompletedSet, ManifestSet, Place, Releases, RemarkKind, Surroundings,
    applications::ApplicationAnalysis, complete_set, compose, folders_near, home,
};
use redis_conformance_plan::mutants::Change;
use serde_json::json;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Returns the path of the file of this name in the manifests' folder or in a folder above it. If
/// there is none, returns the path that it would have in `tree`.
pub(crate) fn file_near(tree: &Path, name: &str) -> PathBuf {
    // For `app/k8s/overlays/prod`, the three folders may be that one, `app/k8s`, which also holds
    // the bases, and `app`. A README in `app` is about something else, so it is not looked for.
    let folder_count = if name == "README.md" { 2 } else { 3 };
    folders_near(tree, BaseFolder::CURRENT)
        .into_iter()
        .take(folder_count)
        .map(|folder| folder.join(name))
        .find(|path| path.is_file())
        .unwrap_or_else(|| tree.join(name))
}

impl ScenarioStage {
    /// Loads the variant of this name, or the system's own manifests for `.`. Applies the case's
    /// mutant, adds the stand-ins, and makes the result the current set.
    pub async fn load_set(&mut self, name: &str) -> StepResult<Arc<ManifestSet>> {
        let rendered = self.render_variant(name).await?;
        self.load_rendered(name, rendered).await
    }

    /// Like [`Self::load_set`], but if manifests have been applied, the charts of the variant are
    /// upgraded over them.
    pub(in crate::steps) async fn load_set_over_applied(
        &mut self,
        name: &str,
    ) -> StepResult<Arc<ManifestSet>> {
        if self.applied.is_none() {
            return self.load_set(name).await;
        }

        let running = self.written_manifests()?;
        let mut rendered = self.render_variant(name).await?;
        if let Some(releases) = self.releases() {
            let upgraded = Box::pin(releases.upgraded(&rendered, &running, |_| true))
                .await
                .map_err(|reason| Failure::skipped(format!("at the upgrade, {reason}")))?;
            if let Some(upgraded) = upgraded {
                upgraded.register_secrets(self.evidence().redactor());
                rendered = Arc::new(upgraded);
            }

            Box::pin(release::require_nothing_to_delete(self, &running, &rendered)).await?;
            release::record_upgrade_hooks(self, &rendered);
        }
        self.load_rendered(name, rendered).await
    }

    async fn load_rendered(
        &mut self,
        name: &str,
        rendered: Arc<ManifestSet>,
    ) -> StepResult<Arc<ManifestSet>> {
        // If these manifests failed to start earlier and a rule knows an edit that fixes them, the
        // scenario runs with that edit.
        let repaired = self.case.subject.start_history.repaired(rendered);
        let mutated = self.apply_mutant(repaired)?;
        let without_stand_ins = self.with_image_volumes(mutated).await?;
        let completed = self.complete_with_stand_ins(&without_stand_ins).await?;

        self.assumptions.extend(changes::for_generated_objects(&without_stand_ins, &completed));
        if name == "." {
            self.summarise_unrelated(&without_stand_ins)?;
        }
        self.record_set(completed)
    }

    /// Like [`Self::load_set`], but without stand-ins and without a cluster, for checks of the
    /// manifests alone.
    pub(in crate::steps) async fn load_set_without_cluster(
        &mut self,
        name: &str,
    ) -> StepResult<Arc<ManifestSet>> {
        let set = self.render_variant(name).await?;
        let set = self.apply_mutant(set)?;
        self.stand_ins = SetStandIns::default();
        self.record_set(set)
    }

    /// Makes a set that a runbook applied the current one. Adds the objects that the user supplied
    /// with `--with`, and the stand-ins. A runbook is the shell commands in the system's README.
    pub async fn adopt_set(&mut self, set: Arc<ManifestSet>) -> StepResult {
        let without_stand_ins = self
            .case
            .subject
            .add_supplied_objects(set)
            .await
            .map_err(|error| Failure::from(error.as_ref()))?;
        let set = self.complete_with_stand_ins(&without_stand_ins).await?;
        self.set_as_loaded = Some(Arc::clone(&set));
        self.replace_set(set);
        Ok(())
    }

    /// Saves the set as evidence, reports its remarks, and makes it the current set.
    fn record_set(&mut self, set: Arc<ManifestSet>) -> StepResult<Arc<ManifestSet>> {
        self.evidence().manifests(&set).map_err(|error| Failure::broken(format!("{error:#}")))?;
        for remark in set.remarks_with_kinds() {
            self.case.subject.remark(remark);
        }
        self.set_as_loaded = Some(Arc::clone(&set));
        self.replace_set(Arc::clone(&set));
        Ok(set)
    }

    /// Renders the variant of this name, or the system's own manifests for `.`. A mutant may put
    /// another variant in its place.
    pub(in crate::steps) async fn render_variant(
        &mut self,
        mut name: &str,
    ) -> StepResult<Arc<ManifestSet>> {
        if let Some(mutant) = self.case.mutant
            && let Change::Instead(other_variant) = mutant.change
        {
            self.is_mutated = true;
            name = other_variant;
        }

        let subject = Arc::clone(&self.case.subject);
        self.overlay = None;
        if name == "." {
            return own_manifests(&subject).await;
        }
        match subject.variant(name).await {
            Variant::Overlay(path, rendered) => self.use_overlay(name, &path, rendered).await,
            Variant::Derived => self.derive_variant(name).await,
        }
    }

    /// Returns the Helm releases that rendered the scenario's manifests: those of its variant, or
    /// else those of the system.
    pub(in crate::steps) fn releases(&self) -> Option<Arc<Releases>> {
        let subject = &self.case.subject;
        match &self.overlay {
            Some(name) => subject.releases_of_variant(name),
            None => subject.releases.get().cloned(),
        }
    }

    /// Whether the scenario's variant reads Helm values from a file that the system does not read.
    pub(in crate::steps) fn variant_has_own_values(&self) -> bool {
        let Some(releases) = self.releases() else { return false };
        let of_system =
            self.case.subject.releases().into_iter().flat_map(Releases::places_of_values);
        let system_files: Vec<_> = of_system.map(|place| &place.file).collect();
        releases.places_of_values().any(|place| !system_files.contains(&&place.file))
    }

    /// Records that the scenario uses a variant that the user wrote, and returns its set.
    async fn use_overlay(
        &mut self,
        name: &str,
        path: &Path,
        rendered: Rendered,
    ) -> StepResult<Arc<ManifestSet>> {
        self.overlay = Some(name.to_owned());
        self.evidence().timeline("variant", json!({ "name": name, "overlay": path }));

        let subject = &self.case.subject;
        // A variant from the config file that changes nothing probably has a mistyped key.
        let is_in_config_file = subject.parts.variants.contains_key(name);
        if is_in_config_file {
            subject.register_secrets(self.evidence().redactor());
            if let Ok(own) = subject.manifests().await
                && let Ok(set) = &rendered
                && set.hashes() == own.hashes()
            {
                subject.remark(format!(
                    "the variant {name} gives the same objects as {}; check its keys",
                    subject.system.name
                ));
            }
        }

        let set = rendered.map_err(|error| Failure::from(error.as_ref()))?;
        set.register_secrets(self.evidence().redactor());
        Ok(set)
    }

    /// Makes a variant by editing the system's own manifests, because the tree has no overlay for
    /// it.
    async fn derive_variant(&mut self, name: &str) -> StepResult<Arc<ManifestSet>> {
        let subject = &self.case.subject;
        let set = own_manifests(subject).await?;

        // If the config file declares variants, an unknown name is a mistake in the step, so the
        // message lists the known names. Otherwise `derive` reports that the overlay is absent.
        let is_derivable = variants::derivable().any(|derivable| derivable == name);
        if !is_derivable && !subject.parts.variants.is_empty() {
            return Err(Failure::broken(format!(
                "there is no variant {name}; the variants are: {}",
                subject.variant_names().join(", ")
            )));
        }

        let derived = variants::derive(name, set.as_ref(), self.built_ins())?;
        self.note(format!(
            "the tree has no overlay {name}: the variant was made from its manifests"
        ));
        self.record_derived_variant(name);
        self.assumptions.extend(changes::between(&set, &derived.objects));
        Ok(Arc::new(derived))
    }

    /// Loads only the objects that Redis needs, with stand-ins for those that are in no file, and
    /// makes them the current set.
    pub(in crate::steps) async fn load_needed_objects(&mut self) -> StepResult<Arc<ManifestSet>> {
        let (mut set, remark_on_unrelated) =
            self.case.subject.needed().await.map_err(|error| Failure::from(error.as_ref()))?;
        let all_manifests = own_manifests(&self.case.subject).await?;
        all_manifests.register_names(self.evidence().redactor());

        // Workers are the applications that the user allows to run. A scenario that runs them uses
        // their set in place of the one that has only what Redis needs.
        let workers = self.case.subject.workers().await;
        if self.case.runs_applications() && !workers.is_empty() {
            set = Arc::new(workers.set.clone());
        }

        let set = self.apply_mutant(self.without_excluded_workloads(set))?;
        // The subject's shared analysis describes the original manifests, so a mutant needs its
        // own.
        let applications = if self.is_mutated {
            Arc::new(ApplicationAnalysis::from_set(self.apply_mutant(all_manifests)?.as_ref()))
        } else {
            self.case.subject.applications().await
        };
        self.applications = Some(applications);

        let set = self.with_image_volumes(set).await?;
        let completed = self.complete_for_cluster(&set).await?;
        if self.case.runs_applications() {
            self.record_generated_certificate(&completed.set);
        }

        if workers.is_empty()
            && !self.case.only_tries_connections()
            && let Some(remark) = remark_on_unrelated
        {
            self.case.subject.remark(remark);
        }
        for remark in completed.remarks {
            self.case.subject.remark(remark);
        }

        self.has_only_needed_objects = true;
        self.record_set(Arc::new(completed.set))
    }

    /// Returns all objects that the user wrote, even if the scenario runs only those that Redis
    /// needs.
    pub(in crate::steps) async fn whole_set(&mut self) -> StepResult<Arc<ManifestSet>> {
        let current = self.written_manifests()?;
        if !self.has_only_needed_objects {
            return Ok(current);
        }

        let rendered = own_manifests(&self.case.subject).await?;
        let mut whole = Arc::unwrap_or_clone(self.apply_mutant(rendered)?);
        // The current objects take precedence, because a later step may have applied a variant.
        whole.objects.retain(|object| current.get(&object.key()).is_none());
        whole.objects.extend(current.objects.iter().cloned());
        Ok(Arc::new(whole))
    }

    /// Returns the set with the volumes that the pulled images of its Compose services declare.
    pub(in crate::steps) async fn with_image_volumes(
        &mut self,
        set: Arc<ManifestSet>,
    ) -> StepResult<Arc<ManifestSet>> {
        let mut volumes_by_image = BTreeMap::new();
        for service in
            set.workloads().filter(|workload| workload.object.platform().keeps_image_volumes)
        {
            for container in service.containers() {
                let image = container.json["image"].as_str().unwrap_or_default();
                let target = self.target().await?;
                if let Some(volumes) = target.image_volumes(image).await {
                    volumes_by_image.insert(image.to_owned(), volumes);
                }
            }
        }

        if volumes_by_image.is_empty() {
            return Ok(set);
        }
        Ok(Arc::new(compose::with_image_volumes(&set, &volumes_by_image)))
    }

    /// Returns the set with stand-ins that fit the cluster.
    pub(in crate::steps) async fn complete_for_cluster(
        &mut self,
        set: &ManifestSet,
    ) -> StepResult<CompletedSet> {
        let target = self.target().await?;
        let nodes = target.list("Node", None).await?;
        let classes = target.list("StorageClass", None).await?;
        let has_disks = target.capability(Capability::RootOwnedVolumes).await.is_ok();

        let mut completed =
            complete_set(set, &Surroundings { nodes: &nodes, classes: &classes, has_disks });
        let mut generated = completed.set.clone();

        // A target that may create no class uses one of its own instead, and records that.
        if target.capability(Capability::StorageClasses).await.is_err() {
            let is_class = |kind: &str| matches!(kind, "PriorityClass" | "StorageClass");
            generated.objects.retain(|it| !is_class(it.kind()) || set.get(&it.key()).is_some());
            completed
                .remarks
                .retain(|it| !matches!(&it.kind, RemarkKind::Invented(kind) if is_class(kind)));
        }
        self.assumptions.extend(changes::for_generated_objects(set, &generated));
        Ok(completed)
    }

    /// Returns the set as changed by the case's mutant. It is unchanged if there is no mutant, or
    /// if the mutant does not edit objects.
    fn apply_mutant(&mut self, set: Arc<ManifestSet>) -> StepResult<Arc<ManifestSet>> {
        let Some(mutant) = self.case.mutant else { return Ok(set) };
        // Both kinds of change edit the objects, and return whether there was anything to edit.
        let change: &dyn Fn(&mut ManifestSet) -> bool = match &mutant.change {
            Change::Objects(change) => change,
            Change::Computed(change) => change,
            Change::Instead(_) | Change::File { .. } | Change::Runbook { .. } => return Ok(set),
        };

        let mut changed = set.as_ref().clone();
        if change(&mut changed) {
            self.is_mutated = true;
            return Ok(Arc::new(changed));
        }
        Ok(set)
    }

    /// Returns the limits on what the manifests and features may access.
    pub(in crate::steps) fn trust(&self) -> &Trust {
        &self.case.subject.options.trust
    }

    /// Reads a file of the tree that the system's document names, such as its README. Returns its
    /// path, and its text after the mutant's change.
    pub async fn read_system_file(&mut self, name: &str) -> StepResult<(PathBuf, String)> {
        let tree = self.tree_copy.as_ref().unwrap_or(&self.case.subject.system.tree);
        let path = file_near(tree, name);
        let may_leave_tree = name.starts_with('/') || name.contains("..");
        if may_leave_tree && !self.trust().admits_path(&path) {
            return Err(Failure::skipped(self.trust().refuse_path(&path)));
        }

        let text = text::read(&path).map_err(|error| unreadable_file(name, &path, &error))?;
        // Passwords in the file must be hidden in later reports.
        self.evidence().redactor().learn_from_output(text.as_bytes());

        // The files in a copy of the tree have the mutant's change already.
        let text = if self.tree_copy.is_some() { text } else { self.mutate_file(name, text) };
        Ok((path, text))
    }

    /// Returns the text of a file as changed by the case's mutant, if that changes this file.
    fn mutate_file(&mut self, name: &str, text: String) -> String {
        if let Some(mutant) = self.case.mutant
            && let Change::File { name: changed, from, to } = mutant.change
            && changed == name
            && text.contains(from)
        {
            self.is_mutated = true;
            return text.replace(from, to);
        }
        text
    }

    /// Makes later steps read the files of the tree in the scratch folder, where a runbook may
    /// change them.
    pub(in crate::steps) async fn use_copy_of_tree(&mut self) -> StepResult {
        let copy_failure =
            |error: io::Error| Failure::broken(format!("the manifests cannot be copied: {error}"));
        // `home` returns the folder that holds a kustomization and all those that it builds on.
        let source = home(&self.case.subject.system.tree).canonicalize().map_err(copy_failure)?;
        let scratch = self.scratch().await?;
        let destination = scratch.copy_of(&source);

        if let Some(mutant) = self.case.mutant
            && let Change::File { name, .. } = mutant.change
        {
            let file = destination.join(name);
            let text = text::read(&file).map_err(copy_failure)?;
            // The file may be in a large folder, whose copy is a link to the user's own.
            if !scratch.prepare_write(&file).map_err(copy_failure)? {
                return Err(copy_failure(io::ErrorKind::FileTooLarge.into()));
            }
            fs::write(&file, self.mutate_file(name, text)).map_err(copy_failure)?;
        }

        self.tree_copy = Some(destination);
        Ok(())
    }

    /// Maps a location in the copy back to the user's tree. Other locations are returned unchanged.
    pub fn original_place(&self, place: Place) -> Place {
        let Some(copy) = &self.tree_copy else { return place };
        let Ok(relative) = place.file.strip_prefix(copy) else { return place };
        let file = home(&self.case.subject.system.tree).join(relative);
        Place { file: Arc::new(file), ..place }
    }
}

/// Returns the system's own manifests, rendered without any variant.
async fn own_manifests(subject: &Subject) -> StepResult<Arc<ManifestSet>> {
    subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))
}

/// Returns the failure for a file that the document names and that cannot be read.
fn unreadable_file(name: &str, path: &Path, error: &io::Error) -> Failure {
    if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) {
        return Failure::absent(format!("the manifests have no file {name}"));
    }

    Failure::broken(format!("{} cannot be read: {error}", path.display()))
}
