//! References to images, checked. What is accepted here can stand in an address and in a message as
//! it is.

use super::{ImageError, digest::Digest};
use crate::manifest::ImageRef;
use std::fmt;

/// The name of an image in a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reference {
    /// `docker.io` where none is written.
    pub(super) registry: String,
    /// `library/redis` for `redis`.
    pub(super) repository: String,
    /// `latest` where neither tag nor digest is written.
    pub(super) tag: Option<String>,
    /// Decides, where there is a tag as well.
    pub(super) digest: Option<Digest>,
}

impl Reference {
    /// Reads a reference as manifests have it.
    pub(super) fn parse(text: &str) -> Result<Self, ImageError> {
        let refused = |reason| ImageError::Reference { reference: text.to_owned(), reason };
        let ImageRef { registry, repository, tag, digest } = ImageRef::parse(text);
        if !is_registry(&registry) {
            return Err(refused("its registry is not the name of a host"));
        }
        if repository.chars().any(char::is_uppercase) {
            return Err(refused("a repository is written in lower-case letters"));
        }
        if repository.len() > 255 || !repository.split('/').all(is_part) {
            return Err(refused(
                "its repository may have lower-case letters and digits, with `.`, `_`, `-` or `/` \
                 between them",
            ));
        }
        if !tag.as_deref().is_none_or(is_tag) {
            return Err(refused("a tag has at most 128 letters, digits, `.`, `_` or `-`"));
        }
        let digest = digest
            .map(|digest| {
                Digest::parse(&digest)
                    .ok_or_else(|| refused("its digest is not `sha256:` and 64 digits"))
            })
            .transpose()?;
        let tag = tag.or_else(|| digest.is_none().then(|| "latest".to_owned()));
        Ok(Self { registry, repository, tag, digest })
    }

    /// What the registry is asked for: the digest, or else the tag.
    pub(super) fn version(&self) -> String {
        self.digest
            .as_ref()
            .map_or_else(|| self.tag.clone().unwrap_or_default(), ToString::to_string)
    }
}

impl fmt::Display for Reference {
    /// In full: `docker.io/library/redis:7`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        self.digest.as_ref().map_or(Ok(()), |digest| write!(f, "@{digest}"))
    }
}

fn is_registry(text: &str) -> bool {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    let name = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    address.map_or_else(
        || host.split('.').all(name),
        |address| address.parse::<std::net::Ipv6Addr>().is_ok(),
    ) && port.is_none_or(|port| {
        port.bytes().all(|byte| byte.is_ascii_digit()) && port.parse::<u16>().is_ok()
    })
}

/// Words of small letters and digits with one `.`, one or two `_`, or any number of `-` between
/// them.
fn is_part(text: &str) -> bool {
    let word = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let between = |run: &[u8]| {
        matches!(run, b"" | b"." | b"_" | b"__") || run.iter().all(|byte| *byte == b'-')
    };
    let bytes = text.as_bytes();
    bytes.first().is_some_and(word)
        && bytes.last().is_some_and(word)
        && bytes.split(word).all(between)
}

pub(super) fn is_tag(text: &str) -> bool {
    let letter = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    text.len() <= 128
        && text.bytes().next().is_some_and(letter)
        && text.bytes().all(|byte| letter(byte) || matches!(byte, b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*, sample::select};
    use rstest::rstest;
    use std::cell::Cell;

    #[rstest]
    #[case("redis", "docker.io/library/redis:latest")]
    #[case("redis:7", "docker.io/library/redis:7")]
    #[case("valkey/valkey:8-alpine", "docker.io/valkey/valkey:8-alpine")]
    #[case("localhost:5000/x", "localhost:5000/x:latest")]
    #[case("[::1]:5000/a__b/c-d.e:V1.2", "[::1]:5000/a__b/c-d.e:V1.2")]
    fn a_reference_is_read_as_docker_reads_it(#[case] text: &str, #[case] full: &str) {
        assert_eq!(Reference::parse(text).unwrap().to_string(), full);
    }

    #[test]
    fn a_digest_decides_where_there_is_a_tag_too() {
        let digest = Digest::of(b"");
        let reference = Reference::parse(&format!("ghcr.io/x/y:3@{digest}")).unwrap();
        assert_eq!(
            (reference.version(), reference.to_string()),
            (digest.to_string(), format!("ghcr.io/x/y:3@{digest}"))
        );
        assert_eq!(Reference::parse(&format!("ghcr.io/x/y@{digest}")).unwrap().tag, None);
    }

    #[rstest]
    #[case("", "its repository may have")]
    #[case("Redis", "a repository is written in lower-case letters")]
    #[case("redis:", "a tag has at most")]
    #[case("redis:a b", "a tag has at most")]
    #[case("redis@sha256:12", "its digest is not")]
    #[case("a//b", "its repository may have")]
    #[case("../b", "its registry is not")]
    #[case("host.example:99999/b", "its registry is not")]
    #[case("https://ghcr.io/x", "its registry is not")]
    #[case("${image}", "its repository may have")]
    fn what_is_no_reference_is_refused_with_the_reason(#[case] text: &str, #[case] reason: &str) {
        let message = Reference::parse(text).unwrap_err().to_string();
        assert!(
            message.starts_with(&format!("`{text}` is not the name of an image: {reason}")),
            "{message}"
        );
    }

    #[test]
    fn whatever_is_accepted_can_stand_in_an_address_and_means_the_same_when_it_is_read_again() {
        const PARTS: &[&str] = &[
            "redis",
            "a.b",
            "localhost",
            ":",
            "/",
            "@",
            "..",
            "-",
            "_",
            "5000",
            "A",
            "?",
            "#",
            "%2f",
            " ",
            "é",
            "[",
            "]",
            "\n",
        ];
        let (accepted, digest) = (Cell::new(0), format!("@{}", Digest::of(b"")));
        let config = crate::seeded(20000);
        proptest!(config, |(parts in vec(select(PARTS), 1..8), has_digest in prop::bool::weighted(0.25))| {
            let text = parts.concat() + if has_digest { digest.as_str() } else { "" };
            if let Ok(reference) = Reference::parse(&text) {
                accepted.update(|count| count + 1);
                let full = reference.to_string();
                let path = format!("/{}/{}/", reference.repository, reference.version());
                prop_assert!(full.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"./:@_-[]".contains(&byte)), "{full:?}");
                prop_assert!(!path.contains("/../"), "{full:?}");
                prop_assert_eq!(Reference::parse(&full).unwrap(), reference);
            }
        });
        assert!(accepted.get() > 500, "only {} of all were references", accepted.get());
    }
}
