//! Runs `check .` in the checkouts, and compares the findings with the labelled snapshot.

use crate::{
    Arguments, Outcome,
    program::{self, WITH_REPORT},
    repository::Repository,
    snapshot::{self, Entry, Label, Row, Severity},
    table,
    totals::Totals,
};
use anyhow::{Context as _, Result};
use serde::Deserialize;
use std::fs;

#[derive(Deserialize)]
struct Report {
    findings: Vec<Finding>,
}

#[derive(Deserialize)]
struct Finding {
    id: String,
    severity: Severity,
    file: Option<String>,
    line: Option<u32>,
}

pub(crate) fn run(arguments: &Arguments, repositories: &[Repository]) -> Result<Outcome> {
    let file = arguments.data.join("snapshot.tsv");
    let known = table::read(&file, Row::parse)?;
    let mut found = Vec::new();
    for repository in repositories.iter().filter(|repository| arguments.chooses(&repository.name)) {
        eprintln!("checking {}", repository.name);
        found.extend(rows(arguments, repository).with_context(|| repository.name.clone())?);
    }
    let (before, mut all): (Vec<Row>, Vec<Row>) =
        known.into_iter().partition(|row| arguments.chooses(&row.repository));
    let difference = snapshot::compare(before, &mut found);
    let totals = Totals::of(&found).to_string();
    all.append(&mut found);
    all.sort();
    if arguments.update {
        fs::write(&file, snapshot::text(&all)).with_context(|| file.display().to_string())?;
    }
    Ok(Outcome { difference, totals, missed_goals: Totals::of(&all).missed_goals() })
}

/// The exit code and the findings.
fn rows(arguments: &Arguments, repository: &Repository) -> Result<Vec<Row>> {
    let (code, report) = program::run(
        &arguments.program,
        &["check", "."],
        &repository.checkout(&arguments.checkouts)?,
    )?;
    let row = |entry| Row {
        repository: repository.name.clone(),
        entry,
        label: Label::Unlabelled,
        reason: String::new(),
    };
    Ok(entries(code, &report)?.into_iter().map(row).collect())
}

fn entries(code: i32, report: &[u8]) -> Result<Vec<Entry>> {
    let mut entries = vec![Entry::Exit(code)];
    if WITH_REPORT.contains(&code) {
        let report: Report =
            serde_json::from_slice(report).context("the report of `check` cannot be read")?;
        entries.extend(report.findings.into_iter().map(|Finding { id, severity, file, line }| {
            Entry::Finding {
                severity,
                rule: id,
                place: format!("{}:{}", file.unwrap_or_default(), line.unwrap_or_default()),
            }
        }));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_crash_may_come_without_a_report() -> Result<()> {
        let report = br#"{"findings": [{"id": "no-master", "severity": "error", "file": "a.yaml", "line": 3}], "hints": [{}]}"#;
        let finding = Entry::Finding {
            severity: Severity::Error,
            rule: "no-master".into(),
            place: "a.yaml:3".into(),
        };
        assert_eq!(entries(1, report)?, [Entry::Exit(1), finding]);
        assert_eq!(entries(70, b"")?, [Entry::Exit(70)]);
        assert!(entries(0, b"").is_err());
        Ok(())
    }
}
