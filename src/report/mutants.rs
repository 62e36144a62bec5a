//! What became of the mutants: a table for people and JSON for programs.

use super::{
    Style,
    json::{SCHEMA, exit, milliseconds, tool},
    mistakes::{self, BAD, GOOD, NO_VERDICT, NOT_TESTED},
    style::{Paint, harmless, plural, seconds},
};
use crate::verdicts::{
    Exit, Fate, Mutation,
    finding::Finding,
    mistakes::{MistakeFate, MutationRun},
};
use serde_json::json;
use std::{fmt::Write as _, time::Duration};

/// The table: mutant, guarantee, and which step killed it with which message, or that it survived.
#[must_use]
pub fn mutation_text(mutation: &Mutation, took: Duration, style: &Style) -> String {
    mutation_run_text(&mutation.into(), took, style)
}

pub(crate) fn mutation_run_text(run: &MutationRun, took: Duration, style: &Style) -> String {
    let mut out = table_of_mutants(run, style);
    out.push_str(&mistakes::text(&run.mistakes, style));
    if !run.mistakes.systems.is_empty()
        && !run.mutation.interrupted
        && !run.mutation.has_green_baseline()
    {
        out.push_str(&mistakes::red_baseline(&run.mutation.baseline, &run.mistakes.systems, style));
    }
    out.push_str(&super::exemptions::text(&run.mutation.baseline.exemptions, style));
    out + &summary(run, took, style)
}

fn table_of_mutants(run: &MutationRun, style: &Style) -> String {
    let mut out = String::new();
    let mutants = &run.mutation.mutants;
    let mutant_width =
        mutants.iter().map(|mutant| mutant.mutant.chars().count()).max().unwrap_or(0);
    let id_width = mutants.iter().map(|mutant| mutant.guarantee.chars().count()).max().unwrap_or(0);
    let mut system = "";
    for (index, mutant) in mutants.iter().enumerate() {
        if system != mutant.system {
            system = &mutant.system;
            let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, system));
        }
        let ((sign, paint), detail) = match &mutant.fate {
            Fate::Killed { step, message, .. } => {
                (GOOD, format!("killed by “{step}”: {}", first_line(message)))
            }
            Fate::Survived { reason } => (BAD, format!("survived: {reason}")),
            Fate::Stillborn { reason } => (BAD, format!("stillborn: {reason}")),
            Fate::Undecided { reason } => (NOT_TESTED, format!("not tested: {reason}")),
            Fate::Broken { message } => (NO_VERDICT, format!("no verdict: {message}")),
        };
        let before = 4 + id_width + 2 + mutant_width + 2;
        let detail = harmless(&detail);
        let detail = match (&mutant.fate, style.width) {
            (Fate::Killed { .. }, Some(width)) => {
                Style::cut(&detail, width.saturating_sub(before).max(24))
            }
            _ => detail.replace('\n', &format!("\n{:before$}", "")),
        };
        let _ = writeln!(
            out,
            "  {} {}  {:mutant_width$}  {}",
            style.paint(paint, sign),
            style.paint(Paint::Strong, format!("{:id_width$}", mutant.guarantee)),
            mutant.mutant,
            style.paint(if paint == Paint::Good { Paint::Quiet } else { paint }, detail),
        );
        if let Some(finding) = run.findings.get(&index) {
            let _ =
                writeln!(out, "      {}", style.paint(Paint::Quiet, harmless(&answer(finding))));
        }
        if !matches!(mutant.fate, Fate::Killed { .. }) {
            let _ = writeln!(
                out,
                "{:before$}{}",
                "",
                style.paint(Paint::Quiet, format!("change: {}", harmless(&mutant.change)))
            );
        }
    }
    out
}

fn summary(run: &MutationRun, took: Duration, style: &Style) -> String {
    let MutationRun { mutation, mistakes: general, .. } = run;
    let mutants = &mutation.mutants;
    let mut out = String::new();
    let ending = run.exit();
    let has_untested =
        general.results.iter().any(|result| matches!(result.fate, MistakeFate::Undecided { .. }));
    let paint = match ending.exit {
        Exit::Conformant
            if !has_untested
                && mutants.iter().all(|mutant| matches!(mutant.fate, Fate::Killed { .. })) =>
        {
            Paint::Good
        }
        Exit::Conformant => Paint::Odd,
        _ => Paint::Bad,
    };
    let _ = writeln!(
        out,
        "\n{} · baseline of {} · {}",
        plural(mutants.len() + general.counted(), "mutant"),
        plural(mutation.baseline.scenarios.len(), "scenario"),
        seconds(took)
    );
    let _ = writeln!(out, "{}", ending.line(|words| style.paint(paint, words)));
    super::inert(&out)
}

/// The same as JSON, with the target on which they were tried.
#[must_use]
pub fn mutation_json(mutation: &Mutation, target: &str, took: Duration, version: &str) -> String {
    mutation_run_json(&mutation.into(), target, took, version)
}

pub(crate) fn mutation_run_json(
    run: &MutationRun,
    target: &str,
    took: Duration,
    version: &str,
) -> String {
    let MutationRun { mutation, findings, mistakes: general } = run;
    let mut report = json!({
        "schema": SCHEMA,
        "tool": tool(version),
        "target": target,
        "took_ms": milliseconds(took),
        "exit": exit(&run.exit()),
        "interrupted": mutation.interrupted,
        "baseline": mutation.baseline.guarantees(),
        "mutants": mutation.mutants,
    });
    if !general.systems.is_empty() {
        (report["guarantees"], report["mistakes"]) =
            (mistakes::guarantees_json(general), json!(general.results));
    }
    if !mutation.baseline.exemptions.is_empty() {
        report["exemptions"] = json!(mutation.baseline.exemptions);
    }
    for (index, finding) in findings {
        report["mutants"][*index]["finding"] = json!(finding);
    }
    format!("{report:#}\n")
}

/// The section, the line and the change.
fn answer(finding: &Finding) -> String {
    let change = finding.fix.as_ref().map_or("no change is known", |fix| &fix.text).to_owned();
    let places = finding
        .citation
        .iter()
        .map(ToString::to_string)
        .chain(finding.place.iter().map(ToString::to_string));
    places.chain([change]).collect::<Vec<_>>().join(" · ")
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}
