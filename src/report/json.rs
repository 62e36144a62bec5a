//! The report for programs: JSON with a schema number that moves when a field changes its meaning
//! or goes.

use super::{
    Run,
    causes::reason_of,
    problems::{Problem, Results, Urgency},
};
use crate::{
    base::build,
    plan::spec::Coverage,
    verdicts::{Ending, sorted_ids},
};
use serde_json::{Value, json};
use std::time::Duration;

/// Moves when a field changes its meaning or goes; new fields do not move it.
pub(super) const SCHEMA: u32 = 1;

/// Writes the whole report.
pub(super) fn render(run: &Run, coverage: &[Coverage]) -> String {
    let verdict = &run.verdict;
    let results = Results::of(verdict);
    let problems: Vec<Value> = results.problems().iter().map(problem).collect();
    let mut report = json!({
        "schema": SCHEMA,
        "tool": tool(&run.version),
        "run": {
            "id": run.id,
            "target": run.target,
            "started": run.started,
            "took_ms": milliseconds(run.took),
            "strict": run.strict,
            "interrupted": verdict.interrupted,
        },
        "exit": exit(&run.exit()),
        "counts": verdict.counts(),
        "guarantees": verdict.guarantees(),
        "problems": problems,
        "findings": results.findings,
        "hints": verdict.hints(),
        "survival": verdict.survivals(),
        "remarks": verdict.remarks,
    });
    if let Some(shard) = &verdict.shard {
        report["run"]["shard"] = json!(shard.name);
    }
    if !verdict.exemptions.is_empty() {
        report["exemptions"] = json!(verdict.exemptions);
    }
    if !coverage.is_empty() {
        report["documents"] = super::coverage::json(coverage);
    }
    if let events @ [_, ..] = &run.not_run()[..] {
        report["not_run"] = json!(events);
    }
    report["counts"]["blocked"] = verdict.blocked().into();
    for (index, guarantee) in verdict.guarantees().iter().enumerate() {
        if let qualifiers @ [_, ..] = &guarantee.qualifiers()[..] {
            report["guarantees"][index]["qualifiers"] = json!(qualifiers);
        }
        if let Some(scenario) = guarantee.blocked_by() {
            report["guarantees"][index]["blocked_by"] = reason_of(scenario).into();
        }
    }
    format!("{report:#}\n")
}

fn problem(problem: &Problem<'_, '_>) -> Value {
    let severity = match problem.urgency {
        Urgency::Blocker | Urgency::Error => "error",
        Urgency::NoVerdict | Urgency::NotTested => "untested",
        Urgency::Warning => "warning",
    };
    let mut entry = json!({
        "number": problem.number,
        "severity": severity,
        "title": problem.source.title(),
        "guarantees": sorted_ids(&problem.affected),
        "findings": problem.findings,
    });
    if let Some(place) = problem.source.place() {
        entry["file"] = json!(place.file.display().to_string());
        if place.line > 0 {
            entry["line"] = json!(place.line);
        }
    }
    entry
}

/// `version` is the package's alone. The digest is known only of this build, not of a run that a
/// caller of the library made up.
pub(super) fn tool(version: &str) -> Value {
    if version == build::VERSION {
        return json!({ "name": env!("CARGO_PKG_NAME"), "version": env!("CARGO_PKG_VERSION"), "build": build::DIGEST });
    }
    json!({ "name": env!("CARGO_PKG_NAME"), "version": version })
}

pub(super) fn exit(ending: &Ending) -> Value {
    json!({ "code": ending.exit.code(), "name": ending.exit, "reason": ending.reason })
}

pub(super) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
