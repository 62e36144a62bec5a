//! The *outlook* of a Redis: a prediction, from the manifests alone, of which writes it keeps and
//! which clients reach it. `crates/rules/src/checks/outlook.rs` computes it, and the command `check` prints
//! it.

use serde::Serialize;

/// The acknowledged writes that are left after a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeptWrites {
    All,
    /// Redis may have acknowledged its newest writes before they reached its file or its replica.
    AllButLast,
    LastSnapshot,
    Nothing,
    /// Only a run can show it.
    Unknown,
}

/// The prediction for one Redis.
#[derive(Debug, PartialEq, Eq)]
pub struct Outlook {
    /// The workload of the Redis, such as `Deployment shop/redis` or `service redis`.
    pub redis: String,
    /// The writes that are left after the container is stopped gracefully and restarts.
    pub restart: KeptWrites,
    /// The writes that are left after the container is killed.
    pub kill: KeptWrites,
    /// The writes that are left after a rollout. In Compose, that is `down` followed by `up`.
    pub rollout: KeptWrites,
    /// The workloads that have an address which leads to this Redis.
    pub clients: Vec<String>,
    /// The whole prediction in one line, with the reasons.
    pub text: String,
}
