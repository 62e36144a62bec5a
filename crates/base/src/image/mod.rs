//! Parses container image references, and recognizes the images of Redis and Valkey.

pub mod mirror;
pub mod pull;
mod tags;

use crate::products;
use std::{fmt, net::Ipv6Addr};
pub use tags::{FileCompatibility, PROTECTED_BUS_SETTING};

/// The parsed `image` field of a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageRef {
    /// The registry's host; `docker.io` if the reference has none.
    pub registry: String,
    /// The path in the registry. On Docker Hub, `redis` becomes `library/redis`.
    pub repository: String,
    /// The tag, without the colon. `None` means `latest`, unless there is a digest.
    pub tag: Option<String>,
    /// The digest, such as `sha256:…`.
    pub digest: Option<String>,
}

/// The images whose entry point and defaults are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageFamily {
    Redis,
    Valkey,
    /// `redis/redis-stack` and `redis/redis-stack-server`.
    Stack,
    Bitnami,
}

/// The owners under which Docker publishes its official images: `library` for all architectures,
/// and one for each architecture.
const OFFICIAL_OWNERS: [&str; 10] = [
    "library", "amd64", "arm32v5", "arm32v6", "arm32v7", "arm64v8", "i386", "ppc64le", "riscv64",
    "s390x",
];
/// Docker's hardened images have the names and tags of the official ones, but another user and
/// entry point, and no shell.
const HARDENED_REGISTRY: &str = "dhi.io";
/// Programs that listen on the port of Redis and hold no data.
const RELAYS: [&str; 9] =
    ["proxy", "envoy", "nginx", "socat", "tunnel", "predixy", "nutcracker", "traefik", "exporter"];

impl ImageRef {
    /// These two images set no working directory and no variables.
    pub fn is_busybox_or_alpine(&self) -> bool {
        matches!(self.repository.as_str(), "library/busybox" | "library/alpine")
    }

    /// Whether this is the official PostgreSQL image, from any registry.
    pub fn is_postgres(&self) -> bool {
        matches!(self.repository.as_str(), "postgres" | "library/postgres")
    }

    /// Returns the family of the image, even if it comes from a mirror. Returns `None` for an image
    /// of any other vendor.
    pub fn family(&self) -> Option<ImageFamily> {
        let owner = self.repository_owner();
        let is_bitnami = owner.is_some_and(|owner| owner.starts_with("bitnami"));

        match self.base() {
            "redis" if self.is_published_by(&OFFICIAL_OWNERS) => Some(ImageFamily::Redis),
            "valkey" if self.is_published_by(&["valkey", "valkey-io"]) => Some(ImageFamily::Valkey),
            "redis-stack" | "redis-stack-server" if owner == Some("redis") => {
                Some(ImageFamily::Stack)
            }
            "redis" | "redis-cluster" | "redis-sentinel" | "valkey" | "valkey-cluster"
            | "valkey-sentinel"
                if is_bitnami =>
            {
                Some(ImageFamily::Bitnami)
            }
            _ => None,
        }
    }

    /// Returns the last but one segment of the repository, such as `bitnami`.
    fn repository_owner(&self) -> Option<&str> {
        self.repository.rsplit('/').nth(1)
    }

    /// Whether one of these owners publishes the image. A name in a private registry, such as
    /// `registry.example.com/redis:7`, may have no owner. It counts if its tag looks official.
    fn is_published_by(&self, owners: &[&str]) -> bool {
        match self.repository_owner() {
            Some(owner) => owners.contains(&owner),
            None => self.registry != HARDENED_REGISTRY && self.has_official_tag(),
        }
    }

    /// Whether this is the official image of Redis or of Valkey. The two are built alike.
    pub fn is_official(&self) -> bool {
        matches!(self.family(), Some(ImageFamily::Redis | ImageFamily::Valkey))
    }

    /// Returns the number with which the tag begins.
    pub fn major(&self) -> Option<u32> {
        self.tag.as_deref()?.split(['.', '-']).next()?.parse().ok()
    }

    /// Whether the tag looks like a tag of the official image. That is the only hint whether
    /// `redis` in a private registry is a copy of the official image, or another image with the
    /// same name.
    fn has_official_tag(&self) -> bool {
        match &self.tag {
            // Official tags look like `alpine` or `7.2`. The range holds the plausible major
            // versions of Redis, so it excludes an in-house tag such as `1.0` or `2024.1`.
            Some(tag) => tag.starts_with("alpine") || matches!(self.major(), Some(3..=20)),
            // An image without a tag counts only if it is pinned by a digest.
            None => self.digest.is_some(),
        }
    }

    /// Whether the name is that of a server such as Dragonfly, which speaks the protocol of Redis
    /// but is configured differently.
    pub fn is_other_server(&self) -> bool {
        products::is_other_server(self.base())
    }

    /// Whether the name is that of a proxy or of another program in `RELAYS`.
    pub fn is_relay(&self) -> bool {
        RELAYS.iter().any(|name| self.base().contains(name))
    }

    /// Parses an image reference. This never fails: any malformed part ends up in `repository`.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let text = text.trim();
        let (name_and_tag, digest) = match text.split_once('@') {
            Some((name_and_tag, digest)) => (name_and_tag, Some(digest.to_owned())),
            None => (text, None),
        };

        // In `localhost:5000/redis`, the colon belongs to the registry's port and starts no tag.
        let (name, tag) = match name_and_tag.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag.to_owned())),
            _ => (name_and_tag, None),
        };

        let (registry, path) = match name.split_once('/') {
            Some(("index.docker.io", path)) => ("docker.io", path),
            Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
            _ => ("docker.io", name),
        };

        let is_in_library = registry == "docker.io" && !path.contains('/');
        let repository = if is_in_library { format!("library/{path}") } else { path.to_owned() };
        Self { registry: registry.to_owned(), repository, tag, digest }
    }

    /// Returns the name by which containerd and the kubelet know a tagged image, such as
    /// `docker.io/library/redis:7-alpine`.
    #[must_use]
    pub fn full(&self) -> String {
        format!("{}/{}:{}", self.registry, self.repository, self.tag.as_deref().unwrap_or("latest"))
    }

    /// Whether the reference means the newest image: it has no digest, and its tag is `latest` or
    /// missing.
    #[must_use]
    pub fn is_latest(&self) -> bool {
        self.digest.is_none() && self.tag.as_deref().is_none_or(|tag| tag == "latest")
    }

    /// Returns the repository as people write it, without the `library/` prefix of Docker Hub and of
    /// its mirror at Amazon.
    pub fn short_repository(&self) -> &str {
        match self.repository.strip_prefix("library/").unwrap_or(&self.repository) {
            "docker/library/redis" => "redis",
            repository => repository,
        }
    }

    /// Returns the last segment of the repository, such as `redis`.
    #[must_use]
    pub fn base(&self) -> &str {
        self.repository.rsplit('/').next().unwrap_or_default()
    }
}

impl fmt::Display for ImageRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.registry.as_str(), self.repository.strip_prefix("library/")) {
            ("docker.io", Some(name)) => f.write_str(name)?,
            ("docker.io", None) => f.write_str(&self.repository)?,
            (registry, _) => write!(f, "{registry}/{}", self.repository)?,
        }
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        if let Some(digest) = &self.digest {
            write!(f, "@{digest}")?;
        }
        Ok(())
    }
}

/// Whether the text is a host with an optional port.
pub fn is_registry(text: &str) -> bool {
    match text.rsplit_once(':') {
        // In `[::1]`, the last colon belongs to the address.
        Some((host, port)) if !port.ends_with(']') => is_host(host) && is_port(port),
        _ => is_host(text),
    }
}

/// Whether the text is a host name, an IPv4 address, or an IPv6 address in brackets.
fn is_host(text: &str) -> bool {
    let in_brackets = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    match in_brackets {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => text.split('.').all(is_dns_label),
    }
}

fn is_dns_label(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn is_port(text: &str) -> bool {
    // `parse` alone would accept a leading `+`.
    text.bytes().all(|byte| byte.is_ascii_digit()) && text.parse::<u16>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis", "docker.io", "library/redis", None, None)]
    #[case("redis:7-alpine", "docker.io", "library/redis", Some("7-alpine"), None)]
    #[case("docker.io/library/redis:7", "docker.io", "library/redis", Some("7"), None)]
    #[case(
        "bitnami/redis:7.2.4-debian-12-r0",
        "docker.io",
        "bitnami/redis",
        Some("7.2.4-debian-12-r0"),
        None
    )]
    #[case("localhost:5000/redis", "localhost:5000", "redis", None, None)]
    #[case("registry.k8s.io/redis:e2e", "registry.k8s.io", "redis", Some("e2e"), None)]
    #[case("ghcr.io/a/b/redis:1@sha256:ab", "ghcr.io", "a/b/redis", Some("1"), Some("sha256:ab"))]
    fn a_reference_is_taken_apart(
        #[case] text: &str,
        #[case] registry: &str,
        #[case] repository: &str,
        #[case] tag: Option<&str>,
        #[case] digest: Option<&str>,
    ) {
        let image = ImageRef::parse(text);
        assert_eq!((image.registry.as_str(), image.repository.as_str()), (registry, repository));
        assert_eq!((image.tag.as_deref(), image.digest.as_deref()), (tag, digest));
    }

    #[rstest]
    #[case("mirror.example/redis:7.2-alpine", Some(ImageFamily::Redis))]
    #[case("registry.example/redis:v1", None)]
    #[case("dhi.io/redis:8.8", None)]
    #[case("registry.example/redis", None)]
    #[case("quay.io/opstree/redis:7.0", None)]
    #[case("mirror.example/hub/valkey/valkey:8", Some(ImageFamily::Valkey))]
    #[case("ghcr.io/valkey-io/valkey:8.1", Some(ImageFamily::Valkey))]
    #[case("mirror.example/valkey:8-alpine", Some(ImageFamily::Valkey))]
    #[case("registry.example/shop/valkey:8", None)]
    #[case("arm64v8/redis:7", Some(ImageFamily::Redis))]
    #[case("bitnamilegacy/redis:7.4", Some(ImageFamily::Bitnami))]
    #[case("bitnami/redis-exporter:1", None)]
    #[case("redis/redis-stack-server", Some(ImageFamily::Stack))]
    fn only_a_known_image_has_a_family(#[case] image: &str, #[case] family: Option<ImageFamily>) {
        assert_eq!(ImageRef::parse(image).family(), family);
    }

    #[rstest]
    #[case("postgres:15-alpine", true)]
    #[case("docker.io/library/postgres", true)]
    #[case("bitnami/postgresql:15", false)]
    fn postgres_is_known_by_its_repository(#[case] image: &str, #[case] expected: bool) {
        assert_eq!(ImageRef::parse(image).is_postgres(), expected);
    }

    #[test]
    fn a_reference_is_shown_in_its_short_form() {
        assert_eq!(ImageRef::parse("docker.io/library/redis:7").to_string(), "redis:7");
        assert_eq!(
            ImageRef::parse("ghcr.io/a/redis@sha256:1").to_string(),
            "ghcr.io/a/redis@sha256:1"
        );
    }
}
