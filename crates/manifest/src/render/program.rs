//! Runs kustomize and Helm, the programs that render manifests.
//!
//! It extracts their error messages from the surrounding output, but does not interpret them.

use crate::ManifestError;
use redis_conformance_base::{
    host::{ThisHost, programs::old_helm},
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use std::{ffi::OsStr, panic::resume_unwind, path::Path, process::Stdio, time::Duration};
use tokio::{process::Command, sync::OnceCell, task::spawn_blocking};

/// Leaves time for downloads. A program that takes longer is assumed to hang.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Part of the error message for a program that timed out.
pub(crate) const TIMED_OUT: &str = "did not end within";

/// The output of a program that succeeded.
#[derive(Debug)]
pub(crate) struct RendererOutput {
    /// A YAML stream.
    pub(crate) text: String,
    /// The lines that it printed on standard error.
    pub(crate) warnings: Vec<String>,
}

/// Runs a program and returns its output.
///
/// The outer error means that the program could not be run. The inner error is the program's own
/// message. That message may quote whole objects with their secrets, so redact it before
/// showing it.
pub(crate) async fn run(
    program: &Path,
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
    trust: &Trust,
) -> Result<Result<RendererOutput, String>, ManifestError> {
    let mut command = build_command(program, trust);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let Ok(output) = tokio::time::timeout(TIMEOUT, command.output()).await else {
        return Ok(Err(format!("{} {TIMED_OUT} {} s", program.display(), TIMEOUT.as_secs())));
    };
    let output =
        output.map_err(|cause| ManifestError::Unreadable { path: program.to_owned(), cause })?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stdout = String::from_utf8_lossy(&output.stdout);

    // A failed `helm repo update` may exit with 0, so the status alone is not enough.
    let update_error = repo_update_error(&stdout);
    if !output.status.success() || update_error.is_some() {
        let note = if program.ends_with("helm") { note_on_old_helm().await } else { "" };
        return Ok(Err(error_message(update_error.unwrap_or(&stderr)) + note));
    }

    let warnings = stderr
        .lines()
        .map(|line| line.trim_start_matches("# ").trim().to_owned())
        .filter(|line| !line.is_empty())
        .collect();
    Ok(Ok(RendererOutput { text: stdout.into_owned(), warnings }))
}

/// Sets up the environment and the working directory for a program.
fn build_command(program: &Path, trust: &Trust) -> Command {
    let mut command = Command::new(program);
    // An untrusted change gets only a restricted set of environment variables.
    if let Some(environment) = trust.environment() {
        command.env_clear().envs(environment);
    }
    // The programs are written in Go and exit soon, so they need not collect garbage as often as a
    // server does. A higher `GOGC` makes collections rarer.
    if std::env::var_os("GOGC").is_none() {
        command.env("GOGC", "400");
    }
    // Relative paths may refer to a copy of the repository. The program must then start there.
    if trust.root() != BaseFolder::CURRENT {
        command.current_dir(Path::new(".").under(trust.root()));
    }
    command
}

/// Returns the reason why `helm repo update` failed. Helm prints it on standard output, on the line
/// after `...Unable to get an update`, and Helm 3 then exits with 0.
fn repo_update_error(stdout: &str) -> Option<&str> {
    stdout.lines().skip_while(|line| !line.starts_with("...Unable to get an update")).nth(1)
}

/// Returns a note to append to an error if Helm is too old, and otherwise an empty string. Helm's
/// version is checked only once.
async fn note_on_old_helm() -> &'static str {
    static NOTE: OnceCell<String> = OnceCell::const_new();
    NOTE.get_or_init(|| async {
        let check = spawn_blocking(check_helm_version);
        check.await.unwrap_or_else(|error| resume_unwind(error.into_panic()))
    })
    .await
}

fn check_helm_version() -> String {
    old_helm(&ThisHost::default()).map_or_default(|failure| format!(" ({failure})"))
}

/// Extracts the program's own message from its error output.
fn error_message(output: &str) -> String {
    let output = output.trim();
    let error_line = output
        .lines()
        .find(|line| line.contains(" err=\"") || line.to_lowercase().starts_with("error:"))
        .unwrap_or(output);

    logged_error(output, error_line)
        .or_else(|| multiline_helm_error(output))
        .unwrap_or_else(|| plain_error(output, error_line))
}

/// Returns the `err` field of a record from kubectl's logger, which is written as `err="MESSAGE"`.
fn logged_error(output: &str, error_line: &str) -> Option<String> {
    if let Some((_, quoted)) = error_line.split_once(" err=")
        && let Ok(message) = serde_json::from_str::<String>(quoted)
    {
        return Some(message);
    }

    // A message of several lines stands between angle brackets.
    let (_, block) = output.split_once(" err=<")?;
    let lines: Vec<&str> = block
        .lines()
        .map(str::trim)
        .take_while(|line| *line != ">")
        .filter(|line| !line.is_empty())
        .collect();
    Some(lines.join("\n"))
}

/// Joins a Helm error of several lines into one line.
fn multiline_helm_error(output: &str) -> Option<String> {
    let (_, message) = output.split_once("Error: ")?;

    // Helm 4 gives the reason for a template error on the following lines.
    if message.contains("\n  executing ") {
        let lines: Vec<&str> =
            message.lines().map(str::trim).take_while(|line| !line.is_empty()).collect();
        return Some(lines.join(" "));
    }

    // `execution error` starts a message from the chart's own `fail` or `required`, and
    // `values don't meet` starts a list of schema violations. Both may have several lines.
    if ["execution error", "values don't meet"].iter().any(|start| message.starts_with(start)) {
        let words: Vec<&str> = message
            .lines()
            .take_while(|line| !line.starts_with("Use --debug"))
            .flat_map(str::split_whitespace)
            .collect();
        return Some(words.join(" "));
    }
    None
}

/// Returns the text after kubectl's `error:` or Helm's `Error:`, or else the whole output.
fn plain_error(output: &str, error_line: &str) -> String {
    // Without its logger, kubectl prints the further lines of a message as they are.
    let lines: Vec<&str> = output
        .lines()
        .skip_while(|line| *line != error_line)
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect();
    let from_error_line = lines.join("\n");

    // kubectl's message is everything from that line on. Helm's is only the line itself.
    let message = from_error_line
        .strip_prefix("error:")
        .or_else(|| error_line.strip_prefix("Error:"))
        .unwrap_or(output)
        .trim();
    if message.is_empty() { "it failed without a word".to_owned() } else { message.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_are_those_of_kustomize_alone() {
        let logged = "E1121 07:09:28.411063 13447 run.go:72] \"command failed\" \
                      err=\"accumulating resources: 'x \\\"y\\\"'\"\n";
        assert_eq!(error_message(logged), "accumulating resources: 'x \"y\"'");
        assert_eq!(error_message("Error: no such file\n"), "no such file");
        assert_eq!(error_message("error: no such file\n"), "no such file");
        assert_eq!(error_message("# Warning: old\nerror: one\n  two\n"), "one\ntwo");
        assert_eq!(error_message("something\nelse"), "something\nelse");
        assert_eq!(
            error_message(
                "E1222 09:40:01.1 7 run.go:72] \"command failed\" err=<\n\tone\n\ttwo\n >\n"
            ),
            "one\ntwo"
        );
        assert_eq!(
            error_message("Error: a:4\n  executing a:\n    nil pointer\n\nUse --debug"),
            "a:4 executing a: nil pointer"
        );
        assert_eq!(
            error_message("Error: execution error at (a:4:1): \n\n set a\n\nUse --debug"),
            "execution error at (a:4:1): set a"
        );
        assert_eq!(error_message(""), "it failed without a word");
    }
}
