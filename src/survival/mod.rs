//! The survival engine: finds a deployment's topology, injects an event while clients write, records what happens, and checks the record.

pub(crate) mod events;
pub(crate) mod observation;
pub(crate) mod persistence;
pub(crate) mod result;
pub(crate) mod view;

pub use events::Event;
pub use result::{Failover, Fate, InFlight, Severity};
