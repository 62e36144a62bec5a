//! The symbol, word and colour that show an outcome. The terminal and the HTML report share them.
//!
//! The outcome is that of a scenario, of a guarantee or of an event. A mark refines a [`Standing`],
//! the status that the run computes, by what else the scenarios observed.

use super::style::Paint;
use maud::{Html, html};
use redis_conformance_verdicts::{
    ScenarioResult, Standing,
    survival::{Fate, Survival},
};

/// An outcome as reports show it. The variants are in the order of the HTML report's summary bar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OutcomeMark {
    /// A scenario failed.
    Violated,
    /// The test itself failed, so there is no result.
    NoVerdict,
    /// The scenarios failed only because of faults that their guarantee is not about.
    Blocked,
    /// Writes are lost, but the manifests do not promise to keep them.
    Loses,
    /// The scenarios passed, but there is a finding or Redis stays down.
    Warning,
    /// Nothing failed, but a part could not be tested.
    InPart,
    /// Not tested, because the scenario was skipped.
    Undecided,
    /// Not tested, because the target or the files lack something.
    NotTested,
    Holds,
}

impl OutcomeMark {
    pub(super) fn from_standing(standing: Standing) -> Self {
        match standing {
            Standing::Violated => Self::Violated,
            Standing::Broken => Self::NoVerdict,
            Standing::Undecided => Self::Undecided,
            Standing::NotProven => Self::NotTested,
            Standing::HoldsInPart => Self::InPart,
            Standing::Holds => Self::Holds,
        }
    }

    /// Returns the mark of scenarios that together have this standing. Scenarios that lose writes
    /// never get a tick, even if they pass.
    pub(super) fn for_scenarios(standing: Standing, scenarios: &[&ScenarioResult]) -> Self {
        let events: Vec<&Survival> =
            scenarios.iter().filter_map(|scenario| scenario.survival.as_deref()).collect();
        let loses_writes = events
            .iter()
            .any(|event| event.fate == Fate::Loses || event.lost_in_flight().is_some());
        let has_warning = events.iter().copied().any(Survival::stays_down)
            || scenarios.iter().any(|scenario| !scenario.findings.is_empty());
        // If the manifests rule an event out, its scenario passes without having tested it.
        let untested_count = events.iter().filter(|event| event.is_untested()).count();
        let is_blocked = scenarios
            .iter()
            .all(|scenario| scenario.is_blocked() || scenario.outcome.standing() != standing);

        match standing {
            Standing::Violated if is_blocked => Self::Blocked,
            Standing::Holds if loses_writes => Self::Loses,
            Standing::Holds if untested_count == scenarios.len() => Self::NotTested,
            Standing::Holds if untested_count > 0 => Self::InPart,
            Standing::Holds if has_warning => Self::Warning,
            _ => Self::from_standing(standing),
        }
    }

    /// Returns the CSS class in the HTML report.
    pub(super) fn class(self) -> &'static str {
        match self {
            Self::Violated => "violated",
            Self::NoVerdict => "no-verdict",
            Self::Blocked => "blocked",
            Self::Loses => "loses",
            Self::Warning => "warning",
            Self::InPart => "in-part",
            Self::Undecided | Self::NotTested => "not-tested",
            Self::Holds => "holds",
        }
    }

    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Violated => "violated",
            Self::NoVerdict => "no verdict",
            Self::Blocked => "blocked",
            Self::Loses => "loses writes",
            Self::Warning => "warning",
            Self::InPart => "in part",
            Self::Undecided | Self::NotTested => "not tested",
            Self::Holds => "holds",
        }
    }

    /// Returns the words that follow a count, as in `3 hold`.
    pub(super) fn counted(self, count: usize) -> &'static str {
        match self {
            Self::Holds if count > 1 => "hold",
            Self::Loses if count > 1 => "lose writes",
            Self::Warning if count > 1 => "hold with a warning",
            Self::Warning => "holds with a warning",
            Self::NoVerdict => "with no verdict",
            other => other.word(),
        }
    }

    /// The sign, and its colour in a terminal.
    pub(super) const fn symbol(self) -> (&'static str, Paint) {
        match self {
            Self::Violated => ("✗", Paint::Bad),
            Self::NoVerdict => ("!", Paint::Bad),
            Self::Blocked => ("⊘", Paint::Warning),
            Self::Loses => ("○", Paint::Warning),
            Self::Warning => ("⚠", Paint::Warning),
            Self::InPart => ("◐", Paint::Warning),
            Self::Undecided => ("?", Paint::Warning),
            Self::NotTested => ("–", Paint::Warning),
            Self::Holds => ("✓", Paint::Good),
        }
    }

    /// Renders the symbol in a coloured circle. Screen readers skip it, so its word must stand
    /// beside it.
    pub(super) fn sign(self) -> Html {
        let (symbol, _colour) = self.symbol();
        html! { span class={ "sign " (self.class()) } aria-hidden="true" { (symbol) } }
    }
}
