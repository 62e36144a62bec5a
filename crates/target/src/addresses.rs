//! The addresses that belong to a scenario, on a target where other servers exist too.

use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

/// The addresses of a scenario's pods, and of the Services that select them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnAddresses {
    /// All of them, also those of pods that are gone.
    pub all: BTreeSet<IpAddr>,
    /// Those that can lead only to a pod of the run. A proxy in an open network is not among them.
    pub identified: BTreeSet<IpAddr>,
    /// Those that lead to a proxy for Redis.
    pub proxies: BTreeSet<IpAddr>,
}

/// A server that our client did not write to, because it may not belong to the run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ForeignServer {
    /// The host name or address that the client was given.
    pub host: String,
    /// The address that the host resolved to.
    pub address: SocketAddr,
    /// Whether the client has asked the server who it is. Otherwise only the address was unknown.
    pub was_asked: bool,
}
