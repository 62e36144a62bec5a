//! Parses an entry of `registries.mirrors` in the config file. Nothing here contacts a mirror.

use super::{ImageRef, is_registry};

/// The address from which the images of a registry come instead.
#[derive(Debug)]
pub struct Mirror {
    /// Scheme, host and port: `https://harbor.example:8443`.
    pub origin: String,
    /// Host and port.
    pub host: String,
    /// The folder in which the mirror keeps the repositories, without slashes at its ends.
    pub folder: Option<String>,
}

/// Why a mirror cannot be used. No message shows the address, which may contain a password.
#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    #[error(
        "`{registry}` is not the name of a registry; write it under `mirrors` as in the names of \
         images, such as `docker.io`"
    )]
    Registry { registry: String },
    #[error(
        "the mirror of {registry} has no usable address; write it as \
         `https://HOST[:PORT][/FOLDER]`, without a login"
    )]
    Address { registry: String },
}

impl Mirror {
    /// Parses the mirror of `registry`. Its address has the form `http[s]://HOST[:PORT][/FOLDER]`.
    pub fn parse(registry: &str, address: &str) -> Result<Self, MirrorError> {
        // A name is that of a registry if an image reference can begin with it.
        let image = ImageRef::parse(&format!("{registry}/any/image"));
        if image.registry != registry || !is_registry(registry) {
            return Err(MirrorError::Registry { registry: registry.to_owned() });
        }
        parse_address(address).ok_or_else(|| MirrorError::Address { registry: registry.to_owned() })
    }
}

fn parse_address(address: &str) -> Option<Mirror> {
    let (scheme, rest) = address.split_once("://")?;
    let (host, folder) = rest.split_once('/').unwrap_or((rest, ""));
    let folder = folder.trim_matches('/');

    let is_valid_scheme = matches!(scheme, "http" | "https");
    if !is_valid_scheme || host.is_empty() || !has_only_safe_characters(rest) {
        return None;
    }

    Some(Mirror {
        origin: format!("{scheme}://{host}"),
        host: host.to_owned(),
        folder: (!folder.is_empty()).then(|| folder.to_owned()),
    })
}

/// Whether the text has only characters of a host, a port or a path, and so no login or query.
fn has_only_safe_characters(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_/:[]".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("docker.io", None)]
    #[case("registry.example:5000", None)]
    #[case("https://docker.io", Some("`https://docker.io` is not the name of a registry"))]
    #[case("docker.io/library", Some("`docker.io/library` is not the name of a registry"))]
    #[case("docker", Some("`docker` is not the name of a registry"))]
    fn a_mirror_that_no_image_would_come_from_is_refused(
        #[case] registry: &str,
        #[case] expected: Option<&str>,
    ) {
        let error = Mirror::parse(registry, "https://mirror.example").err();
        let message = error.map(|error| error.to_string());
        assert_eq!(message.as_deref().and_then(|message| message.split(';').next()), expected);
    }
}
