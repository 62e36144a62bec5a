//! Renders a numbered finding for a terminal: its title, text, source excerpt, evidence and fix.
//!
//! [`Reported`] is a finding together with its "system", the name that the user gave to those
//! manifests. Findings with the same fault, such as in several overlays, form a [`FindingGroup`]
//! and share one number.

use super::{
    shared::{self, FindingGroup, FindingNumbers},
    style::{Paint, Style, plural, strip_control_chars, wrap_to_width},
};
use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use redis_conformance_manifest::Place;
use redis_conformance_verdicts::{Reported, finding::Severity};
use std::collections::BTreeSet;

/// Up to this many further locations get a line each. More than that share a paragraph.
const MAX_LOCATION_LINES: usize = 3;
/// The indentation of everything below a heading.
const INDENT: usize = 4;
/// The column at which the text of a named row begins.
const ROW_TEXT_COLUMN: usize = 14;
/// The width of a source excerpt if that of the terminal is unknown.
const DEFAULT_EXCERPT_WIDTH: usize = 140;

pub(super) fn paint(severity: Severity) -> Paint {
    if severity == Severity::Error { Paint::Bad } else { Paint::Warning }
}

/// Formats problem numbers as `[1] [3]`, sorted and without duplicates.
pub(super) fn references(numbers: impl IntoIterator<Item = usize>) -> String {
    let numbers: BTreeSet<usize> = numbers.into_iter().collect();
    let references: Vec<String> = numbers.iter().map(|number| format!("[{number}]")).collect();
    references.join(" ")
}

/// Like [`references`], for the numbers of the findings with these indices.
pub(super) fn references_to(indices: &[usize], numbers: &FindingNumbers) -> String {
    references(indices.iter().filter_map(|index| numbers.get(index).copied()))
}

/// Renders the finding's location, with an excerpt if its line is known. Returns `None` if the
/// finding has no location.
pub(super) fn render_location(reported: &Reported, width: Option<usize>) -> Option<String> {
    let place = reported.finding.place.as_ref()?;
    let (Some(line), Ok(line_number)) = (&reported.excerpt, usize::try_from(place.line)) else {
        return Some(strip_control_chars(&format!("  --> {place}")));
    };

    // The whole line is underlined. Replacing a password in it shifts the text, so the finding's
    // column may no longer be right.
    let line = strip_control_chars(line);
    let line = line.trim_end();
    let indentation = line.len() - line.trim_start().len();
    let mark = AnnotationKind::Primary.span(indentation..line.len());
    let snippet = Snippet::source(line)
        .line_start(line_number)
        .path(strip_control_chars(&place.file.display().to_string()))
        .annotation(mark);

    let renderer = Renderer::plain().term_width(width.unwrap_or(DEFAULT_EXCERPT_WIDTH));
    Some(renderer.render(&[Group::with_level(Level::ERROR).element(snippet)]))
}

/// Renders all findings. A fault that several findings share is shown once, under the number that
/// [`shared::numbers`] gives it.
pub(super) fn render_all(findings: &[Reported], style: &Style) -> String {
    let has_several_systems = findings.iter().any(|reported| reported.system != findings[0].system);
    shared::group(findings)
        .iter()
        .zip(1..)
        .map(|(finding_group, number)| {
            render_finding(number, finding_group, has_several_systems, style)
        })
        .collect()
}

/// Returns the line that counts the hints and names their rules, or `None` if there are none. A
/// hint is a minor finding, which by default is counted instead of shown.
pub(super) fn hints_line(hints: &[Reported]) -> Option<String> {
    const MOST_IDS: usize = 3;

    let count = shared::group(hints).len();
    if count == 0 {
        return None;
    }

    let ids: BTreeSet<&str> = hints.iter().map(|hint| hint.finding.id.as_str()).collect();
    let mut named: Vec<&str> = ids.iter().copied().take(MOST_IDS).collect();
    if ids.len() > MOST_IDS {
        named.push("…");
    }
    let rules = strip_control_chars(&named.join(", "));
    let pronoun = if count == 1 { "it" } else { "them" };
    Some(format!("{} ({rules}); --all-findings shows {pronoun}", plural(count, "hint")))
}

/// Renders the first line of a finding, such as `[1] error[no-master]: Every Redis is a replica`.
pub(super) fn heading(number: usize, group: &FindingGroup<'_>, style: &Style) -> String {
    let finding = &group.first.finding;
    format!(
        "[{number}] {}: {}",
        style.paint(paint(finding.severity), strip_control_chars(&finding.label())),
        strip_control_chars(&finding.title())
    )
}

/// Renders a problem in short: only its heading and location.
pub(super) fn one_line(heading: &str, place: Option<&Place>, style: &Style) -> String {
    let location = match place {
        Some(place) => strip_control_chars(&format!(" · {}", Place { column: 0, ..place.clone() })),
        None => String::new(),
    };
    let line = format!("{heading}{}", style.paint(Paint::Quiet, location));
    format!("{}\n", style.wrap(&line, 0, INDENT))
}

/// Renders the whole finding below an empty line. `show_system` adds the name of the finding's
/// system to its subject.
pub(super) fn render_finding(
    number: usize,
    group: &FindingGroup<'_>,
    show_system: bool,
    style: &Style,
) -> String {
    let max_evidence_lines = usize::MAX;
    format!(
        "\n{}\n{}",
        style.wrap(&heading(number, group, style), 0, INDENT),
        body(group, show_system, max_evidence_lines, style)
    )
}

/// Returns the finding's text, prefixed with its subject, such as `Deployment shop/redis`, unless
/// it already begins with that. With `show_system`, the subject also names the system.
fn with_subject(reported: &Reported, show_system: bool) -> String {
    let text = &reported.finding.text;
    let adds_system = show_system && !reported.finding.subject.ends_with(&reported.system);
    let subject = if adds_system {
        format!("{} in {}", reported.subject(), reported.system)
    } else {
        reported.subject()
    };
    if text.starts_with(&subject) {
        text.clone()
    } else {
        format!("{}: {text}", subject.trim_start())
    }
}

/// Renders everything below the heading. Lines are wrapped only if a width is known, so that logs
/// can be searched.
pub(super) fn body(
    group: &FindingGroup<'_>,
    show_system: bool,
    max_evidence_lines: usize,
    style: &Style,
) -> String {
    let reported = group.first;
    let width = style.width.unwrap_or(usize::MAX);
    let description = reported.wording.without_pods(&with_subject(reported, show_system));
    let mut lines = vec![format!("    {}", wrap_to_width(&description, INDENT, width))];

    let excerpt_width = style.width.map(|width| width.saturating_sub(INDENT));
    if let Some(excerpt) = render_location(reported, excerpt_width) {
        lines.push(format!("    {}", excerpt.replace('\n', "\n    ")));
    }

    let other_locations = group.other_locations();
    if !other_locations.is_empty() {
        let separator = if other_locations.len() > MAX_LOCATION_LINES { ", " } else { "\n" };
        lines.push(named_row(reported, "also", &other_locations.join(separator), style));
    }

    let mut finding = reported.finding.clone();
    shorten_evidence(&mut finding.evidence, max_evidence_lines);
    if let Some(citation) = &finding.citation {
        lines.push(named_row(reported, "document", &citation.to_string(), style));
    }
    for (name, text) in finding.notes() {
        lines.push(named_row(reported, name, text, style));
    }
    format!("{}\n", lines.join("\n"))
}

/// Cuts the evidence of a finding, the lines that say what was observed, down to `max_lines`. The
/// last line is kept, because it names the failure that the earlier lines lead up to.
fn shorten_evidence(evidence: &mut Vec<String>, max_lines: usize) {
    if evidence.len() > max_lines {
        let last = evidence.pop().unwrap_or_default();
        evidence.truncate(max_lines - 1);
        evidence.push(format!("… {last}"));
    }
}

/// Renders one labelled detail of a finding, such as its `fix`.
fn named_row(reported: &Reported, name: &str, text: &str, style: &Style) -> String {
    // Wrapping would break YAML that the user is meant to copy.
    let is_yaml = name == "values";
    let width = if is_yaml { usize::MAX } else { style.width.unwrap_or(usize::MAX) };
    format!(
        "    {}  {}",
        style.paint(Paint::Quiet, format!("{name:8}")),
        wrap_to_width(&reported.wording.without_pods(text), ROW_TEXT_COLUMN, width)
    )
}
