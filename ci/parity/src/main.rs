//! Compares the reports that `ci/parity/run` has made on two targets, and writes the page of it; it
//! runs nothing itself.

mod compare;
mod deployment;
mod page;
mod reasons;
mod report;

use anyhow::{Context as _, Result};
use compare::Comparison;
use report::{Part, Report, Target};
use std::{
    env, fs,
    io::{self, Write as _},
    path::Path,
    process::ExitCode,
};

const USAGE: &str = "usage: parity --scenarios|--mutants|--deployments REPORTS REASONS PAGE (ci/parity/run calls it)";

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let part = Part::ALL.into_iter().find(|part| arguments.first() == Some(&format!("--{part}")));
    let (Some(part), [_, reports, reasons, page]) = (part, arguments.as_slice()) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    match compare(part, Path::new(reports), Path::new(reasons), Path::new(page)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(3)
        }
    }
}

/// Whether parity is shown.
fn compare(part: Part, folder: &Path, reasons: &Path, page: &Path) -> Result<bool> {
    let text = fs::read_to_string(reasons).with_context(|| reasons.display().to_string())?;
    let reasons = reasons::parse(&text).with_context(|| reasons.display().to_string())?;
    let against = |other| {
        anyhow::Ok([Report::read(folder, part, Target::Local)?, Report::read(folder, part, other)?])
    };
    let reports = [against(Target::Kind)?];
    let comparison = Comparison::of(&reports, &reasons)?;
    // Only scenarios: in Docker the same program runs on the same kind of machine, only in a
    // container.
    let docker_reports =
        if part == Part::Scenarios { vec![against(Target::Docker)?] } else { Vec::new() };
    let docker = Comparison::of(&docker_reports, &[])?;
    let section = if part == Part::Deployments {
        page::deployments(&comparison)
    } else {
        page::page(&comparison, &docker)
    };
    fs::write(page, section).with_context(|| page.display().to_string())?;
    let mut lines = page::lines(&comparison, &reports);
    if !docker_reports.is_empty() {
        lines.extend(["\nDocker\n", &page::lines(&docker, &docker_reports)]);
    }
    io::stdout().write_all(lines.as_bytes()).context("standard output cannot be written")?;
    Ok(comparison.holds() && docker.holds())
}
