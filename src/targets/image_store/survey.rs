//! Walks an unpacked image: to see whether it is still as it was written, and to let the owner of
//! the cache remove it.

use super::digest::Digest;
use nix::unistd::geteuid;
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    fs::{self, Metadata, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{MetadataExt as _, PermissionsExt as _, lchown},
    },
    path::{Path, PathBuf},
};

/// Mode, uid and gid of directories, by their paths in the image.
pub(super) type Directories = BTreeMap<PathBuf, (u32, u32, u32)>;

/// The owner may list, enter and change a directory.
const OWNER_MAY_ALL: u32 = 0o700;

/// A digest of the path, kind, mode and owner of each entry, and of the size and time of each file.
pub(super) fn fingerprint(root: &Path) -> io::Result<Digest> {
    let mut hasher = Sha256::new();
    walk(root, Path::new("/"), &mut |_, path, entry| {
        let content = if entry.is_file() { (entry.len(), entry.mtime()) } else { (0, 0) };
        hasher.update(path.as_os_str().as_bytes());
        hasher.update(format!("\0{} {} {} {content:?}\0", entry.mode(), entry.uid(), entry.gid()));
        Ok(())
    })?;
    Ok(Digest::finished(hasher))
}

/// Gives this user each directory that `rm -r` could not empty. Returns what these had before,
/// which each container gets back.
pub(super) fn make_removable(root: &Path) -> io::Result<Directories> {
    let user = geteuid().as_raw();
    let mut changed = Directories::new();
    walk(root, Path::new("/"), &mut |place, path, entry| {
        let is_open = entry.uid() == user && entry.mode() & OWNER_MAY_ALL == OWNER_MAY_ALL;
        // The list is kept as JSON, which has only text.
        if !entry.is_dir() || is_open || is_empty(place) || path.to_str().is_none() {
            return Ok(());
        }

        let mode = entry.mode() & 0o7777;
        changed.insert(path.to_owned(), (mode, entry.uid(), entry.gid()));
        lchown(place, Some(user), None)?;
        fs::set_permissions(place, Permissions::from_mode(mode | OWNER_MAY_ALL))
    })?;
    Ok(changed)
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none())
}

/// Visits each entry with its place on this machine and its path in the image, a directory before
/// its content. It follows no link.
fn walk(
    place: &Path,
    path: &Path,
    visit: &mut dyn FnMut(&Path, &Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let entry = fs::symlink_metadata(place)?;
    visit(place, path, &entry)?;
    if !entry.is_dir() {
        return Ok(());
    }

    let mut names =
        fs::read_dir(place)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort();
    for name in names {
        walk(&place.join(&name), &path.join(&name), visit)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use tempfile::TempDir;

    fn tree() -> TempDir {
        let root = TempDir::new().unwrap();
        fs::create_dir_all(root.path().join("usr/bin")).unwrap();
        fs::write(root.path().join("usr/bin/tool"), "text").unwrap();
        root
    }

    #[rstest]
    #[case::a_missing_file(|tool: &Path| fs::remove_file(tool))]
    #[case::a_shorter_file(|tool: &Path| fs::write(tool, ""))]
    #[case::another_mode(|tool: &Path| fs::set_permissions(tool, Permissions::from_mode(0o711)))]
    #[case::a_new_file(|tool: &Path| fs::write(tool.with_file_name("other"), ""))]
    fn a_change_deep_in_the_tree_changes_the_fingerprint(
        #[case] change: fn(&Path) -> io::Result<()>,
    ) {
        let root = tree();
        let before = fingerprint(root.path()).unwrap();
        assert_eq!(fingerprint(root.path()).unwrap(), before);
        change(&root.path().join("usr/bin/tool")).unwrap();
        assert_ne!(fingerprint(root.path()).unwrap(), before);
    }

    #[test]
    fn a_read_only_directory_is_opened_and_its_mode_is_kept() {
        let root = tree();
        let directory = root.path().join("usr/bin");
        fs::set_permissions(&directory, Permissions::from_mode(0o555)).unwrap();
        let changed = make_removable(root.path()).unwrap();
        let now = fs::metadata(&directory).unwrap();
        assert_eq!(
            changed,
            Directories::from([("/usr/bin".into(), (0o555, now.uid(), now.gid()))])
        );
        assert_eq!(now.mode() & 0o777, 0o755);
    }
}
