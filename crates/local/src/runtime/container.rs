//! The hidden subcommands `__init` and `__exec`, with which a new process of this program starts a
//! container or joins one.
//!
//! `__init` starts as PID 1 of the container's PID namespace, inside the pod's namespaces. It sets
//! up the mounts and then replaces itself with the container's command. `__exec` enters a running
//! container and replaces itself with another command. Both return only if they fail. They read
//! their instructions, a [`ContainerPlan`] or an [`ExecPlan`], from a JSON file.

use super::{
    mounts,
    plan::{ContainerPlan, ExecPlan},
    root,
    start_error::StartError,
};
use caps::{CapSet, Capability};
use nix::{
    errno::Errno,
    fcntl::{FcntlArg, FdFlag, fcntl},
    sched::{CloneFlags, setns, unshare},
    sys::{
        prctl,
        signal::SigSet,
        stat::{Mode, umask},
    },
    unistd::{
        Gid, Uid, chdir, dup, dup2_stdin, dup2_stdout, setgroups, setresgid, setresuid, setsid,
    },
};
use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

/// The hidden subcommand that starts a container.
pub(crate) const INIT: &str = "__init";
/// The hidden subcommand that runs a command in an existing container.
pub(crate) const EXEC: &str = "__exec";
/// The search path for commands if the environment has no `PATH`.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const UMASK: Mode = Mode::from_bits_truncate(0o022);
/// The execute bits of owner, group and others.
const EXECUTE_BITS: u32 = 0o111;

/// The entry point of [`INIT`].
///
/// A start error is written to standard output. Standard error is the container's log.
pub(crate) fn init(plan_file: &str) -> ExitCode {
    let (plan, mut error_pipe) = match prepare_init(Path::new(plan_file)) {
        Ok(prepared) => prepared,
        Err(error) => return report_error(&mut io::stdout(), &StartError::from(error)),
    };

    let error = match mounts::enter(&plan) {
        Ok(()) => exec_command(&plan, &plan.spec.command, &[]),
        Err(error) => mount_error(error),
    };
    report_error(&mut error_pipe, &error)
}

/// The entry point of [`EXEC`].
///
/// The standard streams belong to the command, so a start error is written to a file.
pub(crate) fn exec(request_file: &str) -> ExitCode {
    let (request, mut error_file) = match prepare_exec(Path::new(request_file)) {
        Ok(prepared) => prepared,
        Err(error) => {
            eprintln!("redis-conformance: cannot join the container: {error}");
            return ExitCode::from(128);
        }
    };

    let error = match enter_container(&request) {
        Ok(plan) => exec_command(&plan, &request.command, &request.environment),
        Err(error) => StartError::from(error),
    };
    report_error(&mut error_file, &error)
}

/// Writes `error` as JSON and returns the matching exit code.
fn report_error(output: &mut impl Write, error: &StartError) -> ExitCode {
    // A failed write is ignored, because the exit code still reports the error.
    if let Ok(json) = serde_json::to_string(error) {
        let _ = output.write_all(json.as_bytes());
        let _ = output.flush();
    }
    ExitCode::from(error.code())
}

/// Reads the plan, redirects the standard streams, joins the cgroup and creates the container's own
/// namespaces. Returns the plan and the original standard output, which closes on exec.
fn prepare_init(plan_file: &Path) -> io::Result<(ContainerPlan, File)> {
    let plan: ContainerPlan = serde_json::from_slice(&fs::read(plan_file)?)?;
    // The container sees the files created here, so their modes must not depend on our caller.
    umask(UMASK);

    // Standard output is the pipe on which our parent waits for a start error. Keep a copy for
    // that, and send the command's own output to the log, which is standard error.
    let error_pipe = dup(io::stdout())?;
    fcntl(&error_pipe, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
    dup2_stdin(File::open("/dev/null")?)?;
    dup2_stdout(io::stderr())?;

    join_cgroup(&plan)?;
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWCGROUP)?;
    Ok((plan, error_pipe.into()))
}

/// Converts the error of a mount. The container's specification is to blame if, for example, it
/// mounts a folder where the image has a file. Any other error is a failure of the runtime.
fn mount_error(error: io::Error) -> StartError {
    match error.kind() {
        io::ErrorKind::NotADirectory | io::ErrorKind::ReadOnlyFilesystem => {
            match error.downcast::<mounts::MountPointError>() {
                Ok(error) => StartError::NoMountPoint(error.to_string()),
                Err(error) => StartError::Impossible(error.to_string()),
            }
        }
        _ => error.into(),
    }
}

/// Reads the request and creates the file that receives a start error.
fn prepare_exec(request_file: &Path) -> io::Result<(ExecPlan, File)> {
    let request: ExecPlan = serde_json::from_slice(&fs::read(request_file)?)?;
    let error_path = &request.answer;
    let error_file = File::create(error_path)?;
    Ok((request, error_file))
}

/// Joins the container's cgroup and its cgroup and mount namespaces. Returns the container's plan.
fn enter_container(request: &ExecPlan) -> io::Result<ContainerPlan> {
    let plan_file = &request.plan;
    let plan: ContainerPlan = serde_json::from_slice(&fs::read(plan_file)?)?;
    let mount_namespace = File::open(format!("/proc/{}/ns/mnt", request.pid))?;

    // Join the cgroup before its namespace. systemd mounts cgroup v2 with `nsdelegate`, and then a
    // process in a cgroup namespace may not move in from a cgroup outside of that namespace.
    join_cgroup(&plan)?;
    let cgroup_namespace = File::open(format!("/proc/{}/ns/cgroup", request.pid))?;
    setns(cgroup_namespace, CloneFlags::CLONE_NEWCGROUP)?;
    setns(mount_namespace, CloneFlags::CLONE_NEWNS)?;
    Ok(plan)
}

fn join_cgroup(plan: &ContainerPlan) -> io::Result<()> {
    let Some(cgroup) = &plan.cgroup else { return Ok(()) };
    // In `cgroup.procs`, 0 stands for the process that writes it.
    fs::write(cgroup.join("cgroup.procs"), "0").map_err(|error| {
        io::Error::new(error.kind(), format!("joining {}: {error}", cgroup.display()))
    })
}

/// Replaces this process with `command`, under the container's user, privileges and environment.
/// Returns only if that fails.
fn exec_command(
    plan: &ContainerPlan,
    command: &[String],
    extra_environment: &[(String, String)],
) -> StartError {
    if let Err(error) = set_up_process(plan) {
        return error;
    }

    let mut variables = plan.spec.environment.clone();
    variables.extend_from_slice(extra_environment);
    if !variables.iter().any(|(name, _)| name == "HOME") {
        let (uid, ..) = plan.spec.user;
        variables.push(("HOME".into(), home_directory(uid)));
    }

    let Some((name, arguments)) = command.split_first() else {
        return StartError::Impossible("no command is given".into());
    };
    let program = match find_program(name, search_path(&variables)) {
        Ok(program) => program,
        Err(error) => return error,
    };

    let error = Command::new(program).arg0(name).args(arguments).env_clear().envs(variables).exec();
    exec_error(name, &error)
}

/// Returns the last value of `PATH`, or the default.
fn search_path(variables: &[(String, String)]) -> &str {
    match variables.iter().rfind(|(name, _)| name == "PATH") {
        Some((_, value)) => value.as_str(),
        None => DEFAULT_PATH,
    }
}

fn exec_error(name: &str, error: &io::Error) -> StartError {
    match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::ENOENT) => {
            StartError::NotFound(format!("exec: \"{name}\": no such file or directory"))
        }
        Some(Errno::EACCES | Errno::EPERM) => {
            StartError::NotPermitted(format!("exec: \"{name}\": permission denied"))
        }
        Some(Errno::ENOEXEC) => {
            StartError::Impossible(format!("exec \"{name}\": exec format error"))
        }
        _ => StartError::Failed(format!("exec \"{name}\": {error}")),
    }
}

/// Gives this process its own session and the container's working directory, user and privileges.
fn set_up_process(plan: &ContainerPlan) -> Result<(), StartError> {
    SigSet::empty().thread_set_mask().map_err(|error| failed("unblocking signals", error))?;
    umask(UMASK);
    setsid().map_err(|error| failed("starting a session", error))?;

    enter_working_directory(&plan.spec.directory)?;
    switch_user(plan)?;

    if plan.spec.no_new_privileges {
        prctl::set_no_new_privs().map_err(|error| failed("giving up new privileges", error))?;
    }
    Ok(())
}

fn failed(action: &str, error: Errno) -> StartError {
    StartError::Failed(format!("{action}: {error}"))
}

fn enter_working_directory(directory: &Path) -> Result<(), StartError> {
    let Err(error) = chdir(directory) else { return Ok(()) };
    let message = format!("chdir to \"{}\": {error}", directory.display());
    match error {
        Errno::ENOTDIR | Errno::EACCES | Errno::ENOENT => Err(StartError::Impossible(message)),
        _ => Err(StartError::Failed(message)),
    }
}

/// Sets the groups, the capabilities and the user. The user comes last, because the other changes
/// need root's privileges.
fn switch_user(plan: &ContainerPlan) -> Result<(), StartError> {
    let (uid, gid, ref supplementary_gids) = plan.spec.user;

    // Supplementary groups cannot be set if the user namespace has only one user.
    if plan.set_groups {
        let groups: Vec<_> = supplementary_gids.iter().copied().map(Gid::from_raw).collect();
        setgroups(&groups)
            .map_err(|error| identity_error(&format!("one of the groups {groups:?}"), error))?;
    }
    let group = Gid::from_raw(gid);
    setresgid(group, group, group)
        .map_err(|error| identity_error(&format!("group {gid}"), error))?;

    let (dropped, added) = &plan.spec.capabilities;
    restrict_capabilities(&root::capabilities(dropped, added))
        .map_err(|error| StartError::Failed(format!("giving up capabilities: {error}")))?;

    let user = Uid::from_raw(uid);
    setresuid(user, user, user).map_err(|error| identity_error(&format!("user {uid}"), error))
}

/// Explains a failed switch to `identity`, which names a user or a group.
fn identity_error(identity: &str, error: Errno) -> StartError {
    match error {
        // The user namespace has no such id.
        Errno::EINVAL => {
            StartError::Impossible(format!("{identity} does not exist on this machine: {error}"))
        }
        _ => StartError::Failed(format!("becoming {identity}: {error}")),
    }
}

/// Keeps only the named capabilities in the bounding set. After exec, root has these and every
/// other user has none.
fn restrict_capabilities(names: &[String]) -> Result<(), caps::errors::CapsError> {
    let allowed: Vec<Capability> =
        names.iter().filter_map(|name| format!("CAP_{name}").parse().ok()).collect();
    // The argument `None` stands for the calling thread.
    for capability in caps::runtime::thread_all_supported() {
        if !allowed.contains(&capability) {
            caps::drop(None, CapSet::Bounding, capability)?;
        }
    }
    caps::clear(None, CapSet::Inheritable)
}

/// Returns the user's home according to the container's `/etc/passwd`, or `/` if it names none.
fn home_directory(uid: u32) -> String {
    const UID_FIELD: usize = 2;
    const HOME_FIELD: usize = 5;

    let uid = uid.to_string();
    let passwd = fs::read_to_string("/etc/passwd").unwrap_or_default();
    for line in passwd.lines() {
        let fields: Vec<&str> = line.split(':').collect();
        if fields.get(UID_FIELD) == Some(&uid.as_str()) {
            return fields.get(HOME_FIELD).copied().unwrap_or("/").to_owned();
        }
    }
    "/".to_owned()
}

/// Looks a program up in `search_path`, unless its name is a path already.
fn find_program(name: &str, search_path: &str) -> Result<PathBuf, StartError> {
    if name.contains('/') {
        return Ok(PathBuf::from(name));
    }

    let mut found_non_executable = false;
    for directory in search_path.split(':').filter(|directory| !directory.is_empty()) {
        let candidate = Path::new(directory).join(name);
        let Ok(metadata) = fs::metadata(&candidate) else { continue };
        if !metadata.is_file() {
            continue;
        }
        if metadata.permissions().mode() & EXECUTE_BITS != 0 {
            return Ok(candidate);
        }
        found_non_executable = true;
    }

    if found_non_executable {
        return Err(StartError::NotPermitted(format!("exec: \"{name}\": permission denied")));
    }
    Err(StartError::NotFound(format!("exec: \"{name}\": executable file not found in $PATH")))
}
