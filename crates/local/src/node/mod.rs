//! Enters the node, the isolated process in which the pods of a run are started.
//!
//! Three processes take part. The outer process, which the user started, starts the keeper. The
//! keeper owns the user namespace and the run directory, starts the node, and cleans up after it.
//! Keeper and node are this same program with a hidden first argument.
//!
//! The node is PID 1 of a PID namespace with its own mounts and `/proc`, and the tests run in it.
//! However the node ends, the kernel kills everything that it started.
//!
//! A run directory holds the files of one run, such as its volumes, and a base is a folder that
//! holds run directories. A run directory is stale if its keeper is gone.

mod error;
mod trial;

use super::{
    id_map, keeper,
    keeper::KeeperArguments,
    process::{name_process, pid_of},
    run_directory::RunDirectory,
    runtime::{blackhole, cgroup, container, facts, syncs},
    scope, status,
    status::{InheritedPipe, StartupStage, StartupStatus},
    this_node::{NODE, NODE_ARGUMENT, NodeArguments, ThisNode},
};
pub use super::{run_directory, this_node::run_directory};
pub use error::EnterError;
use error::startup_error;
use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    sys::{
        prctl::set_pdeathsig,
        signal::{SigSet, SigmaskHow, Signal, kill},
    },
    unistd::{Pid, setsid},
};
use redis_conformance_base::{open_files, output::print_error, process::read_start_time};
use redis_conformance_images::DROP_COMMAND;
use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    io,
    io::Write,
    os::unix::process::{CommandExt, ExitStatusExt},
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode, ExitStatus},
};
pub use trial::trial;

/// The hidden first argument of a keeper.
const KEEPER_SUBCOMMAND: &str = "__keeper";

/// The purpose for which a keeper is started.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeeperTask {
    RunNode,
    /// Only remove stale run directories, and start no node.
    SweepStale,
}

/// Runs the internal subcommand that the program's arguments name, and returns its exit code.
/// Returns `None` if they name none.
///
/// Call this first, before any thread starts. `run` is called inside the node, with the arguments
/// that were given to [`enter`].
#[must_use]
pub fn dispatch(run: fn(Vec<OsString>) -> ExitCode) -> Option<ExitCode> {
    let mut arguments = env::args_os().skip(1);
    let subcommand = arguments.next()?;
    // The meaning of the next argument depends on the subcommand: it is JSON or a path.
    let operand = arguments.next().and_then(|text| text.into_string().ok()).unwrap_or_default();
    let rest: Vec<_> = arguments.collect();

    Some(match subcommand.to_str()? {
        KEEPER_SUBCOMMAND => with_parsed_json(&operand, |parsed| keeper::run(&parsed, &rest)),
        // The trial tests whether pods can run on this machine. Its first process starts a node,
        // and that node reports what works instead of calling `run`.
        trial::TRIAL_SUBCOMMAND => trial::enter(),
        NODE_ARGUMENT if rest == [trial::TRIAL_SUBCOMMAND] => {
            with_parsed_json(&operand, |parsed| run_as_node(parsed, rest, |_| trial::report()))
        }
        NODE_ARGUMENT => with_parsed_json(&operand, |parsed| run_as_node(parsed, rest, run)),
        container::INIT => container::init(&operand),
        container::EXEC => container::exec(&operand),
        DROP_COMMAND => with_parsed_json(&operand, |senders: Vec<_>| blackhole::main(&senders)),
        cgroup::PROBE => cgroup::probe(&operand),
        syncs::SYNCS_SUBCOMMAND => syncs::main(&operand, &rest),
        _ => return None,
    })
}

/// Parses the JSON argument of an internal subcommand, and runs the subcommand with it.
fn with_parsed_json<T: serde::de::DeserializeOwned>(
    json: &str,
    subcommand: impl FnOnce(T) -> ExitCode,
) -> ExitCode {
    match serde_json::from_str(json) {
        Ok(parsed) => subcommand(parsed),
        Err(error) => {
            print_error(&format!(
                "redis-conformance: this argument is for the program's own use ({error})"
            ));
            ExitCode::from(2)
        }
    }
}

/// Runs the function given to [`dispatch`] in a node, with these arguments, and returns its exit
/// code.
///
/// The first SIGINT, SIGTERM or SIGHUP is forwarded to the node, and a second one kills it. Call
/// this while no other thread of the process can receive a signal.
///
/// # Errors
/// Returns an [`EnterError`] with a remedy if this machine cannot run a node.
#[expect(
    clippy::needless_pass_by_value,
    reason = "they are the caller's own arguments, and it has no use for them afterwards"
)]
pub fn enter(arguments: Vec<OsString>) -> Result<ExitCode, EnterError> {
    if facts::nft().is_none() {
        return Err(EnterError::NoProgram { program: "nft", package: "nftables" });
    }
    run_through_keeper(&arguments, KeeperTask::RunNode)
}

/// Removes the directories that killed runs left behind, and returns their paths.
///
/// # Errors
/// Returns an [`EnterError`] if no user namespace can be created. Files of other users can be
/// removed only inside one.
pub fn sweep_stale() -> Result<Vec<PathBuf>, EnterError> {
    let stale = list_stale();
    if !stale.is_empty() {
        // Ignore the exit code: the result lists the directories that are gone.
        let _ = run_through_keeper(&[], KeeperTask::SweepStale)?;
    }
    Ok(stale.into_iter().filter(|path| !path.exists()).collect())
}

/// A temporary folder that is removed on drop.
///
/// It lies beside the run directories. If this process is killed, the folder is cleaned up with
/// the stale ones among them.
pub struct Scratch(
    /// `None` only during `drop`, which must take the directory out to remove it.
    Option<RunDirectory>,
);

impl Scratch {
    /// Creates a folder that only this user can read.
    ///
    /// # Errors
    /// Fails if there is no disk on which the folder can be created.
    pub fn create() -> io::Result<Self> {
        let base = run_directory::choose_base().map_err(io::Error::other)?;
        RunDirectory::create(&base).map(|directory| Self(Some(directory)))
    }

    /// Returns the path of the folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.0.as_ref().map_or(Path::new(""), RunDirectory::path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Some(directory) = self.0.take()
            && let Err(error) = directory.remove()
        {
            tracing::warn!(%error, "temporary files stay; `redis-conformance clean` removes them");
        }
    }
}

/// Returns the folder in which runs keep their volumes, or the reason why there is none.
pub fn folder_of_runs() -> Result<PathBuf, String> {
    run_directory::choose_base()
}

/// Returns the run directories whose keeper is gone.
#[must_use]
pub fn list_stale() -> Vec<PathBuf> {
    run_directory::existing_bases()
        .iter()
        .flat_map(|base| run_directory::stale_directories(base))
        .collect()
}

/// Returns the PID of the process that the user started, for `kill` in a terminal. Returns `None`
/// outside the node.
#[must_use]
pub fn started_by_user() -> Option<i32> {
    NODE.get().map(|node| node.arguments.outer)
}

/// Returns the node's PID as programs outside of its PID namespace see it.
pub(super) fn outside_pid() -> Option<i32> {
    NODE.get().and_then(|node| node.pid_outside_namespace)
}

/// Whether this process is the node.
#[must_use]
pub fn inside() -> bool {
    NODE.get().is_some()
}

/// Returns a `map_err` callback that names the operation that failed.
fn failed_while<E: Into<io::Error>>(operation: &'static str) -> impl FnOnce(E) -> EnterError {
    move |cause| EnterError::Start { doing: operation.to_owned(), cause: cause.into() }
}

/// Runs a node with these arguments under a keeper. For [`KeeperTask::SweepStale`], runs one keeper
/// for each base instead.
fn run_through_keeper(arguments: &[OsString], task: KeeperTask) -> Result<ExitCode, EnterError> {
    let only_sweeps = task == KeeperTask::SweepStale;
    let bases = if only_sweeps {
        run_directory::existing_bases()
    } else {
        vec![run_directory::choose_base().map_err(EnterError::RunDirectory)?]
    };

    let signals = awaited_signals();
    let previous_mask = signals
        .thread_swap_mask(SigmaskHow::SIG_BLOCK)
        .map_err(failed_while("blocking signals"))?;

    // Stop at the first error, and return it only after the signals are restored. A sweep that
    // finds no base at all has succeeded.
    let result = bases.into_iter().try_fold(ExitCode::SUCCESS, |_earlier_code, base| {
        run_keeper(arguments, base, only_sweeps, &signals)
    });

    previous_mask.thread_set_mask().map_err(failed_while("restoring signals"))?;
    result
}

/// Starts one keeper and waits for it to exit.
fn run_keeper(
    program_arguments: &[OsString],
    base: PathBuf,
    only_sweeps: bool,
    signals: &SigSet,
) -> Result<ExitCode, EnterError> {
    // The keeper reports its progress on the status pipe. On the go pipe it waits for the message
    // that its uid and gid maps are written.
    let status_pipe = InheritedPipe::from_child().map_err(failed_while("making a pipe"))?;
    let go_pipe = InheritedPipe::towards_child().map_err(failed_while("making a pipe"))?;
    let keeper_arguments = KeeperArguments {
        status: status_pipe.child_fd(),
        go: go_pipe.child_fd(),
        outer: Pid::this().as_raw(),
        base,
        sweep: only_sweeps,
    };
    let mut keeper = spawn_keeper(&keeper_arguments, program_arguments)?;
    let mut status_reader = status_pipe.into_our_end();
    let go_writer = go_pipe.into_our_end();

    let keeper_pid = pid_of(&keeper).map_err(failed_while("naming the keeper"))?;

    // Move the keeper into a systemd scope. That lets the run create cgroups, which a login session
    // may not. The keeper has no children yet, because it still waits for its ID maps.
    if let Err(error) = scope::enter(keeper_pid) {
        tracing::warn!("the run gets no scope, so it polls memory limits: {error:#}");
    }
    let startup_failure = await_startup(keeper_pid, &mut status_reader, go_writer)?;

    let exit_status =
        wait_for_keeper(&mut keeper, signals).map_err(failed_while("waiting for the keeper"))?;
    if let Some(failure) = startup_failure {
        return Err(failure);
    }

    // The node had started, so a failure that is still in the pipe comes from the keeper's cleanup.
    if let Ok(Some(StartupStatus::Failed { stage, errno, message })) =
        status::read_status(&mut status_reader)
    {
        return Err(startup_error(stage, errno, message));
    }

    match (exit_status.code(), exit_status.signal()) {
        (Some(code), _) => Ok(ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX))),
        (None, Some(signal)) if !only_sweeps => {
            // The killed keeper could not clean up, so a new one does.
            let _ = run_through_keeper(&[], KeeperTask::SweepStale)?;
            Err(EnterError::KeeperKilled(signal))
        }
        (None, signal) => Err(EnterError::KeeperKilled(signal.unwrap_or(0))),
    }
}

fn spawn_keeper(
    keeper_arguments: &KeeperArguments,
    program_arguments: &[OsString],
) -> Result<Child, EnterError> {
    let json = serde_json::to_string(keeper_arguments).map_err(failed_while("writing orders"))?;
    let mut command = Command::new("/proc/self/exe");
    command.arg(KEEPER_SUBCOMMAND).arg(json).args(program_arguments);

    // The keeper gets its own process group, so that a signal from the terminal reaches the node
    // only once, through this process.
    command.process_group(0);
    command.spawn().map_err(failed_while("starting the keeper"))
}

/// Follows the keeper's reports until the node runs, and writes the keeper's ID maps on request.
///
/// A failed startup is returned as `Ok(Some(_))`, because the caller must still wait for the
/// keeper. `Err` means that the communication with the keeper broke down.
fn await_startup(
    keeper_pid: Pid,
    status_reader: &mut File,
    mut go_writer: File,
) -> Result<Option<EnterError>, EnterError> {
    loop {
        match status::read_status(status_reader).map_err(failed_while("hearing from the keeper"))? {
            // The keeper is in its new user namespace, and waits for the ID maps.
            Some(StartupStatus::Unshared) => {}
            // `None` means that the pipe has closed, as it does after a keeper that only sweeps.
            Some(StartupStatus::Running) | None => return Ok(None),
            Some(StartupStatus::Failed { stage, errno, message }) => {
                return Ok(Some(startup_error(stage, errno, message)));
            }
        }

        let single_user_reason = match id_map::write(keeper_pid) {
            Ok(reason) => reason,
            Err(error) => {
                let message = format!("writing the id maps: {error}");
                return Ok(Some(startup_error(
                    StartupStage::UserNamespace,
                    error.raw_os_error(),
                    message,
                )));
            }
        };

        // The reason says why the namespace has only one user. It is empty if there are many.
        let reply = format!("mapped:{}", single_user_reason.unwrap_or_default());
        go_writer.write_all(reply.as_bytes()).map_err(failed_while("speaking to the keeper"))?;
        // The keeper goes on only when the pipe is closed. The writer cannot be dropped inside the
        // loop, so it is replaced, which closes the pipe too.
        go_writer = File::open("/dev/null").map_err(failed_while("opening /dev/null"))?;
    }
}

/// Waits for the keeper to exit, and forwards each signal to it. The keeper decides what a signal
/// means: the first stops the node gracefully, and the second kills it.
fn wait_for_keeper(keeper: &mut Child, signals: &SigSet) -> io::Result<ExitStatus> {
    loop {
        if let Some(exit_status) = keeper.try_wait()? {
            return Ok(exit_status);
        }
        match signals.wait()? {
            Signal::SIGCHLD => {}
            signal => kill(pid_of(keeper)?, signal)?,
        }
    }
}

/// Returns SIGCHLD and the termination signals, except for those that this process was started to
/// ignore, as under `nohup` or in the background of a shell.
fn awaited_signals() -> SigSet {
    let ignored_mask = ignored_signal_mask().unwrap_or(0);

    let mut signals = SigSet::empty();
    signals.add(Signal::SIGCHLD);
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
        let signal_bit = 1_u64 << (signal as i32 - 1);
        if ignored_mask & signal_bit == 0 {
            signals.add(signal);
        }
    }
    signals
}

/// Reads the bit mask of the signals that this process ignores. The lowest bit is signal 1.
fn ignored_signal_mask() -> Option<u64> {
    let process_status = fs::read_to_string("/proc/self/status").ok()?;
    let mask = process_status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}

/// Sets this process up as the node, reports the outcome to the outer process, and calls `run`.
fn run_as_node(
    node_arguments: NodeArguments,
    program_arguments: Vec<OsString>,
    run: fn(Vec<OsString>) -> ExitCode,
) -> ExitCode {
    name_process(c"conform-node");
    open_files::raise_limit();
    let for_writing = true;
    let keep_open = false;
    let mut status_writer =
        match status::open_inherited(node_arguments.status, for_writing, keep_open) {
            Ok(writer) => writer,
            Err(error) => {
                print_error(&format!("redis-conformance: the node cannot report: {error}"));
                return ExitCode::FAILURE;
            }
        };

    // This must come before `set_up_node`, which mounts a new `/proc`. Until then the link holds
    // our PID in the outer namespace.
    let pid_outside_namespace =
        fs::read_link("/proc/self").ok().and_then(|pid| pid.to_str()?.parse().ok());
    if let Err(failure) = set_up_node(&node_arguments) {
        status::write_status(&mut status_writer, &failure);
        return ExitCode::FAILURE;
    }

    // This cannot fail, because `dispatch` runs once per process.
    let _ = NODE.set(ThisNode { arguments: node_arguments, pid_outside_namespace });
    status::write_status(&mut status_writer, &StartupStatus::Running);
    drop(status_writer);
    run(program_arguments)
}

/// Ties this process to the keeper, and gives it its own session, mounts and `/proc`. The error is
/// the status to report to the outer process.
fn set_up_node(node_arguments: &NodeArguments) -> Result<(), StartupStatus> {
    set_pdeathsig(Signal::SIGKILL)
        .map_err(setup_failure(StartupStage::Start, "asking to die with the keeper"))?;

    // The keeper may have died before the call above. `/proc` is still the outer one, so it shows
    // the keeper. Another start time means that a new process has got its PID.
    let keeper_stat = Path::new("/proc").join(node_arguments.keeper.to_string()).join("stat");
    if read_start_time(&keeper_stat).ok() != Some(node_arguments.keeper_started) {
        let error = io::Error::other("the keeper is gone");
        return Err(StartupStatus::failed(StartupStage::Start, "starting the node", &error));
    }

    SigSet::empty()
        .thread_set_mask()
        .map_err(setup_failure(StartupStage::Start, "unblocking signals"))?;
    // The node is not in the terminal's foreground process group, so the kernel would stop it when
    // it reads from the terminal. That rule does not apply in a session of its own.
    setsid().map_err(setup_failure(StartupStage::Start, "starting a session"))?;

    unshare(CloneFlags::CLONE_NEWNS)
        .map_err(setup_failure(StartupStage::MountNamespace, "making a mount namespace"))?;
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>)
        .map_err(setup_failure(StartupStage::MountNamespace, "making mounts private"))?;

    let proc_flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), proc_flags, None::<&str>)
        .map_err(setup_failure(StartupStage::Proc, "mounting /proc"))
}

/// Returns a `map_err` callback that turns a failed system call into a status report.
fn setup_failure(
    stage: StartupStage,
    operation: &'static str,
) -> impl FnOnce(Errno) -> StartupStatus {
    move |errno| StartupStatus::failed(stage, operation, &io::Error::from(errno))
}
