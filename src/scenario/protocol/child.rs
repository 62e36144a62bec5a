//! Starts a run and reads its reply.

use super::{DecodeError, Message, Request, Results, TestOutcome, decode};
use crate::{base::trust::Trust, report::inert, verdicts::Exit};
use anyhow::Context as _;
use futures::future::try_join;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{
    convert::Infallible,
    env,
    io::{self, Write as _},
    path::Path,
    process::Stdio,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, BufReader},
    process::{Child, Command},
};
use tokio_util::sync::CancellationToken;

/// Started under this name, a test program is the command-line program.
pub(crate) const PROGRAM: &str = "redis-conformance";
/// How much of the log is shown if the run sent no error.
const LAST_LINES: usize = 20;

/// One `verify` in a child process.
pub(crate) struct Call<'a> {
    pub(crate) request: Request,
    /// The flags and names that a user could give too.
    pub(crate) arguments: &'a [String],
    pub(crate) folder: &'a Path,
    /// The child gets no more than this.
    pub(crate) trust: &'a Trust,
    /// Pass its standard error on.
    pub(crate) shows_log: bool,
}

/// What is known of a run that has ended.
#[derive(Debug, Default)]
pub(crate) struct Ended {
    /// `None` if it was killed, or its exit code is none of ours.
    pub(crate) exit: Option<Exit>,
    /// With the reason for the exit code.
    pub(crate) results: Option<(Results, String)>,
    pub(crate) report: Option<String>,
    pub(crate) error: Option<String>,
    /// All other output. It is shown, and decides nothing.
    log: Vec<String>,
}

impl Call<'_> {
    /// Runs it to its end, and passes on the outcome of each test as it comes. Dropping the future
    /// kills the child.
    pub(crate) async fn run(
        self,
        mut on_test: impl FnMut(String, TestOutcome),
    ) -> anyhow::Result<Ended> {
        let on_result = |message| {
            if let Message::Test { name, outcome } = message {
                on_test(name, outcome);
            }
        };
        self.run_until(&CancellationToken::new(), on_result).await
    }

    /// Passes on each [`Message::Test`] and [`Message::Scenario`]. At `stop` the child is
    /// interrupted, and cleans up before this returns.
    pub(crate) async fn run_until(
        self,
        stop: &CancellationToken,
        on_result: impl FnMut(Message),
    ) -> anyhow::Result<Ended> {
        let mut command =
            Command::new(env::current_exe().context("this program cannot be started again")?);
        command
            .arg0(PROGRAM)
            .arg("verify")
            .arg(self.request.argument().context("the request cannot be written")?)
            .args(self.arguments);
        if let Some(environment) = self.trust.environment() {
            command.env_clear().envs(environment);
        }
        command.current_dir(self.folder);
        converse(command, self.shows_log, stop, on_result).await
    }
}

async fn converse(
    mut command: Command,
    shows_log: bool,
    stop: &CancellationToken,
    mut on_result: impl FnMut(Message),
) -> anyhow::Result<Ended> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().context("this program cannot be started again")?;
    let (stdout, stderr) =
        child.stdout.take().zip(child.stderr.take()).context("verify has no output")?;
    let (mut ended, mut log) = (Ended::default(), Vec::new());
    let reply = each_line(stdout, |line| ended.receive(line, shows_log, &mut on_result));
    let progress = each_line(stderr, |line| {
        if shows_log {
            show(&line);
        }
        log.push(line);
        Ok(())
    });
    tokio::select! {
        read = try_join(reply, progress) => read?,
        never = terminate_at(stop, &child) => match never {},
    };
    let code = child.wait().await.context("the exit code of verify cannot be read")?.code();
    ended.exit = Exit::ALL.iter().copied().find(|exit| Some(exit.code().into()) == code);
    ended.log.append(&mut log);
    Ok(ended)
}

async fn terminate_at(stop: &CancellationToken, child: &Child) -> Infallible {
    stop.cancelled().await;
    if let Some(id) = child.id()
        && let Err(error) = kill(Pid::from_raw(id.cast_signed()), Signal::SIGTERM)
    {
        tracing::debug!(%error, "verify has ended already");
    }
    std::future::pending().await
}

async fn each_line(
    stream: impl AsyncRead + Unpin,
    mut take: impl FnMut(String) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut lines = BufReader::new(stream).split(b'\n');
    while let Some(line) =
        lines.next_segment().await.context("the output of verify cannot be read")?
    {
        take(String::from_utf8_lossy(&line).into_owned())?;
    }
    Ok(())
}

fn show(line: &str) {
    if let Err(error) = writeln!(io::stderr(), "{}", inert(line)) {
        tracing::debug!(%error, "progress cannot be shown");
    }
}

impl Ended {
    fn receive(
        &mut self,
        line: String,
        shows_log: bool,
        on_result: &mut impl FnMut(Message),
    ) -> anyhow::Result<()> {
        match decode(&line) {
            Ok(Message::Waiting(text)) => show(&text),
            Ok(message @ (Message::Test { .. } | Message::Scenario(_))) => on_result(message),
            Ok(Message::Report(text)) => self.report = Some(text),
            Ok(Message::Finished { results, reason }) => self.results = Some((results, reason)),
            // Later errors follow from the first.
            Ok(Message::Failed(error)) => self.error = self.error.take().or(Some(error)),
            Ok(Message::Accepted | Message::Remarks(_) | Message::Reply(_)) => {
                anyhow::bail!("verify takes its caller for a fixture")
            }
            // Steps in Rust and `--report json=/dev/stdout` write here too.
            Err(DecodeError::Foreign) => {
                if shows_log {
                    show(&line);
                }
                self.log.push(line);
            }
            Err(error) => anyhow::bail!("the reply of verify cannot be read: {error}"),
        }
        Ok(())
    }

    /// Why it gave no results: its error, or else the end of its log.
    pub(crate) fn failure(&self) -> String {
        if let Some(error) = &self.error {
            return error.clone();
        }
        // A panic that was caught may be anywhere in the log.
        let first = if self.exit == Some(Exit::Bug) {
            0
        } else {
            self.log.len().saturating_sub(LAST_LINES)
        };
        let lines =
            ["it gave no report"].into_iter().chain(self.log[first..].iter().map(String::as_str));
        lines.collect::<Vec<_>>().join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A child that prints these lines and exits with 3.
    async fn printing(stdout: &[String], stderr: &str) -> (anyhow::Result<Ended>, Vec<Message>) {
        let (mut command, mut tests) = (Command::new("sh"), Vec::new());
        command.args(["-c", r#"printf '%s\n' "$@"; echo "$0" >&2; exit 3"#, stderr]).args(stdout);
        (
            converse(command, false, &CancellationToken::new(), |message| tests.push(message))
                .await,
            tests,
        )
    }

    #[tokio::test]
    async fn only_messages_decide_and_the_first_error_is_kept() {
        let test =
            Message::Test { name: "a".into(), outcome: TestOutcome::Passed { notes: Vec::new() } };
        let messages = [
            test,
            Message::Failed("no disk\n  because: full".into()),
            Message::Failed("later".into()),
        ];
        let lines: Vec<String> =
            messages.iter().map(|message| message.line().unwrap()).chain(["{}".into()]).collect();
        let (ended, tests) = printing(&lines, "error: of a pod").await;
        let ended = ended.unwrap();
        assert_eq!(
            (ended.exit, ended.failure().as_str()),
            (Some(Exit::Unusable), "no disk\n  because: full")
        );
        assert!(matches!(&tests[..], [Message::Test { name, .. }] if name == "a"), "{tests:?}");
    }

    #[tokio::test]
    async fn without_a_reply_the_log_is_shown() {
        let ended = printing(&[], "error: unexpected argument").await.0.unwrap();
        assert!(
            ended.results.is_none()
                && ended.error.is_none()
                && ended.failure().ends_with("\nerror: unexpected argument"),
            "{ended:?}"
        );
    }

    #[rstest::rstest]
    #[case("99.0.0", "redis-conformance 99.0.0, and this is")]
    #[case(crate::scenario::protocol::VERSION, "another build")]
    #[tokio::test]
    async fn another_program_is_recognised(#[case] version: &str, #[case] words: &str) {
        let line =
            serde_json::json!({ "redis-conformance": version, "body": { "New": 1 } }).to_string();
        assert!(line.parse::<Request>().unwrap_err().to_string().contains(words));
        assert!(printing(&[line], "").await.0.unwrap_err().to_string().contains(words));
    }
}
