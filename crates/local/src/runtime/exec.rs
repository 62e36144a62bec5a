//! Runs commands in a running container, like `kubectl exec`.
//!
//! A command gets the container's namespaces, user, privileges and environment. This file spawns
//! the hidden subcommand `__exec` (see `container`) and collects its output. [`Running`] is the
//! handle to the container.

use super::{container, plan::ExecPlan, processes, running::Running, start_error::StartError};
use nix::sched::{CloneFlags, setns};
use redis_conformance_target::{Attached, ExecOutput};
use std::{
    fs::{self, File},
    io,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::Stdio,
    sync::atomic::Ordering,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::{Child, ChildStdin, Command},
};

/// How long output is still read after a command has exited. Its background processes may keep the
/// pipes open forever.
const OUTPUT_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Why a command did not run to completion.
#[derive(Debug, thiserror::Error)]
pub enum ExecError {
    /// There is no such program in the container; 127 in a shell.
    #[error("{0}")]
    NotFound(String),
    /// The program may not be run by this user; 126 in a shell.
    #[error("{0}")]
    NotPermitted(String),
    /// The container has ended.
    #[error("the container is not running")]
    NotRunning,
    /// The command took too long and was killed, with all processes that it had started.
    #[error("the command did not end within {after:?}")]
    TimedOut {
        /// The timeout.
        after: Duration,
    },
    /// The runtime itself failed.
    #[error("running a command in the container: {0}")]
    Failed(#[from] io::Error),
}

/// A command that was spawned in a container. Dropping it removes its two files.
struct ExecProcess {
    child: Child,
    /// Receives the [`StartError`] if the command cannot start.
    error_file: PathBuf,
    /// Holds the [`ExecPlan`] that the process reads.
    request_file: PathBuf,
}

impl Drop for ExecProcess {
    fn drop(&mut self) {
        for path in [&self.request_file, &self.error_file] {
            if let Err(error) = fs::remove_file(path) {
                tracing::trace!(
                    %error,
                    path = %path.display(),
                    "left until the container is removed"
                );
            }
        }
    }
}

impl ExecProcess {
    /// Returns the reason why the command did not start, or `None` if it started.
    fn start_error(&self) -> Option<StartError> {
        let json = fs::read(&self.error_file).ok()?;
        serde_json::from_slice(&json).ok()
    }
}

impl Running {
    /// Runs a command and waits until it exits. After `timeout`, the command is killed with all
    /// processes that it has started.
    ///
    /// # Errors
    /// See [`ExecError`]. A command that ran and failed is an [`ExecOutput`] with its exit code.
    pub async fn exec(
        &self,
        command: &[String],
        environment: &[(String, String)],
        stdin: &[u8],
        timeout: Option<Duration>,
    ) -> Result<ExecOutput, ExecError> {
        let input = if stdin.is_empty() { Stdio::null() } else { Stdio::piped() };
        let mut process = self.spawn_command(command, environment, input, Stdio::piped()).await?;

        let output = match timeout {
            None => communicate(&mut process.child, stdin).await?,
            Some(timeout) => self.communicate_within(&mut process.child, stdin, timeout).await?,
        };

        match process.start_error() {
            None => Ok(output),
            Some(StartError::NotFound(message)) => Err(ExecError::NotFound(message)),
            Some(StartError::NotPermitted(message)) => Err(ExecError::NotPermitted(message)),
            // The container has ended while the command was joining it. `exit` is published only
            // after the log is written, so the process itself is checked too.
            Some(_) if self.exit().is_some() || self.main_process_is_dead() => {
                Err(ExecError::NotRunning)
            }
            Some(
                StartError::Impossible(message)
                | StartError::NoMountPoint(message)
                | StartError::Failed(message),
            ) => Err(ExecError::Failed(io::Error::other(message))),
        }
    }

    /// Starts a command whose standard input and output stay open. Its standard error goes to the
    /// container's log.
    ///
    /// # Errors
    /// [`ExecError::NotRunning`] or [`ExecError::Failed`]. A command that cannot be started closes
    /// its output at once.
    pub async fn attach(&self, command: &[String]) -> Result<Attached, ExecError> {
        let log = File::options().create(true).append(true).open(&self.inner.log)?;
        let mut process =
            self.spawn_command(command, &[], Stdio::piped(), Stdio::from(log)).await?;

        let no_pipes = || ExecError::Failed(io::Error::other("the command has no pipes"));
        let stdin = process.child.stdin.take().ok_or_else(no_pipes)?;
        let stdout = process.child.stdout.take().ok_or_else(no_pipes)?;

        // The task owns the process from here on. Dropping it would kill the command.
        tokio::spawn(async move {
            let ended = process.child.wait().await;
            tracing::debug!(
                ?ended,
                refusal = ?process.start_error(),
                "an attached command has ended"
            );
        });
        Ok(Attached { stdin: Box::pin(stdin), stdout: Box::pin(stdout) })
    }

    async fn spawn_command(
        &self,
        command: &[String],
        environment: &[(String, String)],
        stdin: Stdio,
        stderr: Stdio,
    ) -> Result<ExecProcess, ExecError> {
        if self.exit().is_some() {
            return Err(ExecError::NotRunning);
        }

        // A process that is frozen between fork and exec would never report that it has started, so
        // freezing waits for this lock.
        let _blocks_freezing = self.inner.spawn_lock.read().await;

        // Each command gets two numbered files: its request, and one for a start error.
        let number = self.inner.exec_count.fetch_add(1, Ordering::Relaxed);
        let file_stem = self.inner.directory.join("joining").join(number.to_string());
        let request_file = file_stem.with_extension("json");
        let error_file = file_stem.with_extension("answer");
        let request = ExecPlan {
            plan: self.inner.directory.join("plan.json"),
            pid: self.inner.pid,
            command: command.to_vec(),
            environment: environment.to_vec(),
            answer: error_file.clone(),
        };

        let request_path = request_file.clone();
        let spawn = move || spawn_exec_process(&request, &request_path, stdin, stderr);
        match self.inner.namespaces.inside(spawn).await {
            Ok(child) => Ok(ExecProcess { child, error_file, request_file }),
            // The container's namespaces disappear with its main process.
            Err(_) if self.main_process_is_dead() => Err(ExecError::NotRunning),
            Err(error) => Err(error.into()),
        }
    }

    /// Like [`communicate`], but kills the command and its descendants after `timeout`.
    async fn communicate_within(
        &self,
        child: &mut Child,
        stdin: &[u8],
        timeout: Duration,
    ) -> Result<ExecOutput, ExecError> {
        // Read the PID first, because Tokio forgets it once the child has exited.
        let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
        if let Ok(output) = tokio::time::timeout(timeout, communicate(child, stdin)).await {
            return Ok(output?);
        }

        if let Some(pid) = pid {
            processes::kill_tree(&self.inner.pid_namespace, pid).await.map_err(io::Error::other)?;
        }
        child.wait().await?;
        Err(ExecError::TimedOut { after: timeout })
    }

    /// Whether the container's main process is gone, a zombie, or on its way to becoming one.
    fn main_process_is_dead(&self) -> bool {
        // An exiting process loses its program first, then its namespaces. It becomes a zombie only
        // after all other processes of its container have ended.
        let program = fs::read_link(format!("/proc/{}/exe", self.inner.pid));
        program.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
            || processes::read_process(self.inner.pid).is_none_or(|process| process.state == 'Z')
    }
}

/// Writes the request file and spawns `__exec` in the container's PID namespace. The calling thread
/// must be in the pod's namespaces.
fn spawn_exec_process(
    request: &ExecPlan,
    request_file: &Path,
    stdin: Stdio,
    stderr: Stdio,
) -> io::Result<Child> {
    fs::write(request_file, serde_json::to_vec(request)?)?;

    let pid_namespace = File::open(format!("/proc/{}/ns/pid", request.pid))?;
    // This affects only the children of this thread, so `__exec` could not do it for itself.
    setns(pid_namespace, CloneFlags::CLONE_NEWPID)?;

    Command::new("/proc/self/exe")
        .arg(container::EXEC)
        .arg(request_file)
        .stdin(stdin)
        .stdout(Stdio::piped())
        .stderr(stderr)
        // If the caller is gone, nothing waits for the command any more.
        .kill_on_drop(true)
        .spawn()
}

/// Writes `stdin` to the child, reads its output and waits until it exits.
async fn communicate(child: &mut Child, stdin: &[u8]) -> io::Result<ExecOutput> {
    let stdin_pipe = child.stdin.take();
    let stdout_pipe = child.stdout.take();
    let stderr_pipe = child.stderr.take();

    let mut stdout = Vec::new();
    let mut stderr = Vec::new();
    let mut transfer = Box::pin(async {
        let ((), stdout_result, stderr_result) = tokio::join!(
            write_input(stdin_pipe, stdin),
            read_output(stdout_pipe, &mut stdout),
            read_output(stderr_pipe, &mut stderr)
        );
        stdout_result.and(stderr_result)
    });

    // Either the pipes close first, or the command exits first. Both branches drop `transfer`,
    // because it borrows `stdout` and `stderr`.
    let status = tokio::select! {
        transferred = &mut transfer => {
            transferred?;
            drop(transfer);
            child.wait().await?
        }
        status = child.wait() => {
            match tokio::time::timeout(OUTPUT_GRACE_PERIOD, &mut transfer).await {
                Ok(transferred) => transferred?,
                Err(_) => tracing::debug!("a command left its output open"),
            }
            drop(transfer);
            status?
        }
    };

    // As in a shell, death by a signal is reported as 128 plus the signal's number.
    let code = status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0));
    Ok(ExecOutput { code, stdout, stderr })
}

/// Writes `input` and closes the pipe. A command need not read its input, so errors are ignored.
async fn write_input(pipe: Option<ChildStdin>, input: &[u8]) {
    if let Some(mut pipe) = pipe
        && let Err(error) = pipe.write_all(input).await
    {
        tracing::trace!(%error, "a command did not read its input");
    }
}

async fn read_output(pipe: Option<impl AsyncRead + Unpin>, output: &mut Vec<u8>) -> io::Result<()> {
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(output).await?;
    }
    Ok(())
}
