//! Runs one shell block of a runbook (a Markdown document for operators) under bash, and collects
//! its output.
//!
//! The *built-in tools* come first on the block's PATH. They replace `kubectl`, `docker` and
//! others, and act on the target. Each tool is a link to one program, which passes its call over a
//! socket to a `ToolServer` in this process.

use super::{
    blocks::Block,
    isolation::{BlockIsolation, installed_tool_files},
    output::BoundedOutput,
    scope::ToolScope,
    scratch::Scratch,
    server::{KubectlCall, ToolServer, Trouble},
    wire::{SOCKET_FILE, SOCKET_VARIABLE},
};
use nix::{
    errno::Errno,
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use redis_conformance_base::wait::at_most;
use redis_conformance_target::Target;
use std::{
    collections::BTreeMap,
    ffi::OsString,
    fmt, io,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::{Child, Command},
    task::JoinSet,
    time::timeout,
};

/// The time between SIGTERM and SIGKILL for a block that timed out. It is also how long we wait for
/// remaining output.
const GRACE: Duration = Duration::from_secs(1);
/// The value of `KUBECONFIG`. A runbook that calls a real `kubectl` by its full path must not find
/// the user's own cluster.
const NO_CLUSTER: &str = "/dev/null";
/// The reason that a block has no verdict if a real Docker or Kubernetes client tried to connect.
const REAL_CLIENT_MESSAGE: &str = "a program of this machine tried to reach Docker or a cluster \
                                   and was refused; call `docker` and `kubectl` by these names, \
                                   which act on the scenario";
/// The environment variable that names the file to which bash writes the number of a failed line.
const FAILED_LINE_VARIABLE: &str = "REDIS_CONFORMANCE_FAILED_LINE";
const READ_BUFFER_SIZE: usize = 16 * 1024;

/// The reason that a block could not be run at all. A block that runs and fails is not an error.
#[derive(Debug, thiserror::Error)]
pub enum RunbookError {
    /// Bash is not on the PATH.
    #[error("runbooks need bash, and none is on the PATH: install it")]
    NoBash(#[source] which::Error),
    /// The directory for the socket cannot be created.
    #[error("cannot prepare a runbook's directory in {}", room.display())]
    NoRoom {
        /// The parent of that directory.
        room: PathBuf,
        /// The I/O error.
        #[source]
        cause: io::Error,
    },
    /// The shell cannot be started or waited for.
    #[error("cannot run the block at {block} in {}", directory.display())]
    NoShell {
        /// The location of the block.
        block: String,
        /// Its working directory.
        directory: PathBuf,
        /// The I/O error.
        #[source]
        cause: io::Error,
    },
}

/// How a block ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It exited with this code.
    Code(i32),
    /// It was killed by this signal.
    Signal(i32),
    /// It was stopped after this timeout.
    OutOfTime(Duration),
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "ended with exit code {code}"),
            Self::Signal(signal) => write!(f, "ended by signal {signal}"),
            Self::OutOfTime(limit) => write!(f, "not done within {limit:.1?}"),
        }
    }
}

/// The result of running a block.
#[derive(Clone, Debug)]
pub struct RunbookOutput {
    /// How the block ended.
    pub ended: Ended,
    /// Its standard output. If that is long, a note replaces the middle.
    pub stdout: String,
    /// Its standard error, shortened in the same way.
    pub stderr: String,
    /// The line of the Markdown file whose command failed. `None` if the block succeeded or the
    /// line is unknown.
    pub failed_line: Option<u64>,
    /// How long it took.
    pub took: Duration,
    /// The calls of built-in tools such as `kubectl`, in the order in which they finished.
    pub calls: Vec<KubectlCall>,
    /// One sentence for each change that was made to the block's text before it ran.
    pub edits: Vec<String>,
    /// Set if a real Docker or Kubernetes client tried to connect and was refused.
    refusal: Option<Trouble>,
}

impl RunbookOutput {
    /// Whether the block exited with code 0.
    #[must_use]
    pub fn succeeded(&self) -> bool {
        self.ended == Ended::Code(0)
    }

    /// Returns the result as text for the evidence: how the block ended, its edits, both output
    /// streams, and each call of `kubectl`.
    #[must_use]
    pub fn transcript(&self) -> String {
        let at_line = match self.failed_line {
            Some(line) => format!(" at line {line}"),
            None => String::new(),
        };
        let mut transcript = format!("{}{at_line} after {:.1?}\n", self.ended, self.took);

        let calls: Vec<_> = self.calls.iter().map(ToString::to_string).collect();
        let sections = [
            ("changed", self.edits.join("\n")),
            ("stdout", self.stdout.clone()),
            ("stderr", self.stderr.clone()),
            ("kubectl", calls.join("\n")),
        ];
        for (title, text) in sections {
            if !text.is_empty() {
                transcript.push_str(&format!("--- {title}\n{}\n", text.trim_end()));
            }
        }
        transcript
    }

    /// Returns the first failure that is not the runbook's fault.
    #[must_use]
    pub fn trouble(&self) -> Option<&Trouble> {
        self.calls.iter().find_map(|call| call.trouble.as_ref()).or(self.refusal.as_ref())
    }
}

/// Runs the blocks of a runbook.
#[derive(Clone, Debug)]
pub struct Runbook {
    /// Each block gets a directory in here, for its socket and its tools.
    parent_dir: PathBuf,
    /// The executable that acts as `kubectl` and the other built-in tools.
    program: PathBuf,
    scope: ToolScope,
}

impl Runbook {
    /// Creates a runner that uses the current executable as `kubectl`. It creates its sockets
    /// under `parent_dir`, which should be on a local file system.
    ///
    /// # Errors
    /// [`RunbookError::NoRoom`] if the path of the current executable cannot be found.
    pub fn new(parent_dir: PathBuf, scope: ToolScope) -> Result<Self, RunbookError> {
        let program = std::env::current_exe()
            .map_err(|cause| RunbookError::NoRoom { room: parent_dir.clone(), cause })?;
        Ok(Self { parent_dir, program, scope })
    }

    /// Uses another program as `kubectl`.
    #[must_use]
    pub fn with_program(mut self, program: impl Into<PathBuf>) -> Self {
        self.program = program.into();
        self
    }

    /// Runs a block with `bash -euo pipefail` in `directory`, and returns the result.
    ///
    /// All of the block's processes are killed when it ends, when `limit` has passed, or when the
    /// future is dropped.
    ///
    /// # Errors
    /// [`RunbookError`] if the block could not be run. A block that fails is reported in the
    /// output.
    pub async fn run(
        &self,
        block: &Block,
        target: Arc<dyn Target>,
        directory: &Path,
        env: &BTreeMap<String, String>,
        limit: Duration,
    ) -> Result<RunbookOutput, RunbookError> {
        let setup_error = |cause| RunbookError::NoRoom { room: self.parent_dir.clone(), cause };
        let shell_error = |cause| RunbookError::NoShell {
            block: block.place.to_string(),
            directory: directory.to_owned(),
            cause,
        };

        let bash = which::which("bash").map_err(RunbookError::NoBash)?;
        let mut env = env.clone();
        env.extend(self.scope.scratch.as_deref().map_or_default(Scratch::variables));
        let scope = ToolScope { variables: env.clone(), ..self.scope.clone() };
        let server = ToolServer::start(target, &self.parent_dir, "runbook", &self.program, scope)
            .await
            .map_err(setup_error)?;
        let failed_line_file = server.file("failed-line");

        let started_at = Instant::now();
        let (mut command, launch) =
            self.scope.command(&bash, directory, installed_tool_files()).map_err(setup_error)?;
        configure_bash(&mut command, block, &env, &server);
        command.env(FAILED_LINE_VARIABLE, &failed_line_file);
        // Isolation keeps real Docker and Kubernetes clients away from the user's own containers
        // and cluster. It is left out if the user has asked for the programs of this machine.
        let isolation = if self.scope.is_on_this_machine {
            None
        } else {
            Some(BlockIsolation::set_up(&mut command, &server).await.map_err(setup_error)?)
        };
        let mut child = command.spawn().map_err(shell_error)?;
        let processes = BlockProcesses::led_by(&child);

        let mut readers = JoinSet::new();
        let stdout = child.stdout.take().map(|stream| capture(&mut readers, stream));
        let stderr = child.stderr.take().map(|stream| capture(&mut readers, stream));
        let ended = wait_or_kill(&mut child, &processes, limit).await.map_err(shell_error)?;
        // Dropping the group kills what the block has left in the background. Such a process would
        // otherwise keep the output streams open.
        drop(processes);
        wait_for_remaining_output(&mut readers).await;
        let stderr = captured_text(stderr);
        launch.check(&stderr).map_err(shell_error)?;

        // The file may name a line even if the block has succeeded, as after `set +e`.
        let last_failed_line = read_line_number(&failed_line_file).await;
        let failed_line = if ended == Ended::Code(0) { None } else { last_failed_line };
        let was_refused = isolation.as_ref().is_some_and(BlockIsolation::has_refused);
        Ok(RunbookOutput {
            ended,
            stdout: captured_text(stdout),
            stderr,
            failed_line,
            took: started_at.elapsed(),
            calls: server.calls(),
            edits: block.edits.clone(),
            refusal: was_refused.then(|| Trouble::Broken(REAL_CLIENT_MESSAGE.into())),
        })
    }
}

/// Makes a command for bash run the block, in a process group of its own.
fn configure_bash(
    command: &mut Command,
    block: &Block,
    env: &BTreeMap<String, String>,
    server: &ToolServer,
) {
    // The argument after the script becomes `$0`, which bash names in its error messages.
    command.args(["-euo", "pipefail", "-c", &script(block)]).arg(&*block.place.file);
    command
        .env_remove("BASH_ENV")
        .env("KUBECONFIG", NO_CLUSTER)
        .envs(env)
        .env("PATH", path_starting_with(&server.file("bin")))
        .env(SOCKET_VARIABLE, server.file(SOCKET_FILE));
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
}

/// Returns the block's text, padded with empty lines so that bash's line numbers are those of the
/// Markdown file. A trap on the line before the block records the number of a line that fails.
fn script(block: &Block) -> String {
    let trap = format!("trap 'echo \"$LINENO\" > \"${FAILED_LINE_VARIABLE}\"' ERR");
    // If the block starts at line 10, the trap is on line 9, after 8 empty lines.
    let first_line = usize::try_from(block.place.line).unwrap_or(1);
    let lines_before_trap = first_line.saturating_sub(2);
    format!("{}{trap}\n{}", "\n".repeat(lines_before_trap), block.text)
}

/// Reads the line number that the trap recorded. Returns `None` if it recorded none.
async fn read_line_number(file: &Path) -> Option<u64> {
    let text = tokio::fs::read_to_string(file).await.ok()?;
    text.trim().parse().ok()
}

/// Returns this process's PATH with `bin` in front.
fn path_starting_with(bin: &Path) -> OsString {
    let mut path = OsString::from(bin);
    if let Some(rest) = std::env::var_os("PATH") {
        path.push(":");
        path.push(rest);
    }
    path
}

/// The process group of a block. Dropping it kills the processes. It holds `None` if the shell has
/// no process id any more, and then does nothing.
struct BlockProcesses(Option<Pid>);

impl BlockProcesses {
    fn led_by(child: &Child) -> Self {
        Self(child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw))
    }

    fn signal(&self, signal: Signal) {
        let Some(group) = self.0 else { return };
        match killpg(group, signal) {
            // ESRCH: all processes of the group have exited already.
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(error) => tracing::warn!(%group, %error, "a runbook's processes cannot be ended"),
        }
    }
}

impl Drop for BlockProcesses {
    fn drop(&mut self) {
        self.signal(Signal::SIGKILL);
    }
}

/// Waits for the shell to exit. After `limit`, sends its group SIGTERM, and then SIGKILL if needed.
async fn wait_or_kill(
    child: &mut Child,
    processes: &BlockProcesses,
    limit: Duration,
) -> io::Result<Ended> {
    if let Some(status) = at_most(limit, "the end of the runbook's block", child.wait()).await {
        return status.map(code_or_signal);
    }

    processes.signal(Signal::SIGTERM);
    if timeout(GRACE, child.wait()).await.is_err() {
        processes.signal(Signal::SIGKILL);
        child.wait().await?;
    }
    Ok(Ended::OutOfTime(limit))
}

fn code_or_signal(status: ExitStatus) -> Ended {
    match status.code() {
        Some(code) => Ended::Code(code),
        None => Ended::Signal(status.signal().unwrap_or_default()),
    }
}

type SharedOutput = Arc<Mutex<BoundedOutput>>;

/// Adds a task to `readers` that copies the stream into the returned buffer.
fn capture(
    readers: &mut JoinSet<()>,
    stream: impl AsyncRead + Unpin + Send + 'static,
) -> SharedOutput {
    let output = SharedOutput::default();
    readers.spawn(copy_stream(stream, Arc::clone(&output)));
    output
}

async fn copy_stream(mut stream: impl AsyncRead + Unpin, output: SharedOutput) {
    let mut buffer = vec![0; READ_BUFFER_SIZE];
    loop {
        match stream.read(&mut buffer).await {
            Ok(0) => return,
            Ok(length) => {
                output.lock().unwrap_or_else(PoisonError::into_inner).write(&buffer[..length]);
            }
            Err(error) => return tracing::warn!(%error, "a runbook's output broke off"),
        }
    }
}

/// Waits briefly for the streams to close. A process that has left the block's group may hold them
/// open forever, so its later output is lost.
async fn wait_for_remaining_output(readers: &mut JoinSet<()>) {
    let all_closed = async { while readers.join_next().await.is_some() {} };
    let _ = timeout(GRACE, all_closed).await;
}

fn captured_text(output: Option<SharedOutput>) -> String {
    let Some(output) = output else { return String::new() };
    output.lock().unwrap_or_else(PoisonError::into_inner).text()
}
