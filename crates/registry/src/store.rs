//! The cache of container images. It looks up a reference, which is an image name such as
//! `redis:7`, pulls the image if the pull policy asks for that, unpacks it, and hands it out.
//!
//! The cache's directory has these folders:
//!
//! * `references`: a JSON record for each image name. It points to the image's manifest, which
//!   lists the configuration and the layers.
//! * `blobs`: manifests, configurations and layers, by digest.
//! * `trees`: the unpacked images. A tree is the root file system of one image.
//! * `partial`: files and trees that are being written or removed.
//! * `locks`: a lock file for each blob and each tree.

use super::{
    Config, ImageError,
    blobs::Blobs,
    digest::Digest,
    lock,
    manifest::{Manifest, ManifestOrIndex},
    pull::{PulledDigests, pull},
    reference::CheckedImageRef,
    registries::Registries,
    tree::{open_beneath, remove_all},
    tree_walk::Directories,
    unpacked::{UnpackError, UnpackedImage},
};
use nix::fcntl::OFlag;
use redis_conformance_base::image::pull::{Progress, Stage};
use serde::{Deserialize, Serialize};
use std::{
    env::consts,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt as _},
    path::{Path, PathBuf, absolute},
    sync::Arc,
    time::SystemTime,
};
use tempfile::NamedTempFile;

/// When an image is pulled, like a container's `imagePullPolicy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pull {
    /// Pull only if the cache has no such image.
    #[default]
    IfNotPresent,
    /// Check for a newer image each time. If the registry does not respond, use the cached image.
    Always,
    /// Never pull.
    Never,
}

/// An unpacked image. It stays in the cache at least as long as this value or a clone of it lives.
#[derive(Clone, Debug)]
pub struct Image {
    /// The full name, such as `docker.io/library/redis:7`.
    pub reference: String,
    /// The digest that the registry gave for the reference: `sha256:…`. For an image from Docker
    /// it is Docker's image id.
    pub digest: String,
    /// Whether the image came from Docker or an archive, and not from a registry.
    pub is_saved: bool,
    /// The root of the image's files, for the lower directory of an overlay. It must never be
    /// written to.
    pub tree: PathBuf,
    /// How a container of the image starts.
    pub config: Config,
    /// Whether all files have the owners that the image gives them. If this user namespace lacks
    /// those owners, the files belong to the current user.
    pub owners: bool,
    /// Why the check for a newer image was not made, if the pull policy asked for one.
    pub unchecked: Option<String>,
    /// The original mode, uid and gid of some directories, which a container must restore. In
    /// `tree`, these directories were made writable for the current user, or `rm -r` could not
    /// remove the cache.
    pub directories: Directories,
    /// Keeps other processes from removing the image.
    _in_use_lock: Arc<lock::Lock>,
}

impl Image {
    /// Returns the mode, uid and gid that a container sees at this path, if the image has it.
    pub fn attributes(&self, path: &Path) -> Option<(u32, u32, u32)> {
        if let Some(attributes) = self.directories.get(path) {
            return Some(*attributes);
        }

        let root = File::open(&self.tree).ok()?;
        let opened = open_beneath(root, path, OFlag::O_RDONLY | OFlag::O_NONBLOCK).ok()?;
        let metadata = File::from(opened).metadata().ok()?;
        Some((metadata.mode() & 0o7777, metadata.uid(), metadata.gid()))
    }
}

/// A cache of images in a folder. Several processes may use it at once.
#[derive(Clone, Debug)]
pub struct Store {
    pub(super) directory: PathBuf,
}

/// The digests that an image name resolved to when it was pulled or loaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ImageRecord {
    pub(super) reference: String,
    /// The digest of the index or manifest that the registry sent for the reference.
    pub(super) digest: Digest,
    /// The digest of the manifest for this machine.
    pub(super) manifest: Digest,
    /// Whether the image came from an archive.
    #[serde(default)]
    pub(super) is_saved: bool,
}

/// An image whose blobs are in the cache.
pub(super) struct ResolvedImage {
    pub(super) record: ImageRecord,
    /// Why the check for a newer image was not made, if the pull policy asked for one.
    unchecked_reason: Option<String>,
}

impl Store {
    /// Opens the cache in `directory`, and creates it if it does not exist.
    ///
    /// # Errors
    /// The folder cannot be created.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let directory = absolute(directory)?;
        for folder in ["blobs", "locks", "partial", "references", "trees"] {
            // Images contain setuid programs, which other users must not reach.
            DirBuilder::new().recursive(true).mode(0o700).create(directory.join(folder))?;
        }
        Ok(Self { directory })
    }

    /// Returns the unpacked image that `reference` names, and pulls it first if `policy` says so.
    ///
    /// This blocks, for minutes if the image is large and the network slow. With [`Pull::Always`],
    /// every call waits for a registry that does not respond. Set [`Registries::offline`] after the
    /// first such call to avoid that.
    ///
    /// Call this in the user namespace in which the image will be used, because its files get their
    /// owners there.
    ///
    /// # Errors
    /// [`ImageError`]. The cache then holds no partial files.
    pub fn image(
        &self,
        reference: &str,
        policy: Pull,
        registries: &Registries,
        progress: &dyn Fn(Progress),
    ) -> Result<Image, ImageError> {
        let reference = CheckedImageRef::parse(reference)?;
        let cache_error = |cause| ImageError::from_cache_io(&reference, &self.directory, cause);
        // This comes first, because it does nothing while the cache is locked.
        self.remove_leftovers().map_err(cache_error)?;
        let _cache_lock = lock::shared(&self.lock_file()).map_err(cache_error)?;

        // If the first attempt finds damaged layers, it removes them, and the second pulls them
        // again.
        for _ in 0..2 {
            let resolved = self.find_or_pull(&reference, policy, registries, progress)?;
            if let Some(image) = self.unpack_unless_damaged(&reference, resolved, progress)? {
                return Ok(image);
            }
        }
        Err(cache_error(io::Error::other("its files change after they are written")))
    }

    /// Finds an image in the cache, or pulls it, as `policy` says. The caller must hold the lock of
    /// the cache.
    pub(super) fn find_or_pull(
        &self,
        reference: &CheckedImageRef,
        policy: Pull,
        registries: &Registries,
        progress: &dyn Fn(Progress),
    ) -> Result<ResolvedImage, ImageError> {
        let record_file = self.record_file(&reference.to_string());
        let cached = self.read_record(&record_file);
        // An image that is named by its digest never changes.
        let wants_newest = policy == Pull::Always && reference.digest.is_none();

        let resolved = match (cached, reason_not_to_pull(policy, registries)) {
            // The cached image is good enough.
            (Some(record), _) if !wants_newest => ResolvedImage { record, unchecked_reason: None },
            // The policy asks for the newest image, but no registry may be asked for it.
            (Some(record), Some(reason)) => {
                ResolvedImage { record, unchecked_reason: Some(reason.to_owned()) }
            }
            (None, Some(reason)) => {
                return Err(ImageError::NotCached { reference: reference.to_string(), reason });
            }
            (cached, None) => {
                self.pull_and_record(reference, &record_file, cached, registries, progress)?
            }
        };

        mark_as_used(&record_file)
            .map_err(|cause| ImageError::from_cache_io(reference, &self.directory, cause))?;
        Ok(resolved)
    }

    /// Pulls an image and writes its record. If the pull fails, `cached` may be used instead.
    fn pull_and_record(
        &self,
        reference: &CheckedImageRef,
        record_file: &Path,
        cached: Option<ImageRecord>,
        registries: &Registries,
        progress: &dyn Fn(Progress),
    ) -> Result<ResolvedImage, ImageError> {
        let previous = cached.as_ref().map(|record| PulledDigests {
            top_level: record.digest.clone(),
            host_manifest: record.manifest.clone(),
        });
        let pulled = match pull(&self.blobs(), registries, reference, previous.as_ref(), progress) {
            Ok(pulled) => pulled,
            Err(error) => return fall_back_to_cached(cached, error),
        };

        let record = ImageRecord {
            reference: reference.to_string(),
            digest: pulled.top_level,
            manifest: pulled.host_manifest,
            is_saved: false,
        };
        self.write_record(record_file, &record)
            .map_err(|cause| ImageError::from_cache_io(reference, &self.directory, cause))?;
        Ok(ResolvedImage { record, unchecked_reason: None })
    }

    /// Unpacks an image, unless that was done before.
    ///
    /// Returns `None` if a layer in the cache was damaged. That layer has then been removed, so
    /// that the next attempt pulls it again.
    fn unpack_unless_damaged(
        &self,
        reference: &CheckedImageRef,
        resolved: ResolvedImage,
        progress: &dyn Fn(Progress),
    ) -> Result<Option<Image>, ImageError> {
        let ResolvedImage { record, unchecked_reason: unchecked } = resolved;
        let cache_error = |cause| ImageError::from_cache_io(reference, &self.directory, cause);
        let manifest = self.read_manifest(&record.manifest).map_err(cache_error)?;
        let config_blob =
            fs::read(self.blobs().path(&manifest.config.digest)).map_err(cache_error)?;
        let (config, _platform) =
            Config::parse(&config_blob).map_err(|error| cache_error(error.into()))?;

        let on_progress = |done, total| progress(Progress { stage: Stage::Unpack, done, total });
        let unpacked = match UnpackedImage::get_or_unpack(
            &self.blobs(),
            &record.manifest,
            &manifest,
            on_progress,
        ) {
            Ok(unpacked) => unpacked,
            Err(UnpackError::Damaged) => return Ok(None),
            Err(UnpackError::Cache(cause)) => return Err(cache_error(cause)),
            Err(UnpackError::Layer(cause)) => return Err(self.reject_image(reference, cause)),
        };

        let metadata = unpacked.metadata().map_err(cache_error)?;
        let in_use_lock = unpacked.mark_in_use().map_err(cache_error)?;
        Ok(Some(Image {
            reference: record.reference,
            digest: record.digest.to_string(),
            is_saved: record.is_saved,
            tree: unpacked.root(),
            config,
            owners: metadata.owners,
            unchecked,
            directories: metadata.directories,
            _in_use_lock: Arc::new(in_use_lock),
        }))
    }

    /// Returns the error for a layer that cannot be unpacked. Unless the disk is full, this also
    /// removes the image's record, so that the next run asks the registry for a corrected image.
    fn reject_image(&self, reference: &CheckedImageRef, cause: io::Error) -> ImageError {
        let cause = match ImageError::from_cache_io(reference, &self.directory, cause) {
            ImageError::Cache { cause, .. } => cause,
            disk_full => return disk_full,
        };

        if let Err(error) = fs::remove_file(self.record_file(&reference.to_string()))
            && error.kind() != io::ErrorKind::NotFound
        {
            return ImageError::from_cache_io(reference, &self.directory, error);
        }
        ImageError::Layer { reference: reference.to_string(), reason: cause.to_string() }
    }

    /// Removes the files that killed processes left behind, unless a pull is running.
    ///
    /// # Errors
    /// The cache cannot be read.
    pub fn remove_leftovers(&self) -> io::Result<()> {
        let Some(_lock) = lock::try_exclusive(&self.lock_file())? else { return Ok(()) };
        for folder in ["locks", "partial"] {
            for entry in fs::read_dir(self.directory.join(folder))?.flatten() {
                // This fails for files that were unpacked in another user namespace and belong to
                // its users. A later run in that namespace removes them.
                let _ = remove_all(&entry.path());
            }
        }
        Ok(())
    }

    /// Returns the lock file of the whole cache. Pulls share the lock, and removals take it
    /// exclusively.
    pub(super) fn lock_file(&self) -> PathBuf {
        self.directory.join("lock")
    }

    /// Returns the path of the record for an image name on this machine's architecture.
    pub(super) fn record_file(&self, reference: &str) -> PathBuf {
        let name = Digest::from_content(format!("{} {reference}", consts::ARCH).as_bytes());
        self.directory.join("references").join(format!("{}.json", name.hex()))
    }

    /// Reads a record. `None` if it is missing or unreadable, or the cache lacks one of its blobs.
    pub(super) fn read_record(&self, file: &Path) -> Option<ImageRecord> {
        let record: ImageRecord = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
        let manifest = self.read_manifest(&record.manifest).ok()?;

        // The digests of the layers are checked later, when the layers are read.
        let blobs = self.blobs();
        let is_complete = blobs.is_intact(&record.manifest)
            && blobs.is_intact(&manifest.config.digest)
            && manifest.layers.iter().all(|layer| blobs.has_with_right_size(layer));
        is_complete.then_some(record)
    }

    /// Writes a record atomically.
    pub(super) fn write_record(&self, file: &Path, record: &ImageRecord) -> io::Result<()> {
        let temporary = NamedTempFile::new_in(self.directory.join("partial"))?;
        serde_json::to_writer(&temporary, record)?;
        temporary.persist(file)?;
        Ok(())
    }

    /// Reads a manifest from the cache.
    pub(super) fn read_manifest(&self, digest: &Digest) -> io::Result<Manifest> {
        let bytes = fs::read(self.blobs().path(digest))?;
        match ManifestOrIndex::parse(&bytes) {
            Ok(ManifestOrIndex::Image(manifest)) => Ok(manifest),
            _ => Err(io::Error::other("a manifest in it is damaged")),
        }
    }

    pub(super) fn blobs(&self) -> Blobs<'_> {
        Blobs { cache: &self.directory }
    }
}

/// Returns why no registry may be contacted, or `None` if a pull is allowed.
fn reason_not_to_pull(policy: Pull, registries: &Registries) -> Option<&'static str> {
    if policy == Pull::Never {
        Some("its pull policy is Never")
    } else if registries.offline {
        Some("no registry may be asked")
    } else {
        None
    }
}

/// Returns the cached image after a failed pull, if the error allows that, and otherwise the error.
fn fall_back_to_cached(
    cached: Option<ImageRecord>,
    error: ImageError,
) -> Result<ResolvedImage, ImageError> {
    match cached {
        Some(record) if error.is_outage() => {
            Ok(ResolvedImage { record, unchecked_reason: Some(error.to_string()) })
        }
        // An image from Docker or an archive may have been built on this machine. It is then normal
        // that no registry has it.
        Some(record) if record.is_saved => Ok(ResolvedImage { record, unchecked_reason: None }),
        _ => Err(error),
    }
}

/// Sets the modification time of a record, which says when its image was last used.
fn mark_as_used(record_file: &Path) -> io::Result<()> {
    File::open(record_file)?.set_modified(SystemTime::now())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::{FakeRegistry, layer};
    use redis_conformance_testing::registry::Registry;
    use serde_json::json;
    use std::{sync::Barrier, thread};
    use tar::EntryType::Regular;
    use tempfile::TempDir;

    fn file(text: &str) -> Vec<u8> {
        layer(&[("file", Regular, text)])
    }

    fn cache() -> (TempDir, Store) {
        let folder = TempDir::new().unwrap();
        let store = Store::open(&folder.path().join("cache")).unwrap();
        (folder, store)
    }

    /// Everything for docker.io comes from `host`.
    fn mirrored(host: &str) -> Registries {
        Registries {
            mirrors: [("docker.io".to_owned(), format!("http://{host}"))].into(),
            ..Registries::default()
        }
    }

    fn push(registry: &Registry, layers: &[Vec<u8>]) -> String {
        registry.push("x/y", "1", &json!({ "config": { "User": "7", "Cmd": ["1"] } }), layers)
    }

    fn get(store: &Store, policy: Pull, registries: &Registries) -> Result<Image, ImageError> {
        store.image("x/y:1", policy, registries, &|_| ())
    }

    fn content(image: &Image) -> String {
        fs::read_to_string(image.tree.join("file")).unwrap()
    }

    #[test]
    fn an_image_is_pulled_once_and_then_needs_no_request() {
        let (registry, (_folder, store)) = (Registry::start(false), cache());
        let digest = push(&registry, &[file("old"), file("new")]);
        let image = get(&store, Pull::IfNotPresent, &mirrored(&registry.host)).unwrap();
        assert_eq!((image.reference.as_str(), image.digest.clone()), ("docker.io/x/y:1", digest));
        assert_eq!(
            (
                content(&image).as_str(),
                image.config.user.as_str(),
                image.config.command[0].as_str()
            ),
            ("new", "7", "1")
        );
        // The index, the manifest, the configuration and two layers.
        assert_eq!(registry.requests().len(), 5);
        let again = get(&store, Pull::IfNotPresent, &mirrored(&registry.host)).unwrap();
        let never =
            get(&store, Pull::Never, &Registries { offline: true, ..mirrored(&registry.host) })
                .unwrap();
        assert_eq!(
            (&again.tree, &never.tree, again.unchecked, never.unchecked),
            (&image.tree, &image.tree, None, None)
        );
        assert_eq!(registry.requests(), Vec::<String>::new());
    }

    #[test]
    fn always_asks_for_the_digest_and_pulls_only_what_is_new() {
        let (registry, (_folder, store)) = (Registry::start(false), cache());
        push(&registry, &[file("one")]);
        let old = get(&store, Pull::Always, &mirrored(&registry.host)).unwrap();
        registry.requests();
        get(&store, Pull::Always, &mirrored(&registry.host)).unwrap();
        assert_eq!(registry.requests(), ["HEAD /v2/x/y/manifests/1"]);
        push(&registry, &[file("one"), file("two")]);
        let new = get(&store, Pull::Always, &mirrored(&registry.host)).unwrap();
        assert_eq!((content(&old).as_str(), content(&new).as_str()), ("one", "two"));
        assert_eq!(registry.requests().iter().filter(|line| line.contains("/blobs/")).count(), 1);
    }

    #[test]
    fn where_no_registry_answers_the_image_of_the_cache_is_used_and_says_so() {
        let (fake, (_folder, store)) = (FakeRegistry::start(), cache());
        fake.push("x/y", "1", &[file("old")]);
        let registries = mirrored(&fake.host);
        get(&store, Pull::Always, &registries).unwrap();
        let offline =
            get(&store, Pull::Always, &Registries { offline: true, ..registries.clone() }).unwrap();
        assert_eq!(offline.unchecked.as_deref(), Some("no registry may be asked"));
        fake.respond_with(|_| Some((503, Vec::new(), Vec::new())));
        let outage = get(&store, Pull::Always, &registries).unwrap();
        let reason =
            format!("{} answers docker.io/x/y:1 with status 503; try again later", fake.host);
        assert_eq!((content(&outage).as_str(), outage.unchecked), ("old", Some(reason)));
        // A refusal is an answer.
        fake.respond_with(|_| Some((403, Vec::new(), Vec::new())));
        assert!(matches!(get(&store, Pull::Always, &registries), Err(ImageError::Login { .. })));
    }

    #[test]
    fn an_image_that_is_not_in_the_cache_needs_a_registry() {
        let (_folder, store) = cache();
        let message = |policy, offline| {
            get(&store, policy, &Registries { offline, ..Registries::default() })
                .unwrap_err()
                .to_string()
        };
        let rest = "pull it first, while the registry can be reached";
        assert_eq!(
            message(Pull::Never, false),
            format!("docker.io/x/y:1 is not in the cache, and its pull policy is Never; {rest}")
        );
        assert_eq!(
            message(Pull::Always, true),
            format!("docker.io/x/y:1 is not in the cache, and no registry may be asked; {rest}")
        );
    }

    #[test]
    fn several_that_want_an_image_at_once_pull_it_once() {
        let (registry, (folder, _)) = (Registry::start(false), cache());
        push(&registry, &[file("text")]);
        let registries = mirrored(&registry.host);
        let start = Barrier::new(4);
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    // As another process: a store of its own has locks of its own.
                    let store = Store::open(&folder.path().join("cache")).unwrap();
                    start.wait();
                    assert_eq!(
                        content(&get(&store, Pull::IfNotPresent, &registries).unwrap()),
                        "text"
                    );
                });
            }
        });
        assert_eq!(registry.requests().iter().filter(|line| line.contains("/blobs/")).count(), 2);
    }

    #[test]
    fn what_a_killed_pull_left_is_removed_by_the_next_one() {
        let (registry, (folder, store)) = (Registry::start(false), cache());
        push(&registry, &[file("text")]);
        let left = folder.path().join("cache/partial/left");
        fs::create_dir_all(left.join("root")).unwrap();
        get(&store, Pull::IfNotPresent, &mirrored(&registry.host)).unwrap();
        assert!(!left.exists());
    }

    #[test]
    fn a_failed_pull_leaves_nothing_and_the_next_one_succeeds() {
        let (fake, (folder, store)) = (FakeRegistry::start(), cache());
        let digest = Digest::from_content(&file("text"));
        fake.push("x/y", "1", &[file("text")]);
        let cut = file("text").len() - 1;
        for (content, reason) in [
            (file("tex!"), format!("the content of {digest} has another digest")),
            (
                file("text")[..cut].to_vec(),
                format!("{digest} has {cut} bytes instead of {}", cut + 1),
            ),
            (
                [file("text"), file("text")].concat(),
                format!("{digest} has more than {0} bytes instead of {0}", cut + 1),
            ),
        ] {
            fake.serve(&format!("/v2/x/y/blobs/{digest}"), &content);
            let error = get(&store, Pull::IfNotPresent, &mirrored(&fake.host)).unwrap_err();
            assert!(
                matches!(&error, ImageError::Damaged { reason: said, .. } if *said == reason),
                "{error}"
            );
            assert!(!store.blobs().path(&digest).exists());
            assert_eq!(fs::read_dir(folder.path().join("cache/partial")).unwrap().count(), 0);
        }
        fake.serve(&format!("/v2/x/y/blobs/{digest}"), &file("text"));
        assert_eq!(
            content(&get(&store, Pull::IfNotPresent, &mirrored(&fake.host)).unwrap()),
            "text"
        );
    }

    #[test]
    fn a_changed_tree_is_unpacked_again_without_a_registry() {
        let (fake, (_folder, store)) = (FakeRegistry::start(), cache());
        fake.push("x/y", "1", &[file("text")]);
        let tree = get(&store, Pull::IfNotPresent, &mirrored(&fake.host)).unwrap().tree;
        fs::remove_file(tree.join("file")).unwrap();
        assert_eq!(content(&get(&store, Pull::Never, &mirrored(&fake.host)).unwrap()), "text");
    }

    #[test]
    fn each_damaged_blob_of_the_cache_is_pulled_again() {
        let (fake, (folder, store)) = (FakeRegistry::start(), cache());
        fake.push("x/y", "1", &[file("text")]);
        let tree = get(&store, Pull::IfNotPresent, &mirrored(&fake.host)).unwrap().tree;
        let blobs: Vec<_> = fs::read_dir(folder.path().join("cache/blobs"))
            .unwrap()
            .map(|blob| blob.unwrap().path())
            .collect();
        assert_eq!(blobs.len(), 3);
        for blob in blobs {
            let intact = fs::read(&blob).unwrap();
            fs::write(&blob, vec![0; intact.len()]).unwrap();
            remove_all(&tree).unwrap();
            assert_eq!(
                content(&get(&store, Pull::IfNotPresent, &mirrored(&fake.host)).unwrap()),
                "text"
            );
            assert_eq!(fs::read(&blob).unwrap(), intact);
        }
    }

    #[test]
    fn a_layer_that_cannot_be_unpacked_leaves_no_tree() {
        let (fake, (folder, store)) = (FakeRegistry::start(), cache());
        fake.push("x/y", "1", &[file("text"), layer(&[("../file", Regular, "")])]);
        let error = get(&store, Pull::IfNotPresent, &mirrored(&fake.host)).unwrap_err();
        assert_eq!(
            error.to_string(),
            "a layer of docker.io/x/y:1 cannot be unpacked: ../file: its path leads upwards"
        );
        for part in ["partial", "references", "trees"] {
            assert_eq!(fs::read_dir(folder.path().join("cache").join(part)).unwrap().count(), 0);
        }
        fake.push("x/y", "1", &[file("corrected")]);
        assert_eq!(
            content(&get(&store, Pull::IfNotPresent, &mirrored(&fake.host)).unwrap()),
            "corrected"
        );
    }
}
