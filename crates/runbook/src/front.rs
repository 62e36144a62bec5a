//! Offers the built-in `kubectl` to the user, at a path that works from any terminal of this
//! machine. `verify --keep` prints that path.
//!
//! The built-in `kubectl` is this program under another name. It acts on a target. Otherwise only
//! the shell blocks of runbooks use it.

use super::{RunbookError, scope::ToolScope, server::ToolServer};
use redis_conformance_manifest::LoadOptions;
use redis_conformance_target::Target;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

/// A `kubectl` that acts on one target. Dropping it stops its server and removes its directory.
pub struct Front {
    server: ToolServer,
}

impl Front {
    /// Creates the `kubectl` in a new directory under `parent_dir`. The directory's name starts
    /// with `name`. Its `apply -k` loads manifests with `options`.
    ///
    /// # Errors
    /// [`RunbookError::NoRoom`] if the directory or the socket in it cannot be created.
    pub async fn open(
        target: Arc<dyn Target>,
        parent_dir: &Path,
        name: &str,
        options: LoadOptions,
    ) -> Result<Self, RunbookError> {
        // `NoRoom` is the error for a directory that cannot be prepared.
        let setup_error = |cause| RunbookError::NoRoom { room: parent_dir.to_owned(), cause };

        let program = std::env::current_exe().map_err(setup_error)?;
        let scope = ToolScope { is_on_this_machine: true, ..ToolScope::without_manifests(options) };
        let server = ToolServer::start(target, parent_dir, name, &program, scope)
            .await
            .map_err(setup_error)?;
        Ok(Self { server })
    }

    /// Returns the path of the program. The program finds its target from this path alone.
    #[must_use]
    pub fn kubectl(&self) -> PathBuf {
        self.server.file("bin/kubectl")
    }
}
