//! Steps about who gets in: passwords, certificates, network policies.

pub(super) mod passwords;
mod peers;
pub(super) mod tls;
pub(super) mod visitors;
