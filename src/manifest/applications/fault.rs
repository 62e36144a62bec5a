//! The ways in which an application's connection to Redis can be misconfigured, and how certain
//! the manifests make each of them.

use crate::manifest::{Place, Source, redis::roles::clients::configured::Sources};
use std::iter;

/// A reason why a connection fails, found by reading the manifests.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    /// The cause, without the client's name.
    pub(crate) why: String,
    pub(crate) place: Place,
    /// How the facts about Redis or the network are known. [`Sources`] says the same for the facts
    /// about the client.
    pub(crate) source: Source,
}

/// The kinds of faults, in the order in which a connecting client runs into them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum FaultKind {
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

impl FaultKind {
    /// Whether the connection works until a restart or a failover.
    pub(crate) fn needs_event(self) -> bool {
        self >= Self::UserLost
    }
}

impl Sources {
    /// Returns the sources of the client's facts that a fault of this kind rests on. The host is
    /// always one of these facts.
    pub(crate) fn of(&self, kind: Option<FaultKind>) -> impl Iterator<Item = &Source> {
        let specific = match kind {
            Some(FaultKind::Port) => vec![&self.port],
            Some(FaultKind::Tls) => vec![&self.tls],
            Some(FaultKind::Login) => vec![&self.user, &self.password],
            Some(FaultKind::UserLost) => vec![&self.user],
            Some(FaultKind::Database) => vec![&self.database],
            Some(
                FaultKind::SwitchedOff
                | FaultKind::Url
                | FaultKind::Host
                | FaultKind::Blocked
                | FaultKind::Replica,
            )
            | None => Vec::new(),
        };
        iter::once(&self.host).chain(specific)
    }

    /// Whether the files alone show that the connection fails from the start.
    pub(crate) fn prove(&self, fault: &Fault) -> bool {
        if fault.kind.needs_event() {
            return false;
        }

        let mut sources = self.of(Some(fault.kind)).chain([&fault.source]);
        sources.all(|source| *source <= Source::Written)
    }
}
