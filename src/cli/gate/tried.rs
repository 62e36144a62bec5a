//! Runs `verify` in a version of the files, unless the same was run before.

use super::{super::Problem, Asked, past, sets::Set, version::Version};
use crate::verdict::{ScenarioResult, Verdict, survival::Event};
use anyhow::Context as _;
use serde::Deserialize;
use std::{env, path::Path, process::Stdio};
use tokio::process::Command;

/// As much of the JSON report as is compared.
#[derive(Deserialize)]
struct Report {
    run: RunOf,
    guarantees: Vec<GuaranteeOf>,
    remarks: Vec<String>,
}

#[derive(Deserialize)]
struct RunOf {
    interrupted: bool,
}

#[derive(Deserialize)]
struct GuaranteeOf {
    scenarios: Vec<ScenarioResult>,
}

/// What each set came to in a version; an empty verdict where the version has none.
///
/// # Errors
/// The run gave no report.
pub(super) async fn verdicts(version: &Version, sets: &[Set], asked: &Asked<'_>, events: &[Event]) -> Result<Vec<Verdict>, Problem> {
    let side = version.side;
    let what = asked.what.within(&version.folder, asked.here);
    let events = events.iter().flat_map(|event| ["--event".to_owned(), event.to_string()]);
    let options: Vec<String> = what.options(asked.arguments.config.as_deref()).into_iter().chain(events).collect();
    // A pull changes what the images of the cache are, and with them the key.
    let key = |set: &Set| Some(past::key(&set.states[side].as_ref()?.places, &options));
    let known = |set: &Set| key(set).map_or_else(|| Some(Verdict::default()), |key| past::read(&key));
    let mut verdicts: Vec<Option<Verdict>> = sets.iter().map(known).collect();
    let missing: Vec<usize> = (0..sets.len()).filter(|&index| verdicts[index].is_none()).collect();
    let names: Vec<&String> = missing.iter().filter_map(|&index| sets[index].names[side].as_ref()).collect();
    if !names.is_empty() {
        let report = run(version, &names, &options, &what.evidence).await?;
        let scenarios: Vec<ScenarioResult> = report.guarantees.into_iter().flat_map(|guarantee| guarantee.scenarios).collect();
        for (&index, &name) in missing.iter().zip(&names) {
            let scenarios = scenarios.iter().filter(|scenario| scenario.system == *name).cloned().collect();
            let verdict = Verdict { scenarios, remarks: report.remarks.clone(), interrupted: report.run.interrupted };
            if let Some(key) = key(&sets[index]) {
                past::keep(&key, &verdict);
            }
            verdicts[index] = Some(verdict);
        }
    }
    Ok(verdicts.into_iter().flatten().collect())
}

async fn run(version: &Version, names: &[&String], options: &[String], evidence: &Path) -> Result<Report, Problem> {
    let program = env::current_exe().context("this program cannot be started again")?;
    let mut command = Command::new(program);
    command.arg("verify").args(names).args(options).args(["--format", "json", "--color", "never", "--evidence"]).arg(evidence);
    // A comparison must not depend on timing.
    command.arg("--no-config-limits");
    // Whoever ends this process ends the run.
    let output = command
        .current_dir(&version.folder)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .context("this program cannot be started again")?;
    serde_json::from_slice(&output.stdout).map_err(|error| {
        let told = String::from_utf8_lossy(&output.stderr);
        let told = told.lines().skip_while(|line| !line.starts_with("error: ")).collect::<Vec<_>>().join("\n");
        let told = if told.is_empty() { format!("it gave no report: {error}") } else { told.trim_start_matches("error: ").to_owned() };
        Problem::from(anyhow::anyhow!(
            "the manifests could not be tested as they were {} the change\n{told}",
            ["before", "after"][version.side]
        ))
    })
}
