//! What can be wrong with a connection, and how each of its facts is known.

use crate::manifest::{Place, Source, redis::roles::clients::configured::Sources};

#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    /// The cause, without the client's name.
    pub(crate) why: String,
    pub(crate) place: Place,
    /// How the side of Redis or of the network is known. The client's side is in [`Sources`].
    pub(crate) source: Source,
}

/// In the order in which a client meets them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum FaultKind {
    /// A setting keeps the application from connecting.
    SwitchedOff,
    Url,
    Host,
    Port,
    Tls,
    Blocked,
    Login,
    Database,
    UserLost,
    /// It writes to a Redis that is, or may become, a replica.
    Replica,
}

impl FaultKind {
    /// Whether the connection works until a restart or a failover.
    pub(crate) fn needs_event(self) -> bool {
        self >= Self::UserLost
    }
}

impl Sources {
    /// The facts that a fault of this kind rests on.
    pub(crate) fn of(&self, kind: Option<FaultKind>) -> impl Iterator<Item = &Source> {
        let own = match kind {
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
        [&self.host].into_iter().chain(own)
    }

    /// Whether the files alone show that the connection fails from the start.
    pub(crate) fn prove(&self, fault: &Fault) -> bool {
        !fault.kind.needs_event()
            && self
                .of(Some(fault.kind))
                .chain([&fault.source])
                .all(|source| *source <= Source::Written)
    }
}
