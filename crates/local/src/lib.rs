//! This machine as a cluster: pods are processes in namespaces of their own.
//!
//! This is the local target.
//!
//! The modules `node` and `keeper` enter the Linux namespaces in which everything runs. `runtime`
//! creates sandboxes, networks and processes, and knows nothing of Kubernetes. `control` is the API
//! server, the controllers and the kubelet.

#[cfg(target_os = "linux")]
pub mod control;
#[cfg(not(target_os = "linux"))]
mod elsewhere;
#[cfg(target_os = "linux")]
mod id_map;
#[cfg(target_os = "linux")]
mod keeper;
#[cfg(target_os = "linux")]
pub mod node;
#[cfg(target_os = "linux")]
mod process;
#[cfg(target_os = "linux")]
pub mod run_directory;
#[cfg(target_os = "linux")]
pub mod runtime;
#[cfg(target_os = "linux")]
mod scope;
#[cfg(target_os = "linux")]
mod status;
#[cfg(target_os = "linux")]
mod this_node;

#[cfg(not(target_os = "linux"))]
pub use elsewhere::{control, node};
