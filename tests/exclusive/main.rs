//! The tests that fill the machine, measure it, or count what is left on it. Each holds [`alone`]
//! while it runs.

#[cfg(feature = "docker")]
mod docker;
mod documents;
#[path = "../support/examples.rs"]
mod examples;
#[path = "../support/executable.rs"]
mod executable;
mod features;
#[cfg(feature = "docker")]
#[path = "../support/hub.rs"]
mod hub;
mod independent;
mod limits;
#[cfg(feature = "docker")]
#[path = "../support/official.rs"]
mod official;
mod pull_requests;
#[path = "../support/report.rs"]
mod report;
mod trees;
mod two_ways;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Waits until no other test runs. Cargo runs one test program at a time, so one lock in this
/// program is enough.
fn alone() -> MutexGuard<'static, ()> {
    static MACHINE: Mutex<()> = Mutex::new(());
    MACHINE.lock().unwrap_or_else(PoisonError::into_inner)
}
