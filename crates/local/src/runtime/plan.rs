//! The instructions for the processes that start or join a container.
//!
//! The node writes them as JSON files into the container's directory. The new process reads them in
//! the module `container`.

use super::{ContainerSpec, Mount};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::PathBuf};

/// Everything that a new process needs to set up a container and run its command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ContainerPlan {
    /// The tree that becomes `/`.
    pub(super) root: PathBuf,
    /// The layers of the root, if it comes from a registry's image.
    pub(super) overlay: Option<OverlayLayers>,
    /// Bind mounts from this machine or from the container's directory. They are made in this
    /// order, before the volumes. Their targets have no leading slash.
    pub(super) binds: Vec<Mount>,
    /// The requested container. The targets of its mounts have no leading slash either.
    pub(super) spec: ContainerSpec,
    /// Whether to set supplementary groups. That is impossible if the node's user namespace maps
    /// only one user.
    pub(super) set_groups: bool,
    /// The container's cgroup, if it has one.
    pub(super) cgroup: Option<PathBuf>,
}

/// The layers of an overlay file system: the image below, the container's changes above.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct OverlayLayers {
    /// The unpacked image.
    pub(super) lower: PathBuf,
    /// The folder that receives the container's changes.
    pub(super) upper: PathBuf,
    /// The mode, uid and gid to restore on directories that have different ones in `lower`.
    pub(super) directories: BTreeMap<PathBuf, (u32, u32, u32)>,
}

/// A command to run in an existing container.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ExecPlan {
    /// The file with the container's plan.
    pub(super) plan: PathBuf,
    /// The PID of the container's main process, as seen from the node.
    pub(super) pid: i32,
    /// Program and arguments.
    pub(super) command: Vec<String>,
    /// Variables to add to the container's environment.
    pub(super) environment: Vec<(String, String)>,
    /// The file that receives the error if the command cannot start.
    pub(super) answer: PathBuf,
}
