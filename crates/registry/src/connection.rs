//! Sends single HTTP requests to an image registry and to the hosts that it names, and turns their
//! failures into an [`ImageError`]. Redirects and logins are left to the caller.
//!
//! Some errors count as an outage: the registry is unavailable for now. After an outage, a cached
//! image or another substitute may run in place of the requested one.

use super::{
    ImageError, proxy,
    reference::CheckedImageRef,
    registries::{Registries, RepositoryEndpoint, is_loopback},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use redis_conformance_base::{text, wait};
use serde::Deserialize;
use std::{io, sync::LazyLock, time::Duration};
use tokio_rustls::rustls::{self, CertificateError};
use ureq::{
    Agent, Body, Error, Proxy, Timeout,
    http::{Response, StatusCode, header},
    tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem},
};

/// The statuses by which a host says that it is busy. The request is then repeated.
const BUSY_STATUSES: [u16; 4] = [429, 502, 503, 504];
/// The pauses before each repetition, unless the response has a `Retry-After`.
const BUSY_PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];
/// A request with a longer `Retry-After` is not repeated.
const MAX_PAUSE: Duration = Duration::from_secs(10);

const MAX_ERROR_BODY_BYTES: u64 = 1 << 16;
const MAX_ERROR_CODE_LENGTH: usize = 40;

/// This many bytes give a line of 64 characters in Base64.
const BYTES_PER_PEM_LINE: usize = 48;

/// An HTTP client for the pull of one image. Its errors name the registry and the image.
pub(super) struct RegistryConnection {
    agent: Agent,
    /// The registry's name in messages.
    pub(super) host: String,
    reference: String,
    read_timeout: Duration,
    bypasses_proxy: bool,
}

/// The kinds of request that a pull needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    /// A `GET` of the content from this offset on.
    GetFrom(u64),
    Head,
}

impl RegistryConnection {
    /// Sets up the client, without connecting yet.
    pub(super) fn new(
        registries: &Registries,
        endpoint: &RepositoryEndpoint,
        reference: &CheckedImageRef,
    ) -> Result<Self, ImageError> {
        // No proxy is used for a registry on this machine, or for a mirror without encryption.
        let bypasses_proxy = match endpoint.origin.strip_prefix("https://") {
            Some(host) => is_loopback(host),
            None => true,
        };

        let tls_config = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(redis_conformance_base::tls::provider())
            .root_certs(RootCerts::from(trusted_certificates(registries)?))
            .build();
        let connect_timeout = registries.connect;
        let read_timeout = registries.silence;
        let config = Agent::config_builder()
            .tls_config(tls_config)
            // Each request chooses its own proxy.
            .proxy(None)
            .timeout_resolve(Some(connect_timeout))
            .timeout_connect(Some(connect_timeout))
            .timeout_per_read(Some(read_timeout))
            .timeout_per_write(Some(read_timeout))
            .http_status_as_error(false)
            .max_redirects(0)
            // Digests cover the stored bytes, so the server must not encode them for transport.
            .accept_encoding("identity")
            .user_agent(concat!("redis-conformance/", env!("CARGO_PKG_VERSION")))
            .build();

        Ok(Self {
            agent: config.into(),
            host: endpoint.host.clone(),
            reference: reference.to_string(),
            read_timeout,
            bypasses_proxy,
        })
    }

    /// Sends a request, and returns the response whatever its status is. The request is repeated
    /// if the host is busy for a moment.
    pub(super) fn send(
        &self,
        method: Method,
        url: &str,
        accept: &str,
        authorization: Option<&str>,
    ) -> Result<Response<Body>, ImageError> {
        for default_pause in BUSY_PAUSES {
            let response = self.send_once(method, url, accept, authorization)?;
            let is_busy = BUSY_STATUSES.contains(&response.status().as_u16());
            let pause = retry_after(&response).unwrap_or(default_pause);
            if !is_busy || pause > MAX_PAUSE {
                return Ok(response);
            }

            tracing::warn!(
                host = self.host,
                status = %response.status(),
                ?pause,
                "the registry is asked again"
            );
            wait::block(pause);
        }

        // This is the last attempt. Its response is returned even if the host is still busy.
        self.send_once(method, url, accept, authorization)
    }

    fn send_once(
        &self,
        method: Method,
        url: &str,
        accept: &str,
        authorization: Option<&str>,
    ) -> Result<Response<Body>, ImageError> {
        let request = match method {
            Method::Get => self.agent.get(url),
            Method::GetFrom(offset) => {
                self.agent.get(url).header(header::RANGE, format!("bytes={offset}-"))
            }
            Method::Head => self.agent.head(url),
        };
        let request = request.config().proxy(self.proxy_for(url)?).build();

        let mut request = request.header(header::ACCEPT, accept);
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        request.call().map_err(|error| self.transport_error(&error))
    }

    /// Posts a form, and returns the response whatever its status is.
    pub(super) fn post(&self, url: &str, form: &str) -> Result<Response<Body>, ImageError> {
        let request = self.agent.post(url).config().proxy(self.proxy_for(url)?).build();
        request
            .content_type("application/x-www-form-urlencoded")
            .send(form)
            .map_err(|error| self.transport_error(&error))
    }

    /// Returns the proxy that the environment sets for `url`, or `None` for a direct connection.
    fn proxy_for(&self, url: &str) -> Result<Option<Proxy>, ImageError> {
        if self.bypasses_proxy {
            return Ok(None);
        }
        match proxy::for_url(url, |name| std::env::var(name).ok()) {
            Some(address) => {
                Proxy::new(&address).map(Some).map_err(|error| self.transport_error(&error))
            }
            None => Ok(None),
        }
    }

    /// Returns the error for a response whose status is not a success. `has_login` says whether the
    /// user's credentials were found and sent.
    pub(super) fn status_error(&self, mut response: Response<Body>, has_login: bool) -> ImageError {
        let host = self.host.clone();
        let reference = self.reference.clone();
        match response.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                ImageError::Login { host, reference, known: has_login }
            }
            // `near` lists similar tags, which the caller may add.
            StatusCode::NOT_FOUND => ImageError::Unknown { host, reference, near: Vec::new() },
            StatusCode::TOO_MANY_REQUESTS => ImageError::Limit { host, known: has_login },
            status => ImageError::Status {
                host,
                reference,
                status: status.as_u16(),
                code: registry_error_code(response.body_mut()),
            },
        }
    }

    /// Returns the error for a request that got no response. The message of `ureq` is not shown,
    /// because it may contain a signed URL.
    fn transport_error(&self, error: &Error) -> ImageError {
        match error {
            Error::Io(error) => self.io_error(error),
            Error::Timeout(Timeout::Connect | Timeout::Resolve) => {
                self.network_error("no connection was opened in time")
            }
            Error::Timeout(_) => {
                ImageError::Silent { host: self.host.clone(), silence: self.read_timeout }
            }
            Error::HostNotFound => self.network_error("there is no such host"),
            Error::ConnectionFailed => self.network_error("nothing answers at its address"),
            Error::InvalidProxyUrl | Error::ConnectProxyFailed(_) => {
                self.unreachable_error("the proxy does not connect; check HTTPS_PROXY and NO_PROXY")
            }
            Error::Rustls(error) => self.tls_error(error),
            _ => self.unreachable_error("what answers there is not a registry; check its address"),
        }
    }

    /// Returns the error for a failed read or write, such as a response that was cut off.
    pub(super) fn io_error(&self, error: &io::Error) -> ImageError {
        let inner = error.get_ref();
        if let Some(error) = inner.and_then(|inner| inner.downcast_ref::<Error>()) {
            return self.transport_error(error);
        }
        if let Some(error) = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            return self.tls_error(error);
        }

        match error.kind() {
            io::ErrorKind::ConnectionRefused => self.transport_error(&Error::ConnectionFailed),
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe => ImageError::Interrupted { host: self.host.clone() },
            _ => self.unreachable_error(&format!("{error}; check the network")),
        }
    }

    /// Like [`Self::unreachable_error`], but adds the advice to check the network.
    fn network_error(&self, reason: &str) -> ImageError {
        self.unreachable_error(&format!(
            "{reason}; check the name, the network and HTTPS_PROXY, or set a mirror"
        ))
    }

    fn tls_error(&self, error: &rustls::Error) -> ImageError {
        let outage = self.unreachable_error(&explain_tls_error(error));
        match error {
            // An untrusted certificate must not count as an outage, which would allow a
            // substitute for the image. So it gets the same message in another kind of error.
            rustls::Error::InvalidCertificate(_) => self.unsupported_error(outage.to_string()),
            _ => outage,
        }
    }

    /// Returns the error for a registry that cannot be reached. It counts as an outage.
    pub(super) fn unreachable_error(&self, reason: &str) -> ImageError {
        ImageError::Unreachable { host: self.host.clone(), reason: reason.to_owned() }
    }

    /// Returns the error for an image that cannot be used. It does not count as an outage.
    pub(super) fn unsupported_error(&self, reason: String) -> ImageError {
        ImageError::Unsupported { reference: self.reference.clone(), reason }
    }

    /// Returns the error for data that has the wrong size or digest.
    pub(super) fn damaged_error(&self, reason: String) -> ImageError {
        ImageError::Damaged { host: self.host.clone(), reference: self.reference.clone(), reason }
    }
}

/// Returns the response's `Retry-After`, if that is a number of seconds.
fn retry_after(response: &Response<Body>) -> Option<Duration> {
    let seconds = response.headers().get(header::RETRY_AFTER)?.to_str().ok()?;
    seconds.parse().ok().map(Duration::from_secs)
}

/// Says why TLS failed, and what to do.
fn explain_tls_error(error: &rustls::Error) -> String {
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

/// Returns the first error code in a response, such as `TOOMANYREQUESTS`. No other part of the body
/// is shown, because it could echo what we sent.
fn registry_error_code(body: &mut Body) -> Option<String> {
    #[derive(Deserialize)]
    struct ErrorBody {
        errors: Vec<ErrorItem>,
    }
    #[derive(Deserialize)]
    struct ErrorItem {
        code: String,
    }

    let text = body.with_config().limit(MAX_ERROR_BODY_BYTES).read_to_string().ok()?;
    let parsed: ErrorBody = serde_json::from_str(&text).ok()?;
    let code = parsed.errors.into_iter().next()?.code;

    let is_short = code.len() <= MAX_ERROR_CODE_LENGTH;
    let is_upper_case = code.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    (is_short && is_upper_case).then_some(code)
}

/// The CA certificates that this machine trusts. They are read once, because that takes longer than
/// a request to a registry.
static MACHINE_CERTIFICATES: LazyLock<Vec<Certificate<'static>>> = LazyLock::new(|| {
    let certificates = rustls_native_certs::load_native_certs().certs;
    certificates.iter().map(|certificate| Certificate::from_der(certificate).to_owned()).collect()
});

/// Returns the CA certificates that this machine trusts, in PEM format.
pub fn machine_certificates() -> String {
    let mut pem = String::new();
    for certificate in MACHINE_CERTIFICATES.iter() {
        let lines: Vec<String> = certificate
            .der()
            .chunks(BYTES_PER_PEM_LINE)
            .map(|line| STANDARD.encode(line))
            .collect();
        pem.push_str(&format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            lines.join("\n")
        ));
    }
    pem
}

/// Returns the CA certificates of this machine, and those that the user has configured.
fn trusted_certificates(registries: &Registries) -> Result<Vec<Certificate<'static>>, ImageError> {
    let mut certificates = MACHINE_CERTIFICATES.clone();
    for file in &registries.authorities {
        let unusable = |reason: String| ImageError::Authority { file: file.clone(), reason };
        let pem = text::read(file).map_err(|error| unusable(error.to_string()))?;

        let count_before = certificates.len();
        for item in parse_pem(pem.as_bytes()).flatten() {
            if let PemItem::Certificate(certificate) = item {
                certificates.push(certificate);
            }
        }
        if certificates.len() == count_before {
            return Err(unusable("there is none in PEM format".to_owned()));
        }
    }
    Ok(certificates)
}
