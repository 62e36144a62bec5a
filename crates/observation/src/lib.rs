//! The record of what an event did to Redis, and the pure functions that check it.
//!
//! An `Event` is a kind of failure, such as `pod-deleted` or `node-lost`, and `events/` describes
//! each. The survival engine injects one and records an `EventObservation`, which is plain data.
//! Start there, in `observation.rs`.
//!
//! `check/` turns that observation into an `EventVerdict`: the symptoms, and the `Fate` of the
//! data, such as kept or lost. Nothing here reaches a pod, so recorded observations test it.
//! Finding the causes is left to the rules.

pub mod application;
pub mod capacity;
pub mod check;
pub mod effect;
pub mod events;
pub mod listening;
pub mod observation;
pub mod outage;
pub mod persistence;
pub mod result;
pub mod topology;
pub mod view;
pub mod wordings;
