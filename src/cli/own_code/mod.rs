//! The library for a team's Rust code: a handle on a running deployment, steps in Rust, and a
//! fixture for plain tests.

mod deployment;
mod fixture;
#[cfg(feature = "docker")]
pub(super) mod forward;
mod program;
pub(super) mod serve;
mod steps;
mod world;

pub use deployment::{Answer, Deployment, Error};
pub use fixture::DeploymentBuilder;
pub use steps::{Scenario, StepFn, Steps};
pub use world::DeploymentWorld;
