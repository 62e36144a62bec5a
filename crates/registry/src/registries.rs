//! The settings for reaching image registries (mirrors, CA certificates and timeouts), and the
//! address from which an image is pulled under these settings. Nothing here sends a request.

use super::{ImageError, reference::CheckedImageRef};
use redis_conformance_base::image::mirror::Mirror;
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
    /// Returns the location from which `reference` is pulled.
    pub(super) fn endpoint(
        &self,
        reference: &CheckedImageRef,
    ) -> Result<RepositoryEndpoint, ImageError> {
        let Some(mirror) = self.mirrors.get(&reference.registry) else {
            return Ok(registry_endpoint(reference));
        };
        let Mirror { origin, host, folder } = Mirror::parse(&reference.registry, mirror)?;
        let repository = match folder {
            Some(folder) => format!("{folder}/{}", reference.repository),
            None => reference.repository.clone(),
        };
        Ok(RepositoryEndpoint { origin, repository, host })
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
