//! Renders the scenarios below the row of a guarantee or event in the HTML report: what each
//! expected and saw, the chart of the fault that it injected, and its steps.

use super::{
    picture::{Picture, sentinel_event_name},
    svg,
    text::{facts, place, prose, sentence},
};
use crate::{
    RunReport, causes::step_and_message, command_line, effects, mark::OutcomeMark, nearby,
    style::seconds, violation,
};
use maud::{Html, html};
use redis_conformance_base::argument;
use redis_conformance_verdicts::{
    History, Outcome, ScenarioResult, Standing,
    history::{Contents, State},
};
use std::{collections::BTreeSet, time::Duration};

/// On a page with at most this many guarantees or scenarios, such as that of a demo, their
/// collapsible details start unfolded.
pub(super) const MAX_EXPANDED: usize = 5;

pub(super) fn render_all(run: &RunReport, scenarios: &[&ScenarioResult]) -> Html {
    html! {
        @for repetitions in group_repetitions(scenarios) {
            @for scenario in representatives(&repetitions) {
                (render_scenario(run, scenario, &repetitions))
            }
        }
    }
}

/// Groups the results by the name of their scenario, because a run can repeat each scenario several
/// times. The groups with the worst verdict come first.
fn group_repetitions<'v>(scenarios: &[&'v ScenarioResult]) -> Vec<Vec<&'v ScenarioResult>> {
    let mut groups: Vec<Vec<&ScenarioResult>> = Vec::new();
    for &scenario in scenarios {
        match groups.iter_mut().find(|group| group[0].scenario == scenario.scenario) {
            Some(group) => group.push(scenario),
            None => groups.push(vec![scenario]),
        }
    }

    groups.sort_by_key(|group| {
        std::cmp::Reverse(group.iter().map(|scenario| scenario.outcome.standing()).max())
    });
    groups
}

/// Picks the repetitions to show: one for each distinct failure, or else the one with the longest
/// outage.
fn representatives<'v>(repetitions: &[&'v ScenarioResult]) -> Vec<&'v ScenarioResult> {
    let mut seen_endings = BTreeSet::new();
    let mut failures = Vec::new();
    for &scenario in repetitions {
        if scenario.outcome == Outcome::Passed {
            continue;
        }
        let is_new_ending = seen_endings.insert(ending(scenario));
        if is_new_ending {
            failures.push(scenario);
        }
    }
    if !failures.is_empty() {
        return failures;
    }

    // `max_by_key` returns the last of equal elements, so `rev` makes it the first repetition.
    let longest_outage = repetitions.iter().rev().max_by_key(|scenario| outage(scenario));
    Vec::from_iter(longest_outage.copied())
}

/// Returns the verdict of a scenario and the step at which it ended.
fn ending(scenario: &ScenarioResult) -> (Standing, String) {
    let (step, _message) = step_and_message(&scenario.outcome);
    (scenario.outcome.standing(), step.to_owned())
}

/// How long clients could not write.
pub(super) fn outage(scenario: &ScenarioResult) -> Option<Duration> {
    Some(scenario.history.as_ref()?.outage.as_ref()?.span.time())
}

/// Renders `scenario`, which is one of the `repetitions` of the same scenario.
fn render_scenario(
    run: &RunReport,
    scenario: &ScenarioResult,
    repetitions: &[&ScenarioResult],
) -> Html {
    let (standing, failed_step) = ending(scenario);
    let same_ending_count =
        repetitions.iter().filter(|other| ending(other) == ending(scenario)).count();
    let mark = OutcomeMark::for_scenarios(standing, &[scenario]);

    let failure_facts = failure_rows(scenario, mark);

    let has_room_to_unfold = run.verdict.scenarios.len() <= MAX_EXPANDED;
    // If the fault had no effect such as an outage or lost writes, the chart's caption has nothing
    // to report. Only the steps then show what was checked.
    let only_steps_show_the_result =
        scenario.history.as_deref().is_some_and(|history| effects::all(history).is_empty());

    html! {
        div.scenario {
            h4 {
                (mark.sign()) " "
                span {
                    (prose(&scenario.scenario))
                    @if repetitions.len() > 1 {
                        " (" (same_ending_count) " of " (repetitions.len()) " repetitions)"
                    }
                }
                " "
                small { (mark.word()) " · " (seconds(scenario.took)) }
            }
            (facts(&failure_facts))
            @if let Some(history) = &scenario.history {
                (figure(history, has_room_to_unfold, effects::has_expected_loss(scenario)))
            }
            details.fold open[has_room_to_unfold && only_steps_show_the_result] {
                summary { "Steps and evidence" }
                ol.steps { @for (index, step) in scenario.steps.iter().enumerate() {
                    @let has_failed = index + 1 == scenario.steps.len() && step.text == failed_step;
                    li.failed[has_failed] {
                        (prose(&step.text)) " " small {
                            @if has_failed { "ended here, " } (seconds(step.took))
                        }
                        @for check in scenario.checks.iter().filter(|check| check.step == index) {
                            br;
                            small { "saw " code { (check.saw) } }
                        }
                    }
                } }
                (facts(&location_rows(run, scenario)))
            }
        }
    }
}

/// Returns the labelled rows that say how a scenario failed. The cause and the fix are left out,
/// because the page's list of problems has them.
///
/// A scenario that was blocked by an unrelated fault, or was not tested, has no failure of its own.
/// It keeps only the rows that point to lines of the feature file.
fn failure_rows(scenario: &ScenarioResult, mark: OutcomeMark) -> Vec<(&'static str, String)> {
    let has_own_failure = matches!(mark, OutcomeMark::Violated | OutcomeMark::NoVerdict);
    let mut rows = violation::rows(scenario);
    rows.retain(|(label, _)| match *label {
        "feature" => true,
        "document" | "expected" | "seen" | "step" | "because" => has_own_failure,
        _ => false,
    });
    rows
}

/// Returns the labelled rows that say where the scenario and its evidence are, and how to repeat it
/// if it did not pass.
fn location_rows(run: &RunReport, scenario: &ScenarioResult) -> Vec<(&'static str, String)> {
    let mut rows =
        vec![("feature", format!("{}:{}", nearby(&scenario.place.file), scenario.place.line))];
    rows.extend(scenario.evidence.iter().map(|folder| ("evidence folder", nearby(folder))));
    if scenario.outcome != Outcome::Passed {
        let selecting_arguments = run.chosen_by.iter().map(String::as_str);
        let system = argument::from_path(&scenario.system);
        let words = ["verify", &system]
            .into_iter()
            .chain(selecting_arguments)
            .chain(["--guarantee", &scenario.guarantee]);
        rows.push(("run again", command_line(words)));
    }
    rows
}

/// Renders the chart of a fault with a caption and a timeline. The caption and the timeline state
/// in text all facts of the chart.
fn figure(history: &History, has_room_to_unfold: bool, has_expected_loss: bool) -> Html {
    let picture = Picture::from_history(history);
    let mut legend_states: Vec<State> = history
        .servers
        .iter()
        .flat_map(|server| &server.stood)
        .map(|period| period.state)
        .collect();
    legend_states.sort_unstable();
    legend_states.dedup();
    let since_fault = |at: Duration| effects::since_fault(history, at);
    let has_chart =
        history.writes.is_some() || !history.servers.is_empty() || !history.applications.is_empty();
    html! {
        figure {
            figcaption {
                (sentence(&picture.summary)) @if has_expected_loss { " This loss is expected." }
            }
            (before_and_after(&history.contents))
            @if has_chart {
                (svg::draw(&picture))
                ul.legend {
                    @for state in legend_states { li { (svg::swatch(state)) (legend_text(state)) } }
                }
            }
            details.fold open[has_room_to_unfold] {
                summary { "Timeline, from the first fault" }
                ul.timeline {
                    @for event in &history.events {
                        li {
                            span { (since_fault(event.at)) }
                            div {
                                (prose(&event.what))
                                @if let Some(sentinel_name) = sentinel_event_name(event.kind) {
                                    " (" (sentinel_name) ")"
                                }
                            }
                        }
                    }
                    @if let Some(limit) = &history.limit {
                        li {
                            span { (since_fault(limit.span.until)) }
                            div {
                                // `by` is the source of the limit, such as the Sentinels' settings.
                                "time limit for the recovery, from " (prose(&limit.by))
                                @if let Some(line) = &limit.place {
                                    " (" (place(line)) ")"
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Renders a table with a row for each application, such as a database server. The row lists the
/// items that the application held before the fault, such as its tenants, and whether each one is
/// still there.
fn before_and_after(applications: &[Contents]) -> Html {
    html! {
        @if let Some(first) = applications.first() {
            table.contents {
                tr { td {} th { (first.item) "s before" } th { "after" } }
                @for contents in applications {
                    tr {
                        th { (contents.holder) }
                        td { @for name in &contents.before { span { (name) } " " } }
                        td { @for name in &contents.before {
                            @if contents.after.contains(name) { span.holds { "✓ " (name) } } @else {
                                span.violated { (name) " is lost" }
                            }
                            " "
                        } }
                    }
                }
            }
        }
    }
}

fn legend_text(state: State) -> &'static str {
    match state {
        State::Writable => "takes writes",
        State::Refusing => "master that refuses writes",
        State::Replica => "replica",
        State::Unlinked => "replica that does not hear from its master",
        State::Silent => "does not answer",
    }
}
