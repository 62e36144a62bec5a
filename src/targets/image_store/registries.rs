//! Which registries there are and how each is reached. Nothing here asks them.

use super::{ImageError, reference::Reference};
use std::{collections::BTreeMap, net::Ipv4Addr, path::PathBuf, time::Duration};

/// How registries are reached. The default is as Docker does it, without mirrors.
#[derive(Clone, Debug)]
pub struct Registries {
    /// Where images of a registry come from instead: `docker.io` → `https://mirror.example`, or
    /// with a folder in which the mirror keeps them, `https://harbor.example/docker`. The registry
    /// itself is then never asked. An `http://` address is the only way to plain HTTP beyond this
    /// machine.
    pub mirrors: BTreeMap<String, String>,
    /// Files with certificates of authorities (PEM) that are trusted besides the machine's own.
    pub authorities: Vec<PathBuf>,
    /// How long a connection may take to open.
    pub connect: Duration,
    /// How long a registry may send nothing. A pull as a whole has no limit.
    pub silence: Duration,
    /// Ask no registry at all: only images of the cache can be used.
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

/// Where the images of one repository are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    /// Scheme, host and port: `https://registry-1.docker.io`.
    pub(super) origin: String,
    /// The repository as this host calls it.
    pub(super) repository: String,
    /// For messages, and for the search for a login: `docker.io`, or the mirror's host.
    pub(super) host: String,
}

impl Registries {
    /// Finds mistakes in the names and addresses of mirrors; asks nobody.
    ///
    /// # Errors
    /// The first mistake.
    pub fn check(&self) -> Result<(), ImageError> {
        for registry in self.mirrors.keys() {
            let reference = Reference::parse(&format!("{registry}/any/image"))
                .ok()
                .filter(|reference| reference.registry == *registry);
            self.endpoint(
                &reference.ok_or_else(|| ImageError::Mirrored { registry: registry.clone() })?,
            )?;
        }
        Ok(())
    }

    /// Where `reference` is pulled from.
    pub(super) fn endpoint(&self, reference: &Reference) -> Result<Endpoint, ImageError> {
        let Reference { registry, repository, .. } = reference;
        let Some(mirror) = self.mirrors.get(registry) else {
            let host = if registry == "docker.io" { "registry-1.docker.io" } else { registry };
            let scheme = if is_loopback(host) { "http" } else { "https" };
            return Ok(Endpoint {
                origin: format!("{scheme}://{host}"),
                repository: repository.clone(),
                host: registry.clone(),
            });
        };
        // The address is not shown: it may contain a password.
        let refused = || ImageError::Mirror { registry: registry.clone() };
        let (scheme, rest) = mirror.split_once("://").ok_or_else(refused)?;
        let (host, folder) = rest.split_once('/').unwrap_or((rest, ""));
        let folder = folder.trim_matches('/');
        let plain = |text: &str| {
            text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_/:[]".contains(&byte))
        };
        if !matches!(scheme, "http" | "https") || host.is_empty() || !plain(host) || !plain(folder)
        {
            return Err(refused());
        }
        let repository =
            if folder.is_empty() { repository.clone() } else { format!("{folder}/{repository}") };
        Ok(Endpoint { origin: format!("{scheme}://{host}"), repository, host: host.to_owned() })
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
        let reference = Reference::parse(reference).unwrap();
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
