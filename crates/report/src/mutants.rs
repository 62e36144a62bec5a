//! Renders the result of `mutate` (mutation testing) as a table.
//!
//! A mutant is killed if a guarantee fails under it, and survives otherwise. It is stillborn if the
//! run stops before the guarantee is tested.
//!
//! This file shows the mutants of the built-in examples. `mistakes.rs` shows the general mistakes
//! that are made in a user's own manifests.

use super::{
    Style,
    mistakes::{self, BAD, GOOD, NO_VERDICT, NOT_TESTED},
    style::{Paint, plural, seconds, strip_control_chars},
};
use redis_conformance_verdicts::{
    Exit, Fate,
    finding::Finding,
    mistakes::{MistakeFate, MutationRun},
};
use std::{fmt::Write as _, time::Duration};

/// The table's minimum width for the message of a killed mutant.
const MIN_DETAIL_WIDTH: usize = 24;

/// Renders a table with a row for each mutant: its guarantee, and the step and message that killed
/// it, or the reason why it survived.
/// Also shows the general mistakes, and the finding for each killed mutant.
pub fn mutation_run_text(run: &MutationRun, took: Duration, style: &Style) -> String {
    let mut out = table_of_mutants(run, style);
    out.push_str(&mistakes::text(&run.mistakes, style));

    let has_red_baseline = !run.mutation.interrupted && !run.mutation.has_green_baseline();
    if has_red_baseline && !run.mistakes.systems.is_empty() {
        out.push_str(&mistakes::red_baseline(&run.mutation.baseline, &run.mistakes.systems, style));
    }

    out.push_str(&super::exemptions::text(&run.mutation.baseline.exemptions, style));
    out + &summary(run, took, style)
}

fn table_of_mutants(run: &MutationRun, style: &Style) -> String {
    let mutants = &run.mutation.mutants;
    let mutant_width =
        mutants.iter().map(|mutant| mutant.mutant.chars().count()).max().unwrap_or(0);
    let id_width = mutants.iter().map(|mutant| mutant.guarantee.chars().count()).max().unwrap_or(0);
    // The indent and the sign take four columns. Two blanks follow the id and the mutant's name.
    let detail_column = 4 + id_width + 2 + mutant_width + 2;

    let mut out = String::new();
    let mut current_system = "";
    for (index, mutant) in mutants.iter().enumerate() {
        if current_system != mutant.system {
            current_system = &mutant.system;
            let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, current_system));
        }

        let ((sign, paint), detail) = describe_fate(&mutant.fate);
        let detail = fit_detail(&strip_control_chars(&detail), &mutant.fate, detail_column, style);
        let detail_paint = if paint == Paint::Good { Paint::Quiet } else { paint };
        let _ = writeln!(
            out,
            "  {} {}  {:mutant_width$}  {}",
            style.paint(paint, sign),
            style.paint(Paint::Strong, format!("{:id_width$}", mutant.guarantee)),
            mutant.mutant,
            style.paint(detail_paint, detail),
        );

        if let Some(finding) = run.findings.get(&index) {
            let line = style.paint(Paint::Quiet, strip_control_chars(&describe_finding(finding)));
            let _ = writeln!(out, "      {line}");
        }
        if !matches!(mutant.fate, Fate::Killed { .. }) {
            let change = style
                .paint(Paint::Quiet, format!("change: {}", strip_control_chars(&mutant.change)));
            let _ = writeln!(out, "{:detail_column$}{change}", "");
        }
    }
    out
}

/// Returns the coloured sign and the description of a mutant's result.
fn describe_fate(fate: &Fate) -> ((&'static str, Paint), String) {
    match fate {
        Fate::Killed { step, message, .. } => {
            (GOOD, format!("killed by “{step}”: {}", first_line(message)))
        }
        Fate::Survived { reason } => (BAD, format!("survived: {reason}")),
        Fate::Stillborn { reason } => (BAD, format!("stillborn: {reason}")),
        Fate::Undecided { reason } => (NOT_TESTED, format!("not tested: {reason}")),
        Fate::Broken { message } => (NO_VERDICT, format!("no verdict: {message}")),
    }
}

/// Cuts the description of a killed mutant to the terminal's width. Any other description is kept
/// whole, with its lines aligned at `column`.
fn fit_detail(detail: &str, fate: &Fate, column: usize, style: &Style) -> String {
    match (fate, style.width) {
        (Fate::Killed { .. }, Some(width)) => {
            Style::cut(detail, width.saturating_sub(column).max(MIN_DETAIL_WIDTH))
        }
        _ => detail.replace('\n', &format!("\n{:column$}", "")),
    }
}

/// Returns the last two lines: the counts, and the exit code with its reason.
fn summary(run: &MutationRun, took: Duration, style: &Style) -> String {
    let MutationRun { mutation, mistakes: general_mistakes, .. } = run;
    let mutants = &mutation.mutants;
    let ending = run.exit();
    let has_untested = general_mistakes
        .results
        .iter()
        .any(|result| matches!(result.fate, MistakeFate::Undecided { .. }));
    let all_killed = mutants.iter().all(|mutant| matches!(mutant.fate, Fate::Killed { .. }));
    let paint = match ending.exit {
        Exit::Conformant if all_killed && !has_untested => Paint::Good,
        Exit::Conformant => Paint::Warning,
        _ => Paint::Bad,
    };

    let mut out = String::new();
    let _ = writeln!(
        out,
        "\n{} · baseline of {} · {}",
        plural(run.decided_count(), "mutant"),
        plural(mutation.baseline.scenarios.len(), "scenario"),
        seconds(took)
    );
    let _ = writeln!(out, "{}", ending.summary_line(|words| style.paint(paint, words)));
    out
}

/// Returns the cited section, the location and the proposed fix of a finding, in one line.
fn describe_finding(finding: &Finding) -> String {
    let mut parts = Vec::new();
    if let Some(citation) = &finding.citation {
        parts.push(citation.to_string());
    }
    if let Some(place) = &finding.place {
        parts.push(place.to_string());
    }
    parts.push(finding.fix.as_ref().map_or("no change is known", |fix| &fix.text).to_owned());
    parts.join(" · ")
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}
