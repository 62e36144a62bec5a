//! Why there is no image. Each message says what happened, where, and what to do; none holds a
//! password or a token.

use crate::manifest::ImageRef;
use std::{
    fmt, io,
    path::{Path, PathBuf},
    time::Duration,
};

/// Why an image cannot be had.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// It cannot be the name of an image.
    #[error("`{reference}` is not the name of an image: {reason}")]
    Reference {
        /// As it was given.
        reference: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// A mirror's address cannot be used.
    #[error(
        "the mirror of {registry} has no usable address; write it as `https://HOST[:PORT][/FOLDER]`, without a login"
    )]
    Mirror {
        /// The registry that it stands for.
        registry: String,
    },
    /// What a mirror is to stand for is no registry.
    #[error(
        "`{registry}` is not the name of a registry; write it under `mirrors` as in the names of \
         images, such as `docker.io`"
    )]
    Mirrored {
        /// As it was given.
        registry: String,
    },
    /// A file of certificates cannot be used.
    #[error("the certificates in {} cannot be used: {reason}", file.display())]
    Authority {
        /// The file.
        file: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// It is not in the cache, and no registry may be asked.
    #[error(
        "{reference} is not in the cache, and {reason}; pull it first, while the registry can be \
         reached"
    )]
    NotCached {
        /// The image.
        reference: String,
        /// Why it is not pulled.
        reason: &'static str,
    },
    /// There is no connection to the registry.
    #[error("the registry {host} cannot be reached: {reason}")]
    Unreachable {
        /// The registry.
        host: String,
        /// What went wrong, and what to do.
        reason: String,
    },
    /// The connection broke each time.
    #[error(
        "the connection to the registry {host} broke several times; check the network, and try \
         again"
    )]
    Interrupted {
        /// The registry.
        host: String,
    },
    /// The registry stopped to answer.
    #[error("the registry {host} sent nothing for {} s; try again", silence.as_secs())]
    Silent {
        /// The registry.
        host: String,
        /// How long it was waited for.
        silence: Duration,
    },
    /// The registry wants to know who asks, or refuses whom it knows.
    #[error("{host} does not give {reference} {}; run `docker login {host}` or `podman login {host}`, or check the image's name",
        if *known { "to the user who is logged in" } else { "without a login" })]
    Login {
        /// The registry.
        host: String,
        /// The image.
        reference: String,
        /// Whether a login was found and sent.
        known: bool,
    },
    /// A login that exists cannot be read.
    #[error("the stored login for {host} is damaged; run `docker login {host}` again")]
    Credentials {
        /// The registry.
        host: String,
    },
    /// The registry has no such image.
    #[error("{host} has no image {reference}{}", Hint { reference, near })]
    Unknown {
        /// The registry.
        host: String,
        /// The image.
        reference: String,
        /// Tags of the same repository that are called nearly so.
        near: Vec<String>,
    },
    /// The registry has sent enough for now.
    #[error("{host} refuses more pulls for now (status 429); {}",
        if *known { "wait, or use a mirror" } else { "wait, or run `docker login`: users who are logged in may pull more" })]
    Limit {
        /// The registry.
        host: String,
        /// Whether a login was found and sent.
        known: bool,
    },
    /// The registry has trouble of its own.
    #[error("{host} answers {reference} with status {status}{}; {}", code.as_deref().map(|code| format!(" ({code})")).unwrap_or_default(),
        if *status < 500 { "check the registry's address" } else { "try again later" })]
    Status {
        /// The registry.
        host: String,
        /// The image.
        reference: String,
        /// The HTTP status.
        status: u16,
        /// The registry's own code: `TOOMANYREQUESTS`.
        code: Option<String>,
    },
    /// What came is not what was asked for.
    #[error(
        "{host} sent damaged data for {reference}: {reason}; try again, and if it stays so, push \
         the image again"
    )]
    Damaged {
        /// The registry.
        host: String,
        /// The image.
        reference: String,
        /// Which data, and what is wrong.
        reason: String,
    },
    /// It was made for other machines.
    #[error("{reference} has no image for {wanted}{}", if there.is_empty() { String::new() } else { format!(", only for {}", there.join(", ")) })]
    Platform {
        /// The image.
        reference: String,
        /// This machine: `linux/amd64`.
        wanted: String,
        /// What the image was made for.
        there: Vec<String>,
    },
    /// It is not an image that can be run.
    #[error("{reference} cannot be run: {reason}")]
    Unsupported {
        /// The image.
        reference: String,
        /// Why, and what to do.
        reason: String,
    },
    /// One of its layers cannot be unpacked.
    #[error("a layer of {reference} cannot be unpacked: {reason}")]
    Layer {
        /// The image.
        reference: String,
        /// The entry, and what is wrong with it.
        reason: String,
    },
    /// An archive of images cannot be read.
    #[error(
        "the archive holds no images that can be used: {reason}; write one with `docker save \
         --output FILE IMAGE`"
    )]
    Archive {
        /// What is wrong with it.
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
        /// Docker's words.
        reason: String,
    },
    /// There is no room for it.
    #[error("no space is left for {reference} in {}; remove images with `redis-conformance images rm`, or make room", directory.display())]
    Full {
        /// The image.
        reference: String,
        /// The cache.
        directory: PathBuf,
    },
    /// The cache cannot be used.
    #[error("the image cache {} cannot be used", directory.display())]
    Cache {
        /// Where it lies.
        directory: PathBuf,
        /// The system's words.
        #[source]
        cause: io::Error,
    },
}

impl ImageError {
    /// What it means that something of `reference` cannot be written to the cache.
    pub(super) fn writing(reference: &impl ToString, cache: &Path, cause: io::Error) -> Self {
        match cause.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Self::Full { reference: reference.to_string(), directory: cache.to_owned() }
            }
            _ => Self::Cache { directory: cache.to_owned(), cause },
        }
    }

    /// Whether the registry gave no answer, so that another try may help, or an image of the cache.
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

/// The advice for an image that its registry lacks.
struct Hint<'a> {
    reference: &'a str,
    near: &'a [String],
}

impl fmt::Display for Hint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(copy) = ImageRef::parse(self.reference).withdrawn_to() {
            return write!(
                f,
                "; its publisher has withdrawn all version tags. Use `{copy}` for now; it gets no \
                 updates"
            );
        }
        match self.near {
            [] => f.write_str("; check its name and tag"),
            near => write!(f, "; did you mean the tag {}?", near.join(" or ")),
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
