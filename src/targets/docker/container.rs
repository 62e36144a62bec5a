//! One container: it lives as long as this process does, and runs one command.

use super::{DockerError, INSIDE, LABEL, Signals, files};
use crate::{
    base::wait::{Look, Until},
    targets::{Attached, image_store::STANDS_FOR},
};
use futures::{StreamExt as _, TryStreamExt as _, future::LocalBoxFuture};
use std::{
    env,
    ffi::OsString,
    fs::File,
    io::{self, Write},
    path::Path,
    pin::pin,
    time::Duration,
};
use testcontainers::{
    ContainerAsync, GenericImage, ImageExt as _,
    bollard::{
        Docker, body_try_stream,
        container::LogOutput,
        errors::Error as Refusal,
        exec::{StartExecOptions, StartExecResults},
        models::ExecConfig,
        query_parameters::{DownloadFromContainerOptionsBuilder, UploadToContainerOptionsBuilder},
    },
    runners::AsyncRunner as _,
};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio_util::{
    io::{ReaderStream, StreamReader},
    sync::CancellationToken,
};

/// The first process reads from a pipe, and ends when nobody holds the other end any more. The
/// first process to start makes the pipe.
const FIRST: &str = "mkfifo -m 600 /leash 2>/dev/null; exec cat /leash";
/// Holds the other end until its input ends, which Docker closes when this process is gone, however
/// it ended. It first prints `yes` if Docker's kernel gives user namespaces only to processes with
/// `CAP_SYS_ADMIN`, as Ubuntu's does.
const LEASH: &str = r#"cd /proc/sys/kernel
case $(cat apparmor_restrict_unprivileged_userns 2>/dev/null)/$(cat unprivileged_userns_clone 2>/dev/null) in 1/* | */0) echo yes ;; *) echo no ;; esac
mkfifo -m 600 /leash 2>/dev/null; exec cat >/leash"#;
/// Says its number, by which signals reach the command. Images that came along are there for it
/// first.
const COMMAND: &str = r#"echo $$
if [ -e /redis-conformance-images ]; then redis-conformance images load /redis-conformance-images >/dev/null; fi
exec "$@""#;

/// A caller that takes over the standard input and output of a command.
pub(crate) struct Conversation {
    /// Cancelled when the caller has gone.
    pub(crate) abandoned: CancellationToken,
    pub(crate) converse: Converse,
}

/// Talks to a command until its output ends. The second argument is a traffic agent in the
/// container, which reaches the command's ports.
type Converse = Box<dyn FnOnce(Attached, Attached) -> LocalBoxFuture<'static, anyhow::Result<()>>>;

/// A running container of ours.
pub(super) struct Container {
    docker: Docker,
    container: ContainerAsync<GenericImage>,
    _leash: StartExecResults,
}

impl Container {
    /// Starts a container that ends with this process.
    ///
    /// # Errors
    /// When Docker refuses.
    pub(super) async fn start(docker: Docker, image: &str) -> Result<Self, DockerError> {
        let (container, needs_admin) = Self::create(docker.clone(), image, false).await?;
        if !needs_admin {
            return Ok(container);
        }
        container.remove().await?;
        Ok(Self::create(docker, image, true).await?.0)
    }

    /// Also returns whether user namespaces need `CAP_SYS_ADMIN` there. Pods never get it: they run
    /// inside such a namespace.
    async fn create(
        docker: Docker,
        image: &str,
        with_admin: bool,
    ) -> Result<(Self, bool), DockerError> {
        let (name, tag) = image.rsplit_once(':').unwrap_or((image, "latest"));
        let request = GenericImage::new(name, tag)
            .with_entrypoint("/bin/sh")
            .with_cmd(["-c", FIRST])
            .with_label(LABEL, crate::base::build::VERSION)
            .with_working_dir(env::current_dir().map_err(DockerError::Here)?.to_string_lossy())
            .with_security_opt("seccomp=unconfined")
            .with_security_opt("apparmor=unconfined")
            .with_host_config_modifier(move |host| {
                host.cap_add = with_admin.then(|| vec!["SYS_ADMIN".into()]);
                host.auto_remove = Some(true);
                host.publish_all_ports = Some(false);
                // What the command line calls systempaths=unconfined.
                host.masked_paths = Some(Vec::new());
                host.readonly_paths = Some(Vec::new());
            });
        let container = match request.start().await {
            Ok(container) => container,
            Err(error) => {
                // If Docker has stopped meanwhile, that is the cause.
                super::connect().await?;
                return Err(DockerError::not_started(&error));
            }
        };
        let mut leash = attach(
            &docker,
            container.id(),
            ["/bin/sh", "-c", LEASH].map(String::from).to_vec(),
            Vec::new(),
        )
        .await?
        .1;
        let StartExecResults::Attached { output, .. } = &mut leash else {
            return Err(DockerError::Lost("it prints nothing".into()));
        };
        let answer =
            output.try_next().await.map_err(|error| DockerError::Lost(error.to_string()))?;
        let needs_admin = answer.is_some_and(|answer| answer.as_ref() == b"yes\n");
        Ok((Self { docker, container, _leash: leash }, needs_admin))
    }

    /// Those of the images that Docker has, as one archive.
    pub(super) async fn images(&self, names: &[String]) -> Result<Option<File>, DockerError> {
        let mut there = Vec::new();
        // What Docker saves by its digest has no name.
        for name in names.iter().filter(|name| !name.contains('@')) {
            match self.docker.inspect_image(name).await {
                // What was made to stand for an image is not that image.
                Ok(image)
                    if image
                        .config
                        .as_ref()
                        .and_then(|config| config.labels.as_ref())
                        .is_some_and(|labels| {
                            labels.get(STANDS_FOR).is_some_and(|label| {
                                crate::targets::image_store::Docker::is_stand_in(name, label)
                            })
                        }) => {}
                Ok(_) => there.push(name.as_str()),
                // It comes from its registry.
                Err(Refusal::DockerResponseServerError { status_code: 400 | 404, .. }) => {}
                Err(error) => return Err(DockerError::of("to look for an image", error)),
            }
        }
        if there.is_empty() {
            return Ok(None);
        }
        let mut archive = tempfile::tempfile().map_err(DockerError::Here)?;
        let mut stream = self.docker.export_images(&there);
        while let Some(bytes) =
            stream.try_next().await.map_err(|error| DockerError::of("to give its images", error))?
        {
            archive.write_all(&bytes).map_err(DockerError::Here)?;
        }
        Ok(Some(archive))
    }

    /// Unpacks an archive at the root.
    pub(super) async fn bring(&self, archive: File) -> Result<(), DockerError> {
        let stream = ReaderStream::new(tokio::fs::File::from_std(archive));
        let options = UploadToContainerOptionsBuilder::new().path("/").build();
        let sent = self
            .docker
            .upload_to_container(self.container.id(), Some(options), body_try_stream(stream))
            .await;
        sent.map_err(|error| DockerError::of("to copy files into the container", error))
    }

    /// Runs this program there, passes on what it writes and the signals that come here, and gives
    /// its exit code.
    pub(super) async fn command(
        &self,
        arguments: &[OsString],
        environment: Vec<String>,
        conversation: Option<Conversation>,
        signals: &mut Signals,
    ) -> Result<u8, DockerError> {
        let script = if conversation.is_some() {
            COMMAND.to_owned()
        } else {
            format!("{COMMAND} <{}", files::INPUT)
        };
        let words = ["/bin/sh", "-c", &script, "sh", "redis-conformance"].map(String::from);
        let arguments = arguments.iter().map(|argument| argument.to_string_lossy().into_owned());
        let (id, attached) = attach(
            &self.docker,
            self.container.id(),
            words.into_iter().chain(arguments).collect(),
            environment,
        )
        .await?;
        let Attached { stdin, stdout } = streams(attached)?;
        let mut stdout = BufReader::new(stdout);
        let mut pid = String::new();
        stdout.read_line(&mut pid).await.map_err(|error| DockerError::Lost(error.to_string()))?;
        let mut followed =
            pin!(self.follow(Attached { stdin, stdout: Box::pin(stdout) }, conversation));
        loop {
            tokio::select! {
                ended = &mut followed => break ended?,
                name = signals.next() => {
                    let kill = ["/bin/sh", "-c", r#"kill -s "$0" "$1""#, name, pid.trim()].map(String::from).to_vec();
                    attach(&self.docker, self.container.id(), kill, Vec::new()).await?;
                }
            }
        }
        self.code(&id).await
    }

    /// Returns at the end of the command's output.
    async fn follow(
        &self,
        command: Attached,
        conversation: Option<Conversation>,
    ) -> Result<(), DockerError> {
        if let Some(Conversation { converse, .. }) = conversation {
            let words = ["redis-conformance", "__agent"].map(String::from).to_vec();
            let agent =
                streams(attach(&self.docker, self.container.id(), words, Vec::new()).await?.1)?;
            return converse(command, agent)
                .await
                .map_err(|error| DockerError::Here(io::Error::other(format!("{error:#}"))));
        }
        let mut output = ReaderStream::new(command.stdout);
        while let Some(bytes) =
            output.try_next().await.map_err(|error| DockerError::Lost(error.to_string()))?
        {
            pass_on(&bytes, &mut io::stdout()).map_err(DockerError::Here)?;
        }
        Ok(())
    }

    /// What of this process's environment the command needs: settings of ours, and how to reach
    /// registries. `more` is added to it.
    pub(super) fn environment(
        &self,
        variables: &[String],
        more: &[(String, String)],
    ) -> Vec<String> {
        let goes = |name: &str| {
            let name = name.to_ascii_uppercase();
            name.starts_with("REDIS_CONFORMANCE_")
                || ["NO_COLOR", "COLUMNS", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"]
                    .contains(&name.as_str())
        };
        let texts = env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let inside = (INSIDE.to_owned(), self.container.id().chars().take(12).collect());
        texts
            .filter(|(name, _)| goes(name) || variables.contains(name))
            .chain([inside])
            .chain(more.iter().cloned())
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }

    /// The exit code of a command whose output has ended.
    async fn code(&self, id: &str) -> Result<u8, DockerError> {
        // Docker notes the end a moment after the output's.
        let code =
            Until::within(Duration::from_secs(10)).met("Docker to note the exit code", || async {
                let about = self
                    .docker
                    .inspect_exec(id)
                    .await
                    .map_err(|error| DockerError::Lost(error.to_string()))?;
                Ok::<_, DockerError>(match about.exit_code {
                    Some(code) if about.running != Some(true) => Look::Ready(code),
                    _ => Look::NotYet("it still runs".into()),
                })
            });
        match u8::try_from(code.await?) {
            // Our program never ends so by itself.
            Ok(137) | Err(_) => Err(DockerError::Lost("its processes were killed".into())),
            Ok(code) => Ok(code),
        }
    }

    /// Copies a file or the contents of a folder from there to the same path here. What the command
    /// did not write stays as it is here.
    pub(super) async fn fetch(&self, path: &Path) -> Result<(), DockerError> {
        let unwritable = |cause| DockerError::Unwritable { path: path.to_path_buf(), cause };
        let there = files::place(path).map_err(unwritable)?;
        let there = if path.is_dir() { there.join(".") } else { there };
        let options =
            DownloadFromContainerOptionsBuilder::new().path(&there.to_string_lossy()).build();
        let mut stream = self.docker.download_from_container(self.container.id(), Some(options));
        let mut archive = tempfile::tempfile().map_err(unwritable)?;
        loop {
            match stream.try_next().await {
                Ok(Some(bytes)) => archive.write_all(&bytes).map_err(unwritable)?,
                Ok(None) => return files::unpack(archive, path).map_err(unwritable),
                Err(Refusal::DockerResponseServerError { status_code: 404, .. }) => return Ok(()),
                Err(error) => {
                    return Err(DockerError::of("to copy files from the container", error));
                }
            }
        }
    }

    /// Removes the container with all that runs in it.
    pub(super) async fn remove(self) -> Result<(), DockerError> {
        self.container.rm().await.map_err(|error| DockerError::Lost(error.to_string()))
    }
}

/// Starts a command in the container, attached to all its streams; its id comes with them.
async fn attach(
    docker: &Docker,
    container: &str,
    words: Vec<String>,
    environment: Vec<String>,
) -> Result<(String, StartExecResults), DockerError> {
    let refused = |error| DockerError::of("to start a command in the container", error);
    let config = ExecConfig {
        attach_stdin: Some(true),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        env: Some(environment),
        cmd: Some(words),
        ..ExecConfig::default()
    };
    let id = docker.create_exec(container, config).await.map_err(refused)?.id;
    let attached = docker.start_exec(&id, None::<StartExecOptions>).await.map_err(refused)?;
    Ok((id, attached))
}

/// The standard input and output of a command. Its standard error goes to ours.
fn streams(started: StartExecResults) -> Result<Attached, DockerError> {
    let StartExecResults::Attached { output, input } = started else {
        return Err(DockerError::Lost("it prints nothing".into()));
    };
    let stdout = output.map(|written| match written.map_err(io::Error::other)? {
        LogOutput::StdErr { message } => {
            pass_on(&message, &mut io::stderr()).map(|()| Default::default())
        }
        other => Ok(other.into_bytes()),
    });
    Ok(Attached { stdin: input, stdout: Box::pin(StreamReader::new(stdout)) })
}

/// Writes what the command wrote; a reader who has gone away is no error.
fn pass_on(bytes: &[u8], to: &mut dyn Write) -> io::Result<()> {
    match to.write_all(bytes).and_then(|()| to.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}
