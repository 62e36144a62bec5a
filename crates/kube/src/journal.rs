//! The journal in which a run records how to undo its changes to a cluster.
//!
//! A run writes each repair down before it makes the change, and marks it as done afterwards. If
//! the run is killed in between, the command `redis-conformance clean` performs the repairs that
//! are still pending. A journal is a JSON Lines file, and a file lock shows that its run is still
//! alive.

use super::access::Access;
use anyhow::Context as _;
use redis_conformance_base::{
    process::start_of_process,
    wait::{Look, Until},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    env,
    fs::{self, File, TryLockError},
    io::{BufRead as _, BufReader, ErrorKind, Write as _},
    path::{Path, PathBuf},
    process::Stdio,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// How long to wait for a command that outlived its run. The command may be creating a cluster.
const ORPHANED_COMMAND_TIMEOUT: Duration = Duration::from_secs(180);

/// An action that undoes one change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum RepairAction {
    /// Start nodes that were stopped.
    StartNodes {
        /// Their container names, in the start order that gives each its old address.
        nodes: Vec<String>,
    },
    /// Make a cordoned node schedulable again.
    Uncordon {
        /// The node's name.
        node: String,
    },
    /// Restore the network links to the pods on a node.
    OpenLinks {
        /// The node's name.
        node: String,
        /// The nftables table that cuts the links.
        table: String,
    },
    /// Restore the annotation that says whether a storage class is the default.
    DefaultClass {
        /// The storage class's name.
        class: String,
        /// The annotation's original value; `None` if it was absent.
        mark: Option<String>,
    },
    /// Delete a cluster that the run created.
    DeleteCluster {
        /// `kind` or `k3d`.
        tool: String,
        /// The cluster's name.
        name: String,
    },
    /// Delete the objects that carry the run's label.
    DeleteObjects {
        /// How to connect to the cluster.
        access: Access,
        /// The value of the label.
        run: String,
        /// The namespace of `--namespace`, if any. All of the run's objects in it carry the label.
        lent: Option<String>,
    },
}

/// One line of a journal. The variant names are part of the file format.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum JournalEntry {
    /// The first line: the run's process id and the start time of that process, in clock ticks. The
    /// time is needed because process ids are reused.
    Of(u32, u64),
    /// The repair with this id is pending.
    Owes(u64, RepairAction),
    /// The repair with this id is done.
    Healed(u64),
}

/// The journal of a running process.
///
/// The process holds a lock on the file, which the kernel releases however the process ends.
/// Commands that the run starts may share the lock, and keep it if they outlive the run.
#[derive(Debug)]
pub struct Journal {
    file: Mutex<File>,
    path: PathBuf,
    next_id: AtomicU64,
}

/// The id of a pending repair. [`Journal::owes`] returns it, and [`Journal::healed`] takes it once
/// the repair is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Debt(u64);

impl Journal {
    /// Creates and locks the journal of a run.
    ///
    /// # Errors
    /// The folder for journals cannot be written.
    pub fn begin(run_id: &str) -> anyhow::Result<Self> {
        Self::begin_in(&journal_folder()?, run_id)
    }

    pub(super) fn begin_in(folder: &Path, run_id: &str) -> anyhow::Result<Self> {
        fs::create_dir_all(folder)
            .with_context(|| format!("{} cannot be made", folder.display()))?;
        let path = folder.join(format!("{run_id}.jsonl"));
        let file = File::options()
            .create_new(true)
            .append(true)
            .read(true)
            .open(&path)
            .with_context(|| format!("the journal {} cannot be written", path.display()))?;
        file.try_lock()
            .with_context(|| format!("the journal {} cannot be held", path.display()))?;
        let journal = Self { file: Mutex::new(file), path, next_id: AtomicU64::new(0) };

        let pid = std::process::id();
        let start_time = start_of_process(pid)
            .context("the kernel does not tell when this process was started")?;
        journal.write(&JournalEntry::Of(pid, start_time))?;
        Ok(journal)
    }

    /// Returns the locked file as the standard input for a command that changes or creates
    /// something, such as `kind create cluster`.
    ///
    /// The command does not read the file. It only inherits the lock with it. If the run is killed
    /// and the command goes on, `clean` therefore waits for the command before it undoes the
    /// change.
    ///
    /// # Errors
    /// The file descriptor cannot be duplicated.
    pub(super) fn share_lock(&self) -> anyhow::Result<Stdio> {
        let file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let duplicate = file.try_clone().with_context(|| format!("{}", self.path.display()))?;
        Ok(duplicate.into())
    }

    /// Records a pending repair. Call it before making the change that the repair undoes.
    ///
    /// # Errors
    /// The entry did not reach the disk, so the change must not be made.
    pub fn owes(&self, repair: RepairAction) -> anyhow::Result<Debt> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.write(&JournalEntry::Owes(id, repair))?;
        Ok(Debt(id))
    }

    /// Records that a repair is done.
    ///
    /// # Errors
    /// The entry did not reach the disk. `clean` would then repeat the repair, which is harmless.
    pub fn healed(&self, repair_id: Debt) -> anyhow::Result<()> {
        self.write(&JournalEntry::Healed(repair_id.0))
    }

    /// Appends one line to the file, and waits until it is on the disk.
    fn write(&self, entry: &JournalEntry) -> anyhow::Result<()> {
        let mut line = serde_json::to_string(entry)?;
        line.push('\n');

        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.write_all(line.as_bytes())
            .and_then(|()| file.sync_data())
            .with_context(|| format!("{}", self.path.display()))
    }

    /// Removes the journal at the end of the run.
    ///
    /// # Errors
    /// A repair is still pending, or the file cannot be removed.
    pub fn end(&self) -> anyhow::Result<()> {
        let pending = read_pending_repairs(&self.path)?;
        anyhow::ensure!(
            pending.is_empty(),
            "changes that were not undone: {}; run `redis-conformance clean`",
            pending.len()
        );
        fs::remove_file(&self.path).with_context(|| format!("{}", self.path.display()))
    }

    /// Whether no repair is pending.
    pub(super) fn has_no_pending_repairs(&self) -> anyhow::Result<bool> {
        Ok(read_pending_repairs(&self.path)?.is_empty())
    }
}

/// The journal of a run that ended without cleaning up.
#[derive(Debug)]
pub(super) struct AbandonedJournal {
    pub(super) path: PathBuf,
    /// The pending repairs, newest first, which is the order in which to perform them. The error
    /// says why they cannot be read.
    pub(super) repairs: anyhow::Result<Vec<RepairAction>>,
    /// Keeps the file locked, so that no other process performs the same repairs.
    _file: File,
}

impl AbandonedJournal {
    /// Removes the file. Call it when all of its repairs are done.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub(super) fn remove(self) -> anyhow::Result<()> {
        fs::remove_file(&self.path).with_context(|| format!("{}", self.path.display()))
    }
}

/// Locks and returns the journals of runs that have ended. If a command of a killed run is still
/// running, this waits for it.
///
/// # Errors
/// The folder or a file in it cannot be opened.
pub(super) async fn lock_abandoned_journals() -> anyhow::Result<Vec<AbandonedJournal>> {
    lock_abandoned_journals_in(&journal_folder()?).await
}

async fn lock_abandoned_journals_in(folder: &Path) -> anyhow::Result<Vec<AbandonedJournal>> {
    let mut abandoned = Vec::new();
    for path in journal_paths(folder)? {
        let file = match File::options().read(true).append(true).open(&path) {
            // Its run has ended normally and removed the journal since the folder was listed.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            opened => {
                opened.with_context(|| format!("the journal {} cannot be read", path.display()))?
            }
        };

        let locked = match file.try_lock() {
            Ok(()) => Ok(()),
            Err(TryLockError::WouldBlock) if is_run_alive(&path) => continue,
            // The run is dead, but a command that it started still holds the lock.
            Err(TryLockError::WouldBlock) => wait_for_lock(&file).await,
            Err(TryLockError::Error(error)) => {
                Err(anyhow::Error::from(error).context(path.display().to_string()))
            }
        };

        // Another process may have performed the repairs and removed the journal in the meantime.
        if path.exists() {
            let pending = locked.and_then(|()| read_pending_repairs(&path));
            abandoned.push(AbandonedJournal { repairs: pending, path, _file: file });
        }
    }
    Ok(abandoned)
}

/// Returns the sorted paths of the journals in a folder, which need not exist.
fn journal_paths(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.with_context(|| {
            format!("the journals in {} cannot be looked for", folder.display())
        })?,
    };

    let mut paths = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "jsonl") {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}

/// Polls until the last command of a killed run has ended, and then locks the run's journal.
async fn wait_for_lock(file: &File) -> anyhow::Result<()> {
    Until::within(ORPHANED_COMMAND_TIMEOUT)
        .met("the last command of a killed run to end", || async { poll_lock(file) })
        .await
}

/// Tries once to lock the file. The text of `NotYet` appears in the error if the wait times out.
fn poll_lock(file: &File) -> anyhow::Result<Look<()>> {
    match file.try_lock() {
        Ok(()) => Ok(Look::Ready(())),
        Err(TryLockError::WouldBlock) => Ok(Look::NotYet("it is at work".into())),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

/// Whether the process that wrote the journal is still running. If the journal does not name the
/// process, it counts as running: a run that has just started locks the file before it writes the
/// first line.
fn is_run_alive(path: &Path) -> bool {
    let Some(JournalEntry::Of(pid, start_time)) = read_first_entry(path) else { return true };
    start_of_process(pid).is_ok_and(|actual| actual == start_time)
}

fn read_first_entry(path: &Path) -> Option<JournalEntry> {
    let file = File::open(path).ok()?;
    let line = BufReader::new(file).lines().next()?.ok()?;
    serde_json::from_str(&line).ok()
}

/// Returns a journal's pending repairs, newest first.
fn read_pending_repairs(path: &Path) -> anyhow::Result<Vec<RepairAction>> {
    let file = File::open(path)
        .with_context(|| format!("the journal {} cannot be read", path.display()))?;

    let mut pending = BTreeMap::new();
    for line in BufReader::new(file).split(b'\n') {
        match serde_json::from_slice(&line?) {
            Ok(JournalEntry::Of(..)) => {}
            Ok(JournalEntry::Owes(id, action)) => {
                pending.insert(id, action);
            }
            Ok(JournalEntry::Healed(id)) => {
                pending.remove(&id);
            }
            // The last line may be half written. The run then never began the change that the line
            // was about.
            Err(error) if error.is_eof() => {}
            Err(error) => {
                return Err(error).context(format!(
                    "{} is no journal of this version; remove it if nothing is left of its run",
                    path.display()
                ));
            }
        }
    }
    Ok(pending.into_values().rev().collect())
}

/// Returns `$XDG_STATE_HOME/redis-conformance/journals`.
fn journal_folder() -> anyhow::Result<PathBuf> {
    let state_home = path_from_env("XDG_STATE_HOME")
        .or_else(|| path_from_env("HOME").map(|home| home.join(".local/state")))
        .context("neither XDG_STATE_HOME nor HOME says where the journal of faults may be kept")?;
    Ok(state_home.join("redis-conformance/journals"))
}

/// Returns the path in an environment variable, or `None` if the variable is unset or empty.
fn path_from_env(variable: &str) -> Option<PathBuf> {
    env::var_os(variable).filter(|path| !path.is_empty()).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;
    use tokio::time::timeout;

    fn start(node: &str) -> RepairAction {
        RepairAction::StartNodes { nodes: vec![node.into()] }
    }

    #[tokio::test]
    async fn a_run_that_was_killed_leaves_what_it_owes_and_a_living_one_nothing() {
        let folder = tempfile::tempdir().expect("a folder");
        let journal = Journal::begin_in(folder.path(), "r1").expect("begins");
        let first = journal.owes(start("a")).expect("written");
        journal.owes(start("b")).expect("written");
        journal.owes(start("c")).expect("written");
        journal.healed(first).expect("written");
        assert!(
            lock_abandoned_journals_in(folder.path()).await.expect("readable").is_empty(),
            "whoever holds it lives"
        );
        drop(journal);
        // Whatever another test starts has our descriptors for the moment between its fork and its
        // exec.
        let seen = || async {
            let left = lock_abandoned_journals_in(folder.path()).await?;
            Ok::<_, anyhow::Error>(if left.is_empty() {
                Look::NotYet("nothing".into())
            } else {
                Look::Ready(left)
            })
        };
        let left = Until::within(Duration::from_secs(10))
            .met("the journal to be free", seen)
            .await
            .expect("in time");
        assert_eq!(left.len(), 1);
        assert_eq!(left[0].repairs.as_ref().expect("readable"), &[start("c"), start("b")]);
        for left in left {
            left.remove().expect("removed");
        }
        assert!(lock_abandoned_journals_in(folder.path()).await.expect("readable").is_empty());
    }

    #[tokio::test]
    async fn a_line_that_was_half_written_owes_nothing_and_a_foreign_one_is_reported() {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(
            folder.path().join("r.jsonl"),
            "{\"owes\":[0,{\"start-nodes\":{\"nodes\":[\"a\"]}}]}\n{\"owes\":[1,{\"sta",
        )
        .expect("written");
        fs::write(folder.path().join("s.jsonl"), "something else\n").expect("written");
        let left = lock_abandoned_journals_in(folder.path()).await.expect("readable");
        assert_eq!(left[0].repairs.as_ref().expect("readable"), &[start("a")]);
        assert!(left[1].repairs.as_ref().expect_err("foreign").to_string().contains("s.jsonl"));
    }

    #[test]
    fn links_are_opened_by_a_later_version_as_well() {
        let healing = RepairAction::OpenLinks {
            node: "kind-worker".into(),
            table: "redis-conformance-121f-7".into(),
        };
        let line = r#"{"owes":[0,{"open-links":{"node":"kind-worker","table":"redis-conformance-121f-7"}}]}"#;
        assert_eq!(serde_json::to_string(&JournalEntry::Owes(0, healing)).expect("JSON"), line);
    }

    #[test]
    fn a_journal_ends_only_when_nothing_is_owed() {
        let folder = tempfile::tempdir().expect("a folder");
        let journal = Journal::begin_in(folder.path(), "r").expect("begins");
        let debt = journal.owes(start("a")).expect("written");
        journal.healed(debt).expect("written");
        journal.end().expect("nothing is owed");
        let journal = Journal::begin_in(folder.path(), "r").expect("begins anew");
        journal.owes(start("a")).expect("written");
        assert!(journal.end().expect_err("owed").to_string().contains("not undone: 1;"));
    }

    #[tokio::test]
    async fn what_a_killed_run_is_still_breaking_is_mended_afterwards() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("r.jsonl");
        // No process has a number beyond 2^22.
        fs::write(
            &path,
            "{\"of\":[4194305,1]}\n{\"owes\":[0,{\"start-nodes\":{\"nodes\":[\"a\"]}}]}\n",
        )
        .expect("written");
        let file = File::options().read(true).append(true).open(&path).expect("opens");
        file.try_lock().expect("free");
        let mut command =
            Command::new("tail").args(["-f", "/dev/null"]).stdin(file).spawn().expect("starts");
        assert!(
            timeout(Duration::from_millis(300), lock_abandoned_journals_in(folder.path()))
                .await
                .is_err(),
            "its command is at work"
        );
        command.kill().expect("killed");
        command.wait().expect("ended");
        let left = lock_abandoned_journals_in(folder.path()).await.expect("readable");
        assert_eq!(left[0].repairs.as_ref().expect("readable"), &[start("a")]);
    }
}
