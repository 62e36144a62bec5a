//! The survival engine: injects an event while clients write, and records what happens.
//!
//! Start at `SurvivalRun` in `run/mod.rs`, which holds the parts of a run. `run/event.rs` starts the
//! clients, injects the event, waits for recovery and reads back. A run reaches pods only through
//! the trait `Target`. Its result is an `EventObservation`, which the crate `observation` defines
//! and checks.
//!
//! `injectors/` has one file for each event, and `fault/` the single faults that these and the
//! steps use. A fault must come with proof that it happened and that it healed.

pub mod deployment;
pub mod fault;
pub mod injectors;
pub mod login;
pub mod recorder;
pub mod run;

mod deadline;
mod own_services;
pub mod replies;

use fault::FaultError;
use redis_conformance_target::TargetError;
use redis_conformance_traffic::TrafficError;

/// An error that ends a run without an observation.
#[derive(Debug, thiserror::Error)]
pub enum SurvivalError {
    /// The target, the client or a fault failed.
    #[error(transparent)]
    Fault(Box<FaultError>),
    #[error("the cluster returned an invalid object: {0}")]
    Object(#[from] serde_json::Error),
    /// The deployment cannot be tested. The message says how to make it testable.
    #[error("{0}")]
    Untested(String),
    /// The run itself failed, so there is no verdict on the deployment.
    #[error("{0}")]
    Undecided(String),
}

pub type Result<T = ()> = std::result::Result<T, SurvivalError>;

impl From<FaultError> for SurvivalError {
    fn from(error: FaultError) -> Self {
        Self::Fault(Box::new(error))
    }
}

impl From<TargetError> for SurvivalError {
    fn from(error: TargetError) -> Self {
        Self::Fault(Box::new(error.into()))
    }
}

impl From<TrafficError> for SurvivalError {
    fn from(error: TrafficError) -> Self {
        Self::Fault(Box::new(error.into()))
    }
}
