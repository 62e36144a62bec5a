//! The CI job of the manual, pinned to the commit that this program was built from.

use crate::{
    base::build::{COMMIT, ORIGIN},
    manifest::guard::canonical_path,
};
use anyhow::Context as _;
use std::{fmt::Write as _, path::Path};

const MANUAL: &str = include_str!("../../../docs/changes/ci.md");
const GATE: &str = "redis-conformance gate";

/// The job, below the instructions for it. `config` is the file of `--config`.
pub(super) fn text(config: Option<&Path>) -> anyhow::Result<String> {
    let here = canonical_path(Path::new("."));
    let repository = here.ancestors().find(|folder| folder.join(".git").exists()).unwrap_or(&here);
    let uses_gitlab =
        [repository, &here].iter().any(|folder| folder.join(".gitlab-ci.yml").exists());
    let (heading, instruction) = if uses_gitlab {
        ("## GitLab", "Add this to .gitlab-ci.yml")
    } else {
        ("## GitHub", "Save this as .github/workflows/redis.yml")
    };
    let mut job = job_in_manual(heading).context("the manual has no CI job")?.to_owned();

    let mut out = String::from("\n");
    let pins = [
        ("<URL>", ORIGIN, "the address from which CI can clone redis-conformance"),
        ("<COMMIT>", COMMIT, "the full hash of a commit of redis-conformance"),
    ];
    for (placeholder, value, meaning) in pins {
        match value {
            Some(value) => job = job.replace(placeholder, value),
            None => writeln!(out, "In the job below, replace {placeholder} with {meaning}.")?,
        }
    }
    if let Some(commit) = COMMIT {
        writeln!(out, "The job builds commit {commit}. Push it first if it is only local.")?;
    }

    if let Some(config) = config.map(canonical_path) {
        let from_top = config.strip_prefix(repository).unwrap_or(&config).to_string_lossy();
        job = job.replace(GATE, &format!("{GATE} --config {}", shlex::try_quote(&from_top)?));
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
