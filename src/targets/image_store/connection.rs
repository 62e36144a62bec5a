//! Single requests to a registry and to the hosts it names. It follows nothing and logs in nowhere.

use super::{
    ImageError, proxy,
    reference::Reference,
    registries::{Endpoint, Registries, is_loopback},
};
use crate::base::wait;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use std::{fs, io, sync::LazyLock, time::Duration};
use tokio_rustls::rustls::{self, CertificateError};
use ureq::{
    Agent, Body, Error, Proxy, Timeout,
    http::{Response, StatusCode, header},
    tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem},
};

/// The pauses before a request is repeated, unless the answer has `Retry-After`.
const PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];
/// A longer `Retry-After` is a refusal.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// Sends requests for one reference, and says in whose name an error is.
pub(super) struct Connection {
    agent: Agent,
    pub(super) host: String,
    reference: String,
    silence: Duration,
    near: bool,
}

/// The kinds of request that a pull needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    /// The content from this byte on.
    GetFrom(u64),
    Head,
}

impl Connection {
    /// Connects to nobody yet.
    pub(super) fn new(
        registries: &Registries,
        endpoint: &Endpoint,
        reference: &Reference,
    ) -> Result<Self, ImageError> {
        // This machine is never behind a proxy, nor is a mirror without encryption.
        let near = endpoint.origin.strip_prefix("https://").is_none_or(is_loopback);
        let config = Agent::config_builder()
            .tls_config(
                TlsConfig::builder()
                    .unversioned_rustls_crypto_provider(crate::base::tls::provider())
                    .root_certs(RootCerts::from(authorities(registries)?))
                    .build(),
            )
            // Each request chooses its own.
            .proxy(None)
            .timeout_resolve(Some(registries.connect))
            .timeout_connect(Some(registries.connect))
            .timeout_per_read(Some(registries.silence))
            .timeout_per_write(Some(registries.silence))
            .http_status_as_error(false)
            .max_redirects(0)
            // Digests are of what is stored, not of what a server makes of it on the way.
            .accept_encoding("identity")
            .user_agent(concat!("redis-conformance/", env!("CARGO_PKG_VERSION")))
            .build();
        Ok(Self {
            agent: config.into(),
            host: endpoint.host.clone(),
            reference: reference.to_string(),
            silence: registries.silence,
            near,
        })
    }

    /// Any answer, whatever it says. A host that is busy for a moment is asked again.
    pub(super) fn ask(
        &self,
        method: Method,
        url: &str,
        accept: &str,
        authorization: Option<&str>,
    ) -> Result<Response<Body>, ImageError> {
        let mut pauses = PAUSES.iter();
        loop {
            let request = match method {
                Method::Get => self.agent.get(url),
                Method::GetFrom(offset) => {
                    self.agent.get(url).header(header::RANGE, format!("bytes={offset}-"))
                }
                Method::Head => self.agent.head(url),
            };
            let request =
                request.config().proxy(self.proxy(url)?).build().header(header::ACCEPT, accept);
            let request = if let Some(authorization) = authorization {
                request.header(header::AUTHORIZATION, authorization)
            } else {
                request
            };
            let answer = request.call().map_err(|error| self.failure(&error))?;
            let asked = answer
                .headers()
                .get(header::RETRY_AFTER)
                .and_then(|time| time.to_str().ok()?.parse().ok())
                .map(Duration::from_secs);
            let pause = pauses
                .next()
                .map(|pause| asked.unwrap_or(*pause))
                .filter(|pause| *pause <= LONGEST_PAUSE);
            let Some(pause) =
                pause.filter(|_| [429, 502, 503, 504].contains(&answer.status().as_u16()))
            else {
                return Ok(answer);
            };
            tracing::warn!(host = self.host, status = %answer.status(), ?pause, "the registry is asked again");
            wait::block(pause);
        }
    }

    /// Any answer to a form.
    pub(super) fn post(&self, url: &str, form: &str) -> Result<Response<Body>, ImageError> {
        let request = self.agent.post(url).config().proxy(self.proxy(url)?).build();
        request
            .content_type("application/x-www-form-urlencoded")
            .send(form)
            .map_err(|error| self.failure(&error))
    }

    fn proxy(&self, url: &str) -> Result<Option<Proxy>, ImageError> {
        let address = proxy::of(url, |name| std::env::var(name).ok()).filter(|_| !self.near);
        address
            .map(|address| Proxy::new(&address).map_err(|error| self.failure(&error)))
            .transpose()
    }

    /// What an answer means that does not say yes. `known` says whether a login was sent.
    pub(super) fn refusal(&self, mut answer: Response<Body>, known: bool) -> ImageError {
        let (host, reference) = (self.host.clone(), self.reference.clone());
        match answer.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                ImageError::Login { host, reference, known }
            }
            StatusCode::NOT_FOUND => ImageError::Unknown { host, reference, near: Vec::new() },
            StatusCode::TOO_MANY_REQUESTS => ImageError::Limit { host, known },
            status => ImageError::Status {
                host,
                reference,
                status: status.as_u16(),
                code: code(answer.body_mut()),
            },
        }
    }

    /// What a request without an answer means. The words of `ureq` are not shown: they may hold an
    /// address with a signature.
    fn failure(&self, error: &Error) -> ImageError {
        let network = |reason: &str| {
            self.unreachable(&format!(
                "{reason}; check the name, the network and HTTPS_PROXY, or set a mirror"
            ))
        };
        match error {
            Error::Io(error) => self.interruption(error),
            Error::Timeout(Timeout::Connect | Timeout::Resolve) => {
                network("no connection was opened in time")
            }
            Error::Timeout(_) => {
                ImageError::Silent { host: self.host.clone(), silence: self.silence }
            }
            Error::HostNotFound => network("there is no such host"),
            Error::ConnectionFailed => network("nothing answers at its address"),
            Error::InvalidProxyUrl | Error::ConnectProxyFailed(_) => {
                self.unreachable("the proxy does not connect; check HTTPS_PROXY and NO_PROXY")
            }
            Error::Rustls(error) => self.distrusted(error),
            _ => self.unreachable("what answers there is not a registry; check its address"),
        }
    }

    /// What it means that an answer ends before its end.
    pub(super) fn interruption(&self, error: &io::Error) -> ImageError {
        let inner = error.get_ref();
        if let Some(error) = inner.and_then(|inner| inner.downcast_ref::<Error>()) {
            return self.failure(error);
        }
        if let Some(error) = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            return self.distrusted(error);
        }
        match error.kind() {
            io::ErrorKind::ConnectionRefused => self.failure(&Error::ConnectionFailed),
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe => ImageError::Interrupted { host: self.host.clone() },
            _ => self.unreachable(&format!("{error}; check the network")),
        }
    }

    /// The registry cannot be used, for a reason in our own words.
    pub(super) fn unreachable(&self, reason: &str) -> ImageError {
        ImageError::Unreachable { host: self.host.clone(), reason: reason.to_owned() }
    }

    /// A certificate that is not trusted is no outage: nothing may stand in for the image.
    fn distrusted(&self, error: &rustls::Error) -> ImageError {
        match (error, self.unreachable(&distrust(error))) {
            (rustls::Error::InvalidCertificate(_), outage) => self.unusable(outage.to_string()),
            (_, outage) => outage,
        }
    }

    pub(super) fn unusable(&self, reason: String) -> ImageError {
        ImageError::Unsupported { reference: self.reference.clone(), reason }
    }

    /// What came is wrong, for a reason in our own words.
    pub(super) fn damaged(&self, reason: String) -> ImageError {
        ImageError::Damaged { host: self.host.clone(), reference: self.reference.clone(), reason }
    }
}

/// Why there is no trust, and what to do.
fn distrust(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "its certificate comes from a CA that is not trusted here; name a file with the CA \
             certificate under `registries.authorities` in redis-conformance.yaml"
                .to_owned()
        }
        rustls::Error::InvalidMessage(_) => {
            "it does not speak TLS; if that is right, set a mirror with an `http://` address"
                .to_owned()
        }
        _ => format!("{error}; check its address and its certificate"),
    }
}

/// The registry's code for a refusal: the only part of its answer that cannot repeat what we sent.
fn code(body: &mut Body) -> Option<String> {
    #[derive(Deserialize)]
    struct Refusal {
        errors: Vec<Reason>,
    }
    #[derive(Deserialize)]
    struct Reason {
        code: String,
    }
    let text = body.with_config().limit(1 << 16).read_to_string().ok()?;
    let code = serde_json::from_str::<Refusal>(&text).ok()?.errors.into_iter().next()?.code;
    (code.len() <= 40 && code.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'))
        .then_some(code)
}

/// The CA certificates that this machine trusts. Reading them takes longer than a question to a
/// registry.
static MACHINE: LazyLock<Vec<Certificate<'static>>> = LazyLock::new(|| {
    let found = rustls_native_certs::load_native_certs().certs;
    found.iter().map(|certificate| Certificate::from_der(certificate).to_owned()).collect()
});

/// The CA certificates that this machine trusts, in PEM format.
pub(crate) fn machine_certificates() -> String {
    let mut pem = String::new();
    for certificate in MACHINE.iter() {
        let lines: Vec<String> =
            certificate.der().chunks(48).map(|line| STANDARD.encode(line)).collect();
        pem.push_str(&format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            lines.join("\n")
        ));
    }
    pem
}

/// The machine's certificates and those of the user.
fn authorities(registries: &Registries) -> Result<Vec<Certificate<'static>>, ImageError> {
    let mut certificates = MACHINE.clone();
    for file in &registries.authorities {
        let refused = |reason: String| ImageError::Authority { file: file.clone(), reason };
        let pem = fs::read(file).map_err(|error| refused(error.to_string()))?;
        let before = certificates.len();
        certificates.extend(parse_pem(&pem).filter_map(|item| match item {
            Ok(PemItem::Certificate(certificate)) => Some(certificate),
            _ => None,
        }));
        if certificates.len() == before {
            return Err(refused("there is none in PEM format".to_owned()));
        }
    }
    Ok(certificates)
}
