//! Gives a scenario the scratch folder in which its blocks run, and says which folders of the user
//! are copied there.

use crate::{
    case::Subject,
    steps::{Failure, StepResult, stage::ScenarioStage},
};
use redis_conformance_manifest::{ManifestSet, guard::canonical_path, home};
use redis_conformance_runbook::Scratch;
use std::{
    env, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The file that `$BACKUP` names, in the copy of the repository's root.
pub(in crate::steps) const BACKUP_FILE: &str = "redis-backup.rdb";

impl Subject {
    /// Returns the root of the repository that has the manifests and their runbook. That is the
    /// repository of the config file, unless the manifests come with this program or are elsewhere.
    pub(crate) fn root_of_runbook(&self) -> PathBuf {
        let base_folder = self.options.root();
        let manifests = base_folder.canonicalize(&self.system.tree);

        if let Some(folder) = &self.parts.built_ins_folder {
            let folder = base_folder.canonicalize(folder);
            if manifests.starts_with(folder.join("k8s")) {
                return folder;
            }
        }

        let repository = self.config.repository_root();
        if manifests.starts_with(&repository) {
            return repository;
        }

        let own_repository = manifests.ancestors().find(|folder| folder.join(".git").exists());
        match own_repository {
            Some(repository) => repository.to_owned(),
            None if manifests.is_file() => canonical_path(&manifests.with_file_name(".")),
            None => home(&manifests),
        }
    }

    /// Returns the folder whose copy is `$REPOSITORY_ROOT`. The commands in a feature start there.
    pub(crate) fn root_of_features(&self) -> PathBuf {
        // The features of a built-in system name no file of the config file's repository.
        let is_built_in = self.parts.built_ins_folder.is_some();
        if is_built_in { self.root_of_runbook() } else { self.config.repository_root() }
    }
}

impl ScenarioStage {
    /// Returns the scenario's scratch folder. The first call copies the repository.
    pub(in crate::steps) async fn scratch(&mut self) -> StepResult<Arc<Scratch>> {
        if let Some(scratch) = &self.scratch {
            return Ok(Arc::clone(scratch));
        }

        let subject = &self.case.subject;
        let mut roots = vec![subject.root_of_features(), subject.root_of_runbook()];
        roots.dedup();
        let manifests = canonical_path(&subject.system.tree);

        let copied_roots = roots.clone();
        let creation = tokio::task::spawn_blocking(move || create(copied_roots, &manifests)).await;
        let scratch = creation.map_err(io::Error::other).flatten().map_err(|error| {
            Failure::broken(format!("the repository cannot be copied for the runbook: {error}"))
        })?;

        // If file access is limited to the repository, a copy is allowed like its original.
        for root in roots.iter().filter(|root| self.trust().is_inside_repository(root)) {
            self.trust().record_copy(&scratch.copy_of(root));
        }
        Ok(Arc::clone(self.scratch.insert(Arc::new(scratch))))
    }

    /// Returns the folder in which the commands of a feature start, and later steps find their
    /// files.
    pub(in crate::steps) async fn folder_of_blocks(&mut self) -> StepResult<PathBuf> {
        Ok(self.scratch().await?.copy_of(&self.case.subject.root_of_features()))
    }

    /// Returns where to read a file of the user, which a block may have written in its copy.
    pub(in crate::steps) fn newest_version(&self, file: &Path) -> PathBuf {
        match &self.scratch {
            Some(scratch) => scratch.newest_version(file),
            None => file.to_owned(),
        }
    }

    /// Renders a folder that a block has applied, as its files are now.
    pub(in crate::steps) async fn render_folder(
        &mut self,
        folder: &Path,
    ) -> StepResult<Arc<ManifestSet>> {
        let scratch = self.scratch().await?;
        let set = ManifestSet::load_with(folder, &self.case.subject.options)
            .await
            .map_err(|error| Failure::from(&error))?;

        // Move the locations to the user's files, because the copy is deleted before the report is
        // read. Those of the manifests keep the path that the user wrote.
        let tree = home(&self.case.subject.system.tree);
        let top = Path::new("/");
        let set = set
            .told_below(&scratch.copy_of(&canonical_path(&tree)), &tree)
            .told_below(&scratch.copy_of(top), top);
        Ok(Arc::new(set))
    }

    /// Removes the scratch folder on another thread, because a large one would stall the scenarios
    /// on this thread.
    pub(super) async fn remove_scratch(&mut self) -> StepResult {
        let Some(scratch) = self.scratch.take() else { return Ok(()) };
        tokio::task::spawn_blocking(move || drop(scratch))
            .await
            .map_err(|error| Failure::broken(format!("removing the scratch folder: {error}")))
    }
}

fn create(roots: Vec<PathBuf>, manifests: &Path) -> io::Result<Scratch> {
    let backup = roots[0].join(BACKUP_FILE);
    let scratch = Scratch::create(env::current_exe()?, roots, manifests)?;

    // The user may have run the same runbook by hand. That backup is not the scenario's.
    match fs::remove_file(scratch.copy_of(&backup)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(scratch),
    }
}
