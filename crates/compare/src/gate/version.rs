//! Writes one of the two versions that `gate` compares into a temporary folder: the base, which is
//! the repository before the change, or the change.
//!
//! A [`Side`] says which of the two is meant. Values that exist once for each version are kept in
//! arrays of two, with the base first, and are indexed by it.

use super::request::GateRequest;
use crate::versions::{LeftOut, Repository, VersionError};
use redis_conformance_base::{argument, root::BaseFolder, trust::Trust};
use redis_conformance_manifest::{compose, inputs::files_below, normalize_path};
use redis_conformance_plan::{config_file::Config, spec::System};
use redis_conformance_scenario::{
    problem::CommandError,
    selection::{Selection, home::locate_built_ins},
};
use std::{
    collections::BTreeSet,
    fs, io,
    ops::{Index, IndexMut},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

/// One of the two compared versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    /// The version before the change.
    Base,
    /// The version after the change.
    Change,
}

impl Side {
    /// Both sides, in the order of the arrays that they index.
    pub(super) const BOTH: [Self; 2] = [Self::Base, Self::Change];

    pub(super) fn other(self) -> Self {
        match self {
            Self::Base => Self::Change,
            Self::Change => Self::Base,
        }
    }
}

impl<T> Index<Side> for [T; 2] {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        let [base, change] = self;
        match side {
            Side::Base => base,
            Side::Change => change,
        }
    }
}

impl<T> IndexMut<Side> for [T; 2] {
    fn index_mut(&mut self, side: Side) -> &mut T {
        let [base, change] = self;
        match side {
            Side::Base => base,
            Side::Change => change,
        }
    }
}

/// A temporary copy of all files of the repository in one version.
pub(super) struct VersionCheckout {
    /// The top folder of the repository in this copy.
    pub(super) repository_top: PathBuf,
    /// The top folder of the repository in the base's copy.
    pub(super) repository_top_of_base: PathBuf,
    /// The folder of this copy that `gate` works in. Paths on the command line and in the report
    /// are relative to it.
    ///
    /// If the user names a path, a system or a config file, it corresponds to the user's current
    /// folder. Otherwise it is the top.
    pub(super) working_folder: PathBuf,
    /// The folder that `gate` works in, in the copy of the other version.
    pub(super) other_working_folder: PathBuf,
    /// Limits which files, scripts and variables this version may use when it is rendered and run.
    pub(super) trust: Trust,
    /// The temporary folder for the features and examples that come with this program. It is not
    /// needed if the repository is a checkout of this program, which has those files itself.
    pub(super) built_in_folder: PathBuf,
    /// The submodules and links that were left out of this copy.
    pub(super) left_out: Vec<LeftOut>,
    /// The releases to render, including those that other releases declare. A release is a chart or
    /// folder that a tool such as Flux installs.
    pub(super) selected_releases: Vec<String>,
    /// The kinds and names of the releases and resources that cannot run, such as
    /// `HelmRelease jobs`.
    pub(super) untested_parts: BTreeSet<String>,
    /// Whether this is the base or the change.
    pub(super) side: Side,
}

impl VersionCheckout {
    /// Writes the files of the commit or tree `id` into a new folder in `scratch`. `subfolder` is
    /// the folder to work in, relative to the top of the repository.
    pub(super) fn write(
        repository: &Repository,
        id: &str,
        side: Side,
        scratch: &Path,
        subfolder: &Path,
        trust: &Trust,
    ) -> Result<Self, VersionError> {
        // The two copies need different folders, but Compose names a project after its folder. It
        // drops `~` and `+` from that name, so `shop~` and `shop+` are both the project `shop`.
        let repository_name = repository.top.file_name().unwrap_or_default().to_string_lossy();
        let project = compose::project_name(&repository_name);
        let top_folders = ["~", "+"].map(|suffix| scratch.join(format!("{project}{suffix}")));

        let top = top_folders[side].clone();
        let left_out = repository.write(id, &top)?;

        // Collecting the components drops a trailing slash. The folder may not exist in this
        // version, for example if the change adds it.
        let folder: PathBuf = top.join(subfolder).components().collect();
        fs::create_dir_all(&folder)?;
        // The paths in releases start at the top of the repository. Rendering finds the top by
        // looking for `.git`, so the copy gets an empty one.
        fs::create_dir_all(top.join(".git"))?;

        let trust = trust.rooted_at(&folder);
        Ok(Self {
            repository_top: top,
            repository_top_of_base: top_folders[Side::Base].clone(),
            working_folder: folder,
            other_working_folder: top_folders[side.other()].join(subfolder),
            trust,
            built_in_folder: scratch.join("program"),
            left_out,
            selected_releases: Vec::new(),
            untested_parts: BTreeSet::new(),
            side,
        })
    }

    /// Returns the names and flags of the command line, adapted to this copy: with its files, its
    /// releases and its trust.
    pub(super) fn selection(&self, request: &GateRequest<'_>) -> Selection {
        let mut selection = request.selection.for_copy(
            &self.working_folder,
            &self.other_working_folder,
            request.current_folder,
        );
        selection.charts.rendered_releases.clone_from(&self.selected_releases);
        Selection { trust: self.trust.clone(), ..selection }
    }

    /// Returns the file or folder with the features of a system, as seen from this version's
    /// folder.
    pub(super) fn features_of(
        &self,
        system: &str,
        config: &Config,
    ) -> Result<PathBuf, CommandError> {
        match config.systems.own.get(system) {
            Some(paths) => Ok(paths.features.clone()),
            None => Ok(locate_built_ins(&self.built_in_folder, self.working_folder_as_root())?
                .join("features")
                .join(system)),
        }
    }

    /// Returns the ids of the guarantees that are tested on any manifests.
    pub(super) fn generic_guarantees(&self) -> Result<Vec<String>, CommandError> {
        let root = self.working_folder_as_root();
        let home = locate_built_ins(&self.built_in_folder, root)?;
        let documents = System::generic_features(&home, root).map_err(anyhow::Error::from)?;
        let guarantees = documents.into_iter().flat_map(|document| document.guarantees);
        Ok(guarantees.map(|guarantee| guarantee.id).collect())
    }

    /// Converts a path that is relative to this version's folder into one that is relative to the
    /// top of the repository. Returns `None` if it is outside the repository.
    pub(super) fn path_in_repository(&self, path: &Path) -> Option<PathBuf> {
        let absolute = normalize_path(&self.working_folder.join(path));
        Some(absolute.strip_prefix(&self.repository_top).ok()?.to_owned())
    }

    /// Strips the temporary folders, whose names differ from run to run, off a path.
    pub(super) fn portable_path<'p>(&self, path: &'p Path) -> &'p Path {
        path.strip_prefix(&self.built_in_folder)
            .or_else(|_| path.strip_prefix(&self.repository_top))
            .unwrap_or(path)
    }

    /// Returns the folder that `gate` works in, as the type that the readers of manifests and of
    /// the config file resolve relative paths against.
    pub(super) fn working_folder_as_root(&self) -> &BaseFolder {
        self.trust.root()
    }

    /// Formats a path as an argument of `verify`. A bare folder name gets `./`, because a system
    /// may have the same name.
    pub(super) fn path_argument(&self, name: &str) -> String {
        if self.working_folder.join(name).exists() && !name.contains('/') {
            format!("./{name}")
        } else {
            argument::from_path(name)
        }
    }

    /// Returns the same error without the temporary folders in its message.
    pub(super) fn portable_error(&self, error: &CommandError) -> CommandError {
        CommandError { exit: error.exit, error: anyhow::anyhow!(self.portable_message(error)) }
    }

    /// Returns the message of an error without the temporary folders in its paths.
    pub(super) fn portable_message(&self, command_error: &CommandError) -> String {
        let mut text = format!("{:#}", command_error.error);
        for folder in [&self.working_folder, &self.repository_top] {
            text = text.replace(&format!("{}/", folder.display()), "");
        }
        text
    }
}

/// Copies a file, or all files below a folder, to `target`. A link stays a link.
pub(super) fn copy_files(source: &Path, target: &Path) -> io::Result<()> {
    for file in files_below(source, BaseFolder::CURRENT) {
        let below = file.components().skip(source.components().count());
        let copy: PathBuf = target.components().chain(below).collect();
        fs::create_dir_all(copy.with_file_name(""))?;
        if file.is_symlink() {
            symlink(fs::read_link(&file)?, copy)?;
        } else {
            fs::copy(&file, copy)?;
        }
    }
    Ok(())
}
