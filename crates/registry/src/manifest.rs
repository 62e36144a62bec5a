//! Parses the manifests and indexes that registries send, and chooses the image for a platform.
//!
//! A manifest lists the configuration and the layers of one image. An index lists the manifests of
//! the same image for several platforms. Both are defined by OCI, and have nothing to do with
//! Kubernetes manifests.

use super::digest::Digest;
use serde::Deserialize;
use std::{env::consts, fmt};

/// The media types that we understand, as the value of an `Accept` header.
pub(super) const ACCEPTED_MEDIA_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
                                   application/vnd.docker.distribution.manifest.list.v2+json, \
                                   application/vnd.oci.image.manifest.v1+json, \
                                   application/vnd.docker.distribution.manifest.v2+json";

/// An OCI descriptor: a pointer to a manifest or to a blob, which is a configuration or a layer.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Descriptor {
    #[serde(rename = "mediaType", default)]
    pub(super) media_type: String,
    pub(super) digest: Digest,
    pub(super) size: u64,
    #[serde(default)]
    pub(super) platform: Option<Platform>,
}

/// The operating system and processor that an image was built for.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Platform {
    #[serde(default)]
    pub(super) os: String,
    #[serde(default)]
    pub(super) architecture: String,
    /// The version of the architecture, such as `v7`.
    #[serde(default)]
    pub(super) variant: Option<String>,
}

/// The blobs of one image.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Manifest {
    pub(super) config: Descriptor,
    /// The layers, the lowest first.
    pub(super) layers: Vec<Descriptor>,
}

/// The document that a registry sends for a tag or a digest.
#[derive(Debug)]
pub(super) enum ManifestOrIndex {
    /// The same image for several platforms.
    Index(Vec<Descriptor>),
    /// One image.
    Image(Manifest),
}

impl ManifestOrIndex {
    /// Parses an index or a manifest. The error is a reason for the user.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        /// The fields of any kind of document. Those that are present show which kind it is.
        #[derive(Deserialize)]
        struct Any {
            #[serde(rename = "schemaVersion", default)]
            schema: u32,
            manifests: Option<Vec<Descriptor>>,
            config: Option<Descriptor>,
            layers: Option<Vec<Descriptor>>,
        }

        let fields: Any = serde_json::from_slice(bytes)
            .map_err(|error| format!("its manifest cannot be read: {error}"))?;
        match fields {
            Any { manifests: Some(manifests), .. } => Ok(Self::Index(manifests)),
            Any { config: Some(config), layers: Some(layers), .. } => {
                if !is_image_config(&config.media_type) {
                    return Err(format!(
                        "it is not a container image but holds {}",
                        config.media_type.escape_debug()
                    ));
                }
                Ok(Self::Image(Manifest { config, layers }))
            }
            Any { schema: 1, .. } => Err("its format (schema 1) is out of use since 2019; push \
                                          it again with a current Docker or skopeo"
                .to_owned()),
            _ => Err("its manifest has no layers".to_owned()),
        }
    }
}

/// Whether a configuration of this media type belongs to a container image, and not to another
/// artifact such as a Helm chart.
fn is_image_config(media_type: &str) -> bool {
    // Images that Docker pushed in 2016 have the generic type `application/octet-stream`.
    matches!(media_type, "" | "application/octet-stream") || media_type.contains("image")
}

impl Platform {
    /// Returns the platform of this machine, with the names that registries use.
    pub(super) fn host() -> Self {
        let (architecture, variant) = match consts::ARCH {
            "x86_64" => ("amd64", None),
            "x86" => ("386", None),
            "aarch64" => ("arm64", Some("v8")),
            "arm" => ("arm", Some("v7")),
            "powerpc64" => ("ppc64le", None),
            "loongarch64" => ("loong64", None),
            other => (other, None),
        };
        Self {
            os: "linux".to_owned(),
            architecture: architecture.to_owned(),
            variant: variant.map(ToOwned::to_owned),
        }
    }

    /// Whether a machine of this platform runs an image that was built for `image`.
    pub(super) fn can_run(&self, image: &Self) -> bool {
        self.variant_distance(image).is_some()
    }

    /// Returns by how many variants `image` is older than this platform, or `None` if it does not
    /// run here.
    ///
    /// An ARM processor runs images that were built for older ones. On `arm/v7`, the result is 0
    /// for `arm/v7`, 1 for `arm/v6`, and `None` for `arm/v8`.
    fn variant_distance(&self, image: &Self) -> Option<u32> {
        if self.os != image.os || self.architecture != image.architecture {
            return None;
        }
        // A machine without a variant, such as `amd64`, counts as `v1`. An image without one counts
        // as an exact match.
        let own_variant = self.variant_number().unwrap_or(1);
        let image_variant = image.variant_number().unwrap_or(own_variant);
        own_variant.checked_sub(image_variant)
    }

    /// Returns 7 for the variant `v7`.
    fn variant_number(&self) -> Option<u32> {
        self.variant.as_deref()?.strip_prefix('v')?.parse().ok()
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The fields are escaped, because they come from a registry and go to a terminal.
        write!(f, "{}/{}", self.os.escape_debug(), self.architecture.escape_debug())?;
        if let Some(variant) = &self.variant {
            write!(f, "/{}", variant.escape_debug())?;
        }
        Ok(())
    }
}

/// Returns the entry of an index that fits `machine` best. If none runs there, the error lists the
/// platforms that the index has.
pub(super) fn choose_image<'a>(
    images: &'a [Descriptor],
    machine: &Platform,
) -> Result<&'a Descriptor, Vec<String>> {
    images
        .iter()
        .filter(|image| rank(image, machine).is_some())
        .min_by_key(|image| rank(image, machine))
        .ok_or_else(|| platform_names(images))
}

/// Ranks an entry of an index; the lowest number fits best. `None` if it does not run on `machine`.
fn rank(image: &Descriptor, machine: &Platform) -> Option<u32> {
    match &image.platform {
        Some(platform) => machine.variant_distance(platform),
        // An entry without a platform is the last resort. Its configuration will name the platform.
        None => Some(u32::MAX),
    }
}

fn platform_names(images: &[Descriptor]) -> Vec<String> {
    images
        .iter()
        .filter_map(|image| image.platform.as_ref())
        // An index also lists attestations, which describe how an image was built and cannot run.
        // They have the platform `unknown/unknown`.
        .filter(|platform| platform.os != "unknown")
        .map(ToString::to_string)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn images(platforms: &[&str]) -> Vec<Descriptor> {
        let image = |text: &&str| {
            let mut parts = text.split('/').map(ToOwned::to_owned);
            let mut part = || parts.next().unwrap_or_default();
            let platform = Platform {
                os: part(),
                architecture: part(),
                variant: Some(part()).filter(|variant| !variant.is_empty()),
            };
            Descriptor {
                media_type: String::new(),
                digest: Digest::from_content(text.as_bytes()),
                size: 0,
                platform: Some(platform),
            }
        };
        platforms.iter().map(image).collect()
    }

    #[rstest]
    #[case("linux/amd64", &["linux/arm64", "windows/amd64", "linux/amd64"], Some("linux/amd64"))]
    #[case("linux/amd64", &["linux/amd64/v3", "linux/amd64"], Some("linux/amd64"))]
    #[case("linux/arm64/v8", &["linux/arm/v7", "linux/arm64"], Some("linux/arm64"))]
    #[case("linux/arm/v7", &["linux/arm/v5", "linux/arm/v6", "linux/arm64/v8"], Some("linux/arm/v6"))]
    #[case("linux/arm/v7", &["linux/arm/v8"], None)]
    #[case("linux/amd64", &["linux/amd64/v3"], None)]
    fn the_image_that_fits_best_is_chosen(
        #[case] machine: &str,
        #[case] there: &[&str],
        #[case] chosen: Option<&str>,
    ) {
        let machine = images(&[machine]).remove(0).platform.unwrap();
        let images = images(there);
        assert_eq!(
            choose_image(&images, &machine)
                .ok()
                .map(|image| image.platform.as_ref().unwrap().to_string())
                .as_deref(),
            chosen
        );
    }

    #[test]
    fn platforms_that_there_are_do_not_include_attestations() {
        let machine = Platform { os: "linux".into(), architecture: "amd64".into(), variant: None };
        assert_eq!(
            choose_image(&images(&["linux/arm64/v8", "unknown/unknown"]), &machine),
            Err(vec!["linux/arm64/v8".to_owned()])
        );
    }

    #[test]
    fn what_is_no_image_is_refused_with_what_it_is() {
        let reason = |text: &str| ManifestOrIndex::parse(text.as_bytes()).unwrap_err();
        assert!(reason(r#"{"schemaVersion":1,"fsLayers":[]}"#).contains("schema 1"));
        let chart = format!(
            r#"{{"layers":[],"config":{{"mediaType":"application/vnd.cncf.helm.config.v1+json","digest":"{}","size":1}}}}"#,
            Digest::from_content(b"")
        );
        assert!(reason(&chart).contains("holds application/vnd.cncf.helm.config.v1+json"));
        assert!(reason("<html>").contains("cannot be read"));
    }
}
