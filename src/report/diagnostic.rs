//! A numbered finding for people: its text, source excerpt, evidence and fix.

use super::{
    shared::{self, Shared},
    style::{Paint, Style, harmless, plural, wrapped},
};
use crate::verdicts::{Reported, finding::Severity};
use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use std::collections::BTreeSet;

/// More locations than this share a paragraph.
const MOST_LINES: usize = 3;

pub(super) fn paint(severity: Severity) -> Paint {
    if severity == Severity::Error { Paint::Bad } else { Paint::Odd }
}

/// `[1] [3]` for the indices 0 and 2.
pub(super) fn references(indices: &[usize]) -> String {
    indices.iter().map(|index| format!("[{}]", index + 1)).collect::<Vec<_>>().join(" ")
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
    let snippet = Snippet::source(line).line_start(number).path(harmless(&place.file.display().to_string())).annotation(mark);
    Some(Renderer::plain().term_width(width.unwrap_or(140)).render(&[Group::with_level(Level::ERROR).element(snippet)]))
}

/// All findings. A shared fault is shown once, with the numbers by which the table of events refers to it.
pub(super) fn all(findings: &[Reported], style: &Style) -> String {
    let has_several = findings.iter().any(|reported| reported.system != findings[0].system);
    shared::group(findings).iter().map(|fault| text(&fault.indices, fault, has_several, style)).collect()
}

/// The line that counts the hints and names their rules; `None` if there are none.
pub(super) fn hints(hints: &[Reported]) -> Option<String> {
    const MOST_IDS: usize = 3;
    let (count, ids) = (shared::group(hints).len(), hints.iter().map(|hint| hint.finding.id.as_str()).collect::<BTreeSet<_>>());
    let named: Vec<&str> = ids.iter().copied().take(MOST_IDS).chain((ids.len() > MOST_IDS).then_some("…")).collect();
    let them = if count == 1 { "it" } else { "them" };
    (count > 0).then(|| format!("{} ({}); --all-findings shows {them}", plural(count, "hint"), harmless(&named.join(", "))))
}

/// Lines are wrapped only where a width is known, so that logs can be searched.
pub(super) fn text(indices: &[usize], fault: &Shared<'_>, names_system: bool, style: &Style) -> String {
    let (reported, others) = (fault.first, fault.other_locations());
    let is_named = names_system && !reported.finding.subject.ends_with(&reported.system);
    let system = if is_named { format!(" in {}", reported.system) } else { String::new() };
    let also = others.join(if others.len() > MOST_LINES { ", " } else { "\n" });
    let (finding, width) = (&reported.finding, style.width.unwrap_or(usize::MAX));
    let label = style.paint(paint(finding.severity), harmless(&finding.label()));
    let title = format!("{} {label} {}{}", references(indices), harmless(&reported.subject()), harmless(&system));
    let mut lines = vec![style.wrap(title.trim_end(), 0, 4), format!("    {}", wrapped(&finding.text, 4, width))];
    lines.extend(
        source(reported, style.width.map(|width| width.saturating_sub(4))).map(|text| format!("    {}", text.replace('\n', "\n    "))),
    );
    let citation = finding.citation.as_ref().map(ToString::to_string);
    let notes = citation.as_deref().map(|text| ("document", text)).into_iter().chain(finding.notes());
    for (name, text) in (!also.is_empty()).then_some(("also", also.as_str())).into_iter().chain(notes) {
        // YAML must keep its lines.
        let width = if name == "values" { usize::MAX } else { width };
        lines.push(format!("    {}  {}", style.paint(Paint::Quiet, format!("{name:8}")), wrapped(text, 14, width)));
    }
    format!("\n{}\n", lines.join("\n"))
}
