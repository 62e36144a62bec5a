//! The manifests of a scenario: as their files say, completed, and changed by a mutant.

use crate::{
    base::{root::Root, trust::Trust},
    manifest::{
        Completed, ManifestSet, Place, Surroundings, applications::Applications, complete, compose,
        home, neighbourhood,
    },
    plan::mutants::Change,
    scenario::{
        case::Variant,
        steps::{
            Failure, Step,
            stage::{Stage, changes, stand_ins::StandIns, variants},
        },
    },
    targets::Capability,
};
use serde_json::json;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The file of this name in the manifests' folder, or in one above it.
pub(crate) fn file_near(tree: &Path, name: &str) -> PathBuf {
    // The README above the manifests is about something else.
    let folders = neighbourhood(tree, Root::CURRENT).into_iter().take(if name == "README.md" {
        2
    } else {
        3
    });
    folders
        .map(|folder| folder.join(name))
        .find(|path| path.is_file())
        .unwrap_or_else(|| tree.join(name))
}

impl Stage {
    /// Takes the set of that name, `.` being the system's own, changes it if the case is a
    /// mutant's, and keeps it with its stand-ins.
    pub(crate) async fn take_set(&mut self, name: &str) -> Step<Arc<ManifestSet>> {
        let set = self.rendered(name).await?;
        let written = self.mutate(self.case.subject.starts.repaired(set))?;
        let written = self.with_image_volumes(written).await?;
        let set = self.with_stand_ins(&written).await?;
        self.assumed.extend(changes::stand_ins(&written, &set));
        if name == "." {
            self.summarise_unrelated(&written)?;
        }
        self.record_set(set)
    }

    /// The same without stand-ins and without a cluster, for checks of the manifests alone.
    pub(in crate::scenario::steps) async fn read_set(
        &mut self,
        name: &str,
    ) -> Step<Arc<ManifestSet>> {
        let set = self.rendered(name).await?;
        let set = self.mutate(set)?;
        self.stand_ins = StandIns::default();
        self.record_set(set)
    }

    /// Keeps a set that a runbook applied, with the objects of `--with` and its stand-ins.
    pub(crate) async fn adopt_set(&mut self, set: Arc<ManifestSet>) -> Step {
        let written =
            self.case.subject.supply(set).await.map_err(|error| Failure::from(error.as_ref()))?;
        let set = self.with_stand_ins(&written).await?;
        self.as_read = Some(Arc::clone(&set));
        self.keep_set(set);
        Ok(())
    }

    fn record_set(&mut self, set: Arc<ManifestSet>) -> Step<Arc<ManifestSet>> {
        self.evidence().manifests(&set).map_err(|error| Failure::broken(format!("{error:#}")))?;
        for (place, remark) in &set.remarks {
            self.case.subject.remark(format!("{place}: {remark}"));
        }
        self.as_read = Some(Arc::clone(&set));
        self.keep_set(Arc::clone(&set));
        Ok(set)
    }

    /// The set or variant as its files say, unless the mutant puts another in its place.
    pub(in crate::scenario::steps) async fn rendered(
        &mut self,
        name: &str,
    ) -> Step<Arc<ManifestSet>> {
        let mut name = name;
        if let Some(mutant) = self.case.mutant
            && let Change::Instead(other) = mutant.change
        {
            self.mutated = true;
            name = other;
        }
        let subject = Arc::clone(&self.case.subject);
        self.overlay = None;
        if name == "." {
            return subject.manifests().await.map_err(|error| Failure::from(error.as_ref()));
        }
        match subject.variant(name).await {
            Variant::Overlay(path, set) => {
                self.overlay = Some(name.to_owned());
                self.evidence().timeline("variant", json!({ "name": name, "overlay": path }));
                if subject.parts.variants.contains_key(name) {
                    subject.teach_secrets(self.evidence().redactor());
                    if let (Ok(set), Ok(own)) = (&set, subject.manifests().await)
                        && set.hashes() == own.hashes()
                    {
                        subject.remark(format!(
                            "the variant {name} gives the same objects as {}; check its keys",
                            subject.system.name
                        ));
                    }
                }
                set.inspect(|set| set.teach_secrets(self.evidence().redactor()))
                    .map_err(|error| Failure::from(error.as_ref()))
            }
            Variant::Derived => {
                let set =
                    subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
                let known = subject.variant_names();
                if !subject.parts.variants.is_empty()
                    && variants::derivable().all(|derivable| derivable != name)
                {
                    return Err(Failure::broken(format!(
                        "there is no variant {name}; the variants are: {}",
                        known.join(", ")
                    )));
                }
                let derived = variants::derive(name, set.as_ref(), self.built_ins())?;
                self.note(format!(
                    "the tree has no overlay {name}: the variant was made from its manifests"
                ));
                self.runs_derived(name);
                self.assumed.extend(changes::between(&set, &derived.objects));
                Ok(Arc::new(derived))
            }
        }
    }

    /// Takes only what Redis needs of the manifests, with stand-ins for what is in no file.
    pub(in crate::scenario::steps) async fn take_needed(&mut self) -> Step<Arc<ManifestSet>> {
        let (set, left_alone) =
            self.case.subject.needed().await.map_err(|error| Failure::from(error.as_ref()))?;
        let whole =
            self.case.subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
        whole.teach_names(self.evidence().redactor());
        let workers = self.case.subject.workers().await;
        let set = if self.case.runs_applications() && !workers.is_empty() {
            Arc::new(workers.set.clone())
        } else {
            set
        };
        let left_alone = left_alone.filter(|_| workers.is_empty());
        let set = self.mutate(self.only_started(set))?;
        self.applications = Some(if self.mutated {
            Arc::new(Applications::of_set(self.mutate(whole)?.as_ref()))
        } else {
            self.case.subject.applications().await
        });
        let set = self.with_image_volumes(set).await?;
        let completed = self.completed(&set).await?;
        if self.case.runs_applications() {
            self.record_certificate(&completed.set);
        }
        left_alone
            .into_iter()
            .chain(completed.remarks)
            .for_each(|remark| self.case.subject.remark(remark));
        self.is_complete = true;
        self.record_set(Arc::new(completed.set))
    }

    /// All that the user wrote, also if the scenario runs only what Redis needs.
    pub(in crate::scenario::steps) async fn whole_set(&mut self) -> Step<Arc<ManifestSet>> {
        let written = self.written()?;
        if !self.is_complete {
            return Ok(written);
        }

        let rendered =
            self.case.subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
        let mut whole = Arc::unwrap_or_clone(self.mutate(rendered)?);
        // A later step may have applied a variant.
        whole.objects.retain(|object| written.get(&object.key()).is_none());
        whole.objects.extend(written.objects.iter().cloned());
        Ok(Arc::new(whole))
    }

    /// A set of Compose services with the volumes that their pulled images declare.
    pub(in crate::scenario::steps) async fn with_image_volumes(
        &mut self,
        set: Arc<ManifestSet>,
    ) -> Step<Arc<ManifestSet>> {
        let mut declared = BTreeMap::new();
        for container in set
            .workloads()
            .filter(|workload| workload.object.is_of_compose())
            .flat_map(|workload| workload.containers())
        {
            let image = container.json["image"].as_str().unwrap_or_default();
            declared.extend(
                self.target()
                    .await?
                    .image_volumes(image)
                    .await
                    .map(|volumes| (image.to_owned(), volumes)),
            );
        }
        Ok(if declared.is_empty() {
            set
        } else {
            Arc::new(compose::with_image_volumes(&set, &declared))
        })
    }

    /// The set with stand-ins that fit the cluster.
    pub(in crate::scenario::steps) async fn completed(
        &mut self,
        set: &ManifestSet,
    ) -> Step<Completed> {
        let target = self.target().await?;
        let (nodes, classes) =
            (target.list("Node", None).await?, target.list("StorageClass", None).await?);
        let has_disks = target.capability(Capability::RootOwnedVolumes).await.is_ok();
        let completed =
            complete(set, &Surroundings { nodes: &nodes, classes: &classes, has_disks });
        self.assumed.extend(changes::stand_ins(set, &completed.set));
        Ok(completed)
    }

    fn mutate(&mut self, set: Arc<ManifestSet>) -> Step<Arc<ManifestSet>> {
        let Some(mutant) = self.case.mutant else { return Ok(set) };
        let change: &dyn Fn(&mut ManifestSet) -> bool = match &mutant.change {
            Change::Objects(change) => change,
            Change::Computed(change) => change,
            Change::Instead(_) | Change::File { .. } | Change::Runbook { .. } => return Ok(set),
        };
        let mut changed = set.as_ref().clone();
        if change(&mut changed) {
            self.mutated = true;
            return Ok(Arc::new(changed));
        }
        Ok(set)
    }

    pub(in crate::scenario::steps) fn trust(&self) -> &Trust {
        &self.case.subject.options.trust
    }

    /// A file of the tree that the document names, as the mutant left it.
    pub(crate) async fn tree_file(&mut self, name: &str) -> Step<(PathBuf, String)> {
        let tree = self.copy.as_ref().map_or(&self.case.subject.system.tree, |(tree, _)| tree);
        let path = file_near(tree, name);
        if (name.starts_with('/') || name.contains("..")) && !self.trust().admits_path(&path) {
            return Err(Failure::skipped(self.trust().refuse_path(&path)));
        }
        let text = tokio::fs::read_to_string(&path).await.map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound | std::io::ErrorKind::NotADirectory => {
                Failure::absent(format!("the manifests have no file {name}"))
            }
            _ => Failure::violated(format!(
                "the document names {name}, and {} cannot be read: {error}",
                path.display()
            ))
            .titled("a file that the document names cannot be read")
            .titled(&format!("the document names {name}, which cannot be read")),
        })?;
        self.evidence().redactor().learn_from_output(text.as_bytes());
        // A copy is changed already.
        let text = if self.copy.is_some() { text } else { self.as_mutated(name, text) };
        Ok((path, text))
    }

    fn as_mutated(&mut self, name: &str, text: String) -> String {
        if let Some(mutant) = self.case.mutant
            && let Change::File { name: changed, from, to } = mutant.change
            && changed == name
            && text.contains(from)
        {
            self.mutated = true;
            return text.replace(from, to);
        }
        text
    }

    /// From now on files of the tree are those of a copy, which a runbook may change.
    pub(in crate::scenario::steps) fn copy_the_tree(&mut self) -> Step {
        let broken = |error: std::io::Error| {
            Failure::broken(format!("the manifests cannot be copied: {error}"))
        };
        let tree = home(&self.case.subject.system.tree).canonicalize().map_err(broken)?;
        let folder = tempfile::tempdir().map_err(broken)?;
        // Its commands call it `k8s/<system>`.
        let root = tree.ancestors().nth(2).unwrap_or(&tree);
        let copied = folder.path().join(tree.strip_prefix(root).unwrap_or(&tree));
        copy(&tree, &copied).map_err(broken)?;
        if self.trust().is_inside(&tree) {
            self.trust().admit_copy(&copied);
        }
        if let Some(mutant) = self.case.mutant
            && let Change::File { name, .. } = mutant.change
        {
            let file = copied.join(name);
            let text = fs::read_to_string(&file).map_err(broken)?;
            fs::write(&file, self.as_mutated(name, text)).map_err(broken)?;
        }
        self.copy = Some((copied, folder));
        Ok(())
    }

    /// The place in the user's tree, if this one is in its copy.
    pub(crate) fn original_place(&self, place: Place) -> Place {
        let Some(rest) =
            self.copy.as_ref().and_then(|(copied, _)| place.file.strip_prefix(copied).ok())
        else {
            return place;
        };
        Place { file: Arc::new(home(&self.case.subject.system.tree).join(rest)), ..place }
    }

    /// The set of a folder of the tree, as its files are now.
    pub(in crate::scenario::steps) async fn set_of(&self, folder: &Path) -> Step<Arc<ManifestSet>> {
        if let Some((copied, _)) = &self.copy {
            let set = ManifestSet::load_with(folder, &self.case.subject.options)
                .await
                .map_err(|error| Failure::from(&error))?;
            // The copy is deleted before the report is read.
            return Ok(Arc::new(set.told_below(copied, &home(&self.case.subject.system.tree))));
        }
        self.case.subject.render(folder).await.map_err(|error| Failure::from(error.as_ref()))
    }
}

fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() { copy(&from, &to)? } else { fs::copy(&from, &to).map(drop)? }
    }
    Ok(())
}
