//! One guarantee on the page: its line, and below it what its scenarios did; it decides nothing.

use super::{
    Page, class,
    picture::{Picture, sentinels_word, short},
    svg,
};
use crate::{
    report::{
        causes::{Reason, reason_of as because, step_and_message, word},
        style::{Paint, seconds},
        survival::paint,
        terminal::{BLOCKED, NOTES, notes, repeated, rows, sign, words},
    },
    verdicts::{Guarantee, History, Outcome, ScenarioResult, Standing, history::State},
};
use maud::{Markup, html};
use std::{collections::BTreeSet, time::Duration};

/// What links on the page lead to.
pub(super) fn anchor(guarantee: &Guarantee<'_>) -> String {
    format!("{}-{}", letters(guarantee.system), letters(&guarantee.id))
}

/// The same for the picture of a system that is highlighted.
pub(super) fn picture(scenario: &ScenarioResult) -> String {
    format!("picture-{}", letters(&scenario.system))
}

fn letters(text: &str) -> String {
    text.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '-' }).collect()
}

pub(super) fn sign_of(standing: Standing) -> Markup {
    let (sign, paint) = sign(standing);
    html! { span class={ "sign " (class(paint)) } { (sign) } }
}

/// No tick stands beside a loss, though the manifests promise to keep nothing.
pub(super) fn sign_of_scenarios(standing: Standing, scenarios: &[&ScenarioResult]) -> Markup {
    let is_loss = |scenario: &&ScenarioResult| {
        scenario.survival.as_ref().is_some_and(|survival| paint(survival, standing) == Paint::Bad || survival.lost_in_flight().is_some())
    };
    if standing == Standing::Holds && scenarios.iter().any(is_loss) {
        return html! { span.sign.odd title="writes are lost, but the manifests promise to keep none of them" { "○" } };
    }
    // The scenario of an event that the manifests rule out passes.
    let untested = scenarios.iter().flat_map(|scenario| &scenario.survival).filter(|survival| survival.is_untested()).count();
    if standing == Standing::Holds && untested > 0 {
        return sign_of(if untested == scenarios.len() { Standing::NotProven } else { Standing::HoldsInPart });
    }
    if standing <= Standing::HoldsInPart && scenarios.iter().any(|scenario| !scenario.findings.is_empty()) {
        return html! { span.sign.odd title="holds with a warning" { (crate::report::terminal::WARNING.0) } };
    }
    if standing == Standing::Violated && scenarios.iter().all(|scenario| scenario.is_blocked() || scenario.outcome.standing() != standing) {
        return html! { span.sign.odd title="blocked by another fault" { (BLOCKED.0) } };
    }
    sign_of(standing)
}

/// Open where something is wrong that no earlier guarantee shows.
pub(super) fn details(page: &Page<'_>, guarantee: &Guarantee<'_>) -> Markup {
    let is_new =
        |scenario: &&ScenarioResult| shown_before(guarantee, scenario, page.reasons).is_none() && scenario.outcome != Outcome::Passed;
    let is_wrong = matches!(guarantee.standing, Standing::Violated | Standing::Broken) && guarantee.scenarios.iter().any(is_new);
    let took = guarantee.scenarios.iter().map(|scenario| scenario.took).max().unwrap_or_default();
    html! {
        details id=(anchor(guarantee)) open[is_wrong] {
            summary {
                (sign_of_scenarios(guarantee.standing, &guarantee.scenarios)) b { (guarantee.id) } span.promise { (guarantee.promise) }
                small { (words(guarantee)) " " (seconds(took)) }
            }
            div.body {
                @let notes = notes(guarantee.scenarios.iter().copied(), page.common, NOTES);
                @if !notes.is_empty() { ul { @for note in notes { li { (note) } } } }
                @for tries in tries(guarantee) { (scenario(page, guarantee, &tries)) }
            }
        }
    }
}

/// The repetitions of each scenario, those first that did not hold.
fn tries<'v>(guarantee: &Guarantee<'v>) -> Vec<Vec<&'v ScenarioResult>> {
    let mut tries: Vec<Vec<&ScenarioResult>> = Vec::new();
    for &scenario in &guarantee.scenarios {
        match tries.iter_mut().find(|tries| tries[0].scenario == scenario.scenario) {
            Some(tries) => tries.push(scenario),
            None => tries.push(vec![scenario]),
        }
    }
    tries.sort_by_key(|tries| std::cmp::Reverse(tries.iter().map(|scenario| scenario.outcome.standing()).max()));
    tries
}

/// The repetitions to show: each way not to hold once, or else the one in which clients were without Redis for longest.
fn representatives<'v>(tries: &[&'v ScenarioResult]) -> Vec<&'v ScenarioResult> {
    let mut ways = BTreeSet::new();
    let wrong = |scenario: &&&ScenarioResult| scenario.outcome != Outcome::Passed;
    let representatives: Vec<&ScenarioResult> = tries
        .iter()
        .filter(wrong)
        .filter(|scenario| ways.insert((scenario.outcome.standing(), step_and_message(&scenario.outcome).0)))
        .copied()
        .collect();
    if !representatives.is_empty() {
        return representatives;
    }
    let without_redis = |scenario: &&&ScenarioResult| {
        let outage = scenario.history.as_ref().and_then(|history| history.outage.as_ref());
        outage.map_or(Duration::ZERO, |outage| outage.span.time())
    };
    // The first of those that are alike.
    tries.iter().rev().max_by_key(without_redis).copied().into_iter().collect()
}

/// The first guarantee with the same reason, unless it is this one.
fn shown_before<'r>(guarantee: &Guarantee<'_>, scenario: &ScenarioResult, reasons: &'r [Reason<'_, '_>]) -> Option<&'r Guarantee<'r>> {
    let first = reasons.iter().find(|reason| reason.is_of(scenario))?.guarantees[0];
    (anchor(first) != anchor(guarantee)).then_some(first)
}

fn scenario(page: &Page<'_>, guarantee: &Guarantee<'_>, tries: &[&ScenarioResult]) -> Markup {
    html! {
        @for scenario in representatives(tries) {
            h3 {
                (sign_of_scenarios(scenario.outcome.standing(), &[scenario])) " " (scenario.scenario) (repeated(guarantee, scenario))
                " " small { (seconds(scenario.took)) " · " code { (scenario.place) } }
            }
            @match &scenario.outcome {
                Outcome::Passed => {}
                Outcome::Unsupported { capability, reason } => p { (word(Standing::NotProven)) ": " (capability) ": " (reason) },
                Outcome::Skipped { .. } => p { (word(Standing::Undecided)) ": " (because(scenario).lines().next().unwrap_or_default()) },
                Outcome::Failed { .. } | Outcome::Broken { .. } => {
                    @match shown_before(guarantee, scenario, page.reasons) {
                        Some(first) => p { @if scenario.is_blocked() { "blocked, see " } @else { "see " } a href=(format!("#{}", anchor(first))) { (first.id) } },
                        None => dl { @for (name, text) in rows(page.run, scenario) {
                            dt { (name) }
                            dd { @match name { "document" | "expected" | "step" | "fix" | "caution" => (text), "seen" | "because" | "log" | "values" => pre { (text) }, _ => code { (text) } } }
                        } },
                    }
                }
            }
            @if page.shown.iter().any(|shown| std::ptr::eq(*shown, scenario)) {
                p { a href=(format!("#{}", picture(scenario))) { "what clients saw" } }
            } @else if let Some(history) = &scenario.history {
                (figure(history))
            }
            @if !scenario.steps.is_empty() {
                ol.steps { @for step in &scenario.steps { li { (step.text) " " small { (seconds(step.took)) } } } }
            }
        }
    }
}

/// The picture of a fault with what it says in words: the text has all of its facts.
pub(super) fn figure(history: &History) -> Markup {
    let picture = Picture::of(history);
    let mut states: Vec<State> = history.servers.iter().flat_map(|server| &server.stood).map(|stood| stood.state).collect();
    states.sort_unstable();
    states.dedup();
    let fault = history.fault();
    let since = |at: Duration| match at.checked_sub(fault) {
        Some(Duration::ZERO) => "0".into(),
        Some(after) => short(after),
        None => format!("\u{2212}{}", short(fault.saturating_sub(at))),
    };
    html! {
        figure {
            figcaption { (picture.summary) "." }
            (svg::draw(&picture))
            ul.legend { @for state in states { li { (svg::swatch(state)) (meaning(state)) } } }
            ul.events {
                @for event in &history.events { li { span { (since(event.at)) } div { (event.what) @if let Some(word) = sentinels_word(event.kind) { " (" (word) ")" } } } }
                @if let Some(limit) = &history.limit {
                    li {
                        span { (since(limit.span.until)) }
                        div { "recovery is due, by " (limit.by) @if let Some(place) = &limit.place { " (" code { (place) } ")" } }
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
