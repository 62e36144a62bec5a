//! Emulates the bind mounts of `docker run -v`. A pod cannot mount a folder of this machine, so the
//! files are copied in before the command runs, and the changed ones are copied out afterwards.
//!
//! The user's Compose file may bind a folder of this machine as the data folder of Redis. That
//! folder may hold real data, so a scenario must not write to it.

use super::{
    super::{
        CallError, ToolCall,
        cp::{copy_folder_to_container, copy_from_container, exec_script_on_path},
    },
    copy::is_inside_users_redis_data,
};
use crate::scratch::{SizeBudget, resolve_links};
use redis_conformance_target::ContainerRef;
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    ffi::OsString,
    fs, io,
    path::{Component, Path, PathBuf},
};

/// The size limit of a bound folder.
const MAX_SIZE: SizeBudget = SizeBudget { files: 5000, bytes: 256 << 20 };
const TOO_LARGE: &str = "it is too large to be copied; bind a folder that has only the backup";

/// A folder of this machine that is bound into a container.
pub(super) struct BoundFolder {
    local: PathBuf,
    /// The mount path in the container.
    mount_path: String,
    is_read_only: bool,
    /// The names of the entries that are too large to be copied in.
    left_out: Vec<OsString>,
    /// The checksums of the files when they were copied in, by relative path. It is empty until
    /// `copy_in` has run.
    initial_checksums: BTreeMap<String, String>,
}

impl BoundFolder {
    /// Checks that `source` can be bound, and creates the folder if it is missing.
    pub(super) fn new(
        call: &ToolCall,
        source: &str,
        mount_path: &str,
        is_read_only: bool,
    ) -> Result<Self, CallError> {
        let refused = |why: &str| CallError::refused(format!("run -v {source}:{mount_path}"), why);
        let local = resolve_links(&call.local_path(source));

        if is_inside_users_redis_data(call, &local) {
            return Err(refused(
                "it holds the data of your own Redis; use `--volumes-from`, or `docker compose \
                 run`",
            ));
        }
        if local.exists() && !local.is_dir() {
            return Err(refused("only a folder can be bound; bind the one that has this file"));
        }

        // Docker creates a folder that is missing.
        let io_error = |error: io::Error| CallError::error(format!("{source}: {error}"));
        if !local.exists() {
            call.require_writable(&local)?;
            fs::create_dir_all(&local).map_err(io_error)?;
        }

        // `-v "$PWD:/backup"` binds the whole repository, but is about a few new files in it.
        let left_out = entries_over_budget(&local).map_err(io_error)?;
        let is_repository =
            call.scope.scratch.as_ref().is_some_and(|it| it.is_copy_of_root(&local));
        if !left_out.is_empty() && !is_repository {
            return Err(refused(TOO_LARGE));
        }

        Ok(Self {
            local,
            mount_path: mount_path.to_owned(),
            is_read_only,
            left_out,
            initial_checksums: BTreeMap::new(),
        })
    }

    /// Copies the folder's content into the container, and remembers its checksums.
    pub(super) async fn copy_in(
        &mut self,
        call: &ToolCall,
        container: &ContainerRef,
    ) -> Result<(), CallError> {
        // With the trailing `.`, the content is copied, and not the folder itself.
        let content = self.local.join(".");
        copy_folder_to_container(call, container, &content, &self.left_out, &self.mount_path)
            .await?;
        self.initial_checksums = self.checksums(call, container).await?;
        Ok(())
    }

    /// Refuses the run if a part of the folder was left out, which may be why its command failed.
    pub(super) fn require_complete(&self) -> Result<(), CallError> {
        if self.left_out.is_empty() {
            return Ok(());
        }
        Err(CallError::refused(format!("run -v $PWD:{}", self.mount_path), TOO_LARGE))
    }

    /// Copies new and changed files back to this machine. Fails if a file was deleted, or if
    /// anything has changed in a read-only folder.
    pub(super) async fn copy_out(
        &self,
        call: &ToolCall,
        container: &ContainerRef,
    ) -> Result<(), CallError> {
        let before = &self.initial_checksums;
        let after = self.checksums(call, container).await?;

        if self.is_read_only && after != *before {
            return Err(CallError::error(format!(
                "{}: the command wrote to a folder that is bound with `ro`",
                self.mount_path
            )));
        }
        if let Some(deleted) = before.keys().find(|file| !after.contains_key(*file)) {
            let why = format!(
                "its command deleted {deleted} in a bound folder; do that outside the container"
            );
            return Err(CallError::refused("run", why));
        }

        for (file, checksum) in &after {
            if before.get(file) != Some(checksum) {
                let destination = self.checked_destination(call, file)?;
                copy_from_container(
                    call,
                    container,
                    &format!("{}/{file}", self.mount_path),
                    &destination,
                )
                .await?;
            }
        }
        Ok(())
    }

    /// Returns the local path for a file of the container. Refuses a path in the data of the user's
    /// own Redis, or outside the bound folder.
    fn checked_destination(&self, call: &ToolCall, file: &str) -> Result<PathBuf, CallError> {
        let destination = self.local.join(file);
        if is_inside_users_redis_data(call, &destination) {
            let why =
                format!("it would write {}, the data of your own Redis", destination.display());
            return Err(CallError::refused("run", why));
        }

        // The name comes from the container, so it is not trusted. It could leave the folder
        // through `..`, or through a symbolic link on this machine.
        let only_descends = Path::new(file)
            .components()
            .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        let stays_inside = only_descends && resolve_links(&destination).starts_with(&self.local);
        if !stays_inside {
            let why = format!(
                "it would write {}, which a link leads out of the bound folder",
                destination.display()
            );
            return Err(CallError::refused("run", why));
        }
        Ok(destination)
    }

    /// Returns the checksums of the folder's files in the container, by relative path.
    async fn checksums(
        &self,
        call: &ToolCall,
        container: &ContainerRef,
    ) -> Result<BTreeMap<String, String>, CallError> {
        let script = r#"cd "$1" && find . -type f -exec md5sum {} +"#;
        let output = exec_script_on_path(call, container, script, &self.mount_path).await?;
        if output.code != 0 {
            return Err(CallError::HostProblem(format!(
                "the files of {} cannot be listed: {}",
                self.mount_path,
                String::from_utf8_lossy(&output.stderr).trim()
            )));
        }

        // Each line of `md5sum` has a checksum, two spaces and a path.
        let listing = String::from_utf8_lossy(&output.stdout);
        Ok(listing
            .lines()
            .filter_map(|line| line.split_once("  "))
            .map(|(checksum, file)| (file.to_owned(), checksum.to_owned()))
            .collect())
    }
}

/// Returns the names of the entries of a folder that do not fit into [`MAX_SIZE`]. The newest
/// entries come first, because an earlier command may have written them.
fn entries_over_budget(folder: &Path) -> io::Result<Vec<OsString>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        entries.push((Reverse(entry.metadata()?.modified()?), entry.file_name()));
    }
    entries.sort();

    let mut budget = MAX_SIZE;
    let names = entries.into_iter().map(|(_, name)| name);
    Ok(names.filter(|name| !budget.take(&folder.join(name))).collect())
}
