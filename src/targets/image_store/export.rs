//! Images of the cache for a container or for Docker. Nothing is unpacked, so it also works on
//! macOS.

use super::{
    ImageError, Progress, Pull, Registries, Store, lock, manifest::Manifest, reference::Reference,
    store::Record,
};
use std::{io, path::PathBuf};

/// An image whose blobs are in the cache and intact.
pub(crate) struct Downloaded {
    store: Store,
    record: Record,
    manifest: Manifest,
    /// Keeps other processes from removing it.
    _lock: lock::Lock,
}

impl Store {
    /// As [`Store::image`], without unpacking.
    pub(crate) fn download(
        &self,
        reference: &str,
        policy: Pull,
        registries: &Registries,
        progress: &dyn Fn(Progress),
    ) -> Result<Downloaded, ImageError> {
        let reference = Reference::parse(reference)?;
        let unusable = |cause| ImageError::writing(&reference, &self.directory, cause);
        self.remove_leftovers().map_err(unusable)?;
        let lock = lock::shared(&self.directory.join("lock")).map_err(unusable)?;

        // The first attempt removes damaged layers, and the second one pulls them.
        for _ in 0..2 {
            let (record, _) = self.resolve(&reference, policy, registries, progress)?;
            let manifest = self.manifest(&record.manifest).map_err(unusable)?;
            if self.blobs().check(&manifest.layers).map_err(unusable)? {
                return Ok(Downloaded { store: self.clone(), record, manifest, _lock: lock });
            }
        }
        Err(unusable(io::Error::other("its files change after they are written")))
    }
}

impl Downloaded {
    /// The files of its configuration and its layers.
    fn blobs(&self) -> impl Iterator<Item = PathBuf> {
        [&self.manifest.config]
            .into_iter()
            .chain(&self.manifest.layers)
            .map(|blob| self.store.blobs().path(&blob.digest))
    }

    /// Whether it came from Docker or an archive.
    #[cfg(feature = "docker")]
    pub(crate) fn is_saved(&self) -> bool {
        self.record.is_saved
    }

    /// The files that another cache at the same path needs for it.
    #[cfg(feature = "docker")]
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        self.blobs()
            .chain([
                self.store.blobs().path(&self.record.manifest),
                self.store.record_file(&self.record.reference),
            ])
            .collect()
    }

    /// Writes an archive for `docker load`.
    #[cfg(feature = "kube")]
    pub(crate) fn save(&self, file: impl io::Write) -> io::Result<()> {
        let mut archive = tar::Builder::new(file);
        let mut names = Vec::new();
        for (number, blob) in self.blobs().enumerate() {
            names.push(format!("blob-{number}"));
            archive.append_path_with_name(blob, &names[number])?;
        }

        let table = serde_json::json!([{ "Config": names[0], "RepoTags": [self.record.reference], "Layers": names[1..] }]).to_string();
        let mut header = tar::Header::new_gnu();
        header.set_size(table.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, "manifest.json", table.as_bytes())?;
        archive.finish()
    }
}

#[cfg(all(test, feature = "kube"))]
mod tests {
    use super::*;
    use crate::targets::image_store::{digest::Digest, fake::layer, real::Registry};
    use std::process::Command;

    fn docker(arguments: &[&str]) -> String {
        let output = Command::new("docker").args(arguments).output().expect("docker starts");
        assert!(
            output.status.success(),
            "docker {arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    #[test]
    fn in_docker_an_image_of_a_mirror_is_loaded_under_its_own_name() {
        let (registry, folder) = (Registry::start(false), tempfile::tempdir().unwrap());
        let layer = layer(&[("file", tar::EntryType::Regular, "text")]);
        let rootfs = serde_json::json!({ "type": "layers", "diff_ids": [Digest::of(&layer)] });
        registry.push(
            "shop/mirrored",
            "1",
            &serde_json::json!({ "config": { "User": "7" }, "rootfs": rootfs }),
            &[layer],
        );
        let mirrors = [("registry.example".to_owned(), format!("http://{}", registry.host))].into();
        let store = Store::open(&folder.path().join("cache")).unwrap();

        let image = "registry.example/shop/mirrored:1";
        let downloaded = store
            .download(
                image,
                Pull::IfNotPresent,
                &Registries { mirrors, ..Registries::default() },
                &|_| (),
            )
            .unwrap();
        let archive = folder.path().join("image.tar");
        downloaded.save(std::fs::File::create(&archive).unwrap()).unwrap();

        docker(&["load", "--input", archive.to_str().unwrap()]);
        let user = docker(&["image", "inspect", "--format", "{{.Config.User}}", image]);
        docker(&["image", "rm", image]);
        assert_eq!(user, "7");
    }
}
