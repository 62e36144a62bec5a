//! Finds the Redis in a set of objects: who is who, which objects it needs, and stand-ins for what
//! the files lack.

mod apply_namespace;
mod beside;
pub(super) mod concern;
mod deletion;
pub(super) mod difference;
pub(super) mod ends;
pub(super) mod job_libraries;
pub(crate) mod operator;
pub(super) mod relevant;
pub mod roles;
mod sets;
pub(super) mod stand_in;
pub(super) mod tags;
pub(super) mod untested;
