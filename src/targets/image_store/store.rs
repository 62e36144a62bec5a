//! The cache of images, and the way of an image through it: known or pulled, unpacked, handed out.
//! How registries are asked is for others.

use super::{
    Config, ImageError,
    blobs::Blobs,
    digest::Digest,
    lock,
    manifest::{Document, Manifest},
    pull::{Progress, Stage, pull},
    reference::Reference,
    registries::Registries,
    survey::Directories,
    tree::{open_beneath, remove_all},
    unpacked::{Refusal, Unpacked},
};
use nix::fcntl::OFlag;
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

/// When a registry is asked, as `imagePullPolicy` says it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pull {
    /// Only where the cache has no such image.
    #[default]
    IfNotPresent,
    /// Each time, whether there is a newer one. Where the registry does not answer, the image of
    /// the cache is used.
    Always,
    /// Not at all.
    Never,
}

/// An image that is ready. It stays in the cache at least as long as this lives, or a clone of it.
#[derive(Clone, Debug)]
pub struct Image {
    /// Its name in full: `docker.io/library/redis:7`.
    pub reference: String,
    /// What the registry gives for the reference: `sha256:…`. For an image of Docker's it is
    /// Docker's number.
    pub digest: String,
    /// Whether it came from Docker, or from an archive, and not from a registry.
    pub is_saved: bool,
    /// Its files, as the lower folder of an overlay. Never to be written.
    pub tree: PathBuf,
    /// How a container of it starts.
    pub config: Config,
    /// Whether all files have their owners. They have not where this user namespace lacks them; all
    /// then belong to the user.
    pub owners: bool,
    /// Why it is not known whether there is a newer one, where that was to be asked.
    pub unchecked: Option<String>,
    /// The mode and owner that a container must give to these directories of the tree.
    pub(crate) directories: Directories,
    /// Held as long as it is in use.
    _used: Arc<lock::Lock>,
}

impl Image {
    /// The mode, uid and gid that a container sees at this path, if the image has it.
    pub(crate) fn attributes(&self, path: &Path) -> Option<(u32, u32, u32)> {
        if let Some(attributes) = self.directories.get(path) {
            return Some(*attributes);
        }
        let opened =
            open_beneath(File::open(&self.tree).ok()?, path, OFlag::O_RDONLY | OFlag::O_NONBLOCK)
                .ok()?;
        let entry = File::from(opened).metadata().ok()?;
        Some((entry.mode() & 0o7777, entry.uid(), entry.gid()))
    }
}

/// A cache of images in a folder. Several processes may use it at once.
#[derive(Clone, Debug)]
pub struct Store {
    pub(super) directory: PathBuf,
}

/// What a reference meant when it was pulled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) reference: String,
    /// What the registry gave for the reference: an index or a manifest.
    pub(super) digest: Digest,
    /// The manifest for this machine.
    pub(super) manifest: Digest,
    /// Whether it came from an archive.
    #[serde(default)]
    pub(super) is_saved: bool,
}

impl Store {
    /// Opens the cache in `directory`; makes it where there is none.
    ///
    /// # Errors
    /// The folder cannot be made.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let directory = absolute(directory)?;
        for part in ["blobs", "locks", "partial", "references", "trees"] {
            // Images have programs that run as their owner. Nobody else gets at them here.
            DirBuilder::new().recursive(true).mode(0o700).create(directory.join(part))?;
        }
        Ok(Self { directory })
    }

    /// The image that `reference` names, pulled where `policy` says so. Blocks, for minutes where
    /// an image is large and the network slow. [`Pull::Always`] waits for a registry that does not
    /// answer each time; after the first, [`Registries::offline`] saves the rest.
    ///
    /// Runs in the user namespace in which the image is to be used, because its files get their
    /// owners there.
    ///
    /// # Errors
    /// [`ImageError`]; the cache then holds nothing half done.
    pub fn image(
        &self,
        reference: &str,
        policy: Pull,
        registries: &Registries,
        progress: &dyn Fn(Progress),
    ) -> Result<Image, ImageError> {
        let reference = Reference::parse(reference)?;
        let unusable = |cause| ImageError::writing(&reference, &self.directory, cause);
        self.remove_leftovers().map_err(unusable)?;
        let _pulling = lock::shared(&self.directory.join("lock")).map_err(unusable)?;

        // The first attempt removes damaged layers, and the second one pulls them.
        for _ in 0..2 {
            let (record, unchecked) = self.resolve(&reference, policy, registries, progress)?;
            if let Some(image) = self.unpack(&reference, record, progress)? {
                return Ok(Image { unchecked, ..image });
            }
        }
        Err(unusable(io::Error::other("its files change after they are written")))
    }

    /// The record of an image whose blobs are in the cache, and why the registry was not asked for
    /// a newer one. The caller holds the lock.
    pub(super) fn resolve(
        &self,
        reference: &Reference,
        policy: Pull,
        registries: &Registries,
        progress: &dyn Fn(Progress),
    ) -> Result<(Record, Option<String>), ImageError> {
        let unusable = |cause| ImageError::writing(reference, &self.directory, cause);
        let file = self.record_file(&reference.to_string());
        let known = self.record(&file);
        // What has a digest never changes.
        let current = known.is_some() && (policy != Pull::Always || reference.digest.is_some());
        let refused = match policy {
            Pull::Never => Some("its pull policy is Never"),
            _ if registries.offline => Some("no registry may be asked"),
            _ => None,
        };
        let (record, unchecked) = match (known, refused) {
            (Some(known), _) if current => (known, None),
            (Some(known), Some(reason)) => (known, Some(reason.to_owned())),
            (None, Some(reason)) => {
                return Err(ImageError::NotCached { reference: reference.to_string(), reason });
            }
            (known, None) => {
                let before =
                    known.as_ref().map(|known| (known.digest.clone(), known.manifest.clone()));
                match (pull(&self.blobs(), registries, reference, before.as_ref(), progress), known)
                {
                    (Ok((digest, manifest)), _) => {
                        let record = Record {
                            reference: reference.to_string(),
                            digest,
                            manifest,
                            is_saved: false,
                        };
                        self.write_record(&file, &record).map_err(unusable)?;
                        (record, None)
                    }
                    // Perhaps it was built on this machine, and no registry has it.
                    (Err(error), Some(known)) if error.is_outage() || known.is_saved => {
                        let unchecked = error.is_outage().then(|| error.to_string());
                        (known, unchecked)
                    }
                    (Err(error), _) => return Err(error),
                }
            }
        };
        // Says when it was last used.
        File::open(&file)
            .and_then(|file| file.set_modified(SystemTime::now()))
            .map_err(unusable)?;
        Ok((record, unchecked))
    }

    /// The image of a record; `None` if a layer in the cache was damaged.
    fn unpack(
        &self,
        reference: &Reference,
        record: Record,
        progress: &dyn Fn(Progress),
    ) -> Result<Option<Image>, ImageError> {
        let unusable = |cause| ImageError::writing(reference, &self.directory, cause);
        let manifest = self.manifest(&record.manifest).map_err(unusable)?;
        let config = fs::read(self.blobs().path(&manifest.config.digest)).map_err(unusable)?;
        let (config, _) = Config::parse(&config).map_err(|error| unusable(error.into()))?;

        let done = |done, total| progress(Progress { stage: Stage::Unpack, done, total });
        let unpacked = match Unpacked::of(&self.blobs(), &record.manifest, &manifest, done) {
            Ok(unpacked) => unpacked,
            Err(Refusal::Damaged) => return Ok(None),
            Err(Refusal::Cache(cause)) => return Err(unusable(cause)),
            Err(Refusal::Layer(cause)) => return Err(self.reject(reference, cause)),
        };

        let about = unpacked.about().map_err(unusable)?;
        let used = unpacked.hold().map_err(unusable)?;
        Ok(Some(Image {
            reference: record.reference,
            digest: record.digest.to_string(),
            is_saved: record.is_saved,
            tree: unpacked.root(),
            config,
            owners: about.owners,
            unchecked: None,
            directories: about.directories,
            _used: Arc::new(used),
        }))
    }

    /// The error for a layer that cannot be unpacked. The next run asks the registry again, which
    /// may have a corrected image.
    fn reject(&self, reference: &Reference, cause: io::Error) -> ImageError {
        let cause = match ImageError::writing(reference, &self.directory, cause) {
            ImageError::Cache { cause, .. } => cause,
            full => return full,
        };
        match fs::remove_file(self.record_file(&reference.to_string())) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                ImageError::writing(reference, &self.directory, error)
            }
            _ => ImageError::Layer { reference: reference.to_string(), reason: cause.to_string() },
        }
    }

    /// Removes what killed processes left, unless a pull is running.
    ///
    /// # Errors
    /// The cache cannot be read.
    pub fn remove_leftovers(&self) -> io::Result<()> {
        if let Some(_alone) = lock::try_exclusive(&self.directory.join("lock"))? {
            for part in ["locks", "partial"] {
                for entry in fs::read_dir(self.directory.join(part))?.flatten() {
                    // What belongs to users of another namespace is left to a run there.
                    let _ = remove_all(&entry.path());
                }
            }
        }
        Ok(())
    }

    /// Where it is written what a reference means on machines like this one.
    pub(super) fn record_file(&self, reference: &str) -> PathBuf {
        let name = Digest::of(format!("{} {reference}", consts::ARCH).as_bytes());
        self.directory.join("references").join(format!("{}.json", name.hex()))
    }

    /// What is written there, if all that it needs is in the cache.
    pub(super) fn record(&self, file: &Path) -> Option<Record> {
        let record: Record = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
        let manifest = self.manifest(&record.manifest).ok()?;
        let blobs = self.blobs();
        // The layers are checked when they are read.
        let is_described =
            blobs.is_intact(&record.manifest) && blobs.is_intact(&manifest.config.digest);
        (is_described && manifest.layers.iter().all(|layer| blobs.has(layer))).then_some(record)
    }

    pub(super) fn write_record(&self, file: &Path, record: &Record) -> io::Result<()> {
        let part = NamedTempFile::new_in(self.directory.join("partial"))?;
        serde_json::to_writer(&part, record)?;
        part.persist(file)?;
        Ok(())
    }

    pub(super) fn manifest(&self, digest: &Digest) -> io::Result<Manifest> {
        match Document::parse(&fs::read(self.blobs().path(digest))?) {
            Ok(Document::Image(manifest)) => Ok(manifest),
            _ => Err(io::Error::other("a manifest in it is damaged")),
        }
    }

    pub(super) fn blobs(&self) -> Blobs<'_> {
        Blobs { cache: &self.directory }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::image_store::{
        fake::{Fake, layer},
        real::Registry,
    };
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
        let (fake, (_folder, store)) = (Fake::start(), cache());
        fake.push("x/y", "1", &[file("old")]);
        let registries = mirrored(&fake.host);
        get(&store, Pull::Always, &registries).unwrap();
        let offline =
            get(&store, Pull::Always, &Registries { offline: true, ..registries.clone() }).unwrap();
        assert_eq!(offline.unchecked.as_deref(), Some("no registry may be asked"));
        fake.answers(|_| Some((503, Vec::new(), Vec::new())));
        let outage = get(&store, Pull::Always, &registries).unwrap();
        let reason =
            format!("{} answers docker.io/x/y:1 with status 503; try again later", fake.host);
        assert_eq!((content(&outage).as_str(), outage.unchecked), ("old", Some(reason)));
        // A refusal is an answer.
        fake.answers(|_| Some((403, Vec::new(), Vec::new())));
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
        let (fake, (folder, store)) = (Fake::start(), cache());
        let digest = Digest::of(&file("text"));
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
        let (fake, (_folder, store)) = (Fake::start(), cache());
        fake.push("x/y", "1", &[file("text")]);
        let tree = get(&store, Pull::IfNotPresent, &mirrored(&fake.host)).unwrap().tree;
        fs::remove_file(tree.join("file")).unwrap();
        assert_eq!(content(&get(&store, Pull::Never, &mirrored(&fake.host)).unwrap()), "text");
    }

    #[test]
    fn each_damaged_blob_of_the_cache_is_pulled_again() {
        let (fake, (folder, store)) = (Fake::start(), cache());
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
        let (fake, (folder, store)) = (Fake::start(), cache());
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
