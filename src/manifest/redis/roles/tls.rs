//! Where servers speak TLS, and whose certificates their clients must trust.

use super::{Config, Server, ServicePort, mounted};
use crate::manifest::{Container, ObjectKey, Place, object::json};
use serde_json::Value;

/// TLS as a server speaks it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The port on which it does.
    pub port: u16,
    /// The Secret or ConfigMap with the certificate of the authority that the server itself trusts, and the key there; it may be in no file.
    pub authority: Option<(ObjectKey, String)>,
    /// Where the port is set.
    pub place: Place,
}

impl Tls {
    /// As the configuration has it; `None` where it is off.
    pub(super) fn of(container: &Container<'_>, config: &Config) -> Option<Self> {
        let port = config.value("tls-port")?.parse().ok().filter(|port| *port != 0)?;
        let authority = config.value("tls-ca-cert-file").and_then(|path| shown_at(container, path));
        Some(Self { port, authority, place: config.setting("tls-port")?.place.clone() })
    }
}

/// Which key of which Secret or ConfigMap is seen at a path of a container.
fn shown_at(container: &Container<'_>, path: &str) -> Option<(ObjectKey, String)> {
    let (volume, _, within) = mounted::volume_of(container, path)?;
    let (_, volume) = container.workload.volume(volume)?;
    let mut sources = std::iter::once(volume).chain(json::list(volume, "/projected/sources"));
    sources.find_map(|source| {
        let (kind, at, name) = mounted::NAMES.iter().find_map(|(kind, at)| Some((*kind, *at, source.pointer(at)?.as_str()?)))?;
        let items = json::list(source, &format!("{}/items", at.rsplit_once('/')?.0));
        let key = match items.iter().find(|item| item["path"] == within.as_str()) {
            Some(item) => item.get("key").and_then(Value::as_str)?,
            None if items.is_empty() => &within,
            None => return None,
        };
        let namespace = container.workload.object.namespace().to_owned();
        Some((ObjectKey { kind: kind.to_owned(), namespace, name: name.to_owned() }, key.to_owned()))
    })
}

impl Server {
    /// The port of its pods at which clients find it, and TLS where they must speak it: as the Service has it, else what is open.
    #[must_use]
    pub fn entrance(&self) -> (u16, Option<&Tls>) {
        let tls = self.tls.as_ref().filter(|_| ServicePort::of_clients(&self.services).map_or(self.port == 0, |service| service.tls));
        (tls.map_or(self.port, |tls| tls.port), tls)
    }
}
