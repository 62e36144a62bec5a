//! The unpacked images in the cache. The files of an unpacked image are called its tree.
//!
//! An image is unpacked once for each mapping of user ids, because the owners of its files depend
//! on that: the image's uid 999 is another user of this machine in each user namespace. It is
//! written to a temporary folder and renamed at the end, so it is either complete or absent.

use super::{
    blobs::Blobs,
    digest::Digest,
    layer::{UnpackLimits, unpack},
    lock,
    manifest::Manifest,
    tree::{TreeWriter, remove_all},
    tree_walk::{Directories, fingerprint, make_removable},
};
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File},
    io::{self, BufReader},
    path::{Path, PathBuf},
};
use tempfile::TempDir;

const BUFFER_SIZE: usize = 1 << 16;

/// The number of hexadecimal digits that identify an id mapping in a folder's name.
const ID_MAP_KEY_LENGTH: usize = 16;

/// An unpacked image in the cache.
pub(super) struct UnpackedImage {
    /// Holds the image's files in `root`, its metadata in `about.json`, and the lock file `used`.
    directory: PathBuf,
}

/// The content of an unpacked image's `about.json`.
#[derive(Serialize, Deserialize)]
pub(super) struct UnpackedMetadata {
    /// Whether every file has the owner that the image gives it.
    pub(super) owners: bool,
    /// The size of the entries of all layers.
    pub(super) bytes: u64,
    /// The original mode, uid and gid of the directories that were changed in the tree so that the
    /// current user can remove it.
    #[serde(default)]
    pub(super) directories: Directories,
    /// A hash of the paths, modes, owners, sizes and times in the tree when it was written. Earlier
    /// versions of this tool wrote none.
    #[serde(default)]
    fingerprint: Option<Digest>,
}

/// Why an image was not unpacked.
pub(super) enum UnpackError {
    /// The cache cannot be read or written.
    Cache(io::Error),
    /// A layer cannot be unpacked.
    Layer(io::Error),
    /// A layer in the cache was damaged, and has been removed.
    Damaged,
}

impl From<io::Error> for UnpackError {
    fn from(cause: io::Error) -> Self {
        Self::Cache(cause)
    }
}

impl UnpackedImage {
    /// Returns the unpacked image of a manifest, and unpacks it first if necessary. `progress` is
    /// called with the number of bytes that are done, and with their total.
    pub(super) fn get_or_unpack(
        blobs: &Blobs<'_>,
        manifest_digest: &Digest,
        manifest: &Manifest,
        progress: impl Fn(u64, u64),
    ) -> Result<Self, UnpackError> {
        let name = format!("{}-{}", manifest_digest.hex(), id_map_key()?);
        let unpacked = Self { directory: blobs.cache.join("trees").join(&name) };
        let _lock = lock::exclusive(&blobs.cache.join("locks").join(&name))?;

        if unpacked.directory.exists() {
            // A changed tree is normally unpacked again. But if another run is using it, it must
            // stay, or that run would lose its files.
            if unpacked.is_unchanged() || unpacked.is_in_use()? {
                return Ok(unpacked);
            }
            tracing::warn!(tree = name, "an unpacked image was changed, and is unpacked again");
            unpacked.remove(blobs.cache)?;
        }
        let are_layers_intact = blobs.verify_or_remove(&manifest.layers)?;
        if !are_layers_intact {
            return Err(UnpackError::Damaged);
        }

        let temporary = TempDir::new_in(blobs.cache.join("partial"))?;
        let metadata = unpack_layers(blobs, manifest, &temporary.path().join("root"), progress)?;
        let json = serde_json::to_vec(&metadata).map_err(io::Error::from)?;
        fs::write(temporary.path().join("about.json"), json)?;

        fs::rename(temporary.path(), &unpacked.directory)?;
        // The folder has moved, so there is nothing to remove on drop.
        let _ = temporary.keep();
        Ok(unpacked)
    }

    /// Whether the tree is still as it was written, judged by its fingerprint. A cache that was
    /// restored from an archive may have lost owners and files.
    fn is_unchanged(&self) -> bool {
        let Ok(UnpackedMetadata { fingerprint: Some(expected), .. }) = self.metadata() else {
            return false;
        };
        fingerprint(&self.root()).is_ok_and(|actual| actual == expected)
    }

    /// Returns all unpacked images of a cache.
    pub(super) fn all(cache: &Path) -> io::Result<Vec<Self>> {
        let entries = fs::read_dir(cache.join("trees"))?;
        entries.map(|entry| Ok(Self { directory: entry?.path() })).collect()
    }

    /// Returns the root of the image's files.
    pub(super) fn root(&self) -> PathBuf {
        self.directory.join("root")
    }

    pub(super) fn metadata(&self) -> io::Result<UnpackedMetadata> {
        let json = fs::read(self.directory.join("about.json"))?;
        Ok(serde_json::from_slice(&json)?)
    }

    /// Whether the image was unpacked from the manifest with this digest.
    pub(super) fn is_from_manifest(&self, manifest: &Digest) -> bool {
        let name = self.directory.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| name.starts_with(manifest.hex()))
    }

    /// Marks the image as in use, which prevents its removal until the lock is dropped.
    pub(super) fn mark_in_use(&self) -> io::Result<lock::Lock> {
        lock::shared(&self.directory.join("used"))
    }

    /// Whether any process has marked the image as in use.
    pub(super) fn is_in_use(&self) -> io::Result<bool> {
        Ok(lock::try_exclusive(&self.directory.join("used"))?.is_none())
    }

    /// Removes the image. The caller must ensure that no other process looks for it meanwhile.
    pub(super) fn remove(&self, cache: &Path) -> io::Result<()> {
        // The tree is moved away first, so that a partly removed one never passes for complete.
        let trash = TempDir::new_in(cache.join("partial"))?.keep();
        fs::rename(&self.directory, &trash)?;
        // This fails for files that were unpacked in another user namespace and belong to its
        // users. A later run in that namespace removes them.
        let _ = remove_all(&trash);
        Ok(())
    }
}

/// Creates the folder `root`, unpacks all layers into it, and returns the metadata of the result.
fn unpack_layers(
    blobs: &Blobs<'_>,
    manifest: &Manifest,
    root: &Path,
    progress: impl Fn(u64, u64),
) -> Result<UnpackedMetadata, UnpackError> {
    fs::create_dir(root)?;
    let mut tree = TreeWriter::new(root).map_err(UnpackError::Layer)?;
    let mut remaining_limits = UnpackLimits::default();

    let total: u64 = manifest.layers.iter().map(|layer| layer.size).sum();
    let mut done = 0;
    progress(done, total);
    for layer in &manifest.layers {
        let file = File::open(blobs.path(&layer.digest))?;
        let reader = BufReader::with_capacity(BUFFER_SIZE, file);
        unpack(reader, &mut tree, &mut remaining_limits).map_err(UnpackError::Layer)?;
        done += layer.size;
        progress(done, total);
    }

    let has_all_owners = tree.finish()?;
    // This changes modes and owners, so the fingerprint is taken after it.
    let original_directories = make_removable(root)?;
    let unpacked_bytes = UnpackLimits::default().bytes - remaining_limits.bytes;
    Ok(UnpackedMetadata {
        owners: has_all_owners,
        bytes: unpacked_bytes,
        directories: original_directories,
        fingerprint: Some(fingerprint(root)?),
    })
}

/// Returns a short hash of the current user and the id mappings of this user namespace. The same
/// owner in an image is a different user in another namespace.
fn id_map_key() -> io::Result<String> {
    let uid_map = fs::read_to_string("/proc/self/uid_map")?;
    let gid_map = fs::read_to_string("/proc/self/gid_map")?;
    let maps = uid_map + &gid_map;
    let numbers: Vec<&str> = maps.split_whitespace().collect();

    let identity = format!("{} {}", geteuid(), numbers.join(" "));
    let digest = Digest::from_content(identity.as_bytes());
    Ok(digest.hex()[..ID_MAP_KEY_LENGTH].to_owned())
}
