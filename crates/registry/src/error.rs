//! The errors of pulling, loading and unpacking an image. Each message says what happened, where,
//! and what to do. No message contains a password or a token.

use redis_conformance_base::image::{ImageRef, mirror::MirrorError};
use std::{
    fmt, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// Why an image is not available.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// The text is not a valid image reference.
    #[error("`{reference}` is not the name of an image: {reason}")]
    Reference {
        /// The text, as it was given.
        reference: String,
        /// The rule that the text breaks.
        reason: &'static str,
    },

    /// A mirror cannot be used.
    #[error(transparent)]
    Mirror(#[from] MirrorError),

    /// A file of CA certificates cannot be used.
    #[error("the certificates in {} cannot be used: {reason}", file.display())]
    Authority {
        /// The file.
        file: PathBuf,
        /// Why the file cannot be used.
        reason: String,
    },

    /// The image is not in the cache, and may not be pulled.
    #[error(
        "{reference} is not in the cache, and {reason}; pull it first, while the registry can be \
         reached"
    )]
    NotCached {
        /// The image.
        reference: String,
        /// Why the image may not be pulled.
        reason: &'static str,
    },

    /// There is no connection to the registry.
    #[error("the registry {host} cannot be reached: {reason}")]
    Unreachable {
        /// The registry.
        host: String,
        /// The cause, and what to do.
        reason: String,
    },

    /// The connection broke on every attempt.
    #[error(
        "the connection to the registry {host} broke several times; check the network, and try \
         again"
    )]
    Interrupted {
        /// The registry.
        host: String,
    },

    /// The registry stopped responding.
    #[error("the registry {host} sent nothing for {} s; try again", silence.as_secs())]
    Silent {
        /// The registry.
        host: String,
        /// The timeout that expired.
        silence: Duration,
    },

    /// The registry requires a login, or refuses the one that was sent.
    #[error(
        "{host} does not give {reference} {}; run `docker login {host}` or `podman login {host}`, \
         or check the image's name",
        if *known { "to the user who is logged in" } else { "without a login" }
    )]
    Login {
        /// The registry.
        host: String,
        /// The image.
        reference: String,
        /// Whether a login was found and sent.
        known: bool,
    },

    /// A stored login cannot be decoded.
    #[error("the stored login for {host} is damaged; run `docker login {host}` again")]
    Credentials {
        /// The registry.
        host: String,
    },

    /// The registry has no such image.
    #[error("{host} has no image {reference}{}", UnknownImageHint { reference, near })]
    Unknown {
        /// The registry.
        host: String,
        /// The image.
        reference: String,
        /// Similar tags of the same repository.
        near: Vec<String>,
    },

    /// The registry's rate limit is reached.
    #[error("{host} refuses more pulls for now (status 429); {}", rate_limit_advice(*known))]
    Limit {
        /// The registry.
        host: String,
        /// Whether a login was found and sent.
        known: bool,
    },

    /// The registry responds with any other error status.
    #[error(
        "{host} answers {reference} with status {status}{}; {}",
        code.as_deref().map_or_default(|code| format!(" ({code})")),
        if *status < 500 { "check the registry's address" } else { "try again later" }
    )]
    Status {
        /// The registry.
        host: String,
        /// The image.
        reference: String,
        /// The HTTP status.
        status: u16,
        /// The registry's own error code, such as `TOOMANYREQUESTS`.
        code: Option<String>,
    },

    /// A manifest or blob has the wrong size or digest.
    #[error(
        "{host} sent damaged data for {reference}: {reason}; try again, and if it stays so, push \
         the image again"
    )]
    Damaged {
        /// The registry.
        host: String,
        /// The image.
        reference: String,
        /// Which data is damaged, and how.
        reason: String,
    },

    /// The image was built only for other platforms.
    #[error(
        "{reference} has no image for {wanted}{}",
        if there.is_empty() { String::new() } else { format!(", only for {}", there.join(", ")) }
    )]
    Platform {
        /// The image.
        reference: String,
        /// The platform of this machine, such as `linux/amd64`.
        wanted: String,
        /// The platforms that the image was built for.
        there: Vec<String>,
    },

    /// The reference does not lead to an image that can be run.
    #[error("{reference} cannot be run: {reason}")]
    Unsupported {
        /// The image.
        reference: String,
        /// The cause, and what to do.
        reason: String,
    },

    /// A layer of the image cannot be unpacked.
    #[error("a layer of {reference} cannot be unpacked: {reason}")]
    Layer {
        /// The image.
        reference: String,
        /// The entry of the layer, and what is wrong with it.
        reason: String,
    },

    /// An archive of images cannot be read.
    #[error(
        "the archive holds no images that can be used: {reason}; write one with `docker save \
         --output FILE IMAGE`"
    )]
    Archive {
        /// Why the archive cannot be used.
        reason: String,
    },

    /// Docker on this machine answers with an error, or hangs.
    #[error(
        "Docker fails to give {reference}: {reason}; restart Docker, or stop it to test the \
         registry's image"
    )]
    Docker {
        /// The image.
        reference: String,
        /// Docker's error message.
        reason: String,
    },

    /// The disk or the user's quota is full.
    #[error(
        "no space is left for {reference} in {}; remove images with `redis-conformance images \
         rm`, or make room",
        directory.display()
    )]
    Full {
        /// The image.
        reference: String,
        /// The directory of the cache.
        directory: PathBuf,
    },

    /// The cache cannot be read or written.
    #[error("the image cache {} cannot be used", directory.display())]
    Cache {
        /// The directory of the cache.
        directory: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
}

impl ImageError {
    /// Converts an I/O error in the cache: to `Full` if space ran out, and otherwise to `Cache`.
    pub(super) fn from_cache_io(reference: &impl ToString, cache: &Path, cause: io::Error) -> Self {
        match cause.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Self::Full { reference: reference.to_string(), directory: cache.to_owned() }
            }
            _ => Self::Cache { directory: cache.to_owned(), cause },
        }
    }

    /// Whether the registry is unavailable for now. Another attempt may then help, and a cached
    /// image may be used instead.
    #[must_use]
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::Interrupted { .. }
            | Self::Silent { .. }
            | Self::Limit { .. } => true,
            Self::Status { status, .. } => *status >= 500,
            _ => false,
        }
    }
}

fn rate_limit_advice(has_login: bool) -> &'static str {
    if has_login {
        "wait, or use a mirror"
    } else {
        "wait, or run `docker login`: users who are logged in may pull more"
    }
}

/// The advice for an image that its registry lacks.
struct UnknownImageHint<'a> {
    reference: &'a str,
    /// Similar tags of the same repository.
    near: &'a [String],
}

impl fmt::Display for UnknownImageHint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Some publishers have withdrawn their version tags, and keep copies under another name.
        if let Some(copy) = ImageRef::parse(self.reference).copy_if_withdrawn() {
            return write!(
                f,
                "; its publisher has withdrawn all version tags. Use `{copy}` for now; it gets no \
                 updates"
            );
        }
        match self.near {
            [] => f.write_str("; check its name and tag"),
            tags => write!(f, "; did you mean the tag {}?", tags.join(" or ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_withdrawn_tag_leads_to_its_copy_and_not_to_another_tag() {
        let reference = "docker.io/bitnami/redis:7.4".to_owned();
        let message = ImageError::Unknown {
            host: "docker.io".into(),
            reference,
            near: vec!["latest".into()],
        }
        .to_string();
        assert!(
            message.contains("Use `bitnamilegacy/redis:7.4`") && !message.contains("latest"),
            "{message}"
        );
    }
}
