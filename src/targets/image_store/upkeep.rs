//! What is in the cache, and how it gets smaller. An image that is in use stays.

use super::{Store, digest::Digest, lock, reference::Reference, store::Record, unpacked::Unpacked};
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
    /// Its name in full: `docker.io/library/redis:7`.
    pub reference: String,
    /// What the registry gave for it: `sha256:…`.
    pub digest: String,
    /// What it takes, pulled and unpacked. Images that share layers take less together.
    pub bytes: u64,
    /// When it was last used.
    pub used: SystemTime,
}

/// What became of an image that was to be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// It is gone.
    Removed,
    /// The cache had none of this name.
    Absent,
    /// A process uses it, so it stays.
    InUse,
    /// A process pulls images now, perhaps this one. Try again when it is done.
    Busy,
}

/// A name in the cache, and what it means.
struct Entry {
    file: PathBuf,
    record: Record,
    used: SystemTime,
}

impl Store {
    /// The images of the cache, the one used last first.
    ///
    /// # Errors
    /// The cache cannot be read.
    pub fn list(&self) -> io::Result<Vec<Cached>> {
        let trees = Unpacked::all(&self.directory)?;
        let cached = |Entry { record, used, .. }: Entry| {
            let layers = self
                .manifest(&record.manifest)
                .map_or(0, |manifest| manifest.layers.iter().map(|layer| layer.size).sum());
            let unpacked: u64 =
                trees.iter().filter(|tree| tree.is_of(&record.manifest)).map(unpacked_bytes).sum();
            Cached {
                reference: record.reference,
                digest: record.digest.to_string(),
                bytes: layers + unpacked,
                used,
            }
        };
        Ok(self.entries()?.into_iter().rev().map(cached).collect())
    }

    /// Removes the image of this name.
    ///
    /// # Errors
    /// The cache cannot be read or changed.
    pub fn remove(&self, reference: &str) -> io::Result<Removal> {
        let Some(_alone) = lock::try_exclusive(&self.directory.join("lock"))? else {
            return Ok(Removal::Busy);
        };
        let entries = self.entries()?;
        let name = Reference::parse(reference)
            .map_or_else(|_| reference.to_owned(), |reference| reference.to_string());
        let Some(entry) = entries.iter().find(|entry| entry.record.reference == name) else {
            return Ok(Removal::Absent);
        };
        let names =
            entries.iter().filter(|other| other.record.manifest == entry.record.manifest).count();
        if names == 1 && self.is_in_use(&entry.record)? {
            return Ok(Removal::InUse);
        }
        fs::remove_file(&entry.file)?;
        self.remove_unnamed()?;
        Ok(Removal::Removed)
    }

    /// Removes images until the cache takes at most `limit` bytes, those first that were not used
    /// for longest. Gives their names.
    ///
    /// Does nothing while a process pulls images.
    ///
    /// # Errors
    /// The cache cannot be read or changed.
    pub fn shrink(&self, limit: u64) -> io::Result<Vec<String>> {
        let mut removed = Vec::new();
        let Some(_alone) = lock::try_exclusive(&self.directory.join("lock"))? else {
            return Ok(removed);
        };
        self.remove_unnamed()?;
        for Entry { file, record, .. } in self.entries()? {
            if self.bytes()? <= limit {
                break;
            }
            if !self.is_in_use(&record)? {
                fs::remove_file(file)?;
                self.remove_unnamed()?;
                removed.push(record.reference);
            }
        }
        Ok(removed)
    }

    /// Everything that has a name, the one used last at the end.
    fn entries(&self) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for file in files(&self.directory.join("references"))? {
            // What cannot be read is replaced by the next pull.
            if let Ok(record) = serde_json::from_slice(&fs::read(file.path())?) {
                entries.push(Entry {
                    file: file.path(),
                    record,
                    used: file.metadata()?.modified()?,
                });
            }
        }
        entries.sort_by(|one, other| {
            (one.used, &one.record.reference).cmp(&(other.used, &other.record.reference))
        });
        Ok(entries)
    }

    fn is_in_use(&self, record: &Record) -> io::Result<bool> {
        let mut trees =
            Unpacked::all(&self.directory)?.into_iter().filter(|tree| tree.is_of(&record.manifest));
        trees.try_fold(false, |in_use, tree| Ok(in_use || tree.is_in_use()?))
    }

    /// Removes trees and content that no name leads to any more.
    fn remove_unnamed(&self) -> io::Result<()> {
        let entries = self.entries()?;
        let mut named: BTreeSet<Digest> = BTreeSet::new();
        for Entry { record, .. } in &entries {
            if let Ok(manifest) = self.manifest(&record.manifest) {
                named.extend(
                    manifest.layers.into_iter().chain([manifest.config]).map(|blob| blob.digest),
                );
            }
            named.insert(record.manifest.clone());
        }
        for blob in files(&self.directory.join("blobs"))? {
            if !named.iter().any(|digest| blob.file_name() == digest.hex()) {
                fs::remove_file(blob.path())?;
            }
        }
        for tree in Unpacked::all(&self.directory)? {
            if !entries.iter().any(|entry| tree.is_of(&entry.record.manifest))
                && !tree.is_in_use()?
            {
                tree.remove(&self.directory)?;
            }
        }
        Ok(())
    }

    fn bytes(&self) -> io::Result<u64> {
        let blobs = files(&self.directory.join("blobs"))?
            .iter()
            .map(|blob| Ok(blob.metadata()?.len()))
            .sum::<io::Result<u64>>()?;
        Ok(blobs + Unpacked::all(&self.directory)?.iter().map(unpacked_bytes).sum::<u64>())
    }
}

fn unpacked_bytes(tree: &Unpacked) -> u64 {
    tree.about().map_or(0, |about| about.bytes)
}

fn files(folder: &Path) -> io::Result<Vec<DirEntry>> {
    fs::read_dir(folder)?.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::image_store::{Image, Pull, Registries, fake::layer, real::Registry};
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
        let blobs = || files(&folder.path().join("blobs")).unwrap().len();
        assert_eq!((store.remove(&names[0]).unwrap(), blobs()), (Removal::Removed, 4));
        assert_eq!((store.remove(&names[0]).unwrap(), blobs()), (Removal::Absent, 4));
        assert_eq!((store.remove(&names[1]).unwrap(), blobs()), (Removal::Removed, 0));
        let _pulling = lock::shared(&folder.path().join("lock")).unwrap();
        assert_eq!(store.remove(&names[1]).unwrap(), Removal::Busy);
    }
}
