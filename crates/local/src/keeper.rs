//! The keeper process: owns the user namespace and the run directory, starts the node, and cleans
//! up when the node or the outer process is gone.
//!
//! A run on the local target has three processes. The user starts the outer process, which starts
//! the keeper, which starts the node. The keeper stays outside the node's PID namespace, so it
//! survives when everything in that namespace is killed.
//!
//! To sweep is to remove the run directories that killed keepers have left behind.

use super::{
    process, run_directory,
    run_directory::RunDirectory,
    status,
    status::{StartupStage, StartupStatus},
    this_node,
};
use nix::{
    sched::{CloneFlags, unshare},
    sys::{
        prctl::set_pdeathsig,
        signal::{SigSet, Signal, kill},
    },
    unistd::{Pid, getppid},
};
use redis_conformance_base::{
    output::print_error,
    process::read_start_time,
    wait::{Look, TimedOut, Until},
};
use redis_conformance_images::remove_leftovers;
use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read},
    os::unix::{fs::DirBuilderExt, process::ExitStatusExt},
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode, ExitStatus},
    time::Duration,
};

/// How long a node may take to install its signal handlers on a loaded machine.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a node may take to write its report after a second SIGTERM.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The signal that the kernel sends to the keeper when the outer process dies.
const OUTER_DEATH_SIGNAL: Signal = Signal::SIGUSR1;
/// The exit code of a process that SIGKILL ended.
const EXIT_KILLED: u8 = 137;
/// The exit code of a process that SIGINT ended.
const EXIT_INTERRUPTED: u8 = 130;

/// The arguments that the outer process passes to its keeper.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct KeeperArguments {
    /// The file descriptor to write status lines to.
    pub(super) status: i32,
    /// The file descriptor on which the outer process confirms that it has written the id maps.
    pub(super) go: i32,
    /// The PID of the outer process.
    pub(super) outer: i32,
    /// The parent of the run directories.
    pub(super) base: PathBuf,
    /// Whether to only remove the run directories of killed keepers, and start no node.
    pub(super) sweep: bool,
}

/// An error of the keeper, which it reports to the outer process.
struct KeeperFailure {
    stage: StartupStage,
    /// The action that failed, such as "blocking signals".
    action: &'static str,
    error: io::Error,
}

impl KeeperFailure {
    fn outer_process_gone() -> Self {
        let error = io::Error::other("the outer process is gone");
        Self { stage: StartupStage::Start, action: "starting", error }
    }
}

/// Returns a function for `map_err` that adds the stage and the action to an error.
fn failed_at<E: Into<io::Error>>(
    stage: StartupStage,
    action: &'static str,
) -> impl FnOnce(E) -> KeeperFailure {
    move |error| KeeperFailure { stage, action, error: error.into() }
}

/// The main function of the keeper. `command_line` is passed on to the node.
pub(super) fn run(keeper_arguments: &KeeperArguments, command_line: &[OsString]) -> ExitCode {
    process::name_process(c"conform-keeper");

    // The inherited descriptor stays open, because the node needs it too.
    let status_fd = keeper_arguments.status;
    let for_writing = true;
    let keep_open = true;
    let mut status_pipe = match status::open_inherited(status_fd, for_writing, keep_open) {
        Ok(pipe) => pipe,
        Err(error) => {
            print_error(&format!("redis-conformance: the keeper cannot report: {error}"));
            return ExitCode::FAILURE;
        }
    };

    match try_run(keeper_arguments, command_line, &mut status_pipe) {
        Ok(code) => code,
        Err(KeeperFailure { stage, action, error }) => {
            status::write_status(&mut status_pipe, &StartupStatus::failed(stage, action, &error));
            ExitCode::FAILURE
        }
    }
}

/// Enters the user namespace, sweeps, runs the node in a new run directory, and cleans up.
fn try_run(
    keeper_arguments: &KeeperArguments,
    command_line: &[OsString],
    status_pipe: &mut File,
) -> Result<ExitCode, KeeperFailure> {
    let single_user_reason = enter_user_namespace(keeper_arguments, status_pipe)?;
    // So far the death of the outer process kills the keeper. From here on there will be things to
    // clean up, so the keeper asks for a signal that it can wait for instead.
    let signals = block_signals()?;
    set_pdeathsig(OUTER_DEATH_SIGNAL)
        .map_err(failed_at(StartupStage::Start, "asking for word of the outer process"))?;

    let (removed_directories, sweep_failures) = run_directory::sweep(&keeper_arguments.base);
    tracing::debug!(swept = ?removed_directories, failed = ?sweep_failures, "swept");
    let only_sweeps = keeper_arguments.sweep;
    if only_sweeps {
        return Ok(report_sweep(&sweep_failures));
    }

    let directory = RunDirectory::create(&keeper_arguments.base)
        .map_err(failed_at(StartupStage::RunDirectory, "making the run directory"))?;
    let node_result =
        run_node(keeper_arguments, &single_user_reason, directory.path(), command_line, &signals);

    // Clean up even if the node failed, but report the node's failure first. The leftovers are the
    // files of interrupted image pulls.
    if let Err(error) = remove_leftovers() {
        print_error(&format!(
            "redis-conformance: the cache of images cannot be cleaned up: {error}"
        ));
    }
    let removal_result = directory.remove();
    let node_exit_code = node_result?;
    removal_result.map_err(failed_at(StartupStage::RunDirectory, "removing the run directory"))?;
    Ok(ExitCode::from(node_exit_code))
}

/// Creates the user namespace and waits for its id maps, which decide which users exist in it.
///
/// Some machines allow only one user there. Returns the reason for that, or an empty string if
/// there are many users.
fn enter_user_namespace(
    keeper_arguments: &KeeperArguments,
    status_pipe: &mut File,
) -> Result<String, KeeperFailure> {
    let for_writing = false;
    let keep_open = false;
    let mut confirmation_pipe = status::open_inherited(keeper_arguments.go, for_writing, keep_open)
        .map_err(failed_at(StartupStage::Start, "opening the outer process's pipe"))?;
    unshare(CloneFlags::CLONE_NEWUSER)
        .map_err(failed_at(StartupStage::UserNamespace, "making a user namespace"))?;

    // The parent-death signal is set after `unshare`, which may clear it. SIGKILL is enough for
    // now, because there is nothing to clean up yet.
    set_pdeathsig(Signal::SIGKILL)
        .map_err(failed_at(StartupStage::Start, "asking to die with the outer process"))?;
    // No signal comes for a death before that call, so check for it.
    if outer_process_is_gone(keeper_arguments) {
        return Err(KeeperFailure::outer_process_gone());
    }

    // The outer process now writes the id maps, and replies `mapped:REASON` when it is done. If it
    // dies first, the pipe closes without a reply.
    status::write_status(status_pipe, &StartupStatus::Unshared);
    let mut reply = String::new();
    confirmation_pipe
        .read_to_string(&mut reply)
        .map_err(failed_at(StartupStage::Start, "reading the outer process's word"))?;
    match reply.strip_prefix("mapped:") {
        Some(reason) => Ok(reason.to_owned()),
        None => Err(KeeperFailure::outer_process_gone()),
    }
}

/// Whether the outer process has died. The kernel then gives the keeper another parent.
fn outer_process_is_gone(keeper_arguments: &KeeperArguments) -> bool {
    getppid() != Pid::from_raw(keeper_arguments.outer)
}

/// Blocks the signals that [`supervise`] waits for, and returns them.
fn block_signals() -> Result<SigSet, KeeperFailure> {
    let mut signals = SigSet::empty();
    for signal in [
        OUTER_DEATH_SIGNAL,
        Signal::SIGCHLD,
        Signal::SIGTERM,
        Signal::SIGINT,
        Signal::SIGHUP,
        Signal::SIGQUIT,
    ] {
        signals.add(signal);
    }
    signals.thread_set_mask().map_err(failed_at(StartupStage::Start, "blocking signals"))?;
    Ok(signals)
}

/// Runs the node in a new PID namespace and returns its exit code.
fn run_node(
    keeper_arguments: &KeeperArguments,
    single_user_reason: &str,
    directory: &Path,
    command_line: &[OsString],
    signals: &SigSet,
) -> Result<u8, KeeperFailure> {
    // The keeper stays where it is. Its next child, the node, is PID 1 of the new namespace.
    unshare(CloneFlags::CLONE_NEWPID)
        .map_err(failed_at(StartupStage::PidNamespace, "making a PID namespace"))?;

    // With the keeper's start time, the node can tell it from a later process with the same PID.
    let keeper_started = read_start_time(Path::new("/proc/self/stat"))
        .map_err(failed_at(StartupStage::Start, "reading /proc/self/stat"))?;
    let node_arguments = this_node::NodeArguments {
        status: keeper_arguments.status,
        keeper: std::process::id(),
        keeper_started,
        directory: directory.to_owned(),
        single_user: single_user_reason.to_owned(),
        outer: keeper_arguments.outer,
    };
    let mut node = spawn_node(&node_arguments, command_line)?;

    // If the outer process died before the keeper asked for `OUTER_DEATH_SIGNAL`, that signal never
    // comes. So check once more.
    let outer_is_gone = outer_process_is_gone(keeper_arguments);
    supervise(&mut node, signals, outer_is_gone)
        .map_err(failed_at(StartupStage::Start, "waiting for the node"))
}

fn spawn_node(
    node_arguments: &this_node::NodeArguments,
    command_line: &[OsString],
) -> Result<Child, KeeperFailure> {
    // Temporary files go into the run directory, so that a killed run leaves none behind.
    let temp_dir = node_arguments.directory.join("tmp");
    std::fs::DirBuilder::new()
        .mode(0o700)
        .create(&temp_dir)
        .map_err(failed_at(StartupStage::Start, "making a directory for temporary files"))?;

    let arguments_json = serde_json::to_string(node_arguments)
        .map_err(io::Error::other)
        .map_err(failed_at(StartupStage::Start, "writing orders"))?;
    Command::new("/proc/self/exe")
        .env("TMPDIR", temp_dir)
        .arg(this_node::NODE_ARGUMENT)
        .arg(arguments_json)
        .args(command_line)
        .spawn()
        .map_err(failed_at(StartupStage::PidNamespace, "starting the node"))
}

/// Waits for the node and returns its exit code.
///
/// The first signal is forwarded, so that the node stops gracefully. A second signal, or the death
/// of the outer process, kills the node and everything in it.
fn supervise(node: &mut Child, signals: &SigSet, outer_is_gone: bool) -> io::Result<u8> {
    if outer_is_gone {
        node.kill()?;
    }

    let mut has_forwarded = false;
    loop {
        if let Some(exit_status) = node.try_wait()? {
            return Ok(exit_code(exit_status));
        }

        match signals.wait()? {
            Signal::SIGCHLD => {}
            signal if signal == OUTER_DEATH_SIGNAL || has_forwarded => {
                return force_stop(node, signal);
            }
            signal => {
                has_forwarded = true;
                let node_pid = process::pid_of(node)?;
                wait_for_handler(node_pid, signal)?;
                kill(node_pid, signal)?;
            }
        }
    }
}

/// Kills the node because the keeper received `signal`. Returns the exit code of the run.
fn force_stop(node: &mut Child, signal: Signal) -> io::Result<u8> {
    // The command `timeout` sends SIGTERM twice: to the program, and again to its process group. So
    // a second SIGTERM first gives the node time to finish.
    if signal == Signal::SIGTERM
        && let Some(exit_status) = wait_for_report(node)?
    {
        return Ok(exit_code(exit_status));
    }

    node.kill()?;
    node.wait()?;
    Ok(if signal == OUTER_DEATH_SIGNAL { EXIT_KILLED } else { EXIT_INTERRUPTED })
}

/// Gives the node time to write its report and exit. `None` if it is still running.
fn wait_for_report(node: &mut Child) -> io::Result<Option<ExitStatus>> {
    let start = std::time::Instant::now();
    while node.try_wait()?.is_none() && start.elapsed() < REPORT_TIMEOUT {
        redis_conformance_base::wait::block(Duration::from_millis(20));
    }
    node.try_wait()
}

/// Waits until the node has a handler for the signal.
///
/// The kernel drops signals that the first process of a PID namespace does not handle. Without this
/// wait, a Ctrl-C during startup would be lost.
fn wait_for_handler(node: Pid, signal: Signal) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let status_file = Path::new("/proc").join(node.to_string()).join("status");

    let poll = || async { Ok(poll_handler(&status_file, signal)) };
    let wait = Until::within(HANDLER_TIMEOUT).every(Duration::from_millis(5));
    // `met` polls until `poll` returns `Look::Ready`.
    let result: Result<(), TimedOut> =
        runtime.block_on(wait.met(format!("the node to handle {signal}"), poll));
    if let Err(error) = result {
        tracing::debug!(%error, "the signal is sent anyway");
    }
    Ok(())
}

/// Reads `/proc/PID/status` once. Is ready if the process handles the signal, or if it has exited
/// and so cannot miss the signal.
fn poll_handler(status_file: &Path, signal: Signal) -> Look<()> {
    let Ok(proc_status) = std::fs::read_to_string(status_file) else { return Look::Ready(()) };

    // `SigCgt` is a hexadecimal mask of the handled signals. Signal 1 is the lowest bit.
    let handled_mask = status_field(&proc_status, "SigCgt:")
        .and_then(|mask| u64::from_str_radix(mask, 16).ok())
        .unwrap_or(0);
    let has_handler = (handled_mask >> (signal as i32 - 1)) & 1 == 1;
    let is_zombie =
        status_field(&proc_status, "State:").is_some_and(|state| state.starts_with('Z'));

    if is_zombie || has_handler { Look::Ready(()) } else { Look::NotYet("it starts".into()) }
}

fn status_field<'a>(proc_status: &'a str, name: &str) -> Option<&'a str> {
    proc_status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim)
}

/// Returns the exit code as a shell reports it: 128 + N for a process that signal N ended.
fn exit_code(exit_status: ExitStatus) -> u8 {
    let code = exit_status.code().unwrap_or_else(|| 128 + exit_status.signal().unwrap_or(0));
    u8::try_from(code).unwrap_or(u8::MAX)
}

/// Prints the failures of a sweep, and returns the exit code for it.
fn report_sweep(failures: &[String]) -> ExitCode {
    for failure in failures {
        print_error(failure);
    }
    if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
