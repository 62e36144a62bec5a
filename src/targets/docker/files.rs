//! Files on their way into the container and out of it, as archives; hidden folders and caches stay
//! here.

use super::DockerError;
use crate::targets::image::skeleton::below_root;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Seek as _},
    path::{Path, PathBuf},
};
use tar::{Archive, Builder, Header, HeaderMode};

/// Where standard input lies in the container.
pub(super) const INPUT: &str = "/redis-conformance-input";
/// Where images that Docker has lie in the container, as `docker save` writes them.
pub(super) const IMAGES: &str = "/redis-conformance-images";

/// The path that something has in the container: its own, without `.` and `..`.
pub(super) fn place(path: &Path) -> io::Result<PathBuf> {
    Ok(Path::new("/").join(below_root(&std::path::absolute(path)?)))
}

/// An archive of files and folders, to be unpacked at the root.
pub(super) fn pack(
    paths: &[PathBuf],
    input: &[u8],
    images: Option<File>,
) -> Result<File, DockerError> {
    let mut archive = Builder::new(tempfile::tempfile().map_err(DockerError::Here)?);
    archive.mode(HeaderMode::Deterministic);
    let mut header = Header::new_gnu();
    header.set_size(input.len() as u64);
    header.set_mode(0o600);
    archive
        .append_data(&mut header, below_root(Path::new(INPUT)), input)
        .map_err(DockerError::Here)?;
    if let Some(mut images) = images {
        images
            .rewind()
            .and_then(|()| archive.append_file(below_root(Path::new(IMAGES)), &mut images))
            .map_err(DockerError::Here)?;
    }
    let mut packed = BTreeSet::new();
    for path in paths {
        let mut open = vec![
            place(path).map_err(|cause| DockerError::Unreadable { path: path.clone(), cause })?,
        ];
        while let Some(path) = open.pop() {
            if packed.insert(path.clone()) {
                let below = add(&mut archive, &path)
                    .map_err(|cause| DockerError::Unreadable { path, cause })?;
                open.extend(below);
            }
        }
    }
    let mut file = archive.into_inner().map_err(DockerError::Here)?;
    file.rewind().map_err(DockerError::Here)?;
    Ok(file)
}

/// Adds a file or a folder, and gives what the folder holds.
fn add(archive: &mut Builder<File>, path: &Path) -> io::Result<Vec<PathBuf>> {
    let about = fs::metadata(path)?;
    if about.is_file() {
        archive.append_path_with_name(path, below_root(path))?;
    }
    if !about.is_dir() {
        return Ok(Vec::new());
    }
    archive.append_dir(below_root(path), path)?;
    let mut below = Vec::new();
    for entry in fs::read_dir(path)? {
        let (entry, path) = entry.map(|entry| (entry.file_type(), entry.path()))?;
        let kind = entry?;
        if kind.is_symlink() && !path.is_file() {
            // Followed, it might lead in a circle.
            archive.follow_symlinks(false);
            archive.append_path_with_name(&path, below_root(&path))?;
            archive.follow_symlinks(true);
        } else if !kind.is_dir() || !is_left_out(&path) {
            below.push(path);
        }
    }
    Ok(below)
}

/// Whether a folder stays here: a hidden one, such as `.git`, or a cache, such as `target`.
fn is_left_out(folder: &Path) -> bool {
    folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'))
        || folder.join("CACHEDIR.TAG").exists()
}

/// Unpacks what came from the container: the contents of the folder `path`, or that file. They
/// belong to this user. A file that is in the folder already stays as it is: the run makes new
/// ones, and a link to the last run.
pub(super) fn unpack(mut archive: File, path: &Path) -> io::Result<()> {
    archive.rewind()?;
    let mut archive = Archive::new(archive);
    if path.is_dir() {
        for entry in archive.entries()? {
            let mut entry = entry?;
            let there = path.join(entry.path()?);
            if there.is_dir() || there.is_symlink() || !there.exists() {
                entry.unpack_in(path)?;
            }
        }
        return Ok(());
    }
    let mut file =
        archive.entries()?.next().ok_or_else(|| io::Error::other("Docker sent no file"))??;
    io::copy(&mut file, &mut File::create(path)?).map(drop)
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
            (PathBuf::from(INPUT), false),
            (top.join("k8s"), false),
            (top.join("k8s/circle"), true),
            (top.join("k8s/linked.yaml"), false),
            (top.join("k8s/redis.yaml"), false),
        ];
        expected.sort();
        assert_eq!(packed, expected);
    }
}
