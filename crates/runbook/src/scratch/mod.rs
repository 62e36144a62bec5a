//! The scratch folder of a scenario: a copy of the repository, a home and temporary folders.
//!
//! Its blocks write there, and nowhere else. The copy of `/srv/shop` is `files/srv/shop` in that
//! folder. So it keeps its name, and a path such as `../backups` stays in the scratch folder too.
//!
//! Where the run can mount, a block sees the rest of the machine read-only, and has its own `/tmp`.
//! The built-in tools do their work in the harness, which has no such mounts. They pass each path
//! through [`Scratch::locate`] or [`Scratch::prepare_write`] instead.

mod budget;
mod copy;
pub(crate) mod launcher;
mod mounts;
mod obstacles;
mod paths;
mod temporary;

pub(crate) use budget::SizeBudget;
use copy::RepositoryCopy;
use launcher::Launch;
use mounts::MountPlan;
pub(crate) use mounts::Protections;
pub use obstacles::ScratchObstacle;
pub use paths::NamedPath;
use redis_conformance_manifest::{guard::canonical_path, normalize_path};
use std::{
    collections::BTreeMap,
    env,
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::SystemTime,
};
use temporary::TemporaryFolders;
use tokio::process::Command;

/// The message of a program that tries to write where a block may not.
pub const READ_ONLY_ERROR: &str = "Read-only file system";
/// What to do about a write outside the scratch folder.
pub const WRITE_REMEDY: &str = "a runbook changes no file of this machine; write to a relative \
                                path, below `~` or to a new path in /tmp";

/// These variables would lead a program past the scratch folder, to the user's own files.
const REMOVED_VARIABLES: [&str; 11] = [
    "GIT_COMMON_DIR",
    "GIT_DIR",
    "GIT_INDEX_FILE",
    "GIT_WORK_TREE",
    "HELM_REPOSITORY_CACHE",
    "HELM_REPOSITORY_CONFIG",
    "OLDPWD",
    "XDG_CACHE_HOME",
    "XDG_CONFIG_HOME",
    "XDG_DATA_HOME",
    "XDG_STATE_HOME",
];

/// The scratch folder of one scenario. Dropping it removes the folder.
#[derive(Debug)]
pub struct Scratch {
    folder: PathBuf,
    /// The folders of the user that were copied.
    roots: Vec<PathBuf>,
    created_at: SystemTime,
    /// `None` if the run cannot mount.
    mounting: Option<Mounting>,
    /// The paths that were not copied because of their size, relative to their root.
    too_large: Vec<PathBuf>,
}

/// What the programs of a block need in order to start with their own mounts.
#[derive(Debug)]
struct Mounting {
    launcher: PathBuf,
    temporary_folders: TemporaryFolders,
}

impl Scratch {
    /// Creates a scratch folder with a copy of each of the `roots`. The folder `manifests` is
    /// copied even if git does not track it. These paths must be canonical. `launcher` is the
    /// path of this program. The call blocks.
    pub fn create(launcher: PathBuf, roots: Vec<PathBuf>, manifests: &Path) -> io::Result<Self> {
        let can_mount = launcher::can_mount(&launcher)?;
        let folder = tempfile::Builder::new()
            .prefix("runbook-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(env::temp_dir().canonicalize()?)?
            .keep();
        let created_at = SystemTime::now();
        let mut scratch = Self { folder, roots, created_at, mounting: None, too_large: Vec::new() };

        fs::create_dir(scratch.home())?;
        fs::create_dir(scratch.temp_dir())?;
        if can_mount {
            let temporary_folders = TemporaryFolders::create(scratch.folder.join("private"))?;
            scratch.mounting = Some(Mounting { launcher, temporary_folders });
        }

        let mut too_large = Vec::new();
        for root in &scratch.roots {
            too_large.extend(RepositoryCopy::make(&scratch, root, manifests)?);
        }
        scratch.too_large = too_large;
        Ok(scratch)
    }

    /// Returns where the copy of an absolute path is, or would be.
    pub fn copy_of(&self, original: &Path) -> PathBuf {
        self.folder.join("files").join(original.strip_prefix("/").unwrap_or(original))
    }

    /// Returns the copy of a path, if that is in a copied repository.
    pub fn find_copy(&self, original: &Path) -> Option<PathBuf> {
        let original = std::path::absolute(original).ok()?;
        // The last part may be a link, whose copy is wanted.
        let original = resolve_links(original.parent()?).join(original.file_name()?);
        self.roots.iter().any(|root| original.starts_with(root)).then(|| self.copy_of(&original))
    }

    /// Returns the copy of a file, unless the file itself was written after the copy was made.
    pub fn newest_version(&self, original: &Path) -> PathBuf {
        let modified = fs::metadata(original).and_then(|metadata| metadata.modified());
        match self.find_copy(original) {
            Some(copy) if !modified.is_ok_and(|time| time > self.created_at) => copy,
            _ => original.to_owned(),
        }
    }

    /// Whether the folder is the copy of a whole repository.
    pub(crate) fn is_copy_of_root(&self, folder: &Path) -> bool {
        self.roots.iter().any(|root| self.copy_of(root) == folder)
    }

    /// Returns a path that a message names, and that is missing because it was too large.
    pub fn left_out_path_in(&self, message: &str) -> Option<&Path> {
        if self.mounting.is_some() {
            return None;
        }
        let mut paths = self.too_large.iter().map(PathBuf::as_path);
        paths.find(|path| message.contains(&*path.to_string_lossy()))
    }

    fn home(&self) -> PathBuf {
        self.folder.join("home")
    }

    /// Returns a folder for temporary files, which has the same path in a block and outside it.
    pub fn temp_dir(&self) -> PathBuf {
        self.folder.join("tmp")
    }

    /// Returns the variables that lead a block to its home and its temporary folder.
    pub(crate) fn variables(&self) -> BTreeMap<String, String> {
        let variables = [("HOME", self.home()), ("TMPDIR", self.temp_dir())];
        variables.map(|(name, path)| (name.to_owned(), path.display().to_string())).into()
    }

    /// Returns where this process finds the file that has this absolute path in a block.
    pub fn locate(&self, path: &Path) -> PathBuf {
        match &self.mounting {
            Some(mounting) => mounting.temporary_folders.locate(path),
            None => path.to_owned(),
        }
    }

    /// Whether this process may write to a path that [`Self::locate`] has returned. If the path
    /// is a link to a file of the user, the link is removed, so that the new file takes its place.
    pub fn prepare_write(&self, path: &Path) -> io::Result<bool> {
        let is_file_link = path.is_symlink() && !path.is_dir();
        let is_in_scratch =
            path.parent().is_some_and(|folder| resolve_links(folder).starts_with(&self.folder));
        if is_file_link && is_in_scratch && !self.may_write(&resolve_links(path)) {
            fs::remove_file(path)?;
        }
        Ok(self.may_write(&resolve_links(path)))
    }

    fn may_write(&self, resolved: &Path) -> bool {
        if resolved.starts_with(&self.folder) {
            return true;
        }
        // Without mounts a block shares `/tmp` with the machine, and looks for the file there.
        let is_in_repository = self.roots.iter().any(|root| resolved.starts_with(root));
        self.mounting.is_none() && temporary::is_shared(resolved) && !is_in_repository
    }

    /// Returns a command that runs `program` in `directory`, with the mounts of a block if the run
    /// can mount.
    pub(crate) fn command(
        &self,
        program: &Path,
        directory: &Path,
        protections: Protections,
    ) -> io::Result<(Command, Launch)> {
        let (mut command, launch) = match &self.mounting {
            Some(Mounting { launcher, temporary_folders }) => {
                let plan = MountPlan {
                    scratch: self.folder.clone(),
                    temporary_folders: temporary_folders.clone(),
                    protections,
                };
                launcher::command(launcher, &plan, program, directory)?
            }
            None => launcher::command_without_mounts(program, directory),
        };

        for name in REMOVED_VARIABLES {
            command.env_remove(name);
        }
        for kind in ["CACHE", "CONFIG", "DATA"] {
            command.env(format!("HELM_{kind}_HOME"), self.home().join(".helm").join(kind));
        }
        // `READ_ONLY_ERROR` is found only in English.
        command.env("TMPDIR", self.temp_dir()).env("LANGUAGE", "C");
        Ok((command, launch))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // A block may have left folders that their owner cannot write to.
        let removal = fs::remove_dir_all(&self.folder).or_else(|_| {
            make_folders_writable(&self.folder)?;
            fs::remove_dir_all(&self.folder)
        });
        if let Err(error) = removal {
            let folder = self.folder.display();
            tracing::warn!(%folder, %error, "a runbook's scratch folder stays behind");
        }
    }
}

fn make_folders_writable(folder: &Path) -> io::Result<()> {
    fs::set_permissions(folder, Permissions::from_mode(0o700))?;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            make_folders_writable(&entry.path())?;
        }
    }
    Ok(())
}

/// Resolves the symbolic links and each `..` in an absolute path, even if its last components do
/// not exist.
pub(crate) fn resolve_links(path: &Path) -> PathBuf {
    /// The most links in a row that Linux follows.
    const MAX_LINKS: usize = 40;

    let mut resolved = PathBuf::new();
    for part in path.components() {
        resolved = normalize_path(&resolved.join(part));
        // `canonical_path` does not follow a link to a file that is missing.
        for _ in 0..MAX_LINKS {
            let Ok(target) = resolved.read_link() else { break };
            resolved = normalize_path(&canonical_path(&resolved.with_file_name(target)));
        }
    }
    resolved
}
