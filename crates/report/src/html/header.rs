//! Renders the top of the HTML report: what was tested, the verdict, and the bar of outcomes.

use super::{
    Page, document, svg,
    text::{prose, sentence},
};
use crate::{
    Extras, capitalize,
    mark::OutcomeMark,
    nearby,
    style::{plural, seconds},
    survival,
};
use maud::{Html, html};
use redis_conformance_base::assumption::{AssumptionKind, VerdictEffect};
use redis_conformance_manifest::{GitRevision, LoadOptions, RenderedChart, sources};
use redis_conformance_plan::spec::System;
use redis_conformance_verdicts::{Ending, Exit, Verdict};
use std::{collections::BTreeSet, path::PathBuf};

/// The most names that are listed. If there are more, only their number is shown.
const MAX_LISTED_NAMES: usize = 3;
/// The most lines of one fact that are shown without a click.
const MAX_OPEN_LINES: usize = 4;
const COMMIT_DIGITS: usize = 10;

/// The sources of a system that the header names: its design documents and its git revision.
#[derive(Debug)]
pub struct SystemOrigin {
    system: String,
    /// The titles of the documents that its guarantees cite.
    documents: Vec<String>,
    revision: Option<GitRevision>,
}

impl SystemOrigin {
    /// Finds the cited documents and the git revision of a system. `supplied` are the files of
    /// `--with` and `--values`.
    pub fn new<'p>(
        system: &System,
        options: &LoadOptions,
        supplied: impl Iterator<Item = &'p PathBuf>,
    ) -> Self {
        let mut documents = Vec::new();
        for guarantee in system.documents.iter().flat_map(|feature| &feature.guarantees) {
            let title = guarantee.citation().and_then(|citation| citation.document);
            if let Some(title) = title.filter(|title| !documents.contains(title)) {
                documents.push(title);
            }
        }
        let is_on_disk = system.manifests.is_dir() || system.manifests.is_file();
        let mut revision = None;
        if is_on_disk {
            let mut files = sources(&system.manifests, options);
            files.extend(supplied.cloned());
            revision = GitRevision::for_files(&system.manifests, &files);
        }
        Self { system: system.name.clone(), documents, revision }
    }
}

/// The names of the systems, or their number.
pub(super) fn page_name(systems: &[&str]) -> String {
    match systems {
        [] | ["."] => "Redis".into(),
        few if few.len() <= MAX_LISTED_NAMES => few.join(", "),
        many => plural(many.len(), "deployment"),
    }
}

/// Renders the name and the verdict above `facts`. The verdict of a run that passed is green if
/// `is_flawless` is set, and has the colour of a warning otherwise.
pub(super) fn frame(
    name: &str,
    verdict: &str,
    ending: &Ending,
    is_flawless: bool,
    facts: &Html,
) -> Html {
    let mark = match ending.exit {
        Exit::Conformant if is_flawless => OutcomeMark::Holds,
        Exit::Conformant => OutcomeMark::Warning,
        Exit::Violated => OutcomeMark::Violated,
        Exit::Unusable | Exit::Bug => OutcomeMark::NoVerdict,
        _ => OutcomeMark::Undecided,
    };
    html! {
        header class=(mark.class()) {
            div.title {
                div { small { "Redis conformance report" } h1 { (name) } }
                p.verdict { (mark.sign()) " " (capitalize(verdict)) }
            }
            p.reason { (sentence(&ending.reason)) }
            (facts)
        }
    }
}

pub(super) fn render(page: &Page<'_>, extras: Extras<'_>) -> Html {
    let run = page.run;
    let ending = run.exit();
    let redis_names: Vec<String> =
        run.verdict.survivals().iter().map(survival::redis_name).collect();
    let facts = html! {
        dl.about {
            (fact("Documents", &documents(extras)))
            @if redis_names.len() <= MAX_LISTED_NAMES {
                (fact("Redis", &html! { (redis_names.join(", ")) }))
            }
            (fact("Chart", &few_or_folded(&chart_lines(extras.charts), "chart")))
            (fact("Revision", &revisions(extras.origins)))
            (fact("Target", &html! { (run.target) ": " (run.platform()) }))
            (fact("Started", &html! {
                (date_and_minute(&run.started)) " UTC"
            }))
            @if !run.limited_by.is_empty() {
                (fact("Scope", &html! { a href="#command" { "selected tests only" } }))
            }
            (fact("Stand-ins", &few_or_folded(&stand_in_lines(&run.verdict), "stand-in")))
        }
        (bar(page))
    };

    // Warnings do not count as flaws here, but lost writes and untested parts do.
    let is_flawless = run.verdict.is_fully_tested()
        && page.rows().all(|row| matches!(row.mark, OutcomeMark::Holds | OutcomeMark::Warning));
    frame(&page_name(&page.systems()), &ending.exit.label(), &ending, is_flawless, &facts)
}

/// Shortens an RFC 3339 time such as `2025-01-31T09:05:42Z` to `2025-01-31 09:05`.
fn date_and_minute(time: &str) -> String {
    const BYTES_UP_TO_MINUTE: usize = 16;
    time.get(..BYTES_UP_TO_MINUTE).unwrap_or_default().replace('T', " ")
}

/// Renders a named value, or nothing if the value is empty.
fn fact(name: &str, value: &Html) -> Html {
    let is_empty = value.clone().into_string().is_empty();
    html! { @if !is_empty { div { dt { (name) } dd { (value) } } } }
}

/// Renders the titles of the design documents that the guarantees cite.
///
/// The page includes the documents that are in `extras.coverage`, so their titles are links. For a
/// system that has no entry there, the titles come from its citations and are plain text.
fn documents(extras: Extras<'_>) -> Html {
    let links = document::with_ids(extras.coverage)
        .map(|(id, _system, text)| html! { a href={ "#" (id) } { (document::title(text)) } });
    let has_documents_on_page = |origin: &&SystemOrigin| {
        extras.coverage.iter().any(|coverage| coverage.system == origin.system)
    };
    let plain_titles = extras
        .origins
        .iter()
        .filter(|origin| !has_documents_on_page(origin))
        .flat_map(|origin| &origin.documents)
        .map(|title| prose(title));
    html! {
        @for (index, title) in links.chain(plain_titles).enumerate() {
            @if index > 0 { " · " } (title)
        }
    }
}

/// Renders a line for each text. Many texts are folded below their number.
fn few_or_folded(texts: &[String], noun: &str) -> Html {
    let lines = html! { @for text in texts { div { (prose(text)) } } };
    if texts.len() <= MAX_OPEN_LINES {
        return lines;
    }
    html! { details { summary { (plural(texts.len(), noun)) } (lines) } }
}

/// Returns lines such as `valkey 1.1.1 with prod.yaml, quick.yaml, --set image.tag`.
fn chart_lines(charts: &[RenderedChart]) -> Vec<String> {
    let mut lines = Vec::new();
    for chart in charts {
        let files = chart.values_files.iter().map(|file| format!("`{}`", nearby(file)));
        let keys = chart.set_keys.iter().map(|key| format!("`--set {key}`"));
        let values = Vec::from_iter(files.chain(keys)).join(", ");
        let values = if values.is_empty() { "its default values" } else { &values };
        let version = chart.version.as_ref().map_or_default(|version| format!(" {version}"));
        let line = format!("{}{version} with {values}", chart.name);
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines
}

/// Says what ran in place of each image, and what the run made because no file has it.
fn stand_in_lines(verdict: &Verdict) -> Vec<String> {
    use AssumptionKind::{Invented, OtherVersion, OwnProgram, StandIn};

    let assumed = Vec::from_iter(verdict.scenarios.iter().flat_map(|scenario| &scenario.assumed));
    let mut subjects = BTreeSet::new();
    let mut lines = Vec::new();
    // An image may have records of several kinds. The one that names the version says most.
    for kind in [OtherVersion, OwnProgram, StandIn, Invented] {
        for assumption in assumed.iter().filter(|assumption| assumption.kind == kind) {
            // The others are guesses about production, which the verdicts that rest on them name.
            let is_stand_in = kind != Invented || assumption.effect == VerdictEffect::None;
            if is_stand_in && subjects.insert(&assumption.subject) {
                lines.push(assumption.text.clone());
            }
        }
    }
    lines
}

/// Renders one commit if all systems share it, or else the commit of each system.
fn revisions(origins: &[SystemOrigin]) -> Html {
    let known: Vec<(&str, &GitRevision)> = origins
        .iter()
        .filter_map(|origin| Some((origin.system.as_str(), origin.revision.as_ref()?)))
        .collect();
    let Some((_, first)) = known.first() else { return html! {} };

    let all_have_one_commit = known.len() == origins.len()
        && known.iter().all(|(_, revision)| revision.commit == first.commit);
    if all_have_one_commit {
        return commit_label(&first.commit, known.iter().any(|(_, revision)| revision.has_changes));
    }
    html! {
        @for (system, revision) in &known {
            div { (system) ": " (commit_label(&revision.commit, revision.has_changes)) }
        }
    }
}

fn commit_label(commit: &str, has_changes: bool) -> Html {
    html! {
        code title=(commit) { (commit.get(..COMMIT_DIGITS).unwrap_or(commit)) }
        @if has_changes { " " strong { "with uncommitted changes" } }
    }
}

fn to_float(count: usize) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}

/// Renders a bar with one segment for each outcome, as wide as its share of the page's rows. Each
/// row is a guarantee or an event (a built-in disruption), and its mark is its outcome. The list
/// below the bar repeats the same counts as text.
fn bar(page: &Page<'_>) -> Html {
    let counts = page.counts_by_mark();
    let (guarantees, events) = page.guarantee_and_event_counts();
    let share = |count: usize| svg::percent(to_float(count) / to_float(guarantees + events));

    let totals = [
        (guarantees, "guarantee"),
        (events, "event"),
        (page.run.verdict.scenarios.len(), "scenario"),
    ];
    let total_labels: Vec<String> = totals
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, word)| plural(count, word))
        .collect();
    html! {
        @if !counts.is_empty() {
            div.outcomes {
                svg.bar width="100%" height="18" aria-hidden="true" {
                    @for (mark, count) in &counts {
                        @let preceding: usize = counts.range(..mark).map(|(_, count)| count).sum();
                        rect class=(mark.class()) x=(share(preceding)) width=(share(*count))
                            height="18" {}
                    }
                }
                ul.counts {
                    @for (mark, count) in &counts {
                        li class=(mark.class()) {
                            (mark.sign()) " " b { (count) } " " (mark.counted(*count))
                        }
                    }
                    li.total { (total_labels.join(" · ")) " · " (seconds(page.run.took)) }
                }
            }
        }
    }
}
