//! Images from an archive, as `docker save` writes it. Where the archive comes from is for others.

use super::{
    Config, ImageError, Store, blobs::Blobs, compression::decompressed, digest::Digest, lock,
    manifest::Platform, reference::Reference, store::Record,
};
use serde::Deserialize;
use serde_json::json;
use std::{
    collections::BTreeMap,
    fs,
    io::{self, BufReader, Read},
    path::{Component, Path, PathBuf},
};
use tar::{Archive, EntryType};

/// An image of the archive, as its table of contents has it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: PathBuf,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<PathBuf>,
}

/// The files of an archive: their digests and lengths.
type Files = BTreeMap<PathBuf, (Digest, u64)>;

impl Store {
    /// Takes all images of an archive into the cache, and gives their names in full.
    ///
    /// # Errors
    /// [`ImageError`] when the archive cannot be read, has no named image, or only some for other
    /// machines.
    pub fn load(&self, archive: impl Read) -> Result<Vec<String>, ImageError> {
        let _pulling = lock::shared(&self.directory.join("lock"))
            .map_err(|cause| ImageError::writing(&"the archive", &self.directory, cause))?;
        let unreadable = |cause| match ImageError::writing(&"the archive", &self.directory, cause) {
            ImageError::Cache { cause, .. } => ImageError::Archive { reason: cause.to_string() },
            full => full,
        };
        let blobs = self.blobs();
        let files = files(&blobs, archive).map_err(unreadable)?;
        let images: Vec<Saved> = content(&blobs, &files, Path::new("manifest.json"))
            .and_then(|table| Ok(serde_json::from_slice(&table)?))
            .map_err(unreadable)?;
        let (mut names, mut foreign) = (Vec::new(), None);
        for image in images {
            let tags = image.repo_tags.as_deref().unwrap_or_default();
            let config = content(&blobs, &files, &image.config).map_err(unreadable)?;
            let (_, platform) = Config::parse(&config).map_err(|error| unreadable(error.into()))?;
            let here = Platform::here();
            if let Some(platform) = platform.filter(|platform| here.runs(platform).is_none()) {
                let reference = tags.first().map_or("the image", String::as_str).to_owned();
                foreign.get_or_insert(ImageError::Platform {
                    reference,
                    wanted: here.to_string(),
                    there: vec![platform.to_string()],
                });
                continue;
            }
            let manifest = manifest(&files, &image).map_err(unreadable)?;
            let own = Digest::of(manifest.as_bytes());
            blobs.keep(&own, manifest.as_bytes()).map_err(unreadable)?;
            for tag in tags {
                let reference = Reference::parse(tag)?.to_string();
                let record = Record {
                    reference: reference.clone(),
                    digest: Digest::of(&config),
                    manifest: own.clone(),
                    is_saved: true,
                };
                self.write_record(&self.record_file(&reference), &record).map_err(unreadable)?;
                names.push(reference);
            }
        }
        match (names.is_empty(), foreign) {
            (false, _) => Ok(names),
            (true, Some(foreign)) => Err(foreign),
            (true, None) => {
                Err(ImageError::Archive { reason: "none of its images has a name".to_owned() })
            }
        }
    }
}

/// Keeps every file of an archive as content. The next clean-up of the cache removes what no image
/// needs.
fn files(blobs: &Blobs<'_>, archive: impl Read) -> io::Result<Files> {
    let (mut files, mut links) = (Files::new(), Vec::new());
    let mut archive = Archive::new(decompressed(BufReader::new(archive))?);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        match entry.header().entry_type() {
            EntryType::Regular => {
                files.insert(path, blobs.add(&mut entry)?);
            }
            // A layer that several images have is there once.
            EntryType::Symlink => {
                links.push((beside(&path, &entry.link_name()?.unwrap_or_default()), path));
            }
            _ => {}
        }
    }
    // Read to the end, or `docker save` fails with a broken pipe.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    for (target, path) in links {
        if let Some(file) = files.get(&target).cloned() {
            files.insert(path, file);
        }
    }
    Ok(files)
}

/// The path that a link at `path` means.
fn beside(path: &Path, target: &Path) -> PathBuf {
    let mut place = path.parent().unwrap_or(Path::new("")).to_path_buf();
    for part in target.components() {
        match part {
            Component::ParentDir => drop(place.pop()),
            part => place.push(part),
        }
    }
    place
}

fn found<'a>(files: &'a Files, path: &Path) -> io::Result<&'a (Digest, u64)> {
    files.get(path).ok_or_else(|| io::Error::other(format!("it lacks {}", path.display())))
}

fn content(blobs: &Blobs<'_>, files: &Files, path: &Path) -> io::Result<Vec<u8>> {
    fs::read(blobs.path(&found(files, path)?.0))
}

/// The image's manifest, as a registry would have it.
fn manifest(files: &Files, image: &Saved) -> io::Result<String> {
    let blob = |path: &PathBuf| {
        found(files, path).map(|(digest, size)| json!({ "digest": digest, "size": size }))
    };
    let layers = image.layers.iter().map(blob).collect::<io::Result<Vec<_>>>()?;
    Ok(json!({ "config": blob(&image.config)?, "layers": layers }).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::image_store::{Pull, Registries, fake::layer};
    use rstest::rstest;
    use tar::EntryType::{Regular, Symlink};
    use tempfile::TempDir;

    /// An archive with one image that has one file.
    fn saved(name: &str, text: &str) -> Vec<u8> {
        let own = String::from_utf8(layer(&[("file", Regular, text)])).unwrap();
        let config = json!({ "architecture": Platform::here().architecture, "os": "linux", "config": { "Cmd": [text] } }).to_string();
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
