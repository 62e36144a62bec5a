//! Lets a container find the files of its earlier starts, as in Docker.

use super::plan::Plan;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The folders of a container's directory that hold what it writes.
const WRITTEN: [&str; 3] = ["root", "local", "upper"];

/// Moves a new root from `directory` to `kept`, unless an earlier one is there. The plan then uses
/// the root in `kept`.
pub(super) fn use_kept_root(plan: &mut Plan, directory: &Path, kept: &Path) -> io::Result<()> {
    for name in WRITTEN {
        let (new, old) = (directory.join(name), kept.join(name));
        if new.exists() && !old.exists() {
            fs::rename(&new, &old)?;
        }

        let redirect = |path: &mut PathBuf| {
            if *path == new {
                path.clone_from(&old);
            }
        };
        redirect(&mut plan.root);
        for bind in &mut plan.binds {
            redirect(&mut bind.source);
        }
        if let Some(overlay) = &mut plan.overlay {
            redirect(&mut overlay.upper);
        }
    }
    Ok(())
}
