//! Renders the result of the `fix` command as text or JSON: the fixes, their diff, the findings
//! that remain, and the verdicts before and after.
//!
//! `fix` edits the manifests to remove findings, which are the problems that the tool found in
//! them, and tests the manifests again.

use super::{Format, Paint, Style, diagnostic, escape_ci_commands, json, style::plural, survival};
use crate::verdicts::{Ending, Exit, Reported, Verdict, finding::Basis};
use serde::Serialize;
use std::{fmt::Write as _, path::PathBuf};

/// The changes that `fix` tried, and the results before and after.
#[derive(Debug)]
pub(crate) struct FixReport {
    pub(crate) fixes: Vec<VerifiedFix>,
    /// The findings that still fail the run.
    pub(crate) unfixed: Vec<Reported>,
    /// The reason why each remaining finding has no fix.
    pub(crate) not_fixed: Vec<NotFixed>,
    /// All applied fixes as a unified diff, without secrets.
    pub(crate) diff: String,
    /// The verdict and the exit status of the run before the fixes, then those of the run after
    /// them.
    pub(crate) results: [(Verdict, Ending); 2],
    /// The files that were changed on disk.
    pub(crate) written: Vec<PathBuf>,
}

/// A change that removed its finding and made nothing worse.
#[derive(Debug, Serialize)]
pub(crate) struct VerifiedFix {
    pub(crate) finding: Reported,
    /// Why rolling out this fix endangers existing data, and how to migrate. Empty if the fix is
    /// safe.
    pub(crate) migration: Vec<String>,
    /// Steps to take once before its rollout.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) preparations: Vec<String>,
    /// Whether it is part of the diff.
    pub(crate) applied: bool,
}

/// A finding for which no change was kept.
#[derive(Debug, Serialize)]
pub(crate) struct NotFixed {
    pub(crate) id: String,
    pub(crate) subject: String,
    pub(crate) reason: String,
    /// The change that was dropped; empty if there was none.
    pub(crate) diff: String,
}

pub(crate) const FIXED_FORMATS: &[Format<FixReport>] =
    &[Format { name: "text", render: text }, Format { name: "json", render: as_json }];

pub(super) fn text(fix_report: &FixReport, style: &Style) -> String {
    let mut out = String::new();
    for fix in &fix_report.fixes {
        write_fix(&mut out, fix, style);
    }

    if !fix_report.diff.is_empty() {
        out.extend(fix_report.diff.lines().map(|line| format!("\n{}", escape_ci_commands(line))));
        out.push('\n');
        let [(before, _), (after, _)] = &fix_report.results;
        write_comparison(&mut out, before, after, style);
    }

    if !fix_report.unfixed.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Not fixed"));
        out.push_str(&diagnostic::all(&fix_report.unfixed, style));
    }
    for dropped in &fix_report.not_fixed {
        write_not_fixed(&mut out, dropped, &fix_report.unfixed);
    }

    let files = describe_written_files(fix_report);
    let [before, after] = fix_report
        .results
        .each_ref()
        .map(|(_, ending)| escape_ci_commands(&ending.summary_line(|words| words)));
    format!("{out}\n{files}\nbefore: {before}\nafter:  {after}\n").trim_start().to_owned()
}

/// Writes the status of a fix, its finding, and the steps that its rollout needs.
fn write_fix(out: &mut String, fix: &VerifiedFix, style: &Style) {
    let VerifiedFix { finding: reported, migration, preparations, applied } = fix;
    let finding = &reported.finding;
    let success_label = if finding.basis == Basis::Observed {
        "fixed"
    } else {
        "changed for a prediction that no run has shown"
    };
    let (paint, status) = if !*applied {
        (Paint::Warning, "left out, UNSAFE for existing data; add --unsafe to write it".to_owned())
    } else if migration.is_empty() {
        (Paint::Good, success_label.to_owned())
    } else {
        (Paint::Warning, format!("{success_label}, UNSAFE for existing data"))
    };

    let _ = writeln!(
        out,
        "{}: {} {}\n    {}",
        style.paint(paint, status),
        finding.id,
        escape_ci_commands(&reported.subject()),
        escape_ci_commands(&finding.text)
    );
    out.extend(
        migration.iter().map(|step| format!("    migration  {}\n", escape_ci_commands(step))),
    );
    out.extend(
        preparations.iter().map(|step| format!("    first      {}\n", escape_ci_commands(step))),
    );
}

/// Writes a table for each Redis with the result of each event before and after the fixes.
fn write_comparison(out: &mut String, before: &Verdict, after: &Verdict, style: &Style) {
    let old_survivals = before.survivals();
    let old_findings = before.findings();
    let new_survivals = after.survivals();
    let new_findings = after.findings();

    for redis in &new_survivals {
        // If there was only one Redis before, it is the counterpart even under another name.
        let mut old_rows = Vec::new();
        for old in &old_survivals {
            let is_same_redis = old.system == redis.system && old.redis == redis.redis;
            if is_same_redis || old_survivals.len() == 1 {
                old_rows.extend(survival::rows(old, &old_findings));
            }
        }

        let has_one_system = new_survivals.iter().all(|other| other.system == redis.system);
        let system = if has_one_system {
            String::new()
        } else {
            format!(" in {}", escape_ci_commands(redis.system))
        };
        let name = style.paint(Paint::Strong, escape_ci_commands(&survival::name(redis)));
        let _ = writeln!(out, "\n{name}{system}: before → after");

        for row in survival::rows(redis, &new_findings) {
            // A single row may stand for all events.
            let old_row = old_rows.iter().find(|old| old.event == row.event || old_rows.len() == 1);
            let old_result = old_row.map_or("not tested", |old| &old.words);
            let new_result = style.paint(row.paint, &row.words);
            let _ = writeln!(out, "  {:20}  {old_result} → {new_result}", row.event);
        }
    }
}

/// Writes why a finding has no fix, and the dropped change or else the user's next step.
fn write_not_fixed(out: &mut String, not_fixed: &NotFixed, unfixed: &[Reported]) {
    let NotFixed { id, subject, reason, diff } = not_fixed;
    let has_advice = unfixed
        .iter()
        .map(|reported| &reported.finding)
        .any(|finding| finding.id == *id && finding.subject == *subject && finding.fix.is_some());
    let next_step = if !diff.is_empty() {
        " This change was dropped:"
    } else if has_advice {
        " Make the change above by hand."
    } else {
        " Correct it by hand."
    };

    let compose_service =
        unfixed.iter().find(|reported| reported.finding.subject == *subject && reported.of_compose);
    let subject = match compose_service {
        Some(reported) => reported.subject(),
        None => subject.clone(),
    };
    let message = format!("No fix for {id} of {subject}: {reason}");

    let _ = writeln!(
        out,
        "\n{}.{next_step}",
        escape_ci_commands(&survival::translate_if_compose(compose_service.is_some(), &message))
    );
    out.extend(diff.lines().map(|line| format!("    {}\n", escape_ci_commands(line))));
}

/// Returns the sentence that says whether files were changed.
fn describe_written_files(fix_report: &FixReport) -> String {
    let [_before, (_verdict, after)] = &fix_report.results;
    if after.exit == Exit::Interrupted {
        return "No file was changed.".into();
    }

    if fix_report.diff.is_empty() {
        let has_no_findings = fix_report.unfixed.is_empty() && fix_report.fixes.is_empty();
        if has_no_findings && after.exit != Exit::Violated {
            return "No finding calls for a change.".into();
        }
        return "No file was changed.".into();
    }

    if fix_report.written.is_empty() {
        "No file was changed; add --write.".into()
    } else {
        format!("Wrote {}.", plural(fix_report.written.len(), "file"))
    }
}

fn as_json(fix_report: &FixReport, _: &Style) -> String {
    let [before, after] =
        fix_report.results.each_ref().map(|(verdict, ending)| result_json(verdict, ending));
    let report = serde_json::json!({
        "schema": json::SCHEMA,
        "tool": json::tool(crate::base::build::VERSION),
        "exit": after["exit"],
        "fixes": fix_report.fixes,
        "unfixed": fix_report.unfixed,
        "not_fixed": fix_report.not_fixed,
        "diff": fix_report.diff,
        "written": fix_report.written,
        "before": before,
        "after": after,
    });
    format!("{report:#}\n")
}

fn result_json(verdict: &Verdict, ending: &Ending) -> serde_json::Value {
    serde_json::json!({
        "exit": json::exit(ending),
        "findings": verdict.findings(),
        "survival": verdict.survivals(),
    })
}
