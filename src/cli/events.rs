//! The events that a command line names.

use crate::{scenario::selection::Choice, verdicts::survival::Event};
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

fn names() -> impl Iterator<Item = PossibleValue> {
    Event::ALL.iter().map(|event| PossibleValue::new(event.name()).aliases(event.alias()).help(event.meaning()))
}

/// Takes the name of an event.
pub(super) fn event() -> impl TypedValueParser<Value = Event> {
    PossibleValuesParser::new(names()).try_map(|name| name.parse::<Event>())
}

/// Takes the name of an event or of a group.
pub(super) fn choice() -> impl TypedValueParser<Value = Choice> {
    let groups = [("default", "The events that run without --event."), ("all", "Every event that can happen to this Redis.")];
    let values = names().chain(groups.map(|(name, help)| PossibleValue::new(name).help(help)));
    PossibleValuesParser::new(values).try_map(|name| match name.as_str() {
        "default" => Ok(Choice::Default),
        "all" => Ok(Choice::All),
        name => name.parse().map(Choice::One),
    })
}
