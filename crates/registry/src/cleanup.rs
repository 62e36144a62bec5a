//! Lists and removes the container images in the cache. An image that is in use is never removed.
//!
//! The cache has a record for each image name, which points to a manifest. Manifests,
//! configurations and layers are stored as blobs, and a tree is the unpacked file system of an
//! image.

use super::{
    Store, digest::Digest, lock, reference::CheckedImageRef, store::ImageRecord,
    unpacked::UnpackedImage,
};
use std::{
    collections::BTreeSet,
    fs::{self, DirEntry},
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

/// An image in the cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cached {
    /// The full name, such as `docker.io/library/redis:7`.
    pub reference: String,
    /// The digest that the registry gave for the reference: `sha256:…`.
    pub digest: String,
    /// The size of the layers plus that of the unpacked files. Images that share layers take less
    /// space together than the sum of their sizes.
    pub bytes: u64,
    /// When the image was last used.
    pub used: SystemTime,
}

/// The result of removing an image from the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The image was removed.
    Removed,
    /// The cache has no image of this name.
    Absent,
    /// A process uses the image, so it stays.
    InUse,
    /// A process is pulling images, perhaps this one. Try again when it is done.
    Busy,
}

/// The record of an image name, with the file that holds it.
struct CacheEntry {
    file: PathBuf,
    record: ImageRecord,
    last_used: SystemTime,
}

impl Store {
    /// Returns the images of the cache, the most recently used first.
    ///
    /// # Errors
    /// The cache cannot be read.
    pub fn list(&self) -> io::Result<Vec<Cached>> {
        let trees = UnpackedImage::all(&self.directory)?;
        let mut images = Vec::new();
        for CacheEntry { record, last_used, .. } in self.entries()?.into_iter().rev() {
            let bytes = self.image_bytes(&record, &trees);
            images.push(Cached {
                reference: record.reference,
                digest: record.digest.to_string(),
                bytes,
                used: last_used,
            });
        }
        Ok(images)
    }

    /// Removes the image of this name.
    ///
    /// # Errors
    /// The cache cannot be read or changed.
    pub fn remove(&self, reference: &str) -> io::Result<Removal> {
        let Some(_lock) = lock::try_exclusive(&self.lock_file())? else {
            return Ok(Removal::Busy);
        };

        let entries = self.entries()?;
        let name = match CheckedImageRef::parse(reference) {
            Ok(parsed) => parsed.to_string(),
            Err(_) => reference.to_owned(),
        };
        let Some(entry) = entries.iter().find(|entry| entry.record.reference == name) else {
            return Ok(Removal::Absent);
        };

        // An image may have several names, such as `redis:7` and `redis:7.4`. Only removing the
        // last one deletes its files, so the others may go even while it is in use.
        let name_count =
            entries.iter().filter(|other| other.record.manifest == entry.record.manifest).count();
        if name_count == 1 && self.is_in_use(&entry.record)? {
            return Ok(Removal::InUse);
        }

        fs::remove_file(&entry.file)?;
        self.remove_unreferenced()?;
        Ok(Removal::Removed)
    }

    /// Removes the least recently used images until the cache takes at most `limit` bytes. Returns
    /// the names of the removed images.
    ///
    /// Does nothing while a process is pulling images.
    ///
    /// # Errors
    /// The cache cannot be read or changed.
    pub fn shrink(&self, limit: u64) -> io::Result<Vec<String>> {
        let Some(_lock) = lock::try_exclusive(&self.lock_file())? else {
            return Ok(Vec::new());
        };
        self.remove_unreferenced()?;

        let mut removed = Vec::new();
        for CacheEntry { file, record, .. } in self.entries()? {
            if self.total_bytes()? <= limit {
                break;
            }
            if !self.is_in_use(&record)? {
                fs::remove_file(file)?;
                self.remove_unreferenced()?;
                removed.push(record.reference);
            }
        }
        Ok(removed)
    }

    /// Returns the records of all image names, the least recently used first.
    fn entries(&self) -> io::Result<Vec<CacheEntry>> {
        let mut entries = Vec::new();
        for file in list_folder(&self.directory.join("references"))? {
            // A record that cannot be parsed is skipped. The next pull replaces it.
            if let Ok(record) = serde_json::from_slice(&fs::read(file.path())?) {
                let last_used = file.metadata()?.modified()?;
                entries.push(CacheEntry { file: file.path(), record, last_used });
            }
        }
        entries.sort_by_key(|entry| (entry.last_used, entry.record.reference.clone()));
        Ok(entries)
    }

    /// Whether a process uses any unpacked tree of the image.
    fn is_in_use(&self, record: &ImageRecord) -> io::Result<bool> {
        for tree in UnpackedImage::all(&self.directory)? {
            if tree.is_from_manifest(&record.manifest) && tree.is_in_use()? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the blobs and trees that no image name refers to any more.
    fn remove_unreferenced(&self) -> io::Result<()> {
        let entries = self.entries()?;

        let referenced = self.referenced_blobs(&entries);
        for blob in list_folder(&self.directory.join("blobs"))? {
            if !referenced.iter().any(|digest| blob.file_name() == digest.hex()) {
                fs::remove_file(blob.path())?;
            }
        }

        for tree in UnpackedImage::all(&self.directory)? {
            let is_referenced =
                entries.iter().any(|entry| tree.is_from_manifest(&entry.record.manifest));
            if !is_referenced && !tree.is_in_use()? {
                tree.remove(&self.directory)?;
            }
        }
        Ok(())
    }

    /// Returns the digests of the manifests, configurations and layers of these images.
    fn referenced_blobs(&self, entries: &[CacheEntry]) -> BTreeSet<Digest> {
        let mut digests = BTreeSet::new();
        for CacheEntry { record, .. } in entries {
            digests.insert(record.manifest.clone());
            if let Ok(manifest) = self.read_manifest(&record.manifest) {
                digests.insert(manifest.config.digest);
                digests.extend(manifest.layers.into_iter().map(|layer| layer.digest));
            }
        }
        digests
    }

    /// Returns the size of an image's layers, and of those `trees` that were unpacked from it.
    fn image_bytes(&self, record: &ImageRecord, trees: &[UnpackedImage]) -> u64 {
        let layer_bytes: u64 = match self.read_manifest(&record.manifest) {
            Ok(manifest) => manifest.layers.iter().map(|layer| layer.size).sum(),
            Err(_) => 0,
        };
        let tree_bytes: u64 = trees
            .iter()
            .filter(|tree| tree.is_from_manifest(&record.manifest))
            .map(unpacked_bytes)
            .sum();
        layer_bytes + tree_bytes
    }

    /// Returns the size of all blobs and trees in the cache.
    fn total_bytes(&self) -> io::Result<u64> {
        let mut blob_bytes = 0;
        for blob in list_folder(&self.directory.join("blobs"))? {
            blob_bytes += blob.metadata()?.len();
        }
        let tree_bytes: u64 = UnpackedImage::all(&self.directory)?.iter().map(unpacked_bytes).sum();
        Ok(blob_bytes + tree_bytes)
    }
}

fn unpacked_bytes(tree: &UnpackedImage) -> u64 {
    tree.metadata().map_or(0, |metadata| metadata.bytes)
}

fn list_folder(folder: &Path) -> io::Result<Vec<DirEntry>> {
    fs::read_dir(folder)?.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Image, Pull, Registries, fake::layer};
    use redis_conformance_testing::registry::Registry;
    use tar::EntryType::Regular;
    use tempfile::TempDir;

    /// A cache with images that share a layer, each used after the one before.
    fn filled(tags: &[&str]) -> (TempDir, Store, Vec<Image>) {
        let (registry, folder) = (Registry::start(false), TempDir::new().unwrap());
        let store = Store::open(folder.path()).unwrap();
        let pull = |tag: &&str| {
            let config = serde_json::json!({ "config": { "Cmd": [tag] } });
            registry.push(
                "x",
                tag,
                &config,
                &[layer(&[("all", Regular, "1")]), layer(&[("own", Regular, &tag.repeat(10_000))])],
            );
            store
                .image(
                    &format!("{}/x:{tag}", registry.host),
                    Pull::IfNotPresent,
                    &Registries::default(),
                    &|_| (),
                )
                .unwrap()
        };
        let images = tags.iter().map(pull).collect();
        (folder, store, images)
    }

    fn tags(images: impl IntoIterator<Item = String>) -> String {
        images.into_iter().filter_map(|name| name.chars().last()).collect()
    }

    #[test]
    fn the_image_that_was_not_used_for_longest_goes_first_and_one_in_use_stays() {
        let (_folder, store, mut images) = filled(&["a", "b", "c", "d"]);
        assert_eq!(tags(store.list().unwrap().into_iter().map(|image| image.reference)), "dcba");
        assert_eq!(store.shrink(u64::MAX).unwrap(), Vec::<String>::new());
        let (one, used) = (store.list().unwrap()[0].bytes, images.remove(0));
        images.clear();
        assert_eq!(tags(store.shrink(2 * one + one / 2).unwrap()), "bc");
        assert_eq!(tags(store.shrink(0).unwrap()), "d");
        assert!(used.tree.join("own").exists());
        assert_eq!(tags(store.list().unwrap().into_iter().map(|image| image.reference)), "a");
    }

    #[test]
    fn an_image_is_removed_with_all_that_no_other_needs() {
        let (folder, store, images) = filled(&["a", "b"]);
        let names: Vec<_> = images.iter().map(|image| image.reference.clone()).collect();
        assert_eq!(store.remove(&names[0]).unwrap(), Removal::InUse);
        drop(images);
        let blobs = || list_folder(&folder.path().join("blobs")).unwrap().len();
        assert_eq!((store.remove(&names[0]).unwrap(), blobs()), (Removal::Removed, 4));
        assert_eq!((store.remove(&names[0]).unwrap(), blobs()), (Removal::Absent, 4));
        assert_eq!((store.remove(&names[1]).unwrap(), blobs()), (Removal::Removed, 0));
        let _pulling = lock::shared(&folder.path().join("lock")).unwrap();
        assert_eq!(store.remove(&names[1]).unwrap(), Removal::Busy);
    }
}
