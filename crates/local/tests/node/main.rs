//! The local target, tested from within its node.
//!
//! Has its own `main`, since the node must be entered before any thread exists.

#[cfg(target_os = "linux")]
mod control;
#[cfg(target_os = "linux")]
mod harness;
#[path = "../../../../tests/support/official.rs"]
#[cfg(target_os = "linux")]
mod official;
#[cfg(target_os = "linux")]
mod runtime;

#[cfg(target_os = "linux")]
use harness::{Test, main, needs, tests};

/// Other systems have no local target.
#[cfg(not(target_os = "linux"))]
fn main() {}
