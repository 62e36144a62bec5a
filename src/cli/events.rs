//! Parses the values of `--event` and `--require`.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use redis_conformance_scenario::selection::EventChoice;
use redis_conformance_verdicts::survival::Event;

fn names() -> impl Iterator<Item = PossibleValue> {
    Event::ALL
        .iter()
        .map(|event| PossibleValue::new(event.name()).aliases(event.alias()).help(event.meaning()))
}

/// Returns the parser for the name of an event.
pub(super) fn event_parser() -> impl TypedValueParser<Value = Event> {
    PossibleValuesParser::new(names()).try_map(|name| name.parse::<Event>())
}

fn names_and_groups() -> impl Iterator<Item = PossibleValue> {
    let groups = [
        ("default", "The events that run without --event."),
        ("all", "Every event that can happen to this Redis."),
    ];
    names().chain(groups.map(|(name, help)| PossibleValue::new(name).help(help)))
}

/// The text of `--event` in `verify --help`. The list that clap makes would also fill five lines of
/// `-h`.
pub(super) fn long_help() -> String {
    let mut lines =
        vec![String::from("Try only this event on the Redis of a path. Can be repeated.\n")];
    for value in names_and_groups() {
        lines.extend(value.get_help().map(|meaning| format!("- {}: {meaning}", value.get_name())));
    }
    lines.join("\n")
}

/// Returns the parser for the name of an event, or of the groups `default` and `all`.
pub(super) fn choice_parser() -> impl TypedValueParser<Value = EventChoice> {
    PossibleValuesParser::new(names_and_groups()).try_map(|name| match name.as_str() {
        "default" => Ok(EventChoice::Default),
        "all" => Ok(EventChoice::All),
        name => name.parse().map(EventChoice::One),
    })
}
