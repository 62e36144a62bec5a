//! Implements `kubectl cp` for the built-in `kubectl` that runbooks call.
//!
//! It copies a file with `cat` in the container, and a folder with `tar` on both sides. The
//! built-in `docker cp` uses the same functions.

use super::{CallError, FrameTag, ToolCall, exec::exit_code_to_result, flags::Args, pods};
use redis_conformance_target::{ContainerRef, ExecOutput};
use std::{
    ffi::OsString,
    fs::{Metadata, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Stdio,
};
use tokio::{fs, io::AsyncWriteExt, process::Command};

/// An argument of the form `[NAMESPACE/]POD:PATH`.
#[derive(Debug, PartialEq, Eq)]
struct PodPath<'a> {
    namespace: Option<&'a str>,
    pod: &'a str,
    path: &'a str,
}

/// Parses an argument that names a path in a pod. Returns `None` for a local path: one that has no
/// colon, or that starts with `/` or `.`.
fn parse_pod_path(argument: &str) -> Result<Option<PodPath<'_>>, CallError> {
    let Some((qualified_pod, path)) = argument.split_once(':') else { return Ok(None) };
    if argument.starts_with(['/', '.']) {
        return Ok(None);
    }

    let (namespace, pod) = match qualified_pod.split_once('/') {
        Some((namespace, pod)) => (Some(namespace), pod),
        None => (None, qualified_pod),
    };
    let has_empty_part = namespace == Some("") || pod.is_empty() || path.is_empty();
    if has_empty_part || pod.contains('/') {
        return Err(CallError::error(format!("{argument} is no [[namespace/]pod:]file/path")));
    }
    Ok(Some(PodPath { namespace, pod, path }))
}

/// Copies a file or a folder between this machine and a container.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let [from, to] = args.positional.as_slice() else {
        return Err(CallError::error("source and destination are required"));
    };

    match (parse_pod_path(from)?, parse_pod_path(to)?) {
        (Some(_), Some(_)) => {
            Err(CallError::error("one of src or dest must be a local file specification"))
        }
        (None, None) => {
            Err(CallError::error("one of src or dest must be a remote file specification"))
        }
        (Some(source), None) => {
            let container = find_container(call, &args, &source).await?;
            copy_from_container(call, &container, source.path, &call.local_path(to)).await
        }
        (None, Some(destination)) => {
            let local = call.local_path(from);
            let metadata = fs::metadata(&local).await.map_err(|_| {
                CallError::error(format!("{from} doesn't exist in local filesystem"))
            })?;
            let container = find_container(call, &args, &destination).await?;
            copy_to_container(call, &container, &local, &metadata, destination.path).await
        }
    }
}

async fn find_container(
    call: &ToolCall,
    args: &Args,
    remote: &PodPath<'_>,
) -> Result<ContainerRef, CallError> {
    let namespace = remote.namespace.unwrap_or(args.namespace());
    let pod = pods::find_pod(call, namespace, remote.pod).await?;
    pods::choose_container(call, &pod, args.value("container"), namespace).await
}

/// Runs a shell script in the container. The two arguments become `$1` and `$2`.
pub(super) async fn exec_shell_script(
    call: &ToolCall,
    container: &ContainerRef,
    script: &str,
    [first, second]: [&str; 2],
    stdin: &[u8],
) -> Result<ExecOutput, CallError> {
    // The second `sh` becomes `$0`.
    Ok(call.target.exec(container, &["sh", "-c", script, "sh", first, second], stdin).await?)
}

/// Runs a shell script in the container, with `path` as `$1` and without input.
pub(super) async fn exec_script_on_path(
    call: &ToolCall,
    container: &ContainerRef,
    script: &str,
    path: &str,
) -> Result<ExecOutput, CallError> {
    exec_shell_script(call, container, script, [path, ""], b"").await
}

/// Forwards a command's standard error to the caller, and returns its standard output. Fails with
/// the command's exit code if that is not 0.
async fn checked_stdout(call: &ToolCall, output: ExecOutput) -> Result<Vec<u8>, CallError> {
    call.send_frame(FrameTag::Err, output.stderr).await?;
    exit_code_to_result(output.code)?;
    Ok(output.stdout)
}

/// Copies the file or folder at `path` in the container to `local`.
pub(super) async fn copy_from_container(
    call: &ToolCall,
    container: &ContainerRef,
    path: &str,
    local: &Path,
) -> Result<(), CallError> {
    call.require_writable(local)?;

    let folder_test = exec_script_on_path(call, container, "test -d \"$1\"", path).await?;
    let is_folder = folder_test.code == 0;

    if is_folder {
        let output = exec_script_on_path(call, container, "cd \"$1\" && tar cf - .", path).await?;
        let archive = checked_stdout(call, output).await?;
        unpack(call, &archive, local).await
    } else {
        let output = exec_script_on_path(call, container, "cat -- \"$1\"", path).await?;
        let content = checked_stdout(call, output).await?;
        write_file(local, &content, call.umask).await.map_err(|error| open_error(local, &error))
    }
}

/// Writes a file and creates its parent folders. A new file gets its mode from the caller's
/// `umask`, not from ours.
async fn write_file(path: &Path, content: &[u8], umask: u32) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).await?;
    }

    // The mode in `open` is reduced by the umask of this process, so a new file gets its final mode
    // afterwards. Until then only its owner has access, because a backup made under `umask 077`
    // must be private from its first byte on. An existing file keeps its mode.
    let mode = 0o666 & !umask;
    let existed = fs::try_exists(path).await?;
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode & 0o600)
        .open(path)
        .await?;
    if !existed {
        file.set_permissions(Permissions::from_mode(mode)).await?;
    }

    file.write_all(content).await?;
    file.flush().await
}

/// Copies the file or folder `local`, which has this `metadata`, to `path` in the container.
pub(super) async fn copy_to_container(
    call: &ToolCall,
    container: &ContainerRef,
    local: &Path,
    metadata: &Metadata,
    path: &str,
) -> Result<(), CallError> {
    if metadata.is_dir() {
        let left_out = &[];
        return copy_folder_to_container(call, container, local, left_out, path).await;
    }

    let content = fs::read(local).await.map_err(|error| open_error(local, &error))?;
    let mode = metadata.permissions().mode() & 0o777;
    let script = format!("cat > \"$1\" && chmod {mode:o} \"$1\"");
    upload(call, container, local, path, &script, &content).await
}

/// Copies the folder `local`, without its entries with these names, to `path` in the container.
pub(super) async fn copy_folder_to_container(
    call: &ToolCall,
    container: &ContainerRef,
    local: &Path,
    left_out: &[OsString],
    path: &str,
) -> Result<(), CallError> {
    let archive = pack(local, left_out).await?;
    let script = "mkdir -p \"$1\" && tar xmf - -C \"$1\"";
    upload(call, container, local, path, script, &archive).await
}

/// Sends the content of `local` to a script in the container, which writes it to `$1`.
async fn upload(
    call: &ToolCall,
    container: &ContainerRef,
    local: &Path,
    path: &str,
    script: &str,
    content: &[u8],
) -> Result<(), CallError> {
    // If the destination `$1` is a folder, the source goes inside it, under its own name `$2`.
    // `set --` replaces `$1`, so copying `dump.rdb` to `/data/` writes `/data/dump.rdb`.
    let name = name_at_destination(&local.to_string_lossy()).to_owned();
    let script = format!("if [ -d \"$1\" ]; then set -- \"${{1%/}}/$2\"; fi; {script}");

    let output = exec_shell_script(call, container, &script, [path, &name], content).await?;
    checked_stdout(call, output).await?;
    Ok(())
}

/// Returns the name that a source gets inside a destination folder: `dump.rdb` for
/// `backup/dump.rdb`.
///
/// For `data/.` the name is `.`, so that the folder's content is copied. A path that ends in `..`
/// gets the name `.` too, so that nothing lands outside the destination.
pub(super) fn name_at_destination(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().filter(|part| *part != "..").unwrap_or(".")
}

/// Returns a tar archive of a local folder's content, without the entries with these names.
async fn pack(folder: &Path, left_out: &[OsString]) -> Result<Vec<u8>, CallError> {
    let mut command = Command::new("tar");
    command.args(["cf", "-"]);
    for name in left_out {
        command.arg("--exclude").arg(Path::new(".").join(name));
    }
    command.arg("-C").arg(folder).arg(".").kill_on_drop(true);

    let output = command.output().await.map_err(|error| cannot_run_tar(&error))?;
    if !output.status.success() {
        return Err(CallError::error(String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(output.stdout)
}

/// Extracts a tar archive into a local folder, under the caller's umask.
async fn unpack(call: &ToolCall, archive: &[u8], folder: &Path) -> Result<(), CallError> {
    let folder_error = |error: io::Error| open_error(folder, &error);
    fs::create_dir_all(folder).await.map_err(folder_error)?;

    // `tar` is started through a shell, which sets the umask for it.
    let script = format!(
        "umask {:03o} && exec tar xmf - -C \"$1\" --no-same-owner --no-same-permissions",
        call.umask
    );
    let mut command = Command::new("sh");
    command
        .arg("-c")
        .arg(script)
        .arg("sh")
        .arg(folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let mut tar = command.spawn().map_err(|error| cannot_run_tar(&error))?;

    if let Some(mut stdin) = tar.stdin.take() {
        match stdin.write_all(archive).await {
            // Tar exited early. Its standard error has the reason, which is reported below.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
            written => written.map_err(folder_error)?,
        }
    }

    let output = tar.wait_with_output().await.map_err(folder_error)?;
    if !output.status.success() {
        return Err(CallError::error(String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(())
}

fn open_error(path: &Path, error: &io::Error) -> CallError {
    CallError::error(format!("open {}: {error}", path.display()))
}

fn cannot_run_tar(error: &io::Error) -> CallError {
    CallError::error(format!("folders are copied by tar, which cannot be run here: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("mcp/redis-0:/data/dump.rdb", Some(PodPath { namespace: Some("mcp"), pod: "redis-0", path: "/data/dump.rdb" }))]
    #[case("redis-0:dump.rdb", Some(PodPath { namespace: None, pod: "redis-0", path: "dump.rdb" }))]
    #[case("./backup.rdb", None)]
    #[case("./a:b", None)]
    #[case("/tmp/a:b", None)]
    #[case("backup.rdb", None)]
    fn a_word_with_a_colon_is_in_a_pod(#[case] word: &str, #[case] expected: Option<PodPath<'_>>) {
        assert_eq!(parse_pod_path(word).expect("it can be read"), expected);
    }

    #[rstest]
    #[case("mcp/a/b:/x")]
    #[case("redis-0:")]
    #[case(":/data")]
    fn nonsense_is_refused(#[case] word: &str) {
        assert!(parse_pod_path(word).is_err());
    }
}
