//! Builds the CI job that `init` prints. The job is taken from the manual, and pinned to the commit
//! that this program was built from.

use crate::cli::this_build::{COMMIT, ORIGIN};
use anyhow::Context as _;
use redis_conformance_manifest::guard::canonical_path;
use std::{fmt::Write as _, path::Path};

const MANUAL: &str = include_str!("../../../docs/changes/ci.md");
/// The command that the job runs.
const GATE: &str = "redis-conformance gate";

/// Returns instructions for the user, followed by the job for GitLab or GitHub. `config` is the
/// file of `--config`.
pub(super) fn text(config: Option<&Path>) -> anyhow::Result<String> {
    let current_folder = canonical_path(Path::new("."));
    let repository = current_folder
        .ancestors()
        .find(|folder| folder.join(".git").exists())
        .unwrap_or(&current_folder);
    let uses_gitlab =
        [repository, &current_folder].iter().any(|folder| folder.join(".gitlab-ci.yml").exists());
    let (heading, instruction) = if uses_gitlab {
        ("## GitLab", "Add this to .gitlab-ci.yml")
    } else {
        ("## GitHub", "Save this as .github/workflows/redis.yml")
    };
    let mut job = job_in_manual(heading).context("the manual has no CI job")?.to_owned();

    let mut out = String::from("\n");
    let placeholders = [
        ("<URL>", ORIGIN, "the address from which CI can clone redis-conformance"),
        ("<COMMIT>", COMMIT, "the full hash of a commit of redis-conformance"),
    ];
    for (placeholder, value, meaning) in placeholders {
        match value {
            Some(value) => job = job.replace(placeholder, value),
            None => writeln!(out, "In the job below, replace {placeholder} with {meaning}.")?,
        }
    }
    if let Some(commit) = COMMIT {
        writeln!(out, "The job builds commit {commit}. Push it first if it is only local.")?;
    }

    if let Some(config) = config.map(canonical_path) {
        let path_in_repository =
            config.strip_prefix(repository).unwrap_or(&config).to_string_lossy();
        job = job
            .replace(GATE, &format!("{GATE} --config {}", shlex::try_quote(&path_in_repository)?));
    }
    write!(out, "{instruction}:\n{job}")?;
    Ok(out)
}

/// Returns the first YAML block after `heading` in the manual.
fn job_in_manual(heading: &str) -> Option<&'static str> {
    let (_, section) = MANUAL.split_once(heading)?;
    let (_, block) = section.split_once("```yaml")?;
    block.split("```").next()
}
