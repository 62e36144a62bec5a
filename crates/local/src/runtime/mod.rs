//! Namespaces, networks and processes of the local target; it knows no Kubernetes object.
//!
//! This is the container runtime of that target. The module `control`, which does the work of
//! Kubernetes, uses it through three types: one [`Network`] per cluster, one [`Sandbox`] per pod
//! and one [`Running`] per container.

mod activity;
pub(super) mod blackhole;
pub(super) mod cgroup;
pub(super) mod container;
mod exec;
pub mod facts;
mod kept_root;
mod link;
mod log;
mod memory;
mod mounts;
mod namespace;
mod network;
mod plan;
mod policies;
pub(super) mod power;
mod processes;
mod resolver;
mod root;
mod running;
mod sandbox;
mod services;
mod start_error;
pub mod storage;
pub(super) mod syncs;
mod virtual_env;

pub use exec::ExecError;
pub use facts::{Facts, facts};
pub use network::Network;
pub use policies::{Allowed, Direction, Isolation, Peers, Ports};
pub use processes::{FreezeError, ProcessInfo};
pub use running::Running;
pub use sandbox::Sandbox;
use serde::{Deserialize, Serialize};
pub use start_error::StartError;
use std::{collections::BTreeMap, net::Ipv4Addr, path::PathBuf};

/// One port of a Service, and the endpoints to which the packet filter forwards it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceRule {
    /// The ClusterIP; `None` for a headless Service.
    pub address: Option<Ipv4Addr>,
    /// The Service's port.
    pub port: u16,
    /// `true` for UDP.
    pub udp: bool,
    /// Ready endpoints; without any, connections are refused.
    pub endpoints: Vec<(Ipv4Addr, u16)>,
    /// `sessionAffinity: ClientIP`.
    pub client_affinity: bool,
}

/// The DNS records that the resolver serves.
///
/// Names are fully qualified, in lower case and without the trailing dot. A name with an empty list
/// exists but has no address (NODATA). A name that is not listed does not exist (NXDOMAIN), like a
/// headless Service without endpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// A records.
    pub addresses: BTreeMap<String, Vec<Ipv4Addr>>,
    /// SRV records: name → (port, target).
    pub services: BTreeMap<String, Vec<(u16, String)>>,
    /// CNAME records of ExternalName Services.
    pub aliases: BTreeMap<String, String>,
}

/// The initial content of a container's root file system.
///
/// The content is laid out on disk before the container's process starts, so those fields are not
/// serialized for that process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Root {
    /// Programs put into `/usr/local/bin`, name → path on this machine.
    #[serde(skip)]
    pub programs: BTreeMap<String, PathBuf>,
    /// Files of the image, path → (content, mode, uid, gid).
    #[serde(skip)]
    pub files: BTreeMap<PathBuf, (Vec<u8>, u32, u32, u32)>,
    /// Writable directories of the image, such as Redis's `/data`, path → (mode, uid, gid).
    #[serde(skip)]
    pub directories: BTreeMap<PathBuf, (u32, u32, u32)>,
    /// `securityContext.readOnlyRootFilesystem`.
    pub read_only: bool,
    /// An unpacked image, used as the read-only bottom layer. With `None`, the container uses the
    /// programs and libraries of this machine.
    #[serde(skip)]
    pub lower: Option<PathBuf>,
    /// Directories that stay writable when the root is read-only.
    pub volumes: Vec<PathBuf>,
    /// A directory that preserves the files which the container writes, for its next start.
    pub kept: Option<PathBuf>,
}

/// A directory or file of this machine that is mounted into a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The path on this machine.
    pub source: PathBuf,
    /// The path in the container.
    pub target: PathBuf,
    /// Whether it is mounted read-only.
    pub read_only: bool,
}

/// Everything that is needed to start a container's process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// A name for logs and cgroups.
    pub name: String,
    /// Program and arguments; looked up in the container's PATH.
    pub command: Vec<String>,
    /// The whole environment.
    pub environment: Vec<(String, String)>,
    /// Working directory.
    pub directory: PathBuf,
    /// The uid, gid and supplementary groups of the process.
    pub user: (u32, u32, Vec<u32>),
    /// The capabilities to drop from a container's default set, and those to add. Each is `ALL` or
    /// a name without `CAP_`.
    pub capabilities: (Vec<String>, Vec<String>),
    /// `allowPrivilegeEscalation: false`.
    pub no_new_privileges: bool,
    /// The root file system.
    pub root: Root,
    /// Volumes, sorted by the depth of their mount point.
    pub mounts: Vec<Mount>,
    /// Memory limit in bytes. It applies only if this machine supports memory limits.
    pub memory: Option<u64>,
    /// Standard output and error are appended to this file.
    pub log: PathBuf,
}

/// How a container's main process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit {
    /// The exit code; 128 plus the signal's number if a signal ended the process.
    pub code: i32,
    /// The signal, if one ended it.
    pub signal: Option<i32>,
    /// Whether the kernel's OOM killer ended the process.
    pub out_of_memory: bool,
}

#[cfg(test)]
impl ContainerSpec {
    /// A container that runs `command` as root, without volumes.
    fn example(command: &[&str]) -> Self {
        Self {
            name: "example".into(),
            command: command.iter().map(|word| (*word).to_owned()).collect(),
            environment: Vec::new(),
            directory: "/".into(),
            user: (0, 0, Vec::new()),
            capabilities: (Vec::new(), Vec::new()),
            no_new_privileges: false,
            root: Root::default(),
            mounts: Vec::new(),
            memory: None,
            log: "/dev/null".into(),
        }
    }
}
