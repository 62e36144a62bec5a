//! The reports of `fix`.

use super::{Format, Paint, Style, diagnostic, inert, json, style::plural, survival};
use crate::verdicts::{Ending, Exit, Reported, Verdict, finding::Basis};
use serde::Serialize;
use std::{fmt::Write as _, path::PathBuf};

/// What `fix` tried, and the results before and after.
#[derive(Debug)]
pub(crate) struct Fixed {
    pub(crate) fixes: Vec<Tried>,
    /// The findings that still fail the run.
    pub(crate) unfixed: Vec<Reported>,
    /// Why each of them has no fix.
    pub(crate) dropped: Vec<NotFixed>,
    /// All applied fixes as a unified diff, without secrets.
    pub(crate) diff: String,
    pub(crate) results: [(Verdict, Ending); 2],
    pub(crate) written: Vec<PathBuf>,
}

/// A change that removed its finding and made nothing worse.
#[derive(Debug, Serialize)]
pub(crate) struct Tried {
    pub(crate) finding: Reported,
    /// Why its rollout endangers existing data, and how to migrate. Empty if it is safe.
    pub(crate) migration: Vec<String>,
    /// What to do once before its rollout.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) preparations: Vec<String>,
    /// It is part of the diff.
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

pub(crate) const FIXED_FORMATS: &[Format<Fixed>] =
    &[Format { name: "text", render: text }, Format { name: "json", render: as_json }];

pub(super) fn text(fixed: &Fixed, style: &Style) -> String {
    let mut out = String::new();
    for Tried { finding: reported, migration, preparations, applied } in &fixed.fixes {
        let finding = &reported.finding;
        let done = if finding.basis == Basis::Observed {
            "fixed"
        } else {
            "changed for a prediction that no run has shown"
        };
        let (paint, word) = match (applied, migration.is_empty()) {
            (true, true) => (Paint::Good, done.to_owned()),
            (true, false) => (Paint::Odd, format!("{done}, UNSAFE for existing data")),
            (false, _) => {
                (Paint::Odd, "left out, UNSAFE for existing data; add --unsafe to write it".into())
            }
        };
        let _ = writeln!(
            out,
            "{}: {} {}\n    {}",
            style.paint(paint, word),
            finding.id,
            inert(&reported.subject()),
            inert(&finding.text)
        );
        out.extend(migration.iter().map(|step| format!("    migration  {}\n", inert(step))));
        out.extend(preparations.iter().map(|step| format!("    first      {}\n", inert(step))));
    }
    out.extend(
        fixed
            .diff
            .lines()
            .map(|line| format!("\n{}", inert(line)))
            .chain((!fixed.diff.is_empty()).then(|| "\n".into())),
    );
    let [before, after] =
        fixed.results.each_ref().map(|(verdict, _)| (verdict.survivals(), verdict.findings()));
    for redis in after.0.iter().filter(|_| !fixed.diff.is_empty()) {
        let old = before.0.iter().filter(|old| {
            (old.system, old.redis) == (redis.system, redis.redis) || before.0.len() == 1
        });
        let old: Vec<_> = old.flat_map(|old| survival::rows(old, &before.1)).collect();
        let system = if after.0.iter().all(|other| other.system == redis.system) {
            String::new()
        } else {
            format!(" in {}", inert(redis.system))
        };
        let _ = writeln!(
            out,
            "\n{}{system}: before → after",
            style.paint(Paint::Strong, inert(&survival::name(redis)))
        );
        for row in survival::rows(redis, &after.1) {
            let was = old
                .iter()
                .find(|was| was.event == row.event || old.len() == 1)
                .map_or("not tested", |was| &was.words);
            let _ =
                writeln!(out, "  {:20}  {was} → {}", row.event, style.paint(row.paint, &row.words));
        }
    }
    if !fixed.unfixed.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Not fixed"));
        out.push_str(&diagnostic::all(&fixed.unfixed, style));
    }
    for NotFixed { id, subject, reason, diff } in &fixed.dropped {
        let mut findings = fixed.unfixed.iter().map(|reported| &reported.finding);
        let has_advice = findings.any(|finding| {
            finding.id == *id && finding.subject == *subject && finding.fix.is_some()
        });
        let service = fixed
            .unfixed
            .iter()
            .find(|reported| reported.finding.subject == *subject && reported.of_compose);
        let (of_compose, subject) =
            service.map_or_else(|| (false, subject.clone()), |reported| (true, reported.subject()));
        let next = match (diff.is_empty(), has_advice) {
            (false, _) => " This change was dropped:",
            (true, true) => " Make the change above by hand.",
            (true, false) => " Correct it by hand.",
        };
        let _ = writeln!(
            out,
            "\n{}.{next}",
            inert(&survival::worded(
                of_compose,
                &format!("No fix for {id} of {subject}: {reason}")
            ))
        );
        out.extend(diff.lines().map(|line| format!("    {}\n", inert(line))));
    }
    let files = match (&fixed.written[..], fixed.diff.is_empty()) {
        (_, true) if fixed.results[1].1.exit == Exit::Violated => "No file was changed.".into(),
        _ if fixed.results[1].1.exit == Exit::Interrupted => "No file was changed.".into(),
        (_, true) if fixed.unfixed.is_empty() && fixed.fixes.is_empty() => {
            "No finding calls for a change.".into()
        }
        (_, true) => "No file was changed.".into(),
        ([], false) => "No file was changed; add --write.".into(),
        (written, false) => format!("Wrote {}.", plural(written.len(), "file")),
    };
    let [before, after] =
        fixed.results.each_ref().map(|(_, ending)| inert(&ending.line(|words| words)));
    format!("{out}\n{files}\nbefore: {before}\nafter:  {after}\n").trim_start().to_owned()
}

fn as_json(fixed: &Fixed, _: &Style) -> String {
    let [before, after] = fixed.results.each_ref().map(|(verdict, ending)| {
        serde_json::json!({"exit": json::exit(ending), "findings": verdict.findings(), "survival": verdict.survivals()})
    });
    let report = serde_json::json!({
        "schema": json::SCHEMA, "tool": json::tool(crate::base::build::VERSION), "exit": after["exit"], "fixes": fixed.fixes,
        "unfixed": fixed.unfixed, "not_fixed": fixed.dropped, "diff": fixed.diff, "written": fixed.written, "before": before, "after": after,
    });
    format!("{report:#}\n")
}
