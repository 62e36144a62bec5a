//! What the node passes to the processes of a container, in files of the container's directory.

use super::{ContainerSpec, Mount};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::PathBuf};

/// Everything that a container's process needs to know to become itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    /// The tree that becomes `/`.
    pub(super) root: PathBuf,
    /// What the root is put together from, where it is an image of a registry.
    pub(super) overlay: Option<Overlay>,
    /// What of this machine, or of the container's directory, is put into it first, in this order;
    /// targets have no first slash.
    pub(super) binds: Vec<Mount>,
    /// What was asked for; here targets of mounts have no first slash either.
    pub(super) spec: ContainerSpec,
    /// Groups cannot be set where there is only a single user.
    pub(super) set_groups: bool,
    /// Its control group, if it has one.
    pub(super) cgroup: Option<PathBuf>,
}

/// An image below, and what the container writes above it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Overlay {
    /// The unpacked image.
    pub(super) lower: PathBuf,
    /// A folder of the container's own.
    pub(super) upper: PathBuf,
    /// Mode, uid and gid of the directories that have others in `lower`.
    pub(super) directories: BTreeMap<PathBuf, (u32, u32, u32)>,
}

/// What a process that joins a container runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Joining {
    /// The container's plan.
    pub(super) plan: PathBuf,
    /// The container's first process, as the node numbers it.
    pub(super) pid: i32,
    /// Program and arguments.
    pub(super) command: Vec<String>,
    /// What is added to the environment.
    pub(super) environment: Vec<(String, String)>,
    /// Where the reason goes if it cannot start.
    pub(super) answer: PathBuf,
}
