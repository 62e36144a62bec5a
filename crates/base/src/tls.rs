//! Selects the crypto provider of rustls. A Cargo feature chooses it, so that a crate that uses
//! this library can keep its own provider.

use std::sync::Arc;
use tokio_rustls::rustls::crypto::{self, CryptoProvider};

#[cfg(not(any(feature = "aws-lc-rs", feature = "ring")))]
compile_error!(
    "enable a feature of redis-conformance: `aws-lc-rs` if your crate has rustls with its \
     default provider, or else `ring`"
);

pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(chosen())
}

/// Installs the chosen provider as the default of the process, unless there is one already.
///
/// Call this before a library uses the default provider. If a build has both providers, rustls does
/// not choose one, and panics.
pub fn ensure_default_provider() {
    if chosen().install_default().is_err() {
        tracing::trace!("rustls already has a default provider");
    }
}

fn chosen() -> CryptoProvider {
    #[cfg(feature = "ring")]
    #[expect(
        deprecated,
        reason = "`ring` is a documented feature; `aws-lc-rs` is the alternative"
    )]
    return crypto::ring::default_provider();
    #[cfg(all(feature = "aws-lc-rs", not(feature = "ring")))]
    return crypto::aws_lc_rs::default_provider();
}
