//! The report as one page for people. It loads nothing, and its script only adds the filter.
//!
//! The page has a header with the verdict, a card for each problem, and a row for each guarantee
//! and each event. A row's mark is the symbol for its outcome.

mod card;
mod document;
mod header;
mod markdown;
mod picture;
mod row;
mod scenario;
mod svg;
mod text;

use super::{
    Extras, Predicted, RunReport, Style,
    causes::sorted_guarantees,
    caveats, command_line, diagnostic,
    mark::OutcomeMark,
    nearby,
    problems::{MAX_SHOWN_IN_FULL, ProblemInputs},
    shared,
    style::{plural, strip_control_chars},
    terminal::common_notes,
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use card::Card;
pub use header::SystemOrigin;
use maud::{DOCTYPE, Html, html};
use redis_conformance_base::argument;
use redis_conformance_verdicts::{Ending, Guarantee, Reported};
use row::{PageRow, RowGroup};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use text::{facts, plain, prose};

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("page.js");

/// The data from which all parts of the page are rendered.
struct Page<'a> {
    run: &'a RunReport,
    groups: Vec<RowGroup<'a>>,
    cards: Vec<Card<'a>>,
    /// The notes that many guarantees share. They appear once, in the footer.
    common_notes: BTreeSet<String>,
}

impl<'a> Page<'a> {
    fn rows(&self) -> impl Iterator<Item = &PageRow<'a>> {
        self.groups.iter().flat_map(|group| &group.rows)
    }

    /// How many rows have each mark.
    fn counts_by_mark(&self) -> BTreeMap<OutcomeMark, usize> {
        let mut counts = BTreeMap::new();
        for row in self.rows() {
            *counts.entry(row.mark).or_default() += 1;
        }
        counts
    }

    /// How many rows are guarantees, and how many are events.
    fn guarantee_and_event_counts(&self) -> (usize, usize) {
        let guarantees = self.rows().filter(|row| row.guarantee.is_some()).count();
        (guarantees, self.rows().count() - guarantees)
    }

    /// Returns the names of the systems (the sets of manifests that were tested), in the order of
    /// the run.
    fn systems(&self) -> Vec<&'a str> {
        let mut seen = BTreeSet::new();
        self.run
            .verdict
            .scenarios
            .iter()
            .map(|scenario| scenario.system.as_str())
            .filter(|system| seen.insert(*system))
            .collect()
    }
}

/// Renders the page of `verify` and `demo`.
pub(super) fn render(run: &RunReport, extras: Extras<'_>) -> String {
    let guarantees = sorted_guarantees(&run.verdict);
    let results = ProblemInputs::new(&run.verdict);
    let page = Page {
        run,
        groups: row::groups(run, &guarantees, &results.findings),
        cards: card::cards_for_run(&results),
        common_notes: common_notes(&guarantees),
    };
    let rows = Vec::from_iter(page.rows());
    let hints = diagnostic::hints_line(&run.verdict.hints());
    let body = html! {
        (svg::patterns())
        (header::render(&page, extras))
        main {
            (card::section(&page.cards, &rows, MAX_SHOWN_IN_FULL, hints.as_deref()))
            (row::section(&page))
            (super::exemptions::html(&run.verdict.exemptions))
            (caveats(&page, &guarantees))
            (document::render_all(&page, extras.coverage))
        }
        (footer(&page))
    };
    html_document(&header::page_name(&page.systems()), &run.exit(), body)
}

/// Renders the page of `check`, which predicts findings without running anything. It has no rows.
pub(super) fn predicted(predicted: &Predicted, _: &Style) -> String {
    let ending = predicted.exit();
    let cards = card::cards_for_finding_groups(&shared::group(&predicted.findings));
    let deployments: Vec<&str> =
        predicted.deployments.iter().map(|deployment| deployment.name.as_str()).collect();
    let name = header::page_name(&deployments);

    let is_flawless = cards.is_empty();
    let hints = diagnostic::hints_line(&predicted.hints);
    let no_facts = html! {};
    let max_unfolded = cards.len();
    let body = html! {
        (header::frame(&name, "checked", &ending, is_flawless, &no_facts))
        main { (card::section(&cards, &[], max_unfolded, hints.as_deref())) }
    };
    html_document(&name, &ending, body)
}

/// Renders the page of `gate` and `fix`: the verdict, a card for each finding, and the text report.
/// A passing verdict is green if `is_flawless` is set, and has the colour of a warning otherwise.
pub(super) fn comparison(
    name: &str,
    ending: &Ending,
    is_flawless: bool,
    findings: &[Reported],
    text_report: &str,
) -> String {
    let cards = card::by_urgency(card::cards_for_finding_groups(&shared::group(findings)));
    let no_facts = html! {};
    let max_unfolded = cards.len();
    let body = html! {
        (header::frame(name, &ending.exit.label(), ending, is_flawless, &no_facts))
        main {
            (card::section(&cards, &[], max_unfolded, None))
            section { h2 { "The whole report" } div.card { pre { (text_report.trim()) } } }
        }
    };
    html_document(name, ending, body)
}

fn html_document(name: &str, ending: &Ending, body: Html) -> String {
    let body = with_line_breaks(&strip_control_chars(&body.into_string()));

    // The Content Security Policy allows only our own style and script, by their hashes. Even if
    // text from a manifest got into the page unescaped, it could not load, run or send anything.
    let [style_hash, script_hash] =
        [STYLE, SCRIPT].map(|text| BASE64_STANDARD.encode(Sha256::digest(text)));
    let policy = format!(
        "default-src 'none'; style-src 'sha256-{style_hash}'; script-src 'sha256-{script_hash}'; \
         base-uri 'none'; form-action 'none'"
    );
    let html = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content=(policy);
                meta name="viewport" content="width=device-width";
                title { (strip_control_chars(&plain(&format!("{name}: {}", ending.reason)))) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                (Html::from_already_escaped(body))
                script { (Html::from_already_escaped_const(SCRIPT)) }
            }
        }
    };
    html.into_string() + "\n"
}

/// Starts each block element on a new line, so that two pages can be diffed. Every `<` starts a
/// tag, because text is already escaped.
fn with_line_breaks(page: &str) -> String {
    const BLOCK_ELEMENTS: [&str; 14] = [
        "dd", "details", "div", "figure", "h1", "h2", "h3", "h4", "li", "main", "p", "section",
        "summary", "svg",
    ];
    let mut lines = String::with_capacity(page.len() + page.len() / 16);
    for (index, part) in page.split('<').enumerate() {
        let name = part.split([' ', '>']).next().unwrap_or_default();
        if BLOCK_ELEMENTS.contains(&name) {
            lines.push('\n');
        }
        // Put back the `<` that `split` removed before every part but the first.
        if index > 0 {
            lines.push('<');
        }
        lines.push_str(part);
    }
    lines.push('\n');
    lines
}

/// Renders the section with what limits the verdicts. Examples are a scenario that was retried, a
/// claim of a design document that the run refuted, and a test that used this program's example
/// servers instead of the user's images.
fn caveats(page: &Page<'_>, guarantees: &[Guarantee<'_>]) -> Html {
    let sections = Vec::from_iter(caveats::sections(guarantees));
    let link = |guarantee: &Guarantee<'_>| {
        page.rows()
            .find(|row| row.shows_guarantee(guarantee))
            .map_or_else(|| html! { (guarantee.id) }, PageRow::link)
    };
    html! {
        @if !sections.is_empty() {
            section {
                h2 { "Caveats" }
                div.card.notes { @for (title, lines) in &sections {
                    h3 { (title) }
                    ul { @for (concerned, text) in lines {
                        li {
                            @for (index, guarantee) in concerned.iter().enumerate() {
                                @if index > 0 { ", " }
                                (link(guarantee))
                            }
                            ": " (prose(text))
                        }
                    } }
                } }
            }
        }
    }
}

/// Returns the command that repeats the run.
fn rerun_command(page: &Page<'_>) -> String {
    let run = page.run;
    let systems: Vec<String> = page.systems().into_iter().map(argument::from_path).collect();
    let mut words = vec!["verify"];
    words.extend(systems.iter().map(String::as_str));
    // These are the user's own arguments, such as `--manifests DIR` and `--guarantee HA-4`.
    words.extend(run.chosen_by.iter().chain(&run.limited_by).map(String::as_str));
    for event in &run.required {
        words.extend(["--require", event.name()]);
    }
    if run.strict {
        words.push("--strict");
    }
    command_line(words.into_iter())
}

/// Renders the footer: the command that repeats the run, the evidence folder, and the remarks.
fn footer(page: &Page<'_>) -> Html {
    let run = page.run;
    // Each scenario keeps its logs in a folder of its own, inside the run's evidence folder.
    let evidence =
        run.verdict.scenarios.iter().find_map(|scenario| scenario.evidence.as_deref()?.parent());
    let result = format!(
        "exit code {} of redis-conformance {}, run {}",
        run.exit().exit.code(),
        run.version,
        run.id
    );

    let mut about = vec![("run again", rerun_command(page))];
    if let Some(folder) = evidence {
        about.push(("evidence folder", nearby(folder)));
    }
    about.push(("result", result));

    let remarks =
        Vec::from_iter(run.verdict.remarks.iter().map(|it| &it.text).chain(&page.common_notes));
    html! {
        footer id="command" {
            h2 { "This run" }
            div.card {
                (facts(&about))
                @if !remarks.is_empty() {
                    details.fold.printed {
                        summary { (plural(remarks.len(), "remark")) }
                        ul { @for remark in &remarks { li { (prose(remark)) } } }
                    }
                }
            }
        }
    }
}
