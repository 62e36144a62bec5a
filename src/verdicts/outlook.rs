//! What the manifests alone say that one Redis keeps, and who reaches it.

use serde::Serialize;

/// What is left of the acknowledged writes after an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kept {
    All,
    LastSnapshot,
    Nothing,
    /// Only a run can show it.
    Unknown,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Outlook {
    /// `Deployment shop/redis`, or `service redis`.
    pub(crate) redis: String,
    /// At the event `container-terminated`.
    pub(crate) restart: Kept,
    /// At `container-killed`.
    pub(crate) kill: Kept,
    /// At `rollout`. In Compose, at `down` and `up`.
    pub(crate) rollout: Kept,
    /// The workloads with an address that leads to it.
    pub(crate) clients: Vec<String>,
    /// All this in one line, with the reasons.
    pub(crate) text: String,
}
