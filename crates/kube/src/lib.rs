//! A Kubernetes cluster as a target: real API server, scheduler, kubelets; each scenario in
//! namespaces of its own.
//!
//! `source` provides the cluster, `cluster` holds what all scenarios of a run share, and `scenario`
//! implements the `Target` trait. `guest` lists what may be applied to a cluster that others use,
//! and `network` keeps its pods from other servers. `journal` records how to undo each change, so
//! that `repair` can clean up after a killed run.

mod access;
mod applying;
mod client_pod;
mod cluster;
mod cluster_faults;
mod compose;
mod confinement;
mod disposable;
mod error;
mod existing_namespace;
mod fence;
mod guest;
mod helper_pod;
mod host_folders;
mod images;
mod journal;
mod kinds;
mod leftovers;
mod names;
mod network;
mod nodes;
mod older_cluster;
mod operator;
mod partitions;
mod pod_filters;
mod probe;
mod processes;
mod program;
mod proxy;
mod pull_secrets;
mod repair;
mod room;
mod scenario;
mod signals;
pub mod source;
mod user_range;
mod watches;
mod workers;

pub use access::Access;
pub use cluster::{Cluster, ClusterInfo};
pub use fence::Network;
pub use journal::{Journal, RepairAction};
pub use repair::{Repaired, repair_all};
