//! Proves that what a document promises about a Redis deployment is true of its Kubernetes manifests.
//!
//! This library is the inside of the program `redis-conformance`. It offers these things to other programs, which keep working from one release
//! to the next:
//!
//! * [`cargo_test`] makes each guarantee and each event a test of `cargo test`.
//! * [`Steps`] adds your own steps in Rust to such a test program.
//! * [`Deployment`] runs your manifests for a plain test, breaks them on purpose, and gives your code a client or an address.
//! * [`cli::main`] runs the whole program, as part of a program of your own.
//! * [`manifest::ManifestSet`] reads manifests: the objects that `kubectl apply` would send for a file, a folder or a kustomization, each field
//!   with its file, line and column.
//!
//! All other items are internal. These pages do not show them, but their paths keep resolving; `ARCHITECTURE.md` has a map.

// Cucumber's macros name `::cucumber::codegen`. These lines lead them to our `codegen`, and to Cucumber for everything else.
extern crate cucumber as cucumber_rs;
extern crate self as cucumber;
pub use cli::{
    cargo_test::cargo_test,
    own_code::{Answer, Deployment, DeploymentBuilder, Error, Scenario, StepFn, Steps},
};
use cucumber_rs::{Parameter, World, feature, gherkin, given, step, tag, then, when};
use scenario::steps::codegen;

mod base;
pub mod cli;
mod compare;
mod compat;
mod config_file;
pub mod manifest;
mod plan;
#[doc(hidden)]
pub mod report;
mod rules;
mod scenario;
mod survival;
mod systems;
#[doc(hidden)]
pub mod targets;
mod verdicts;

/// The settings of a property test: the same inputs in every run.
#[cfg(test)]
fn seeded(cases: u32) -> proptest::test_runner::Config {
    use proptest::test_runner::{Config, RngSeed};
    Config { cases, rng_seed: RngSeed::Fixed(36), failure_persistence: None, ..Config::default() }
}

/// Writes an executable script from a child process. A file opened here would be inherited by the forks of other tests, and Linux refuses to
/// run a file that is open for writing.
#[cfg(test)]
fn write_script(path: &std::path::Path, text: &str) {
    let status = std::process::Command::new("sh").args(["-c", r#"printf %s "$1" >"$0" && chmod 755 "$0""#]).arg(path).arg(text).status();
    assert!(status.expect("sh runs").success(), "{} cannot be written", path.display());
}

#[doc(hidden)]
pub use compat::*;
