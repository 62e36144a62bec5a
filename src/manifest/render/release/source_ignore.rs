//! Reads `.sourceignore`, by which Flux leaves files out of a source. Its patterns are those of `.gitignore`.

use super::repository::folders_above;
use crate::manifest::{object::guard::real, render::ignore::Ignore};
use std::path::{Path, PathBuf};

pub(in crate::manifest) const SOURCE_IGNORE: &str = ".sourceignore";

/// Those of the folders above a path, the outermost first.
pub(super) fn files_above(path: &Path) -> Vec<PathBuf> {
    folders_above(path).iter().rev().map(|folder| folder.join(SOURCE_IGNORE)).filter(|file| file.is_file()).collect()
}

#[derive(Default)]
pub(super) struct SourceIgnore(Ignore);

impl SourceIgnore {
    pub(super) fn ignores(&mut self, path: &Path) -> bool {
        let lists = files_above(path);
        !lists.is_empty() && self.0.ignores(&lists, &real(&path.with_file_name("")).join(path.file_name().unwrap_or_default()))
    }
}
