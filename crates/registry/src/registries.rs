//! The settings for reaching image registries (mirrors, CA certificates and timeouts), and the
//! address from which an image is pulled under these settings. Nothing here sends a request.

use super::{ImageError, reference::CheckedImageRef};
use std::{collections::BTreeMap, net::Ipv4Addr, path::PathBuf, time::Duration};

/// How registries are reached. The default behaves like Docker without mirrors.
#[derive(Clone, Debug)]
pub struct Registries {
    /// The mirror for each registry, such as `docker.io` → `https://mirror.example`. The address
    /// may end with the folder in which the mirror keeps the images:
    /// `https://harbor.example/docker`.
    ///
    /// A registry with a mirror is never contacted itself. An `http://` mirror is the only way to
    /// use plain HTTP beyond this machine.
    pub mirrors: BTreeMap<String, String>,
    /// PEM files with CA certificates that are trusted besides the machine's own.
    pub authorities: Vec<PathBuf>,
    /// How long a connection may take to open.
    pub connect: Duration,
    /// How long a registry may send nothing. A pull as a whole has no limit.
    pub silence: Duration,
    /// Contact no registry at all, and use only cached images.
    pub offline: bool,
}

impl Default for Registries {
    fn default() -> Self {
        Self {
            mirrors: BTreeMap::new(),
            authorities: Vec::new(),
            connect: Duration::from_secs(10),
            silence: Duration::from_secs(30),
            offline: false,
        }
    }
}

/// The location of one repository, in its registry or in a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RepositoryEndpoint {
    /// Scheme, host and port: `https://registry-1.docker.io`.
    pub(super) origin: String,
    /// The repository's name on this host.
    pub(super) repository: String,
    /// The name for messages and for looking up a login: `docker.io`, or the mirror's host.
    pub(super) host: String,
}

impl Registries {
    /// Validates the names and addresses of the mirrors, without contacting them.
    ///
    /// # Errors
    /// The first name or address that is invalid.
    pub fn check(&self) -> Result<(), ImageError> {
        for registry in self.mirrors.keys() {
            // A name is that of a registry if an image reference can begin with it.
            let reference = match CheckedImageRef::parse(&format!("{registry}/any/image")) {
                Ok(reference) if reference.registry == *registry => reference,
                _ => return Err(ImageError::Mirrored { registry: registry.clone() }),
            };
            self.endpoint(&reference)?;
        }
        Ok(())
    }

    /// Returns the location from which `reference` is pulled.
    pub(super) fn endpoint(
        &self,
        reference: &CheckedImageRef,
    ) -> Result<RepositoryEndpoint, ImageError> {
        let Some(mirror) = self.mirrors.get(&reference.registry) else {
            return Ok(registry_endpoint(reference));
        };
        // The error does not show the address, which may contain a password.
        mirror_endpoint(mirror, &reference.repository)
            .ok_or_else(|| ImageError::Mirror { registry: reference.registry.clone() })
    }
}

/// Returns the location of an image in its own registry.
fn registry_endpoint(reference: &CheckedImageRef) -> RepositoryEndpoint {
    let CheckedImageRef { registry, repository, .. } = reference;
    let host = if registry == "docker.io" { "registry-1.docker.io" } else { registry };
    let scheme = if is_loopback(host) { "http" } else { "https" };
    RepositoryEndpoint {
        origin: format!("{scheme}://{host}"),
        repository: repository.clone(),
        host: registry.clone(),
    }
}

/// Returns the location of a repository in a mirror. `None` if the mirror's address does not have
/// the form `http[s]://HOST[:PORT][/FOLDER]`.
fn mirror_endpoint(mirror: &str, repository: &str) -> Option<RepositoryEndpoint> {
    let (scheme, rest) = mirror.split_once("://")?;
    let (host, folder) = rest.split_once('/').unwrap_or((rest, ""));
    let folder = folder.trim_matches('/');

    let is_valid_scheme = matches!(scheme, "http" | "https");
    let is_valid_host = !host.is_empty() && has_only_safe_characters(host);
    if !is_valid_scheme || !is_valid_host || !has_only_safe_characters(folder) {
        return None;
    }

    let repository =
        if folder.is_empty() { repository.to_owned() } else { format!("{folder}/{repository}") };
    Some(RepositoryEndpoint {
        origin: format!("{scheme}://{host}"),
        repository,
        host: host.to_owned(),
    })
}

/// Whether the text has only characters of a host, a port or a path, and so no login or query.
fn has_only_safe_characters(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_/:[]".contains(&byte))
}

/// Whether a host, with or without a port, is this machine.
pub(super) fn is_loopback(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name == "localhost"
        || name == "[::1]"
        || name.parse::<Ipv4Addr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn endpoint(mirror: Option<&str>, reference: &str) -> Result<(String, String), String> {
        let reference = CheckedImageRef::parse(reference).unwrap();
        let mirrors = mirror
            .map(|mirror| (reference.registry.clone(), mirror.to_owned()))
            .into_iter()
            .collect();
        let endpoint = Registries { mirrors, ..Registries::default() }
            .endpoint(&reference)
            .map_err(|error| error.to_string())?;
        Ok((endpoint.origin, endpoint.repository))
    }

    #[rstest]
    #[case(None, "redis", "https://registry-1.docker.io", "library/redis")]
    #[case(None, "ghcr.io/x/y", "https://ghcr.io", "x/y")]
    #[case(None, "localhost:5000/x", "http://localhost:5000", "x")]
    #[case(None, "127.1.2.3/x", "http://127.1.2.3", "x")]
    #[case(None, "127.example.com/x", "https://127.example.com", "x")]
    #[case(Some("http://10.0.0.1:5000"), "redis", "http://10.0.0.1:5000", "library/redis")]
    #[case(Some("https://harbor.example/docker/"), "a/b", "https://harbor.example", "docker/a/b")]
    #[case(Some("https://localhost:5001"), "localhost:5000/x", "https://localhost:5001", "x")]
    fn only_this_machine_is_asked_without_encryption_unless_a_mirror_says_so(
        #[case] mirror: Option<&str>,
        #[case] reference: &str,
        #[case] origin: &str,
        #[case] repository: &str,
    ) {
        assert_eq!(
            endpoint(mirror, reference).unwrap(),
            (origin.to_owned(), repository.to_owned())
        );
    }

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
        let mirrors = [(registry.to_owned(), "https://mirror.example".to_owned())].into();
        let message = Registries { mirrors, ..Registries::default() }
            .check()
            .err()
            .map(|error| error.to_string());
        assert_eq!(message.as_deref().and_then(|message| message.split(';').next()), expected);
    }

    #[test]
    fn only_this_machine_is_this_machine() {
        assert!(
            ["localhost", "localhost:5000", "127.0.0.1:1", "[::1]", "[::1]:5000"]
                .into_iter()
                .all(is_loopback)
        );
        assert!(
            !["127.0.0.1:1@host.example", "localhost.example", "[::2]", "10.0.0.1:5000", ""]
                .into_iter()
                .any(is_loopback)
        );
    }

    #[test]
    fn a_password_in_a_mirrors_address_is_refused_and_not_repeated() {
        for mirror in [
            "https://me:secret@mirror.example",
            "mirror.example",
            "ftp://mirror.example",
            "https://",
            "https://a/b?secret",
        ] {
            let message = endpoint(Some(mirror), "redis").unwrap_err();
            assert_eq!(
                message,
                "the mirror of docker.io has no usable address; write it as `https://HOST[:PORT][/FOLDER]`, without a login"
            );
        }
    }
}
