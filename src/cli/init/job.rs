//! Builds the CI job that `init` prints. The job is taken from the manual, and pinned to the commit
//! that this program was built from.

use crate::cli::this_build::{COMMIT, ORIGIN};
use anyhow::Context as _;
use redis_conformance_base::{argument, text};
use redis_conformance_manifest::{embedded, guard::canonical_path};
use serde_json::Value;
use std::{fmt::Write as _, path::Path};

const MANUAL: &str = include_str!("../../../docs/changes/ci.md");
/// The command that the job runs.
const GATE: &str = "redis-conformance gate";
/// The line of the job for GitLab that names its stage.
const STAGE: &str = "stage: test";

/// Returns instructions for the user, followed by the job for GitLab or GitHub. `config` is the
/// file of `--config`.
pub(super) fn text(config: Option<&Path>) -> anyhow::Result<String> {
    let current_folder = canonical_path(Path::new("."));
    let repository = current_folder
        .ancestors()
        .find(|folder| folder.join(".git").exists())
        .unwrap_or(&current_folder);
    let gitlab_files = [repository, &current_folder].map(|folder| folder.join(".gitlab-ci.yml"));

    let mut out = String::new();
    let (mut job, instruction) = match gitlab_files.iter().find(|file| file.exists()) {
        Some(file) => (gitlab_job(file, &mut out)?, "Add this to .gitlab-ci.yml"),
        None => (yaml_in_manual("## GitHub")?.into(), "Save this as .github/workflows/redis.yml"),
    };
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
            argument::from_path(config.strip_prefix(repository).unwrap_or(&config));
        job = job
            .replace(GATE, &format!("{GATE} --config {}", shlex::try_quote(&path_in_repository)?));
    }
    write!(out, "{instruction}:\n{job}")?;
    Ok(out)
}

/// Returns the job for a team's `.gitlab-ci.yml`, with the `workflow` that keeps their other jobs
/// in the pipeline of a merge request. Appends to `notes` what the team must check.
fn gitlab_job(file: &Path, notes: &mut String) -> anyhow::Result<String> {
    let text = text::read(file).with_context(|| format!("{} cannot be read", file.display()))?;
    let pipeline = embedded(&text).unwrap_or_default();

    let mut job = yaml_in_manual("## GitLab")?.to_owned();
    match pipeline["stages"].as_array() {
        Some(stages) if !stages.contains(&"test".into()) => {
            // The job does not wait for other stages, and in the last one it delays none.
            let mut names = stages.iter().filter_map(Value::as_str);
            if let Some(last) = names.rfind(|name| !name.starts_with('.')) {
                job = job.replace(STAGE, &format!("stage: {}", Value::from(last)));
            }
        }
        None if !pipeline["include"].is_null() => {
            writeln!(notes, "If an included file has `stages`, give the job one of them.")?;
        }
        _ => {}
    }

    writeln!(
        notes,
        "GitLab checks only the pipeline of a merge request, and no branch pipeline beside it. A \
         job with its own `rules` or `only` must admit merge requests, or it blocks none."
    )?;
    if pipeline["workflow"]["rules"].is_null() {
        if !pipeline["workflow"].is_null() || !pipeline["include"].is_null() {
            writeln!(notes, "If you have a `workflow`, merge the one below into it.")?;
        }
        job.insert_str(0, yaml_in_manual("### Keep your other jobs")?);
    } else {
        writeln!(
            notes,
            "Your `workflow` must admit `merge_request_event`, or the job never runs."
        )?;
    }
    Ok(job)
}

/// Returns the first YAML block after `heading` in the manual.
fn yaml_in_manual(heading: &str) -> anyhow::Result<&'static str> {
    let section = MANUAL.split_once(heading).map(|(_, section)| section);
    let block = section.and_then(|section| section.split("```yaml").nth(1)?.split("```").next());
    block.with_context(|| format!("the manual has no YAML below {heading:?}"))
}
