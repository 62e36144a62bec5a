//! Logins to registries: it answers a registry's challenge with a password or a token. What it
//! knows is never printed.

use super::{
    ImageError,
    connection::{Connection, Method},
    registries::{Endpoint, is_loopback},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use docker_credential::{
    CredentialRetrievalError, DockerCredential, get_credential, get_podman_credential,
};
use serde::Deserialize;

/// What a registry wants before it answers. A token is preferred where it takes both.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Challenge {
    /// A name and a password.
    Basic,
    /// A token that `realm` gives for `service` and `scope`.
    Bearer { realm: String, service: Option<String>, scope: Option<String> },
}

impl Challenge {
    /// Reads a header `WWW-Authenticate`.
    pub(super) fn parse(header: &str) -> Option<Self> {
        let (scheme, mut rest) = header.trim().split_once(' ').unwrap_or((header.trim(), ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let (mut realm, mut service, mut scope) = (None, None, None);
        while let Some((name, value)) = rest.split_once('=') {
            let (value, after) = match value.strip_prefix('"') {
                // A scope holds commas.
                Some(quoted) => quoted.split_once('"')?,
                None => value.split_at(value.find(',').unwrap_or(value.len())),
            };
            match name.trim_matches([',', ' ']) {
                "realm" => realm = Some(value.to_owned()),
                "service" => service = Some(value.to_owned()),
                "scope" => scope = Some(value.to_owned()),
                _ => {}
            }
            rest = after;
        }
        Some(Self::Bearer { realm: realm?, service, scope })
    }
}

/// Who we are for one registry.
#[derive(Default)]
pub(super) struct Login {
    /// Whether the user's files were searched.
    searched: bool,
    credential: Option<DockerCredential>,
    authorization: Option<String>,
}

impl Login {
    /// The header that the registry wants with each request, once it has asked for one.
    pub(super) fn authorization(&self) -> Option<&str> {
        self.authorization.as_deref()
    }

    /// Whether the user has a login here, as far as one was needed.
    pub(super) fn is_known(&self) -> bool {
        self.credential.is_some()
    }

    /// Gets what `challenge` wants. Looks for the user's login only now: most images need none.
    pub(super) fn answer(
        &mut self,
        connection: &Connection,
        endpoint: &Endpoint,
        challenge: &Challenge,
    ) -> Result<(), ImageError> {
        if !self.searched {
            self.credential = find(&connection.host)?;
            self.searched = true;
        }
        self.authorization = match challenge {
            Challenge::Basic => self.password(),
            Challenge::Bearer { realm, service, scope } => {
                let query = [("service", service), ("scope", scope)]
                    .into_iter()
                    .filter_map(|(name, value)| Some((name, value.as_deref()?)))
                    .collect();
                Some(self.token(connection, endpoint, realm, query)?)
            }
        };
        Ok(())
    }

    fn password(&self) -> Option<String> {
        match &self.credential {
            Some(DockerCredential::UsernamePassword(name, password)) => {
                Some(format!("Basic {}", STANDARD.encode(format!("{name}:{password}"))))
            }
            _ => None,
        }
    }

    fn token<'a>(
        &'a self,
        connection: &Connection,
        endpoint: &Endpoint,
        realm: &str,
        mut query: Vec<(&str, &'a str)>,
    ) -> Result<String, ImageError> {
        // Some send both.
        #[derive(Default, Deserialize)]
        struct Answer {
            token: Option<String>,
            access_token: Option<String>,
        }
        let (scheme, rest) = realm.split_once("://").unwrap_or_default();
        let host = rest.split(['/', '?']).next().unwrap_or_default();
        let safe = scheme == "https"
            || is_loopback(host)
            || endpoint.origin == format!("{scheme}://{host}");
        if self.is_known() && !safe {
            return Err(connection.unreachable("it wants the login sent without encryption"));
        }
        let mut answer = if let Some(DockerCredential::IdentityToken(token)) = &self.credential {
            query.extend([
                ("grant_type", "refresh_token"),
                ("client_id", "redis-conformance"),
                ("refresh_token", token),
            ]);
            connection.post(realm, &encoded(&query))?
        } else {
            let joint = if realm.contains('?') { '&' } else { '?' };
            let (url, password, origin) = (
                format!("{realm}{joint}{}", encoded(&query)),
                self.password(),
                format!("{scheme}://{host}"),
            );
            let login = |url: &str| {
                password.as_deref().filter(|_| {
                    url.strip_prefix(&origin).is_some_and(|path| path.starts_with(['/', '?']))
                })
            };
            super::redirects::follow(connection, Method::Get, &url, "application/json", login)?.0
        };
        if !answer.status().is_success() {
            return Err(connection.refusal(answer, self.is_known()));
        }
        let text = answer.body_mut().with_config().limit(1 << 20).read_to_string();
        let text = text.map_err(|error| connection.interruption(&error.into_io()))?;
        let Answer { token, access_token } = serde_json::from_str(&text).unwrap_or_default();
        token
            .or(access_token)
            .map(|token| format!("Bearer {token}"))
            .ok_or_else(|| connection.unreachable("it gives no token"))
    }
}

/// As a query and as a form.
fn encoded(pairs: &[(&str, &str)]) -> String {
    let text =
        |text: &str| -> String {
            let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
            text.bytes()
                .map(|byte| {
                    if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }
                })
                .collect()
        };
    pairs
        .iter()
        .map(|(name, value)| format!("{name}={}", text(value)))
        .collect::<Vec<_>>()
        .join("&")
}

/// The user's login for a registry: Docker's, or else Podman's.
fn find(host: &str) -> Result<Option<DockerCredential>, ImageError> {
    // Docker keeps its own registry's under the address of an older interface.
    let docker = if host == "docker.io" { "https://index.docker.io/v1/" } else { host };
    for found in [get_credential(docker), get_podman_credential(host)] {
        match found {
            Ok(credential) => return Ok(Some(credential)),
            Err(
                CredentialRetrievalError::CredentialDecodingError
                | CredentialRetrievalError::CredentialMismatchError,
            ) => {
                return Err(ImageError::Credentials { host: host.to_owned() });
            }
            // No file, no entry, or a helper that is not installed here or knows no login: as for
            // everybody who has none.
            Err(_) => {}
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::image_store::{
        fake::{Answer, Fake, Request},
        reference::Reference,
        registries::Registries,
        registry::Registry,
    };

    fn login(credential: Option<DockerCredential>) -> Login {
        Login { searched: true, credential, authorization: None }
    }

    fn password() -> Option<DockerCredential> {
        Some(DockerCredential::UsernamePassword("me".into(), "secret".into()))
    }

    fn registry(fake: &Fake, credential: Option<DockerCredential>) -> Registry {
        let reference = Reference::parse(&format!("{}/x:1", fake.host)).unwrap();
        Registry::new(&Registries::default(), &reference, login(credential)).unwrap()
    }

    /// Wants `authorization` for everything beneath `/v2/`, and says how to get it by `challenge`.
    fn wants(
        authorization: &'static str,
        challenge: String,
    ) -> impl Fn(&Request) -> Option<Answer> {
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
            Challenge::parse(header),
            Some(Challenge::Bearer { realm: "https://auth.example/token".into(), service, scope })
        );
        assert_eq!(Challenge::parse("BASIC realm=\"x\""), Some(Challenge::Basic));
        assert_eq!(Challenge::parse("Negotiate"), None);
    }

    #[test]
    fn a_token_is_asked_for_with_a_login_or_without() {
        for (credential, sent) in [(None, None), (password(), Some("Basic bWU6c2VjcmV0"))] {
            let fake = Fake::start();
            fake.push("x", "1", &[]);
            fake.serve(
                "/token?service=a%20b&scope=repository%3Ax%3Apull",
                br#"{"token":"t1","access_token":"t1"}"#,
            );
            let challenge = format!(
                r#"Bearer realm="http://{}/token",service="a b",scope="repository:x:pull""#,
                fake.host
            );
            fake.answers(wants("Bearer t1", challenge));
            registry(&fake, credential).manifest("1").unwrap();
            let asked = fake.asked();
            let lines: Vec<_> =
                asked.iter().map(|request| request.line.split('?').next().unwrap()).collect();
            assert_eq!(lines, ["GET /v2/x/manifests/1", "GET /token", "GET /v2/x/manifests/1"]);
            assert_eq!(asked[1].headers.get("authorization").map(String::as_str), sent);
        }
    }

    #[test]
    fn an_identity_token_is_exchanged_by_a_form() {
        let fake = Fake::start();
        fake.push("x", "1", &[]);
        let challenge = format!(r#"Bearer realm="http://{}/token",service="s""#, fake.host);
        let wanted = wants("Bearer t2", challenge);
        fake.answers(move |request| {
            let exchanged = request.line == "POST /token";
            exchanged
                .then(|| (200, Vec::new(), br#"{"access_token":"t2"}"#.to_vec()))
                .or_else(|| wanted(request))
        });
        registry(&fake, Some(DockerCredential::IdentityToken("long-lived".into())))
            .manifest("1")
            .unwrap();
    }

    #[test]
    fn a_password_is_sent_only_when_asked_for_and_never_to_where_a_redirect_leads() {
        let (fake, storage) = (Fake::start(), Fake::start());
        let blob = crate::targets::image_store::digest::Digest::of(b"content");
        storage.serve("/signed", b"content");
        let (place, wanted) = (
            format!("http://{}/signed", storage.host),
            wants("Basic bWU6c2VjcmV0", "Basic realm=\"x\"".into()),
        );
        fake.answers(move |request| {
            wanted(request).or_else(|| Some((307, vec![("Location", place.clone())], Vec::new())))
        });
        assert_eq!(
            registry(&fake, password()).blob(&blob, 0).unwrap().0.read_to_string().unwrap(),
            "content"
        );
        let sent: Vec<_> = fake
            .asked()
            .iter()
            .map(|request| request.headers.contains_key("authorization"))
            .collect();
        assert_eq!(sent, [false, true]);
        assert!(!storage.asked()[0].headers.contains_key("authorization"));
    }

    #[test]
    fn a_refused_login_is_reported_without_the_password() {
        let fake = Fake::start();
        fake.answers(wants("another", "Basic realm=\"x\"".into()));
        let message =
            |credential| registry(&fake, credential).manifest("1").unwrap_err().to_string();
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
