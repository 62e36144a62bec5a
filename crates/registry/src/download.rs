//! Downloads one blob (a layer or the configuration of an image) from a registry, and resumes at
//! the same offset when the connection breaks.

use super::{
    ImageError,
    manifest::Descriptor,
    registry::{RECONNECT_PAUSES, Registry},
};
use redis_conformance_base::wait;
use std::io::{self, Read};
use ureq::BodyReader;

/// A reader of a blob in a registry. Each error of `read` wraps an [`ImageError`].
pub(super) struct Download<'a> {
    registry: &'a Registry,
    blob: &'a Descriptor,
    /// The response that is being read. `None` if the next read needs a new request.
    body: Option<BodyReader<'static>>,
    /// The number of bytes that were read so far.
    received: u64,
}

impl<'a> Download<'a> {
    /// Prepares the download. The first read sends the request.
    pub(super) fn new(registry: &'a Registry, blob: &'a Descriptor) -> Self {
        Self { registry, blob, body: None, received: 0 }
    }

    /// Requests the bytes that are still missing.
    fn connect(&self) -> Result<BodyReader<'static>, ImageError> {
        let response = self.registry.request_blob(&self.blob.digest, self.received)?;
        let mut body = response.body.into_reader();

        // A registry that ignores the range sends the blob from its start.
        let mut already_received = body.by_ref().take(self.received - response.offset);
        io::copy(&mut already_received, &mut io::sink())
            .map_err(|error| self.registry.connection.io_error(&error))?;
        Ok(body)
    }

    /// Makes one attempt to read. The connection is kept only if it delivered bytes.
    fn read_once(&mut self, buffer: &mut [u8]) -> Result<usize, ImageError> {
        let mut body = match self.body.take() {
            Some(body) => body,
            None => self.connect()?,
        };

        let length = loop {
            match body.read(buffer) {
                Ok(length) => break length,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // Only the end of the response is missing. The digest shows if the blob is intact.
                Err(_) if self.received >= self.blob.size => break 0,
                Err(error) => return Err(self.registry.connection.io_error(&error)),
            }
        };

        if length > 0 {
            self.received += length as u64;
            self.body = Some(body);
        }
        Ok(length)
    }

    /// Whether a new connection may deliver more than this attempt did.
    fn may_resume(&self, attempt: &Result<usize, ImageError>) -> bool {
        match attempt {
            // A response without `Content-Length` ends without an error when it is cut off.
            Ok(length) => *length == 0 && self.received < self.blob.size,
            Err(ImageError::Interrupted { .. }) => true,
            // If the host has sent nothing yet, it is down, and a second timeout would not help.
            Err(ImageError::Silent { .. } | ImageError::Unreachable { .. }) => self.received > 0,
            Err(_) => false,
        }
    }
}

impl Read for Download<'_> {
    /// Each call gets the full number of attempts, so a download that makes progress never gives
    /// up.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut attempt = self.read_once(buffer);
        for pause in RECONNECT_PAUSES {
            if !self.may_resume(&attempt) {
                break;
            }
            tracing::warn!(
                blob = %self.blob.digest,
                received = self.received,
                ?pause,
                "the download broke, and is resumed"
            );
            wait::block(pause);
            attempt = self.read_once(buffer);
        }
        attempt.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Registries,
        digest::Digest,
        fake::{FakeRegistry, RecordedRequest},
        login::RegistryLogin,
        reference::CheckedImageRef,
    };
    use rstest::rstest;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const CONTENT: &[u8] = b"0123456789";

    fn download(fake: &FakeRegistry) -> io::Result<Vec<u8>> {
        let reference = CheckedImageRef::parse(&format!("{}/x:1", fake.host)).unwrap();
        let registry =
            Registry::new(&Registries::default(), &reference, RegistryLogin::default()).unwrap();
        let blob = serde_json::from_value(
            serde_json::json!({ "digest": Digest::from_content(CONTENT), "size": CONTENT.len() }),
        )
        .unwrap();
        let mut content = Vec::new();
        Download::new(&registry, &blob).read_to_end(&mut content)?;
        Ok(content)
    }

    fn offset(request: &RecordedRequest) -> usize {
        request.headers.get("range").map_or(0, |range| {
            range.trim_start_matches("bytes=").trim_end_matches('-').parse().unwrap()
        })
    }

    #[rstest]
    fn a_download_that_makes_progress_is_resumed_however_often_it_breaks(
        #[values(1, 4, 9)] piece: usize,
    ) {
        let fake = FakeRegistry::start();
        fake.respond_with(move |request| {
            let rest = &CONTENT[offset(request)..];
            Some((
                206,
                vec![("Content-Length", rest.len().to_string())],
                rest[..piece.min(rest.len())].to_vec(),
            ))
        });
        assert_eq!(download(&fake).unwrap(), CONTENT);
        assert_eq!(
            Vec::from_iter(fake.take_requests().iter().map(offset)),
            Vec::from_iter((0..CONTENT.len()).step_by(piece))
        );
    }

    #[test]
    fn a_registry_that_ignores_the_range_sends_all_again() {
        let (fake, requests) = (FakeRegistry::start(), AtomicUsize::new(0));
        fake.respond_with(move |_| {
            let length =
                if requests.fetch_add(1, Ordering::Relaxed) == 0 { 5 } else { CONTENT.len() };
            Some((
                200,
                vec![("Content-Length", CONTENT.len().to_string())],
                CONTENT[..length].to_vec(),
            ))
        });
        assert_eq!(download(&fake).unwrap(), CONTENT);
    }

    #[test]
    fn a_download_without_progress_is_given_up() {
        let fake = FakeRegistry::start();
        fake.respond_with(|_| {
            Some((200, vec![("Content-Length", CONTENT.len().to_string())], CONTENT[..5].to_vec()))
        });
        let error = download(&fake).unwrap_err().downcast::<ImageError>().unwrap();
        assert!(matches!(error, ImageError::Interrupted { .. }), "{error}");
        assert_eq!(fake.take_request_lines().len(), 1 + RECONNECT_PAUSES.len());
    }
}
