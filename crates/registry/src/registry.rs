//! A client for one repository of an image registry. It requests manifests, blobs and tags, logs in
//! when the registry asks for that, and follows redirects. It stores nothing.
//!
//! A manifest lists the blobs of one image: its configuration and its layers. An index lists the
//! manifests of the same image for several platforms.

use super::{
    ImageError,
    connection::{Method, RegistryConnection},
    digest::Digest,
    login::{AuthChallenge, RegistryLogin},
    manifest::ACCEPTED_MEDIA_TYPES,
    redirects::{FinalResponse, follow_redirects},
    reference::{CheckedImageRef, is_tag},
    registries::{Registries, RepositoryEndpoint},
    suggestions::similar_tags,
};
use redis_conformance_base::wait;
use serde::Deserialize;
use std::{cell::RefCell, time::Duration};
use ureq::{
    Body,
    http::{Response, StatusCode, header},
};

/// The largest manifest that registries accept. It is also our limit for a list of tags.
const MAX_MANIFEST_BYTES: u64 = 4 << 20;

/// The pauses before each further attempt after a connection broke.
pub(super) const RECONNECT_PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];

/// A client for the repository of one image reference.
pub(super) struct Registry {
    pub(super) connection: RegistryConnection,
    endpoint: RepositoryEndpoint,
    login: RefCell<RegistryLogin>,
}

/// A manifest or an index, as the registry sent it.
#[derive(Debug)]
pub(super) struct FetchedManifest {
    pub(super) digest: Digest,
    pub(super) bytes: Vec<u8>,
}

/// The response to a request for a blob.
pub(super) struct BlobResponse {
    pub(super) body: Body,
    /// The offset in the blob at which `body` begins. It is 0 if the registry ignored the range.
    pub(super) offset: u64,
}

impl Registry {
    /// Sets up the client, without connecting yet.
    pub(super) fn new(
        registries: &Registries,
        reference: &CheckedImageRef,
        login: RegistryLogin,
    ) -> Result<Self, ImageError> {
        let endpoint = registries.endpoint(reference)?;
        Ok(Self {
            connection: RegistryConnection::new(registries, &endpoint, reference)?,
            endpoint,
            login: RefCell::new(login),
        })
    }

    /// Returns the digest that `digest_or_tag` points to now. It sends a `HEAD` request, which
    /// Docker Hub does not count as a pull.
    pub(super) fn fetch_digest(&self, digest_or_tag: &str) -> Result<Digest, ImageError> {
        let path = format!("manifests/{digest_or_tag}");
        let response =
            retry_if_interrupted(|| self.request(Method::Head, &path, ACCEPTED_MEDIA_TYPES))?;

        let digest_header = response.headers().get("docker-content-digest");
        match digest_header.and_then(|value| Digest::parse(value.to_str().ok()?)) {
            Some(digest) => Ok(digest),
            // Not all registries send the header.
            None => Ok(self.fetch_manifest(digest_or_tag)?.digest),
        }
    }

    /// Fetches a manifest or an index. If `digest_or_tag` is a digest, the content must have that
    /// digest.
    pub(super) fn fetch_manifest(
        &self,
        digest_or_tag: &str,
    ) -> Result<FetchedManifest, ImageError> {
        let bytes = retry_if_interrupted(|| self.download_manifest_once(digest_or_tag))?;
        let digest = Digest::from_content(&bytes);
        if Digest::parse(digest_or_tag).is_some_and(|wanted| wanted != digest) {
            return Err(self
                .connection
                .damaged_error(format!("its manifest is not {digest_or_tag}")));
        }
        Ok(FetchedManifest { digest, bytes })
    }

    fn download_manifest_once(&self, digest_or_tag: &str) -> Result<Vec<u8>, ImageError> {
        let mut response =
            self.request(Method::Get, &format!("manifests/{digest_or_tag}"), ACCEPTED_MEDIA_TYPES)?;
        let bytes = response.body_mut().with_config().limit(MAX_MANIFEST_BYTES).read_to_vec();
        bytes.map_err(|error| self.connection.io_error(&error.into_io()))
    }

    /// Requests a blob from `offset` on. The registry may send the whole blob instead.
    pub(super) fn request_blob(
        &self,
        digest: &Digest,
        offset: u64,
    ) -> Result<BlobResponse, ImageError> {
        let method = if offset == 0 { Method::Get } else { Method::GetFrom(offset) };
        let response = self.request(method, &format!("blobs/{digest}"), "*/*")?;
        let body_offset = if response.status() == StatusCode::PARTIAL_CONTENT { offset } else { 0 };
        Ok(BlobResponse { body: response.into_body(), offset: body_offset })
    }

    /// Adds the tags that are similar to `tag` to an error that says that there is no such image.
    /// Any other error is returned unchanged.
    pub(super) fn with_similar_tags(&self, error: ImageError, tag: &str) -> ImageError {
        let ImageError::Unknown { host, reference, .. } = error else { return error };
        let mut tags = self.list_tags().unwrap_or_default();
        tags.retain(|listed| is_tag(listed));
        ImageError::Unknown { host, reference, near: similar_tags(tag, tags) }
    }

    /// Returns the tags of the repository, or `None` if the registry does not list them.
    fn list_tags(&self) -> Option<Vec<String>> {
        #[derive(Deserialize)]
        struct TagList {
            tags: Option<Vec<String>>,
        }

        let mut response = self.request(Method::Get, "tags/list", "application/json").ok()?;
        let text =
            response.body_mut().with_config().limit(MAX_MANIFEST_BYTES).read_to_string().ok()?;
        serde_json::from_str::<TagList>(&text).ok()?.tags
    }

    /// Requests `path` below the repository, and logs in if the registry asks for that. A response
    /// whose status is not a success becomes an error.
    fn request(
        &self,
        method: Method,
        path: &str,
        accept: &str,
    ) -> Result<Response<Body>, ImageError> {
        let url = format!("{}/v2/{}/{path}", self.endpoint.origin, self.endpoint.repository);
        let mut response = self.send_with_redirects(method, &url, accept)?;

        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(challenge) = preferred_challenge(&response)
        {
            self.login.borrow_mut().answer_challenge(
                &self.connection,
                &self.endpoint,
                &challenge,
            )?;
            response = self.send_with_redirects(method, &url, accept)?;
        }

        if !response.status().is_success() {
            let has_login = self.login.borrow().has_credential();
            return Err(self.connection.status_error(response, has_login));
        }
        Ok(response)
    }

    /// Sends a request and follows its redirects. As with Docker, the login is sent only to this
    /// registry's own API.
    fn send_with_redirects(
        &self,
        method: Method,
        url: &str,
        accept: &str,
    ) -> Result<Response<Body>, ImageError> {
        let login = self.login.borrow();
        let authorization_for =
            |url: &str| if self.is_own_api(url) { login.authorization() } else { None };
        let FinalResponse { response, url: final_url } =
            follow_redirects(&self.connection, method, url, accept, authorization_for)?;

        // A registry may redirect a download to a storage service. A 403 from there points to a
        // firewall or a proxy, and must not be reported as a problem with the user's login.
        let was_redirected_to_other_host =
            !final_url.starts_with(&format!("{}/", self.endpoint.origin));
        if response.status() == StatusCode::FORBIDDEN && was_redirected_to_other_host {
            let registry = &self.connection.host;
            // Only the host is shown, because the rest of the URL may contain a signature. It is
            // the third part of `scheme://host/path`.
            let host = final_url.split(['/', '?']).nth(2).unwrap_or_default();
            return Err(self.connection.unsupported_error(format!(
                "{registry} redirects to {host}, which refuses (status 403); check your firewall \
                 or proxy"
            )));
        }
        Ok(response)
    }

    fn is_own_api(&self, url: &str) -> bool {
        url.strip_prefix(&self.endpoint.origin).is_some_and(|path| path.starts_with("/v2/"))
    }
}

/// Returns the best of the ways to log in that a response offers.
fn preferred_challenge(response: &Response<Body>) -> Option<AuthChallenge> {
    let headers = response.headers().get_all(header::WWW_AUTHENTICATE);
    headers.iter().filter_map(|value| AuthChallenge::parse(value.to_str().ok()?)).max()
}

/// Sends a request, and repeats it a few times if its connection breaks.
fn retry_if_interrupted<T>(request: impl Fn() -> Result<T, ImageError>) -> Result<T, ImageError> {
    for pause in RECONNECT_PAUSES {
        match request() {
            Err(ImageError::Interrupted { host }) => {
                tracing::warn!(host, ?pause, "the connection broke; the request is repeated");
            }
            result => return result,
        }
        wait::block(pause);
    }
    request()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::FakeRegistry;
    use rstest::rstest;
    use std::time::Duration;

    fn registry(host: &str) -> Registry {
        reached_by(&Registries::default(), host)
    }

    fn reached_by(registries: &Registries, host: &str) -> Registry {
        let reference = CheckedImageRef::parse(&format!("{host}/x:7.1")).unwrap();
        Registry::new(registries, &reference, RegistryLogin::default()).unwrap()
    }

    fn message(registry: &Registry) -> String {
        registry
            .fetch_manifest("7.1")
            .map_err(|error| registry.with_similar_tags(error, "7.1"))
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn an_unknown_tag_comes_with_those_that_there_are() {
        let fake = FakeRegistry::start();
        let (host, image) = (&fake.host, format!("{}/x:7.1", fake.host));
        assert_eq!(
            message(&registry(host)),
            format!("{host} has no image {image}; check its name and tag")
        );
        fake.serve("/v2/x/tags/list", br#"{"name":"x","tags":["6.2","7.0","7.0-alpine"]}"#);
        assert_eq!(
            message(&registry(host)),
            format!("{host} has no image {image}; did you mean the tag 7.0 or 7.0-alpine?")
        );
    }

    #[rstest]
    #[case(
        429,
        "",
        "refuses more pulls for now (status 429); wait, or run `docker login`: users who are \
         logged in may pull more"
    )]
    #[case(400, "", "answers HOST/x:7.1 with status 400; check the registry's address")]
    #[case(500, "", "answers HOST/x:7.1 with status 500; try again later")]
    #[case(
        502,
        r#"{"errors":[{"code":"UNKNOWN","message":"secret"}]}"#,
        "answers HOST/x:7.1 with status 502 (UNKNOWN); try again later"
    )]
    #[case(
        502,
        r#"{"errors":[{"code":"secret"}]}"#,
        "answers HOST/x:7.1 with status 502; try again later"
    )]
    fn a_refusal_says_what_to_do(
        #[case] status: u16,
        #[case] body: &'static str,
        #[case] expected: &str,
    ) {
        let fake = FakeRegistry::start();
        fake.respond_with(move |_| Some((status, Vec::new(), body.into())));
        assert_eq!(
            message(&registry(&fake.host)),
            format!("{} {}", fake.host, expected.replace("HOST", &fake.host))
        );
    }

    #[rstest]
    #[case::for_a_moment(429, "0", true)]
    #[case::briefly_down(503, "0", true)]
    #[case::for_an_hour(429, "3600", false)]
    fn a_busy_registry_is_asked_again(
        #[case] status: u16,
        #[case] seconds: &'static str,
        #[case] succeeds: bool,
    ) {
        let (fake, first) = (FakeRegistry::start(), std::sync::atomic::AtomicBool::new(true));
        fake.push("x", "7.1", &[]);
        fake.respond_with(move |_| {
            first
                .swap(false, std::sync::atomic::Ordering::Relaxed)
                .then(|| (status, vec![("Retry-After", seconds.into())], Vec::new()))
        });
        assert_eq!(registry(&fake.host).fetch_manifest("7.1").is_ok(), succeeds);
        assert_eq!(fake.take_request_lines().len(), 1 + usize::from(succeeds));
    }

    #[test]
    fn a_refusal_after_a_redirect_names_the_host_that_refuses() {
        let (fake, other) = (FakeRegistry::start(), FakeRegistry::start());
        let location = format!("http://{}/blob?signature=secret", other.host);
        fake.respond_with(move |_| Some((307, vec![("Location", location.clone())], Vec::new())));
        other.respond_with(|_| Some((403, Vec::new(), Vec::new())));
        let message = message(&registry(&fake.host));
        assert!(
            message.contains(&format!("redirects to {}, which refuses", other.host))
                && !message.contains("secret"),
            "{message}"
        );
    }

    #[test]
    fn the_token_endpoint_may_redirect() {
        let fake = FakeRegistry::start();
        fake.push("x", "7.1", &[]);
        fake.serve("/moved", br#"{"token":"t"}"#);
        let challenge = format!("Bearer realm=\"http://{}/token\"", fake.host);
        fake.respond_with(move |request| match &request.line {
            line if line.contains("/token") => {
                Some((302, vec![("Location", "/moved".into())], Vec::new()))
            }
            line if line.contains("/v2/") && !request.headers.contains_key("authorization") => {
                Some((401, vec![("WWW-Authenticate", challenge.clone())], Vec::new()))
            }
            _ => None,
        });
        registry(&fake.host).fetch_manifest("7.1").unwrap();
    }

    #[test]
    fn a_registry_that_stops_to_answer_is_not_waited_for() {
        let fake = FakeRegistry::start();
        fake.respond_with(|_| {
            Some((
                200,
                vec![("Content-Length", "9".into()), ("Silence", "x".into())],
                b"{".to_vec(),
            ))
        });
        let registries = Registries { silence: Duration::from_secs(1), ..Registries::default() };
        let message = message(&reached_by(&registries, &fake.host));
        assert_eq!(message, format!("the registry {} sent nothing for 1 s; try again", fake.host));
    }

    #[test]
    fn a_registry_that_is_not_there_is_named() {
        // No system gives this port to anybody who asks for any.
        let message = message(&registry("127.0.0.1:1"));
        assert!(
            message.starts_with(
                "the registry 127.0.0.1:1 cannot be reached: nothing answers at its address; check"
            ),
            "{message}"
        );
    }

    #[test]
    fn a_manifest_must_have_the_digest_that_it_was_asked_for_by() {
        let (fake, digest) = (FakeRegistry::start(), Digest::from_content(b"one"));
        fake.serve(&format!("/v2/x/manifests/{digest}"), b"two");
        assert!(matches!(
            registry(&fake.host).fetch_manifest(&digest.to_string()),
            Err(ImageError::Damaged { .. })
        ));
    }
}
