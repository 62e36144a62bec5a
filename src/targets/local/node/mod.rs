//! Entering the node: outer process → keeper → node, each this same program under a hidden first
//! argument.
//!
//! The node is PID 1 of a PID namespace with its own mounts and `/proc`, and the harness runs in
//! it: whatever ends it, the kernel ends everything that it started.

mod error;
mod trial;

pub use super::this_node::run_directory;
use super::{
    id_map, keeper,
    keeper::Orders as KeeperOrders,
    process::{name_process, pid_of, start_of},
    run_directory::{self, RunDirectory},
    runtime::{cgroup, container, facts, syncs},
    scope, status,
    status::{Inherited, Stage, Status},
    this_node::{NODE, Node, Orders, WITHIN},
};
use crate::base::open_files;
pub use error::EnterError;
use error::explain;
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    sys::{
        prctl::set_pdeathsig,
        signal::{SigSet, Signal, kill},
    },
    unistd::{Pid, setsid},
};
use std::{
    env,
    ffi::OsString,
    fs, io,
    io::Write,
    os::unix::process::{CommandExt, ExitStatusExt},
    path::{Path, PathBuf},
    process::{Child, Command, ExitCode, Stdio},
};
pub(crate) use trial::trial;

fn start(doing: impl Into<String>) -> impl FnOnce(io::Error) -> EnterError {
    let doing = doing.into();
    move |cause| EnterError::Start { doing, cause }
}

/// The hidden first argument of a keeper.
const KEEPER: &str = "__keeper";

/// Plays the hidden role that the arguments name, if they name one; to be called first of all,
/// before any thread exists. `run` is what the node is for: it gets the arguments that were given
/// to [`enter`].
#[must_use]
pub fn dispatch(run: fn(Vec<OsString>) -> ExitCode) -> Option<ExitCode> {
    let mut arguments = env::args_os().skip(1);
    let role = arguments.next()?;
    let orders = arguments.next().and_then(|text| text.into_string().ok()).unwrap_or_default();
    let rest: Vec<_> = arguments.collect();
    Some(match role.to_str()? {
        KEEPER => parsed(&orders, |orders| keeper::run(&orders, &rest)),
        trial::ROLE => trial::enter(),
        WITHIN if rest == [trial::ROLE] => {
            parsed(&orders, |orders| be_node(orders, rest, |_| trial::report()))
        }
        WITHIN => parsed(&orders, |orders| be_node(orders, rest, run)),
        container::INIT => container::init(&orders),
        container::EXEC => container::exec(&orders),
        cgroup::PROBE => cgroup::probe(&orders),
        syncs::SYNCS => syncs::main(&orders, &rest),
        _ => return None,
    })
}

fn parsed<T: serde::de::DeserializeOwned>(
    orders: &str,
    play: impl FnOnce(T) -> ExitCode,
) -> ExitCode {
    match serde_json::from_str(orders) {
        Ok(orders) => play(orders),
        Err(error) => {
            eprintln!("redis-conformance: this argument is for the program's own use ({error})");
            ExitCode::from(2)
        }
    }
}

/// Runs the function given to [`dispatch`] in a node, with these arguments, and gives its exit
/// code.
///
/// Signals that ask to end (SIGINT, SIGTERM, SIGHUP) go to the node once; a second one kills it. To
/// be called while this process has a single thread.
///
/// # Errors
/// [`EnterError`] with the remedy when there can be no node here.
#[expect(
    clippy::needless_pass_by_value,
    reason = "they are the caller's own arguments, and it has no use for them afterwards"
)]
pub fn enter(arguments: Vec<OsString>) -> Result<ExitCode, EnterError> {
    if facts::nft().is_none() {
        return Err(EnterError::NoProgram { program: "nft", package: "nftables" });
    }
    through_keeper(&arguments, false)
}

/// Removes what killed runs left, and gives the removed directories.
///
/// # Errors
/// [`EnterError`] when there can be no user namespace, within which alone files of other users can
/// be removed.
pub fn sweep_stale() -> Result<Vec<PathBuf>, EnterError> {
    let stale = list_stale();
    if !stale.is_empty() {
        through_keeper(&[], true)?;
    }
    Ok(stale.into_iter().filter(|path| !path.exists()).collect())
}

/// A folder for files of this process, beside those of runs: what a killed process leaves is
/// removed with theirs.
pub struct Scratch(Option<RunDirectory>);

impl Scratch {
    /// Makes one that only this user can read.
    ///
    /// # Errors
    /// No disk takes it.
    pub fn create() -> io::Result<Self> {
        let base = run_directory::base().map_err(io::Error::other)?;
        RunDirectory::create(&base).map(|directory| Self(Some(directory)))
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.0.as_ref().map_or(Path::new(""), RunDirectory::path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.0.take().map(RunDirectory::remove) {
            tracing::warn!(%error, "temporary files stay; `redis-conformance clean` removes them");
        }
    }
}

/// The folder in which runs keep their volumes, or why there is none.
pub(crate) fn folder_of_runs() -> Result<PathBuf, String> {
    run_directory::base()
}

/// Run directories whose keeper is gone.
#[must_use]
pub fn list_stale() -> Vec<PathBuf> {
    run_directory::bases().iter().flat_map(|base| run_directory::stale(base)).collect()
}

/// The number of the process that the user started, for `kill` in a terminal.
#[must_use]
pub fn started_by_user() -> Option<i32> {
    NODE.get().map(|node| node.orders.outer)
}

/// The number of the node for programs outside of it.
pub(super) fn outside() -> Option<i32> {
    NODE.get().and_then(|node| node.outside)
}

/// Whether this process is the node.
#[must_use]
pub fn inside() -> bool {
    NODE.get().is_some()
}

fn through_keeper(arguments: &[OsString], sweep: bool) -> Result<ExitCode, EnterError> {
    let bases = if sweep {
        run_directory::bases()
    } else {
        vec![run_directory::base().map_err(EnterError::RunDirectory)?]
    };
    let signals = ending_signals();
    let before = signals
        .thread_swap_mask(nix::sys::signal::SigmaskHow::SIG_BLOCK)
        .map_err(|error| start("blocking signals")(error.into()))?;
    let mut code = Ok(ExitCode::SUCCESS);
    for base in bases {
        code = with_keeper(arguments, base, sweep, &signals);
        if code.is_err() {
            break;
        }
    }
    before.thread_set_mask().map_err(|error| start("restoring signals")(error.into()))?;
    code
}

fn with_keeper(
    arguments: &[OsString],
    base: PathBuf,
    sweep: bool,
    signals: &SigSet,
) -> Result<ExitCode, EnterError> {
    let status = Inherited::written().map_err(start("making a pipe"))?;
    let go = Inherited::read().map_err(start("making a pipe"))?;
    let outer = Pid::this().as_raw();
    let orders = KeeperOrders { status: status.number(), go: go.number(), outer, base, sweep };
    let mut command = Command::new("/proc/self/exe");
    command.arg(KEEPER).arg(
        serde_json::to_string(&orders).map_err(|error| start("writing orders")(error.into()))?,
    );
    // A process group of its own: what the terminal sends to ours reaches the node once, through
    // us.
    command.args(arguments).process_group(0);
    if sweep {
        command.stdout(Stdio::null());
    }
    let mut keeper = command.spawn().map_err(start("starting the keeper"))?;
    let (mut status, mut go) = (status.started(), go.started());
    // The keeper starts nothing before it gets its id maps.
    if let Err(error) = scope::enter(pid_of(&keeper).map_err(start("naming the keeper"))?) {
        tracing::warn!("the run gets no scope, so it polls memory limits: {error:#}");
    }
    let mut failure = None;
    while let Some(line) = status::hear(&mut status).map_err(start("hearing from the keeper"))? {
        match line {
            Status::Unshared => {
                match id_map::write(pid_of(&keeper).map_err(start("naming the keeper"))?) {
                    Ok(reason) => {
                        let word = format!("mapped:{}", reason.unwrap_or_default());
                        go.write_all(word.as_bytes()).map_err(start("speaking to the keeper"))?;
                        // It reads to the end.
                        go = fs::File::open("/dev/null").map_err(start("opening /dev/null"))?;
                    }
                    Err(error) => {
                        failure = Some(explain(
                            Stage::UserNamespace,
                            error.raw_os_error(),
                            format!("writing the id maps: {error}"),
                        ));
                        break;
                    }
                }
            }
            Status::Running => break,
            Status::Failed { stage, errno, message } => {
                failure = Some(explain(stage, errno, message));
                break;
            }
        }
    }
    drop(go);
    let ended = watch(&mut keeper, signals).map_err(start("waiting for the keeper"))?;
    if let Some(failure) = failure {
        return Err(failure);
    }
    // A failure after `Running` is said too: clearing up went wrong.
    if let Ok(Some(Status::Failed { stage, errno, message })) = status::hear(&mut status) {
        return Err(explain(stage, errno, message));
    }
    match (ended.code(), ended.signal()) {
        (Some(code), _) => Ok(ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX))),
        (None, Some(signal)) if !sweep => {
            through_keeper(&[], true)?;
            Err(EnterError::KeeperKilled(signal))
        }
        (None, signal) => Err(EnterError::KeeperKilled(signal.unwrap_or(0))),
    }
}

/// Passes each signal on to the keeper, which knows which is the second.
fn watch(keeper: &mut Child, signals: &SigSet) -> io::Result<std::process::ExitStatus> {
    loop {
        if let Some(ended) = keeper.try_wait()? {
            return Ok(ended);
        }
        match signals.wait()? {
            Signal::SIGCHLD => {}
            signal => kill(pid_of(keeper)?, signal)?,
        }
    }
}

/// SIGCHLD, and the signals that ask to end, but those that we were started to ignore (`nohup`, a
/// shell's background).
fn ending_signals() -> SigSet {
    let ignored = fs::read_to_string("/proc/self/status")
        .ok()
        .and_then(|text| {
            u64::from_str_radix(
                text.lines().find_map(|line| line.strip_prefix("SigIgn:"))?.trim(),
                16,
            )
            .ok()
        })
        .unwrap_or(0);
    let mut set = SigSet::empty();
    set.add(Signal::SIGCHLD);
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
        if ignored >> (signal as i32 - 1) & 1 == 0 {
            set.add(signal);
        }
    }
    set
}

fn be_node(
    orders: Orders,
    arguments: Vec<OsString>,
    run: fn(Vec<OsString>) -> ExitCode,
) -> ExitCode {
    name_process(c"conform-node");
    open_files::raise();
    let mut status = match status::open_inherited(orders.status, true, false) {
        Ok(status) => status,
        Err(error) => {
            eprintln!("redis-conformance: the node cannot report: {error}");
            return ExitCode::FAILURE;
        }
    };
    // This /proc is still the outer one, in which the link has our number there.
    let outside = fs::read_link("/proc/self").ok().and_then(|number| number.to_str()?.parse().ok());
    if let Err((stage, doing, error)) = settle(&orders) {
        status::write_status(&mut status, &Status::failed(stage, doing, &error));
        return ExitCode::FAILURE;
    }
    // dispatch runs once a process.
    let _ = NODE.set(Node { orders, outside });
    status::write_status(&mut status, &Status::Running);
    drop(status);
    run(arguments)
}

fn settle(orders: &Orders) -> Result<(), (Stage, &'static str, io::Error)> {
    set_pdeathsig(Signal::SIGKILL)
        .map_err(|error| (Stage::Start, "asking to die with the keeper", error.into()))?;
    // The keeper may have died before it was asked; this /proc is still the outer one.
    let keeper = Path::new("/proc").join(orders.keeper.to_string()).join("stat");
    if start_of(&keeper).ok() != Some(orders.keeper_started) {
        return Err((Stage::Start, "starting the node", io::Error::other("the keeper is gone")));
    }
    SigSet::empty()
        .thread_set_mask()
        .map_err(|error| (Stage::Start, "unblocking signals", error.into()))?;
    // In a session of its own the node may read from the user's terminal, which belongs to another
    // process group.
    setsid().map_err(|error| (Stage::Start, "starting a session", error.into()))?;
    unshare(CloneFlags::CLONE_NEWNS)
        .map_err(|error| (Stage::MountNamespace, "making a mount namespace", error.into()))?;
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>)
        .map_err(|error| (Stage::MountNamespace, "making mounts private", error.into()))?;
    mount(
        Some("proc"),
        "/proc",
        Some("proc"),
        MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC,
        None::<&str>,
    )
    .map_err(|error| (Stage::Proc, "mounting /proc", error.into()))
}

/// Distinguishes a process from a later one with its id. Fails if there is none.
#[cfg(feature = "kube")]
pub(in crate::targets) fn start_of_process(pid: u32) -> io::Result<u64> {
    start_of(Path::new(&format!("/proc/{pid}/stat")))
}
