//! Pulling an image: from a reference to everything that the cache needs of it. It unpacks nothing.

use super::{
    ImageError,
    blobs::{Blobs, Failure},
    config::Config,
    digest::Digest,
    download::Download,
    login::Login,
    manifest::{Document, Manifest, Platform, choose},
    reference::Reference,
    registries::Registries,
    registry::Registry,
};
use std::fs;

/// So many indexes may lead to one another.
const INDEXES: usize = 4;

/// How far an image is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// What is done with it.
    pub stage: Stage,
    /// Bytes that this is done with.
    pub done: u64,
    /// Bytes in all, as they are sent; 0 if that is unknown.
    pub total: u64,
}

/// What is done with an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It comes from the registry.
    Download,
    /// Its files are written.
    Unpack,
}

/// What a reference means: the digest that the registry gave for it, and that of the manifest for
/// this machine.
pub(super) type Found = (Digest, Digest);

/// Pulls what the cache does not have. `known` is what the reference meant before.
pub(super) fn pull(
    blobs: &Blobs<'_>,
    registries: &Registries,
    reference: &Reference,
    known: Option<&Found>,
    progress: &dyn Fn(Progress),
) -> Result<Found, ImageError> {
    let registry = Registry::new(registries, reference, Login::default())?;
    let version = reference.version();
    let near = |error| {
        if reference.digest.is_some() { error } else { registry.with_tags(error, &version) }
    };
    if let Some(known) = known
        && registry.digest(&version).map_err(near)? == known.0
    {
        return Ok(known.clone());
    }
    let unsupported = |reason| ImageError::Unsupported { reference: reference.to_string(), reason };
    let (digest, mut bytes) = registry.manifest(&version).map_err(near)?;
    let mut own = digest.clone();
    let machine = Platform::here();
    let other = |there| ImageError::Platform {
        reference: reference.to_string(),
        wanted: machine.to_string(),
        there,
    };
    for _ in 0..INDEXES {
        let Document::Index(images) = Document::parse(&bytes).map_err(unsupported)? else { break };
        let chosen = choose(&images, &machine).map_err(other)?;
        (own, bytes) = registry.manifest(&chosen.digest.to_string())?;
    }
    let Document::Image(manifest) = Document::parse(&bytes).map_err(unsupported)? else {
        return Err(unsupported(format!("its indexes are nested more than {INDEXES} levels deep")));
    };
    let unwritable = |cause| ImageError::writing(reference, blobs.cache, cause);
    blobs.keep(&own, &bytes).map_err(unwritable)?;

    let Manifest { config, layers } = &manifest;
    let total = layers.iter().fold(config.size, |total, layer| total.saturating_add(layer.size));
    let mut received = 0;
    progress(Progress { stage: Stage::Download, done: received, total });
    for (number, blob) in [config].into_iter().chain(layers).enumerate() {
        let came = |bytes| {
            received += bytes;
            progress(Progress { stage: Stage::Download, done: received, total });
        };
        blobs.fetch(blob, Download::new(&registry, blob), came).map_err(
            |failure| match failure {
                Failure::Received(error) => error
                    .downcast::<ImageError>()
                    .unwrap_or_else(|error| registry.connection.interruption(&error)),
                Failure::Damaged(reason) => registry.connection.damaged(reason),
                Failure::Written(cause) => unwritable(cause),
            },
        )?;
        // Before the layers come: an image without an index says only here what it was made for.
        if number == 0 {
            let content = fs::read(blobs.path(&blob.digest)).map_err(unwritable)?;
            let (_, platform) = Config::parse(&content).map_err(|error| {
                unsupported(format!("its configuration cannot be read: {error}"))
            })?;
            if let Some(platform) = platform.filter(|platform| machine.runs(platform).is_none()) {
                return Err(other(vec![platform.to_string()]));
            }
        }
    }
    Ok((digest, own))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::image_store::fake::Fake;
    use serde_json::json;
    use std::path::Path;

    fn failure(fake: &Fake) -> String {
        let reference = Reference::parse(&format!("{}/x:1", fake.host)).unwrap();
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
        let fake = Fake::start();
        let image = |architecture| json!({ "digest": Digest::of(b""), "size": 0, "platform": { "os": "linux", "architecture": architecture } });
        fake.push_manifest("x", "1", &json!({ "manifests": [image("pdp11"), image("vax")] }));
        assert_eq!(
            failure(&fake),
            format!("x:1 has no image for {}, only for linux/pdp11, linux/vax", Platform::here())
        );
    }

    #[test]
    fn what_is_no_image_is_refused() {
        let fake = Fake::start();
        fake.push_manifest("x", "1", &json!({ "schemaVersion": 1, "fsLayers": [] }));
        let reason = "its format (schema 1) is out of use since 2019; push it again with a \
                      current Docker or skopeo";
        assert_eq!(failure(&fake), format!("x:1 cannot be run: {reason}"));
    }

    #[test]
    fn an_index_may_lead_to_another_index() {
        let (fake, cache) = (Fake::start(), tempfile::tempdir().unwrap());
        crate::targets::image_store::Store::open(cache.path()).unwrap();
        let image = fake.push("x", "image", &[]);
        let inner =
            fake.push_manifest("x", "inner", &json!({"manifests": [{"digest": image, "size": 1}]}));
        let outer =
            fake.push_manifest("x", "1", &json!({"manifests": [{"digest": inner, "size": 1}]}));
        let reference = Reference::parse(&format!("{}/x:1", fake.host)).unwrap();
        assert_eq!(
            pull(&Blobs { cache: cache.path() }, &Registries::default(), &reference, None, &|_| ())
                .unwrap(),
            (outer, image)
        );
    }
}
