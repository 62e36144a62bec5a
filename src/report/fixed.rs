//! The reports of `fix`.

use super::{Format, Paint, Style, diagnostic, inert, json, style::plural, survival};
use crate::verdict::{Ending, Reported, Verdict};
use serde::Serialize;
use std::{fmt::Write as _, path::PathBuf};

/// What `fix` tried, and the results before and after.
#[derive(Debug)]
pub(crate) struct Fixed {
    pub(crate) fixes: Vec<Tried>,
    /// The findings that still fail the run.
    pub(crate) unfixed: Vec<Reported>,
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
    /// It is part of the diff.
    pub(crate) applied: bool,
}

pub(crate) const FIXED_FORMATS: &[Format<Fixed>] = &[Format { name: "text", render: text }, Format { name: "json", render: as_json }];

fn text(fixed: &Fixed, style: &Style) -> String {
    let mut out = String::new();
    for Tried { finding: reported, migration, applied } in &fixed.fixes {
        let finding = &reported.finding;
        let (paint, word) = match (applied, migration.is_empty()) {
            (true, true) => (Paint::Good, "fixed"),
            (true, false) => (Paint::Odd, "fixed, UNSAFE for existing data"),
            (false, _) => (Paint::Odd, "left out, UNSAFE for existing data; add --unsafe to write it"),
        };
        let _ = writeln!(out, "{}: {} {}\n    {}", style.paint(paint, word), finding.id, inert(&reported.subject()), inert(&finding.text));
        out.extend(migration.iter().map(|step| format!("    migration  {}\n", inert(step))));
    }
    out.extend(fixed.diff.lines().map(|line| format!("\n{}", inert(line))).chain((!fixed.diff.is_empty()).then(|| "\n".into())));
    let [before, after] = fixed.results.each_ref().map(|(verdict, _)| (verdict.survivals(), verdict.findings()));
    for redis in after.0.iter().filter(|_| !fixed.diff.is_empty()) {
        let old = before.0.iter().filter(|old| (old.system, old.redis) == (redis.system, redis.redis) || before.0.len() == 1);
        let old: Vec<_> = old.flat_map(|old| survival::rows(old, &before.1)).collect();
        let system =
            if after.0.iter().all(|other| other.system == redis.system) { String::new() } else { format!(" in {}", inert(redis.system)) };
        let _ = writeln!(out, "\n{}{system}: before → after", style.paint(Paint::Strong, inert(&survival::name(redis))));
        for row in survival::rows(redis, &after.1) {
            let was = old.iter().find(|was| was.event == row.event || old.len() == 1).map_or("not tried", |was| &was.words);
            let _ = writeln!(out, "  {:20}  {was} → {}", row.event, style.paint(row.paint, &row.words));
        }
    }
    if !fixed.unfixed.is_empty() {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Not fixed"));
        out.push_str(&diagnostic::all(&fixed.unfixed, style));
    }
    let files = match (&fixed.written[..], fixed.diff.is_empty()) {
        (_, true) => "No file needs or has a change that is known to help.".into(),
        ([], false) => "No file was changed; add --write.".into(),
        (written, false) => format!("Wrote {}.", plural(written.len(), "file")),
    };
    let [before, after] =
        fixed.results.each_ref().map(|(_, Ending { exit, reason })| format!("{exit} (exit {}): {}", exit.code(), inert(reason)));
    format!("{out}\n{files}\nbefore: {before}\nafter:  {after}\n").trim_start().to_owned()
}

fn as_json(fixed: &Fixed, _: &Style) -> String {
    let [before, after] = fixed.results.each_ref().map(|(verdict, ending)| {
        serde_json::json!({"exit": json::exit(ending), "findings": verdict.findings(), "survival": verdict.survivals()})
    });
    let report = serde_json::json!({
        "schema": json::SCHEMA, "tool": json::tool(env!("CARGO_PKG_VERSION")), "exit": after["exit"], "fixes": fixed.fixes,
        "unfixed": fixed.unfixed, "diff": fixed.diff, "written": fixed.written, "before": before, "after": after,
    });
    format!("{report:#}\n")
}
