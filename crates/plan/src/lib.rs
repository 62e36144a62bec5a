//! Describes the tests: features with their guarantees, mutants, and built-in systems. This crate
//! runs no scenario.
//!
//! Start in `spec/`, which reads Gherkin. A `System` has manifests and features. Each feature is a
//! `Document`, each `Rule` in it a `Guarantee`, and each guarantee has `Scenario`s. Code that must
//! know what a step does before it runs asks whether the step has a `Property`, such as "sends a
//! request". It never looks at the step's wording.
//!
//! A `Mutant` in `mutants/` is a deliberate mistake in the manifests, under which a named guarantee
//! must fail. It shows that the scenarios notice the mistake.
//!
//! `BuiltIn` in `built_in.rs` declares all that other code may ask of a built-in system. The
//! command line passes their list as `BuiltIns`, so this crate names no particular system.
//! `example_server.rs` runs this program in the place of an application. `config_file/` reads the
//! file in which users declare their own systems.

pub mod built_in;
pub mod config_file;
pub mod example_server;
pub mod mutants;
pub mod spec;
