//! In the place of the local target on other systems than Linux, which have no namespaces: there
//! every run goes to Docker.

/// What there is of clusters of this machine.
pub mod control {
    use crate::targets::{Target, TargetError, image::Programs};
    use std::{sync::Arc, time::Duration};

    /// What a cluster would be made with.
    pub struct LocalOptions {
        /// How many nodes it has.
        pub nodes: usize,
        /// How soon a silent node is `NotReady`.
        pub monitor_grace: Duration,
        /// How long pods bear a node that is lost.
        pub toleration: Duration,
    }

    impl LocalOptions {
        /// Asks for nothing.
        #[must_use]
        pub fn named(_name: String, _programs: Programs) -> Self {
            Self { nodes: 0, monitor_grace: Duration::ZERO, toleration: Duration::ZERO }
        }
    }

    /// A cluster that there never is.
    pub struct LocalTarget;

    impl LocalTarget {
        /// Fails.
        ///
        /// # Errors
        /// Always, with the remedy.
        pub async fn start(_options: LocalOptions) -> Result<Arc<dyn Target>, TargetError> {
            Err(TargetError::broken("starting pods", super::node::EnterError))
        }
    }
}

/// What there is of the node.
pub mod node {
    use std::{
        ffi::OsString,
        io,
        path::{Path, PathBuf},
        process::ExitCode,
    };
    use tempfile::TempDir;

    /// There can be no node.
    #[derive(Debug, thiserror::Error)]
    #[error(
        "pods run on Linux only; add --target docker, which needs Docker on this machine or on \
         the one that DOCKER_HOST names"
    )]
    pub struct EnterError;

    /// No process is one.
    #[must_use]
    pub fn dispatch(_run: fn(Vec<OsString>) -> ExitCode) -> Option<ExitCode> {
        None
    }

    /// Fails.
    ///
    /// # Errors
    /// Always, with the remedy.
    pub fn enter(_arguments: Vec<OsString>) -> Result<ExitCode, EnterError> {
        Err(EnterError)
    }

    /// There is nothing to try.
    pub(crate) fn trial() -> Option<crate::base::host::pods::Trial> {
        None
    }

    /// A folder for files of this process.
    pub struct Scratch(TempDir);

    impl Scratch {
        /// Makes one that only this user can read.
        ///
        /// # Errors
        /// No disk takes it.
        pub fn create() -> io::Result<Self> {
            TempDir::new().map(Self)
        }

        /// Where it is.
        #[must_use]
        pub fn path(&self) -> &Path {
            self.0.path()
        }
    }

    /// Fails if there is no such process. Its start is not known here, so a later one with its id
    /// counts as the same.
    #[cfg(feature = "kube")]
    pub(in crate::targets) fn start_of_process(pid: u32) -> io::Result<u64> {
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid.cast_signed()), None)?;
        Ok(0)
    }

    /// The folder for temporary files.
    pub(crate) fn folder_of_runs() -> Result<PathBuf, String> {
        Ok(std::env::temp_dir())
    }

    /// No run leaves anything here.
    #[must_use]
    pub fn list_stale() -> Vec<PathBuf> {
        Vec::new()
    }

    /// Removes nothing.
    ///
    /// # Errors
    /// Never.
    pub fn sweep_stale() -> Result<Vec<PathBuf>, EnterError> {
        Ok(Vec::new())
    }

    /// No run is in a process apart from the user's.
    #[must_use]
    pub fn started_by_user() -> Option<i32> {
        None
    }
}
