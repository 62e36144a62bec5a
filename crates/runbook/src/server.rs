//! The server side of the built-in tools, which replace `kubectl` and other programs in the shell
//! blocks of a runbook.
//!
//! It listens on a Unix socket in a private directory. Each call of a tool is one connection. The
//! server runs the call's verb, such as `apply`, on the target. `wire.rs` describes the frames that
//! both sides exchange.

use super::{
    kubectl::short_path,
    output::BoundedOutput,
    scope::ToolScope,
    tools::BuiltInTool,
    verbs::{self, CallError, ContainerEffects, ToolCall},
    wire::{self, CallHeader, FrameTag, HEAD_LENGTH, MAX_FRAME_LENGTH, SOCKET_FILE},
};
use redis_conformance_target::{Applied, Target, TargetError, Unsupported};
use std::{
    fmt, fs, io,
    os::unix::{
        fs::{DirBuilderExt, symlink},
        net,
    },
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{
        UnixListener, UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
    task::{JoinHandle, JoinSet},
};

/// The number of output frames that may wait to be sent to the caller.
const OUTPUT_QUEUE_LENGTH: usize = 16;
/// The number of input chunks that may wait for the verb to read them.
const INPUT_QUEUE_LENGTH: usize = 4;

/// One call of `kubectl`, or of another built-in tool, that a runbook made.
#[derive(Clone, Debug)]
pub struct KubectlCall {
    /// The name by which the tool was called.
    pub(crate) program: String,
    /// The arguments, without the program's name.
    pub argv: Vec<String>,
    /// The caller's working directory.
    #[doc(hidden)]
    pub cwd: PathBuf,
    /// The exit code. `None` if the caller disconnected before the call finished.
    pub code: Option<u8>,
    /// How long it took.
    pub took: Duration,
    /// Its standard error. If that is long, a note replaces the middle.
    pub stderr: String,
    /// Set if the call failed for a reason that is not the runbook's fault.
    pub trouble: Option<Trouble>,
    /// The target's report on the objects that the call applied, if it applied any.
    pub applied: Applied,
    /// The containers that the call stopped, started or ran a command in.
    pub container_effects: ContainerEffects,
}

/// A reason for a call to fail although the runbook may be correct. The step must then not report
/// that the runbook does not work.
#[derive(Clone, Debug)]
pub enum Trouble {
    /// The target lacks a capability.
    Unsupported(Unsupported),
    /// The built-in `kubectl` does not support the verb or flag that the string names.
    NotCarriedOut(String),
    /// The target or this machine does not work, or the call was refused. Holds the reason.
    Broken(String),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsupported(unsupported) => unsupported.fmt(f),
            Self::NotCarriedOut(verb_or_flag) => {
                write!(f, "{verb_or_flag} is not supported by the built-in kubectl")
            }
            Self::Broken(causes) => f.write_str(causes),
        }
    }
}

impl fmt::Display for KubectlCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} → ", self.program, self.argv.join(" "))?;
        match self.code {
            Some(code) => write!(f, "{code}")?,
            None => f.write_str("its caller went away")?,
        }
        write!(f, " after {:.1?}", self.took)?;
        if self.stderr.is_empty() { Ok(()) } else { write!(f, ": {}", self.stderr.trim()) }
    }
}

/// The finished calls of one server, shared with the tasks that serve them.
type FinishedCalls = Arc<Mutex<Vec<KubectlCall>>>;

/// Serves the calls of one block, or of a user's terminal. Dropping it stops the calls in progress
/// and removes its directory.
pub(super) struct ToolServer {
    directory: PathBuf,
    calls: FinishedCalls,
    listener_task: JoinHandle<()>,
}

impl ToolServer {
    /// Starts to listen in a new directory under `parent_dir`, such as `runbook-1` for the prefix
    /// `runbook`. Its subdirectory `bin` has a link to `program` for each tool.
    pub(super) async fn start(
        target: Arc<dyn Target>,
        parent_dir: &Path,
        name_prefix: &str,
        program: &Path,
        scope: ToolScope,
    ) -> io::Result<Self> {
        let mut tools = BuiltInTool::all();
        // If the user has asked for the programs of this machine, only `kubectl` is replaced.
        if scope.is_on_this_machine {
            tools.retain(|(_, tool)| *tool == BuiltInTool::Kubectl);
        }

        let parent_dir = parent_dir.to_owned();
        let name_prefix = name_prefix.to_owned();
        let program = program.to_owned();
        let preparation = tokio::task::spawn_blocking(move || {
            prepare_directory(&parent_dir, &name_prefix, &program, &tools)
        });
        let (directory, listener) = preparation.await.map_err(io::Error::other)??;
        let listener = UnixListener::from_std(listener)?;

        let calls = FinishedCalls::default();
        let listener_task = tokio::spawn(listen(listener, target, Arc::clone(&calls), scope));
        Ok(Self { directory, calls, listener_task })
    }

    /// Returns a path in the server's directory: `bin`, which must come first on the PATH, the
    /// socket, or a temporary file of the caller's choice.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Returns the finished calls, in the order in which they finished.
    pub(super) fn calls(&self) -> Vec<KubectlCall> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for ToolServer {
    fn drop(&mut self) {
        self.listener_task.abort();
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            let directory = self.directory.display();
            tracing::warn!(room = %directory, %error, "a runbook's directory stays behind");
        }
    }
}

/// Creates a server's directory with its links and its socket. Leaves nothing behind on failure.
fn prepare_directory(
    parent_dir: &Path,
    name_prefix: &str,
    program: &Path,
    tools: &[(String, BuiltInTool)],
) -> io::Result<(PathBuf, net::UnixListener)> {
    // The program must exist. With a dangling link, the shell would run the next `kubectl` on the
    // PATH, against the wrong cluster.
    fs::metadata(program)?;

    let directory = create_private_directory(parent_dir, name_prefix)?;
    match link_tools(&directory, program, tools).and_then(|()| bind_socket(&directory)) {
        Ok(listener) => Ok((directory, listener)),
        Err(error) => {
            fs::remove_dir_all(&directory)?;
            Err(error)
        }
    }
}

/// Creates the directory `PREFIX-NUMBER` with the first free number. Only the current user may
/// enter it.
fn create_private_directory(parent_dir: &Path, name_prefix: &str) -> io::Result<PathBuf> {
    fs::create_dir_all(parent_dir)?;
    let parent_dir = parent_dir.canonicalize()?;

    let mut number = 1_u32;
    loop {
        let directory = parent_dir.join(format!("{name_prefix}-{number}"));
        match fs::DirBuilder::new().mode(0o700).create(&directory) {
            Ok(()) => return Ok(directory),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(error),
        }
    }
}

fn link_tools(directory: &Path, program: &Path, tools: &[(String, BuiltInTool)]) -> io::Result<()> {
    let bin = directory.join("bin");
    fs::create_dir(&bin)?;
    for (name, _) in tools {
        symlink(program, bin.join(name))?;
    }
    Ok(())
}

fn bind_socket(directory: &Path) -> io::Result<net::UnixListener> {
    // The path of a socket has a length limit. The short one may lead through the open directory,
    // so that must stay open until the socket is bound.
    let (path, _open_directory) = short_path(&directory.join(SOCKET_FILE))?;
    let listener = net::UnixListener::bind(path)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Accepts connections forever, and serves each in a task of its own.
async fn listen(
    listener: UnixListener,
    target: Arc<dyn Target>,
    calls: FinishedCalls,
    scope: ToolScope,
) {
    // The set is dropped with this task, which aborts every call in progress.
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    let target = Arc::clone(&target);
                    tasks.spawn(serve(stream, target, Arc::clone(&calls), scope.clone()));
                }
                Err(error) => tracing::warn!(%error, "a call of kubectl was not accepted"),
            },
            // Remove finished tasks from the set, and log those that have panicked.
            Some(joined) = tasks.join_next() => if let Err(error) = joined {
                tracing::error!(%error, "a call of kubectl broke off");
            },
        }
    }
}

/// Serves one call: reads its header, runs its verb, records it, and sends its exit code.
async fn serve(
    stream: UnixStream,
    target: Arc<dyn Target>,
    calls: FinishedCalls,
    scope: ToolScope,
) {
    let (reader, writer) = stream.into_split();
    let mut reader = BufReader::new(reader);
    let Some(header) = read_header(&mut reader).await else { return };

    let started_at = Instant::now();
    let (output_sender, output_receiver) = mpsc::channel(OUTPUT_QUEUE_LENGTH);
    let (input_sender, input_receiver) = mpsc::channel(INPUT_QUEUE_LENGTH);
    let call = ToolCall {
        target,
        cwd: header.cwd.clone(),
        umask: header.umask,
        variables: header.variables.clone(),
        output: output_sender,
        input: input_receiver,
        applied: Applied::default(),
        container_effects: ContainerEffects::default(),
        scope,
    };

    // Three things run at once: the verb, the sending of its output, and the receiving of its
    // input. The last of these ends if the caller disconnects, which cancels the other two.
    let mut stderr = BoundedOutput::default();
    let verb = run_verb(call, &header.program, &header.argv);
    let output = send_output(output_receiver, writer, &mut stderr);
    let finished = tokio::select! {
        (outcome, sent) = async { tokio::join!(verb, output) } => {
            sent.ok().map(|writer| (outcome, writer))
        }
        () = receive_input(reader, input_sender) => None,
    };
    let took = started_at.elapsed();

    let Some((outcome, mut writer)) = finished else {
        add_call(&calls, abandoned_call(header, took, &stderr));
        return;
    };

    let (message, code) = message_and_exit_code(&outcome.result);
    stderr.write(message.as_bytes());
    let record = KubectlCall {
        program: header.program,
        argv: header.argv,
        cwd: header.cwd,
        code: Some(code),
        took,
        stderr: stderr.text(),
        trouble: outcome.result.err().and_then(into_trouble),
        applied: outcome.applied,
        container_effects: outcome.container_effects,
    };

    // Record the call first. The block can end as soon as the caller has the exit code, and the
    // calls are read then.
    add_call(&calls, record);
    if let Err(error) = send_exit(&mut writer, &message, code).await {
        tracing::debug!(%error, "kubectl ended before it had its exit code");
    }
}

/// Returns the record of a call whose caller disconnected before it finished.
fn abandoned_call(header: CallHeader, took: Duration, stderr: &BoundedOutput) -> KubectlCall {
    KubectlCall {
        program: header.program,
        argv: header.argv,
        cwd: header.cwd,
        code: None,
        took,
        stderr: stderr.text(),
        trouble: None,
        applied: Applied::default(),
        container_effects: ContainerEffects::default(),
    }
}

fn add_call(calls: &FinishedCalls, call: KubectlCall) {
    calls.lock().unwrap_or_else(PoisonError::into_inner).push(call);
}

/// Reads the first line of a call. Logs a warning and returns `None` if it is missing or invalid.
async fn read_header(reader: &mut BufReader<OwnedReadHalf>) -> Option<CallHeader> {
    let mut line = String::new();
    if let Err(error) = reader.read_line(&mut line).await {
        tracing::warn!(%error, "a call of kubectl said nothing");
        return None;
    }

    match serde_json::from_str(&line) {
        Ok(header) => Some(header),
        Err(error) => {
            tracing::warn!(%error, "a call of kubectl began with nonsense");
            None
        }
    }
}

/// The result of a verb, and its effects on the target.
struct VerbOutcome {
    result: Result<(), CallError>,
    applied: Applied,
    container_effects: ContainerEffects,
}

/// Runs the call's verb. Dropping the call afterwards closes its output channel, which lets
/// [`send_output`] finish.
async fn run_verb(mut call: ToolCall, program: &str, argv: &[String]) -> VerbOutcome {
    let result = verbs::run_tool(&mut call, program, argv).await;
    VerbOutcome { result, applied: call.applied, container_effects: call.container_effects }
}

/// Returns the last message for standard error, which may be empty, and the exit code.
fn message_and_exit_code(result: &Result<(), CallError>) -> (String, u8) {
    match result {
        Ok(()) => (String::new(), 0),
        Err(CallError::Silent(code)) => (String::new(), *code),
        Err(error) => (format!("{error}\n"), error.code()),
    }
}

/// Returns the trouble that an error stands for, if the runbook is not to blame for it. Returns
/// `None` for the runbook's own failure, such as naming a pod that does not exist.
fn into_trouble(error: CallError) -> Option<Trouble> {
    match error {
        CallError::Unsupported { what: verb_or_flag, .. } => {
            Some(Trouble::NotCarriedOut(verb_or_flag))
        }
        CallError::HostProblem(message) | CallError::Refused(message) => {
            Some(Trouble::Broken(message))
        }
        CallError::RefusedCommand(refused) => Some(Trouble::Broken(refused.to_string())),
        CallError::Target(TargetError::Unsupported(unsupported)) => {
            Some(Trouble::Unsupported(unsupported))
        }
        CallError::Target(TargetError::Broken { doing, cause }) => {
            Some(Trouble::Broken(format!("{doing}: {cause:#}")))
        }
        _ => None,
    }
}

/// Sends the verb's output to the caller until the channel closes, and copies its standard error
/// to `stderr`. Returns the writer for the final frames.
async fn send_output(
    mut output: mpsc::Receiver<(FrameTag, Vec<u8>)>,
    mut writer: OwnedWriteHalf,
    stderr: &mut BoundedOutput,
) -> io::Result<OwnedWriteHalf> {
    while let Some((tag, bytes)) = output.recv().await {
        if tag == FrameTag::Err {
            stderr.write(&bytes);
        }
        send_frames(&mut writer, tag, &bytes).await?;
    }
    Ok(writer)
}

async fn send_exit(writer: &mut OwnedWriteHalf, message: &str, code: u8) -> io::Result<()> {
    send_frames(writer, FrameTag::Err, message.as_bytes()).await?;
    send_frames(writer, FrameTag::Exit, &[code]).await
}

/// Sends the bytes in as many frames as they need.
async fn send_frames(writer: &mut OwnedWriteHalf, tag: FrameTag, bytes: &[u8]) -> io::Result<()> {
    // Some frames, such as the request for input, are only a tag.
    if bytes.is_empty() {
        return writer.write_all(&wire::encode_head(tag, 0)).await;
    }

    for chunk in bytes.chunks(MAX_FRAME_LENGTH) {
        writer.write_all(&wire::encode_head(tag, chunk.len())).await?;
        writer.write_all(chunk).await?;
    }
    Ok(())
}

/// Forwards the caller's standard input to the verb. Returns when the caller disconnects or sends
/// an invalid frame.
async fn receive_input(mut reader: BufReader<OwnedReadHalf>, input: mpsc::Sender<Vec<u8>>) {
    loop {
        let mut head = [0; HEAD_LENGTH];
        if reader.read_exact(&mut head).await.is_err() {
            return;
        }
        let Some((FrameTag::Input, length)) = wire::decode_head(head) else { return };

        let mut chunk = vec![0; length];
        if reader.read_exact(&mut chunk).await.is_err() {
            return;
        }

        // Sending fails if the verb wants no more input. Keep reading anyway, to notice when the
        // caller disconnects.
        let _ = input.send(chunk).await;
    }
}
