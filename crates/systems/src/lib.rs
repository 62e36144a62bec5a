//! The register of built-in systems. Each folder holds the steps, example servers and mutants of
//! one; the engine imports none.
//!
//! The engine is the crates below this one, which run scenarios.
//!
//! In the code, a system is a `BuiltIn`, the constant `SYSTEM` in the `mod.rs` of its folder. Its
//! guarantees are in `features/` and its manifests in `k8s/`, each in a folder of the same name.
//!
//! The command line passes `BUILT_INS` to the engine, which uses only what `BuiltIn` declares.
//! Only the root crate depends on this one, and no system may import another.
//!
//! Start with `agentsmith/mod.rs`, the smallest system. A new one needs its three folders and an
//! entry in `BUILT_INS`.

// As in the crate `scenario`, for the attributes of the steps.
extern crate cucumber as cucumber_rs;
extern crate self as cucumber;

pub mod agentsmith;
pub mod aikernel;
pub mod mcp;
#[cfg(test)]
mod tests;

use cucumber_rs::{Parameter, gherkin, given, step, then, when};
use redis_conformance_plan::built_in::BuiltIns;
use redis_conformance_scenario::steps::{codegen, phrase::Explanations};

inventory::submit!(Explanations(include!(concat!(env!("OUT_DIR"), "/explanations.rs"))));

/// The built-in systems, in the order in which reports and `demo --tour` show them.
pub const BUILT_INS: BuiltIns = BuiltIns(&[mcp::SYSTEM, agentsmith::SYSTEM, aikernel::SYSTEM]);
