//! Resolves relative paths against a base folder, without changing the current folder of the
//! process.
//!
//! The commands `gate` and `fix` read other versions of the repository from temporary copies. A
//! path stays as the user wrote it, so it names the same file in each version, and only the base
//! folder differs.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The name of the folder in which runs keep their evidence.
pub const OWN_FOLDER: &str = ".redis-conformance";

/// The folder in which relative paths begin: the current folder (`None`), or its counterpart in a
/// copy of the repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BaseFolder(Option<Arc<Path>>);

impl BaseFolder {
    /// The current folder of the process. It also serves for paths that are absolute.
    pub const CURRENT: &'static Self = &Self(None);

    /// Creates a base folder from an absolute path.
    pub fn at(folder: &Path) -> Self {
        // As in the current folder of a process, links are followed.
        Self(Some(Self::CURRENT.canonicalize(folder).into()))
    }

    pub fn folder(&self) -> io::Result<PathBuf> {
        match &self.0 {
            Some(folder) => Ok(folder.to_path_buf()),
            None => env::current_dir(),
        }
    }

    /// The absolute path with links followed, or the path as it is if it does not exist.
    pub fn canonicalize(&self, path: &Path) -> PathBuf {
        Path::new(".").join(path).under(self).canonicalize().unwrap_or_else(|_| path.to_owned())
    }

    /// Lists a folder. Each path begins with `folder`.
    pub fn entries(&self, folder: &Path) -> io::Result<Vec<PathBuf>> {
        fs::read_dir(folder.under(self))?.map(|entry| Ok(folder.join(entry?.file_name()))).collect()
    }
}

/// Resolves a relative path against a [`BaseFolder`].
pub trait Under {
    /// Returns the path to give to the operating system. It is not for reports, or for comparing
    /// versions.
    fn under(&self, root: &BaseFolder) -> PathBuf;
}

impl Under for Path {
    fn under(&self, root: &BaseFolder) -> PathBuf {
        match &root.0 {
            // The empty path names no file, in any folder.
            Some(folder) if !self.as_os_str().is_empty() => folder.join(self),
            _ => self.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_means_under_a_root_what_it_would_mean_in_that_folder() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("a"), "")?;
        let root = BaseFolder::at(folder.path());
        assert_eq!(
            ["a", ".", "/", "", "Cargo.toml"].map(|path| Path::new(path).under(&root).exists()),
            [true, true, true, false, false]
        );
        assert_eq!(root.entries(Path::new("."))?, [Path::new("./a")]);
        assert_eq!(root.canonicalize(Path::new("")), root.folder()?);
        Ok(())
    }
}
