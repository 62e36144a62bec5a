//! The mutants of Redis and those of the servers.
//!
//! A mutant is a deliberate mistake in the manifests that must make one guarantee fail.

pub(super) mod persistence;
pub(super) mod tenants;
