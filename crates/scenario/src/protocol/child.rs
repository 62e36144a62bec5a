//! Starts the `verify` command in a child process and reads its reply.
//!
//! The child is this same executable. Its standard output carries one [`RunMessage`] per line, and
//! its standard error is its log. Its standard input only shows that this process lives.

use super::{DecodeError, RunMessage, RunRequest, RunResults, TestOutcome, decode};
use anyhow::Context as _;
use futures::future::try_join;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use redis_conformance_base::{output::print_error, trust::Trust};
use redis_conformance_verdicts::Exit;
use std::{env, path::Path, process::Stdio};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, BufReader},
    process::{Child, Command},
};
use tokio_util::sync::CancellationToken;

/// The name that the child gets as `argv[0]`. The executable may be a user's test program that
/// links this library. Under this name, it acts as the command-line program instead of running its
/// tests.
pub const PROGRAM_NAME: &str = "redis-conformance";
/// The number of log lines that are shown if the child sent no error.
const SHOWN_LOG_LINES: usize = 20;

/// Describes one run of `verify` in a child process.
pub struct VerifyCommand<'a> {
    /// The task of the child, which is passed as one internal argument.
    pub request: RunRequest,
    /// Ordinary command-line arguments, which a user could pass too.
    pub arguments: &'a [String],
    /// The working directory of the child.
    pub working_dir: &'a Path,
    /// Limits the environment variables that the child inherits.
    pub trust: &'a Trust,
    /// Whether the child's log is copied to our standard error.
    pub shows_log: bool,
}

/// The exit code and output of a child that has ended.
#[derive(Debug, Default)]
pub struct VerifyOutput {
    /// `None` if the child was killed, or if its exit code is not one of ours.
    pub exit: Option<Exit>,
    /// The results, and a text that explains the exit code. `None` if the child ended without
    /// sending them.
    pub results: Option<(RunResults, String)>,
    /// The text of the report, if the child sent one.
    pub report: Option<String>,
    /// The first error that the child sent.
    pub error: Option<String>,
    /// All output other than messages. It is only displayed, and never affects the result.
    log: Vec<String>,
}

impl VerifyCommand<'_> {
    /// Runs the child to its end, and calls `on_test` as each test ends. Dropping the future kills
    /// the child.
    pub async fn run(
        self,
        mut on_test: impl FnMut(String, TestOutcome),
    ) -> anyhow::Result<VerifyOutput> {
        let on_test_or_scenario = |message| {
            if let RunMessage::Test { name, outcome } = message {
                on_test(name, outcome);
            }
        };
        let never_cancelled = CancellationToken::new();
        self.run_until(&never_cancelled, on_test_or_scenario).await
    }

    /// Runs the child, and calls `on_test_or_scenario` for each [`RunMessage::Test`] and
    /// [`RunMessage::Scenario`]. If `stop` is cancelled, the child is interrupted and cleans up
    /// before this returns.
    pub async fn run_until(
        self,
        stop: &CancellationToken,
        on_test_or_scenario: impl FnMut(RunMessage),
    ) -> anyhow::Result<VerifyOutput> {
        let executable = env::current_exe().context("this program cannot be started again")?;
        let request = self.request.to_argument().context("the request cannot be written")?;

        let mut command = Command::new(executable);
        command.arg0(PROGRAM_NAME).arg("verify").arg(request).args(self.arguments);
        if let Some(environment) = self.trust.environment() {
            command.env_clear().envs(environment);
        }
        command.current_dir(self.working_dir);

        run_child(command, self.shows_log, stop, on_test_or_scenario).await
    }
}

/// Spawns the command and collects its output until it exits.
async fn run_child(
    mut command: Command,
    shows_log: bool,
    stop: &CancellationToken,
    mut on_test_or_scenario: impl FnMut(RunMessage),
) -> anyhow::Result<VerifyOutput> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().context("this program cannot be started again")?;
    // The child ends when this pipe closes. `wait` would close it if it stayed in `child`.
    let _lifeline = child.stdin.take();
    let (stdout, stderr) =
        child.stdout.take().zip(child.stderr.take()).context("verify has no output")?;

    let mut output = VerifyOutput::default();
    let mut stderr_lines = Vec::new();
    let read_stdout =
        for_each_line(stdout, |line| output.receive(line, shows_log, &mut on_test_or_scenario));
    let read_stderr = for_each_line(stderr, |line| {
        if shows_log {
            print_error(&line);
        }
        stderr_lines.push(line);
        Ok(())
    });
    // Read both streams to their end. The second branch only passes on a cancellation.
    tokio::select! {
        read = try_join(read_stdout, read_stderr) => read?,
        never = terminate_when_cancelled(stop, &child) => match never {},
    };

    let status = child.wait().await.context("the exit code of verify cannot be read")?;
    output.exit = status.code().and_then(exit_with_code);
    output.log.append(&mut stderr_lines);
    Ok(output)
}

/// Returns the meaning of an exit code, or `None` if `verify` never exits with it.
fn exit_with_code(code: i32) -> Option<Exit> {
    Exit::ALL.iter().copied().find(|exit| i32::from(exit.code()) == code)
}

/// Sends SIGTERM to the child once `stop` is cancelled. Never returns, so that the caller keeps
/// reading while the child cleans up.
async fn terminate_when_cancelled(stop: &CancellationToken, child: &Child) -> ! {
    stop.cancelled().await;
    if let Some(id) = child.id()
        && let Err(error) = kill(Pid::from_raw(id.cast_signed()), Signal::SIGTERM)
    {
        tracing::debug!(%error, "verify has ended already");
    }
    std::future::pending().await
}

/// Calls `on_line` for each line of the stream. Invalid UTF-8 is replaced.
async fn for_each_line(
    stream: impl AsyncRead + Unpin,
    mut on_line: impl FnMut(String) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut lines = BufReader::new(stream).split(b'\n');
    while let Some(line) =
        lines.next_segment().await.context("the output of verify cannot be read")?
    {
        on_line(String::from_utf8_lossy(&line).into_owned())?;
    }
    Ok(())
}

impl VerifyOutput {
    /// Handles one line of the child's standard output.
    fn receive(
        &mut self,
        line: String,
        shows_log: bool,
        on_test_or_scenario: &mut impl FnMut(RunMessage),
    ) -> anyhow::Result<()> {
        match decode(&line) {
            Ok(RunMessage::Waiting(text)) => print_error(&text),
            Ok(message @ (RunMessage::Test { .. } | RunMessage::Scenario(_))) => {
                on_test_or_scenario(message);
            }
            Ok(RunMessage::Report(text)) => self.report = Some(text),
            Ok(RunMessage::Finished { results, reason }) => self.results = Some((results, reason)),
            // Keep only the first error, because later ones are its consequences.
            Ok(RunMessage::Failed(error)) => {
                self.error.get_or_insert(error);
            }
            // The child sends these only when it keeps a deployment running for a user's Rust
            // test (a fixture). We did not ask for that.
            Ok(RunMessage::Accepted | RunMessage::Remarks(_) | RunMessage::Reply(_)) => {
                anyhow::bail!("verify takes its caller for a fixture")
            }
            // The line is ordinary output and not a message. Steps written in Rust and
            // `--report json=/dev/stdout` write to standard output too.
            Err(DecodeError::Foreign) => {
                if shows_log {
                    print_error(&line);
                }
                self.log.push(line);
            }
            Err(error) => anyhow::bail!("the reply of verify cannot be read: {error}"),
        }
        Ok(())
    }

    /// Explains why the child gave no results: returns its error, or else the end of its log.
    pub fn explain_failure(&self) -> String {
        if let Some(error) = &self.error {
            return error.clone();
        }

        // The child catches a panic, goes on, and finally exits with `Exit::Bug`. The panic's text
        // may thus be anywhere in the log, so all of it is shown.
        let first_shown = if self.exit == Some(Exit::Bug) {
            0
        } else {
            self.log.len().saturating_sub(SHOWN_LOG_LINES)
        };

        let mut lines = vec!["it gave no report"];
        lines.extend(self.log[first_shown..].iter().map(String::as_str));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A child that prints these lines and exits with 3.
    async fn printing(
        stdout: &[String],
        stderr: &str,
    ) -> (anyhow::Result<VerifyOutput>, Vec<RunMessage>) {
        let (mut command, mut tests) = (Command::new("sh"), Vec::new());
        command.args(["-c", r#"printf '%s\n' "$@"; echo "$0" >&2; exit 3"#, stderr]).args(stdout);
        (
            run_child(command, false, &CancellationToken::new(), |message| tests.push(message))
                .await,
            tests,
        )
    }

    #[tokio::test]
    async fn only_messages_decide_and_the_first_error_is_kept() {
        let test = RunMessage::Test {
            name: "a".into(),
            outcome: TestOutcome::Passed { notes: Vec::new() },
        };
        let messages = [
            test,
            RunMessage::Failed("no disk\n  because: full".into()),
            RunMessage::Failed("later".into()),
        ];
        let lines: Vec<String> =
            messages.iter().map(|message| message.line().unwrap()).chain(["{}".into()]).collect();
        let (ended, tests) = printing(&lines, "error: of a pod").await;
        let ended = ended.unwrap();
        assert_eq!(
            (ended.exit, ended.explain_failure().as_str()),
            (Some(Exit::Unusable), "no disk\n  because: full")
        );
        assert!(matches!(&tests[..], [RunMessage::Test { name, .. }] if name == "a"), "{tests:?}");
    }

    #[tokio::test]
    async fn without_a_reply_the_log_is_shown() {
        let ended = printing(&[], "error: unexpected argument").await.0.unwrap();
        assert!(
            ended.results.is_none()
                && ended.error.is_none()
                && ended.explain_failure().ends_with("\nerror: unexpected argument"),
            "{ended:?}"
        );
    }

    #[rstest::rstest]
    #[case("99.0.0", "redis-conformance 99.0.0, and this is")]
    #[case(redis_conformance_base::build::version(), "another build")]
    #[tokio::test]
    async fn another_program_is_recognised(#[case] version: &str, #[case] words: &str) {
        let line =
            serde_json::json!({ "redis-conformance": version, "body": { "New": 1 } }).to_string();
        assert!(line.parse::<RunRequest>().unwrap_err().to_string().contains(words));
        assert!(printing(&[line], "").await.0.unwrap_err().to_string().contains(words));
    }
}
