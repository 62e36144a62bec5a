//! Stubs that replace the local target on systems other than Linux.
//!
//! On those systems every run goes to Docker instead. The stubs have the same names as the items
//! for Linux, and only let the rest of the program compile.

/// Stubs for the local cluster.
pub mod control {
    use redis_conformance_images::Programs;
    use redis_conformance_target::{Target, TargetError};
    use std::{sync::Arc, time::Duration};

    /// The options of a local cluster. They have no effect on this system.
    pub struct LocalOptions {
        /// The number of nodes.
        pub nodes: usize,
        /// The time after which an unresponsive node becomes `NotReady`.
        pub monitor_grace: Duration,
        /// How long pods tolerate an unreachable node.
        pub toleration: Duration,
    }

    impl LocalOptions {
        /// Returns options that are all zero.
        #[must_use]
        pub fn named(_name: String, _programs: Programs) -> Self {
            Self { nodes: 0, monitor_grace: Duration::ZERO, toleration: Duration::ZERO }
        }
    }

    /// The local cluster, which cannot start on this system.
    pub struct LocalTarget;

    impl LocalTarget {
        /// Always fails, because pods run only on Linux.
        ///
        /// # Errors
        /// The error tells the user to run in Docker.
        pub async fn start(_options: LocalOptions) -> Result<Arc<dyn Target>, TargetError> {
            Err(TargetError::broken("starting pods", super::node::EnterError))
        }
    }
}

/// Stubs for the node that runs the pods.
pub mod node {
    use std::{
        ffi::OsString,
        io,
        path::{Path, PathBuf},
        process::ExitCode,
    };
    use tempfile::TempDir;

    /// The error for any attempt to start a node on this system.
    #[derive(Debug, thiserror::Error)]
    #[error(
        "pods run on Linux only; add --target docker, which needs Docker on this machine or on \
         the one that DOCKER_HOST names"
    )]
    pub struct EnterError;

    /// Always returns `None`, because no process is a node on this system.
    #[must_use]
    pub fn dispatch(_run: fn(Vec<OsString>) -> ExitCode) -> Option<ExitCode> {
        None
    }

    /// Always fails, because a node needs Linux namespaces.
    ///
    /// # Errors
    /// The error tells the user to run in Docker.
    pub fn enter(_arguments: Vec<OsString>) -> Result<ExitCode, EnterError> {
        Err(EnterError)
    }

    /// Always returns `None`. On Linux, this function tries out whether the namespaces for pods can
    /// be created.
    pub fn trial() -> Option<redis_conformance_base::host::pods::NamespaceTrial> {
        None
    }

    /// A temporary folder for the files of this process.
    pub struct Scratch(TempDir);

    impl Scratch {
        /// Creates a folder that only the current user can read.
        ///
        /// # Errors
        /// The folder cannot be created.
        pub fn create() -> io::Result<Self> {
            TempDir::new().map(Self)
        }

        /// Returns the path of the folder.
        #[must_use]
        pub fn path(&self) -> &Path {
            self.0.path()
        }
    }

    /// Returns the system's folder for temporary files.
    pub fn folder_of_runs() -> Result<PathBuf, String> {
        Ok(std::env::temp_dir())
    }

    /// Returns an empty list, because runs leave nothing behind on this system.
    #[must_use]
    pub fn list_stale() -> Vec<PathBuf> {
        Vec::new()
    }

    /// Does nothing, because runs leave nothing behind on this system.
    ///
    /// # Errors
    /// Never.
    pub fn sweep_stale() -> Result<Vec<PathBuf>, EnterError> {
        Ok(Vec::new())
    }

    /// Always returns `None`, because a run stays in the process that the user started.
    #[must_use]
    pub fn started_by_user() -> Option<i32> {
        None
    }
}
