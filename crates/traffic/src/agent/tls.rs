//! Builds the TLS configuration with which the agent, the program in the test's client pod,
//! connects to a server: which server certificates it accepts, and which certificate it presents.

use super::wire::{TlsSettings, TlsVerification};
use std::sync::Arc;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{KeyProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};

/// Builds the configuration for one connection. Errors never quote PEM text, which may hold a
/// private key.
pub(super) fn client_config(tls: &TlsSettings) -> Result<ClientConfig, String> {
    let ca_bundle_pem = &tls.trust.authority;
    let trusted_certificates = parse_certificates(ca_bundle_pem);
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted_certificates.iter().cloned());
    let needs_ca = tls.verify != TlsVerification::Nothing;
    if needs_ca && roots.is_empty() {
        return Err("there is no readable CA certificate for TLS".into());
    }

    let provider = redis_conformance_base::tls::provider();
    let algorithms = provider.signature_verification_algorithms;
    let key_provider = provider.key_provider;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;

    let builder = match tls.verify {
        TlsVerification::Full => builder.with_root_certificates(roots),
        verification => {
            let verifier =
                AnyHostNameVerifier { verification, trusted_certificates, roots, algorithms };
            builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
        }
    };

    let mut config = match &tls.identity {
        None => builder.with_no_client_auth(),
        Some((chain_pem, key_pem)) => {
            let identity = load_identity(chain_pem, key_pem, key_provider)?;
            // The usual method, `with_client_auth_cert`, refuses a certificate in the old format
            // X.509 v1, although Redis accepts it.
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
    };

    // A resumed session skips the certificate check, so it would miss a replaced certificate.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Loads the client's certificate chain and private key.
fn load_identity(
    chain_pem: &str,
    key_pem: &str,
    key_provider: &dyn KeyProvider,
) -> Result<CertifiedKey, String> {
    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes())
        .map_err(|_| "the TLS client key is not an unencrypted PEM key")?;
    let signing_key = key_provider
        .load_private_key(key)
        .map_err(|error| format!("the TLS client key cannot be used: {error}"))?;
    Ok(CertifiedKey::new(parse_certificates(chain_pem), signing_key))
}

/// Returns the certificates of a PEM bundle, and skips unreadable ones. The bundle may be joined
/// from several Kubernetes Secrets, and a placeholder in one of them must not hide the others.
fn parse_certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    pem.split_inclusive("-----END CERTIFICATE-----")
        .filter_map(|block| CertificateDer::from_pem_slice(block.as_bytes()).ok())
        .collect()
}

/// A verifier that ignores the host name, for a server that is reached by its IP address.
#[derive(Debug)]
struct AnyHostNameVerifier {
    /// Whether to check the CA, or nothing at all.
    verification: TlsVerification,
    /// The certificates of the trusted bundle, as they were given.
    trusted_certificates: Vec<CertificateDer<'static>>,
    /// The same certificates, as trust anchors.
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl AnyHostNameVerifier {
    /// Checks that the chain leads from the certificate to one of the trusted CAs.
    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )
    }

    /// Whether this very certificate is in the trusted bundle.
    fn is_in_trusted_bundle(&self, certificate: &CertificateDer<'_>) -> bool {
        self.trusted_certificates.iter().any(|trusted| trusted[..] == certificate[..])
    }
}

impl ServerCertVerifier for AnyHostNameVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verification == TlsVerification::Nothing {
            return Ok(ServerCertVerified::assertion());
        }

        match self.verify_chain(certificate, intermediates, now) {
            Ok(()) => Ok(ServerCertVerified::assertion()),
            // An expired certificate must fail here, or the next arm could accept it.
            Err(expired @ Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => {
                Err(expired)
            }
            // Unlike OpenSSL, rustls refuses a server certificate that is X.509 v1 or has
            // `CA:TRUE`. Such a certificate passes if it is itself in the trusted bundle.
            Err(_) if self.is_in_trusted_bundle(certificate) => Ok(ServerCertVerified::assertion()),
            Err(error) => Err(error),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // The signature is checked by hand, because rustls' own check refuses an X.509 v1
        // certificate. rustls parses one only as a trust anchor, so the certificate is put into a
        // temporary store just to get its public key.
        let mut store = RootCertStore::empty();
        store.add(certificate.clone())?;
        let public_key = store
            .roots
            .first()
            .and_then(|anchor| parse_public_key(&anchor.subject_public_key_info))
            .ok_or(CertificateError::BadEncoding)?;

        let algorithms_of_scheme = self
            .algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms);
        for algorithm in algorithms_of_scheme {
            let fits_key = algorithm.public_key_alg_id().as_ref() == public_key.algorithm_id;
            if fits_key
                && algorithm.verify_signature(public_key.key, message, signed.signature()).is_ok()
            {
                return Ok(HandshakeSignatureValid::assertion());
            }
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // The verifier checks a signature in the same way for both versions of TLS.
        self.verify_tls12_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The two parts of a `SubjectPublicKeyInfo`, without their DER tags and lengths.
struct PublicKeyInfo<'a> {
    algorithm_id: &'a [u8],
    key: &'a [u8],
}

/// Parses the content of a DER `SubjectPublicKeyInfo`.
fn parse_public_key(info: &[u8]) -> Option<PublicKeyInfo<'_>> {
    let (algorithm_id, rest) = split_der_element(info)?;
    let (bit_string, _) = split_der_element(rest)?;
    // The first byte of a bit string is its number of unused bits, which is 0 for a key.
    let key = bit_string.strip_prefix(&[0])?;
    Some(PublicKeyInfo { algorithm_id, key })
}

/// Returns the content of the first DER element, and the bytes that follow the element.
fn split_der_element(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    // After the tag comes a length below 0x80, or 0x81 and one length byte, or 0x82 and two.
    match bytes {
        [_tag, length @ 0..=0x7f, rest @ ..] | [_tag, 0x81, length, rest @ ..] => {
            rest.split_at_checked(usize::from(*length))
        }
        [_tag, 0x82, high, low, rest @ ..] => {
            rest.split_at_checked(usize::from(u16::from_be_bytes([*high, *low])))
        }
        _ => None,
    }
}
