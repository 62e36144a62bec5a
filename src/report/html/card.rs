//! The list of what to fix: one card for each cause, with its fix in plain sentences and its
//! evidence folded.

use super::{
    row::Row,
    text::{facts, place, prose, sentence},
};
use crate::{
    manifest::Place,
    report::{
        Style,
        causes::{Reason, reasons},
        first_large,
        mark::Mark,
        problems::{Problem, Results, Source, Urgency, urgency_of_finding},
        shared::Shared,
    },
    verdicts::{Guarantee, Outcome, ScenarioResult, finding::Finding, id_order},
};
use maud::{Markup, html};

/// The most columns of a text below a heading, and of a line in the fold. The evidence folder has
/// the rest.
const LONGEST_TEXT: usize = 320;
const LONGEST_LINE: usize = 2000;
/// The most rows that a card links to. Each row links back.
const MOST_LINKS: usize = 8;

/// One cause.
pub(super) struct Card<'a> {
    /// From 1. It is shown only for a problem.
    number: usize,
    /// It only says why something was not tested.
    is_reason: bool,
    urgency: Urgency,
    title: String,
    text: String,
    /// The object that it is about.
    subject: Option<String>,
    places: Vec<&'a Place>,
    findings: Vec<&'a Finding>,
    /// Lines for the config file.
    snippet: Option<String>,
    /// What its findings do not have, for the fold.
    details: Vec<(&'static str, String)>,
    /// One scenario for each way in which this cause ended some.
    failures: Vec<&'a ScenarioResult>,
    guarantees: Vec<&'a Guarantee<'a>>,
    /// The indices of its findings among those of the run.
    indices: Vec<usize>,
}

/// The problems in the order in which to fix them, and the reasons for what was not tested.
pub(super) fn of_run<'a>(results: &'a Results<'a>) -> Vec<Card<'a>> {
    let problems = results.problems();
    let mut untested = reasons(&results.guarantees);
    untested.retain(|reason| !problems.iter().any(|problem| problem.ends(reason.scenario)));
    by_urgency(numbered(
        problems
            .into_iter()
            .map(Card::of_problem)
            .chain(untested.iter().map(Card::of_untested))
            .collect(),
    ))
}

pub(super) fn by_urgency(mut cards: Vec<Card<'_>>) -> Vec<Card<'_>> {
    cards.sort_by_key(|card| card.urgency);
    cards
}

pub(super) fn of_faults<'a>(faults: &[Shared<'a>]) -> Vec<Card<'a>> {
    numbered(faults.iter().map(|fault| Card::of_fault(fault, &[])).collect())
}

fn numbered(cards: Vec<Card<'_>>) -> Vec<Card<'_>> {
    cards.into_iter().zip(1..).map(|(card, number)| Card { number, ..card }).collect()
}

impl<'a> Card<'a> {
    fn new(urgency: Urgency, title: String, text: String) -> Self {
        Self {
            number: 0,
            is_reason: false,
            urgency,
            title,
            text,
            subject: None,
            places: Vec::new(),
            findings: Vec::new(),
            snippet: None,
            details: Vec::new(),
            failures: Vec::new(),
            guarantees: Vec::new(),
            indices: Vec::new(),
        }
    }

    fn mark(&self) -> Mark {
        match self.urgency {
            Urgency::Blocker | Urgency::Error => Mark::Violated,
            Urgency::NoVerdict => Mark::NoVerdict,
            Urgency::NotTested => Mark::NotTested,
            Urgency::Warning => Mark::Warning,
        }
    }

    fn of_problem(problem: Problem<'a, 'a>) -> Self {
        let mut card = match &problem.source {
            Source::Finding(fault) => Self::of_fault(fault, &problem.affected),
            Source::Failure(Reason { scenario, .. }) | Source::Crash(scenario) => {
                Self::of_scenario(&problem, scenario)
            }
        };
        for source in problem.sources() {
            if let Source::Failure(reason) = source {
                card.failures.push(reason.scenario);
            }
        }
        for source in &problem.repeats {
            let texts = source.findings().into_iter().map(|(_, finding)| finding.text.clone());
            let others: Vec<String> = texts.filter(|text| *text != card.text).collect();
            card.details.extend(others.into_iter().map(|text| ("also", text)));
        }
        Self {
            urgency: problem.urgency,
            guarantees: problem.affected,
            indices: problem.findings,
            ..card
        }
    }

    fn of_scenario(problem: &Problem<'_, '_>, scenario: &'a ScenarioResult) -> Self {
        let mut details =
            Vec::from_iter(scenario.cause.iter().map(|cause| ("log", cause.last_words.join("\n"))));
        details.extend(
            scenario
                .errors()
                .filter_map(|error| Some(("source", error.excerpt.as_ref()?.trim().to_owned()))),
        );
        details.extend(scenario.causes().skip(1).map(|cause| ("also", cause.text.clone())));
        details.extend(scenario.causes().map(|cause| ("rule", cause.id.clone())));
        let card = Self::new(problem.urgency, problem.source.title(), problem.text());
        Self {
            places: scenario.lines().collect(),
            findings: scenario.errors().collect(),
            details,
            ..card
        }
    }

    fn of_fault(fault: &Shared<'a>, affected: &[&Guarantee<'_>]) -> Self {
        let (reported, finding) = (fault.first, &fault.first.finding);
        let lines =
            [&reported].into_iter().chain(&fault.also).filter_map(|one| one.excerpt.as_ref());
        let mut details = Vec::from_iter(lines.map(|line| ("source", line.trim().to_owned())));
        details.extend(finding.citation.iter().map(|citation| ("document", citation.to_string())));
        details.extend(fault.other_locations().into_iter().map(|location| ("also", location)));
        // The warning of a step has the id of its guarantee, and its scenario as the subject.
        let is_of_a_rule = affected.iter().all(|guarantee| guarantee.id != finding.id);
        details.extend(is_of_a_rule.then(|| ("rule", finding.id.clone())));
        Self {
            subject: Some(reported.subject()).filter(|subject| is_of_a_rule && !subject.is_empty()),
            places: finding.place.iter().collect(),
            findings: vec![finding],
            details,
            indices: fault.indices.clone(),
            ..Self::new(urgency_of_finding(finding), finding.title(), finding.text.clone())
        }
    }

    fn of_untested(reason: &Reason<'a, 'a>) -> Self {
        let title = match &reason.scenario.outcome {
            Outcome::Unsupported { capability, .. } => format!("The target lacks `{capability}`"),
            _ => reason.scenario.title(),
        };
        let (text, snippet) = match reason.snippet() {
            Some((first, snippet)) => (first.to_owned(), Some(snippet.to_owned())),
            None => (reason.text(), None),
        };
        Self {
            is_reason: true,
            snippet,
            failures: vec![reason.scenario],
            ..Self::new(Urgency::NotTested, title, text)
        }
    }

    fn ends_a_scenario_of(&self, row: &Row<'_>) -> bool {
        self.failures
            .iter()
            .any(|failure| row.scenarios.iter().any(|scenario| scenario.ends_like(failure)))
    }

    pub(super) fn concerns(&self, row: &Row<'_>) -> bool {
        self.ends_a_scenario_of(row)
            || self.guarantees.iter().any(|guarantee| row.is_of(guarantee))
            || self.indices.iter().any(|index| row.findings.contains(index))
    }

    fn kind(&self) -> &'static str {
        match self.mark() {
            Mark::Violated => "Error",
            Mark::Warning => "Warning",
            Mark::NoVerdict => "No verdict",
            _ => "Not tested",
        }
    }

    /// The link from a row: `Error 1`.
    pub(super) fn link(&self) -> Markup {
        html! { a href={ "#problem_" (self.number) } { @if self.is_reason { "Reason" } @else { (self.kind()) " " (self.number) } } }
    }

    /// What is shown below the heading, and what is folded. A fix never stands without the warning
    /// that it can lose data.
    fn notes(&self, lead: &str) -> [Vec<(&'static str, String)>; 2] {
        let (mut shown, mut folded) = (Vec::<(&str, String)>::new(), Vec::new());
        let rest = self.text.strip_prefix(lead).unwrap_or(&self.text).trim();
        let notes = self.findings.iter().flat_map(|finding| finding.notes());
        let details = self.details.iter().map(|(name, text)| (*name, text.as_str()));
        for (name, text) in [("seen", rest)].into_iter().chain(notes).chain(details) {
            let note = (
                name,
                text.lines()
                    .map(|line| Style::cut(line, LONGEST_LINE))
                    .collect::<Vec<_>>()
                    .join("\n"),
            );
            if text.is_empty() || shown.contains(&note) || folded.contains(&note) {
                continue;
            }
            let is_shown = matches!(name, "fix" | "caution" | "accepted")
                && shown.iter().all(|(known, _)| *known != name);
            if is_shown { shown.push(note) } else { folded.push(note) }
        }
        [shown, folded]
    }

    fn render(&self, rows: &[&Row<'_>]) -> Markup {
        // A longer text is only in the fold.
        let lead = self
            .text
            .lines()
            .next()
            .filter(|line| Style::columns(line) <= LONGEST_TEXT)
            .unwrap_or_default();
        let says_more =
            !lead.is_empty() && !lead.trim_end_matches('.').eq_ignore_ascii_case(&self.title);
        let added = self
            .findings
            .iter()
            .filter_map(|finding| finding.citation.as_deref())
            .find(|citation| citation.added_by_us);
        let [shown, folded] = self.notes(lead);
        let mut concerned: Vec<_> = rows.iter().copied().filter(|row| self.concerns(row)).collect();
        concerned.sort_by_cached_key(|row| row.guarantee.map(|guarantee| id_order(&guarantee.id)));
        let (blocked, affected): (Vec<_>, Vec<_>) = concerned.into_iter().partition(|row| {
            row.mark == Mark::Blocked && self.urgency.is_error() && self.ends_a_scenario_of(row)
        });
        html! {
            li class={ "problem card " (self.mark().class()) } id={ "problem_" (self.number) } {
                span.sign { @if self.is_reason { "–" } @else { (self.number) } }
                h3 { (prose(&self.title)) }
                @if says_more { p { (sentence(lead)) } }
                @if let Some(citation) = added { p { (sentence(&citation.to_string())) } }
                @for (name, text) in &shown { p { b { (first_large(name)) ":" } " " (prose(text)) } }
                @if let Some(snippet) = &self.snippet { pre { (snippet) } }
                p.affects {
                    span.word { (self.kind()) } " "
                    @if let Some(subject) = &self.subject { span { (subject) } " " }
                    (links("Affects", &affected)) (links("Blocks", &blocked))
                    @for line in &self.places { (place(line)) " " }
                }
                @if !folded.is_empty() { details.fold.printed { summary { "Details" } (facts(&folded)) } }
            }
        }
    }
}

/// A single guarantee comes with its promise.
fn links(verb: &str, rows: &[&Row<'_>]) -> Markup {
    html! {
        @if !rows.is_empty() {
            span {
                (verb) " "
                @for (index, row) in rows.iter().take(MOST_LINKS).enumerate() { @if index > 0 { ", " } (row.link()) }
                @if rows.len() > MOST_LINKS { " and " (rows.len() - MOST_LINKS) " more" }
                @if rows.len() == 1 && rows[0].guarantee.is_some() { " “" (prose(&rows[0].text)) "”" }
            }
            " "
        }
    }
}

/// The cards under their headings. Each heading has its first `shown` cards, and the others in a
/// fold.
pub(super) fn section(
    cards: &[Card<'_>],
    rows: &[&Row<'_>],
    shown: usize,
    hints: Option<&str>,
) -> Markup {
    html! {
        @for alike in cards.chunk_by(|one, next| one.urgency.heading() == next.urgency.heading()) {
            @let (first, others) = alike.split_at(shown.min(alike.len()));
            section {
                h2 { (alike[0].urgency.heading()) }
                ol.problems { @for card in first { (card.render(rows)) } }
                @if !others.is_empty() {
                    details.fold.more.printed {
                        summary { (others.len()) " more" }
                        ol.problems { @for card in others { (card.render(rows)) } }
                    }
                }
            }
        }
        @if let Some(hints) = hints { p.quiet.hints { (prose(hints)) } }
    }
}
