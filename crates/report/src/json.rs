//! Renders the JSON report of `verify`, and the parts that all JSON reports share.

use super::{
    RunReport,
    causes::cause_text,
    problems::{ProblemInputs, ReportedProblem, Urgency},
};
use redis_conformance_base::build;
use redis_conformance_plan::spec::Coverage;
use redis_conformance_verdicts::{Ending, Verdict, represented::represented_survivals, sorted_ids};
use serde_json::{Value, json};
use std::time::Duration;

/// The schema version. It increases when a field changes its meaning or is removed, but not when
/// one is added.
pub(super) const SCHEMA: u32 = 1;

/// Renders the whole report. `coverage` says which sections of the user's documents have a
/// guarantee.
pub(super) fn render(run: &RunReport, coverage: &[Coverage]) -> String {
    let verdict = &run.verdict;
    let results = ProblemInputs::new(verdict);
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
        "survival": survival_of_each_member(verdict),
        "remarks": Vec::from_iter(verdict.remarks.iter().map(|remark| &remark.text)),
    });

    // These fields are omitted where they do not apply.
    if let Some(shard) = &verdict.shard {
        report["run"]["shard"] = json!(shard.name);
    }
    if !verdict.exemptions.is_empty() {
        report["exemptions"] = json!(verdict.exemptions);
    }
    if !coverage.is_empty() {
        report["documents"] = super::coverage::json(coverage);
    }
    let not_run = run.events_not_run();
    if !not_run.is_empty() {
        report["not_run"] = json!(not_run);
    }

    // Add what the serialized types lack. A guarantee is blocked if it failed only by faults that
    // it is not about. Its qualifiers are caveats, such as `without the container stats`.
    report["counts"]["blocked"] = verdict.blocked_count().into();
    for (index, guarantee) in verdict.guarantees().iter().enumerate() {
        let qualifiers = guarantee.qualifier_descriptions();
        if !qualifiers.is_empty() {
            report["guarantees"][index]["qualifiers"] = json!(qualifiers);
        }
        if let Some(scenario) = guarantee.blocked_by() {
            report["guarantees"][index]["blocked_by"] = cause_text(scenario).into();
        }
    }
    format!("{report:#}\n")
}

/// Lists each Redis that ran, and then the members of their sets that had no run of their own.
fn survival_of_each_member(verdict: &Verdict) -> Vec<Value> {
    let tested = verdict.survivals();
    let mut entries: Vec<Value> = tested.iter().map(|entry| json!(entry)).collect();
    entries.extend(represented_survivals(&tested).iter().map(|entry| json!(entry)));
    entries
}

/// Describes a problem: one numbered entry of the report, which groups the failures and findings
/// with one cause.
fn problem(problem: &ReportedProblem<'_, '_>) -> Value {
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

/// Describes this program. If `version` is that of this build, the package's version and the
/// build's digest get a field each. Another version comes from a caller of the library, and has no
/// known digest.
pub(super) fn tool(version: &str) -> Value {
    if version == build::version() {
        return json!({
            "name": build::NAME,
            "version": env!("CARGO_PKG_VERSION"),
            "build": build::current().digest,
        });
    }
    json!({ "name": build::NAME, "version": version })
}

/// Describes the exit code, with its name and its reason.
pub(super) fn exit(ending: &Ending) -> Value {
    json!({ "code": ending.exit.code(), "name": ending.exit, "reason": ending.reason })
}

pub(super) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
