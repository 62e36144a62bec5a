//! Unpacked images in the cache: each is made once for those who own its files alike, and is whole
//! or not there. It pulls nothing.

use super::{
    blobs::Blobs,
    digest::Digest,
    layer::{Limits, unpack},
    lock,
    manifest::Manifest,
    survey::{Directories, fingerprint, make_removable},
    tree::{Tree, remove_all},
};
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File},
    io::{self, BufReader},
    path::{Path, PathBuf},
};
use tempfile::TempDir;

/// The folder of an unpacked image.
pub(super) struct Unpacked(PathBuf);

/// What is known about it.
#[derive(Serialize, Deserialize)]
pub(super) struct About {
    /// Whether every file has its owner.
    pub(super) owners: bool,
    pub(super) bytes: u64,
    /// The directories that have another owner or mode in the image than in the tree.
    #[serde(default)]
    pub(super) directories: Directories,
    /// Of the tree as it was written. Earlier versions wrote none.
    #[serde(default)]
    fingerprint: Option<Digest>,
}

/// Why an image is not unpacked.
pub(super) enum Refusal {
    /// The cache cannot be read or written.
    Cache(io::Error),
    /// A layer cannot be unpacked.
    Layer(io::Error),
    /// A layer in the cache was damaged, and has been removed.
    Damaged,
}

impl From<io::Error> for Refusal {
    fn from(cause: io::Error) -> Self {
        Self::Cache(cause)
    }
}

impl Unpacked {
    /// The image of `manifest`, whose digest is `digest`; unpacked now, unless it was before.
    /// `progress` hears of the bytes that are done, and of all.
    pub(super) fn of(
        blobs: &Blobs<'_>,
        digest: &Digest,
        manifest: &Manifest,
        progress: impl Fn(u64, u64),
    ) -> Result<Self, Refusal> {
        let name = format!("{}-{}", digest.hex(), id_map()?);
        let unpacked = Self(blobs.cache.join("trees").join(&name));
        let _lock = lock::exclusive(&blobs.cache.join("locks").join(&name))?;
        if unpacked.0.exists() {
            // A run that uses it has accepted it, and would lose its files.
            if unpacked.is_as_written() || unpacked.is_in_use()? {
                return Ok(unpacked);
            }
            tracing::warn!(tree = name, "an unpacked image was changed, and is unpacked again");
            unpacked.remove(blobs.cache)?;
        }
        if !blobs.check(&manifest.layers)? {
            return Err(Refusal::Damaged);
        }

        let part = TempDir::new_in(blobs.cache.join("partial"))?;
        let root = part.path().join("root");
        fs::create_dir(&root)?;
        let (mut tree, mut left) = (Tree::new(&root).map_err(Refusal::Layer)?, Limits::default());
        let (mut done, total) = (0, manifest.layers.iter().map(|layer| layer.size).sum());
        progress(done, total);
        for layer in &manifest.layers {
            let file = File::open(blobs.path(&layer.digest))?;
            unpack(BufReader::with_capacity(1 << 16, file), &mut tree, &mut left)
                .map_err(Refusal::Layer)?;
            done += layer.size;
            progress(done, total);
        }

        let owners = tree.finish()?;
        let directories = make_removable(&root)?;
        let about = About {
            owners,
            bytes: Limits::default().bytes - left.bytes,
            directories,
            fingerprint: Some(fingerprint(&root)?),
        };
        fs::write(
            part.path().join("about.json"),
            serde_json::to_vec(&about).map_err(io::Error::from)?,
        )?;
        fs::rename(part.path(), &unpacked.0)?;
        // It is not where it was made, so there is nothing to remove.
        let _ = part.keep();
        Ok(unpacked)
    }

    /// An archive of the cache may have dropped owners and files.
    fn is_as_written(&self) -> bool {
        let Ok(About { fingerprint: Some(written), .. }) = self.about() else { return false };
        fingerprint(&self.root()).is_ok_and(|found| found == written)
    }

    /// All that are in the cache.
    pub(super) fn all(cache: &Path) -> io::Result<Vec<Self>> {
        fs::read_dir(cache.join("trees"))?.map(|tree| Ok(Self(tree?.path()))).collect()
    }

    /// Where its files are.
    pub(super) fn root(&self) -> PathBuf {
        self.0.join("root")
    }

    pub(super) fn about(&self) -> io::Result<About> {
        Ok(serde_json::from_slice(&fs::read(self.0.join("about.json"))?)?)
    }

    /// Whether it was made from the manifest with this digest.
    pub(super) fn is_of(&self, manifest: &Digest) -> bool {
        self.0
            .file_name()
            .and_then(|name| name.to_str())
            .is_some_and(|name| name.starts_with(manifest.hex()))
    }

    /// Prevents removal until the lock is dropped.
    pub(super) fn hold(&self) -> io::Result<lock::Lock> {
        lock::shared(&self.0.join("used"))
    }

    /// Whether a process holds it.
    pub(super) fn is_in_use(&self) -> io::Result<bool> {
        Ok(lock::try_exclusive(&self.0.join("used"))?.is_none())
    }

    /// Removes it. No other process may look for this image meanwhile.
    pub(super) fn remove(&self, cache: &Path) -> io::Result<()> {
        // First out of the way, because half a tree must not be taken for a whole one.
        let away = TempDir::new_in(cache.join("partial"))?.keep();
        fs::rename(&self.0, &away)?;
        // What belongs to users of another namespace is left to a run there.
        let _ = remove_all(&away);
        Ok(())
    }
}

/// A short name for who owns what in a tree that is unpacked here: the same owner is another user
/// in another namespace.
fn id_map() -> io::Result<String> {
    let maps =
        fs::read_to_string("/proc/self/uid_map")? + &fs::read_to_string("/proc/self/gid_map")?;
    let words: Vec<&str> = maps.split_whitespace().collect();
    Ok(Digest::of(format!("{} {}", geteuid(), words.join(" ")).as_bytes()).hex()[..16].to_owned())
}
