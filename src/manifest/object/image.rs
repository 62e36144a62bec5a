//! Reads image references.

use crate::base::products;
use std::fmt;

/// `redis` or `valkey-primary-1`, but not `redis-backup`.
pub(in crate::manifest) fn is_name_of_a_server(name: &str) -> bool {
    const ROLES: [&str; 13] = [
        "", "master", "primary", "replica", "slave", "sentinel", "server", "node", "cache", "db",
        "store", "queue", "cluster",
    ];
    let name = name.to_lowercase();
    let (servers, others): (Vec<&str>, Vec<&str>) = name
        .split(|letter: char| !letter.is_ascii_alphabetic())
        .partition(|word| products::is_redis(word));
    !servers.is_empty() && others.iter().all(|word| ROLES.contains(word))
}

/// A version as an image tag gives it: `7-alpine` has no minor version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The first number.
    pub major: u32,
    /// The second, if the tag has one.
    pub minor: Option<u32>,
    /// The third, if the tag has one.
    pub patch: Option<u32>,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.major)?;
        [self.minor, self.patch].into_iter().flatten().try_for_each(|part| write!(f, ".{part}"))
    }
}

/// An image as a container names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageRef {
    /// `docker.io` where none is written.
    pub registry: String,
    /// `library/redis` for `redis` on Docker's own registry.
    pub repository: String,
    /// Without the colon; `None` where none is written, which means `latest` unless there is a
    /// digest.
    pub tag: Option<String>,
    /// `sha256:…`.
    pub digest: Option<String>,
}

/// The images whose entry point and defaults are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Redis,
    Valkey,
    /// `redis/redis-stack` and its server.
    Stack,
    Bitnami,
}

/// Docker publishes its official images under these names: for all architectures, and for each.
const OFFICIAL_OWNERS: [&str; 10] = [
    "library", "amd64", "arm32v5", "arm32v6", "arm32v7", "arm64v8", "i386", "ppc64le", "riscv64",
    "s390x",
];
/// Programs that listen on the port of Redis and hold no data.
const RELAYS: [&str; 9] =
    ["proxy", "envoy", "nginx", "socat", "tunnel", "predixy", "nutcracker", "traefik", "exporter"];

impl ImageRef {
    /// Whose image it is, straight or from a mirror; `None` for any other vendor.
    pub(crate) fn family(&self) -> Option<Family> {
        let owner = self.repository.rsplit('/').nth(1);
        let is_of = |owners: &[&str]| {
            owner.map_or_else(|| self.has_official_tag(), |owner| owners.contains(&owner))
        };
        let is_of_bitnami = owner.is_some_and(|owner| owner.starts_with("bitnami"));
        match self.base() {
            "redis" if is_of(&OFFICIAL_OWNERS) => Some(Family::Redis),
            "valkey" if is_of(&["valkey", "valkey-io"]) => Some(Family::Valkey),
            "redis-stack" | "redis-stack-server" if owner == Some("redis") => Some(Family::Stack),
            "redis" | "redis-cluster" | "redis-sentinel" | "valkey" | "valkey-cluster"
            | "valkey-sentinel"
                if is_of_bitnami =>
            {
                Some(Family::Bitnami)
            }
            _ => None,
        }
    }

    /// Whether it is the official image of Redis or of Valkey, which are made alike.
    pub(crate) fn is_official(&self) -> bool {
        matches!(self.family(), Some(Family::Redis | Family::Valkey))
    }

    /// The first number of the tag.
    pub(crate) fn major(&self) -> Option<u32> {
        self.tag.as_deref()?.split(['.', '-']).next()?.parse().ok()
    }

    /// A private registry may have a copy of the official image, or an image of its own with the
    /// same name.
    fn has_official_tag(&self) -> bool {
        self.tag.as_deref().map_or(self.digest.is_some(), |tag| {
            tag.starts_with("alpine") || matches!(self.major(), Some(3..=20))
        })
    }

    pub(in crate::manifest) fn is_other_server(&self) -> bool {
        products::is_other_server(self.base())
    }

    pub(in crate::manifest) fn is_relay(&self) -> bool {
        RELAYS.iter().any(|name| self.base().contains(name))
    }

    /// Reads a reference; what is odd about it is kept in the repository's name.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let text = text.trim();
        let (rest, digest) = text
            .split_once('@')
            .map_or((text, None), |(rest, digest)| (rest, Some(digest.to_owned())));
        let (name, tag) = match rest.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => (name, Some(tag.to_owned())),
            _ => (rest, None),
        };
        let (registry, path) = match name.split_once('/') {
            Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
            _ => ("docker.io", name),
        };
        let registry = if registry == "index.docker.io" { "docker.io" } else { registry };
        let library = registry == "docker.io" && !path.contains('/');
        let repository = if library { format!("library/{path}") } else { path.to_owned() };
        Self { registry: registry.to_owned(), repository, tag, digest }
    }

    /// As containerd and the kubelet know a tagged image: `docker.io/library/redis:7-alpine`.
    #[must_use]
    pub fn full(&self) -> String {
        format!("{}/{}:{}", self.registry, self.repository, self.tag.as_deref().unwrap_or("latest"))
    }

    /// Whether it means whatever is newest: `latest`, or neither tag nor digest.
    #[must_use]
    pub fn is_latest(&self) -> bool {
        self.digest.is_none() && self.tag.as_deref().is_none_or(|tag| tag == "latest")
    }

    /// The last part of the repository: `redis`.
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
    #[case("mirror.example/redis:7.2-alpine", Some(Family::Redis))]
    #[case("registry.example/redis:v1", None)]
    #[case("registry.example/redis", None)]
    #[case("quay.io/opstree/redis:7.0", None)]
    #[case("mirror.example/hub/valkey/valkey:8", Some(Family::Valkey))]
    #[case("ghcr.io/valkey-io/valkey:8.1", Some(Family::Valkey))]
    #[case("mirror.example/valkey:8-alpine", Some(Family::Valkey))]
    #[case("registry.example/shop/valkey:8", None)]
    #[case("arm64v8/redis:7", Some(Family::Redis))]
    #[case("bitnamilegacy/redis:7.4", Some(Family::Bitnami))]
    #[case("bitnami/redis-exporter:1", None)]
    #[case("redis/redis-stack-server", Some(Family::Stack))]
    fn only_a_known_image_has_a_family(#[case] image: &str, #[case] family: Option<Family>) {
        assert_eq!(ImageRef::parse(image).family(), family);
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
