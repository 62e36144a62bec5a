//! The steps that features may use, by topic. A step does not know which target it runs on: it
//! uses only the operations and capabilities that a target offers.
//!
//! A step is an async function under `#[given]`, `#[when]` or `#[then]`. It receives the [`World`]
//! of its scenario, and returns a [`Failure`] if it does not pass. The target is the cluster or
//! machine on which the pods run.

mod access;
pub(crate) mod advice;
mod alert_messages;
mod alert_simulation;
mod aliases;
mod application;
mod backup;
mod blame;
mod checks;
mod client_pods;
pub(crate) mod codegen;
pub(crate) mod data;
mod earlier_logs;
mod failure;
pub(crate) mod faults;
mod functions;
mod later_loss;
pub(crate) mod manifests;
pub(crate) mod monitoring;
pub(crate) mod own;
pub(crate) mod phrase;
pub(super) mod recommendations;
pub(crate) mod redis;
pub(crate) mod requests;
mod resolve;
pub(crate) mod runbook;
pub(crate) mod stage;
mod stated_metrics;
pub(crate) mod survival;
pub(crate) mod traits;
pub(crate) mod words;
mod world;

pub(crate) use advice::{Advice, with_fix};
pub(crate) use failure::Circumstance;
pub use failure::{Failure, Step, StepResult};
pub(crate) use functions::{BoundStep, StepFunction};
use own::{RustStep, call_rust_step, rust_steps};
pub use phrase::{DocumentedStep, Phrase};
pub(crate) use phrase::{documented_steps, inspect, nearest_step, needs_applications};
use requests::last_answers;
pub(crate) use resolve::resolve;
pub use world::World;
use world::caveat;
pub(crate) use world::grounds::Premise;
