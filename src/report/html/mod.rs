//! The report as one page for people: it needs no script and nothing from outside, and has a picture of every fault.

mod document;
mod guarantee;
mod markdown;
mod picture;
mod svg;

use super::{
    Predicted, Run, Style,
    causes::{Reason, reasons},
    caveats, diagnostic,
    style::{Paint, first_large, harmless, plural, seconds},
    survival,
    terminal::{common_notes, documents, nearby, paint_of},
};
use crate::{
    plan::spec::Coverage,
    verdicts::{Ending, Guarantee, Outcome, Reported, ScenarioResult, Standing},
};
use maud::{DOCTYPE, Markup, PreEscaped, html};
pub(super) use picture::summary as seen;
use std::{collections::BTreeSet, time::Duration};

/// Even if a text found a way to be more than text, nothing would be loaded, run or sent.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";

/// What all parts of the page are made from.
struct Page<'a> {
    run: &'a Run,
    /// Notes that are reported once.
    common: &'a BTreeSet<String>,
    reasons: &'a [Reason<'a, 'a>],
    /// Those whose pictures stand at the top.
    shown: Vec<&'a ScenarioResult>,
}

/// Writes the whole page.
pub(super) fn render(run: &Run, coverage: &[Coverage]) -> String {
    let guarantees = run.verdict.guarantees();
    let (common, reasons) = (common_notes(&guarantees), reasons(&guarantees));
    let (ending, counts) = (run.exit(), run.verdict.counts());
    let page = Page { run, common: &common, reasons: &reasons, shown: highlights(run) };
    let body = html! {
        (svg::patterns())
        header {
            h1 { span class=(class(paint_of(ending.exit, run.verdict.is_fully_tested()))) { (first_large(ending.reason.trim_start_matches("--require: "))) } }
            p.quiet {
                (ending.exit.words()) " (exit " (ending.exit.code()) "): " (plural(counts.guarantees, "guarantee")) " in " (plural(counts.scenarios, "scenario")) " on target " (run.target)
                ", " (run.started.replace('T', " ").split('.').next().unwrap_or_default()) " UTC, in " (seconds(run.took))
            }
            (wrong(&reasons))
        }
        main {
            (survivals(run))
            @for coverage in coverage { (document::all(coverage, &guarantees)) }
            (faults(&page))
            @for document in documents(&guarantees) { (section(&page, document)) }
            (caveats(&guarantees))
            (untried(&reasons))
        }
        footer { (repeated(run)) (versions(run, &common)) }
    };
    with_head(&ending, &body)
}

/// Writes the page of `check`.
pub(super) fn predicted(predicted: &Predicted, _: &Style) -> String {
    let ending = predicted.exit();
    let body = html! {
        header { h1 { span class=(class(paint_of(ending.exit, true))) { (first_large(&ending.reason)) } } }
        main { (list(&predicted.findings)) @if let Some(hints) = diagnostic::hints(&predicted.hints) { p.quiet { (hints) } } }
    };
    with_head(&ending, &body)
}

fn with_head(ending: &Ending, body: &Markup) -> String {
    let html = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                meta name="viewport" content="width=device-width";
                title { (ending.exit.words()) ": " (ending.reason) }
                style { (PreEscaped(include_str!("style.css"))) }
            }
            body { (body) }
        }
    };
    in_lines(&harmless(&html.into_string()))
}

/// The page with larger elements on lines of their own, so that two pages can be compared. Texts have no `<` any more.
fn in_lines(page: &str) -> String {
    const LARGE: [&str; 14] = ["body", "dd", "details", "div", "figure", "h1", "h2", "h3", "li", "main", "p", "section", "summary", "svg"];
    let mut lines = String::with_capacity(page.len() + page.len() / 16);
    for (number, part) in page.split('<').enumerate() {
        let name = part.split([' ', '>']).next().unwrap_or_default();
        if LARGE.contains(&name) {
            lines.push('\n');
        }
        if number > 0 {
            lines.push('<');
        }
        lines.push_str(part);
    }
    lines.push('\n');
    lines
}

/// What does not hold, each reason once, with a way to the place of each guarantee below.
fn wrong(reasons: &[Reason<'_, '_>]) -> Markup {
    let mut wrong: Vec<_> = reasons.iter().filter(|reason| reason.standing > Standing::NotProven && !reason.scenario.is_absent()).collect();
    wrong.retain(|reason| !reason.guarantees.iter().copied().all(survival::has_event_table));
    wrong.sort_by_key(|reason| std::cmp::Reverse(reason.standing));
    html! {
        @if !wrong.is_empty() {
            h2 { "What does not hold" }
            ul { @for reason in wrong {
                li {
                    (guarantee::sign_of(reason.standing)) " "
                    @if reason.scenario.is_blocked() { (reason.text()) } @else {
                        (links(&reason.guarantees))
                        @if let Some((first, snippet)) = reason.snippet() { ": " (first) pre { (snippet) } }
                        @else if let [guarantee] = reason.guarantees[..] { " " (guarantee.promise) } @else { ": " (reason.text()) }
                    }
                    @if !reason.blocked.is_empty() { " (blocks " (links(&reason.blocked)) ")" }
                }
            } }
        }
    }
}

/// What could not be tried, each reason once.
fn untried(reasons: &[Reason<'_, '_>]) -> Markup {
    let of = |wanted: fn(&Reason<'_, '_>) -> bool| reasons.iter().filter(|reason| wanted(reason)).collect::<Vec<_>>();
    html! {
        @for (title, reasons) in [("Not tested: the manifests do not contain it", of(|reason| reason.scenario.is_absent())), ("Not tested: something is missing here", of(|reason| reason.standing == Standing::NotProven))] {
            @if !reasons.is_empty() {
                section {
                    h2 { (title) }
                    ul { @for reason in reasons {
                        li { (links(&reason.guarantees)) " " @if let Outcome::Unsupported { capability, .. } = &reason.scenario.outcome { (capability) ": " } (reason.text()) }
                    } }
                }
            }
        }
    }
}

/// The scenario of each system whose picture is highlighted: one that does not hold, or else the one in which clients were without Redis for longest.
fn highlights(run: &Run) -> Vec<&ScenarioResult> {
    let mut highlights: Vec<(&ScenarioResult, (bool, Duration))> = Vec::new();
    for scenario in &run.verdict.scenarios {
        let Some(outage) = scenario.history.as_ref().and_then(|history| history.outage.as_ref()) else { continue };
        let weight = (scenario.outcome != Outcome::Passed, outage.span.time());
        match highlights.iter_mut().find(|(known, _)| known.system == scenario.system) {
            Some(known) if known.1 < weight => *known = (scenario, weight),
            Some(_) => {}
            None => highlights.push((scenario, weight)),
        }
    }
    highlights.into_iter().map(|(scenario, _)| scenario).collect()
}

/// The highlighted pictures.
fn faults(page: &Page<'_>) -> Markup {
    html! {
        @for scenario in &page.shown {
            @if let Some(history) = &scenario.history {
                section id=(guarantee::picture(scenario)) {
                    h2 { "What clients saw" }
                    p.quiet { (scenario.system) " · " (scenario.guarantee) " " (scenario.promise) }
                    (guarantee::figure(history))
                }
            }
        }
    }
}

/// Refuted claims, and the verdicts that are about our example servers.
fn caveats(guarantees: &[Guarantee<'_>]) -> Markup {
    html! {
        @for (title, lines) in caveats::sections(guarantees) {
            section {
                h2 { (title) }
                ul { @for (guarantees, text) in lines { li { (links(&guarantees)) " " (text) } } }
            }
        }
    }
}

/// Where the evidence is, and how to come to the same verdict.
fn repeated(run: &Run) -> Markup {
    let mut systems: Vec<&str> = run.verdict.scenarios.iter().map(|scenario| scenario.system.as_str()).collect();
    systems.dedup();
    let chosen = run.chosen_by.iter().chain(&run.limited_by).map(String::as_str);
    let required = run.required.iter().flat_map(|event| ["--require", event.name()]);
    let strict = run.strict.then_some("--strict");
    let words = ["verify"].into_iter().chain(systems).chain(chosen).chain(required).chain(strict);
    let evidence = run.verdict.scenarios.iter().find_map(|scenario| scenario.evidence.as_deref()?.parent());
    html! {
        h2 { "Run it again" }
        p { code { (super::command_line(words)) } }
        @if let Some(folder) = evidence { p { "Logs, objects and every write: " code { (nearby(folder)) } } }
    }
}

/// What ran, to the byte where that is known, and what else there is to know of the run as a whole.
fn versions(run: &Run, common: &BTreeSet<String>) -> Markup {
    html! {
        h2 { "Versions and remarks" }
        ul {
            li { "redis-conformance " (run.version) ", run " (run.id) }
            @for remark in run.verdict.remarks.iter().chain(common) { li { (remark) } }
        }
    }
}

fn links(guarantees: &[&Guarantee<'_>]) -> Markup {
    html! {
        @for (number, guarantee) in guarantees.iter().enumerate() {
            @if number > 0 { ", " }
            a href=(format!("#{}", guarantee::anchor(guarantee))) { (guarantee.id) }
        }
    }
}

/// The table of what each Redis keeps, with a row for each event.
fn survivals(run: &Run) -> Markup {
    let findings = run.verdict.findings();
    html! {
        @for redis in run.verdict.survivals() {
            section {
                h2 { (survival::name(&redis)) " in " (redis.system) }
                table.survival { @for row in survival::rows(&redis, &findings) {
                    tr {
                        th scope="row" { (row.event) }
                        td {
                            span class=(class(row.paint)) { (row.words) }
                            @for index in row.findings { " " a href={ "#finding-" (index + 1) } { (diagnostic::references(&[index])) } }
                            @for line in row.details { div { small { (line) } } }
                        }
                        td.quiet { (row.down.unwrap_or_default()) }
                    }
                } }
                @for clients in survival::clients(&redis) { p.quiet { (clients) } }
                @if let Some(events) = survival::not_run(run) { p.quiet { (events) } }
            }
        }
        (list(&findings))
        @if let Some(hints) = diagnostic::hints(&run.verdict.hints()) { p.quiet { (hints) } }
    }
}

fn list(findings: &[Reported]) -> Markup {
    html! {
        @if !findings.is_empty() {
            section {
                h2 { "Findings" }
                @for (index, reported) in findings.iter().enumerate() {
                    @let finding = &reported.finding;
                    h3 id={ "finding-" (index + 1) } {
                        (diagnostic::references(&[index])) " " span class=(class(diagnostic::paint(finding.severity))) { (finding.label()) }
                        " " small { (finding.subject) }
                    }
                    p { (finding.text) }
                    @if let Some(citation) = &finding.citation { p.quiet { (citation) } }
                    @if let Some(source) = diagnostic::source(reported, None) { pre { (source) } }
                    dl { @for (name, text) in finding.notes() { dt { (name) } dd { @if matches!(name, "evidence" | "values") { pre { (text) } } @else { (text) } } } }
                }
            }
        }
    }
}

/// The class of elements of that colour.
fn class(paint: Paint) -> &'static str {
    match paint {
        Paint::Good => "good",
        Paint::Bad => "bad",
        _ => "odd",
    }
}

fn section(page: &Page<'_>, document: &[Guarantee<'_>]) -> Markup {
    html! {
        section {
            h2 {
                // What the table above says is not said again.
                @if document.iter().all(survival::has_event_table) { "How " (document[0].system) " was tested" } @else { (document[0].system) " · " (document[0].feature) }
            }
            @for guarantee in document { (guarantee::details(page, guarantee)) }
        }
    }
}
