//! Provides the cluster for a run: one that kind or k3d creates, or an existing one.
//!
//! Both implement [`Source`], and [`reach`] connects to the cluster of either.

mod existing;
mod image_loading;
mod managed;
mod rights;
mod tools;

pub use super::cluster::{Source, reach};
pub use existing::Existing;
pub(super) use managed::delete;
pub use managed::{ClusterTool, ManagedCluster};
pub(super) use rights::may_add_ephemeral_containers;
