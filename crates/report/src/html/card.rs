//! Renders the HTML report's list of what to fix: one card for each cause, with its fix in plain
//! sentences and its evidence in a fold (a collapsed `<details>` element).
//!
//! Further down, the page has a row for each guarantee and for each event. A card links to the rows
//! that it affects.

use super::{
    row::PageRow,
    text::{facts, place, prose, sentence},
};
use crate::{
    Style, capitalize,
    causes::{Reason, reasons},
    mark::OutcomeMark,
    problems::{ProblemInputs, ProblemSource, ReportedProblem, Urgency, urgency_of_finding},
    shared::FindingGroup,
};
use maud::{Html, html};
use redis_conformance_manifest::Place;
use redis_conformance_verdicts::{Guarantee, Outcome, ScenarioResult, finding::Finding, id_order};

/// The maximum width of a card's lead, in columns. The lead is the first line of the card's text,
/// and is shown right below the heading.
const MAX_LEAD_COLUMNS: usize = 320;
/// The maximum width of a line in the fold, in columns. The evidence folder has the rest.
const MAX_LINE_COLUMNS: usize = 2000;
/// The most rows that a card links to. Each row links back.
const MAX_LINKS: usize = 8;

/// A problem to fix, or a reason why something was not tested.
pub(super) struct Card<'a> {
    /// The card's position, counted from 1. It is 0 until [`numbered`] has seen the whole list. A
    /// card that only explains why something was not tested does not show it.
    number: usize,
    /// Whether the card only explains why something was not tested.
    explains_untested: bool,
    urgency: Urgency,
    title: String,
    text: String,
    /// The object that the card is about.
    subject: Option<String>,
    places: Vec<&'a Place>,
    /// The findings whose notes, such as the fix, the card shows.
    findings: Vec<&'a Finding>,
    /// Suggested lines for the config file, from the message of a skipped scenario.
    snippet: Option<String>,
    /// Labelled notes for the fold, such as `log` or `source`, in addition to the notes that the
    /// findings have.
    extra_notes: Vec<(&'static str, String)>,
    /// The scenarios that this cause kept from passing, one for each distinct way in which they
    /// failed.
    failures: Vec<&'a ScenarioResult>,
    /// The guarantees that the problem affects.
    guarantees: Vec<&'a Guarantee<'a>>,
    /// The indices of all findings with this cause, in the run's list of findings. The rows of
    /// events refer to findings by the same indices.
    finding_indices: Vec<usize>,
}

/// The notes of a card, each with its label, divided by where they appear.
struct CardNotes {
    /// Below the heading.
    shown: Vec<(&'static str, String)>,
    /// In the collapsed details.
    folded: Vec<(&'static str, String)>,
}

/// Returns a card for each problem, in the order in which to fix them, and one for each reason why
/// something was not tested.
pub(super) fn cards_for_run<'a>(results: &'a ProblemInputs<'a>) -> Vec<Card<'a>> {
    let problems = results.problems();

    // A `Reason` is one cause for which scenarios did not pass. Those that no problem covers are
    // reasons why something was not tested.
    let mut untested = reasons(&results.guarantees);
    untested.retain(|reason| {
        !problems.iter().any(|problem| problem.caused_failure_of(reason.scenario))
    });

    let mut cards: Vec<Card<'a>> = problems.into_iter().map(Card::from_problem).collect();
    cards.extend(untested.iter().map(Card::from_untested));
    by_urgency(numbered(cards))
}

pub(super) fn by_urgency(mut cards: Vec<Card<'_>>) -> Vec<Card<'_>> {
    cards.sort_by_key(|card| card.urgency);
    cards
}

pub(super) fn cards_for_finding_groups<'a>(groups: &[FindingGroup<'a>]) -> Vec<Card<'a>> {
    let no_guarantees = &[];
    numbered(groups.iter().map(|group| Card::from_finding_group(group, no_guarantees)).collect())
}

fn numbered(cards: Vec<Card<'_>>) -> Vec<Card<'_>> {
    cards.into_iter().zip(1..).map(|(card, number)| Card { number, ..card }).collect()
}

impl<'a> Card<'a> {
    fn new(urgency: Urgency, title: String, text: String) -> Self {
        Self {
            number: 0,
            explains_untested: false,
            urgency,
            title,
            text,
            subject: None,
            places: Vec::new(),
            findings: Vec::new(),
            snippet: None,
            extra_notes: Vec::new(),
            failures: Vec::new(),
            guarantees: Vec::new(),
            finding_indices: Vec::new(),
        }
    }

    fn mark(&self) -> OutcomeMark {
        match self.urgency {
            Urgency::Blocker | Urgency::Error => OutcomeMark::Violated,
            Urgency::NoVerdict => OutcomeMark::NoVerdict,
            Urgency::NotTested => OutcomeMark::NotTested,
            Urgency::Warning => OutcomeMark::Warning,
        }
    }

    /// Builds the card from the problem's main source, which is the finding or failure that says
    /// most about the cause. Then adds what the problem's further sources contribute.
    fn from_problem(problem: ReportedProblem<'a, 'a>) -> Self {
        let mut card = match &problem.source {
            ProblemSource::Finding(group) => Self::from_finding_group(group, &problem.affected),
            ProblemSource::Failure(Reason { scenario, .. }) | ProblemSource::Crash(scenario) => {
                Self::from_scenario(&problem, scenario)
            }
        };

        for source in problem.sources() {
            if let ProblemSource::Failure(reason) = source {
                card.failures.push(reason.scenario);
            }
        }
        for source in &problem.further_sources {
            for (_, finding) in source.findings() {
                if finding.text != card.text {
                    card.extra_notes.push(("also", finding.text.clone()));
                }
            }
        }

        Self {
            urgency: problem.urgency,
            guarantees: problem.affected,
            finding_indices: problem.findings,
            ..card
        }
    }

    fn from_scenario(problem: &ReportedProblem<'_, '_>, scenario: &'a ScenarioResult) -> Self {
        let mut details = Vec::new();
        details.extend(scenario.cause.iter().map(|cause| ("log", cause.last_words.join("\n"))));
        for excerpt in scenario.errors().filter_map(|error| error.excerpt.as_ref()) {
            details.push(("source", excerpt.trim().to_owned()));
        }

        // These errors come from the diagnostic rules, which explain why a scenario failed.
        details.extend(scenario.rule_errors().skip(1).map(|cause| ("also", cause.text.clone())));
        details.extend(scenario.rule_errors().map(|cause| ("rule", cause.id.clone())));

        let card = Self::new(problem.urgency, problem.source.title(), problem.text());
        Self {
            places: scenario.lines_to_edit().collect(),
            findings: scenario.errors().collect(),
            extra_notes: details,
            ..card
        }
    }

    fn from_finding_group(group: &FindingGroup<'a>, affected: &[&Guarantee<'_>]) -> Self {
        let reported = group.first;
        let finding = &reported.finding;

        let mut details = Vec::new();
        for occurrence in [&reported].into_iter().chain(&group.also) {
            if let Some(line) = &occurrence.excerpt {
                details.push(("source", line.trim().to_owned()));
            }
        }
        details.extend(finding.citation.iter().map(|citation| ("document", citation.to_string())));
        details.extend(group.other_locations().into_iter().map(|location| ("also", location)));

        // A finding comes from a diagnostic rule or from a step of a scenario. That of a step has
        // the id of its guarantee, such as `HA-4`, and its scenario as the subject. So it has no
        // rule and no object for the card to name.
        let is_from_a_rule = affected.iter().all(|guarantee| guarantee.id != finding.id);
        let mut subject = None;
        if is_from_a_rule {
            details.push(("rule", finding.id.clone()));
            subject = Some(reported.subject()).filter(|subject| !subject.is_empty());
        }

        Self {
            subject,
            places: finding.place.iter().collect(),
            findings: vec![finding],
            extra_notes: details,
            finding_indices: group.indices.clone(),
            ..Self::new(urgency_of_finding(finding), finding.title(), finding.text.clone())
        }
    }

    fn from_untested(reason: &Reason<'a, 'a>) -> Self {
        let title = match &reason.scenario.outcome {
            Outcome::Unsupported { capability, .. } => format!("The target lacks `{capability}`"),
            _ => reason.scenario.title(),
        };
        let (text, snippet) = match reason.config_suggestion() {
            Some((first_line, snippet)) => (first_line.to_owned(), Some(snippet.to_owned())),
            None => (reason.text(), None),
        };
        Self {
            explains_untested: true,
            snippet,
            failures: vec![reason.scenario],
            ..Self::new(Urgency::NotTested, title, text)
        }
    }

    fn caused_a_failure_in(&self, row: &PageRow<'_>) -> bool {
        self.failures
            .iter()
            .any(|failure| row.scenarios.iter().any(|scenario| scenario.has_same_cause_as(failure)))
    }

    /// Whether the card's cause shows in the row, so that the two link to each other.
    pub(super) fn concerns(&self, row: &PageRow<'_>) -> bool {
        self.caused_a_failure_in(row)
            || self.guarantees.iter().any(|guarantee| row.shows_guarantee(guarantee))
            || self.finding_indices.iter().any(|index| row.findings.contains(index))
    }

    /// Whether the card's error kept the row's guarantee from being tested. For example, a Redis
    /// that does not start blocks a guarantee about failover.
    fn blocks(&self, row: &PageRow<'_>) -> bool {
        row.mark == OutcomeMark::Blocked && self.urgency.is_error() && self.caused_a_failure_in(row)
    }

    fn urgency_label(&self) -> &'static str {
        match self.mark() {
            OutcomeMark::Violated => "Error",
            OutcomeMark::Warning => "Warning",
            OutcomeMark::NoVerdict => "No verdict",
            _ => "Not tested",
        }
    }

    /// The link from a row: `Error 1`.
    pub(super) fn link(&self) -> Html {
        html! {
            a href={ "#problem_" (self.number) } {
                @if self.explains_untested { "Reason" } @else { (self.urgency_label()) " " (self.number) }
            }
        }
    }

    /// Splits the notes into those below the heading and those in the fold. `lead` is the start of
    /// the card's text, which is shown already; the rest of the text becomes the note `seen`.
    ///
    /// The first `fix`, `caution` and `accepted` notes stay visible. A `caution` warns that the fix
    /// can lose data, so it must never be hidden while the fix is shown. A card without a verdict
    /// has no fix, and shows its whole text as the `reason`.
    fn notes(&self, lead: &str) -> CardNotes {
        let text_after_lead = self.text.strip_prefix(lead).unwrap_or(&self.text).trim();
        let lacks_verdict = matches!(self.urgency, Urgency::NoVerdict | Urgency::NotTested);
        let text_label = if lacks_verdict { "reason" } else { "seen" };
        let finding_notes = self.findings.iter().flat_map(|finding| finding.notes());
        let details = self.extra_notes.iter().map(|(name, text)| (*name, text.as_str()));

        let mut shown: Vec<(&'static str, String)> = Vec::new();
        let mut folded = Vec::new();
        for (name, text) in
            [(text_label, text_after_lead)].into_iter().chain(finding_notes).chain(details)
        {
            let lines: Vec<_> =
                text.lines().map(|line| Style::cut(line, MAX_LINE_COLUMNS)).collect();
            let note = (name, lines.join("\n"));
            if text.is_empty() || shown.contains(&note) || folded.contains(&note) {
                continue;
            }

            let is_first_of_its_name = shown.iter().all(|(known, _)| *known != name);
            if matches!(name, "reason" | "fix" | "caution" | "accepted") && is_first_of_its_name {
                shown.push(note);
            } else {
                folded.push(note);
            }
        }
        CardNotes { shown, folded }
    }

    fn render(&self, rows: &[&PageRow<'_>]) -> Html {
        // If the first line is too long to be the lead, the whole text becomes a note.
        let lead = self
            .text
            .lines()
            .next()
            .filter(|line| Style::columns(line) <= MAX_LEAD_COLUMNS)
            .unwrap_or_default();
        let lead_adds_to_title =
            !lead.is_empty() && !lead.trim_end_matches('.').eq_ignore_ascii_case(&self.title);

        // A guarantee may cite a design document, and its feature file may demand more than that
        // document does. If such an added step failed, the card says so with this citation.
        let added_demand = self
            .findings
            .iter()
            .filter_map(|finding| finding.citation.as_deref())
            .find(|citation| citation.added_by_us);
        let CardNotes { shown, folded } = self.notes(lead);

        let mut concerned: Vec<_> = rows.iter().copied().filter(|row| self.concerns(row)).collect();
        concerned.sort_by_cached_key(|row| row.guarantee.map(|guarantee| id_order(&guarantee.id)));
        let (blocked, affected): (Vec<_>, Vec<_>) =
            concerned.into_iter().partition(|row| self.blocks(row));

        html! {
            li class={ "problem card " (self.mark().class()) } id={ "problem_" (self.number) } {
                span.sign { @if self.explains_untested { "–" } @else { (self.number) } }
                h3 { (prose(&self.title)) }
                @if lead_adds_to_title { p { (sentence(lead)) } }
                @if let Some(citation) = added_demand { p { (sentence(&citation.to_string())) } }
                @for (name, text) in &shown {
                    p { b { (capitalize(name)) ":" } " " (prose(text)) }
                }
                @if let Some(snippet) = &self.snippet { pre { (snippet) } }
                p.affects {
                    span.word { (self.urgency_label()) } " "
                    @if let Some(subject) = &self.subject { span { (subject) } " " }
                    (links("Affects", &affected)) (links("Blocks", &blocked))
                    @for line in &self.places { (place(line)) " " }
                }
                @if !folded.is_empty() {
                    details.fold.printed { summary { "Details" } (facts(&folded)) }
                }
            }
        }
    }
}

/// Renders links to rows after `verb`. The link to a single guarantee also quotes its text.
fn links(verb: &str, rows: &[&PageRow<'_>]) -> Html {
    html! {
        @if !rows.is_empty() {
            span {
                (verb) " "
                @for (index, row) in rows.iter().take(MAX_LINKS).enumerate() {
                    @if index > 0 { ", " } (row.link())
                }
                @if rows.len() > MAX_LINKS { " and " (rows.len() - MAX_LINKS) " more" }
                @if rows.len() == 1 && rows[0].guarantee.is_some() {
                    " “" (prose(&rows[0].text)) "”"
                }
            }
            " "
        }
    }
}

/// Renders the cards under the headings of their urgency. Below each heading, the first
/// `max_unfolded` cards are visible and the others are in a fold. `hints` is a closing line that
/// counts the minor findings, which get no card.
pub(super) fn section(
    cards: &[Card<'_>],
    rows: &[&PageRow<'_>],
    max_unfolded: usize,
    hints: Option<&str>,
) -> Html {
    html! {
        @for group in cards.chunk_by(|one, next| one.urgency.heading() == next.urgency.heading()) {
            @let (first, others) = group.split_at(max_unfolded.min(group.len()));
            section {
                h2 { (group[0].urgency.heading()) }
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

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::no_verdict(Urgency::NoVerdict, false)]
    #[case::not_tested(Urgency::NotTested, false)]
    #[case::error(Urgency::Error, true)]
    fn a_long_text_is_folded_only_beside_a_verdict(
        #[case] urgency: Urgency,
        #[case] is_folded: bool,
    ) {
        let text = "A Sentinel names the master. ".repeat(20);
        let card = Card::new(urgency, "A title".into(), text).render(&[]).into_string();
        assert!(card.contains("A Sentinel names the master."), "{card}");
        assert_eq!(card.contains("<details"), is_folded, "{card}");
    }
}
