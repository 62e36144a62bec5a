//! What is to be tested: features with their guarantees, mutants, and what a built-in system
//! consists of. It runs no scenario.

pub(crate) mod built_in;
pub(crate) mod example_server;
pub(crate) mod mutants;
pub(crate) mod spec;
