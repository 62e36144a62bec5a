//! Describes the part of a scenario that the shell commands of a runbook may act on.
//!
//! Those commands call built-in tools, which act on the target.

use super::scratch::{
    Protections, Scratch,
    launcher::{self, Launch},
};
use redis_conformance_manifest::{LoadOptions, ManifestSet, ObjectKey};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::process::Command;

/// The facts about a scenario that the built-in tools need, besides its target.
#[derive(Clone, Debug)]
pub struct ToolScope {
    /// The options that `kubectl apply -k` uses to load manifests.
    pub options: LoadOptions,
    /// The manifests, in which `docker` finds its services.
    pub manifests: Arc<ManifestSet>,
    /// The workloads that the key `start` of the config file leaves out.
    pub not_started: BTreeSet<ObjectKey>,
    /// Whether the user asked for the programs of this machine. If so, only `kubectl` is replaced.
    pub is_on_this_machine: bool,
    /// The environment variables that the step passes to its block.
    pub variables: BTreeMap<String, String>,
    /// The only folder that a block may write to. With `None`, it works on the user's own files.
    pub scratch: Option<Arc<Scratch>>,
}

impl ToolScope {
    /// Returns the scope for use outside a scenario, in which `docker` knows no services.
    pub fn without_manifests(options: LoadOptions) -> Self {
        Self {
            options,
            manifests: Arc::default(),
            not_started: BTreeSet::new(),
            is_on_this_machine: false,
            variables: BTreeMap::new(),
            scratch: None,
        }
    }

    /// Returns the folders that a Compose file binds for the data of the user's own Redis, and
    /// their copies. The scenario's Redis does not see what is written to any of them.
    pub(super) fn user_data_folders(&self) -> Vec<PathBuf> {
        let mut folders = self.manifests.bound_data_folders();
        if let Some(scratch) = &self.scratch {
            let copies: Vec<_> = folders.iter().filter_map(|it| scratch.find_copy(it)).collect();
            folders.extend(copies);
        }
        folders
    }

    /// Returns a command that runs a program of this machine in `directory`, where it sees the
    /// files that a block sees. The built-in tools take the place of the `replaced_tools`.
    pub(super) fn command(
        &self,
        program: &Path,
        directory: &Path,
        replaced_tools: BTreeSet<PathBuf>,
    ) -> io::Result<(Command, Launch)> {
        let Some(scratch) = &self.scratch else {
            return Ok(launcher::command_without_mounts(program, directory));
        };
        let protections =
            Protections { replaced_tools, read_only_folders: self.user_data_folders() };
        scratch.command(program, directory, protections)
    }
}
