//! Parses and validates image references. A valid reference needs no escaping in a URL or in a
//! message.

use super::{ImageError, digest::Digest};
use redis_conformance_base::image::{ImageRef, is_registry};
use std::fmt;

const MAX_REPOSITORY_LENGTH: usize = 255;
const MAX_TAG_LENGTH: usize = 128;

/// The validated name of an image in a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CheckedImageRef {
    /// The host of the registry. The default is `docker.io`.
    pub(super) registry: String,
    /// The path in the registry: `library/redis` for the image `redis`.
    pub(super) repository: String,
    /// The tag. It is `latest` if the reference has neither a tag nor a digest.
    pub(super) tag: Option<String>,
    /// The digest, which takes precedence over the tag.
    pub(super) digest: Option<Digest>,
}

impl CheckedImageRef {
    /// Parses the `image` of a container.
    pub(super) fn parse(text: &str) -> Result<Self, ImageError> {
        let invalid = |reason| ImageError::Reference { reference: text.to_owned(), reason };
        let ImageRef { registry, repository, mut tag, digest } = ImageRef::parse(text);

        if !is_registry(&registry) {
            return Err(invalid("its registry is not the name of a host"));
        }
        if repository.chars().any(char::is_uppercase) {
            return Err(invalid("a repository is written in lower-case letters"));
        }
        if repository.len() > MAX_REPOSITORY_LENGTH || !repository.split('/').all(is_path_component)
        {
            return Err(invalid(
                "its repository may have lower-case letters and digits, with `.`, `_`, `-` or `/` \
                 between them",
            ));
        }
        if tag.as_deref().is_some_and(|tag| !is_tag(tag)) {
            return Err(invalid("a tag has at most 128 letters, digits, `.`, `_` or `-`"));
        }
        let parsed_digest = digest.as_deref().and_then(Digest::parse);
        if digest.is_some() && parsed_digest.is_none() {
            return Err(invalid("its digest is not `sha256:` and 64 digits"));
        }

        if tag.is_none() && digest.is_none() {
            tag = Some("latest".to_owned());
        }
        Ok(Self { registry, repository, tag, digest: parsed_digest })
    }

    /// Returns the name under which the registry has the manifest: the digest, or else the tag.
    pub(super) fn digest_or_tag(&self) -> String {
        match &self.digest {
            Some(digest) => digest.to_string(),
            None => self.tag.clone().unwrap_or_default(),
        }
    }
}

impl fmt::Display for CheckedImageRef {
    /// Writes the full name, such as `docker.io/library/redis:7`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        if let Some(digest) = &self.digest {
            write!(f, "@{digest}")?;
        }
        Ok(())
    }
}

/// Whether the text is valid between the slashes of a repository: words of lower-case letters and
/// digits, separated by one `.`, one or two `_`, or any number of `-`.
fn is_path_component(text: &str) -> bool {
    let is_word_byte = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = text.as_bytes();
    bytes.first().is_some_and(is_word_byte)
        && bytes.last().is_some_and(is_word_byte)
        && bytes.split(is_word_byte).all(is_separator)
}

fn is_separator(bytes: &[u8]) -> bool {
    matches!(bytes, b"" | b"." | b"_" | b"__") || bytes.iter().all(|byte| *byte == b'-')
}

/// Whether the text is a valid tag: letters, digits and `_`, and also `.` and `-` after the first
/// character.
pub(super) fn is_tag(text: &str) -> bool {
    let is_word_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    text.len() <= MAX_TAG_LENGTH
        && text.bytes().next().is_some_and(is_word_byte)
        && text.bytes().all(|byte| is_word_byte(byte) || matches!(byte, b'.' | b'-'))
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
        assert_eq!(CheckedImageRef::parse(text).unwrap().to_string(), full);
    }

    #[test]
    fn a_digest_decides_where_there_is_a_tag_too() {
        let digest = Digest::from_content(b"");
        let reference = CheckedImageRef::parse(&format!("ghcr.io/x/y:3@{digest}")).unwrap();
        assert_eq!(
            (reference.digest_or_tag(), reference.to_string()),
            (digest.to_string(), format!("ghcr.io/x/y:3@{digest}"))
        );
        assert_eq!(CheckedImageRef::parse(&format!("ghcr.io/x/y@{digest}")).unwrap().tag, None);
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
        let message = CheckedImageRef::parse(text).unwrap_err().to_string();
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
        let (accepted, digest) = (Cell::new(0), format!("@{}", Digest::from_content(b"")));
        let config = redis_conformance_testing::seeded(20000);
        proptest!(config, |(parts in vec(select(PARTS), 1..8), has_digest in prop::bool::weighted(0.25))| {
            let text = parts.concat() + if has_digest { digest.as_str() } else { "" };
            if let Ok(reference) = CheckedImageRef::parse(&text) {
                accepted.update(|count| count + 1);
                let full = reference.to_string();
                let path = format!("/{}/{}/", reference.repository, reference.digest_or_tag());
                prop_assert!(full.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"./:@_-[]".contains(&byte)), "{full:?}");
                prop_assert!(!path.contains("/../"), "{full:?}");
                prop_assert_eq!(CheckedImageRef::parse(&full).unwrap(), reference);
            }
        });
        assert!(accepted.get() > 500, "only {} of all were references", accepted.get());
    }
}
