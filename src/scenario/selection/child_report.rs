//! Reads the JSON report of a `verify` that `gate` or `fix` has started.

use crate::{
    base::wait::STILL_RUNNING,
    verdicts::{ScenarioResult, Verdict},
};
use anyhow::Context as _;
use serde::Deserialize;
use std::{
    io::{self, Write as _},
    process::{Output, Stdio},
};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
};

/// Runs `verify`, and passes on what it waits for. It ends with this process.
pub(crate) async fn output(command: &mut Command) -> anyhow::Result<Output> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().context("this program cannot be started again")?;
    let mut lines = BufReader::new(child.stderr.take().context("verify has no standard error")?).split(b'\n');
    let progress = async {
        let mut stderr = Vec::new();
        while let Some(mut line) = lines.next_segment().await? {
            line.push(b'\n');
            if !line.starts_with(STILL_RUNNING.as_bytes()) {
                stderr.extend(line);
            } else if let Err(error) = io::stderr().write_all(&line) {
                tracing::debug!(%error, "progress cannot be shown");
            }
        }
        Ok(stderr)
    };
    let (output, stderr) = tokio::try_join!(child.wait_with_output(), progress).context("the output of verify cannot be read")?;
    Ok(Output { stderr, ..output })
}

/// The fields that they use.
#[derive(Deserialize)]
pub(crate) struct Report {
    run: RunOf,
    exit: ExitOf,
    guarantees: Vec<GuaranteeOf>,
    remarks: Vec<String>,
}

#[derive(Deserialize)]
struct RunOf {
    interrupted: bool,
}

#[derive(Deserialize)]
struct ExitOf {
    reason: String,
}

#[derive(Deserialize)]
struct GuaranteeOf {
    scenarios: Vec<ScenarioResult>,
}

impl Report {
    /// Why the run has its exit code.
    pub(crate) fn reason(&self) -> &str {
        &self.exit.reason
    }

    pub(crate) fn into_verdict(self) -> Verdict {
        let scenarios = self.guarantees.into_iter().flat_map(|guarantee| guarantee.scenarios).collect();
        Verdict { scenarios, remarks: self.remarks, interrupted: self.run.interrupted }
    }
}
