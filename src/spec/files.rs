//! Finds the feature files below a folder.

use super::SpecError;
use crate::manifest::guard::{Guard, real};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// Each file once, sorted. Links are followed; one that leads nowhere is an error if it is named like a feature or a folder.
pub(super) fn below(top: &Path) -> Result<Vec<PathBuf>, SpecError> {
    let (mut files, mut open, guard) = (Vec::new(), BTreeSet::from([top.to_owned()]), Guard::default());
    while let Some(path) = open.pop_first() {
        let is_feature = path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("feature"));
        if !is_feature && path.extension().is_some() && path.is_symlink() && !path.exists() {
            continue;
        }
        let unreadable = |cause| SpecError::Unreadable { path: path.clone(), cause };
        if !path.metadata().map_err(unreadable)?.is_dir() {
            files.extend((is_feature && guard.is_first_visit(real(&path))).then_some(path));
        } else if guard.is_first_visit(real(&path)) {
            for entry in fs::read_dir(&path).map_err(unreadable)? {
                let name = entry.map_err(unreadable)?.file_name();
                // Editors lock a file by a link of this name.
                let is_of_a_tool = name == ".git" || name == ".redis-conformance" || name.to_string_lossy().starts_with(".#");
                open.extend((!is_of_a_tool).then(|| path.join(name)));
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn subfolders_and_links_are_read_once_and_a_broken_link_is_named() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let top = folder.path().join("features");
        for name in ["a.feature", ".b/b.feature", "c/c/c.FEATURE", "c/notes.md", "../shared/d.feature"] {
            fs::create_dir_all(top.join(name).with_file_name(""))?;
            fs::write(top.join(name), "")?;
        }
        for (link, target) in [("c/up", ".."), ("d", "../shared"), ("e.feature", "a.feature"), ("README.md", "missing")] {
            symlink(target, top.join(link))?;
        }
        assert_eq!(below(&top)?, [".b/b.feature", "a.feature", "c/c/c.FEATURE", "d/d.feature"].map(|name| top.join(name)));
        symlink("missing", top.join("orders"))?;
        assert!(below(&top).is_err_and(|error| error.to_string().ends_with("orders cannot be read")));
        Ok(())
    }
}
