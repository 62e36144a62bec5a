//! The steps that features may use, by topic. A step does not know which target it runs on: it
//! uses only the operations and capabilities that a target offers.
//!
//! A step is an async function under `#[given]`, `#[when]` or `#[then]`. It receives the [`World`]
//! of its scenario, and returns a [`Failure`] if it does not pass.

mod access;
mod advice;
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
mod traits;
pub(crate) mod words;
mod world;

pub(crate) use advice::{Advice, with_fix};
pub(crate) use failure::Circumstance;
pub use failure::{Failure, Step};
pub(crate) use functions::{BoundStep, Function};
use own::{RustStep, call_rust_step, rust_steps};
pub use phrase::Phrase;
pub(crate) use phrase::{inspect, nearest, needs_applications, phrases};
use requests::last_answers;
pub(crate) use resolve::resolve;
pub use world::World;
use world::caveat;
pub(crate) use world::grounds::Premise;
