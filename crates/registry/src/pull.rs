//! Pulls an image into the cache: resolves its reference to the manifest for this machine, and
//! downloads the configuration and the layers. It unpacks nothing.
//!
//! A manifest lists the configuration and the layers of one image, which are its blobs. An index
//! lists the manifests of the same image for several platforms.

use super::{
    ImageError,
    blobs::{BlobError, Blobs},
    config::Config,
    digest::Digest,
    download::Download,
    login::RegistryLogin,
    manifest::{Descriptor, Manifest, ManifestOrIndex, Platform, choose_image},
    reference::CheckedImageRef,
    registries::Registries,
    registry::{FetchedManifest, Registry},
};
use redis_conformance_base::image::pull::{Progress, Stage};
use std::fs;

/// The maximum number of nested indexes on the way to a manifest.
const MAX_INDEX_DEPTH: usize = 4;

/// The digests that a reference resolves to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PulledDigests {
    /// The digest of the index or manifest that the registry sent for the reference.
    pub(super) top_level: Digest,
    /// The digest of the manifest for this machine.
    pub(super) host_manifest: Digest,
}

/// Pulls the parts of an image that the cache lacks. `previous` is the result of an earlier pull;
/// if the reference still resolves to it, nothing is downloaded.
pub(super) fn pull(
    blobs: &Blobs<'_>,
    registries: &Registries,
    reference: &CheckedImageRef,
    previous: Option<&PulledDigests>,
    progress: &dyn Fn(Progress),
) -> Result<PulledDigests, ImageError> {
    let registry = Registry::new(registries, reference, RegistryLogin::default())?;
    let digest_or_tag = reference.digest_or_tag();
    let is_tag = reference.digest.is_none();
    // If the tag does not exist, the error names similar tags that do.
    let suggest_tags =
        |error| if is_tag { registry.with_similar_tags(error, &digest_or_tag) } else { error };

    if let Some(previous) = previous
        && registry.fetch_digest(&digest_or_tag).map_err(suggest_tags)? == previous.top_level
    {
        return Ok(previous.clone());
    }

    // The registry sends either an index, or the manifest itself if there is only one platform.
    let top_level = registry.fetch_manifest(&digest_or_tag).map_err(suggest_tags)?;
    let top_level_digest = top_level.digest.clone();
    let selected = follow_indexes(&registry, reference, top_level)?;
    let ManifestOrIndex::Image(manifest) = parse_document(reference, &selected)? else {
        let reason = format!("its indexes are nested more than {MAX_INDEX_DEPTH} levels deep");
        return Err(unsupported(reference, reason));
    };
    blobs
        .insert(&selected.digest, &selected.bytes)
        .map_err(|cause| ImageError::from_cache_io(reference, blobs.cache, cause))?;

    download_blobs(blobs, &registry, reference, &manifest, progress)?;
    Ok(PulledDigests { top_level: top_level_digest, host_manifest: selected.digest })
}

/// Follows indexes to the manifest for this machine. The result is still an index if they are
/// nested too deeply.
fn follow_indexes(
    registry: &Registry,
    reference: &CheckedImageRef,
    mut current: FetchedManifest,
) -> Result<FetchedManifest, ImageError> {
    for _ in 0..MAX_INDEX_DEPTH {
        let ManifestOrIndex::Index(images) = parse_document(reference, &current)? else { break };
        let chosen = choose_image(&images, &Platform::host())
            .map_err(|available| wrong_platform(reference, available))?;
        current = registry.fetch_manifest(&chosen.digest.to_string())?;
    }
    Ok(current)
}

fn parse_document(
    reference: &CheckedImageRef,
    fetched: &FetchedManifest,
) -> Result<ManifestOrIndex, ImageError> {
    ManifestOrIndex::parse(&fetched.bytes).map_err(|reason| unsupported(reference, reason))
}

/// Downloads the configuration and the layers that the cache lacks.
fn download_blobs(
    blobs: &Blobs<'_>,
    registry: &Registry,
    reference: &CheckedImageRef,
    manifest: &Manifest,
    progress: &dyn Fn(Progress),
) -> Result<(), ImageError> {
    let Manifest { config, layers } = manifest;
    let total = layers.iter().fold(config.size, |total, layer| total.saturating_add(layer.size));
    let mut done = 0;
    progress(Progress { stage: Stage::Download, done, total });
    let mut on_bytes = |bytes: u64| {
        done += bytes;
        progress(Progress { stage: Stage::Download, done, total });
    };

    // An image without an index names its platform only in its configuration, so that is checked
    // before any layer is downloaded.
    download_blob(blobs, registry, reference, config, &mut on_bytes)?;
    check_platform(blobs, reference, config)?;

    for layer in layers {
        download_blob(blobs, registry, reference, layer, &mut on_bytes)?;
    }
    Ok(())
}

fn download_blob(
    blobs: &Blobs<'_>,
    registry: &Registry,
    reference: &CheckedImageRef,
    blob: &Descriptor,
    on_bytes: &mut dyn FnMut(u64),
) -> Result<(), ImageError> {
    match blobs.fetch(blob, Download::new(registry, blob), on_bytes) {
        Ok(()) => Ok(()),
        // `Download` is a reader, so it can return an `ImageError` only inside an I/O error.
        Err(BlobError::Read(error)) => match error.downcast::<ImageError>() {
            Ok(image_error) => Err(image_error),
            Err(io_error) => Err(registry.connection.io_error(&io_error)),
        },
        Err(BlobError::Damaged(reason)) => Err(registry.connection.damaged_error(reason)),
        Err(BlobError::Write(cause)) => {
            Err(ImageError::from_cache_io(reference, blobs.cache, cause))
        }
    }
}

/// Fails if the downloaded configuration names a platform that this machine cannot run.
fn check_platform(
    blobs: &Blobs<'_>,
    reference: &CheckedImageRef,
    config: &Descriptor,
) -> Result<(), ImageError> {
    let content = fs::read(blobs.path(&config.digest))
        .map_err(|cause| ImageError::from_cache_io(reference, blobs.cache, cause))?;
    let (_config, platform) = Config::parse(&content).map_err(|error| {
        unsupported(reference, format!("its configuration cannot be read: {error}"))
    })?;

    if let Some(platform) = platform
        && !Platform::host().can_run(&platform)
    {
        return Err(wrong_platform(reference, vec![platform.to_string()]));
    }
    Ok(())
}

fn unsupported(reference: &CheckedImageRef, reason: String) -> ImageError {
    ImageError::Unsupported { reference: reference.to_string(), reason }
}

fn wrong_platform(reference: &CheckedImageRef, available: Vec<String>) -> ImageError {
    ImageError::Platform {
        reference: reference.to_string(),
        wanted: Platform::host().to_string(),
        there: available,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::FakeRegistry;
    use serde_json::json;
    use std::path::Path;

    fn failure(fake: &FakeRegistry) -> String {
        let reference = CheckedImageRef::parse(&format!("{}/x:1", fake.host)).unwrap();
        let error = pull(
            &Blobs { cache: Path::new("/nowhere") },
            &Registries::default(),
            &reference,
            None,
            &|_| (),
        )
        .unwrap_err();
        error.to_string().replace(&format!("{}/", fake.host), "")
    }

    #[test]
    fn an_image_for_other_machines_is_refused_with_their_names() {
        let fake = FakeRegistry::start();
        let image = |architecture| json!({ "digest": Digest::from_content(b""), "size": 0, "platform": { "os": "linux", "architecture": architecture } });
        fake.push_manifest("x", "1", &json!({ "manifests": [image("pdp11"), image("vax")] }));
        assert_eq!(
            failure(&fake),
            format!("x:1 has no image for {}, only for linux/pdp11, linux/vax", Platform::host())
        );
    }

    #[test]
    fn what_is_no_image_is_refused() {
        let fake = FakeRegistry::start();
        fake.push_manifest("x", "1", &json!({ "schemaVersion": 1, "fsLayers": [] }));
        let reason = "its format (schema 1) is out of use since 2019; push it again with a \
                      current Docker or skopeo";
        assert_eq!(failure(&fake), format!("x:1 cannot be run: {reason}"));
    }

    #[test]
    fn an_index_may_lead_to_another_index() {
        let (fake, cache) = (FakeRegistry::start(), tempfile::tempdir().unwrap());
        crate::Store::open(cache.path()).unwrap();
        let image = fake.push("x", "image", &[]);
        let inner =
            fake.push_manifest("x", "inner", &json!({"manifests": [{"digest": image, "size": 1}]}));
        let outer =
            fake.push_manifest("x", "1", &json!({"manifests": [{"digest": inner, "size": 1}]}));
        let reference = CheckedImageRef::parse(&format!("{}/x:1", fake.host)).unwrap();
        assert_eq!(
            pull(&Blobs { cache: cache.path() }, &Registries::default(), &reference, None, &|_| ())
                .unwrap(),
            PulledDigests { top_level: outer, host_manifest: image }
        );
    }
}
