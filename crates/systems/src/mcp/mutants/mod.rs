//! The mutants of Redis and those of the servers.
//!
//! The mutants in `persistence` mostly change how Redis stores its data. Those in `tenants` mostly
//! change how the MCP servers store and load their tenants.

pub(super) mod persistence;
pub(super) mod tenants;
