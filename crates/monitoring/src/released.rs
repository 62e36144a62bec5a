//! Methods that released versions of the library offered, and that the program itself does not use.
//! They stand here because only the crate of a type can give it methods.

use super::{AlertSimulation, Labels, Measure, SimulatedFailure};
use redis_conformance_plan::built_in::BuiltIns;

impl AlertSimulation {
    /// Simulates a measure that has this value from the beginning.
    #[must_use]
    pub fn at(pods: &[Labels], measure: Measure, value: f64) -> Self {
        Self::constant(BuiltIns::of_program(), pods, measure, value)
    }

    /// Simulates pods that start healthy, after which a measure has this value.
    #[must_use]
    pub fn to(pods: &[Labels], measure: Measure, value: f64) -> Self {
        Self::changing(BuiltIns::of_program(), pods, measure, value)
    }

    /// Simulates pods that start healthy, after which this failure begins.
    #[must_use]
    pub fn into_trouble(pods: &[Labels], trouble: SimulatedFailure) -> Self {
        Self::failing(BuiltIns::of_program(), pods, trouble)
    }
}
