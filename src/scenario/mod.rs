//! Runs scenarios: selects them, gives each an environment, and runs their steps.
//!
//! A `Selection` is what the user chose to test. It gives `Subject`s: systems or paths with their
//! manifests and features. A `Case` is one scenario on one subject. The `Runner` runs cases in
//! rounds, and gives a `ScenarioResult` for each. Start at `run/case.rs`.
//!
//! The steps are in `steps/`, by topic. Those of one scenario share a `World`, whose
//! `ScenarioStage` holds the deployment. A step that does not pass returns a `Failure`, which ends
//! the scenario. A step renders nothing and never asks which target it runs on: it asks for a
//! capability.
//!
//! `runbook/` and `monitoring/` serve the steps about runbooks and alerts. `protocol/` connects a
//! run in a child process to its caller, such as `gate` or a fixture.

pub(crate) mod case;
pub(crate) mod monitoring;
pub(crate) mod named_files;
pub(crate) mod problem;
pub(crate) mod protocol;
pub(crate) mod run;
pub(crate) mod runbook;
pub(crate) mod selection;
pub(crate) mod steps;
pub(crate) mod unmeasured;
