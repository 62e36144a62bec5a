//! The Docker container that runs one command of this program.
//!
//! The container must not outlive this process, even if this process is killed. So its main process
//! reads from a named pipe, and an exec session of ours holds the other end open. When this process
//! ends, Docker closes the session, the main process exits, and Docker removes the container.
//!
//! [`DockerError::Lost`] means that the container or Docker ended too early, and
//! [`DockerError::Here`] that an operation on this machine failed.

use super::{CONTAINER_LABEL, DockerError, IN_DOCKER_VARIABLE, SHORT_ID_LENGTH, Signals, files};
use futures::{StreamExt as _, TryStreamExt as _, future::LocalBoxFuture};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_registry as image_store;
use redis_conformance_registry::STANDS_FOR;
use redis_conformance_target::Attached;
use std::{
    env,
    ffi::OsString,
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};
use testcontainers::{
    ContainerAsync, GenericImage, ImageExt as _,
    bollard::{
        Docker, body_try_stream,
        container::LogOutput,
        errors::Error as BollardError,
        exec::{StartExecOptions, StartExecResults},
        models::ExecConfig,
        query_parameters::{
            DownloadFromContainerOptionsBuilder, ExportImagesOptions, InspectImageOptions,
            UploadToContainerOptionsBuilder,
        },
    },
    runners::AsyncRunner as _,
};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio_util::{
    io::{ReaderStream, StreamReader},
    sync::CancellationToken,
};

/// The container's main process. It reads from the named pipe `/leash` and exits when the other end
/// is closed. Either this script or [`KEEP_ALIVE_SCRIPT`] may start first, so both try to create
/// the pipe.
const MAIN_SCRIPT: &str = "mkfifo -m 600 /leash 2>/dev/null; exec cat /leash";

/// Holds the pipe open until its own input ends. Docker closes that input when this process ends,
/// however it ends.
///
/// The script first prints `yes` if Docker's kernel allows user namespaces only to processes with
/// `CAP_SYS_ADMIN`, as Ubuntu's does. That is so if the first of the two settings that it reads is
/// 1, or the second is 0.
const KEEP_ALIVE_SCRIPT: &str = r#"cd /proc/sys/kernel
case $(cat apparmor_restrict_unprivileged_userns 2>/dev/null)/$(cat unprivileged_userns_clone 2>/dev/null) in 1/* | */0) echo yes ;; *) echo no ;; esac
mkfifo -m 600 /leash 2>/dev/null; exec cat >/leash"#;

/// The script that starts the command. It prints its process id, so that signals can be forwarded
/// to it. Then it loads the images that were copied into the container, and replaces itself with
/// the command.
const COMMAND_SCRIPT: &str = r#"echo $$
if [ -e /redis-conformance-images ]; then redis-conformance images load /redis-conformance-images >/dev/null; fi
exec "$@""#;

/// How long to wait for a command's exit code. Docker records it a moment after the output has
/// ended.
const EXIT_CODE_TIMEOUT: Duration = Duration::from_secs(10);

/// The exit code after SIGKILL. This program never exits with it by itself.
const KILLED_EXIT_CODE: u8 = 137;

/// Lets a caller take over the standard input and output of the command, to exchange messages with
/// it.
pub struct Conversation {
    /// Cancelled when the caller no longer waits for the command.
    pub abandoned: CancellationToken,
    pub converse: Converse,
}

/// Talks to a command until its output ends. The first argument is attached to the command. The
/// second is attached to a traffic agent: another process of this program in the container, which
/// can reach the command's ports.
type Converse = Box<dyn FnOnce(Attached, Attached) -> LocalBoxFuture<'static, anyhow::Result<()>>>;

/// A running container that ends with this process.
pub(super) struct DockerContainer {
    docker: Docker,
    container: ContainerAsync<GenericImage>,
    /// The exec session that runs [`KEEP_ALIVE_SCRIPT`].
    _keep_alive: StartExecResults,
    /// Whether Docker's kernel requires `CAP_SYS_ADMIN` for creating user namespaces.
    needs_sys_admin: bool,
}

/// A command that was started in the container, as by `docker exec`.
struct StartedExec {
    id: String,
    streams: StartExecResults,
}

impl DockerContainer {
    /// Starts a container that ends with this process.
    ///
    /// The container gets `CAP_SYS_ADMIN` only if user namespaces need it. Pods never get that
    /// capability, because they run inside such a namespace.
    ///
    /// # Errors
    /// Docker refuses to start the container.
    pub(super) async fn start(docker: Docker, image: &str) -> Result<Self, DockerError> {
        // Only a running container can show whether the capability is needed.
        let unprivileged = Self::create(docker.clone(), image, /* with_sys_admin */ false).await?;
        if !unprivileged.needs_sys_admin {
            return Ok(unprivileged);
        }

        unprivileged.remove().await?;
        Self::create(docker, image, /* with_sys_admin */ true).await
    }

    /// Starts a container and the session that keeps it alive, and reads from that session whether
    /// `CAP_SYS_ADMIN` is needed.
    async fn create(
        docker: Docker,
        image: &str,
        with_sys_admin: bool,
    ) -> Result<Self, DockerError> {
        let container = start_container(image, with_sys_admin).await?;

        let command = ["/bin/sh", "-c", KEEP_ALIVE_SCRIPT].map(String::from).to_vec();
        let mut keep_alive =
            start_exec(&docker, container.id(), command, Vec::new()).await?.streams;
        let StartExecResults::Attached { output, .. } = &mut keep_alive else {
            return Err(DockerError::Lost("it prints nothing".into()));
        };

        let answer =
            output.try_next().await.map_err(|error| DockerError::Lost(error.to_string()))?;
        let needs_sys_admin = answer.is_some_and(|answer| answer.as_ref() == b"yes\n");
        Ok(Self { docker, container, _keep_alive: keep_alive, needs_sys_admin })
    }

    /// Exports the named images that Docker has, as one archive. Returns `None` if it has none.
    pub(super) async fn export_images(
        &self,
        names: &[String],
    ) -> Result<Option<File>, DockerError> {
        let mut available = Vec::new();
        for name in names {
            // An image such as `redis@sha256:…` is left out. Docker would save it without a name,
            // so it could not be found in the archive.
            let has_digest = name.contains('@');
            if !has_digest && self.has_original_image(name).await? {
                available.push(name.as_str());
            }
        }
        if available.is_empty() {
            return Ok(None);
        }

        let export_failed = |error| DockerError::from_request("to give its images", error);
        let mut archive = tempfile::tempfile().map_err(DockerError::Here)?;
        let mut stream = self.docker.export_images(&available, None::<ExportImagesOptions>);
        while let Some(bytes) = stream.try_next().await.map_err(export_failed)? {
            archive.write_all(&bytes).map_err(DockerError::Here)?;
        }
        Ok(Some(archive))
    }

    /// Whether Docker has the real image. A stand-in, which was built under the same name from
    /// programs of this machine, does not count.
    async fn has_original_image(&self, name: &str) -> Result<bool, DockerError> {
        let image = match self.docker.inspect_image(name, None::<InspectImageOptions>).await {
            Ok(image) => image,
            // Docker does not have the image. The command will pull it from its registry.
            Err(BollardError::DockerResponseServerError { status_code: 400 | 404, .. }) => {
                return Ok(false);
            }
            Err(error) => return Err(DockerError::from_request("to look for an image", error)),
        };

        let labels = image.config.and_then(|config| config.labels).unwrap_or_default();
        let is_stand_in = labels
            .get(STANDS_FOR)
            .is_some_and(|label| image_store::Docker::is_stand_in(name, label));
        Ok(!is_stand_in)
    }

    /// Unpacks a tar archive into the container's root directory.
    pub(super) async fn copy_in(&self, archive: File) -> Result<(), DockerError> {
        let stream = ReaderStream::new(tokio::fs::File::from_std(archive));
        let options = UploadToContainerOptionsBuilder::new().path("/").build();
        self.docker
            .upload_to_container(self.container.id(), Some(options), body_try_stream(stream))
            .await
            .map_err(|error| DockerError::from_request("to copy files into the container", error))
    }

    /// Runs this program in the container and returns its exit code. Its output is forwarded to
    /// this process, and this process's signals are forwarded to it.
    pub(super) async fn run_command(
        &self,
        arguments: &[OsString],
        environment: Vec<String>,
        conversation: Option<Conversation>,
        signals: &mut Signals,
    ) -> Result<u8, DockerError> {
        // Without a conversation, the standard input comes from a file that was copied in.
        let script = if conversation.is_some() {
            COMMAND_SCRIPT.to_owned()
        } else {
            format!("{COMMAND_SCRIPT} <{}", files::INPUT_FILE)
        };
        // `sh` becomes the script's `$0`. The words after it are the `"$@"` that the script runs.
        let mut command =
            ["/bin/sh", "-c", &script, "sh", "redis-conformance"].map(String::from).to_vec();
        command.extend(arguments.iter().map(|argument| argument.to_string_lossy().into_owned()));
        let exec = start_exec(&self.docker, self.container.id(), command, environment).await?;

        // The script prints the process id as its first line.
        let Attached { stdin, stdout } = into_attached(exec.streams)?;
        let mut stdout = BufReader::new(stdout);
        let mut pid = String::new();
        stdout.read_line(&mut pid).await.map_err(|error| DockerError::Lost(error.to_string()))?;

        let attached = Attached { stdin, stdout: Box::pin(stdout) };
        // Forward our signals to the command until its output ends.
        let mut output_end = pin!(self.follow_output(attached, conversation));
        loop {
            tokio::select! {
                result = &mut output_end => break result?,
                signal = signals.next() => self.send_signal(signal, pid.trim()).await?,
            }
        }

        self.wait_for_exit_code(&exec.id).await
    }

    async fn send_signal(&self, signal: &str, pid: &str) -> Result<(), DockerError> {
        let kill = ["/bin/sh", "-c", r#"kill -s "$0" "$1""#, signal, pid];
        let command = kill.map(String::from).to_vec();
        start_exec(&self.docker, self.container.id(), command, Vec::new()).await?;
        Ok(())
    }

    /// Hands the command's streams to the conversation, or else copies its output to our standard
    /// output. Returns when the output ends.
    async fn follow_output(
        &self,
        command: Attached,
        conversation: Option<Conversation>,
    ) -> Result<(), DockerError> {
        if let Some(Conversation { converse, .. }) = conversation {
            let agent_command = ["redis-conformance", "__agent"].map(String::from).to_vec();
            let exec =
                start_exec(&self.docker, self.container.id(), agent_command, Vec::new()).await?;
            let agent = into_attached(exec.streams)?;
            return converse(command, agent)
                .await
                .map_err(|error| DockerError::Here(io::Error::other(format!("{error:#}"))));
        }

        let mut output = ReaderStream::new(command.stdout);
        while let Some(bytes) =
            output.try_next().await.map_err(|error| DockerError::Lost(error.to_string()))?
        {
            forward_output(&bytes, &mut io::stdout()).map_err(DockerError::Here)?;
        }
        Ok(())
    }

    /// Returns the command's environment as `NAME=value` entries.
    ///
    /// From this process it inherits the variables that are always forwarded and those named in
    /// `inherited_names`. It also gets the container's id and the `extra` variables.
    pub(super) fn environment(
        &self,
        inherited_names: &[String],
        extra: &[(String, String)],
    ) -> Vec<String> {
        let mut variables = Vec::new();
        for (name, value) in env::vars_os() {
            if let Ok(name) = name.into_string()
                && let Ok(value) = value.into_string()
                && (is_always_forwarded(&name) || inherited_names.contains(&name))
            {
                variables.push((name, value));
            }
        }

        let short_id: String = self.container.id().chars().take(SHORT_ID_LENGTH).collect();
        variables.push((IN_DOCKER_VARIABLE.to_owned(), short_id));
        variables.extend_from_slice(extra);
        variables.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    /// Returns the exit code of a command whose output has ended.
    async fn wait_for_exit_code(&self, exec_id: &str) -> Result<u8, DockerError> {
        let code = Until::within(EXIT_CODE_TIMEOUT)
            .met("Docker to note the exit code", || self.poll_exit_code(exec_id))
            .await?;

        match u8::try_from(code) {
            Ok(KILLED_EXIT_CODE) | Err(_) => {
                Err(DockerError::Lost("its processes were killed".into()))
            }
            Ok(code) => Ok(code),
        }
    }

    async fn poll_exit_code(&self, exec_id: &str) -> Result<Look<i64>, DockerError> {
        let exec = self
            .docker
            .inspect_exec(exec_id)
            .await
            .map_err(|error| DockerError::Lost(error.to_string()))?;
        match exec.exit_code {
            Some(code) if exec.running != Some(true) => Ok(Look::Ready(code)),
            _ => Ok(Look::NotYet("it still runs".into())),
        }
    }

    /// Copies a file, or the contents of a folder, from the container to the same path on this
    /// machine. Files that the command did not write are left unchanged, and so are the `protected`
    /// paths.
    pub(super) async fn copy_out(
        &self,
        path: &Path,
        protected: &[PathBuf],
    ) -> Result<(), DockerError> {
        let unwritable = |cause| DockerError::Unwritable { path: path.to_path_buf(), cause };
        let mut source = files::path_in_container(path).map_err(unwritable)?;
        if path.is_dir() {
            // With a final `.`, Docker sends the contents of the folder and not the folder itself.
            source.push(".");
        }

        let options =
            DownloadFromContainerOptionsBuilder::new().path(&source.to_string_lossy()).build();
        let mut stream = self.docker.download_from_container(self.container.id(), Some(options));
        let mut archive = tempfile::tempfile().map_err(unwritable)?;
        loop {
            match stream.try_next().await {
                Ok(Some(bytes)) => archive.write_all(&bytes).map_err(unwritable)?,
                Ok(None) => return files::unpack(archive, path, protected).map_err(unwritable),
                // The command did not write this path.
                Err(BollardError::DockerResponseServerError { status_code: 404, .. }) => {
                    return Ok(());
                }
                Err(error) => {
                    return Err(DockerError::from_request(
                        "to copy files from the container",
                        error,
                    ));
                }
            }
        }
    }

    /// Removes the container, which ends all of its processes.
    pub(super) async fn remove(self) -> Result<(), DockerError> {
        self.container.rm().await.map_err(|error| DockerError::Lost(error.to_string()))
    }
}

/// Starts a container that runs [`MAIN_SCRIPT`].
async fn start_container(
    image: &str,
    with_sys_admin: bool,
) -> Result<ContainerAsync<GenericImage>, DockerError> {
    let (name, tag) = image.rsplit_once(':').unwrap_or((image, "latest"));
    let request = GenericImage::new(name, tag)
        .with_entrypoint("/bin/sh")
        .with_cmd(["-c", MAIN_SCRIPT])
        .with_label(CONTAINER_LABEL, redis_conformance_base::build::version())
        .with_working_dir(env::current_dir().map_err(DockerError::Here)?.to_string_lossy())
        .with_security_opt("seccomp=unconfined")
        .with_security_opt("apparmor=unconfined")
        .with_host_config_modifier(move |host| {
            host.cap_add = with_sys_admin.then(|| vec!["SYS_ADMIN".into()]);
            host.auto_remove = Some(true);
            host.publish_all_ports = Some(false);
            // Docker's command line calls these two settings `systempaths=unconfined`.
            host.masked_paths = Some(Vec::new());
            host.readonly_paths = Some(Vec::new());
        });

    match request.start().await {
        Ok(container) => Ok(container),
        Err(error) => {
            // Connect again only as a check. If Docker has stopped in the meantime, that fails with
            // a better message.
            super::connect().await?;
            Err(DockerError::not_started(&error))
        }
    }
}

/// Starts a command in the container, attached to its standard input, output and error.
async fn start_exec(
    docker: &Docker,
    container_id: &str,
    command: Vec<String>,
    environment: Vec<String>,
) -> Result<StartedExec, DockerError> {
    let refused = |error| DockerError::from_request("to start a command in the container", error);
    let config = ExecConfig {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        env: Some(environment),
        cmd: Some(command),
        ..ExecConfig::default()
    };

    let id = docker.create_exec(container_id, config).await.map_err(refused)?.id;
    let streams = docker.start_exec(&id, None::<StartExecOptions>).await.map_err(refused)?;
    Ok(StartedExec { id, streams })
}

/// Returns the standard input and output of a command. Its standard error is forwarded to ours.
fn into_attached(streams: StartExecResults) -> Result<Attached, DockerError> {
    let StartExecResults::Attached { output, input } = streams else {
        return Err(DockerError::Lost("it prints nothing".into()));
    };

    // Docker sends both outputs in one stream. A chunk of standard error is written out at once,
    // and an empty chunk takes its place, which the reader skips.
    let stdout = output.map(|chunk| match chunk.map_err(io::Error::other)? {
        LogOutput::StdErr { message } => {
            forward_output(&message, &mut io::stderr()).map(|()| Default::default())
        }
        other => Ok(other.into_bytes()),
    });
    Ok(Attached { stdin: input, stdout: Box::pin(StreamReader::new(stdout)) })
}

/// Writes and flushes a chunk of the command's output. A closed pipe is not an error.
fn forward_output(bytes: &[u8], destination: &mut dyn Write) -> io::Result<()> {
    match destination.write_all(bytes).and_then(|()| destination.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

/// Whether an environment variable configures this program, its output, or a proxy for registries.
fn is_always_forwarded(name: &str) -> bool {
    const FORWARDED: [&str; 5] = ["NO_COLOR", "COLUMNS", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];

    let name = name.to_ascii_uppercase();
    name.starts_with("REDIS_CONFORMANCE_") || FORWARDED.contains(&name.as_str())
}
