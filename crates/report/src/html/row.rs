//! Renders the HTML report's list of guarantees and its table of events, which are the built-in
//! disruptions such as a deleted pod. Each guarantee or event is one row, which unfolds to its
//! scenarios.

use super::{
    Page,
    picture::Picture,
    scenario, svg,
    text::{prose, unstressed},
};
use crate::{RunReport, capitalize, effects, mark::OutcomeMark, survival, terminal::notes};
use maud::{Html, html};
use redis_conformance_verdicts::{
    Guarantee, NoteKind, Reported, ScenarioResult, survival::Survivals,
};
use std::collections::BTreeSet;

/// The guarantees of a feature, or the events of a Redis.
pub(super) struct RowGroup<'a> {
    title: String,
    system: &'a str,
    pub(super) rows: Vec<PageRow<'a>>,
    /// Lines below the rows.
    remarks: Vec<String>,
}

/// A guarantee or an event.
pub(super) struct PageRow<'a> {
    /// The HTML id by which links refer to the row.
    anchor: String,
    /// The outcome, which decides the row's symbol and colour.
    pub(super) mark: OutcomeMark,
    /// `HA-4`, or `Pod deleted`.
    name: String,
    /// The text of the guarantee, or what happened to the writes.
    pub(super) text: String,
    /// Short caveats of a guarantee's verdict, such as `without the container stats`.
    pub(super) qualifiers: Vec<String>,
    /// Further measurements of an event.
    measurements: Vec<String>,
    /// How long clients could not write, as a text.
    downtime: Option<String>,
    /// `None` for an event.
    pub(super) guarantee: Option<&'a Guarantee<'a>>,
    pub(super) scenarios: Vec<&'a ScenarioResult>,
    /// For an event, the indices of its findings in the run's list of findings. Empty for a
    /// guarantee.
    pub(super) findings: Vec<usize>,
}

/// Returns the rows in groups: first the events of each Redis, then the guarantees of each feature.
pub(super) fn groups<'a>(
    run: &'a RunReport,
    guarantees: &'a [Guarantee<'a>],
    findings: &[Reported],
) -> Vec<RowGroup<'a>> {
    let mut groups: Vec<RowGroup<'a>> =
        run.verdict.survivals().iter().map(|redis| event_group(run, redis, findings)).collect();

    for guarantee in guarantees.iter().filter(|guarantee| !is_shown_as_events(guarantee)) {
        let system = guarantee.system;
        let row = PageRow::from_guarantee(guarantee);
        match groups
            .iter_mut()
            .find(|group| group.system == system && group.title == guarantee.feature)
        {
            Some(group) => group.rows.push(row),
            None => groups.push(RowGroup {
                title: guarantee.feature.to_owned(),
                system,
                rows: vec![row],
                remarks: Vec::new(),
            }),
        }
    }

    // Anchors must be unique on the page, but the systems `a/b` and `a.b` both give `a-b`. A
    // repeated anchor gets hyphens appended until it is unique.
    let mut taken = BTreeSet::new();
    for row in groups.iter_mut().flat_map(|group| &mut group.rows) {
        while !taken.insert(row.anchor.clone()) {
            row.anchor.push('-');
        }
    }
    groups
}

/// Whether the rows of the events already show all scenarios of a guarantee, so that it needs no
/// row of its own. That is so for a generic guarantee, such as `GEN-1`, which applies to any
/// manifests and only runs some events.
fn is_shown_as_events(guarantee: &Guarantee<'_>) -> bool {
    guarantee.scenarios.iter().all(|scenario| scenario.survival.is_some())
}

/// Returns the rows for the events of one Redis. `redis` has the result of each event, and the
/// texts come from the table that the terminal report shows.
fn event_group<'a>(
    run: &'a RunReport,
    redis: &Survivals<'a>,
    findings: &[Reported],
) -> RowGroup<'a> {
    let table = survival::rows(redis, findings);
    // The table has a row for each event, in the same order. The exception is a Redis that never
    // took a write, for example because it does not start: it may have one row for all events.
    let events_share_a_row = table.len() < redis.results.len();
    let mut rows = Vec::new();
    for (table_row, (event, result)) in table.into_iter().zip(&redis.results) {
        let mut scenarios = Vec::new();
        for (scenario, tested) in run.verdict.event_and_worker_results() {
            let is_of_redis = scenario.system == redis.system
                && tested.redis == redis.redis
                && tested.container == redis.container;
            if is_of_redis && (events_share_a_row || tested.event == *event) {
                scenarios.push(scenario);
            }
        }

        // A `Standing` is a verdict such as "holds" or "violated". The worst is the greatest.
        let worst_standing = scenarios
            .iter()
            .map(|scenario| scenario.outcome.standing())
            .fold(result.standing, Ord::max);
        // For a Compose file, the event has the name by which Compose users know it. That name is
        // kept as it is written.
        let is_compose = result.worst.compose.is_some();
        rows.push(PageRow {
            anchor: anchor(&[redis.system, redis.redis, event.name()]),
            mark: OutcomeMark::for_scenarios(worst_standing, &scenarios),
            name: if is_compose { table_row.event } else { capitalize(&table_row.event) },
            text: capitalize(&unstressed(&table_row.words)),
            qualifiers: Vec::new(),
            measurements: table_row.details.iter().map(|line| unstressed(line)).collect(),
            downtime: table_row.down,
            guarantee: None,
            scenarios,
            findings: table_row.findings,
        });
    }
    RowGroup {
        title: survival::redis_name(redis),
        system: redis.system,
        rows,
        remarks: survival::client_lines(redis),
    }
}

/// Joins `parts` to an HTML id of letters, digits and hyphens. It cannot collide with the other ids
/// of the page, such as `problem_1`, because those have no hyphen.
fn anchor(parts: &[&str]) -> String {
    parts.join("-").replace(|letter: char| !letter.is_ascii_alphanumeric(), "-")
}

impl<'a> PageRow<'a> {
    fn from_guarantee(guarantee: &'a Guarantee<'a>) -> Self {
        let scenarios = guarantee.scenarios.clone();
        let mut qualifiers = guarantee.qualifier_descriptions();
        // A scenario can pass and still note that a claim of the system's design document is wrong.
        let is_refuted = scenarios
            .iter()
            .flat_map(|scenario| &scenario.notes)
            .any(|note| note.kind == NoteKind::Refutation);
        if is_refuted {
            qualifiers.push("not quite as the document says".into());
        }

        let downtime = effects::longest_outages(&scenarios);
        Self {
            anchor: anchor(&[guarantee.system, &guarantee.id]),
            mark: OutcomeMark::for_scenarios(guarantee.standing, &scenarios),
            name: guarantee.id.clone(),
            text: guarantee.promise.to_owned(),
            qualifiers,
            measurements: Vec::new(),
            downtime,
            guarantee: Some(guarantee),
            scenarios,
            findings: Vec::new(),
        }
    }

    pub(super) fn shows_guarantee(&self, guarantee: &Guarantee<'_>) -> bool {
        self.guarantee
            .is_some_and(|own| own.is_about(guarantee.system, guarantee.feature, &guarantee.id))
    }

    pub(super) fn link(&self) -> Html {
        html! { a href={ "#" (self.anchor) } { (self.name) } }
    }
}

/// Renders the section with the filter bar and all rows.
pub(super) fn section(page: &Page<'_>) -> Html {
    let (guarantees, events) = page.guarantee_and_event_counts();
    let title = match (guarantees, events) {
        (0, 0) => return html! {},
        (_, 0) => "Guarantees",
        (0, _) => "Events",
        _ => "Events and guarantees",
    };
    let has_several_systems = page.systems().len() > 1;
    let has_room_to_unfold = guarantees <= scenario::MAX_EXPANDED;
    html! {
        section {
            h2 { (title) }
            (filter_bar(page))
            @for group in &page.groups {
                div.group.card.events[group.rows.iter().any(|row| row.guarantee.is_none())] {
                    h3 {
                        (prose(&group.title)) @if has_several_systems {
                            " " small { (group.system) }
                        }
                    }
                    @for row in &group.rows { (render_row(page, row, has_room_to_unfold)) }
                    @if !group.remarks.is_empty() {
                        ul { @for remark in &group.remarks { li { (prose(remark)) } } }
                    }
                }
            }
            @if let Some(events) = survival::not_run_line(page.run) { p.quiet { (prose(&events)) } }
        }
    }
}

/// Renders the filter bar, which is hidden until the script shows it.
fn filter_bar(page: &Page<'_>) -> Html {
    let mut marks: Vec<OutcomeMark> = page.counts_by_mark().into_keys().collect();
    // The filter works by CSS class. Two marks share the class `not-tested`, and get one button.
    marks.dedup_by_key(|mark| mark.class());
    html! {
        div.filter role="search" hidden {
            input type="search" placeholder="Filter by id or text"
                aria-label="Filter by id or text";
            button aria-pressed="true" hidden[marks.len() < 2] { "All" }
            @if marks.len() > 1 {
                @for mark in &marks {
                    button aria-pressed="false" data-outcome=(mark.class()) {
                        (capitalize(mark.word()))
                    }
                }
            }
            output {}
            button.unfold { "Unfold all" }
        }
    }
}

/// Renders a row as a `<details>` element with its scenarios inside. The id is inside the collapsed
/// part, so that a browser expands it for a link even without the script.
///
/// `has_room_to_unfold` says that the page has few guarantees. A guarantee with a chart then starts
/// unfolded.
fn render_row(page: &Page<'_>, row: &PageRow<'_>, has_room_to_unfold: bool) -> Html {
    // A history is the record of a fault over time. That of the longest outage is drawn as a small
    // chart beside the downtime.
    let charted = row.scenarios.iter().filter(|scenario| scenario.history.is_some());
    let history = charted
        .max_by_key(|scenario| scenario::outage(scenario))
        .and_then(|scenario| scenario.history.as_deref());
    let related_cards: Vec<_> = page.cards.iter().filter(|card| card.concerns(row)).collect();
    let max_notes = usize::MAX;
    let notes = notes(row.scenarios.iter().copied(), &page.common_notes, max_notes);
    let is_open = has_room_to_unfold && row.guarantee.is_some() && history.is_some();

    html! {
        details class={ "row " (row.mark.class()) } open[is_open] {
            summary {
                (row.mark.sign()) " " a.name href={ "#" (row.anchor) } { (row.name) } " "
                span.promise {
                    (prose(&row.text))
                    @for line in &row.measurements { " " span.measured { (prose(line)) } }
                    @if !row.qualifiers.is_empty() || !related_cards.is_empty() {
                        " " span.tags {
                            @for qualifier in &row.qualifiers { span { (prose(qualifier)) } " " }
                            @for card in &related_cards { (card.link()) " " }
                        }
                    }
                }
                " " span.outage {
                    @if let Some(down) = &row.downtime {
                        (down)
                        @if let Some(history) = history {
                            (svg::sparkline(&Picture::from_history(history)))
                        }
                    }
                }
                " " span.word { (row.mark.word()) }
            }
            div.body id=(row.anchor) {
                (scenario::render_all(page.run, &row.scenarios))
                @if !notes.is_empty() {
                    details.fold {
                        summary { "Measurements and notes" }
                        ul { @for note in &notes { li { (prose(note)) } } }
                    }
                }
            }
        }
    }
}
