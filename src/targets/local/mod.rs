//! This machine as a cluster: pods are processes in namespaces of their own.
//!
//! This is the local target, one of the environments in which a scenario can run its manifests.
//!
//! The modules `node` and `keeper` enter the Linux namespaces in which everything runs. `runtime`
//! creates sandboxes, networks and processes, and knows nothing of Kubernetes. `control` is the API
//! server, the controllers and the kubelet.

pub mod control;
mod id_map;
mod keeper;
pub mod node;
mod process;
mod run_directory;
pub mod runtime;
mod scope;
mod status;
mod this_node;
