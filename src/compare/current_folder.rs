//! The only place where `gate` and `fix` change the current folder.
//!
//! The readers of manifests take no root. A relative path names the same file in both versions, and the objects of a Compose project
//! hold such paths, so absolute ones would make equal versions differ.

use anyhow::Context as _;
use std::{env, path::Path};

/// Makes relative paths mean the files below this folder, for the whole process.
pub(super) fn enter(folder: &Path) -> anyhow::Result<()> {
    env::set_current_dir(folder).with_context(|| format!("{} cannot be entered", folder.display()))
}
