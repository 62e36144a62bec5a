//! Reads `.sourceignore`, by which Flux leaves files out of a source. Its patterns are those of
//! `.gitignore`.

use super::repository::folders_above;
use crate::render::ignore::IgnoreMatcher;
use redis_conformance_base::root::{BaseFolder, Under as _};
use std::path::{Path, PathBuf};

pub(crate) const SOURCE_IGNORE: &str = ".sourceignore";

/// Returns the `.sourceignore` files in the folders above a path, the outermost first.
pub(super) fn files_above(path: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    folders_above(path, root)
        .iter()
        .rev()
        .map(|folder| folder.join(SOURCE_IGNORE))
        .filter(|file| file.under(root).is_file())
        .collect()
}

#[derive(Default)]
pub(super) struct SourceIgnore(IgnoreMatcher);

impl SourceIgnore {
    /// Whether a `.sourceignore` in one of the folders above a path excludes it.
    pub(super) fn ignores(&mut self, path: &Path, root: &BaseFolder) -> bool {
        let ignore_files = files_above(path, root);
        if ignore_files.is_empty() {
            return false;
        }

        let real_folder = root.canonicalize(&path.with_file_name(""));
        let real_path = real_folder.join(path.file_name().unwrap_or_default());
        self.0.ignores(&ignore_files, &real_path, root)
    }
}
