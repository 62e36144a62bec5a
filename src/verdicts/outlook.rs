//! Predicts from the manifests alone which writes a Redis keeps, and lists its clients.

use serde::Serialize;

/// The acknowledged writes that are left after an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum KeptWrites {
    All,
    LastSnapshot,
    Nothing,
    /// Only a run can show it.
    Unknown,
}

/// The prediction for one Redis.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Outlook {
    /// `Deployment shop/redis`, or `service redis`.
    pub(crate) redis: String,
    /// At the event `container-terminated`.
    pub(crate) restart: KeptWrites,
    /// At `container-killed`.
    pub(crate) kill: KeptWrites,
    /// At `rollout`. In Compose, at `down` and `up`.
    pub(crate) rollout: KeptWrites,
    /// The workloads with an address that leads to it.
    pub(crate) clients: Vec<String>,
    /// The whole prediction in one line, with the reasons.
    pub(crate) text: String,
}
