//! Logs in to an image registry.
//!
//! A registry that wants a login answers with a challenge: a `WWW-Authenticate` header that asks
//! for a password or for a token. A token comes from a token service, whose URL the challenge names
//! as its `realm`. The credentials are those of `docker login` or `podman login`, and are never
//! printed.

use super::{
    ImageError,
    connection::{Method, RegistryConnection},
    redirects::follow_redirects,
    registries::{RepositoryEndpoint, is_loopback},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use docker_credential::{
    CredentialRetrievalError, DockerCredential, get_credential, get_podman_credential,
};
use redis_conformance_base::percent;
use serde::Deserialize;
use ureq::{Body, http::Response};

const MAX_TOKEN_RESPONSE_BYTES: u64 = 1 << 20;

/// The authentication that a registry asks for. The variants are in rising order of preference: a
/// token is used if the registry accepts both.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AuthChallenge {
    /// A user name and a password.
    Basic,
    /// A token for `service` and `scope`, from the token service at the URL `realm`.
    Bearer { realm: String, service: Option<String>, scope: Option<String> },
}

impl AuthChallenge {
    /// Parses a `WWW-Authenticate` header. `None` if it is malformed or has another scheme.
    pub(super) fn parse(header: &str) -> Option<Self> {
        let header = header.trim();
        let (scheme, parameters) = header.split_once(' ').unwrap_or((header, ""));
        if scheme.eq_ignore_ascii_case("basic") {
            Some(Self::Basic)
        } else if scheme.eq_ignore_ascii_case("bearer") {
            Self::parse_bearer(parameters)
        } else {
            None
        }
    }

    /// Parses parameters such as `realm="…",service="…",scope="…"`.
    fn parse_bearer(mut parameters: &str) -> Option<Self> {
        let mut realm = None;
        let mut service = None;
        let mut scope = None;
        while let Some((name, rest)) = parameters.split_once('=') {
            let (value, after_value) = match rest.strip_prefix('"') {
                // A quoted value may contain commas, as a scope does.
                Some(quoted) => quoted.split_once('"')?,
                None => rest.split_at(rest.find(',').unwrap_or(rest.len())),
            };
            match name.trim_matches([',', ' ']) {
                "realm" => realm = Some(value.to_owned()),
                "service" => service = Some(value.to_owned()),
                "scope" => scope = Some(value.to_owned()),
                _ => {}
            }
            parameters = after_value;
        }
        Some(Self::Bearer { realm: realm?, service, scope })
    }
}

/// The state of the login to one registry.
#[derive(Default)]
pub(super) struct RegistryLogin {
    /// Whether the user's files were already searched for a credential.
    has_searched_for_credential: bool,
    /// The user's credential. It is `None` before the search, and if the search found none.
    credential: Option<DockerCredential>,
    /// The value of the `Authorization` header that answers the latest challenge.
    authorization: Option<String>,
}

impl RegistryLogin {
    /// Returns the `Authorization` header for each request, once the registry has asked for one.
    pub(super) fn authorization(&self) -> Option<&str> {
        self.authorization.as_deref()
    }

    /// Whether a credential of the user was found. Always `false` before the first challenge.
    pub(super) fn has_credential(&self) -> bool {
        self.credential.is_some()
    }

    /// Obtains the `Authorization` header that `challenge` asks for, and keeps it for later
    /// requests. The user's credential is looked up only now, because most images need none.
    pub(super) fn answer_challenge(
        &mut self,
        connection: &RegistryConnection,
        endpoint: &RepositoryEndpoint,
        challenge: &AuthChallenge,
    ) -> Result<(), ImageError> {
        if !self.has_searched_for_credential {
            self.credential = find_credential(&connection.host)?;
            self.has_searched_for_credential = true;
        }

        self.authorization = match challenge {
            AuthChallenge::Basic => self.basic_authorization(),
            AuthChallenge::Bearer { realm, service, scope } => {
                let mut query = Vec::new();
                if let Some(service) = service {
                    query.push(("service", service.as_str()));
                }
                if let Some(scope) = scope {
                    query.push(("scope", scope.as_str()));
                }
                Some(self.bearer_authorization(connection, endpoint, realm, &query)?)
            }
        };
        Ok(())
    }

    /// Returns the `Authorization` header with the user's name and password, if there are any.
    fn basic_authorization(&self) -> Option<String> {
        match &self.credential {
            Some(DockerCredential::UsernamePassword(name, password)) => {
                Some(format!("Basic {}", STANDARD.encode(format!("{name}:{password}"))))
            }
            _ => None,
        }
    }

    /// Requests a token from the service at `realm`, and returns the `Authorization` header for it.
    fn bearer_authorization(
        &self,
        connection: &RegistryConnection,
        endpoint: &RepositoryEndpoint,
        realm: &str,
        query: &[(&str, &str)],
    ) -> Result<String, ImageError> {
        let (scheme, rest) = realm.split_once("://").unwrap_or_default();
        let host = rest.split(['/', '?']).next().unwrap_or_default();
        let realm_origin = format!("{scheme}://{host}");
        // Without TLS, the login may go only to this machine or to the registry's own address.
        let may_send_login =
            scheme == "https" || is_loopback(host) || endpoint.origin == realm_origin;
        if self.has_credential() && !may_send_login {
            return Err(connection.unreachable_error("it wants the login sent without encryption"));
        }

        let response = match &self.credential {
            Some(DockerCredential::IdentityToken(token)) => {
                exchange_identity_token(connection, realm, query, token)?
            }
            _ => self.request_token(connection, realm, &realm_origin, query)?,
        };
        if !response.status().is_success() {
            return Err(connection.status_error(response, self.has_credential()));
        }

        let token = read_token(connection, response)?;
        Ok(format!("Bearer {token}"))
    }

    /// Requests a token with the user's password, or anonymously. The password is not sent along if
    /// a redirect leaves `realm_origin`.
    fn request_token(
        &self,
        connection: &RegistryConnection,
        realm: &str,
        realm_origin: &str,
        query: &[(&str, &str)],
    ) -> Result<Response<Body>, ImageError> {
        let separator = if realm.contains('?') { '&' } else { '?' };
        let url = format!("{realm}{separator}{}", encode_query(query));

        let basic_authorization_header = self.basic_authorization();
        let authorization_for = |url: &str| {
            if has_origin(url, realm_origin) { basic_authorization_header.as_deref() } else { None }
        };
        let final_response =
            follow_redirects(connection, Method::Get, &url, "application/json", authorization_for)?;
        Ok(final_response.response)
    }
}

/// Whether `url` has the scheme, host and port of `origin`. A common prefix is not enough:
/// `https://auth.example.org/token` does not have the origin `https://auth.example`.
fn has_origin(url: &str, origin: &str) -> bool {
    url.strip_prefix(origin).is_some_and(|path| path.starts_with(['/', '?']))
}

/// Requests a token in exchange for the user's identity token, which is an OAuth refresh token.
fn exchange_identity_token(
    connection: &RegistryConnection,
    realm: &str,
    query: &[(&str, &str)],
    identity_token: &str,
) -> Result<Response<Body>, ImageError> {
    let mut form = query.to_vec();
    form.push(("grant_type", "refresh_token"));
    form.push(("client_id", "redis-conformance"));
    form.push(("refresh_token", identity_token));
    connection.post(realm, &encode_query(&form))
}

/// Reads the token from a successful response of the token service.
fn read_token(
    connection: &RegistryConnection,
    mut response: Response<Body>,
) -> Result<String, ImageError> {
    // A service sends the token under either name, and some send both.
    #[derive(Default, Deserialize)]
    struct TokenBody {
        token: Option<String>,
        access_token: Option<String>,
    }

    let text = response
        .body_mut()
        .with_config()
        .limit(MAX_TOKEN_RESPONSE_BYTES)
        .read_to_string()
        .map_err(|error| connection.io_error(&error.into_io()))?;
    let body: TokenBody = serde_json::from_str(&text).unwrap_or_default();
    body.token
        .or(body.access_token)
        .ok_or_else(|| connection.unreachable_error("it gives no token"))
}

/// Encodes names and values for the query of a URL, or for a form.
fn encode_query(pairs: &[(&str, &str)]) -> String {
    let encoded: Vec<String> =
        pairs.iter().map(|(name, value)| format!("{name}={}", percent::encode(value))).collect();
    encoded.join("&")
}

/// Returns the user's credential for a registry: Docker's, or else Podman's.
fn find_credential(host: &str) -> Result<Option<DockerCredential>, ImageError> {
    // Docker stores the credential for Docker Hub under the URL of an older API.
    let docker_key = if host == "docker.io" { "https://index.docker.io/v1/" } else { host };
    for result in [get_credential(docker_key), get_podman_credential(host)] {
        match result {
            Ok(credential) => return Ok(Some(credential)),
            Err(
                CredentialRetrievalError::CredentialDecodingError
                | CredentialRetrievalError::CredentialMismatchError,
            ) => {
                return Err(ImageError::Credentials { host: host.to_owned() });
            }
            // There is no file or no entry, or the credential helper is not installed or has no
            // login. All of these mean that the user is not logged in.
            Err(_) => {}
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        fake::{FakeRegistry, FakeResponse, RecordedRequest},
        reference::CheckedImageRef,
        registries::Registries,
        registry::Registry,
    };

    fn login(credential: Option<DockerCredential>) -> RegistryLogin {
        RegistryLogin { has_searched_for_credential: true, credential, authorization: None }
    }

    fn password() -> Option<DockerCredential> {
        Some(DockerCredential::UsernamePassword("me".into(), "secret".into()))
    }

    fn registry(fake: &FakeRegistry, credential: Option<DockerCredential>) -> Registry {
        let reference = CheckedImageRef::parse(&format!("{}/x:1", fake.host)).unwrap();
        Registry::new(&Registries::default(), &reference, login(credential)).unwrap()
    }

    /// Wants `authorization` for everything beneath `/v2/`, and says how to get it by `challenge`.
    fn wants(
        authorization: &'static str,
        challenge: String,
    ) -> impl Fn(&RecordedRequest) -> Option<FakeResponse> {
        move |request| {
            let known =
                request.headers.get("authorization").is_some_and(|sent| sent == authorization);
            (request.line.contains("/v2/") && !known)
                .then(|| (401, vec![("WWW-Authenticate", challenge.clone())], Vec::new()))
        }
    }

    #[test]
    fn a_challenge_is_read_with_the_commas_of_its_scope() {
        let header = r#"Bearer realm="https://auth.example/token",service="registry",scope="repository:x:pull,push""#;
        let (service, scope) = (Some("registry".into()), Some("repository:x:pull,push".into()));
        assert_eq!(
            AuthChallenge::parse(header),
            Some(AuthChallenge::Bearer {
                realm: "https://auth.example/token".into(),
                service,
                scope
            })
        );
        assert_eq!(AuthChallenge::parse("BASIC realm=\"x\""), Some(AuthChallenge::Basic));
        assert_eq!(AuthChallenge::parse("Negotiate"), None);
    }

    #[test]
    fn a_token_is_asked_for_with_a_login_or_without() {
        for (credential, sent) in [(None, None), (password(), Some("Basic bWU6c2VjcmV0"))] {
            let fake = FakeRegistry::start();
            fake.push("x", "1", &[]);
            fake.serve(
                "/token?service=a%20b&scope=repository%3Ax%3Apull",
                br#"{"token":"t1","access_token":"t1"}"#,
            );
            let challenge = format!(
                r#"Bearer realm="http://{}/token",service="a b",scope="repository:x:pull""#,
                fake.host
            );
            fake.respond_with(wants("Bearer t1", challenge));
            registry(&fake, credential).fetch_manifest("1").unwrap();
            let asked = fake.take_requests();
            let lines: Vec<_> =
                asked.iter().map(|request| request.line.split('?').next().unwrap()).collect();
            assert_eq!(lines, ["GET /v2/x/manifests/1", "GET /token", "GET /v2/x/manifests/1"]);
            assert_eq!(asked[1].headers.get("authorization").map(String::as_str), sent);
        }
    }

    #[test]
    fn an_identity_token_is_exchanged_by_a_form() {
        let fake = FakeRegistry::start();
        fake.push("x", "1", &[]);
        let challenge = format!(r#"Bearer realm="http://{}/token",service="s""#, fake.host);
        let wanted = wants("Bearer t2", challenge);
        fake.respond_with(move |request| {
            let exchanged = request.line == "POST /token";
            exchanged
                .then(|| (200, Vec::new(), br#"{"access_token":"t2"}"#.to_vec()))
                .or_else(|| wanted(request))
        });
        registry(&fake, Some(DockerCredential::IdentityToken("long-lived".into())))
            .fetch_manifest("1")
            .unwrap();
    }

    #[test]
    fn a_password_is_sent_only_when_asked_for_and_never_to_where_a_redirect_leads() {
        let (fake, storage) = (FakeRegistry::start(), FakeRegistry::start());
        let blob = crate::digest::Digest::from_content(b"content");
        storage.serve("/signed", b"content");
        let (place, wanted) = (
            format!("http://{}/signed", storage.host),
            wants("Basic bWU6c2VjcmV0", "Basic realm=\"x\"".into()),
        );
        fake.respond_with(move |request| {
            wanted(request).or_else(|| Some((307, vec![("Location", place.clone())], Vec::new())))
        });
        assert_eq!(
            registry(&fake, password())
                .request_blob(&blob, 0)
                .unwrap()
                .body
                .read_to_string()
                .unwrap(),
            "content"
        );
        let sent: Vec<_> = fake
            .take_requests()
            .iter()
            .map(|request| request.headers.contains_key("authorization"))
            .collect();
        assert_eq!(sent, [false, true]);
        assert!(!storage.take_requests()[0].headers.contains_key("authorization"));
    }

    #[test]
    fn a_refused_login_is_reported_without_the_password() {
        let fake = FakeRegistry::start();
        fake.respond_with(wants("another", "Basic realm=\"x\"".into()));
        let message =
            |credential| registry(&fake, credential).fetch_manifest("1").unwrap_err().to_string();
        let (host, rest) = (&fake.host, "or check the image's name");
        let hint = format!("run `docker login {host}` or `podman login {host}`, {rest}");
        assert_eq!(
            message(password()),
            format!("{host} does not give {host}/x:1 to the user who is logged in; {hint}")
        );
        assert_eq!(
            message(None),
            format!("{host} does not give {host}/x:1 without a login; {hint}")
        );
    }
}
