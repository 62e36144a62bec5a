//! Describes the tests: features with their guarantees, mutants, and built-in systems. This module
//! runs no scenario.
//!
//! Start in `spec/`, which reads Gherkin. A `System` has manifests and features. Each feature is a
//! `Document`, each `Rule` in it a `Guarantee`, and each guarantee has `Scenario`s. Code that must
//! know a step before it runs asks for a `Property`, and never looks at the step's wording.
//!
//! A `Mutant` in `mutants/` is a change to the manifests under which a named guarantee must fail.
//! It shows that the scenarios notice the mistake.
//!
//! `BuiltIn` in `built_in.rs` declares all that the engine may ask of a built-in system. The
//! command line passes the list as `BuiltIns`; this layer names none. `example_server.rs` runs this
//! program in the place of an application.

pub(crate) mod built_in;
pub(crate) mod example_server;
pub(crate) mod mutants;
pub(crate) mod spec;
