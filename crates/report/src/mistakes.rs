//! Renders the part of the `mutate` report that is about a user's own manifests.
//!
//! A mistake is a common misconfiguration that `mutate` makes on purpose in a copy of the
//! manifests. The report shows which mistakes make each guarantee fail ("turn it red"), and which
//! mistakes no guarantee notices.

use super::{
    Style,
    causes::sign,
    mark::OutcomeMark,
    style::{Paint, strip_control_chars, wrap_to_width},
    terminal::shell_words,
};
use redis_conformance_verdicts::{
    Standing, Verdict,
    mistakes::{
        ChallengedGuarantee, MistakeFate, MistakeResult, Mistakes, MutationScope, Proof, Reaction,
    },
};
use std::fmt::Write as _;

// The sign and the colour of each kind of result.
pub(super) const GOOD: (&str, Paint) = OutcomeMark::Holds.symbol();
pub(super) const BAD: (&str, Paint) = OutcomeMark::Violated.symbol();
pub(super) const NO_VERDICT: (&str, Paint) = OutcomeMark::NoVerdict.symbol();
pub(super) const NOT_TESTED: (&str, Paint) = OutcomeMark::NotTested.symbol();
pub(super) const NOT_COUNTED: (&str, Paint) = ("–", Paint::Quiet);

/// The columns before the text of a list entry, apart from its name: an indent of two, the sign,
/// one space before the name and two after it.
const ENTRY_MARGIN: usize = 6;
/// The columns before the text of a reaction, apart from the mistake's name: an indent of six, a
/// colon and a space.
const REACTION_MARGIN: usize = 8;

/// The width to which the line about a guarantee's reaction to a mistake is cut, if the terminal's
/// width is unknown.
const DEFAULT_WIDTH: usize = 160;

/// Renders two lists for each system: its guarantees, and the mistakes.
pub(super) fn text(mistakes: &Mistakes, style: &Style) -> String {
    let mut out = String::new();
    // The field `mutant` is the name of the mistake.
    let name_width = mistakes.results.iter().map(|result| result.mutant.len()).max().unwrap_or(0);
    for system in &mistakes.systems {
        let results: Vec<&MistakeResult> =
            mistakes.results.iter().filter(|result| result.system == *system).collect();
        if results.is_empty() {
            continue;
        }

        out.push_str(&heading(system, "What turns each guarantee red", style));
        for guarantee in &mistakes.guarantees {
            if guarantee.system == *system {
                out.push_str(&guarantee_lines(guarantee, mistakes.scope, style));
            }
        }

        out.push_str(&heading(system, "Mistakes", style));
        for result in results {
            let ((sign, paint), detail) = describe_mistake(result, mistakes.scope);
            let detail = wrap_to_width(
                &detail,
                name_width + ENTRY_MARGIN,
                style.width.unwrap_or(usize::MAX),
            );
            let _ = writeln!(
                out,
                "  {} {:name_width$}  {}",
                style.paint(paint, sign),
                result.mutant,
                style.paint(paint, detail)
            );
        }
    }
    out
}

fn heading(system: &str, title: &str, style: &Style) -> String {
    format!(
        "\n{}\n",
        style.paint(Paint::Strong, format!("{} · {title}", strip_control_chars(system)))
    )
}

/// Renders a guarantee, and below it how it reacted to the mistakes.
fn guarantee_lines(guarantee: &ChallengedGuarantee, scope: MutationScope, style: &Style) -> String {
    let ((sign, paint), summary) = describe_proof(guarantee, scope);
    let width = style.width.unwrap_or(usize::MAX);
    let statement = wrap_to_width(&guarantee.promise, guarantee.id.len() + ENTRY_MARGIN, width);
    let mut out = format!(
        "  {} {}  {statement}\n",
        style.paint(paint, sign),
        style.paint(Paint::Strong, &guarantee.id)
    );
    if let Some(summary) = summary {
        let _ = writeln!(out, "      {}", style.paint(paint, summary));
    }

    let turns_red = guarantee.proof() == Proof::TurnsRed;
    for attempt in &guarantee.mistakes {
        let Some(detail) = describe_reaction(&attempt.reaction, turns_red) else { continue };
        let mistake_name = &attempt.mutant;
        let line_width = style.width.unwrap_or(DEFAULT_WIDTH);
        let detail_width = line_width.saturating_sub(mistake_name.len() + REACTION_MARGIN);
        let detail = Style::cut(&strip_control_chars(&detail), detail_width);
        let _ = writeln!(out, "      {mistake_name}: {}", style.paint(Paint::Quiet, detail));
    }
    out
}

/// Returns the coloured sign that says whether a guarantee was seen to fail. It comes with a
/// summary, unless the lines about the single mistakes explain the sign.
///
/// `scope` says whether the user selected only some mistakes, only some guarantees, or some of
/// both.
fn describe_proof(
    guarantee: &ChallengedGuarantee,
    scope: MutationScope,
) -> ((&'static str, Paint), Option<&'static str>) {
    match guarantee.proof() {
        Proof::TurnsRed => (GOOD, None),
        // A few selected mistakes need not turn every guarantee red.
        Proof::NeverRed | Proof::NotTried if scope == MutationScope::SomeMistakes => {
            (NOT_COUNTED, Some("no selected mistake turns it red"))
        }
        // The user selected both this guarantee and the mistakes, so one of them should turn it
        // red.
        Proof::NeverRed if scope == MutationScope::SomeOfBoth => {
            (BAD, Some("no selected mistake turns it red"))
        }
        // The guarantee reads the writes back, and still held under a mistake that loses data.
        Proof::NeverRed if guarantee.misses_lost_data => {
            (BAD, Some("nothing turns its check of the writes red"))
        }
        Proof::NeverRed => (BAD, Some("nothing turns it red")),
        Proof::NotTried => {
            (NOT_TESTED, Some("not tried: no mistake is known to change what it checks"))
        }
        Proof::NotTested => (NOT_TESTED, Some("not tested under any mistake")),
        // The test itself failed.
        Proof::Broken => (NO_VERDICT, None),
    }
}

/// Describes a guarantee's reaction to one mistake, or returns `None` if it is not worth a line.
/// `turns_red` says whether any mistake makes the guarantee fail.
fn describe_reaction(reaction: &Reaction, turns_red: bool) -> Option<String> {
    match reaction {
        Reaction::Violated { message, .. } => {
            Some(message.lines().next().unwrap_or_default().to_owned())
        }
        Reaction::Holds => None,
        // The other reactions only matter if no mistake makes the guarantee fail.
        _ if turns_red => None,
        Reaction::Broken { reason } => Some(format!("no verdict: {reason}")),
        Reaction::Blocked { reason } => {
            Some(format!("only blocks it, which proves nothing: {reason}"))
        }
        Reaction::NotTested { reason } => Some(format!("not tested: {reason}")),
    }
}

/// Returns the coloured sign and the description of a mistake's result. As usual in mutation
/// testing, a mistake is "killed" if a guarantee notices it, and "survives" otherwise.
fn describe_mistake(
    result: &MistakeResult,
    scope: MutationScope,
) -> ((&'static str, Paint), String) {
    match &result.fate {
        MistakeFate::Killed { guarantees } => {
            (GOOD, format!("turns {} red", guarantees.join(", ")))
        }
        // A few selected guarantees need not notice every mistake.
        MistakeFate::Survived if scope == MutationScope::SomeGuarantees => {
            (NOT_COUNTED, format!("no selected guarantee notices: {}", result.change))
        }
        // The user selected both this mistake and the guarantees, so one of them should notice it.
        MistakeFate::Survived if scope == MutationScope::SomeOfBoth => {
            (BAD, format!("no selected guarantee notices: {}", result.change))
        }
        MistakeFate::Survived => (BAD, format!("no guarantee notices: {}", result.change)),
        // The mistake keeps Redis from starting, or keeps the guarantees from being tested.
        MistakeFate::Stillborn { reason } => (NOT_TESTED, format!("proves nothing: {reason}")),
        MistakeFate::NotApplicable { reason } => (NOT_COUNTED, format!("does not apply: {reason}")),
        MistakeFate::NoEffect { reason } => (NOT_COUNTED, format!("changes nothing: {reason}")),
        MistakeFate::Undecided { reason } => (NOT_TESTED, format!("not tested: {reason}")),
        MistakeFate::Broken { reason } => (NO_VERDICT, format!("no verdict: {reason}")),
    }
}

/// Renders the guarantees that do not hold even for the unchanged manifests (the baseline),
/// followed by advice.
pub(super) fn red_baseline(baseline: &Verdict, systems: &[String], style: &Style) -> String {
    let mut out =
        format!("\n{}\n", style.paint(Paint::Strong, "The unchanged manifests do not pass"));
    // `Standing` is ordered from best to worst.
    for guarantee in baseline.guarantees() {
        if guarantee.standing <= Standing::HoldsInPart && guarantee.untested_scenarios().is_empty()
        {
            continue;
        }
        let (sign, paint) = sign(guarantee.standing);
        let _ = writeln!(
            out,
            "  {} {}  {}",
            style.paint(paint, sign),
            guarantee.id,
            strip_control_chars(guarantee.promise)
        );
    }

    let advice = format!(
        "No mistake was tried. `redis-conformance verify {}` shows why; fix that, or select other \
         guarantees with --guarantee.",
        shell_words(systems.iter().map(String::as_str))
    );
    let _ = writeln!(out, "{}", wrap_to_width(&advice, 0, style.width.unwrap_or(usize::MAX)));
    out
}
