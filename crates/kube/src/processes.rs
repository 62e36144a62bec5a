//! Runs commands in a scenario's containers and reads their logs, through the Kubernetes API.
//!
//! A scenario may cut the power of the cluster's nodes, including the API server. That closes no
//! connection, so the output of an attached command and a streamed log also end when the token
//! `power_cut` is cancelled.

use super::{
    error::cluster_failure,
    scenario::{ClusterScenario, ContainerOnNode},
};
use anyhow::anyhow;
use futures::{AsyncBufReadExt as _, StreamExt as _, TryStreamExt as _, future::OptionFuture};
use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Status};
use kube::{
    Api,
    api::{AttachParams, AttachedProcess, LogParams},
};
use redis_conformance_base::wait::at_most;
use redis_conformance_manifest::{ObjectKey, json};
use redis_conformance_target::{
    Attached, ContainerRef, ExecOutput, Target as _, TargetError, status::ContainerStatus,
};
use serde_json::Value;
use std::{
    io,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio_util::{io::StreamReader, sync::WaitForCancellationFutureOwned};

/// How long a command may take. One that takes longer is assumed to hang on a frozen process or a
/// lost node.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);
/// The buffer for each stream of a command. The `kube` crate's default is a kilobyte, and one task
/// serves all streams, so one slow reader would block the others.
const STREAM_BUFFER_BYTES: usize = 1 << 20;
const MAX_LOG_BYTES: i64 = 16 << 20;

const HTTP_BAD_REQUEST: u16 = 400;
// The exit codes of a shell that cannot start a command.
const EXIT_NOT_EXECUTABLE: i32 = 126;
const EXIT_NOT_FOUND: i32 = 127;

impl ClusterScenario {
    /// Returns the API for pods in the container's namespace.
    fn pod_api(&self, container: &ContainerRef) -> Result<Api<Pod>, TargetError> {
        let namespace = self
            .namespace_on_cluster(&container.namespace)
            .ok_or_else(|| TargetError::Missing(container.to_string()))?;
        Ok(Api::namespaced(self.cluster.client.clone(), &namespace))
    }

    /// Starts a command with its stdout attached, and the other streams that `streams` enables.
    async fn begin_command(
        &self,
        container: &ContainerRef,
        command: &[&str],
        streams: AttachParams,
    ) -> Result<AttachedProcess, TargetError> {
        // This fails with a clear error if the container is not running. The exec would fail too,
        // but would only report that the connection was not upgraded.
        self.running_pod(container).await?;

        let parameters = streams
            .container(&container.container)
            .stdout(true)
            .max_stdin_buf_size(STREAM_BUFFER_BYTES)
            .max_stdout_buf_size(STREAM_BUFFER_BYTES)
            .max_stderr_buf_size(STREAM_BUFFER_BYTES);
        self.pod_api(container)?
            .exec(&container.pod, command.iter().copied(), &parameters)
            .await
            .map_err(|error| command_error(container, command, error))
    }

    /// Runs a command and waits for it to exit, for at most [`COMMAND_TIMEOUT`].
    pub(super) async fn run_command(
        &self,
        container: &ContainerRef,
        command: &[&str],
        stdin: &[u8],
    ) -> Result<ExecOutput, TargetError> {
        let waiting_for = format!("the end of {}", command.first().copied().unwrap_or_default());
        let execution = self.run_without_timeout(container, command, stdin);

        let Some(result) = at_most(COMMAND_TIMEOUT, &waiting_for, execution).await else {
            let cause = anyhow!("it has not ended within {} s", COMMAND_TIMEOUT.as_secs());
            return Err(command_error(container, command, cause));
        };
        result
    }

    /// Runs a command, feeds it `stdin`, and collects its output and exit code.
    async fn run_without_timeout(
        &self,
        container: &ContainerRef,
        command: &[&str],
        stdin: &[u8],
    ) -> Result<ExecOutput, TargetError> {
        let streams = AttachParams::default().stdin(!stdin.is_empty()).stderr(true);
        let mut process = self.begin_command(container, command, streams).await?;

        let mut stdin_pipe = process.stdin();
        let stdout_pipe = process.stdout();
        let stderr_pipe = process.stderr();
        let (write_result, stdout, stderr, status) = tokio::join!(
            write_input(stdin_pipe.as_mut(), stdin),
            read_output(stdout_pipe),
            read_output(stderr_pipe),
            OptionFuture::from(process.take_status())
        );

        let io_error = |error: io::Error| command_error(container, command, error);
        write_result.map_err(io_error)?;
        let stdout = stdout.map_err(io_error)?;
        let mut stderr = stderr.map_err(io_error)?;

        // The API server sends a status as its last message, once the command has ended.
        let Some(status) = status.flatten() else {
            let cause = anyhow!("the connection broke before the command had ended");
            return Err(command_error(container, command, cause));
        };
        let Some((code, runtime_message)) = exit_code(&status) else {
            let cause = anyhow!("{}", status_message(&status));
            return Err(command_error(container, command, cause));
        };
        stderr.extend_from_slice(runtime_message.as_bytes());
        Ok(ExecOutput { code, stdout, stderr })
    }

    /// Starts a command and returns its stdin and stdout.
    pub(super) async fn attach_command(
        &self,
        container: &ContainerRef,
        command: &[&str],
    ) -> Result<Attached, TargetError> {
        let streams = AttachParams::default().stdin(true).stderr(false);
        let mut process = self.begin_command(container, command, streams).await?;
        let (Some(stdin), Some(stdout)) = (process.stdin(), process.stdout()) else {
            return Err(cluster_failure(
                format!("starting {} in {container}", command.join(" ")),
                anyhow!("it has neither input nor output"),
            ));
        };

        let power_cut = Box::pin(self.state().power_cut.clone().cancelled_owned());
        let stdout = AttachedOutput { inner: Box::pin(stdout), power_cut, _process: process };
        Ok(Attached { stdin: Box::pin(stdin), stdout: Box::pin(stdout) })
    }

    /// Returns the container's log, or that of its previous run. If the kubelet has lost the
    /// previous log, returns the copy from [`Self::record_log`].
    pub(super) async fn read_logs(
        &self,
        container: &ContainerRef,
        previous: bool,
    ) -> Result<Vec<u8>, TargetError> {
        let parameters = LogParams {
            container: Some(container.container.clone()),
            previous,
            limit_bytes: Some(MAX_LOG_BYTES),
            ..LogParams::default()
        };

        match self.pod_api(container)?.logs(&container.pod, &parameters).await {
            Ok(text) => Ok(text.into_bytes()),
            Err(kube::Error::Api(status)) if is_log_missing(&status) => {
                if previous && let Some(log) = self.recorded_log(container) {
                    return Ok(log);
                }
                Err(TargetError::Missing(status.message.clone()))
            }
            Err(error) => Err(cluster_failure(format!("reading the log of {container}"), error)),
        }
    }

    fn recorded_log(&self, container: &ContainerRef) -> Option<Vec<u8>> {
        let recording = self.state().recorded_logs.get(container).cloned()?;
        let log = recording.lock().unwrap_or_else(PoisonError::into_inner);
        Some(log.clone())
    }

    /// Streams the log of a running container. The kubelet keeps the file open, so deleting the pod
    /// does not cut the stream short.
    pub(super) async fn stream_logs(
        &self,
        container: &ContainerRef,
    ) -> Result<Pin<Box<dyn AsyncRead + Send>>, TargetError> {
        // Fails unless the container is running.
        self.running_pod(container).await?;

        let parameters = follow_parameters(container);
        let log = match self.pod_api(container)?.log_stream(&container.pod, &parameters).await {
            Ok(log) => log,
            Err(kube::Error::Api(status)) if is_log_missing(&status) => {
                return Err(TargetError::Missing(status.message.clone()));
            }
            Err(error) => {
                return Err(cluster_failure(format!("following the log of {container}"), error));
            }
        };

        // Turn the reader into a stream of lines, which a power cut can end.
        let log: Pin<Box<dyn futures::AsyncBufRead + Send>> = Box::pin(log);
        let lines = futures::stream::try_unfold(log, |mut log| async move {
            let mut line = Vec::new();
            let length = log.read_until(b'\n', &mut line).await?;
            let is_end_of_log = length == 0;
            if is_end_of_log {
                return Ok(None);
            }
            Ok::<_, io::Error>(Some((io::Cursor::new(line), log)))
        });
        let power_cut = self.state().power_cut.clone().cancelled_owned();
        Ok(Box::pin(StreamReader::new(lines.take_until(power_cut).fuse())))
    }

    /// Records a container's log in the background until the container exits. A kubelet may discard
    /// the log of an exited container before a step asks for it.
    pub(super) async fn record_log(&self, container: &ContainerRef) -> Result<(), TargetError> {
        let parameters = follow_parameters(container);
        let stream = self.pod_api(container)?.log_stream(&container.pod, &parameters).await;
        let stream =
            stream.map_err(|error| cluster_failure(format!("listening to {container}"), error))?;

        let recording = Arc::new(Mutex::new(Vec::new()));
        self.state().recorded_logs.insert(container.clone(), Arc::clone(&recording));
        tokio::spawn(async move {
            let mut lines = stream.lines();
            // The stream ends when the container exits. If it breaks, the lines so far are kept.
            while let Ok(Some(line)) = lines.try_next().await {
                let mut log = recording.lock().unwrap_or_else(PoisonError::into_inner);
                log.extend_from_slice(line.as_bytes());
                log.push(b'\n');
            }
        });
        Ok(())
    }

    /// Returns the container's pod. Fails with [`TargetError::Missing`] unless the container is
    /// running.
    pub(super) async fn running_pod(&self, container: &ContainerRef) -> Result<Value, TargetError> {
        let key = ObjectKey {
            kind: "Pod".into(),
            namespace: container.namespace.clone(),
            name: container.pod.clone(),
        };
        self.get(&key)
            .await?
            .filter(|pod| is_running(pod, &container.container))
            .ok_or_else(|| TargetError::Missing(format!("running container {container}")))
    }

    /// Returns the name of the node that runs the container, and the container's ID on that node.
    pub(super) async fn container_on_node(
        &self,
        container: &ContainerRef,
    ) -> Result<ContainerOnNode, TargetError> {
        let pod = self.running_pod(container).await?;
        let status = ContainerStatus::for_container(&pod, &container.container);

        // The status has the ID in the form `containerd://<id>`.
        if let Some((_runtime, id)) = status.id.rsplit_once("://")
            && let Some(node) = pod["spec"]["nodeName"].as_str()
        {
            return Ok(ContainerOnNode { node: node.to_owned(), id: id.to_owned() });
        }
        Err(TargetError::Missing(format!("node of {container}")))
    }
}

fn is_running(pod: &Value, container: &str) -> bool {
    let mut ephemeral = json::list(pod, "/status/ephemeralContainerStatuses").iter();
    ContainerStatus::for_container(pod, container).is_running()
        || ephemeral
            .any(|status| status["name"] == container && json::has(status, "/state/running"))
}

fn command_error(
    container: &ContainerRef,
    command: &[&str],
    cause: impl Into<anyhow::Error>,
) -> TargetError {
    cluster_failure(format!("running {} in {container}", command.join(" ")), cause)
}

fn follow_parameters(container: &ContainerRef) -> LogParams {
    LogParams { container: Some(container.container.clone()), follow: true, ..LogParams::default() }
}

/// Whether the API server's error means that it has no such log.
fn is_log_missing(status: &kube::core::Status) -> bool {
    status.code == HTTP_BAD_REQUEST || status.is_not_found()
}

/// Writes `input` to a command's stdin, if that is attached, and shuts the pipe down.
async fn write_input(pipe: Option<&mut (impl AsyncWrite + Unpin)>, input: &[u8]) -> io::Result<()> {
    let Some(pipe) = pipe else { return Ok(()) };
    // A failed write is not an error, because a command need not read its input.
    if pipe.write_all(input).await.is_err() {
        return Ok(());
    }
    pipe.shutdown().await
}

/// Reads a command's stdout or stderr to the end. The result is empty if it is not attached.
async fn read_output(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(&mut output).await?;
    }
    Ok(output)
}

/// The stdout of a command. It keeps the command running until it is dropped, and reports the end
/// of the stream when the cluster loses power.
struct AttachedOutput<R> {
    inner: Pin<Box<R>>,
    /// Needed because a machine that loses power does not close its connections.
    power_cut: Pin<Box<WaitForCancellationFutureOwned>>,
    _process: AttachedProcess,
}

impl<R: AsyncRead> AsyncRead for AttachedOutput<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.power_cut.as_mut().poll(context).is_ready() {
            // A read that adds no bytes to the buffer means the end of the stream.
            return Poll::Ready(Ok(()));
        }
        self.inner.as_mut().poll_read(context, buffer)
    }
}

fn status_message(status: &Status) -> &str {
    status.message.as_deref().unwrap_or("the API server tells no reason")
}

/// Converts the final status of an exec to an exit code and a message for stderr.
///
/// A command that cannot be started gets the exit code that a shell would give, and the container
/// runtime's message. Returns `None` if the runtime failed for another reason.
fn exit_code(status: &Status) -> Option<(i32, String)> {
    if status.status.as_deref() == Some("Success") {
        return Some((0, String::new()));
    }
    if let Some(code) = reported_exit_code(status) {
        return Some((code, String::new()));
    }

    let message = status_message(status);
    let is_not_found = message.contains("executable file not found")
        || message.contains("no such file or directory");
    if is_not_found {
        return Some((EXIT_NOT_FOUND, message.to_owned()));
    }
    if message.contains("permission denied") {
        return Some((EXIT_NOT_EXECUTABLE, message.to_owned()));
    }
    None
}

/// Returns the exit code that the status lists among the causes of a failure.
fn reported_exit_code(status: &Status) -> Option<i32> {
    let causes = status.details.as_ref()?.causes.as_ref()?;
    causes
        .iter()
        .filter(|cause| cause.reason.as_deref() == Some("ExitCode"))
        .find_map(|cause| cause.message.as_deref()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case::success(json!({ "status": "Success" }), Some(0))]
    #[case::its_own_code(json!({ "status": "Failure", "reason": "NonZeroExitCode", "details": { "causes": [{ "reason": "ExitCode", "message": "3" }] } }), Some(3))]
    #[case::no_such_program(json!({ "status": "Failure", "message": "exec: \"no\": executable file not found in $PATH" }), Some(127))]
    #[case::not_permitted(json!({ "status": "Failure", "message": "exec /data: permission denied" }), Some(126))]
    #[case::the_runtime_itself_fails(json!({ "status": "Failure", "message": "cannot exec in a stopped container" }), None)]
    fn a_status_stands_for_an_exit_code(#[case] status: Value, #[case] expected: Option<i32>) {
        let status: Status = serde_json::from_value(status).expect("a status");
        assert_eq!(exit_code(&status).map(|(code, _)| code), expected);
    }
}
