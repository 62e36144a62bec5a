//! Says where the scratch folder keeps a block from doing what it would do in the repository.

use super::{
    Scratch, WRITE_REMEDY,
    copy::copy_file,
    paths::{NamedPath, PathUse},
    resolve_links,
};
use redis_conformance_manifest::normalize_path;
use redis_conformance_shell::{UNRESOLVED_START, without_marks};
use std::{
    env,
    ffi::OsStr,
    fmt, fs, io,
    path::{Path, PathBuf},
};

/// The size up to which a large file is copied after all, because a block writes to it.
const MAX_WRITTEN_FILE_BYTES: u64 = 256 << 20;

/// A limit of the scratch folder that a path runs into.
#[derive(Debug)]
pub enum ScratchObstacle {
    /// A write to this path of the machine.
    ReadOnly(PathBuf),
    /// A write to the stand-in for this path of the repository.
    TooLarge(PathBuf),
    /// A read of a file that the user has outside the repository.
    NotCopied(String),
}

impl fmt::Display for ScratchObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReadOnly(path) => write!(f, "it would write {}; {WRITE_REMEDY}", path.display()),
            Self::TooLarge(path) => write!(
                f,
                "{} is too large to copy, so a runbook can only read it; write to another path, \
                 or move it out of the repository",
                path.display()
            ),
            Self::NotCopied(path) => write!(
                f,
                "{path} is outside the repository, and a runbook runs in a copy of that; move it \
                 into the repository, or name it by its absolute path"
            ),
        }
    }
}

impl Scratch {
    /// Replaces the stand-in of each file that a block writes to by a copy. The call blocks.
    pub fn copy_written_files(&self, paths: &[NamedPath]) -> io::Result<()> {
        for path in paths.iter().filter(|path| path.usage == PathUse::Write) {
            let copy = normalize_path(&path.absolute);
            let is_stand_in = self.stand_ins().any(|(_, stand_in)| stand_in == copy);
            let original = resolve_links(&copy);
            let fits = fs::metadata(&original)
                .is_ok_and(|file| file.is_file() && file.len() <= MAX_WRITTEN_FILE_BYTES);
            // The links of an earlier block may lead the path out of the scratch folder.
            if is_stand_in && fits && copy.is_symlink() && self.prepare_write(&copy)? {
                copy_file(&original, &resolve_links(&copy))?;
            }
        }
        Ok(())
    }

    /// Returns the last obstacle in the way of a block that has run up to `last_line`.
    pub fn obstacle_for(&self, paths: &[NamedPath], last_line: u64) -> Option<ScratchObstacle> {
        let reached = paths.iter().filter(|path| path.line <= last_line);
        reached.rev().find_map(|path| self.obstacle_at(path))
    }

    fn obstacle_at(&self, path: &NamedPath) -> Option<ScratchObstacle> {
        if path.usage == PathUse::Read {
            let is_missing = self.lacks_file_of_user(&path.absolute);
            return is_missing.then(|| ScratchObstacle::NotCopied(path.written.clone()));
        }

        let local = self.locate(&path.absolute);
        let changed = match (path.usage, local.parent(), local.file_name()) {
            (PathUse::Remove, Some(folder), Some(name)) => resolve_links(folder).join(name),
            _ => resolve_links(&local),
        };
        let is_device = [&local, &changed].iter().any(|path| path.starts_with("/dev"));
        let changes_nothing = path.usage == PathUse::CreateFolder && changed.is_dir();
        let is_writable = self.mounting.is_none() || self.may_write(&self.locate(&changed));
        if is_device || changes_nothing || is_writable {
            return None;
        }
        Some(self.obstacle_to_write(&local))
    }

    /// Returns why a block may not write to a path that [`Self::locate`] has returned.
    pub(crate) fn obstacle_to_write(&self, path: &Path) -> ScratchObstacle {
        let normal = normalize_path(path);
        match self.stand_ins().find(|(_, stand_in)| normal.starts_with(stand_in)) {
            Some((name, _)) => ScratchObstacle::TooLarge(name.to_owned()),
            None => {
                let original = resolve_links(path).display().to_string();
                ScratchObstacle::ReadOnly(without_marks(&original).into())
            }
        }
    }

    /// Returns each path that was too large, and where its stand-in may be.
    fn stand_ins(&self) -> impl Iterator<Item = (&Path, PathBuf)> {
        self.too_large.iter().flat_map(move |name| {
            self.roots.iter().map(move |root| (name.as_path(), self.copy_of(root).join(name)))
        })
    }

    /// Whether a path is missing in the scratch folder, while the user has it in the home folder or
    /// beside the repository.
    fn lacks_file_of_user(&self, path: &Path) -> bool {
        let normal = normalize_path(path);
        let is_plain =
            |part: &&OsStr| !part.to_string_lossy().contains(['*', '?', '[', UNRESOLVED_START]);
        let known: PathBuf = normal.iter().take_while(is_plain).collect();

        let top = Path::new("/");
        let original = match (known.strip_prefix(self.home()), env::home_dir()) {
            (Ok(rest), Some(home)) => home.join(rest),
            _ => match known.strip_prefix(self.copy_of(top)) {
                Ok(rest) => top.join(rest),
                Err(_) => return false,
            },
        };
        let was_copied = self.roots.iter().any(|root| known.starts_with(self.copy_of(root)));
        !was_copied && !known.exists() && original.exists()
    }
}
