//! Steps about the cache and its clients.

mod cache;
mod metrics;
mod rewrite;
