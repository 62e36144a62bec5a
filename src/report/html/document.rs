//! A user's document on the page, with the verdict of each guarantee beside its section.

use super::{
    guarantee::{anchor, sign_of_scenarios},
    markdown,
};
use crate::{
    plan::spec::{Coverage, Markdown},
    report::{coverage::summary, terminal::words, violation},
    verdicts::{Guarantee, REFUTED, finding::Severity},
};
use maud::{Markup, html};
use std::collections::{BTreeSet, HashMap};

pub(super) fn all(coverage: &Coverage, guarantees: &[Guarantee<'_>]) -> Markup {
    let own = guarantees.iter().filter(|guarantee| guarantee.system == coverage.system);
    let by_id: HashMap<&str, &Guarantee<'_>> = own.map(|guarantee| (guarantee.id.as_str(), guarantee)).collect();
    html! {
        @for document in &coverage.documents {
            section.document {
                h2 { (coverage.system) " · " (document.path.display()) }
                p.quiet { (summary(document)) }
                div.text { (markdown::render(&document.preamble)) }
                @for index in 0..document.sections.len() { (section(document, index, &by_id)) }
            }
        }
    }
}

fn section(document: &Markdown, index: usize, by_id: &HashMap<&str, &Guarantee<'_>>) -> Markup {
    let section = &document.sections[index];
    html! {
        div.part.uncovered[document.is_uncovered(index)] {
            div.text {
                h3 class=(section.level) { (section.heading) " " small { "line " (section.place.line) } }
                (markdown::render(&section.body))
            }
            aside {
                @for id in &section.guarantees {
                    @if let Some(guarantee) = by_id.get(id.as_str()) { (verdict(guarantee)) }
                    @else { p.quiet { b { (id) } " not tested: not selected for this run" } }
                }
                @if document.is_uncovered(index) { p.odd { "No guarantee covers this section." } }
                @if let Some(parent) = document.covering(index).filter(|_| section.guarantees.is_empty()) {
                    p.quiet { "See “" (parent.heading) "” above." }
                }
            }
        }
    }
}

fn verdict(guarantee: &Guarantee<'_>) -> Markup {
    let violated = guarantee.scenarios.iter().find(|scenario| scenario.citation().is_some());
    let rows = violated.into_iter().flat_map(|scenario| violation::rows(scenario));
    let notes = guarantee.scenarios.iter().flat_map(|scenario| &scenario.notes).filter(|note| note.starts_with(REFUTED));
    let warnings =
        guarantee.scenarios.iter().flat_map(|scenario| &scenario.findings).filter(|finding| finding.severity == Severity::Warning);
    let caveats: BTreeSet<&String> = notes.chain(warnings.map(|warning| &warning.text)).collect();
    html! {
        p {
            (sign_of_scenarios(guarantee.standing, &guarantee.scenarios)) " " a href={ "#" (anchor(guarantee)) } { b { (guarantee.id) } }
            " " (guarantee.promise) " " small { (words(guarantee)) }
        }
        @for caveat in caveats { p.odd { (caveat) } }
        dl { @for (name, text) in rows.filter(|(name, _)| matches!(*name, "seen" | "manifest" | "fix" | "caution")) { dt { (name) } dd { (text) } } }
    }
}
