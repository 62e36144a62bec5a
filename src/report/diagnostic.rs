//! A numbered finding for people: its title, text, source excerpt, evidence and fix.

use super::{
    shared::{self, Numbers, Shared},
    style::{Paint, Style, harmless, plural, wrapped},
};
use crate::{
    manifest::Place,
    verdicts::{Reported, finding::Severity},
};
use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use std::collections::BTreeSet;

/// More locations than this share a paragraph.
const MOST_LINES: usize = 3;

pub(super) fn paint(severity: Severity) -> Paint {
    if severity == Severity::Error { Paint::Bad } else { Paint::Odd }
}

/// `[1] [3]`: in order, and each once.
pub(super) fn references(numbers: impl IntoIterator<Item = usize>) -> String {
    BTreeSet::from_iter(numbers)
        .iter()
        .map(|number| format!("[{number}]"))
        .collect::<Vec<_>>()
        .join(" ")
}

/// The same for the findings with these indices.
pub(super) fn references_to(indices: &[usize], numbers: &Numbers) -> String {
    references(indices.iter().filter_map(|index| numbers.get(index).copied()))
}

/// The location, with its line if that is known.
pub(super) fn source(reported: &Reported, width: Option<usize>) -> Option<String> {
    let place = reported.finding.place.as_ref()?;
    let (Some(line), Ok(number)) = (&reported.excerpt, usize::try_from(place.line)) else {
        return Some(harmless(&format!("  --> {place}")));
    };
    // Redaction moves columns, so the whole line is marked.
    let line = harmless(line);
    let line = line.trim_end();
    let mark = AnnotationKind::Primary.span(line.len() - line.trim_start().len()..line.len());
    let snippet = Snippet::source(line)
        .line_start(number)
        .path(harmless(&place.file.display().to_string()))
        .annotation(mark);
    Some(
        Renderer::plain()
            .term_width(width.unwrap_or(140))
            .render(&[Group::with_level(Level::ERROR).element(snippet)]),
    )
}

/// All findings. A shared fault is shown once, under its number of [`shared::numbers`].
pub(super) fn all(findings: &[Reported], style: &Style) -> String {
    let has_several = findings.iter().any(|reported| reported.system != findings[0].system);
    shared::group(findings)
        .iter()
        .zip(1..)
        .map(|(fault, number)| text(number, fault, has_several, style))
        .collect()
}

/// The line that counts the hints and names their rules; `None` if there are none.
pub(super) fn hints(hints: &[Reported]) -> Option<String> {
    const MOST_IDS: usize = 3;
    let (count, ids) = (
        shared::group(hints).len(),
        hints.iter().map(|hint| hint.finding.id.as_str()).collect::<BTreeSet<_>>(),
    );
    let named: Vec<&str> =
        ids.iter().copied().take(MOST_IDS).chain((ids.len() > MOST_IDS).then_some("…")).collect();
    let them = if count == 1 { "it" } else { "them" };
    (count > 0).then(|| {
        format!(
            "{} ({}); --all-findings shows {them}",
            plural(count, "hint"),
            harmless(&named.join(", "))
        )
    })
}

/// `[1] error[no-master]: Every Redis is a replica`.
pub(super) fn heading(number: usize, fault: &Shared<'_>, style: &Style) -> String {
    let finding = &fault.first.finding;
    format!(
        "[{number}] {}: {}",
        style.paint(paint(finding.severity), harmless(&finding.label())),
        harmless(&finding.title())
    )
}

/// A problem that is not shown whole.
pub(super) fn one_line(heading: &str, place: Option<&Place>, style: &Style) -> String {
    let place = place
        .map(|place| harmless(&format!(" · {}", Place { column: 0, ..place.clone() })))
        .unwrap_or_default();
    format!("{}\n", style.wrap(&format!("{heading}{}", style.paint(Paint::Quiet, place)), 0, 4))
}

/// The whole finding below an empty line.
pub(super) fn text(number: usize, fault: &Shared<'_>, names_system: bool, style: &Style) -> String {
    format!(
        "\n{}\n{}",
        style.wrap(&heading(number, fault, style), 0, 4),
        body(fault, names_system, usize::MAX, style)
    )
}

/// The text, behind what it is about unless it begins with that.
fn with_subject(reported: &Reported, names_system: bool) -> String {
    let text = &reported.finding.text;
    let is_named = names_system && !reported.finding.subject.ends_with(&reported.system);
    let subject = if is_named {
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

/// What stands below the heading. Lines are wrapped only where a width is known, so that logs can
/// be searched.
pub(super) fn body(
    fault: &Shared<'_>,
    names_system: bool,
    most_evidence: usize,
    style: &Style,
) -> String {
    let reported = fault.first;
    let mut finding = reported.finding.clone();
    if finding.evidence.len() > most_evidence {
        // The last line is the symptom.
        let last = finding.evidence.pop().unwrap_or_default();
        finding.evidence.truncate(most_evidence - 1);
        finding.evidence.push(format!("… {last}"));
    }
    let others = fault.other_locations();
    let also = others.join(if others.len() > MOST_LINES { ", " } else { "\n" });
    let width = style.width.unwrap_or(usize::MAX);
    let mut lines = vec![format!(
        "    {}",
        wrapped(&reported.for_people(&with_subject(reported, names_system)), 4, width)
    )];
    lines.extend(
        source(reported, style.width.map(|width| width.saturating_sub(4)))
            .map(|text| format!("    {}", text.replace('\n', "\n    "))),
    );
    let citation = finding.citation.as_ref().map(ToString::to_string);
    let notes =
        citation.as_deref().map(|text| ("document", text)).into_iter().chain(finding.notes());
    for (name, text) in
        (!also.is_empty()).then_some(("also", also.as_str())).into_iter().chain(notes)
    {
        // YAML must keep its lines.
        let width = if name == "values" { usize::MAX } else { width };
        lines.push(format!(
            "    {}  {}",
            style.paint(Paint::Quiet, format!("{name:8}")),
            wrapped(&reported.for_people(text), 14, width)
        ));
    }
    format!("{}\n", lines.join("\n"))
}
