//! A numbered finding for people: its text, source excerpt, evidence and fix.

use super::style::{Paint, Style, harmless, wrapped};
use crate::verdict::{Reported, finding::Severity};
use annotate_snippets::{AnnotationKind, Group, Level, Renderer, Snippet};
use std::collections::HashMap;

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

/// All findings. One that several deployments have from the same line is shown once, with all its numbers.
pub(super) fn all(findings: &[Reported], style: &Style) -> String {
    let (mut groups, mut known) = (Vec::<Vec<usize>>::new(), HashMap::new());
    for (index, Reported { finding, .. }) in findings.iter().enumerate() {
        // The remedy for what is untested does not depend on the line.
        let place = finding.place.as_ref().filter(|_| finding.severity != Severity::Untested);
        let group = *known.entry((finding.label(), place, &finding.text, finding.place.is_none().then_some(index))).or_insert(groups.len());
        match groups.get_mut(group).filter(|group| group.iter().all(|other| findings[*other].system != findings[index].system)) {
            Some(group) => group.push(index),
            None => groups.push(vec![index]),
        }
    }
    let has_several = findings.iter().any(|reported| reported.system != findings[0].system);
    let of_group = |group: &Vec<usize>| {
        let (first, systems) = (&findings[group[0]], group.iter().map(|index| findings[*index].system.as_str()).collect::<Vec<_>>());
        let is_named = has_several && !first.finding.subject.ends_with(&first.system);
        text(group, first, &if is_named { format!(" in {}", systems.join(", ")) } else { String::new() }, style)
    };
    groups.iter().map(of_group).collect()
}

/// Lines are wrapped only on a terminal, so that logs can be searched.
fn text(indices: &[usize], reported: &Reported, systems: &str, style: &Style) -> String {
    let (finding, width) = (&reported.finding, style.width.unwrap_or(usize::MAX));
    let label = style.paint(paint(finding.severity), harmless(&finding.label()));
    let title = format!("{} {label} {}{}", references(indices), harmless(&reported.subject()), harmless(systems));
    let mut lines = vec![title.trim_end().to_owned(), format!("    {}", wrapped(&finding.text, 4, width))];
    lines.extend(
        source(reported, style.width.map(|width| width.saturating_sub(4))).map(|text| format!("    {}", text.replace('\n', "\n    "))),
    );
    for (name, text) in finding.notes() {
        lines.push(format!("    {}  {}", style.paint(Paint::Quiet, format!("{name:8}")), wrapped(text, 14, width)));
    }
    format!("\n{}\n", lines.join("\n"))
}
