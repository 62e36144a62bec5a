//! The TLS configuration of a client: which server certificates it accepts, and which certificate
//! it presents.

use super::wire::{TlsSettings, Verify};
use std::sync::Arc;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};

/// The configuration for one connection. Errors never quote PEM text.
pub(super) fn client_config(tls: &TlsSettings) -> Result<ClientConfig, String> {
    let (trusted, mut roots) = (certificates(&tls.trust.authority), RootCertStore::empty());
    roots.add_parsable_certificates(trusted.iter().cloned());
    if roots.is_empty() && tls.verify != Verify::Nothing {
        return Err("there is no readable CA certificate for TLS".into());
    }
    let provider = crate::base::tls::provider();
    let (algorithms, keys) = (provider.signature_verification_algorithms, provider.key_provider);
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let builder = match tls.verify {
        Verify::Full => builder.with_root_certificates(roots),
        verify => builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyHostName {
            verify,
            trusted,
            roots,
            algorithms,
        })),
    };
    let mut config = match &tls.identity {
        None => builder.with_no_client_auth(),
        Some((chain, key)) => {
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
                .map_err(|_| "the TLS client key is not an unencrypted PEM key")?;
            let key = keys
                .load_private_key(key)
                .map_err(|error| format!("the TLS client key cannot be used: {error}"))?;
            // `with_client_auth_cert` refuses X.509 v1, which Redis accepts.
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(
                certificates(chain),
                key,
            ))))
        }
    };
    // Each connection is judged by the certificate that the server has now.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// The readable certificates of a bundle: a placeholder in one Secret must not hide the others.
fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    pem.split_inclusive("-----END CERTIFICATE-----")
        .filter_map(|one| CertificateDer::from_pem_slice(one.as_bytes()).ok())
        .collect()
}

/// Verifies a server that is reached by its IP address.
#[derive(Debug)]
struct AnyHostName {
    verify: Verify,
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyHostName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verify == Verify::Nothing {
            return Ok(ServerCertVerified::assertion());
        }
        let signed = ParsedCertificate::try_from(certificate).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                chain,
                now,
                self.algorithms.all,
            )
        });
        match signed {
            Err(expired @ Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => {
                Err(expired)
            }
            // Unlike OpenSSL, rustls refuses X.509 v1 and `CA:TRUE` for a server. They pass if the
            // certificate itself is trusted.
            Err(error) if !self.trusted.iter().any(|trusted| trusted[..] == certificate[..]) => {
                Err(error)
            }
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // rustls reads the key of an X.509 v1 certificate only as that of a trust anchor.
        let mut store = RootCertStore::empty();
        store.add(certificate.clone())?;
        let key =
            store.roots.first().and_then(|anchor| public_key(&anchor.subject_public_key_info));
        let (kind, key) = key.ok_or(CertificateError::BadEncoding)?;
        let of_scheme =
            self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let is_valid = of_scheme.flat_map(|(_, algorithms)| *algorithms).any(|algorithm| {
            algorithm.public_key_alg_id().as_ref() == kind
                && algorithm.verify_signature(key, message, signed.signature()).is_ok()
        });
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The algorithm and the key in the content of a `SubjectPublicKeyInfo`.
fn public_key(info: &[u8]) -> Option<(&[u8], &[u8])> {
    let (algorithm, rest) = der_element(info)?;
    Some((algorithm, der_element(rest)?.0.strip_prefix(&[0])?))
}

/// The content of the first DER element, and what follows it.
fn der_element(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    match bytes {
        [_, length @ 0..=0x7f, rest @ ..] | [_, 0x81, length, rest @ ..] => {
            rest.split_at_checked(usize::from(*length))
        }
        [_, 0x82, high, low, rest @ ..] => {
            rest.split_at_checked(usize::from(u16::from_be_bytes([*high, *low])))
        }
        _ => None,
    }
}
