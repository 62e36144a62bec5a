//! Renders a user's Markdown document in the HTML report. Beside each section are the verdicts of
//! the guarantees that test it, one line each.

use super::{
    Page, markdown,
    row::PageRow,
    text::{plain, prose},
};
use crate::{coverage::summary, nearby};
use maud::{Html, html};
use redis_conformance_plan::spec::{Coverage, Markdown};

/// Returns every document of the run as (element id, system, document).
pub(super) fn with_ids(coverage: &[Coverage]) -> impl Iterator<Item = (String, &str, &Markdown)> {
    let documents = coverage.iter().flat_map(|coverage| {
        coverage.documents.iter().map(|document| (coverage.system.as_str(), document))
    });
    documents
        .enumerate()
        .map(|(index, (system, document))| (format!("document_{}", index + 1), system, document))
}

/// Returns the first heading if it is the only one of its level, or else the file's name.
pub(super) fn title(document: &Markdown) -> String {
    match &document.sections[..] {
        [first, others @ ..] if others.iter().all(|other| other.level > first.level) => {
            first.heading.clone()
        }
        _ => nearby(&document.path),
    }
}

pub(super) fn render_all(page: &Page<'_>, coverage: &[Coverage]) -> Html {
    html! {
        @for (id, system, document) in with_ids(coverage) {
            section.document id=(id) {
                h2 { "Document " small { (nearby(&document.path)) " · " (summary(document)) } }
                div.card {
                    div.text { (markdown::render(&document.preamble)) }
                    @for index in 0..document.sections.len() {
                        (section(page, system, document, index))
                    }
                }
            }
        }
    }
}

fn section(page: &Page<'_>, system: &str, document: &Markdown, index: usize) -> Html {
    let section = &document.sections[index];
    let row_of_id = |id: &str| find_row(page, system, id);
    let not_run: Vec<&str> = section
        .guarantees
        .iter()
        .map(String::as_str)
        .filter(|id| row_of_id(id).is_none())
        .collect();
    let is_covered_by_parent =
        section.guarantees.is_empty() && document.covering_section(index).is_some();
    html! {
        div.part.uncovered[document.is_uncovered(index)].covered[is_covered_by_parent] {
            div.text {
                h3 class=(section.level) {
                    (section.heading) " " small { "line " (section.place.line) }
                }
                (markdown::render(&section.body))
            }
            aside {
                @for row in section.guarantees.iter().filter_map(|id| row_of_id(id)) {
                    (verdict(row))
                }
                @if !not_run.is_empty() {
                    p.quiet { "Not selected for this run: " (not_run.join(", ")) }
                }
                @if document.is_uncovered(index) { p { "No guarantee" } }
            }
        }
    }
}

/// Returns the row of a guarantee, or `None` if the guarantee was not selected for this run.
fn find_row<'p, 'a>(page: &'p Page<'a>, system: &str, id: &str) -> Option<&'p PageRow<'a>> {
    page.rows().find(|row| {
        row.guarantee.is_some_and(|guarantee| guarantee.system == system && guarantee.id == id)
    })
}

/// Renders a guarantee's verdict in one line. The browser cuts a long line at its end, so the
/// qualifiers come before the guarantee's text.
fn verdict(row: &PageRow<'_>) -> Html {
    let mut parts: Vec<&str> = row.qualifiers.iter().map(String::as_str).collect();
    parts.push(&row.text);
    let text = parts.join(" · ");

    html! {
        p class={ "line " (row.mark.class()) } {
            (row.mark.sign()) " " (row.link()) " "
            span.promise title=(plain(&text)) { (prose(&text)) } " "
            span.word { (row.mark.word()) }
        }
    }
}
