//! Runs the programs that render manifests, kustomize and helm; it knows the form of their words
//! and not what they mean.

use crate::{
    base::{
        host::{ThisHost, programs::old_helm},
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::ManifestError,
};
use std::{ffi::OsStr, panic::resume_unwind, path::Path, process::Stdio, time::Duration};
use tokio::{sync::OnceCell, task::spawn_blocking};

/// Such a program may fetch from the network; beyond this it hangs.
const LIMIT: Duration = Duration::from_secs(120);
pub(in crate::manifest) const TIMED_OUT: &str = "did not end within";

/// What a program gave that succeeded.
#[derive(Debug)]
pub(in crate::manifest) struct Output {
    /// A YAML stream.
    pub(in crate::manifest) text: String,
    /// What it warned of.
    pub(in crate::manifest) warnings: Vec<String>,
}

/// The program's output, or its own words where it failed. They may quote whole objects, with what
/// is secret in them: see `quoted`.
pub(in crate::manifest) async fn run(
    program: &Path,
    arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
    trust: &Trust,
) -> Result<Result<Output, String>, ManifestError> {
    let mut command = tokio::process::Command::new(program);
    if let Some(environment) = trust.environment() {
        command.env_clear().envs(environment);
    }
    // They are written in Go and end soon, so they need not collect garbage as often as a server
    // does.
    command.envs(std::env::var_os("GOGC").is_none().then_some(("GOGC", "400")));
    if trust.root() != Root::CURRENT {
        command.current_dir(Path::new(".").under(trust.root()));
    }
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let Ok(output) = tokio::time::timeout(LIMIT, command.output()).await else {
        return Ok(Err(format!("{} {TIMED_OUT} {} s", program.display(), LIMIT.as_secs())));
    };
    let output =
        output.map_err(|cause| ManifestError::Unreadable { path: program.to_owned(), cause })?;
    let errors = String::from_utf8_lossy(&output.stderr);
    // `helm repo update` prints its reason on standard output, and Helm 3 then exits with 0.
    let printed = String::from_utf8_lossy(&output.stdout);
    let reason =
        printed.lines().skip_while(|line| !line.starts_with("...Unable to get an update")).nth(1);
    if !output.status.success() || reason.is_some() {
        let note = if program.ends_with("helm") { note_on_old_helm().await } else { "" };
        return Ok(Err(words_of(reason.unwrap_or(&errors)) + note));
    }
    let warnings = errors
        .lines()
        .map(|line| line.trim_start_matches("# ").trim().to_owned())
        .filter(|line| !line.is_empty())
        .collect();
    Ok(Ok(Output { text: printed.into_owned(), warnings }))
}

/// Empty unless Helm is too old. It is asked once.
async fn note_on_old_helm() -> &'static str {
    static NOTE: OnceCell<String> = OnceCell::const_new();
    let ask = || {
        old_helm(&ThisHost::default()).map(|failure| format!(" ({failure})")).unwrap_or_default()
    };
    NOTE.get_or_init(|| async {
        spawn_blocking(ask).await.unwrap_or_else(|error| resume_unwind(error.into_panic()))
    })
    .await
}

/// The program's own words, without what the logger of kubectl puts around them.
fn words_of(errors: &str) -> String {
    let errors = errors.trim();
    let line = errors
        .lines()
        .find(|line| line.contains(" err=\"") || line.to_lowercase().starts_with("error:"))
        .unwrap_or(errors);
    if let Some((_, quoted)) = line.split_once(" err=")
        && let Ok(words) = serde_json::from_str::<String>(quoted)
    {
        return words;
    }
    // Several lines stand between angle brackets.
    if let Some((_, several)) = errors.split_once(" err=<") {
        return several
            .lines()
            .map(str::trim)
            .take_while(|line| *line != ">")
            .filter(|line| !line.is_empty())
            .collect::<Vec<_>>()
            .join("\n");
    }
    // Helm 4 gives the reason for a template error on the following lines.
    if let Some((_, rest)) = errors.split_once("Error: ")
        && rest.contains("\n  executing ")
    {
        return rest
            .lines()
            .map(str::trim)
            .take_while(|line| !line.is_empty())
            .collect::<Vec<_>>()
            .join(" ");
    }
    // A chart's own message and the list of a schema's errors have several lines.
    if let Some((_, rest)) = errors.split_once("Error: ")
        && ["execution error", "values don't meet"].iter().any(|start| rest.starts_with(start))
    {
        return rest
            .lines()
            .take_while(|line| !line.starts_with("Use --debug"))
            .flat_map(str::split_whitespace)
            .collect::<Vec<_>>()
            .join(" ");
    }
    // Without its logger, kubectl prints the further lines as they are.
    let further = errors
        .lines()
        .skip_while(|other| *other != line)
        .map(str::trim)
        .filter(|line| !line.is_empty());
    let further = further.collect::<Vec<_>>().join("\n");
    let bare = further
        .strip_prefix("error:")
        .or_else(|| line.strip_prefix("Error:"))
        .unwrap_or(errors)
        .trim();
    if bare.is_empty() { "it failed without a word".to_owned() } else { bare.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_are_those_of_kustomize_alone() {
        let logged = "E1121 07:09:28.411063 13447 run.go:72] \"command failed\" \
                      err=\"accumulating resources: 'x \\\"y\\\"'\"\n";
        assert_eq!(words_of(logged), "accumulating resources: 'x \"y\"'");
        assert_eq!(words_of("Error: no such file\n"), "no such file");
        assert_eq!(words_of("error: no such file\n"), "no such file");
        assert_eq!(words_of("# Warning: old\nerror: one\n  two\n"), "one\ntwo");
        assert_eq!(words_of("something\nelse"), "something\nelse");
        assert_eq!(
            words_of("E1222 09:40:01.1 7 run.go:72] \"command failed\" err=<\n\tone\n\ttwo\n >\n"),
            "one\ntwo"
        );
        assert_eq!(
            words_of("Error: a:4\n  executing a:\n    nil pointer\n\nUse --debug"),
            "a:4 executing a: nil pointer"
        );
        assert_eq!(
            words_of("Error: execution error at (a:4:1): \n\n set a\n\nUse --debug"),
            "execution error at (a:4:1): set a"
        );
        assert_eq!(words_of(""), "it failed without a word");
    }
}
