//! Loads images into the cache from an archive in the format of `docker save`.
//!
//! The cache stores each file as a blob, named by its digest. For each image name it has a record,
//! which points to the image's manifest.

use super::{
    Config, ImageError, Store,
    blobs::{Blobs, StoredBlob},
    compression::decompressed,
    digest::Digest,
    lock,
    manifest::Platform,
    reference::CheckedImageRef,
    store::ImageRecord,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    io::{self, BufReader, Read},
    path::{Component, Path, PathBuf},
};
use tar::{Archive, EntryType};

/// One saved image, as the archive's `manifest.json` lists it. Its paths name files of the archive.
///
/// The name of this type appears in the error message for a malformed entry, so renaming it would
/// change that message.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: PathBuf,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<PathBuf>,
}

impl Saved {
    fn tags(&self) -> &[String] {
        self.repo_tags.as_deref().unwrap_or_default()
    }
}

/// The blob in the cache for each file of an archive.
type ArchiveFiles = BTreeMap<PathBuf, StoredBlob>;

impl Store {
    /// Loads all images of an archive into the cache, and returns their full names.
    ///
    /// # Errors
    /// [`ImageError`] when the archive cannot be read, has no named image, or has only images for
    /// other platforms.
    pub fn load(&self, archive: impl Read) -> Result<Vec<String>, ImageError> {
        let _cache_lock = lock::shared(&self.lock_file())
            .map_err(|cause| ImageError::from_cache_io(&"the archive", &self.directory, cause))?;
        let to_archive_error = |cause| self.archive_error(cause);
        let blobs = self.blobs();
        let files = store_files(&blobs, archive).map_err(to_archive_error)?;
        let images = list_images(&blobs, &files).map_err(to_archive_error)?;

        let mut names = Vec::new();
        let mut first_platform_error = None;
        for image in images {
            let config = read_file(&blobs, &files, &image.config).map_err(to_archive_error)?;
            let (_config, platform) =
                Config::parse(&config).map_err(|error| to_archive_error(error.into()))?;
            if let Some(platform) = platform
                && !Platform::host().can_run(&platform)
            {
                first_platform_error.get_or_insert(wrong_platform(&image, &platform));
            } else {
                names.extend(self.record_saved_image(&files, &image, &config)?);
            }
        }

        // An image for another platform is an error only if nothing else could be loaded.
        if !names.is_empty() {
            return Ok(names);
        }
        match first_platform_error {
            Some(error) => Err(error),
            None => Err(ImageError::Archive { reason: "none of its images has a name".to_owned() }),
        }
    }

    /// Stores a manifest for an image of the archive, and a record for each of its tags. Returns
    /// the image's full names.
    fn record_saved_image(
        &self,
        files: &ArchiveFiles,
        image: &Saved,
        config: &[u8],
    ) -> Result<Vec<String>, ImageError> {
        let to_archive_error = |cause| self.archive_error(cause);
        let manifest = build_manifest(files, image).map_err(to_archive_error)?;
        let manifest_digest = Digest::from_content(manifest.as_bytes());
        self.blobs().insert(&manifest_digest, manifest.as_bytes()).map_err(to_archive_error)?;

        let mut names = Vec::new();
        for tag in image.tags() {
            let name = CheckedImageRef::parse(tag)?.to_string();
            let record = ImageRecord {
                reference: name.clone(),
                // No registry has given a digest, so use Docker's image id: the digest of the
                // configuration.
                digest: Digest::from_content(config),
                manifest: manifest_digest.clone(),
                is_saved: true,
            };
            self.write_record(&self.record_file(&name), &record).map_err(to_archive_error)?;
            names.push(name);
        }
        Ok(names)
    }

    /// Converts an I/O error during a load. Unless the disk is full, it is reported as a problem of
    /// the archive.
    fn archive_error(&self, cause: io::Error) -> ImageError {
        match ImageError::from_cache_io(&"the archive", &self.directory, cause) {
            ImageError::Cache { cause, .. } => ImageError::Archive { reason: cause.to_string() },
            disk_full => disk_full,
        }
    }
}

fn wrong_platform(image: &Saved, platform: &Platform) -> ImageError {
    ImageError::Platform {
        reference: image.tags().first().map_or("the image", String::as_str).to_owned(),
        wanted: Platform::host().to_string(),
        there: vec![platform.to_string()],
    }
}

/// Stores every file of an archive as a blob. The next clean-up of the cache removes the blobs that
/// no image needs.
fn store_files(blobs: &Blobs<'_>, archive: impl Read) -> io::Result<ArchiveFiles> {
    let mut files = ArchiveFiles::new();
    let mut links = Vec::new();
    let mut archive = Archive::new(decompressed(BufReader::new(archive))?);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        match entry.header().entry_type() {
            EntryType::Regular => {
                files.insert(path, blobs.add(&mut entry)?);
            }
            // A layer that several images share is stored once, and linked to.
            EntryType::Symlink => {
                let target = resolve_link(&path, &entry.link_name()?.unwrap_or_default());
                links.push((path, target));
            }
            _ => {}
        }
    }

    // The archive may be piped from a running `docker save`, which fails with a broken pipe unless
    // its output is read to the end.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;

    // Links are resolved last, because a link may come before its target in the archive.
    for (path, target) in links {
        if let Some(blob) = files.get(&target).cloned() {
            files.insert(path, blob);
        }
    }
    Ok(files)
}

/// Returns the path in the archive that a symbolic link points to.
fn resolve_link(link: &Path, target: &Path) -> PathBuf {
    let mut resolved = link.parent().unwrap_or(Path::new("")).to_path_buf();
    for component in target.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
        }
    }
    resolved
}

fn list_images(blobs: &Blobs<'_>, files: &ArchiveFiles) -> io::Result<Vec<Saved>> {
    let content = read_file(blobs, files, Path::new("manifest.json"))?;
    Ok(serde_json::from_slice(&content)?)
}

fn read_file(blobs: &Blobs<'_>, files: &ArchiveFiles, path: &Path) -> io::Result<Vec<u8>> {
    let blob = find_blob(files, path)?;
    fs::read(blobs.path(&blob.digest))
}

fn find_blob<'a>(files: &'a ArchiveFiles, path: &Path) -> io::Result<&'a StoredBlob> {
    files.get(path).ok_or_else(|| io::Error::other(format!("it lacks {}", path.display())))
}

/// Builds the manifest that a registry would have for the image.
fn build_manifest(files: &ArchiveFiles, image: &Saved) -> io::Result<String> {
    let layers: Vec<Value> =
        image.layers.iter().map(|layer| descriptor(files, layer)).collect::<io::Result<_>>()?;
    let config = descriptor(files, &image.config)?;
    Ok(json!({ "config": config, "layers": layers }).to_string())
}

/// Returns the entry by which a manifest points to this file of the archive.
fn descriptor(files: &ArchiveFiles, path: &Path) -> io::Result<Value> {
    let blob = find_blob(files, path)?;
    Ok(json!({ "digest": blob.digest, "size": blob.size }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Pull, Registries, fake::layer};
    use rstest::rstest;
    use tar::EntryType::{Regular, Symlink};
    use tempfile::TempDir;

    /// An archive with one image that has one file.
    fn saved(name: &str, text: &str) -> Vec<u8> {
        let own = String::from_utf8(layer(&[("file", Regular, text)])).unwrap();
        let config = json!({ "architecture": Platform::host().architecture, "os": "linux", "config": { "Cmd": [text] } }).to_string();
        let table = json!([{ "Config": "config.json", "RepoTags": [name], "Layers": ["one/layer.tar", "two/layer.tar"] }]).to_string();
        layer(&[
            ("one/layer.tar", Regular, &own),
            ("two/layer.tar", Symlink, "../one/layer.tar"),
            ("config.json", Regular, &config),
            ("manifest.json", Regular, &table),
        ])
    }

    fn store() -> (TempDir, Store) {
        let folder = TempDir::new().unwrap();
        let store = Store::open(folder.path()).unwrap();
        (folder, store)
    }

    #[test]
    fn an_image_of_an_archive_needs_no_registry_even_where_one_is_asked_first() {
        let (_folder, store) = store();
        assert_eq!(
            store.load(&saved("127.0.0.1:1/x:dev", "one")[..]).unwrap(),
            ["127.0.0.1:1/x:dev"]
        );
        for policy in [Pull::Never, Pull::IfNotPresent, Pull::Always] {
            let image =
                store.image("127.0.0.1:1/x:dev", policy, &Registries::default(), &|_| ()).unwrap();
            assert_eq!(
                (
                    fs::read_to_string(image.tree.join("file")).unwrap().as_str(),
                    image.config.command
                ),
                ("one", vec!["one".to_owned()])
            );
        }
        // What the image does not need is gone after the next clean-up.
        store.shrink(u64::MAX).unwrap();
        assert_eq!(fs::read_dir(store.directory.join("blobs")).unwrap().count(), 3);
    }

    #[rstest]
    #[case(b"no archive".to_vec(), "the archive holds no images that can be used: ")]
    #[case(layer(&[("file", Regular, "")]), "it lacks manifest.json")]
    #[case(layer(&[("manifest.json", Regular, "[]")]), "none of its images has a name")]
    #[case(layer(&[("manifest.json", Regular, r#"[{"Config":"x","Layers":[]}]"#)]), "it lacks x")]
    #[case(
        layer(&[("manifest.json", Regular, r#"[{"Config":"c","RepoTags":["x:1"],"Layers":[]}]"#), ("c", Regular, r#"{"os":"linux","architecture":"vax"}"#)]),
        "x:1 has no image for linux/"
    )]
    fn what_is_no_archive_of_images_is_refused(#[case] archive: Vec<u8>, #[case] reason: &str) {
        let (_folder, store) = store();
        let error = store.load(&archive[..]).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert_eq!(store.list().unwrap(), []);
    }
}
