//! Creates, locks and removes the directory of a run, and sweeps up the directories of killed runs.
//!
//! A run on this machine keeps its files in its run directory. The keeper owns that directory. The
//! directory is in use exactly as long as its `lock` file is locked, and the kernel releases that
//! lock when the keeper dies, however it dies. All run directories share a parent, the base, which
//! has a `lock` file of its own.

use nix::{
    fcntl::{Flock, FlockArg},
    sys::statfs::{self, TMPFS_MAGIC},
    unistd::Uid,
};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use std::{
    collections::BTreeSet,
    env, fs, io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    process,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The file in a run directory that lists the run's cgroups, one per line.
pub(super) const CGROUPS_FILE: &str = "cgroups";

/// The directory of a run, locked for as long as this value lives.
pub(super) struct RunDirectory {
    path: PathBuf,
    lock: Flock<fs::File>,
}

/// Where a file system keeps its files.
enum BackingStorage {
    Disk,
    Memory,
}

impl RunDirectory {
    /// Creates and locks a new directory in `base`.
    pub(super) fn create(base: &Path) -> io::Result<Self> {
        // Prevents a sweep between creating the directory and locking it.
        let _base_lock = lock_file(&base.join("lock"), FlockArg::LockExclusive)?;

        let millis =
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
        let path = base.join(format!("run-{millis}-{}", process::id()));
        fs::DirBuilder::new().mode(0o700).create(&path)?;

        let lock = lock_file(&path.join("lock"), FlockArg::LockExclusiveNonblock)?
            .ok_or_else(|| io::Error::other("locked by another run"))?;
        Ok(Self { path, lock })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the directory and the cgroups that it lists.
    pub(super) fn remove(self) -> io::Result<()> {
        // The lock is released last, or a sweep would take the directory for stale meanwhile.
        let result = remove_with_cgroups(&self.path);
        drop(self.lock);
        result
    }
}

/// Creates and returns the base for a new run directory.
///
/// A base on disk is preferred, because files on a tmpfs count as memory of the container that
/// writes them.
///
/// # Errors
/// When no candidate is writable. The message has the error for each of them.
pub(super) fn choose_base() -> Result<PathBuf, String> {
    let mut errors = Vec::new();
    let mut bases_in_memory = Vec::new();
    for path in candidate_bases() {
        match prepare_base(&path) {
            Ok(BackingStorage::Disk) => return Ok(path),
            Ok(BackingStorage::Memory) => bases_in_memory.push(path),
            Err(error) => errors.push(format!("{}: {error}", path.display())),
        }
    }
    bases_in_memory.into_iter().next().ok_or_else(|| errors.join("; "))
}

/// Returns all existing bases that may hold run directories of this user.
pub(super) fn existing_bases() -> Vec<PathBuf> {
    candidate_bases().into_iter().filter(|path| path.is_dir()).collect()
}

/// Returns the possible bases, the best first.
fn candidate_bases() -> Vec<PathBuf> {
    let per_user_name = format!("redis-conformance-{}", Uid::effective());
    let mut candidates = Vec::new();
    if let Some(state_home) = env::var_os("XDG_STATE_HOME").filter(|value| !value.is_empty()) {
        candidates.push(Path::new(&state_home).join("redis-conformance"));
    }
    candidates.push(env::temp_dir().join(&per_user_name));
    candidates.push(Path::new("/var/tmp").join(&per_user_name));
    candidates.push(Path::new("/tmp").join(&per_user_name));

    let mut seen = BTreeSet::new();
    candidates.retain(|path| seen.insert(path.clone()));
    candidates
}

/// Creates the base as a private directory, and checks that this user owns it and can write to it.
fn prepare_base(path: &Path) -> io::Result<BackingStorage> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;

    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir() || metadata.uid() != Uid::effective().as_raw() {
        return Err(io::Error::other("belongs to another user"));
    }
    if nix::unistd::access(path, nix::unistd::AccessFlags::W_OK).is_err() {
        return Err(io::Error::from(io::ErrorKind::PermissionDenied));
    }

    let is_tmpfs = statfs::statfs(path)?.filesystem_type() == TMPFS_MAGIC;
    Ok(if is_tmpfs { BackingStorage::Memory } else { BackingStorage::Disk })
}

/// Creates the file if needed and locks it. `None` if a non-blocking lock is already taken.
fn lock_file(path: &Path, mode: FlockArg) -> io::Result<Option<Flock<fs::File>>> {
    let file = fs::File::options().create(true).truncate(false).write(true).open(path)?;
    match Flock::lock(file, mode) {
        Ok(lock) => Ok(Some(lock)),
        Err((_, nix::errno::Errno::EWOULDBLOCK)) => Ok(None),
        Err((_, error)) => Err(error.into()),
    }
}

/// Returns the run directories in `base` that no keeper has locked.
pub(super) fn stale_directories(base: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(base) else { return Vec::new() };
    let mut directories: Vec<_> = entries
        .filter_map(Result::ok)
        .map(|entry| entry.path())
        .filter(|path| is_run_directory(path) && !may_be_locked(path))
        .collect();
    directories.sort();
    directories
}

fn is_run_directory(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("run-"))
}

/// Whether a process holds the lock of a run directory, or that cannot be ruled out. It tries to
/// take the lock, and releases it at once.
///
/// Unlike [`lock_file`], this never creates the file. The directory's own run may have just removed
/// it, and a new file would keep that run from removing the directory.
fn may_be_locked(path: &Path) -> bool {
    match fs::File::open(path.join("lock")) {
        Ok(file) => Flock::lock(file, FlockArg::LockExclusiveNonblock).is_err(),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

/// Removes the run directories of killed keepers. Returns the removed directories, and a message
/// for each failure.
pub(super) fn sweep(base: &Path) -> (Vec<PathBuf>, Vec<String>) {
    let _base_lock = match lock_file(&base.join("lock"), FlockArg::LockExclusive) {
        Ok(lock) => lock,
        Err(error) => return (Vec::new(), vec![format!("{}: {error}", base.display())]),
    };

    let mut removed = Vec::new();
    let mut failures = Vec::new();
    for path in stale_directories(base) {
        match remove_with_cgroups(&path) {
            Ok(()) => removed.push(path),
            Err(error) => failures.push(format!("{}: {error}", path.display())),
        }
    }
    (removed, failures)
}

fn remove_with_cgroups(path: &Path) -> io::Result<()> {
    let cgroups = fs::read_to_string(path.join(CGROUPS_FILE)).unwrap_or_default();
    for cgroup in cgroups.lines() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        runtime.block_on(remove_cgroup(Path::new(cgroup))).map_err(io::Error::other)?;
    }

    match remove_directory(path) {
        // Another run has removed the directory at the same time.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Removes a run directory. The lock file goes last: once it is gone, the run needs nothing in the
/// directory, and any other run that finds the directory may remove it too.
fn remove_directory(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_name() == "lock" {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }

    match fs::remove_file(path.join("lock")) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs::remove_dir(path),
    }
}

/// Removes a cgroup with its children. It retries, because the kernel may report a cgroup as busy
/// just after its last process has exited.
pub(super) async fn remove_cgroup(path: &Path) -> Result<(), TimedOut> {
    // `met` polls until the closure returns `Look::Ready`.
    Until::within(Duration::from_secs(5))
        .every(Duration::from_millis(5))
        .met(format!("{} to be empty", path.display()), || async {
            Ok(match try_remove_cgroup(path) {
                Ok(()) => Look::Ready(()),
                Err(error) => Look::NotYet(error.to_string()),
            })
        })
        .await
}

fn try_remove_cgroup(path: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            try_remove_cgroup(&entry.path())?;
        }
    }
    fs::remove_dir(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_ends_is_not_disturbed_by_one_that_sweeps() {
        let base = tempfile::tempdir().expect("a folder");
        std::thread::scope(|scope| {
            let ending = scope.spawn(|| {
                for _ in 0..2000 {
                    let directory = RunDirectory::create(base.path()).expect("made");
                    fs::create_dir(directory.path().join("tmp")).expect("made");
                    directory.remove().expect("nobody else puts anything there");
                }
            });
            while !ending.is_finished() {
                assert_eq!(sweep(base.path()).1, Vec::<String>::new());
            }
        });
    }

    #[test]
    fn a_directory_is_stale_only_when_nobody_holds_it() -> Result<(), Box<dyn std::error::Error>> {
        let base = tempfile::tempdir()?;
        let held = RunDirectory::create(base.path())?;
        fs::create_dir(base.path().join("run-1-1"))?;
        fs::create_dir(base.path().join("something-else"))?;
        assert_eq!(stale_directories(base.path()), [base.path().join("run-1-1")]);
        let (swept, failed) = sweep(base.path());
        assert_eq!(swept, [base.path().join("run-1-1")]);
        assert!(failed.is_empty(), "{failed:?}");
        let path = held.path().to_owned();
        assert!(path.is_dir());
        held.remove()?;
        assert!(!path.exists());
        Ok(())
    }
}
