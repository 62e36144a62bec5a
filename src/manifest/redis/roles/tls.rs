//! Where servers speak TLS, and whose certificates their clients must trust.

use super::{Config, Server, ServicePort};
use crate::manifest::{Container, ObjectKey, Place};

/// TLS as a server speaks it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The port on which it does.
    pub port: u16,
    /// The Secret or ConfigMap with the certificate of the authority that the server itself trusts,
    /// and the key there; it may be in no file.
    pub authority: Option<(ObjectKey, String)>,
    /// Where the port is set.
    pub place: Place,
}

impl Tls {
    /// As the configuration has it; `None` where it is off.
    pub(super) fn of(container: &Container<'_>, config: &Config) -> Option<Self> {
        let port = config.value("tls-port")?.parse().ok().filter(|port| *port != 0)?;
        let authority =
            config.value("tls-ca-cert-file").and_then(|path| container.source_of_file(path));
        Some(Self { port, authority, place: config.setting("tls-port")?.place.clone() })
    }
}

impl Server {
    /// The port of its pods at which clients find it, and TLS where they must speak it: as the
    /// Service has it, else what is open.
    #[must_use]
    pub fn entrance(&self) -> (u16, Option<&Tls>) {
        let tls = self.tls.as_ref().filter(|_| {
            ServicePort::of_clients(&self.services).map_or(self.port == 0, |service| service.tls)
        });
        (tls.map_or(self.port, |tls| tls.port), tls)
    }
}
