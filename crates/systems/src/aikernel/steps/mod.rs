//! Steps about the cache and its clients.

mod aliases;
mod cache;
mod metrics;
mod rewrite;
