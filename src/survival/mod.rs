//! The survival engine: finds a deployment's topology, injects an event while clients write,
//! records what happens, and checks the record.
//!
//! An `Event` is a kind of failure, such as `pod-deleted` or `node-lost`. `events/` describes each,
//! and `injectors/` injects it. A fault must come with proof that it happened and that it healed.
//!
//! Start at `SurvivalRun` in `run/mod.rs`. It starts the deployment, writes through the clients of
//! `traffic/`, injects the event, waits for recovery and reads back. It reaches pods only through
//! the trait `Target`, which stands for the environment that runs them. It records an
//! `EventObservation`, which is plain data.
//!
//! `check/` turns that observation into an `EventVerdict`: the symptoms, and the `Fate` of the
//! data, such as kept or lost. It is a pure function and needs no cluster. Finding the causes is
//! left to `rules`.

pub(crate) mod deployment;
pub(crate) mod fault;
pub(crate) mod injectors;
pub(crate) mod login;
pub(crate) mod run;

mod deadline;
pub(crate) mod replies;

use fault::FaultError;
pub(crate) use redis_conformance_observation::events::Event;
pub use redis_conformance_observation::{
    capacity::{Capacity, Probe, WhenFull},
    result::{Failover, Fate, InFlight, Rollback, Severity},
};
use redis_conformance_target::TargetError;
use redis_conformance_traffic::TrafficError;

/// An error that ends a run without an observation.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SurvivalError {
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

type Result<T = ()> = std::result::Result<T, SurvivalError>;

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
