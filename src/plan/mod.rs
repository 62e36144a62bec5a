//! Describes the tests: features with their guarantees, mutants, and built-in systems. This module
//! runs no scenario.

pub(crate) mod built_in;
pub(crate) mod example_server;
pub(crate) mod mutants;
pub(crate) mod spec;
