//! The mutants of Redis and those of the servers.
//!
//! A mutant is a deliberate mistake in the manifests that must make one guarantee fail. The mutants
//! in `persistence` mostly change how Redis stores its data. Those in `tenants` mostly change how
//! the MCP servers store and load their tenants.

pub(super) mod persistence;
pub(super) mod tenants;
