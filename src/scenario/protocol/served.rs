//! Starts the program for a fixture, and passes questions to it. The run ends with its standard
//! input, so also with a killed test.

use super::{
    DecodeError, Message, Request, VERSION,
    conversation::{Ask, Question, Refusal, Replied, answer},
    decode,
};
use crate::{base::build, report::inert};
use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    os::unix::process::CommandExt as _,
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    sync::{Arc, Mutex, PoisonError},
    thread::{self, JoinHandle},
};
use tokio::sync::mpsc::UnboundedReceiver;

/// The file with which a team's crate has the program.
pub(crate) const EXAMPLE: &str = "examples/redis-conformance.rs";
/// How much of the log is shown if the run sent no error.
const LAST_LINES: usize = 20;

type Input = Arc<Mutex<Option<ChildStdin>>>;

/// A run that serves one deployment. Dropping it waits for its end, so the sender of its questions
/// must be dropped first.
pub(crate) struct Served {
    input: Input,
    thread: Option<JoinHandle<()>>,
}

/// The program's end of the conversation.
struct Program {
    name: String,
    child: Child,
    input: Input,
    output: BufReader<ChildStdout>,
    log: Option<JoinHandle<String>>,
    has_accepted: bool,
    /// Those that were shown.
    remarks: BTreeSet<String>,
    error: Option<String>,
}

impl Served {
    /// The first question has the steps that start the deployment.
    pub(crate) fn start(
        program: &OsStr,
        arguments: &[OsString],
        (first, starter): Question,
        mut questions: UnboundedReceiver<Question>,
    ) -> Result<Self, Refusal> {
        let name = program.display().to_string();
        let refusal = |error: io::Error| {
            Refusal::no_verdict(format!(
                "the program {name} cannot be started: {error}\n{}",
                installation()
            ))
        };
        let mut command = Command::new(program);
        command
            .arg("verify")
            .arg(Request::Serve.argument().map_err(|error| refusal(error.into()))?)
            .args(arguments);
        // It must outlive a signal to the test's group, or it could not clean up.
        command.process_group(0);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(refusal)?;
        let (stdout, mut stderr) = child
            .stdout
            .take()
            .zip(child.stderr.take())
            .ok_or_else(|| refusal(io::ErrorKind::BrokenPipe.into()))?;
        let input = Arc::new(Mutex::new(child.stdin.take()));
        let log = thread::Builder::new().spawn(move || {
            let mut bytes = Vec::new();
            stderr.read_to_end(&mut bytes).map_or_else(
                |error| error.to_string(),
                |_| String::from_utf8_lossy(&bytes).into_owned(),
            )
        });
        let (output, log) = (BufReader::new(stdout), Some(log.map_err(refusal)?));
        let mut program = Program {
            name: name.clone(),
            child,
            input: Arc::clone(&input),
            output,
            log,
            has_accepted: false,
            remarks: BTreeSet::new(),
            error: None,
        };
        let thread = thread::Builder::new().spawn(move || {
            answer(starter, program.ask(&first));
            while let Some((ask, asker)) = questions.blocking_recv() {
                answer(asker, program.ask(&ask));
            }
            program.finish();
        });
        Ok(Self { input, thread: Some(thread.map_err(refusal)?) })
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        close(&self.input);
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::debug!("the thread of a fixture panicked, which the panic hook has told");
        }
    }
}

fn close(input: &Input) {
    drop(input.lock().unwrap_or_else(PoisonError::into_inner).take());
}

impl Program {
    /// The reply, or why the program has ended without one.
    fn ask(&mut self, ask: &Ask) -> Replied {
        let line = ask.line().map_err(|error| Refusal::no_verdict(error.to_string()))? + "\n";
        let written = self
            .input
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .as_mut()
            .map(|input| input.write_all(line.as_bytes()));
        if let Some(Err(error)) = written {
            tracing::debug!(%error, "the program has ended, and its output says why");
        }
        self.next_reply().unwrap_or_else(|| Err(Refusal::no_verdict(self.failure())))
    }

    fn next_reply(&mut self) -> Option<Replied> {
        for line in (&mut self.output).split(b'\n').map_while(Result::ok) {
            match decode(&String::from_utf8_lossy(&line)) {
                Ok(Message::Accepted) => self.has_accepted = true,
                Ok(Message::Remarks(all)) => {
                    all.difference(&self.remarks)
                        .for_each(|remark| eprintln!("note: {}", inert(remark)));
                    self.remarks.extend(all);
                }
                Ok(Message::Reply(replied)) if self.has_accepted => return Some(replied),
                // Later errors follow from the first.
                Ok(Message::Failed(error)) => self.error = self.error.take().or(Some(error)),
                Ok(_) | Err(DecodeError::Foreign) => {}
                // It is of another build, so no later reply counts. It would wait for the next
                // question.
                Err(error) => {
                    close(&self.input);
                    (self.error, self.has_accepted) = (
                        Some(format!("the reply of {} cannot be read: {error}", self.name)),
                        false,
                    );
                }
            }
        }
        None
    }

    fn failure(&mut self) -> String {
        if self.error.is_none() {
            let log = self.log.take().and_then(|log| log.join().ok()).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(LAST_LINES)..].join("\n");
            self.error = Some(
                format!("{} has ended without a reply\n{last}", self.name).trim_end().to_owned(),
            );
        }
        let remedy = (!self.has_accepted).then(installation);
        self.error.iter().cloned().chain(remedy).collect::<Vec<_>>().join("\n")
    }

    /// Waits for the end, and shows what could not be cleaned up.
    fn finish(mut self) {
        let was_told = self.error.is_some();
        while self.next_reply().is_some() {}
        let error = self.child.wait().err().map(|error| error.to_string());
        if let Some(error) = error.or(self.error.filter(|_| !was_told)) {
            eprintln!("warning: {error}");
        }
    }
}

/// Cargo keeps the source of this library, and a program that is built from it speaks the same
/// protocol.
fn installation() -> String {
    let enabled = build::target_features();
    let features = if enabled.is_empty() {
        String::new()
    } else {
        format!(" --features {}", enabled.join(","))
    };
    let command = format!("cargo install --locked --path '{SOURCE}'{features}");
    let main = "fn main() -> std::process::ExitCode { redis_conformance::cli::main() }";
    format!(
        "this library needs redis-conformance {VERSION}. `cargo test` builds it if your crate has \
         {EXAMPLE} with this line:\n  {main}\nFor a doctest or a copied test, name that program \
         in REDIS_CONFORMANCE. To install it instead, run: {command}"
    )
}

const SOURCE: &str = env!("CARGO_MANIFEST_DIR");
