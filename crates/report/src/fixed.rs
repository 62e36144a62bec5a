//! Renders the result of the `fix` command as text: the fixes, their diff, the findings
//! that remain, and the verdicts before and after.
//!
//! `fix` edits the manifests to remove findings, and tests the manifests again.

use super::{Format, Paint, Style, diagnostic, json, style::plural, survival};
use redis_conformance_base::redact::Redactor;
use redis_conformance_verdicts::{
    Ending, Exit, Reported, Verdict, finding::Basis, redaction::redact_texts,
};
use std::{fmt::Write as _, path::PathBuf};

/// The changes that `fix` tried, and the results before and after.
#[derive(Debug)]
pub struct FixReport {
    pub fixes: Vec<VerifiedFix>,
    /// The findings that still fail the run after all fixes.
    pub remaining_findings: Vec<Reported>,
    /// For each finding for which no fix was kept, the reason and the change that was tried.
    pub reasons_not_fixed: Vec<NotFixed>,
    /// All applied fixes as a unified diff, without secrets.
    pub diff: String,
    /// The verdict and the exit status of the run before the fixes, then those of the run after
    /// them.
    pub results: [(Verdict, Ending); 2],
    /// The files that were changed on disk.
    pub written: Vec<PathBuf>,
}

impl FixReport {
    /// Redacts the texts that the search itself has written. The diffs and the results of `verify`
    /// are redacted already.
    #[must_use]
    pub fn redacted(mut self, redactor: &Redactor) -> Self {
        let mut texts: Vec<&mut String> = Vec::new();
        for fix in &mut self.fixes {
            // The finding for a build error comes from no run.
            redact_texts(redactor, &mut fix.finding.finding);
            texts.extend(&mut fix.migration);
            texts.extend(&mut fix.preparations);
        }
        texts.extend(self.reasons_not_fixed.iter_mut().map(|dropped| &mut dropped.reason));
        texts.extend(self.results.iter_mut().map(|(_, ending)| &mut ending.reason));

        for text in texts {
            *text = redactor.message(text);
        }
        self
    }
}

/// A change that removed its finding and made nothing worse.
#[derive(Debug)]
pub struct VerifiedFix {
    pub finding: Reported,
    /// Why rolling out this fix endangers existing data, and how to migrate. Empty if the fix is
    /// safe.
    pub migration: Vec<String>,
    /// Steps that the user must take once, before rolling out the fix.
    pub preparations: Vec<String>,
    /// Whether the fix is part of the diff. One that endangers existing data is left out unless
    /// `--unsafe` is given.
    pub applied: bool,
}

/// The reason why no fix was kept for a finding. `id` and `subject` identify that finding.
#[derive(Debug)]
pub struct NotFixed {
    pub id: String,
    pub subject: String,
    pub reason: String,
    /// The change that was dropped; empty if there was none.
    pub diff: String,
}

pub const FIXED_FORMATS: &[Format<FixReport>] =
    &[Format { name: "text", render: text }, Format { name: "json", render: json::fix::render }];

pub(super) fn text(fix_report: &FixReport, style: &Style) -> String {
    let mut out = String::new();
    for fix in &fix_report.fixes {
        write_fix(&mut out, fix, style);
    }

    if !fix_report.diff.is_empty() {
        out.extend(fix_report.diff.lines().map(|line| format!("\n{line}")));
        out.push('\n');
        let [(verdict_before, _), (verdict_after, _)] = &fix_report.results;
        write_comparison(&mut out, verdict_before, verdict_after, style);
    }

    if !fix_report.remaining_findings.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Not fixed"));
        out.push_str(&diagnostic::render_all(&fix_report.remaining_findings, style));
    }
    for explanation in &fix_report.reasons_not_fixed {
        write_not_fixed(&mut out, explanation, &fix_report.remaining_findings);
    }

    let files = describe_written_files(fix_report);
    let [(_, ending_before), (_, ending_after)] = &fix_report.results;
    let before = uncoloured_summary(ending_before);
    let after = uncoloured_summary(ending_after);
    format!("{out}\n{files}\nbefore: {before}\nafter:  {after}\n").trim_start().to_owned()
}

/// Returns the line with the exit code of a run and its reason.
fn uncoloured_summary(ending: &Ending) -> String {
    let no_colour = |label: String| label;
    ending.summary_line(no_colour)
}

/// Writes the status of a fix, its finding, and the steps that its rollout needs.
fn write_fix(out: &mut String, fix: &VerifiedFix, style: &Style) {
    let VerifiedFix { finding: reported, migration, preparations, applied } = fix;
    let finding = &reported.finding;
    // A finding was either observed in a run, or only predicted from the manifests.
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
        reported.subject(),
        finding.text
    );
    out.extend(migration.iter().map(|step| format!("    migration  {step}\n")));
    out.extend(preparations.iter().map(|step| format!("    first      {step}\n")));
}

/// Writes a table for each Redis with the result of each event before and after the fixes. An event
/// is a built-in disruption, such as a deleted pod.
fn write_comparison(out: &mut String, before: &Verdict, after: &Verdict, style: &Style) {
    let results_before = before.survivals();
    let findings_before = before.findings();
    let results_after = after.survivals();
    let findings_after = after.findings();

    for redis in &results_after {
        // Find the rows that this Redis had before the fixes. Its name includes the kind of its
        // workload, as in `Deployment shop/redis`, and may differ after a fix. So if there was only
        // one Redis before, that one is taken whatever its name.
        let mut old_rows = Vec::new();
        for old in &results_before {
            let is_same_redis = old.system == redis.system && old.redis == redis.redis;
            if is_same_redis || results_before.len() == 1 {
                old_rows.extend(survival::rows(old, &findings_before));
            }
        }

        let has_one_system = results_after.iter().all(|other| other.system == redis.system);
        let system = if has_one_system { String::new() } else { format!(" in {}", redis.system) };
        let name = style.paint(Paint::Strong, survival::redis_name(redis));
        let _ = writeln!(out, "\n{name}{system}: before → after");

        for row in survival::rows(redis, &findings_after) {
            // If Redis never started, for example, the old table has the single row `every event`.
            // Each new row is then compared with that one.
            let old_row = old_rows.iter().find(|old| old.event == row.event || old_rows.len() == 1);
            let old_result = old_row.map_or("not tested", |old| &old.words);
            let new_result = style.paint(row.paint, &row.words);
            let _ = writeln!(out, "  {:20}  {old_result} → {new_result}", row.event);
        }
    }
}

/// Writes why a finding has no fix, and the dropped change or else the user's next step.
fn write_not_fixed(out: &mut String, not_fixed: &NotFixed, remaining_findings: &[Reported]) {
    let NotFixed { id, subject, reason, diff } = not_fixed;
    let has_advice = remaining_findings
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

    let mut message = format!("No fix for {id} of {subject}: {reason}");
    if let Some(reported) = remaining_findings.iter().find(|it| it.finding.subject == *subject) {
        message = reported.wording.with_written_names(&message);
    }

    let _ = writeln!(out, "\n{message}.{next_step}");
    out.extend(diff.lines().map(|line| format!("    {line}\n")));
}

/// Returns the sentence that says whether files were changed.
fn describe_written_files(fix_report: &FixReport) -> String {
    let [_before, (_verdict, ending_after)] = &fix_report.results;
    if ending_after.exit == Exit::Interrupted {
        return "No file was changed.".into();
    }

    if fix_report.diff.is_empty() {
        let has_no_findings =
            fix_report.remaining_findings.is_empty() && fix_report.fixes.is_empty();
        if has_no_findings && ending_after.exit != Exit::Violated {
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

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::finding::Finding;

    #[test]
    fn steps_and_reasons_are_redacted() {
        let secret = "hunter22";
        let finding = Finding::warning("a", "redis".into(), secret.into(), None);
        let result =
            || (Verdict::default(), Ending { exit: Exit::Violated, reason: secret.into() });
        let report = FixReport {
            fixes: vec![VerifiedFix {
                finding: Reported::new(finding, "k8s", None),
                migration: vec![secret.into()],
                preparations: vec![secret.into()],
                applied: false,
            }],
            remaining_findings: Vec::new(),
            reasons_not_fixed: vec![NotFixed {
                id: "a".into(),
                subject: "redis".into(),
                reason: secret.into(),
                diff: String::new(),
            }],
            diff: String::new(),
            results: [result(), result()],
            written: Vec::new(),
        };
        let redactor = Redactor::default();
        redactor.secret(secret.as_bytes());

        let report = report.redacted(&redactor);
        assert!(!format!("{report:?}").contains(secret), "{report:?}");
    }
}
