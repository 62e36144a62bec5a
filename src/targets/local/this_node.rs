//! What a node is started with, and what its code may ask about it.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// The hidden first argument of a node.
pub(super) const WITHIN: &str = "__node";

/// What the keeper passes to the node.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(super) struct Orders {
    /// Where the status line goes.
    pub(super) status: i32,
    /// The keeper's PID, as the outer `/proc` has it.
    pub(super) keeper: u32,
    /// Its start time.
    pub(super) keeper_started: u64,
    /// The run directory.
    pub(super) directory: PathBuf,
    /// Why there is only a single user; empty if there are many.
    pub(super) single_user: String,
    /// The process that the user started, as the outer `/proc` has it.
    pub(super) outer: i32,
}

pub(super) static NODE: OnceLock<Node> = OnceLock::new();

pub(super) struct Node {
    pub(super) orders: Orders,
    /// This process, as the outer `/proc` has it.
    pub(super) outside: Option<i32>,
}

/// The directory of this run, on disk; it is gone after the run.
///
/// # Panics
/// Outside the node.
#[must_use]
pub fn run_directory() -> &'static Path {
    #[expect(
        clippy::expect_used,
        reason = "only the node has sandboxes, and everything that asks has one"
    )]
    &NODE.get().expect("this is the node").orders.directory
}

/// Why processes have only a single user to run under, if so.
pub(super) fn single_user() -> Option<&'static str> {
    NODE.get().map(|node| node.orders.single_user.as_str()).filter(|reason| !reason.is_empty())
}
