//! The scenarios below a row: what each expected and saw, the chart of its fault, and its steps.

use super::{
    picture::{Picture, sentinels_word},
    svg,
    text::{facts, place, prose, sentence},
};
use crate::{
    report::{
        Run, causes::step_and_message, command_line, effects, mark::Mark, nearby, style::seconds,
        violation,
    },
    verdicts::{
        History, Outcome, ScenarioResult,
        history::{Contents, State},
    },
};
use maud::{Markup, html};
use std::{collections::BTreeSet, time::Duration};

/// A page with no more guarantees or scenarios than this, such as that of a demo, has room to
/// unfold them.
pub(super) const FEW: usize = 5;

pub(super) fn all(run: &Run, scenarios: &[&ScenarioResult]) -> Markup {
    html! {
        @for tries in tries(scenarios) {
            @for scenario in representatives(&tries) { (one(run, scenario, &tries)) }
        }
    }
}

/// The repetitions of each scenario, those first that did not hold.
fn tries<'v>(scenarios: &[&'v ScenarioResult]) -> Vec<Vec<&'v ScenarioResult>> {
    let mut tries: Vec<Vec<&ScenarioResult>> = Vec::new();
    for &scenario in scenarios {
        match tries.iter_mut().find(|tries| tries[0].scenario == scenario.scenario) {
            Some(tries) => tries.push(scenario),
            None => tries.push(vec![scenario]),
        }
    }
    tries.sort_by_key(|tries| {
        std::cmp::Reverse(tries.iter().map(|scenario| scenario.outcome.standing()).max())
    });
    tries
}

/// The repetitions to show: each way not to hold once, or else the one in which clients were
/// without Redis for longest.
fn representatives<'v>(tries: &[&'v ScenarioResult]) -> Vec<&'v ScenarioResult> {
    let mut ways = BTreeSet::new();
    let wrong = |scenario: &&&ScenarioResult| scenario.outcome != Outcome::Passed;
    let representatives: Vec<&ScenarioResult> = tries
        .iter()
        .filter(wrong)
        .filter(|scenario| {
            ways.insert((scenario.outcome.standing(), step_and_message(&scenario.outcome).0))
        })
        .copied()
        .collect();
    if !representatives.is_empty() {
        return representatives;
    }
    // The first of those that are alike.
    tries.iter().rev().max_by_key(|scenario| outage(scenario)).copied().into_iter().collect()
}

/// How long clients could not write.
pub(super) fn outage(scenario: &ScenarioResult) -> Option<Duration> {
    Some(scenario.history.as_ref()?.outage.as_ref()?.span.time())
}

fn one(run: &Run, scenario: &ScenarioResult, tries: &[&ScenarioResult]) -> Markup {
    let ending = |scenario: &ScenarioResult| {
        (scenario.outcome.standing(), step_and_message(&scenario.outcome).0.to_owned())
    };
    let (standing, failed_step) = ending(scenario);
    let alike = tries.iter().filter(|other| ending(other) == ending(scenario)).count();
    let mark = Mark::of(standing, &[scenario]);
    // The cause and the fix are in the list of problems.
    let mut seen = violation::rows(scenario);
    let has_own_failure = matches!(mark, Mark::Violated | Mark::NoVerdict);
    seen.retain(|(name, _)| {
        *name == "feature"
            || has_own_failure
                && matches!(*name, "document" | "expected" | "seen" | "step" | "because")
    });
    let has_room = run.verdict.scenarios.len() <= FEW;
    let only_steps_show_the_result =
        scenario.history.as_deref().is_some_and(|history| effects::all(history).is_empty());
    html! {
        div.scenario {
            h4 {
                (mark.sign()) " "
                span { (prose(&scenario.scenario)) @if tries.len() > 1 { " (" (alike) " of " (tries.len()) " repetitions)" } } " "
                small { (mark.word()) " · " (seconds(scenario.took)) }
            }
            (facts(&seen))
            @if let Some(history) = &scenario.history { (figure(history, has_room, effects::has_expected_loss(scenario))) }
            details.fold open[has_room && only_steps_show_the_result] {
                summary { "Steps and evidence" }
                ol.steps { @for (index, step) in scenario.steps.iter().enumerate() {
                    @let has_failed = index + 1 == scenario.steps.len() && step.text == failed_step;
                    li.failed[has_failed] {
                        (prose(&step.text)) " " small { @if has_failed { "ended here, " } (seconds(step.took)) }
                        @for check in scenario.checks.iter().filter(|check| check.step == index) { br; small { "saw " code { (check.saw) } } }
                    }
                } }
                (facts(&whereabouts(run, scenario)))
            }
        }
    }
}

/// Where the scenario and its evidence are, and how to repeat it if it did not pass.
fn whereabouts(run: &Run, scenario: &ScenarioResult) -> Vec<(&'static str, String)> {
    let mut rows =
        vec![("feature", format!("{}:{}", nearby(&scenario.place.file), scenario.place.line))];
    rows.extend(scenario.evidence.iter().map(|folder| ("evidence folder", nearby(folder))));
    if scenario.outcome != Outcome::Passed {
        let chosen = run.chosen_by.iter().map(String::as_str);
        let words = ["verify", &scenario.system]
            .into_iter()
            .chain(chosen)
            .chain(["--guarantee", &scenario.guarantee]);
        rows.push(("run again", command_line(words)));
    }
    rows
}

/// The picture of a fault with what it says in words: the text has all of its facts.
fn figure(history: &History, has_room: bool, has_expected_loss: bool) -> Markup {
    let picture = Picture::of(history);
    let mut states: Vec<State> =
        history.servers.iter().flat_map(|server| &server.stood).map(|stood| stood.state).collect();
    states.sort_unstable();
    states.dedup();
    let since = |at: Duration| effects::since_fault(history, at);
    let has_chart = history.writes.is_some() || !history.servers.is_empty();
    html! {
        figure {
            figcaption { (sentence(&picture.summary)) @if has_expected_loss { " This loss is expected." } }
            (before_and_after(&history.contents))
            @if has_chart {
                (svg::draw(&picture))
                ul.legend { @for state in states { li { (svg::swatch(state)) (meaning(state)) } } }
            }
            details.fold open[has_room] {
                summary { "Timeline, from the first fault" }
                ul.timeline {
                    @for event in &history.events {
                        li { span { (since(event.at)) } div { (prose(&event.what)) @if let Some(word) = sentinels_word(event.kind) { " (" (word) ")" } } }
                    }
                    @if let Some(limit) = &history.limit {
                        li {
                            span { (since(limit.span.until)) }
                            div { "recovery is due, by " (prose(&limit.by)) @if let Some(line) = &limit.place { " (" (place(line)) ")" } }
                        }
                    }
                }
            }
        }
    }
}

/// The items of each application by name.
fn before_and_after(all: &[Contents]) -> Markup {
    html! {
        @if let Some(first) = all.first() {
            table.contents {
                tr { td {} th { (first.item) "s before" } th { "after" } }
                @for contents in all {
                    tr {
                        th { (contents.holder) }
                        td { @for name in &contents.before { span { (name) } " " } }
                        td { @for name in &contents.before {
                            @if contents.after.contains(name) { span.holds { "✓ " (name) } } @else { span.violated { (name) " is lost" } }
                            " "
                        } }
                    }
                }
            }
        }
    }
}

fn meaning(state: State) -> &'static str {
    match state {
        State::Writable => "takes writes",
        State::Refusing => "master that refuses writes",
        State::Replica => "replica",
        State::Unlinked => "replica that does not hear from its master",
        State::Silent => "does not answer",
    }
}
