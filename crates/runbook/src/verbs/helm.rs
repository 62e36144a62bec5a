//! The built-in `helm`, which answers the shell commands of a scenario. It passes commands that
//! need no cluster, such as `template`, to the real Helm. It refuses all others, because the
//! scenario has no releases.

use super::{CallError, ToolCall, create::run_without_cluster};
use crate::scratch::Scratch;
use std::io::Write as _;

/// The Helm commands that need no cluster.
pub(super) const WITHOUT_CLUSTER: [&str; 12] = [
    "template",
    "lint",
    "show",
    "dependency",
    "dep",
    "repo",
    "search",
    "pull",
    "package",
    "version",
    "env",
    "--help",
];
/// With one of these flags, even `helm template` contacts a cluster.
const FLAGS_THAT_NEED_CLUSTER: [&str; 4] =
    ["--validate", "--dry-run=server", "--dry-run=none", "--dry-run=false"];

pub(super) async fn run(call: &mut ToolCall, words: &[String]) -> Result<(), CallError> {
    let verb = find_verb(words);
    let has_cluster_flag = words.iter().any(|word| flag_needs_cluster(word));
    if has_cluster_flag || !WITHOUT_CLUSTER.contains(&verb) {
        let reason = "it would reach a cluster outside the scenario; write `helm template … | \
                      kubectl apply -f -`";
        return Err(CallError::refused(format!("helm {verb}"), reason));
    }

    let helm = which::which("helm")
        .map_err(|error| CallError::HostProblem(format!("this needs Helm: {error}; install it")))?;

    // The real Helm is not the caller's child, so it has neither the caller's standard input nor
    // its other file descriptors. Standard input reaches it through a temporary file.
    let file_error =
        |error| CallError::HostProblem(format!("the values for Helm cannot be stored: {error}"));
    let temp_dir = call.scope.scratch.as_deref().map_or_else(std::env::temp_dir, Scratch::temp_dir);
    let mut stdin_file = tempfile::NamedTempFile::new_in(temp_dir).map_err(file_error)?;
    let mut words = words.to_vec();
    for word in &mut words {
        if word == "-" || word == "/dev/stdin" {
            let input = call.read_stdin().await?;
            stdin_file.write_all(&input).map_err(file_error)?;
            *word = stdin_file.path().display().to_string();
        } else if word.contains("/dev/fd/") || word.ends_with("=-") {
            return Err(CallError::refused(
                format!("helm {verb} {word}"),
                "pass the values in a file, or with `-f -`",
            ));
        }
    }

    let output = run_without_cluster(call, &helm, &words).await?;
    call.write_stdout(output).await
}

fn flag_needs_cluster(word: &str) -> bool {
    FLAGS_THAT_NEED_CLUSTER.iter().any(|flag| word.starts_with(flag))
}

/// Returns the first argument after any leading `--namespace` and `--debug` flags, or an empty
/// string if there is none.
fn find_verb(words: &[String]) -> &str {
    match words {
        [flag, _, rest @ ..] if flag == "-n" || flag == "--namespace" => find_verb(rest),
        [flag, rest @ ..] if flag == "--debug" || flag.starts_with("--namespace=") => {
            find_verb(rest)
        }
        [verb, ..] => verb,
        [] => "",
    }
}
