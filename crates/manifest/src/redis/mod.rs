//! Finds the Redis in a set of objects: the role of each container, the objects that Redis needs,
//! and stand-ins for the objects that the files lack.

mod apply_namespace;
mod deletion;
pub(super) mod difference;
pub(super) mod job_libraries;
pub(super) mod loose_ends;
pub mod operator;
mod other_workloads;
pub(super) mod redis_content;
pub(super) mod relevant;
pub mod roles;
mod sets;
pub(super) mod stand_in;
pub(super) mod untested;
