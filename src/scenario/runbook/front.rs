//! A `kubectl` for a person: a runbook's own, at a path that can be called from any terminal of
//! this machine.

use super::{RunbookError, scope::Scope, server::Server};
use crate::{manifest::LoadOptions, targets::Target};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

/// Speaks to one target for its callers; gone, with its directory, when dropped.
pub struct Front {
    server: Server,
}

impl Front {
    /// Opens one in a new directory within `room`, whose name begins with `name`.
    ///
    /// # Errors
    /// [`RunbookError::NoRoom`] when the directory or the socket in it cannot be made.
    pub async fn open(
        target: Arc<dyn Target>,
        room: &Path,
        name: &str,
    ) -> Result<Self, RunbookError> {
        Self::open_with(target, room, name, LoadOptions::of_library()).await
    }

    /// The same with the options by which `kubectl apply -k` reads manifests.
    pub(crate) async fn open_with(
        target: Arc<dyn Target>,
        room: &Path,
        name: &str,
        options: LoadOptions,
    ) -> Result<Self, RunbookError> {
        let no_room = |cause| RunbookError::NoRoom { room: room.to_owned(), cause };
        let program = std::env::current_exe().map_err(no_room)?;
        let scope = Scope { is_on_this_machine: true, ..Scope::without_manifests(options) };
        let server = Server::start(target, room, name, &program, scope).await.map_err(no_room)?;
        Ok(Self { server })
    }

    /// The program to call; its path is all that it needs to know its target.
    #[must_use]
    pub fn kubectl(&self) -> PathBuf {
        self.server.file("bin/kubectl")
    }
}
