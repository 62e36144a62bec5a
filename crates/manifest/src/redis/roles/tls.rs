//! Reads a server's TLS port, and the CA certificate that its clients must trust.

use super::{Config, Server, ServicePort};
use crate::{Container, ObjectKey, Place};

/// The TLS settings of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The value of `tls-port`.
    pub port: u16,
    /// The Secret or ConfigMap, and its key, with the CA certificate that the server itself trusts.
    /// That object need not be part of the manifests.
    pub authority: Option<(ObjectKey, String)>,
    /// Where the port is set.
    pub place: Place,
}

impl Tls {
    /// Reads the TLS settings from a server's configuration. `None` if TLS is off.
    pub(super) fn from_config(container: &Container<'_>, config: &Config) -> Option<Self> {
        let port = config.value("tls-port")?.parse().ok().filter(|port| *port != 0)?;
        let authority =
            config.value("tls-ca-cert-file").and_then(|path| container.source_of_file(path));
        Some(Self { port, authority, place: config.setting("tls-port")?.place.clone() })
    }
}

impl Server {
    /// Returns the pod port that clients connect to, with the TLS settings if they must use TLS.
    ///
    /// The server's Service decides between the plain port and the TLS port. Without a Service,
    /// clients use the plain port if it is open.
    #[must_use]
    pub fn entrance(&self) -> (u16, Option<&Tls>) {
        let clients_use_tls = match ServicePort::of_clients(&self.services) {
            Some(service) => service.tls,
            // `port 0` turns the plain port off.
            None => self.port == 0,
        };
        match &self.tls {
            Some(tls) if clients_use_tls => (tls.port, Some(tls)),
            _ => (self.port, None),
        }
    }
}
