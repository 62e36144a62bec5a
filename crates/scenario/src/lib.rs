//! Runs scenarios: selects them, gives each an environment, and runs their steps.
//!
//! A `Selection` is what the user chose to test. It gives `Subject`s. Each is a system under test,
//! with its manifests and its Gherkin feature files. A `Case` is one scenario on one subject. The
//! `Runner` runs the cases in rounds, and returns a `ScenarioResult` for each. Start reading at
//! `run/case.rs`.
//!
//! The steps are in `steps/`, by topic. The steps of one scenario share a `World`, whose
//! `ScenarioStage` holds the deployment. A step that does not pass returns a `Failure`, which ends
//! the scenario. A step renders nothing. It never asks which target (the kind of environment) it
//! runs on, only whether the target has a capability.
//!
//! `protocol/` connects a run in a child process to its caller, such as the `gate` command or a
//! fixture in a user's test.

// The code that Cucumber's macros generate refers to `::cucumber::codegen`. This crate takes the
// name `cucumber`, so that the macros find our own `codegen` module. The other items that they
// need are imported from the real Cucumber below.
extern crate cucumber as cucumber_rs;
extern crate self as cucumber;

pub mod case;
pub mod named_files;
pub mod problem;
pub mod protocol;
pub mod run;
pub mod selection;
pub mod steps;
pub mod unmeasured;

use cucumber_rs::{Parameter, gherkin, given, step, then, when};
use steps::codegen;
