//! Interprets image references: recognizes the official images, and validates the names of the
//! images that we build.

use redis_conformance_base::image::{ImageFamily, ImageRef};

const MAX_TAG_LENGTH: usize = 128;

/// Whether this is the official Redis image, from Docker Hub or from a mirror.
pub(super) fn is_official_redis(image: &ImageRef) -> bool {
    image.family() == Some(ImageFamily::Redis)
}

/// Whether this is the official Valkey image, which is laid out like the Redis image.
pub(super) fn is_valkey(image: &ImageRef) -> bool {
    image.family() == Some(ImageFamily::Valkey)
}

/// The names under which an image archive (a tar file for `docker load`) stores its image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ImageNames {
    /// The form that containerd and the kubelet use: `docker.io/library/redis:7-alpine`.
    pub(super) full: String,
    /// The form that Docker and people use: `redis:7-alpine`.
    pub(super) familiar: String,
    /// The tag alone: `7-alpine`.
    pub(super) tag: String,
}

/// Parses the reference for an image that we build. The error says why it is not a valid name.
pub(super) fn parse_names(reference: &str) -> Result<ImageNames, &'static str> {
    let mut image = ImageRef::parse(reference);
    if image.digest.is_some() {
        return Err(
            "a digest is that of one content only, and this one's is another; leave it out",
        );
    }

    let tag = image.tag.get_or_insert_with(|| "latest".into()).clone();
    if !is_valid_tag(&tag) {
        return Err("a tag is of letters, digits, `_`, `.` and `-`, at most 128 of them");
    }

    if !image.repository.split('/').all(is_valid_path_component) {
        return Err(
            "a name is of lower-case letters, digits, `_`, `.` and `-`, in parts between `/`",
        );
    }

    Ok(ImageNames { full: image.full(), familiar: image.to_string(), tag })
}

fn is_valid_tag(tag: &str) -> bool {
    let is_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let has_valid_letters = tag.chars().all(|letter| is_word(letter) || ".-".contains(letter));
    tag.len() <= MAX_TAG_LENGTH && tag.starts_with(is_word) && has_valid_letters
}

fn is_valid_path_component(component: &str) -> bool {
    let has_valid_ends =
        component.starts_with(is_lowercase_or_digit) && component.ends_with(is_lowercase_or_digit);
    let has_valid_letters =
        component.chars().all(|letter| is_lowercase_or_digit(letter) || "._-".contains(letter));
    has_valid_ends && has_valid_letters
}

fn is_lowercase_or_digit(letter: char) -> bool {
    letter.is_ascii_lowercase() || letter.is_ascii_digit()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis", true)]
    #[case("redis:7.2", true)]
    #[case("docker.io/redis:7", true)]
    #[case("docker.io/library/redis:7", true)]
    #[case("registry.example.org:5000/library/redis:7", true)]
    #[case("public.ecr.aws/docker/library/redis:8.10.1-alpine", true)]
    #[case("localhost:5000/redis@sha256:0123", true)]
    #[case("bitnami/redis:7.2", false)]
    #[case("quay.io/opstree/redis:v7", false)]
    #[case("redis-exporter:1", false)]
    fn the_official_image_has_many_addresses(#[case] image: &str, #[case] official: bool) {
        assert_eq!(is_official_redis(&ImageRef::parse(image)), official);
    }

    #[rstest]
    #[case("redis", "docker.io/library/redis:latest", "redis:latest")]
    #[case("redis:7-alpine", "docker.io/library/redis:7-alpine", "redis:7-alpine")]
    #[case("docker.io/redis:7", "docker.io/library/redis:7", "redis:7")]
    #[case("index.docker.io/library/redis:7", "docker.io/library/redis:7", "redis:7")]
    #[case("bitnami/redis:7.2", "docker.io/bitnami/redis:7.2", "bitnami/redis:7.2")]
    #[case("localhost:5000/redis", "localhost:5000/redis:latest", "localhost:5000/redis:latest")]
    #[case(
        "ghcr.io/a/b_c/redis:v1.0_x-y",
        "ghcr.io/a/b_c/redis:v1.0_x-y",
        "ghcr.io/a/b_c/redis:v1.0_x-y"
    )]
    fn an_image_is_called_in_full_and_as_people_do(
        #[case] text: &str,
        #[case] full: &str,
        #[case] familiar: &str,
    ) {
        let tag = full.rsplit(':').next().unwrap_or_default().to_owned();
        assert_eq!(
            parse_names(text),
            Ok(ImageNames { full: full.into(), familiar: familiar.into(), tag })
        );
    }

    #[rstest]
    #[case("redis@sha256:0123", "digest")]
    #[case("redis:7@sha256:0123", "digest")]
    #[case("redis:", "tag")]
    #[case("redis:-1", "tag")]
    #[case("redis:a b", "tag")]
    #[case("Redis:7", "lower-case")]
    #[case("mcp-<name>-server:1.0", "lower-case")]
    #[case("a//b", "lower-case")]
    #[case("", "lower-case")]
    fn a_name_that_no_image_can_have_is_refused_with_the_reason(
        #[case] text: &str,
        #[case] reason: &str,
    ) {
        let message = parse_names(text).expect_err("refused");
        assert!(message.contains(reason), "{message}");
    }
}
