//! Packs and unpacks the tar archives that carry files into the Docker container in which this
//! program runs, and back.
//!
//! Hidden folders and caches are not copied into the container. [`below_root`] makes a path
//! relative to the root, as a tar entry needs it. [`DockerError::Here`] means that an operation on
//! this machine failed.

use super::DockerError;
use redis_conformance_images::skeleton::below_root;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Seek as _},
    path::{Path, PathBuf},
};
use tar::{Archive, Builder, Header, HeaderMode};

/// The file in the container that holds the command's standard input.
pub(super) const INPUT_FILE: &str = "/redis-conformance-input";
/// The file in the container that holds Docker's images, in the format of `docker save`.
pub(super) const IMAGES_FILE: &str = "/redis-conformance-images";

/// Returns the path of a file in the container: its absolute path on this machine, without `.` and
/// `..`.
pub(super) fn path_in_container(path: &Path) -> io::Result<PathBuf> {
    Ok(Path::new("/").join(below_root(&std::path::absolute(path)?)))
}

/// Packs the standard input, the images and `paths` into an archive that is to be unpacked in the
/// container's root directory.
pub(super) fn pack(
    paths: &[PathBuf],
    input: &[u8],
    images: Option<File>,
) -> Result<File, DockerError> {
    let mut archive = Builder::new(tempfile::tempfile().map_err(DockerError::Here)?);
    archive.mode(HeaderMode::Deterministic);

    append_input(&mut archive, input).map_err(DockerError::Here)?;
    if let Some(mut images) = images {
        images.rewind().map_err(DockerError::Here)?;
        let name = below_root(Path::new(IMAGES_FILE));
        archive.append_file(name, &mut images).map_err(DockerError::Here)?;
    }
    append_recursively(&mut archive, paths)?;

    let mut file = archive.into_inner().map_err(DockerError::Here)?;
    file.rewind().map_err(DockerError::Here)?;
    Ok(file)
}

fn append_input(archive: &mut Builder<File>, input: &[u8]) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_size(input.len() as u64);
    header.set_mode(0o600);
    archive.append_data(&mut header, below_root(Path::new(INPUT_FILE)), input)
}

/// Appends files, and folders with their contents. Each is appended once, even if `roots` overlap.
fn append_recursively(archive: &mut Builder<File>, roots: &[PathBuf]) -> Result<(), DockerError> {
    let mut appended = BTreeSet::new();
    for root in roots {
        let absolute = path_in_container(root)
            .map_err(|cause| DockerError::Unreadable { path: root.clone(), cause })?;

        let mut pending = vec![absolute];
        while let Some(path) = pending.pop() {
            if appended.insert(path.clone()) {
                let children = append_entry(archive, &path)
                    .map_err(|cause| DockerError::Unreadable { path, cause })?;
                pending.extend(children);
            }
        }
    }
    Ok(())
}

/// Appends one file or folder. Returns the folder's children that have yet to be appended.
fn append_entry(archive: &mut Builder<File>, path: &Path) -> io::Result<Vec<PathBuf>> {
    let metadata = fs::metadata(path)?;
    if metadata.is_file() {
        archive.append_path_with_name(path, below_root(path))?;
    }
    if !metadata.is_dir() {
        return Ok(Vec::new());
    }

    archive.append_dir(below_root(path), path)?;
    let mut children = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let file_type = entry.file_type()?;
        let child = entry.path();
        if file_type.is_symlink() && !child.is_file() {
            // Store the link itself, because following it might lead into a loop.
            archive.follow_symlinks(false);
            archive.append_path_with_name(&child, below_root(&child))?;
            archive.follow_symlinks(true);
        } else if !file_type.is_dir() || !is_excluded(&child) {
            children.push(child);
        }
    }
    Ok(children)
}

/// Whether a folder is hidden, such as `.git`, or is a cache, such as `target`.
fn is_excluded(folder: &Path) -> bool {
    let is_hidden = folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
    is_hidden || folder.join("CACHEDIR.TAG").exists()
}

/// Unpacks an archive from the container into the folder `path`, or as the file `path`. The
/// unpacked files belong to the current user.
pub(super) fn unpack(mut archive: File, path: &Path, protected: &[PathBuf]) -> io::Result<()> {
    archive.rewind()?;
    let mut archive = Archive::new(archive);
    if path.is_dir() {
        return unpack_into_folder(&mut archive, path, protected);
    }

    let Some(first_entry) = archive.entries()?.next() else {
        return Err(io::Error::other("Docker sent no file"));
    };
    let mut contents = first_entry?;
    io::copy(&mut contents, &mut File::create(path)?)?;
    Ok(())
}

/// Unpacks an archive without overwriting regular files or writing `protected` paths. That loses
/// nothing, because a run only adds new files and replaces the symbolic link to the last run.
fn unpack_into_folder(
    archive: &mut Archive<File>,
    folder: &Path,
    protected: &[PathBuf],
) -> io::Result<()> {
    for entry in archive.entries()? {
        let mut entry = entry?;
        let destination = folder.join(entry.path()?);
        let is_file = destination.is_file() && !destination.is_symlink();
        if !is_file && !protected.contains(&destination) {
            entry.unpack_in(folder)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn manifests_go_along_but_no_hidden_folder_no_cache_and_no_circle() {
        let folder = tempfile::tempdir().expect("a folder");
        let top = folder.path().canonicalize().expect("it exists");
        for name in [
            "k8s/redis.yaml",
            "k8s/.git/config",
            "k8s/target/CACHEDIR.TAG",
            "k8s/target/large",
            "elsewhere.yaml",
        ] {
            let path = top.join(name);
            fs::create_dir_all(path.parent().expect("a folder"))
                .and_then(|()| fs::write(path, name))
                .expect("written");
        }
        symlink("..", top.join("k8s/circle"))
            .and_then(|()| symlink("../elsewhere.yaml", top.join("k8s/linked.yaml")))
            .expect("linked");
        let mut archive =
            Archive::new(pack(&[top.join("k8s/../k8s")], b"input", None).expect("packed"));
        let entries = archive.entries().expect("an archive").map(|entry| {
            let entry = entry.expect("an entry");
            (
                Path::new("/").join(entry.path().expect("a path")),
                entry.header().entry_type().is_symlink(),
            )
        });
        let mut packed: Vec<_> = entries.collect();
        packed.sort();
        let mut expected = vec![
            (PathBuf::from(INPUT_FILE), false),
            (top.join("k8s"), false),
            (top.join("k8s/circle"), true),
            (top.join("k8s/linked.yaml"), false),
            (top.join("k8s/redis.yaml"), false),
        ];
        expected.sort();
        assert_eq!(packed, expected);
    }

    #[test]
    fn protected_paths_are_not_copied_back() -> io::Result<()> {
        let (inside, here) = (tempfile::tempdir()?, tempfile::tempdir()?);
        fs::create_dir(inside.path().join("run"))?;
        fs::write(inside.path().join(".gitignore"), "")?;
        symlink("run", inside.path().join("latest"))?;
        symlink("v2", here.path().join("latest"))?;
        let mut archive = Builder::new(tempfile::tempfile()?);
        archive.follow_symlinks(false);
        archive.append_dir_all(".", inside.path())?;

        let protected = [".gitignore", "latest"].map(|name| here.path().join(name));
        unpack(archive.into_inner()?, here.path(), &protected)?;
        assert!(here.path().join("run").is_dir() && !protected[0].exists());
        assert_eq!(fs::read_link(&protected[1])?, Path::new("v2"));
        Ok(())
    }
}
