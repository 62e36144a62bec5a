//! What turns each guarantee of a team's system red, and which mistakes no guarantee notices.

use super::{
    Style,
    causes::sign,
    mark::Mark,
    style::{Paint, harmless, wrapped},
    terminal::shell_words,
};
use crate::verdicts::{
    Standing, Verdict,
    mistakes::{Challenged, MistakeFate, MistakeResult, Mistakes, Proof, Reaction, Scope},
};
use serde_json::{Value, json};
use std::fmt::Write as _;

pub(super) const GOOD: (&str, Paint) = Mark::Holds.symbol();
pub(super) const BAD: (&str, Paint) = Mark::Violated.symbol();
pub(super) const NO_VERDICT: (&str, Paint) = Mark::NoVerdict.symbol();
pub(super) const NOT_TESTED: (&str, Paint) = Mark::NotTested.symbol();
const NOT_COUNTED: (&str, Paint) = ("–", Paint::Quiet);

/// Two lists for each system: its guarantees, and the mistakes.
pub(super) fn text(mistakes: &Mistakes, style: &Style) -> String {
    let mut out = String::new();
    let width = mistakes.results.iter().map(|result| result.mutant.len()).max().unwrap_or(0);
    for system in mistakes
        .systems
        .iter()
        .filter(|system| mistakes.results.iter().any(|result| result.system == **system))
    {
        let heading = |words: &str| {
            format!("\n{}\n", style.paint(Paint::Strong, format!("{} · {words}", harmless(system))))
        };
        out.push_str(&heading("What turns each guarantee red"));
        for guarantee in mistakes.guarantees.iter().filter(|guarantee| guarantee.system == *system)
        {
            out.push_str(&guarantee_lines(guarantee, mistakes.scope, style));
        }
        out.push_str(&heading("Mistakes"));
        for result in mistakes.results.iter().filter(|result| result.system == *system) {
            let ((sign, paint), detail) = described(result, mistakes.scope);
            let detail = wrapped(&detail, width + 6, style.width.unwrap_or(usize::MAX));
            let _ = writeln!(
                out,
                "  {} {:width$}  {}",
                style.paint(paint, sign),
                result.mutant,
                style.paint(paint, detail)
            );
        }
    }
    out
}

fn guarantee_lines(guarantee: &Challenged, scope: Scope, style: &Style) -> String {
    let (proof, room) = (guarantee.proof(), style.width.unwrap_or(usize::MAX));
    let ((sign, paint), summary) = match proof {
        Proof::TurnsRed => (GOOD, None),
        Proof::NeverRed | Proof::NotTried if scope == Scope::Mistakes => {
            (NOT_COUNTED, Some("no selected mistake turns it red"))
        }
        Proof::NeverRed if scope == Scope::Selected => {
            (BAD, Some("no selected mistake turns it red"))
        }
        Proof::NeverRed if guarantee.misses_lost_data => {
            (BAD, Some("nothing turns its check of the writes red"))
        }
        Proof::NeverRed => (BAD, Some("nothing turns it red")),
        Proof::NotTried => {
            (NOT_TESTED, Some("not tried: no mistake is known to change what it checks"))
        }
        Proof::NotTested => (NOT_TESTED, Some("not tested under any mistake")),
        Proof::Broken => (NO_VERDICT, None),
    };
    let promise = wrapped(&guarantee.promise, guarantee.id.len() + 6, room);
    let mut out = format!(
        "  {} {}  {promise}\n",
        style.paint(paint, sign),
        style.paint(Paint::Strong, &guarantee.id)
    );
    if let Some(summary) = summary {
        let _ = writeln!(out, "      {}", style.paint(paint, summary));
    }
    for attempt in &guarantee.mistakes {
        let detail = match &attempt.reaction {
            Reaction::Violated { message, .. } => {
                message.lines().next().unwrap_or_default().to_owned()
            }
            Reaction::Holds => continue,
            // The other reactions only matter as long as nothing is proved.
            _ if proof == Proof::TurnsRed => continue,
            Reaction::Broken { reason } => format!("no verdict: {reason}"),
            Reaction::Blocked { reason } => {
                format!("only blocks it, which proves nothing: {reason}")
            }
            Reaction::NotTested { reason } => format!("not tested: {reason}"),
        };
        let detail = Style::cut(
            &harmless(&detail),
            style.width.unwrap_or(160).saturating_sub(attempt.mutant.len() + 8),
        );
        let _ = writeln!(out, "      {}: {}", attempt.mutant, style.paint(Paint::Quiet, detail));
    }
    out
}

fn described(result: &MistakeResult, scope: Scope) -> ((&'static str, Paint), String) {
    match &result.fate {
        MistakeFate::Killed { guarantees } => {
            (GOOD, format!("turns {} red", guarantees.join(", ")))
        }
        MistakeFate::Survived if scope == Scope::Guarantees => {
            (NOT_COUNTED, format!("no selected guarantee notices: {}", result.change))
        }
        MistakeFate::Survived if scope == Scope::Selected => {
            (BAD, format!("no selected guarantee notices: {}", result.change))
        }
        MistakeFate::Survived => (BAD, format!("no guarantee notices: {}", result.change)),
        MistakeFate::Stillborn { reason } => (NOT_TESTED, format!("proves nothing: {reason}")),
        MistakeFate::NotApplicable { reason } => (NOT_COUNTED, format!("does not apply: {reason}")),
        MistakeFate::NoEffect { reason } => (NOT_COUNTED, format!("changes nothing: {reason}")),
        MistakeFate::Undecided { reason } => (NOT_TESTED, format!("not tested: {reason}")),
        MistakeFate::Broken { reason } => (NO_VERDICT, format!("no verdict: {reason}")),
    }
}

/// The guarantees that do not hold before any mistake is made, and what to do.
pub(super) fn red_baseline(baseline: &Verdict, systems: &[String], style: &Style) -> String {
    let mut out =
        format!("\n{}\n", style.paint(Paint::Strong, "The unchanged manifests do not pass"));
    for guarantee in
        baseline.guarantees().iter().filter(|guarantee| guarantee.standing > Standing::HoldsInPart)
    {
        let (sign, paint) = sign(guarantee.standing);
        let _ = writeln!(
            out,
            "  {} {}  {}",
            style.paint(paint, sign),
            guarantee.id,
            harmless(guarantee.promise)
        );
    }
    let advice = format!(
        "No mistake was tried. `redis-conformance verify {}` shows why; fix that, or select other \
         guarantees with --guarantee.",
        shell_words(systems.iter().map(String::as_str))
    );
    let _ = writeln!(out, "{}", wrapped(&advice, 0, style.width.unwrap_or(usize::MAX)));
    out
}

/// Each guarantee with its `proof`.
pub(super) fn guarantees_json(mistakes: &Mistakes) -> Value {
    let with_proof = |guarantee: &Challenged| {
        let mut entry = json!(guarantee);
        entry["proof"] = json!(guarantee.proof());
        entry
    };
    mistakes.guarantees.iter().map(with_proof).collect()
}
