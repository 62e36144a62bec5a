//! Lets a restarted container find the files that it wrote before, as in Docker.
//!
//! Each start builds a new root file system in a new directory. The folders that the container
//! writes to are moved to a directory that outlives the start, and are reused from there.

use super::plan::ContainerPlan;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The folders of a container's directory that hold the files which the container writes.
const WRITABLE_FOLDERS: [&str; 3] = ["root", "local", "upper"];

/// Moves a newly built root from `directory` to `kept_directory`, unless an earlier start left one
/// there. Then points the plan, which lists the container's mounts, at the root in
/// `kept_directory`.
pub(super) fn use_kept_root(
    plan: &mut ContainerPlan,
    directory: &Path,
    kept_directory: &Path,
) -> io::Result<()> {
    for name in WRITABLE_FOLDERS {
        let new_folder = directory.join(name);
        let kept_folder = kept_directory.join(name);
        if new_folder.exists() && !kept_folder.exists() {
            fs::rename(&new_folder, &kept_folder)?;
        }

        redirect(&mut plan.root, &new_folder, &kept_folder);
        for bind in &mut plan.binds {
            redirect(&mut bind.source, &new_folder, &kept_folder);
        }
        if let Some(overlay) = &mut plan.overlay {
            redirect(&mut overlay.upper, &new_folder, &kept_folder);
        }
    }
    Ok(())
}

/// Replaces `path` with `to` if it equals `from`.
fn redirect(path: &mut PathBuf, from: &Path, to: &Path) {
    if path.as_path() == from {
        *path = to.to_owned();
    }
}
