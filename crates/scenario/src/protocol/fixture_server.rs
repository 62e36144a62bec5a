//! Starts the `verify` command for a fixture, and forwards the fixture's requests to it.
//!
//! A thread writes each request to the child's standard input and waits for the reply. The child
//! exits when its standard input is closed, so it also exits if the test is killed.

use super::{
    DecodeError, RunMessage, RunRequest,
    conversation::{
        PendingRequest, ReplyResult, ScenarioRequest, ScenarioRequestError, send_scenario_reply,
    },
    decode,
};
use redis_conformance_base::{build, output::print_in_test};
use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    os::unix::process::CommandExt as _,
    process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, Stdio},
    sync::{Arc, Mutex, PoisonError},
    thread::{self, JoinHandle},
};
use tokio::sync::mpsc::UnboundedReceiver;

/// The example file that a user adds to their crate, so that Cargo builds this program there.
pub const EXAMPLE_FILE: &str = "examples/redis-conformance.rs";

/// The number of log lines that are shown if the child sent no error.
const SHOWN_LOG_LINES: usize = 20;

/// The child's standard input. `None` once it is closed.
type SharedStdin = Arc<Mutex<Option<ChildStdin>>>;

/// A handle to a child process that serves one deployment.
///
/// Dropping it waits for the forwarding thread, which ends only when the channel of requests is
/// closed. Drop the sender of that channel first, or the wait never ends.
pub struct FixtureServer {
    stdin: SharedStdin,
    thread: Option<JoinHandle<()>>,
}

/// The child process, with its pipes and what it has sent so far.
struct FixtureProcess {
    /// The name of the program, for messages.
    name: String,
    child: Child,
    stdin: SharedStdin,
    stdout: BufReader<ChildStdout>,
    /// The thread that collects the child's standard error.
    log_reader: Option<JoinHandle<String>>,
    /// Whether the child speaks our protocol. This becomes true when it sends
    /// [`RunMessage::Accepted`], and false again if it sends a message that we cannot decode.
    speaks_our_protocol: bool,
    /// The child's remarks about the run that were printed already. A remark that the child sends
    /// again is not printed twice.
    shown_remarks: BTreeSet<String>,
    /// The reason why the child failed, once it is known.
    error: Option<String>,
}

impl FixtureServer {
    /// Starts the child. `first_request` holds the steps that start the deployment.
    pub fn start(
        program: &OsStr,
        arguments: &[OsString],
        first_request: PendingRequest,
        later_requests: UnboundedReceiver<PendingRequest>,
    ) -> Result<Self, ScenarioRequestError> {
        let process = FixtureProcess::spawn(program, arguments)
            .map_err(|error| start_failure(program, &error))?;
        let stdin = Arc::clone(&process.stdin);

        let thread = thread::Builder::new()
            .spawn(move || process.serve(first_request, later_requests))
            .map_err(|error| start_failure(program, &error))?;
        Ok(Self { stdin, thread: Some(thread) })
    }
}

impl Drop for FixtureServer {
    fn drop(&mut self) {
        close(&self.stdin);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::debug!("the thread of a fixture panicked, which the panic hook has told");
        }
    }
}

impl FixtureProcess {
    fn spawn(program: &OsStr, arguments: &[OsString]) -> io::Result<Self> {
        let mut command = Command::new(program);
        command.arg("verify").arg(RunRequest::Serve.to_argument()?).args(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // The child must survive a signal to the test's process group, or it could not clean up.
        command.process_group(0);
        let mut child = command.spawn()?;

        let Some((stdout, stderr)) = child.stdout.take().zip(child.stderr.take()) else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let stdin = Arc::new(Mutex::new(child.stdin.take()));
        let log_reader = thread::Builder::new().spawn(move || read_log(stderr))?;

        Ok(Self {
            name: program.display().to_string(),
            child,
            stdin,
            stdout: BufReader::new(stdout),
            log_reader: Some(log_reader),
            speaks_our_protocol: false,
            shown_remarks: BTreeSet::new(),
            error: None,
        })
    }

    /// Forwards each request and its reply until the channel is closed.
    fn serve(
        mut self,
        first_request: PendingRequest,
        mut later_requests: UnboundedReceiver<PendingRequest>,
    ) {
        let (request, reply_to) = first_request;
        send_scenario_reply(reply_to, self.send_and_await_reply(&request));

        while let Some((request, reply_to)) = later_requests.blocking_recv() {
            send_scenario_reply(reply_to, self.send_and_await_reply(&request));
        }
        self.finish();
    }

    /// Sends a request. Returns the reply, or the reason why the child exited without one.
    fn send_and_await_reply(&mut self, request: &ScenarioRequest) -> ReplyResult {
        let encoded =
            request.line().map_err(|error| ScenarioRequestError::no_verdict(error.to_string()))?;
        let line = encoded + "\n";
        if let Err(error) = write_if_open(&self.stdin, &line) {
            tracing::debug!(%error, "the program has ended, and its output says why");
        }

        self.read_until_reply()
            .unwrap_or_else(|| Err(ScenarioRequestError::no_verdict(self.explain_failure())))
    }

    /// Reads messages up to the next reply. Returns `None` if the output ends first.
    fn read_until_reply(&mut self) -> Option<ReplyResult> {
        for line in (&mut self.stdout).split(b'\n').map_while(Result::ok) {
            match decode(&String::from_utf8_lossy(&line)) {
                Ok(RunMessage::Accepted) => self.speaks_our_protocol = true,
                Ok(RunMessage::Remarks(remarks)) => {
                    for remark in remarks.difference(&self.shown_remarks) {
                        print_in_test(&format!("note: {remark}"));
                    }
                    self.shown_remarks.extend(remarks);
                }
                Ok(RunMessage::Reply(reply)) if self.speaks_our_protocol => return Some(reply),
                // Keep only the first error, because later ones are its consequences.
                Ok(RunMessage::Failed(error)) => {
                    self.error.get_or_insert(error);
                }
                // Skip all other messages, and lines of ordinary output (`Foreign`).
                Ok(_) | Err(DecodeError::Foreign) => {}
                // The child is another build of this program, such as an older installed version,
                // so none of its later replies can be trusted. Close its input to make it exit.
                // Otherwise it would wait for the next request while we wait for its output.
                Err(error) => {
                    close(&self.stdin);
                    self.error =
                        Some(format!("the reply of {} cannot be read: {error}", self.name));
                    self.speaks_our_protocol = false;
                }
            }
        }
        None
    }

    /// Explains why the child has exited. If it does not speak our protocol, adds how to install
    /// the right build.
    fn explain_failure(&mut self) -> String {
        let error = self.error.take().unwrap_or_else(|| self.error_from_log());
        // Keep the error for later requests, because the log can be read only once.
        self.error = Some(error.clone());

        if self.speaks_our_protocol { error } else { [error, installation_hint()].join("\n") }
    }

    /// Waits for the child's log to end, and builds an error message from its last lines. This is
    /// for a child that sent no error.
    fn error_from_log(&mut self) -> String {
        let log = self.log_reader.take().and_then(|reader| reader.join().ok()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let first_shown = lines.len().saturating_sub(SHOWN_LOG_LINES);
        let tail = lines[first_shown..].join("\n");

        format!("{} has ended without a reply\n{tail}", self.name).trim_end().to_owned()
    }

    /// Waits for the child to exit, and warns if it could not clean up.
    fn finish(mut self) {
        // An error that is known by now was returned to the test as the reply to a request.
        let is_error_reported = self.error.is_some();

        // Read the rest of the output. If cleaning up fails, this stores that error in
        // `self.error`, and no request is left to return it to.
        while self.read_until_reply().is_some() {}

        if let Err(error) = self.child.wait() {
            print_in_test(&format!("warning: {error}"));
        } else if !is_error_reported && let Some(cleanup_error) = &self.error {
            print_in_test(&format!("warning: {cleanup_error}"));
        }
    }
}

fn write_if_open(stdin: &SharedStdin, line: &str) -> io::Result<()> {
    let mut stdin = stdin.lock().unwrap_or_else(PoisonError::into_inner);
    match stdin.as_mut() {
        Some(pipe) => pipe.write_all(line.as_bytes()),
        None => Ok(()),
    }
}

fn close(stdin: &SharedStdin) {
    drop(stdin.lock().unwrap_or_else(PoisonError::into_inner).take());
}

/// Reads the child's standard error to its end. If that fails, returns the error's text instead.
fn read_log(mut stderr: ChildStderr) -> String {
    let mut bytes = Vec::new();
    match stderr.read_to_end(&mut bytes) {
        Ok(_) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) => error.to_string(),
    }
}

fn start_failure(program: &OsStr, error: &io::Error) -> ScenarioRequestError {
    let name = program.display();
    ScenarioRequestError::no_verdict(format!(
        "the program {name} cannot be started: {error}\n{}",
        installation_hint()
    ))
}

/// Explains how to get a program that matches this library. Cargo keeps the source of the library,
/// and a program that is built from that source speaks the same protocol.
fn installation_hint() -> String {
    let build::Build { version, source_folder, .. } = build::current();
    let features = build::target_features();
    let features_flag = if features.is_empty() {
        String::new()
    } else {
        format!(" --features {}", features.join(","))
    };
    let command = format!("cargo install --locked --path '{source_folder}'{features_flag}");

    let main = "fn main() -> std::process::ExitCode { redis_conformance::cli::main() }";
    format!(
        "this library needs redis-conformance {version}. `cargo test` builds it if your crate has \
         {EXAMPLE_FILE} with this line:\n  {main}\nFor a doctest or a copied test, name that program \
         in REDIS_CONFORMANCE. To install it instead, run: {command}"
    )
}
