//! What registries say about an image: indexes, manifests and the choice of a platform. It reads
//! bytes and asks nobody.

use super::digest::Digest;
use serde::Deserialize;
use std::{env::consts, fmt};

/// The media types that we understand, as the header `Accept` wants them.
pub(super) const ACCEPTED: &str = "application/vnd.oci.image.index.v1+json, \
                                   application/vnd.docker.distribution.manifest.list.v2+json, \
                                   application/vnd.oci.image.manifest.v1+json, \
                                   application/vnd.docker.distribution.manifest.v2+json";

/// A piece of content and what is known about it beforehand.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Descriptor {
    #[serde(rename = "mediaType", default)]
    pub(super) media_type: String,
    pub(super) digest: Digest,
    pub(super) size: u64,
    #[serde(default)]
    pub(super) platform: Option<Platform>,
}

/// What an image was made for.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Platform {
    #[serde(default)]
    pub(super) os: String,
    #[serde(default)]
    pub(super) architecture: String,
    #[serde(default)]
    pub(super) variant: Option<String>,
}

/// One image.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Manifest {
    pub(super) config: Descriptor,
    /// The lowest first.
    pub(super) layers: Vec<Descriptor>,
}

/// What a reference can lead to.
#[derive(Debug)]
pub(super) enum Document {
    /// The same image for several platforms.
    Index(Vec<Descriptor>),
    /// One image.
    Image(Manifest),
}

impl Document {
    /// Reads what a registry sent; the error says what it is instead.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Any {
            #[serde(rename = "schemaVersion", default)]
            schema: u32,
            manifests: Option<Vec<Descriptor>>,
            config: Option<Descriptor>,
            layers: Option<Vec<Descriptor>>,
        }
        let any: Any = serde_json::from_slice(bytes)
            .map_err(|error| format!("its manifest cannot be read: {error}"))?;
        match any {
            Any { manifests: Some(manifests), .. } => Ok(Self::Index(manifests)),
            Any { config: Some(config), layers: Some(layers), .. } => {
                // The second comes from a Docker of 2016.
                if !["", "application/octet-stream"].contains(&config.media_type.as_str())
                    && !config.media_type.contains("image")
                {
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

impl Platform {
    /// This machine's, in the words of registries.
    pub(super) fn here() -> Self {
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

    /// How well an image for `other` runs here, the best first; `None` if it does not. An ARM runs
    /// what was made for older ones.
    pub(super) fn runs(&self, other: &Self) -> Option<u32> {
        let number = |platform: &Self| {
            platform
                .variant
                .as_deref()
                .and_then(|variant| variant.strip_prefix('v')?.parse::<u32>().ok())
        };
        if (&self.os, &self.architecture) != (&other.os, &other.architecture) {
            return None;
        }
        let newest = number(self).unwrap_or(1);
        newest.checked_sub(number(other).unwrap_or(newest))
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // They come from a registry and go to a terminal.
        write!(f, "{}/{}", self.os.escape_debug(), self.architecture.escape_debug())?;
        self.variant.as_ref().map_or(Ok(()), |variant| write!(f, "/{}", variant.escape_debug()))
    }
}

/// The one of `images` that runs best on `machine`, or else the platforms that there are.
pub(super) fn choose<'a>(
    images: &'a [Descriptor],
    machine: &Platform,
) -> Result<&'a Descriptor, Vec<String>> {
    // Where an index does not say it, the image's configuration does.
    let fit = |image: &&Descriptor| {
        image.platform.as_ref().map_or(Some(u32::MAX), |platform| machine.runs(platform))
    };
    images.iter().filter(|image| fit(image).is_some()).min_by_key(fit).ok_or_else(|| {
        // Attestations lie beside images, for the platform `unknown`.
        let platforms = images
            .iter()
            .filter_map(|image| image.platform.as_ref())
            .filter(|platform| platform.os != "unknown");
        platforms.map(ToString::to_string).collect()
    })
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
                digest: Digest::of(text.as_bytes()),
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
            choose(&images, &machine)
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
            choose(&images(&["linux/arm64/v8", "unknown/unknown"]), &machine),
            Err(vec!["linux/arm64/v8".to_owned()])
        );
    }

    #[test]
    fn what_is_no_image_is_refused_with_what_it_is() {
        let reason = |text: &str| Document::parse(text.as_bytes()).unwrap_err();
        assert!(reason(r#"{"schemaVersion":1,"fsLayers":[]}"#).contains("schema 1"));
        let chart = format!(
            r#"{{"layers":[],"config":{{"mediaType":"application/vnd.cncf.helm.config.v1+json","digest":"{}","size":1}}}}"#,
            Digest::of(b"")
        );
        assert!(reason(&chart).contains("holds application/vnd.cncf.helm.config.v1+json"));
        assert!(reason("<html>").contains("cannot be read"));
    }
}
