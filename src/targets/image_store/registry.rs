//! Questions to a registry about one repository, with the login and the redirects that they need.
//! What comes back is checked, but not kept.

use super::{
    ImageError,
    connection::{Connection, Method},
    digest::Digest,
    login::{Challenge, Login},
    manifest::ACCEPTED,
    near::near,
    redirects::follow,
    reference::{Reference, is_tag},
    registries::{Endpoint, Registries},
};
use crate::base::wait;
use serde::Deserialize;
use std::{cell::RefCell, time::Duration};
use ureq::{
    Body,
    http::{Response, StatusCode, header},
};

/// As large as registries let a manifest be.
const MANIFEST: u64 = 4 << 20;
/// The pauses before each further attempt after a connection broke.
pub(super) const PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];

/// Repeats a request whose connection broke.
fn repeated<T>(request: impl Fn() -> Result<T, ImageError>) -> Result<T, ImageError> {
    for pause in PAUSES {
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

/// The registry that has the images of one reference.
pub(super) struct Registry {
    pub(super) connection: Connection,
    endpoint: Endpoint,
    login: RefCell<Login>,
}

impl Registry {
    /// Connects to nobody yet.
    pub(super) fn new(
        registries: &Registries,
        reference: &Reference,
        login: Login,
    ) -> Result<Self, ImageError> {
        let endpoint = registries.endpoint(reference)?;
        Ok(Self {
            connection: Connection::new(registries, &endpoint, reference)?,
            endpoint,
            login: RefCell::new(login),
        })
    }

    /// The digest of what a tag means now. Docker's registry does not count this question as a
    /// pull.
    pub(super) fn digest(&self, version: &str) -> Result<Digest, ImageError> {
        let answer =
            repeated(|| self.ask(Method::Head, &format!("manifests/{version}"), ACCEPTED))?;
        let digest = answer
            .headers()
            .get("docker-content-digest")
            .and_then(|digest| Digest::parse(digest.to_str().ok()?));
        // Not all registries say it.
        digest.map_or_else(|| self.manifest(version).map(|(digest, _)| digest), Ok)
    }

    /// A manifest or an index, by tag or by digest.
    pub(super) fn manifest(&self, version: &str) -> Result<(Digest, Vec<u8>), ImageError> {
        let bytes = repeated(|| self.read_manifest(version))?;
        let digest = Digest::of(&bytes);
        if Digest::parse(version).is_some_and(|wanted| wanted != digest) {
            return Err(self.connection.damaged(format!("its manifest is not {version}")));
        }
        Ok((digest, bytes))
    }

    fn read_manifest(&self, version: &str) -> Result<Vec<u8>, ImageError> {
        let mut answer = self.ask(Method::Get, &format!("manifests/{version}"), ACCEPTED)?;
        let bytes = answer.body_mut().with_config().limit(MANIFEST).read_to_vec();
        bytes.map_err(|error| self.connection.interruption(&error.into_io()))
    }

    /// Asks for a blob from `offset` on. Returns the content and the offset at which it begins: a
    /// registry may send all of it.
    pub(super) fn blob(&self, digest: &Digest, offset: u64) -> Result<(Body, u64), ImageError> {
        let method = if offset == 0 { Method::Get } else { Method::GetFrom(offset) };
        let answer = self.ask(method, &format!("blobs/{digest}"), "*/*")?;
        let start = if answer.status() == StatusCode::PARTIAL_CONTENT { offset } else { 0 };
        Ok((answer.into_body(), start))
    }

    /// `error` with the tags that were perhaps meant, if it says that there is no such image.
    pub(super) fn with_tags(&self, error: ImageError, tag: &str) -> ImageError {
        #[derive(Deserialize)]
        struct Tags {
            tags: Option<Vec<String>>,
        }
        let ImageError::Unknown { host, reference, .. } = error else { return error };
        let text = self.ask(Method::Get, "tags/list", "application/json").ok();
        let text = text.and_then(|mut answer| {
            answer.body_mut().with_config().limit(MANIFEST).read_to_string().ok()
        });
        let mut tags = text
            .and_then(|text| serde_json::from_str::<Tags>(&text).ok()?.tags)
            .unwrap_or_default();
        tags.retain(|tag| is_tag(tag));
        ImageError::Unknown { host, reference, near: near(tag, tags) }
    }

    /// Asks for `path` beneath the repository. Gives only answers that say yes.
    fn ask(&self, method: Method, path: &str, accept: &str) -> Result<Response<Body>, ImageError> {
        let url = format!("{}/v2/{}/{path}", self.endpoint.origin, self.endpoint.repository);
        let mut answer = self.follow(method, &url, accept)?;
        if answer.status() == StatusCode::UNAUTHORIZED {
            let headers = answer.headers().get_all(header::WWW_AUTHENTICATE);
            if let Some(challenge) =
                headers.iter().filter_map(|value| Challenge::parse(value.to_str().ok()?)).max()
            {
                self.login.borrow_mut().answer(&self.connection, &self.endpoint, &challenge)?;
                answer = self.follow(method, &url, accept)?;
            }
        }
        if answer.status().is_success() {
            Ok(answer)
        } else {
            Err(self.connection.refusal(answer, self.login.borrow().is_known()))
        }
    }

    /// One request and what it leads to. Only this registry's own interface gets the login, as with
    /// Docker.
    fn follow(
        &self,
        method: Method,
        url: &str,
        accept: &str,
    ) -> Result<Response<Body>, ImageError> {
        let login = self.login.borrow();
        let is_ours = |url: &str| {
            url.strip_prefix(&self.endpoint.origin).is_some_and(|path| path.starts_with("/v2/"))
        };
        let (answer, url) = follow(&self.connection, method, url, accept, |url| {
            login.authorization().filter(|_| is_ours(url))
        })?;
        if answer.status() == StatusCode::FORBIDDEN
            && !url.starts_with(&format!("{}/", self.endpoint.origin))
        {
            let (registry, host) =
                (&self.connection.host, url.split(['/', '?']).nth(2).unwrap_or_default());
            return Err(self.connection.unusable(format!(
                "{registry} redirects to {host}, which refuses (status 403); check your firewall \
                 or proxy"
            )));
        }
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::image_store::fake::Fake;
    use rstest::rstest;
    use std::time::Duration;

    fn registry(host: &str) -> Registry {
        reached_by(&Registries::default(), host)
    }

    fn reached_by(registries: &Registries, host: &str) -> Registry {
        let reference = Reference::parse(&format!("{host}/x:7.1")).unwrap();
        Registry::new(registries, &reference, Login::default()).unwrap()
    }

    fn message(registry: &Registry) -> String {
        registry
            .manifest("7.1")
            .map_err(|error| registry.with_tags(error, "7.1"))
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn an_unknown_tag_comes_with_those_that_there_are() {
        let fake = Fake::start();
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
        let fake = Fake::start();
        fake.answers(move |_| Some((status, Vec::new(), body.into())));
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
        let (fake, first) = (Fake::start(), std::sync::atomic::AtomicBool::new(true));
        fake.push("x", "7.1", &[]);
        fake.answers(move |_| {
            first
                .swap(false, std::sync::atomic::Ordering::Relaxed)
                .then(|| (status, vec![("Retry-After", seconds.into())], Vec::new()))
        });
        assert_eq!(registry(&fake.host).manifest("7.1").is_ok(), succeeds);
        assert_eq!(fake.lines().len(), 1 + usize::from(succeeds));
    }

    #[test]
    fn a_refusal_after_a_redirect_names_the_host_that_refuses() {
        let (fake, other) = (Fake::start(), Fake::start());
        let location = format!("http://{}/blob?signature=secret", other.host);
        fake.answers(move |_| Some((307, vec![("Location", location.clone())], Vec::new())));
        other.answers(|_| Some((403, Vec::new(), Vec::new())));
        let message = message(&registry(&fake.host));
        assert!(
            message.contains(&format!("redirects to {}, which refuses", other.host))
                && !message.contains("secret"),
            "{message}"
        );
    }

    #[test]
    fn the_token_endpoint_may_redirect() {
        let fake = Fake::start();
        fake.push("x", "7.1", &[]);
        fake.serve("/moved", br#"{"token":"t"}"#);
        let challenge = format!("Bearer realm=\"http://{}/token\"", fake.host);
        fake.answers(move |request| match &request.line {
            line if line.contains("/token") => {
                Some((302, vec![("Location", "/moved".into())], Vec::new()))
            }
            line if line.contains("/v2/") && !request.headers.contains_key("authorization") => {
                Some((401, vec![("WWW-Authenticate", challenge.clone())], Vec::new()))
            }
            _ => None,
        });
        registry(&fake.host).manifest("7.1").unwrap();
    }

    #[test]
    fn a_registry_that_stops_to_answer_is_not_waited_for() {
        let fake = Fake::start();
        fake.answers(|_| {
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
        let (fake, digest) = (Fake::start(), Digest::of(b"one"));
        fake.serve(&format!("/v2/x/manifests/{digest}"), b"two");
        assert!(matches!(
            registry(&fake.host).manifest(&digest.to_string()),
            Err(ImageError::Damaged { .. })
        ));
    }
}
