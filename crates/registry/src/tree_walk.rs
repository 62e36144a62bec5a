//! Walks an unpacked image: to check that it is unchanged, and to make it removable by the owner of
//! the cache.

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

/// The mode, uid and gid of directories, by their paths in the image.
pub(super) type Directories = BTreeMap<PathBuf, (u32, u32, u32)>;

/// The mode bits that let the owner list, enter and change a directory.
const OWNER_RWX: u32 = 0o700;

/// Returns a digest of the path, type, mode and owner of each entry, and of the size and
/// modification time of each file.
pub(super) fn fingerprint(root: &Path) -> io::Result<Digest> {
    let mut hasher = Sha256::new();
    walk(root, Path::new("/"), &mut |_host_path, image_path, metadata| {
        hash_entry(&mut hasher, image_path, metadata);
        Ok(())
    })?;
    Ok(Digest::from_hasher(hasher))
}

fn hash_entry(hasher: &mut Sha256, image_path: &Path, metadata: &Metadata) {
    let size_and_time =
        if metadata.is_file() { (metadata.len(), metadata.mtime()) } else { (0, 0) };
    hasher.update(image_path.as_os_str().as_bytes());
    hasher.update(format!(
        "\0{} {} {} {size_and_time:?}\0",
        metadata.mode(),
        metadata.uid(),
        metadata.gid()
    ));
}

/// Makes the current user the owner, with full access, of each directory that `rm -r` could not
/// empty. Returns the original modes and owners of these directories, which are restored in each
/// container.
pub(super) fn make_removable(root: &Path) -> io::Result<Directories> {
    let current_uid = geteuid().as_raw();
    let mut originals = Directories::new();
    walk(root, Path::new("/"), &mut |host_path, image_path, metadata| {
        // The result is stored as JSON, which cannot hold a path that is not UTF-8.
        if !blocks_removal(host_path, metadata, current_uid) || image_path.to_str().is_none() {
            return Ok(());
        }

        let mode = metadata.mode() & 0o7777;
        originals.insert(image_path.to_owned(), (mode, metadata.uid(), metadata.gid()));
        lchown(host_path, Some(current_uid), None)?;
        fs::set_permissions(host_path, Permissions::from_mode(mode | OWNER_RWX))
    })?;
    Ok(originals)
}

/// Whether the path is a directory with entries that `user` may be unable to remove.
fn blocks_removal(path: &Path, metadata: &Metadata, user: u32) -> bool {
    let has_full_access = metadata.uid() == user && metadata.mode() & OWNER_RWX == OWNER_RWX;
    metadata.is_dir() && !has_full_access && !is_empty(path)
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none())
}

/// Calls `visit` with each entry's path on this machine, its path in the image, and its metadata.
/// A directory comes before its entries, which are sorted by name. Links are not followed.
fn walk(
    host_path: &Path,
    image_path: &Path,
    visit: &mut dyn FnMut(&Path, &Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let metadata = fs::symlink_metadata(host_path)?;
    visit(host_path, image_path, &metadata)?;
    if !metadata.is_dir() {
        return Ok(());
    }

    let mut names = Vec::new();
    for entry in fs::read_dir(host_path)? {
        names.push(entry?.file_name());
    }
    names.sort();
    for name in names {
        walk(&host_path.join(&name), &image_path.join(&name), visit)?;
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
