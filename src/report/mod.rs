//! Shows the progress and the verdict of a run, in each format. It decides nothing.

mod applications;
mod capacity;
mod causes;
mod caveats;
mod change;
mod coverage;
mod demo;
mod diagnostic;
mod effects;
mod event;
pub(crate) mod evidence;
mod exemptions;
mod findings;
mod fixed;
mod html;
mod json;
mod junit;
mod kept;
mod listed;
mod mark;
mod messages;
mod mistakes;
mod mutants;
mod predicted;
mod problem_list;
mod problems;
mod progress;
mod pulls;
mod recording;
mod remarks;
mod rule_edits;
mod saved;
mod shared;
mod style;
mod survival;
mod terminal;
mod tour;
mod violation;

use crate::verdicts::{Ending, Exit, Verdict, survival::Event as Happening};
pub use change::Compared;
pub use demo::Narrator;
pub use event::{Event, Purpose, Selected};
pub(crate) use fixed::{FIXED_FORMATS, Fixed, NotFixed, Tried};
pub(crate) use html::Origin;
pub use kept::{Stay, Staying, Way, staying_text};
pub(crate) use listed::{LIST_FORMATS, Listed, Listing, same_redis};
pub use mutants::{mutation_json, mutation_text};
pub(crate) use mutants::{mutation_run_json, mutation_run_text};
pub(crate) use predicted::{PREDICTED_FORMATS, Predicted, predictions};
pub use progress::{Progress, Screen, show};
pub(crate) use pulls::size;
pub use recording::Recording;
pub(crate) use remarks::{NOT_RESTARTED, NOT_STARTED, workers_not_run};
pub(crate) use saved::WholeReport;
use serde::{Deserialize, Serialize};
use std::time::Duration;
pub use style::{ColorWhen, Style};
pub(crate) use style::{Paint, first_large, inert, plural};
pub use terminal::nearby;
pub(crate) use terminal::{command_line, shell_words};
pub(crate) use tour::Tour;

/// A finished run with all that a report says of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Run {
    /// Names the run in namespaces and folders.
    pub id: String,
    /// Where it ran: `local`.
    pub target: String,
    /// Version of this program.
    pub version: String,
    /// When it began, as RFC 3339 in UTC.
    pub started: String,
    /// Wall time of the whole run.
    #[serde(rename = "took_ms", with = "crate::verdicts::milliseconds")]
    pub took: Duration,
    /// What is not proven here counts as undecided.
    pub strict: bool,
    /// Events that every Redis must survive.
    #[serde(default)]
    pub required: Vec<Happening>,
    /// Arguments that decided what was tried, beside the systems: `--manifests DIR`; a repetition
    /// needs them.
    #[serde(default)]
    pub chosen_by: Vec<String>,
    /// Arguments that left out a part of what the systems promise: `--guarantee HA-4`.
    #[serde(default)]
    pub limited_by: Vec<String>,
    /// Why a limit could not be checked on any Redis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmeasured: Option<String>,
    /// A bug of ours was met on the way.
    #[serde(default)]
    pub bug: bool,
    /// What it came to.
    pub verdict: Verdict,
}

impl Run {
    /// The events that run only on request, if the user chose no events and Redis ran.
    fn not_run(&self) -> Vec<Happening> {
        let is_default = self.limited_by.is_empty()
            && self.verdict.events().any(|(_, survival)| survival.acknowledged > 0);
        let is_left_out = |event: &Happening| {
            event.is_on_request()
                && self.verdict.events().all(|(_, survival)| survival.event != *event)
        };
        Happening::ALL.iter().copied().filter(|event| is_default && is_left_out(event)).collect()
    }

    /// What was real. In Docker, pods run as they do on this machine.
    pub(crate) fn platform(&self) -> &'static str {
        match self.target.as_str() {
            "local" | "docker" => "real Redis in an imitation of Kubernetes or Compose",
            _ => "real Redis on real Kubernetes",
        }
    }

    /// The exit code that it makes.
    #[must_use]
    pub fn exit(&self) -> Ending {
        if self.bug {
            return Ending {
                exit: Exit::Bug,
                reason: "redis-conformance itself went wrong; what it wrote about it is in the \
                         evidence"
                    .into(),
            };
        }
        let mut ending =
            match (self.verdict.exit_with(self.strict, &self.required), &self.unmeasured) {
                (Ending { exit: Exit::Conformant, .. }, Some(reason)) => {
                    Ending { exit: Exit::Undecided, reason: reason.clone() }
                }
                (Ending { exit: Exit::Undecided, .. }, Some(reason))
                    if self.verdict.scenarios.is_empty() =>
                {
                    Ending { exit: Exit::Undecided, reason: reason.clone() }
                }
                (ending, _) => ending,
            };
        let exempt: Vec<&str> =
            self.verdict.exemptions.iter().map(|exemption| exemption.guarantee.as_str()).collect();
        if !exempt.is_empty() {
            ending.reason =
                format!("{}; exempt and not tested: {}", ending.reason, exempt.join(", "));
        }
        match &self.verdict.shard {
            Some(shard) => {
                Ending { reason: format!("{} (shard {})", ending.reason, shard.name), ..ending }
            }
            None => ending,
        }
    }
}

/// A way to write something down, a run most of the time.
#[derive(Debug)]
pub struct Format<T = Run> {
    /// As `--report` and `--format` name it.
    pub name: &'static str,
    /// Writes it; the style matters to people's formats only.
    pub render: fn(&T, &Style) -> String,
}

/// One page for people.
pub const HTML: Format =
    Format { name: "html", render: |run, _| html::render(run, Extras::default()) };

/// Every format; `--report` and `--format` take their values from here.
pub const FORMATS: &[Format] = &[
    Format {
        name: "text",
        render: |run, style| inert(&terminal::render(run, style, Extras::default())),
    },
    Format { name: "json", render: |run, _| json::render(run, &[]) },
    Format { name: "junit", render: junit::render },
    HTML,
    Format { name: "messages", render: messages::render },
    Format { name: "github", render: |run, _| findings::github(&findings::of_run(run)) },
    Format { name: "gitlab", render: |run, _| findings::gitlab(&findings::of_run(run)) },
    Format { name: "sarif", render: |run, _| findings::sarif(&findings::of_run(run)) },
];

/// The same for what a change does.
pub const CHANGE_FORMATS: &[Format<Compared>] = &[
    Format { name: "text", render: change::text },
    Format { name: "json", render: change::json },
    Format { name: "junit", render: junit::change },
    Format { name: "markdown", render: change::markdown },
    Format { name: "github", render: |change, _| findings::github(&findings::of_change(change)) },
    Format { name: "gitlab", render: |change, _| findings::gitlab(&findings::of_change(change)) },
    Format { name: "sarif", render: |change, _| findings::sarif(&findings::of_change(change)) },
];

/// What `verify` shows beside a [`Run`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Extras<'a> {
    pub(crate) verbose: bool,
    pub(crate) coverage: &'a [crate::plan::spec::Coverage],
    pub(crate) origins: &'a [Origin],
}

impl Format {
    pub(crate) fn render_with(&self, run: &Run, extras: Extras<'_>, style: &Style) -> String {
        match self.name {
            "text" => inert(&terminal::render(run, style, extras)),
            "json" => json::render(run, extras.coverage),
            "html" => html::render(run, extras),
            _ => (self.render)(run, style),
        }
    }

    /// The format of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        FORMATS.iter().find(|format| format.name == name)
    }
}

#[cfg(test)]
impl Run {
    /// A run for tests, of nothing.
    fn sample() -> Self {
        Self {
            id: "r".into(),
            target: "local".into(),
            version: "0".into(),
            started: String::new(),
            took: Duration::ZERO,
            strict: false,
            required: Vec::new(),
            chosen_by: Vec::new(),
            limited_by: Vec::new(),
            unmeasured: None,
            bug: false,
            verdict: Verdict::default(),
        }
    }
}
