//! Exports images from the cache: as files to copy into a container, or as an archive for `docker
//! load`. Nothing is unpacked, so this also works on macOS.

use super::{
    ImageError, Pull, Registries, Store, lock, manifest::Manifest, reference::CheckedImageRef,
    store::ImageRecord,
};
use redis_conformance_base::image::pull::Progress;
use std::{io, iter, path::PathBuf};

/// An image whose blobs are in the cache and intact.
pub struct DownloadedImage {
    store: Store,
    record: ImageRecord,
    manifest: Manifest,
    /// Keeps other processes from removing the image.
    _lock: lock::Lock,
}

impl Store {
    /// Like [`Store::image`], but does not unpack the image.
    pub fn download(
        &self,
        reference: &str,
        policy: Pull,
        registries: &Registries,
        progress: &dyn Fn(Progress),
    ) -> Result<DownloadedImage, ImageError> {
        let reference = CheckedImageRef::parse(reference)?;
        let cache_error = |cause| ImageError::from_cache_io(&reference, &self.directory, cause);
        self.remove_leftovers().map_err(cache_error)?;
        let lock = lock::shared(&self.lock_file()).map_err(cache_error)?;

        // If the first attempt finds damaged layers, it removes them, and the second pulls them
        // again.
        for _ in 0..2 {
            let record = self.find_or_pull(&reference, policy, registries, progress)?.record;
            let manifest = self.read_manifest(&record.manifest).map_err(cache_error)?;
            let are_layers_intact =
                self.blobs().verify_or_remove(&manifest.layers).map_err(cache_error)?;
            if are_layers_intact {
                return Ok(DownloadedImage { store: self.clone(), record, manifest, _lock: lock });
            }
        }
        Err(cache_error(io::Error::other("its files change after they are written")))
    }
}

impl DownloadedImage {
    /// Returns the paths of the image's configuration and then of its layers.
    fn blob_paths(&self) -> impl Iterator<Item = PathBuf> {
        iter::once(&self.manifest.config)
            .chain(&self.manifest.layers)
            .map(|blob| self.store.blobs().path(&blob.digest))
    }

    /// Whether the image came from Docker or an archive.
    pub fn is_saved(&self) -> bool {
        self.record.is_saved
    }

    /// Returns the files that another cache at the same path needs to have this image.
    pub fn files(&self) -> Vec<PathBuf> {
        let mut files: Vec<PathBuf> = self.blob_paths().collect();
        files.push(self.store.blobs().path(&self.record.manifest));
        files.push(self.store.record_file(&self.record.reference));
        files
    }

    /// Writes an archive for `docker load`.
    pub fn save(&self, file: impl io::Write) -> io::Result<()> {
        // Add the configuration and the layers.
        let mut archive = tar::Builder::new(file);
        let mut entry_names = Vec::new();
        for (number, path) in self.blob_paths().enumerate() {
            let name = format!("blob-{number}");
            archive.append_path_with_name(path, &name)?;
            entry_names.push(name);
        }

        // Add the `manifest.json` that says which entry is which.
        let config_name = &entry_names[0];
        let layer_names = &entry_names[1..];
        let manifest = serde_json::json!([{
            "Config": config_name,
            "RepoTags": [self.record.reference],
            "Layers": layer_names
        }]);
        let manifest = manifest.to_string();

        let mut header = tar::Header::new_gnu();
        header.set_size(manifest.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, "manifest.json", manifest.as_bytes())?;
        archive.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{digest::Digest, fake::layer};
    use redis_conformance_testing::registry::Registry;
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
        let rootfs =
            serde_json::json!({ "type": "layers", "diff_ids": [Digest::from_content(&layer)] });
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
