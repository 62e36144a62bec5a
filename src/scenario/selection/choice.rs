//! An event or a group of events that the user chose.

use crate::verdicts::survival::Event;
use std::fmt;

/// One value of `--event`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventChoice {
    /// The events that run without `--event`.
    Default,
    All,
    One(Event),
}

impl EventChoice {
    /// Whether this value selects the event.
    pub(crate) fn includes(self, event: Event) -> bool {
        match self {
            Self::Default => !event.is_on_request(),
            Self::All => true,
            Self::One(named) => named == event,
        }
    }
}

impl fmt::Display for EventChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Default => "default",
            Self::All => "all",
            Self::One(event) => event.name(),
        })
    }
}
