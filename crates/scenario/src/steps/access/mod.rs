//! Steps about who gets in: passwords, certificates, network policies.

mod ingress;
pub(super) mod passwords;
mod peers;
pub(super) mod tls;
pub(super) mod visitors;
mod workload_relations;
