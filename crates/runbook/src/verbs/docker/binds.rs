//! Emulates the bind mounts of `docker run -v`. A pod cannot mount a folder of this machine, so the
//! files are copied in before the command runs, and the changed ones are copied out afterwards.
//!
//! The user's Compose file may bind a folder of this machine as the data folder of Redis. That
//! folder may hold real data, so a scenario must not write to it.

use super::{
    super::{
        CallError, ToolCall,
        cp::{copy_from_container, copy_to_container, exec_script_on_path},
    },
    copy::{is_inside_users_redis_data, resolve_links},
};
use redis_conformance_target::ContainerRef;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Component, Path, PathBuf},
};

/// The size limit of a bound folder.
const MAX_BYTES: u64 = 256 << 20;
/// The maximum number of files and subfolders in a bound folder.
const MAX_FILES: u64 = 5000;

/// A folder of this machine that is bound into a container.
pub(super) struct BoundFolder {
    local: PathBuf,
    /// The mount path in the container.
    mount_path: String,
    is_read_only: bool,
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
        let local = resolve_links(&call.cwd.join(source));

        // If the user's Redis keeps its data in `./data`, neither `.` nor `./data/old` may be
        // bound.
        if encloses_users_redis_data(call, &local) || is_inside_users_redis_data(call, &local) {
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
        fs::create_dir_all(&local).map_err(io_error)?;
        if is_too_large(&local).map_err(io_error)? {
            return Err(refused(
                "it is too large to be copied; bind a folder that has only the backup",
            ));
        }

        Ok(Self {
            local,
            mount_path: mount_path.to_owned(),
            is_read_only,
            initial_checksums: BTreeMap::new(),
        })
    }

    /// Copies the folder's content into the container, and remembers its checksums.
    pub(super) async fn copy_in(
        &mut self,
        call: &ToolCall,
        container: &ContainerRef,
    ) -> Result<(), CallError> {
        let metadata = fs::metadata(&self.local)
            .map_err(|error| CallError::error(format!("{}: {error}", self.local.display())))?;
        // With the trailing `.`, the content is copied, and not the folder itself.
        let content = self.local.join(".");
        copy_to_container(call, container, &content, &metadata, &self.mount_path).await?;
        self.initial_checksums = self.checksums(call, container).await?;
        Ok(())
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

/// Whether an existing data folder of the user's own Redis is inside `local`.
fn encloses_users_redis_data(call: &ToolCall, local: &Path) -> bool {
    let data_folders = call.scope.manifests.bound_data_folders();
    data_folders.iter().any(|folder| folder.exists() && resolve_links(folder).starts_with(local))
}

fn is_too_large(root: &Path) -> io::Result<bool> {
    let mut bytes = 0;
    let mut files = 0;
    let mut folders = vec![root.to_owned()];

    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if metadata.is_dir() {
                folders.push(entry.path());
            }

            bytes += metadata.len();
            files += 1;
            if bytes > MAX_BYTES || files > MAX_FILES {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
