//! Manages the evidence folder of a run, which holds the timelines, logs and results of its
//! scenarios. Checks the folder before anything starts, locks it during the run, and removes the
//! folders of old runs.
//!
//! Throughout, `root` is the folder that holds one subfolder for each run.

use super::{
    Clock, Evidence, EvidenceError,
    ownership::{GITIGNORE, LATEST, LOCK_FILE, is_run_folder, paths_of_user},
    run_id, slug,
};
use nix::{
    fcntl::{Flock, FlockArg},
    sys::statvfs::statvfs,
};
use redis_conformance_base::{redact::Redactor, root::OWN_FOLDER};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

/// Finished runs that are kept beside the present one.
const KEPT_RUNS: usize = 10;
/// Free space in MiB without which a run is not begun.
const MIN_FREE_MIB: u64 = 32;
/// The maximum length in bytes of the guarantee's id and of the scenario's name in the name of a
/// scenario's folder.
const MAX_NAME_BYTES: usize = 48;

/// Where the evidence of one run goes.
#[derive(Debug)]
pub struct Store {
    /// The run's own folder.
    folder: PathBuf,
    clock: Clock,
    redactor: Redactor,
    pub warnings: Vec<String>,
    /// Held as long as the run lives, so that another run does not remove its folder.
    _lock: Flock<File>,
}

/// Returns the free space, in MiB, of the file system that holds `path`.
///
/// # Errors
/// The path does not exist, or its file system does not report its free space.
pub fn free_mebibytes(path: &Path) -> io::Result<u64> {
    let status = statvfs(path)?;
    Ok(widen_to_u64(status.blocks_available()).saturating_mul(widen_to_u64(status.fragment_size()))
        >> 20)
}

/// Widens a block count, whose integer type differs between operating systems.
fn widen_to_u64(number: impl Into<u64>) -> u64 {
    number.into()
}

/// Returns another folder for evidence if an earlier run made `root` and this user cannot write to
/// it, as after a run with `sudo`. That folder is `fallback`, or else a new temporary one. Returns
/// `None` if `root` needs no replacement.
///
/// To find out whether a folder can be written, this creates it.
pub fn replacement_for(
    root: &Path,
    fallback: Option<PathBuf>,
) -> Result<Option<PathBuf>, EvidenceError> {
    let try_writing =
        |folder: &Path| fs::create_dir_all(folder).and_then(|()| tempfile::tempfile_in(folder));
    let was_made_by_a_run = root.join(LATEST).is_symlink()
        || root.ancestors().any(|folder| folder.ends_with(OWN_FOLDER) && folder.exists());
    if !was_made_by_a_run {
        return Ok(None);
    }
    let is_denied =
        try_writing(root).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
    if !is_denied {
        return Ok(None);
    }

    if let Some(fallback) = fallback.filter(|fallback| try_writing(fallback).is_ok()) {
        return Ok(Some(fallback));
    }
    // `TMPDIR` is not used, because a run points it to a folder that is removed at its end.
    let temporary = tempfile::Builder::new()
        .prefix("redis-conformance-evidence-")
        .tempdir_in("/tmp")
        .map_err(|cause| EvidenceError::Unwritable { path: root.into(), cause })?;
    Ok(Some(temporary.keep()))
}

/// Creates the folder of a run that begins now, and returns its name, which is the run's id. No
/// other run in `root` has that name.
pub fn reserve_run(root: &Path, clock: Clock) -> Result<String, EvidenceError> {
    let mut number = std::process::id();
    loop {
        let id = run_id(clock.began(), number);
        let path = root.join(&id);
        fs::create_dir_all(root)
            .map_err(|cause| EvidenceError::Unwritable { path: path.clone(), cause })?;
        match fs::create_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            Err(cause) => return Err(EvidenceError::Unwritable { path, cause }),
            Ok(()) => return Ok(id),
        }
    }
}

/// The contents of a run's folder. The link `latest` is moved only to a run with scenarios.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EvidenceContents {
    Scenarios,
    ReportOnly,
}

impl Store {
    /// Makes the run's folder below `root`, tries whether it can be written, and removes the oldest
    /// runs there.
    ///
    /// # Errors
    /// [`EvidenceError`] when the folder is read-only, its disk is full, or something else stands
    /// in the way.
    pub fn open(root: &Path, run_id: &str, clock: Clock) -> Result<Self, EvidenceError> {
        Self::open_for(EvidenceContents::Scenarios, root, run_id, clock)
    }

    pub fn open_for(
        contents: EvidenceContents,
        root: &Path,
        run_id: &str,
        clock: Clock,
    ) -> Result<Self, EvidenceError> {
        let folder = root.join(run_id);
        let unwritable = |cause| EvidenceError::Unwritable { path: folder.clone(), cause };
        fs::create_dir_all(&folder).map_err(unwritable)?;
        let free = free_mebibytes(&folder).map_err(unwritable)?;
        if free < MIN_FREE_MIB {
            return Err(EvidenceError::Full { path: folder, free, needed: MIN_FREE_MIB });
        }

        // Only one run at a time gets past this lock on `root`. Otherwise another run could see our
        // lock file before we have locked it, and mistake this run for a finished one. The lock is
        // on the folder itself, because any user can lock that.
        let start_lock = File::open(root).map_err(unwritable)?;
        start_lock.lock().map_err(unwritable)?;

        let mut run_lock = File::create(folder.join(LOCK_FILE)).map_err(unwritable)?;
        run_lock
            .write_all(run_id.as_bytes())
            .and_then(|()| run_lock.sync_data())
            .map_err(unwritable)?;
        let run_lock = Flock::lock(run_lock, FlockArg::LockExclusiveNonblock)
            .map_err(|(_, error)| unwritable(error.into()))?;

        let protected = paths_of_user(root).map_err(unwritable)?;
        hide_from_git(root, &folder, &protected).map_err(unwritable)?;

        let mut warnings = Vec::from_iter(remove_old_runs(root, run_id).map_err(unwritable)?);
        if contents == EvidenceContents::Scenarios
            && let Err(error) = update_latest_link(root, run_id, &protected)
        {
            warnings.push(format!(
                "{} does not lead to this run: {error}; remove it, or name another folder with \
                 --evidence DIR",
                root.join(LATEST).display()
            ));
        }
        Ok(Self {
            folder: fs::canonicalize(&folder).map_err(unwritable)?,
            clock,
            redactor: Redactor::default(),
            warnings,
            _lock: run_lock,
        })
    }

    /// Returns warnings about earlier runs that could not be cleaned up, such as another user's.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The run's folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The run's clock.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// Returns the run's redactor. All output must pass through it.
    #[must_use]
    pub fn redactor(&self) -> &Redactor {
        &self.redactor
    }

    /// Creates the folder of a scenario, such as `MCP-P5-the-pod-is-deleted-3`. If the name is
    /// taken, the number is increased.
    ///
    /// # Errors
    /// [`EvidenceError`] when it cannot be made.
    pub fn scenario(
        &self,
        guarantee: &str,
        scenario: &str,
        number: usize,
    ) -> Result<Evidence, EvidenceError> {
        let id = slug(guarantee, MAX_NAME_BYTES);
        let name = slug(&scenario.to_lowercase(), MAX_NAME_BYTES);
        // If the scenario's name begins with the guarantee's id, the id is not repeated.
        let name = name.strip_prefix(&format!("{}-", id.to_lowercase())).unwrap_or(&name);
        for number in number.. {
            let folder = self.folder.join(format!("{id}-{name}-{number}"));
            match fs::create_dir(&folder) {
                Ok(()) => return Evidence::create(&folder, self.clock, self.redactor.clone()),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(cause) => return Err(EvidenceError::Unwritable { path: folder, cause }),
            }
        }
        Err(EvidenceError::Unwritable {
            path: self.folder.clone(),
            cause: io::Error::other("there are too many scenarios of that name"),
        })
    }
}

/// Makes git ignore the run's folder. If `root` holds nothing else than runs, git ignores its link
/// too, but no file that the user adds later.
fn hide_from_git(root: &Path, folder: &Path, protected: &[PathBuf]) -> io::Result<()> {
    fs::write(folder.join(GITIGNORE), "*\n")?;
    if protected.contains(&root.join(GITIGNORE)) {
        return Ok(());
    }
    fs::write(root.join(GITIGNORE), format!("/{GITIGNORE}\n/{LATEST}\n"))
}

/// Removes the oldest finished runs. A run is finished if its lock file can be locked.
///
/// Returns a warning for the oldest run that could not be removed.
fn remove_old_runs(root: &Path, current_run_id: &str) -> io::Result<Option<String>> {
    let mut finished: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        let may_be_old_run =
            path.file_name().is_some_and(|name| name != current_run_id) && is_run_folder(&path);
        if may_be_old_run
            && let Ok(lock) = File::open(path.join(LOCK_FILE))
            && Flock::lock(lock, FlockArg::LockExclusiveNonblock).is_ok()
        {
            finished.push(path);
        }
    }

    finished.sort();
    let surplus = finished.len().saturating_sub(KEPT_RUNS);
    let mut warning = None;
    for path in &finished[..surplus] {
        // Another run may have removed it at the same time.
        if let Err(error) = fs::remove_dir_all(path)
            && error.kind() != io::ErrorKind::NotFound
        {
            warning.get_or_insert_with(|| {
                format!(
                    "the old run {} cannot be removed: {error}; remove it as its owner",
                    path.display()
                )
            });
        }
    }
    Ok(warning)
}

/// Points the `latest` link to the run, atomically, unless that path is `protected`.
fn update_latest_link(root: &Path, run_id: &str, protected: &[PathBuf]) -> io::Result<()> {
    let link = root.join(LATEST);
    if protected.contains(&link) {
        return Err(io::Error::other("no run has made it"));
    }
    let temporary_link = root.join(format!(".{LATEST}-{run_id}"));
    symlink(run_id, &temporary_link)?;
    fs::rename(&temporary_link, &link).inspect_err(|_| drop(fs::remove_file(&temporary_link)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_that_begin_at_the_same_time_get_a_folder_each() {
        let (root, clock) = (tempfile::tempdir().expect("a temporary folder"), Clock::start());
        let open = || {
            Store::open(root.path(), &reserve_run(root.path(), clock).expect("a name"), clock)
                .expect("opens")
        };
        let (first, second) = (open(), open());
        assert_ne!(first.folder(), second.folder());
    }

    #[test]
    fn the_oldest_finished_runs_are_removed_and_living_ones_stay() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let living =
            Store::open(root.path(), "20250101-000000-0000", Clock::start()).expect("opens");
        fs::create_dir(root.path().join("00-not-a-run")).expect("made");
        for number in 1..=KEPT_RUNS + 3 {
            Store::open(root.path(), &format!("20250102-000000-{number:04}"), Clock::start())
                .expect("opens");
        }
        let mut names: Vec<String> = fs::read_dir(root.path())
            .expect("read")
            .map(|entry| entry.expect("entry").file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        assert!(living.folder().exists(), "a living run keeps its folder");
        assert!(names.contains(&"00-not-a-run".into()), "what is not a run's stays: {names:?}");
        let runs = names.iter().filter(|name| name.starts_with("20250102")).count();
        assert_eq!(runs, KEPT_RUNS + 1, "{names:?}");
        let latest = fs::read_link(root.path().join(LATEST)).expect("a link");
        assert_eq!(latest, Path::new(&format!("20250102-000000-{:04}", KEPT_RUNS + 3)));
    }

    #[test]
    fn runs_that_begin_at_the_same_time_share_the_folder() {
        let root = tempfile::tempdir().expect("a temporary folder");
        std::thread::scope(|scope| {
            for thread in 0..8 {
                let root = root.path();
                scope.spawn(move || {
                    for number in 0..50 {
                        Store::open(
                            root,
                            &format!("20250101-000000-{thread}{number:03}"),
                            Clock::start(),
                        )
                        .expect("opens");
                    }
                });
            }
        });
    }

    /// Runs a test in a new folder, on a thread that permissions apply to even under root.
    #[cfg(target_os = "linux")]
    fn as_ordinary_user(test: impl FnOnce(&Path) + Send) {
        std::thread::scope(|scope| {
            scope.spawn(|| {
                nix::unistd::setfsuid(65534.into());
                let folder = tempfile::tempdir().expect("a temporary folder");
                test(folder.path());
                let restored = std::process::Command::new("chmod")
                    .args(["-R", "u+rwx"])
                    .arg(folder.path())
                    .status();
                assert!(restored.expect("chmod starts").success());
            });
        });
    }

    /// Makes it as read-only as what another user owns.
    #[cfg(target_os = "linux")]
    fn give_away(path: &Path) {
        fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o555))
            .expect("changed");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn what_another_user_left_in_the_folder_gives_warnings() {
        as_ordinary_user(|root| {
            let open = |number: usize| {
                Store::open(root, &format!("{number:02}"), Clock::start()).expect("opens")
            };
            drop(open(0));
            ["00/.run", "00", ".gitignore"].iter().for_each(|name| give_away(&root.join(name)));
            // It can be replaced as little as another user's link in a sticky folder.
            fs::remove_file(root.join(LATEST))
                .and_then(|()| fs::create_dir(root.join(LATEST)))
                .expect("replaced");
            (1..=KEPT_RUNS + 1).for_each(|number| drop(open(number)));
            let warnings = open(KEPT_RUNS + 2).warnings().join("\n");
            assert!(
                warnings.contains("00 cannot be removed")
                    && warnings.contains("latest does not lead to this run"),
                "{warnings}"
            );
            assert!(!root.join("01").exists(), "the user's own runs are still removed");
        });
    }

    #[rstest::rstest]
    #[case::the_default(".redis-conformance/evidence", ".redis-conformance/evidence")]
    #[case::the_folder_above(".redis-conformance", ".redis-conformance/evidence")]
    #[case::a_named_one("out", "out")]
    #[cfg(target_os = "linux")]
    fn the_folder_of_another_user_is_replaced(#[case] made: &str, #[case] wanted: &str) {
        as_ordinary_user(|top| {
            let replacement = |spare: &Path| {
                replacement_for(&top.join(wanted), Some(spare.into())).expect("a folder")
            };
            drop(Store::open(&top.join(made), "r", Clock::start()).expect("opens"));
            give_away(&top.join(made));
            assert_eq!(replacement(&top.join("cache")), Some(top.join("cache")));
            give_away(&top.join("cache"));
            let temporary = replacement(&top.join("cache")).expect("a replacement");
            assert!(!temporary.starts_with(top) && fs::remove_dir(temporary).is_ok());
        });
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_writable_folder_and_one_that_no_run_made_are_not_replaced() {
        as_ordinary_user(|top| {
            let own = top.join(".redis-conformance/evidence");
            drop(Store::open(&own, "r", Clock::start()).expect("opens"));
            give_away(top);
            for root in [own, top.join("out")] {
                assert_eq!(replacement_for(&root, None).expect("an answer"), None);
            }
        });
    }

    #[test]
    fn a_file_in_the_way_is_named_with_the_remedy() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let file = root.path().join("evidence");
        fs::write(&file, "").expect("written");
        let error =
            Store::open(&file, "r", Clock::start()).expect_err("a file is no folder").to_string();
        assert!(error.contains("evidence/r") && error.contains("--evidence DIR"), "{error}");
    }

    #[test]
    fn a_read_only_folder_is_an_error_before_anything_starts() {
        // Not even root can create a folder there.
        let opened = Store::open(Path::new("/proc"), "r", Clock::start());
        assert!(matches!(opened, Err(EvidenceError::Unwritable { .. })), "{opened:?}");
    }

    #[tokio::test]
    async fn scenarios_of_one_name_have_folders_of_their_own() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let store = Store::open(root.path(), "r", Clock::start()).expect("opens");
        let names: Vec<String> = ["mcp-p5-the-pod-dies", "the pod dies", "the pod dies"]
            .iter()
            .map(|name| {
                store
                    .scenario("MCP-P5", name, 1)
                    .expect("begins")
                    .folder()
                    .file_name()
                    .expect("a name")
                    .to_string_lossy()
                    .into_owned()
            })
            .collect();
        assert_eq!(
            names,
            ["MCP-P5-the-pod-dies-1", "MCP-P5-the-pod-dies-2", "MCP-P5-the-pod-dies-3"]
        );
    }
}
