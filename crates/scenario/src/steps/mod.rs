//! The steps that features may use, by topic. A step does not know which target it runs on: it
//! uses only the operations and capabilities that a target offers.
//!
//! A step is an async function under `#[given]`, `#[when]` or `#[then]`. It receives the [`World`]
//! of its scenario, and returns a [`Failure`] if it does not pass.

mod access;
pub mod advice;
mod alert_messages;
mod alert_simulation;
mod application;
mod backup;
mod blame;
mod checks;
mod client_pods;
pub mod codegen;
pub mod data;
mod earlier_logs;
mod failure;
pub mod faults;
mod functions;
mod later_loss;
pub mod manifests;
pub mod monitoring;
pub mod own;
pub mod phrase;
pub(super) mod recommendations;
pub mod redis;
pub(crate) mod requests;
mod resolve;
pub mod runbook;
mod signals;
pub mod stage;
mod stated_metrics;
pub mod survival;
pub mod traffic;
pub mod traits;
pub mod words;
mod world;

pub(crate) use advice::{Advice, with_fix};
pub use failure::{Circumstance, Failure, StepResult};
pub use functions::BoundStep;
pub(crate) use functions::StepFunction;
use own::{RustStep, call_rust_step, rust_steps};
pub(crate) use phrase::inspect;
pub use phrase::{DocumentedStep, documented_steps, nearest_step, needs_applications};
use requests::last_answers;
pub(crate) use resolve::resolve;
use world::caveat;
pub use world::{World, grounds::Premise};
