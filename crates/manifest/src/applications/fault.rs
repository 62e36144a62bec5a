//! The ways in which an application's connection to Redis can be misconfigured, and how certain
//! the manifests make each of them.
//!
//! `FactSources` has a `FactSource` for each fact about a client, such as its host, port and
//! password.

use crate::{FactSource, Place, redis::roles::clients::configured::FactSources};
use std::iter;

/// A reason why a connection fails, found by reading the manifests.
#[derive(Clone, Debug)]
pub struct ConnectionFault {
    pub kind: ConnectionFaultKind,
    /// The cause, without the client's name.
    pub why: String,
    pub place: Place,
    /// How the facts about Redis or the network are known. [`FactSources`] says the same for the
    /// facts about the client.
    pub source: FactSource,
}

/// The kinds of faults, in the order in which a connecting client runs into them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConnectionFaultKind {
    /// A setting keeps the application from connecting.
    SwitchedOff,
    /// The URL cannot be parsed.
    Url,
    /// The host name does not lead to a Redis.
    Host,
    /// The port does not lead to Redis.
    Port,
    /// Only one of the two ends uses TLS.
    Tls,
    /// A NetworkPolicy, or the networks of a Compose project, keep the two ends apart.
    Blocked,
    /// Redis refuses the user or the password.
    Login,
    /// Redis has no database with the selected number.
    Database,
    /// A Job creates the ACL user once, so a restart of Redis loses it.
    UserLost,
    /// The client writes to a Redis that is, or may become, a replica.
    Replica,
}

impl ConnectionFaultKind {
    /// Whether the connection works until a restart or a failover.
    pub fn needs_restart_or_failover(self) -> bool {
        self >= Self::UserLost
    }
}

impl FactSources {
    /// Returns the sources of the client's facts that a fault of this kind rests on. The host is
    /// always one of these facts.
    pub fn relevant_to(
        &self,
        kind: Option<ConnectionFaultKind>,
    ) -> impl Iterator<Item = &FactSource> {
        let specific = match kind {
            Some(ConnectionFaultKind::Port) => vec![&self.port],
            Some(ConnectionFaultKind::Tls) => vec![&self.tls],
            Some(ConnectionFaultKind::Login) => vec![&self.user, &self.password],
            Some(ConnectionFaultKind::UserLost) => vec![&self.user],
            Some(ConnectionFaultKind::Database) => vec![&self.database],
            Some(
                ConnectionFaultKind::SwitchedOff
                | ConnectionFaultKind::Url
                | ConnectionFaultKind::Host
                | ConnectionFaultKind::Blocked
                | ConnectionFaultKind::Replica,
            )
            | None => Vec::new(),
        };
        iter::once(&self.host).chain(specific)
    }

    /// Whether the files alone show that the connection fails from the start.
    pub fn prove(&self, fault: &ConnectionFault) -> bool {
        if fault.kind.needs_restart_or_failover() {
            return false;
        }

        let mut sources = self.relevant_to(Some(fault.kind)).chain([&fault.source]);
        // `FactSource` is ordered from the most certain to the least certain.
        sources.all(|source| *source <= FactSource::Written)
    }
}
