//! The arguments that the node process was started with, for the code that runs in it.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// The hidden first argument that makes this program run as a node.
pub(super) const NODE_ARGUMENT: &str = "__node";

/// The arguments that the keeper passes to the node.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(super) struct NodeArguments {
    /// The file descriptor to write status lines to.
    pub(super) status: i32,
    /// The keeper's PID, outside the node's PID namespace.
    pub(super) keeper: u32,
    /// The keeper's start time, in ticks since boot.
    pub(super) keeper_started: u64,
    /// The run directory.
    pub(super) directory: PathBuf,
    /// The reason why the user namespace maps only a single user id. Empty if it maps many.
    pub(super) single_user: String,
    /// The PID of the process that the user started, outside the node's PID namespace.
    pub(super) outer: i32,
}

/// Set once, when the node starts. Empty in every other process.
pub(super) static NODE: OnceLock<ThisNode> = OnceLock::new();

/// The facts about the node that are known once it has started.
pub(super) struct ThisNode {
    pub(super) arguments: NodeArguments,
    /// The node's own PID, outside its PID namespace.
    pub(super) pid_outside_namespace: Option<i32>,
}

/// Returns the directory of this run on disk. It is removed after the run.
///
/// # Panics
/// If this process is not the node.
#[must_use]
pub fn run_directory() -> &'static Path {
    #[expect(
        clippy::expect_used,
        reason = "only the node has sandboxes, and everything that asks has one"
    )]
    &NODE.get().expect("this is the node").arguments.directory
}

/// Returns the reason why all processes must run as one user. `None` if there is no such limit.
pub(super) fn single_user_reason() -> Option<&'static str> {
    NODE.get().map(|node| node.arguments.single_user.as_str()).filter(|reason| !reason.is_empty())
}
