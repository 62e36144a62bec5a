//! `helm`: the real one renders charts. It is refused whatever needs a cluster, because the
//! scenario has no releases.

use super::{Call, Halt, create::without_cluster};
use std::io::Write as _;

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
/// With these, `helm template` asks a cluster too.
const ASK_A_CLUSTER: [&str; 4] =
    ["--validate", "--dry-run=server", "--dry-run=none", "--dry-run=false"];

pub(super) async fn run(call: &mut Call, words: &[String]) -> Result<(), Halt> {
    let verb = verb_of(words);
    let asks_a_cluster =
        ASK_A_CLUSTER.iter().any(|flag| words.iter().any(|word| word.starts_with(flag)));
    if asks_a_cluster || !WITHOUT_CLUSTER.contains(&verb) {
        let why = "it would reach a cluster outside the scenario; write `helm template … | \
                   kubectl apply -f -`";
        return Err(Halt::refused(format!("helm {verb}"), why));
    }
    let helm = which::which("helm")
        .map_err(|error| Halt::Here(format!("this needs Helm: {error}; install it")))?;
    let no_file = |error| Halt::Here(format!("the values for Helm cannot be stored: {error}"));
    let mut input = tempfile::NamedTempFile::new().map_err(no_file)?;
    let mut words = words.to_vec();
    for word in &mut words {
        if word == "-" || word == "/dev/stdin" {
            input.write_all(&call.all_input().await?).map_err(no_file)?;
            *word = input.path().display().to_string();
        } else if word.contains("/dev/fd/") || word.ends_with("=-") {
            return Err(Halt::refused(
                format!("helm {verb} {word}"),
                "pass the values in a file, or with `-f -`",
            ));
        }
    }
    let output = without_cluster(call, &helm, &words).await?;
    call.out(output).await
}

fn verb_of(words: &[String]) -> &str {
    match words {
        [flag, _, rest @ ..] if flag == "-n" || flag == "--namespace" => verb_of(rest),
        [flag, rest @ ..] if flag == "--debug" || flag.starts_with("--namespace=") => verb_of(rest),
        [verb, ..] => verb,
        [] => "",
    }
}
