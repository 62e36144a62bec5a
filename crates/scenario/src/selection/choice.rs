//! The user's choice of events with `--event`.

use redis_conformance_verdicts::survival::Event;
use std::fmt;

/// One value of `--event`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventChoice {
    /// The events that run without `--event`.
    Default,
    /// Every event, including those that run only on request.
    All,
    One(Event),
}

impl EventChoice {
    /// Whether this value selects the event.
    pub fn includes(self, event: Event) -> bool {
        match self {
            Self::Default => !event.is_opt_in(),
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
