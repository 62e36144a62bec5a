//! The record of what an event did to Redis, and the pure functions that check it.
//!
//! An `Event` is a kind of failure, such as `pod-deleted` or `node-lost`, and `events/` describes
//! each. The survival engine injects one and records an `EventObservation`, which is plain data.
//! Start there, in `observation.rs`.
//!
//! `log/` is the one record of a scenario's faults. The engine and the steps add entries to it, and
//! recovery, premises and the timeline are its queries.
//!
//! `check/` turns the observation into an `EventVerdict`: the symptoms, and the `Fate` of the
//! data, such as kept or lost. Nothing here reaches a pod, so recorded observations test it.
//! Finding the causes is left to the rules.

pub mod application;
pub mod capacity;
pub mod check;
pub mod effect;
pub mod events;
pub mod listening;
pub mod log;
pub mod observation;
pub mod outage;
pub mod persistence;
pub mod result;
pub mod topology;
pub mod view;
pub mod wordings;
