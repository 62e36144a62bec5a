//! Starts a container's main process and manages it: waiting, signals, freezing and cleanup.
//!
//! This runs in the node. It prepares the container's directory and spawns the hidden subcommand
//! `__init` (see `container`), which becomes the container's command. [`Running`] is the handle to
//! that process.

use super::{
    super::{run_directory::remove_cgroup, this_node},
    ContainerSpec, Exit, Mount,
    cgroup::Cgroup,
    container, kept_root, log,
    namespace::Namespaces,
    processes,
    processes::{FreezeError, ProcessInfo},
    root,
    start_error::StartError,
};
use nix::sys::signal::Signal;
use std::{
    fs,
    io::{self, PipeWriter},
    os::{fd::OwnedFd, unix::process::ExitStatusExt},
    path::{Path, PathBuf},
    pin::Pin,
    process::{ExitStatus, Stdio},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::{Child, Command},
    sync::{RwLock, watch},
    task::JoinHandle,
};

/// How long the last output may take to reach the log after the container has ended.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Numbers the containers of this run.
static NEXT_CONTAINER_NUMBER: AtomicU64 = AtomicU64::new(1);

/// A handle to a container's main process. Clones refer to the same process.
#[derive(Clone, Debug)]
pub struct Running {
    pub(super) inner: Arc<MainProcess>,
}

/// The state that all clones of a [`Running`] share.
#[derive(Debug)]
pub(super) struct MainProcess {
    pub(super) pid: i32,
    pub(super) pid_namespace: String,
    /// The namespaces of the pod.
    pub(super) namespaces: Namespaces,
    /// Holds the container's root and its plan.
    pub(super) directory: PathBuf,
    pub(super) log: PathBuf,
    /// Counts the commands that were run in the container, to name their files.
    pub(super) exec_count: AtomicU64,
    /// Held for reading while a command is spawned, and for writing while the container is being
    /// frozen. A process that is stopped between fork and exec would never notify its parent that
    /// it has started.
    pub(super) spawn_lock: RwLock<()>,
    /// Changes when the log grows, and closes when it is complete.
    log_changes: watch::Receiver<()>,
    started: SystemTime,
    start_ticks: u64,
    exit: watch::Receiver<Option<Exit>>,
    cgroup: Option<Arc<Cgroup>>,
    mounts: Vec<Mount>,
    memory_limit: Option<u64>,
}

/// Starts a container in a pod's namespaces. Cleans up if that fails.
pub(super) async fn start(
    namespaces: &Namespaces,
    spec: ContainerSpec,
) -> Result<Running, StartError> {
    let number = NEXT_CONTAINER_NUMBER.fetch_add(1, Ordering::Relaxed);
    let id = format!("{number}-{}", safe_file_name(&spec.name));
    let directory = this_node::run_directory().join("containers").join(&id);

    let prepared = {
        let directory = directory.clone();
        let spec = spec.clone();
        tokio::task::spawn_blocking(move || prepare(spec, &id, &directory))
            .await
            .map_err(io::Error::other)?
    };
    let cgroup = match prepared {
        Ok(cgroup) => cgroup.map(Arc::new),
        Err(error) => {
            clean_up(&directory, None).await?;
            return Err(preparation_error(error));
        }
    };

    let launched = launch(namespaces, &directory, &spec, cgroup.clone()).await;
    match &launched {
        Ok(running) => tracing::debug!(container = spec.name, pid = running.pid(), "started"),
        Err(_) => clean_up(&directory, cgroup.as_deref()).await?,
    }
    launched
}

fn safe_file_name(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() || c == '-' { c } else { '-' }).collect()
}

/// Creates the container's root and plan in `directory`. Returns the container's new cgroup, if it
/// has a memory limit that this machine can enforce.
fn prepare(spec: ContainerSpec, id: &str, directory: &Path) -> io::Result<Option<Cgroup>> {
    fs::create_dir_all(directory)?;
    let machine_features = super::facts();
    let cgroup = match spec.memory {
        Some(limit) if machine_features.memory_limit.is_ok() => Some(Cgroup::create(id, limit)?),
        _ => None,
    };
    if let Some(parent) = spec.log.parent() {
        fs::create_dir_all(parent)?;
    }

    let has_many_users = machine_features.run_as_user.is_ok();
    let cgroup_path = cgroup.as_ref().map(Cgroup::path);
    let mut plan = root::build(spec, directory, has_many_users, cgroup_path)?;
    // Reuse the files of an earlier start, if they are to survive a restart.
    if let Some(kept_directory) = plan.spec.root.kept.clone() {
        kept_root::use_kept_root(&mut plan, directory, &kept_directory)?;
    }

    fs::write(directory.join("plan.json"), serde_json::to_vec(&plan)?)?;
    // This folder will hold the files of the commands that are run in the container.
    fs::create_dir_all(directory.join("joining"))?;
    Ok(cgroup)
}

/// Converts an error in preparing the root. A root that the container's specification makes
/// impossible is reported differently from a failure of the runtime.
fn preparation_error(error: io::Error) -> StartError {
    if error.kind() == io::ErrorKind::ReadOnlyFilesystem {
        StartError::Impossible(error.to_string())
    } else {
        error.into()
    }
}

/// Spawns the main process of a prepared container, and returns once it runs the command.
async fn launch(
    namespaces: &Namespaces,
    directory: &Path,
    spec: &ContainerSpec,
    cgroup: Option<Arc<Cgroup>>,
) -> Result<Running, StartError> {
    let (log_reader, log_writer) = io::pipe()?;
    // A program with `logfile /dev/stdout` opens this pipe again, so the pipe must belong to the
    // container's user. On a machine that allows only one user, it already does.
    let has_many_users = super::facts().run_as_user.is_ok();
    if has_many_users {
        let (uid, ..) = spec.user;
        nix::unistd::fchown(&log_writer, Some(uid.into()), None).map_err(io::Error::from)?;
    }

    let plan_file = directory.join("plan.json");
    let (mut child, started) =
        namespaces.inside(move || spawn_init(&plan_file, log_writer)).await?;
    let (log_task, log_changes) = log::spawn_writer(OwnedFd::from(log_reader), &spec.log)?;
    let pid = child
        .id()
        .and_then(|pid| i32::try_from(pid).ok())
        .ok_or_else(|| io::Error::other("the process has no PID"))?;

    // The process writes a start error to standard output. A successful exec closes that pipe, so
    // empty output means that the command runs.
    let mut error_json = Vec::new();
    if let Some(mut stdout) = child.stdout.take() {
        stdout.read_to_end(&mut error_json).await?;
    }

    // The process is not reaped yet, so it is in /proc even if it has ended already. A start error
    // is reported first, so these two results are unwrapped only after it.
    let process = processes::read_process(pid);
    let pid_namespace = processes::pid_namespace(pid);
    if !error_json.is_empty() {
        child.wait().await?;
        log_task.abort();
        let error: StartError = serde_json::from_slice(&error_json).map_err(io::Error::other)?;
        return Err(error);
    }
    let process = process.ok_or_else(|| io::Error::other("the process is not in /proc"))?;

    let inner = MainProcess {
        pid,
        // If the name cannot be read, the empty one matches no process.
        pid_namespace: pid_namespace.unwrap_or_default(),
        namespaces: namespaces.clone(),
        directory: directory.to_owned(),
        log: spec.log.clone(),
        exec_count: AtomicU64::new(0),
        spawn_lock: RwLock::new(()),
        log_changes,
        started,
        start_ticks: process.start_ticks,
        exit: watch_exit(child, log_task, cgroup.clone()),
        cgroup,
        mounts: spec.mounts.clone(),
        memory_limit: spec.memory,
    };
    Ok(Running { inner: Arc::new(inner) })
}

/// Spawns `__init` in a new PID namespace, and returns it with its start time. The calling thread
/// must be in the pod's namespaces.
fn spawn_init(plan_file: &Path, log_writer: PipeWriter) -> io::Result<(Child, SystemTime)> {
    // This thread's next child is PID 1 of the new PID namespace.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWPID)?;

    let started = SystemTime::now();
    let child = Command::new("/proc/self/exe")
        .arg(container::INIT)
        .arg(plan_file)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::from(log_writer))
        .spawn()?;
    Ok((child, started))
}

/// Spawns a task that waits for `child`, and returns the channel on which it publishes the exit.
fn watch_exit(
    mut child: Child,
    log_task: JoinHandle<()>,
    cgroup: Option<Arc<Cgroup>>,
) -> watch::Receiver<Option<Exit>> {
    let (sender, receiver) = watch::channel(None);
    tokio::spawn(async move {
        let status = child.wait().await;
        if let Err(error) = &status {
            tracing::error!(%error, "how a container's process ended cannot be learnt");
        }

        // The log must be complete before the exit is published. No writer is left, because the
        // kernel has ended the whole PID namespace.
        if tokio::time::timeout(LOG_FLUSH_TIMEOUT, log_task).await.is_err() {
            tracing::warn!("a container's last output was not written in time");
        }

        // There may be no receiver left.
        let _ = sender.send(Some(exit_from_status(status.ok(), cgroup.as_deref())));
    });
    receiver
}

/// Describes how a process ended. `status` is `None` if waiting for the process failed.
fn exit_from_status(status: Option<ExitStatus>, cgroup: Option<&Cgroup>) -> Exit {
    let signal = status.and_then(|status| status.signal());
    let own_code = status.and_then(|status| status.code());
    // As in a shell, death by a signal is reported as 128 plus the signal's number.
    let code = own_code.unwrap_or_else(|| 128 + signal.unwrap_or(0));

    let was_killed = signal == Some(Signal::SIGKILL as i32);
    let out_of_memory = was_killed && cgroup.is_some_and(Cgroup::had_oom_kill);
    Exit { code, signal, out_of_memory }
}

/// Removes the cgroup and moves the container's directory to the trash. Its files are deleted in
/// the background, because a disk may be slow for each of them.
async fn clean_up(directory: &Path, cgroup: Option<&Cgroup>) -> io::Result<()> {
    if let Some(cgroup) = cgroup {
        remove_cgroup(cgroup.path()).await.map_err(io::Error::other)?;
    }

    let trash = this_node::run_directory().join("trash");
    tokio::fs::create_dir_all(&trash).await?;
    let Some(name) = directory.file_name() else { return Ok(()) };
    let trashed = trash.join(name);
    match tokio::fs::rename(directory, &trashed).await {
        // The directory was never created, or an earlier call has removed it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    }

    tokio::task::spawn_blocking(move || {
        if let Err(error) = fs::remove_dir_all(&trashed) {
            // The keeper, the process that cleans up after the run, removes the whole run
            // directory. It reports the error if it cannot.
            tracing::warn!(%error, path = %trashed.display(), "left to the keeper");
        }
    });
    Ok(())
}

impl Running {
    /// Returns the PID of the main process, as seen from the node.
    #[must_use]
    pub fn pid(&self) -> i32 {
        self.inner.pid
    }

    /// Returns the time at which the container was started.
    #[must_use]
    pub fn started(&self) -> SystemTime {
        self.inner.started
    }

    /// Returns the start time in clock ticks since boot. It distinguishes processes with the same
    /// PID.
    #[must_use]
    pub fn start_ticks(&self) -> u64 {
        self.inner.start_ticks
    }

    /// Streams the log from its beginning until the container has ended.
    pub(crate) async fn follow_log(&self) -> io::Result<Pin<Box<dyn AsyncRead + Send>>> {
        log::follow(&self.inner.log, self.inner.log_changes.clone()).await
    }

    /// Returns how the container ended, or `None` while it runs.
    #[must_use]
    pub fn exit(&self) -> Option<Exit> {
        *self.inner.exit.borrow()
    }

    /// Waits until the container has ended. Any number of tasks may call this, also after the end.
    pub async fn wait(&self) -> Exit {
        let mut exit = self.inner.exit.clone();
        let ended = exit.wait_for(Option::is_some).await.ok().and_then(|exit| *exit);
        // The channel closes early only if the runtime shuts down, and then no caller is left.
        ended.unwrap_or(Exit { code: 128, signal: None, out_of_memory: false })
    }

    /// Sends a signal from the node to the main process. An ended container is not an error.
    ///
    /// As in a cluster, a main process ignores signals for which it has no handler, except SIGKILL
    /// and SIGSTOP.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        if self.exit().is_some() {
            return Ok(());
        }
        processes::send_signal(self.inner.pid, signal)
    }

    /// Stops every process of the container and waits until all have stopped. Commands that are
    /// started in the container later are not frozen.
    ///
    /// # Errors
    /// [`FreezeError`].
    pub async fn freeze(&self) -> Result<(), FreezeError> {
        self.ensure_running()?;
        let _blocks_new_commands = self.inner.spawn_lock.write().await;
        processes::freeze(&self.inner.pid_namespace).await
    }

    /// Continues every process of the container.
    ///
    /// # Errors
    /// [`FreezeError`].
    pub async fn thaw(&self) -> Result<(), FreezeError> {
        self.ensure_running()?;
        processes::thaw(&self.inner.pid_namespace).await
    }

    /// Whether the main process is stopped.
    #[must_use]
    pub fn frozen(&self) -> bool {
        // `T` is the state "stopped". The start time rules out a later process with the same PID.
        processes::read_process(self.inner.pid).is_some_and(|process| {
            process.state == 'T' && process.start_ticks == self.inner.start_ticks
        })
    }

    /// Returns the processes of the container; none once it has ended.
    #[must_use]
    pub fn processes(&self) -> Vec<ProcessInfo> {
        if self.exit().is_some() {
            Vec::new()
        } else {
            processes::list_in_namespace(&self.inner.pid_namespace)
        }
    }

    /// Returns the volumes, sorted by the depth of their mount point.
    pub(crate) fn mounts(&self) -> &[Mount] {
        &self.inner.mounts
    }

    /// Returns the memory limit, if there is one and no cgroup enforces it.
    pub(crate) fn unenforced_memory_limit(&self) -> Option<u64> {
        if self.inner.cgroup.is_some() { None } else { self.inner.memory_limit }
    }

    /// Whether the container uses more than `bytes` of memory that the kernel could not reclaim.
    pub(crate) fn exceeds_memory(&self, bytes: u64) -> bool {
        super::memory::exceeds(self.inner.pid, bytes)
    }

    fn ensure_running(&self) -> Result<(), FreezeError> {
        if self.exit().is_some() { Err(FreezeError::NotRunning) } else { Ok(()) }
    }

    /// Kills the container if it still runs, and removes its root and cgroup. The log stays.
    ///
    /// # Errors
    /// If the signal cannot be sent, or the root or the cgroup cannot be removed.
    pub async fn remove(&self) -> io::Result<()> {
        self.signal(Signal::SIGKILL)?;
        self.wait().await;
        clean_up(&self.inner.directory, self.inner.cgroup.as_deref()).await
    }
}
