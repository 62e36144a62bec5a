//! Shows the progress and the verdict of a run, in each format. It decides nothing.
//!
//! A `RunReport` is a finished run: its options, timing and `Verdict`. A `Format` renders it as a
//! string, and `FORMATS` lists them all. Start there, then read `terminal.rs`, the report for
//! people. All formats take the numbers of their problems from `problems.rs`.
//!
//! Other commands have their own renderers, such as `change/` for `gate`, `fixed.rs` for `fix` and
//! `predicted.rs` for `check`. `json/` has the JSON of all commands. `Style` colours and wraps text
//! for terminals.
//!
//! While a run goes on, `progress.rs` shows each `Event` from the runner. What passes or fails
//! belongs in `verdicts`.

mod applications;
mod capacity;
mod causes;
mod caveats;
mod change;
mod coverage;
mod demo;
mod diagnostic;
mod effects;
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

pub use change::Compared;
pub use demo::Narrator;
pub use fixed::{FIXED_FORMATS, FixReport, NotFixed, VerifiedFix};
pub use html::SystemOrigin;
pub use json::{mutate::mutation_run_json, scenario_json};
pub use kept::{InspectableScenario, InspectionCommand, KeptScenarios, staying_text};
pub use listed::{DeploymentList, LIST_FORMATS, ListedDeployment, skipped_overlays_remark};
pub use mutants::mutation_run_text;
pub use predicted::{PREDICTED_FORMATS, Predicted, predictions};
pub use progress::{Progress, Screen, show};
pub use pulls::size;
pub use recording::Recording;
use redis_conformance_verdicts::{Ending, Exit, Verdict, survival::Event as SurvivalEvent};
pub use remarks::workers_not_run;
pub use saved::WholeReport;
use serde::{Deserialize, Serialize};
use std::time::Duration;
pub use style::{ColorWhen, Paint, Style, capitalize, plural};
pub use terminal::{command_line, nearby, shell_words};
pub use tour::Tour;

/// A finished run: its options, timing and verdict. Every report format is rendered from it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunReport {
    /// Names the run in namespaces and folders.
    pub id: String,
    /// The environment in which it ran, such as `local` or `docker`.
    pub target: String,
    /// Version of this program.
    pub version: String,
    /// When it began, as RFC 3339 in UTC.
    pub started: String,
    /// Wall time of the whole run.
    pub took: Duration,
    /// Whether a scenario that a limit of the target leaves out keeps the run from passing.
    pub strict: bool,
    /// The disruptive events, such as a deleted pod, that every Redis must survive.
    pub required: Vec<SurvivalEvent>,
    /// Arguments other than the systems that decided what ran, such as `--manifests DIR`. A command
    /// that repeats the run needs them.
    pub chosen_by: Vec<String>,
    /// Arguments that limited the run to some of the guarantees, such as `--guarantee HA-4`.
    pub limited_by: Vec<String>,
    /// Why something that the user asked for was not measured, such as a limit on the downtime in a
    /// run that had no disruptive event.
    pub unmeasured: Option<String>,
    /// Whether the run hit a bug in this program.
    pub bug: bool,
    /// The results.
    pub verdict: Verdict,
}

impl RunReport {
    /// Returns the disruptive events, such as a lost node, that did not run because they run only
    /// on request. The list is empty if the user limited the run, or if no Redis acknowledged a
    /// write.
    fn events_not_run(&self) -> Vec<SurvivalEvent> {
        let has_acknowledged_writes =
            self.verdict.event_results().any(|(_, survival)| survival.acknowledged > 0);
        if !self.limited_by.is_empty() || !has_acknowledged_writes {
            return Vec::new();
        }

        let tested_events: Vec<SurvivalEvent> =
            self.verdict.event_results().map(|(_, survival)| survival.event).collect();
        SurvivalEvent::ALL
            .iter()
            .copied()
            .filter(|event| event.is_opt_in() && !tested_events.contains(event))
            .collect()
    }

    /// Says whether Kubernetes was real or imitated. The Docker target imitates it in the same way
    /// as the local one.
    pub fn platform(&self) -> &'static str {
        match self.target.as_str() {
            "local" | "docker" => "real Redis in an imitation of Kubernetes or Compose",
            _ => "real Redis on real Kubernetes",
        }
    }

    /// Returns the ending of a run that was cut short. Its results alone may look like a pass, so
    /// formats without an exit code show this as an error.
    fn early_ending(&self) -> Option<Ending> {
        Some(self.exit()).filter(|ending| matches!(ending.exit, Exit::Interrupted | Exit::Bug))
    }

    /// Returns the run's exit code with its reason.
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

        let mut ending = self.verdict.exit_with_required(self.strict, &self.required);
        let passes = ending.exit == Exit::Conformant;
        let ran_nothing = ending.exit == Exit::Undecided && self.verdict.scenarios.is_empty();
        // A run must not pass if something that the user asked for was never measured. If nothing
        // ran at all, that reason also explains why. Any other ending, such as a violation, stays.
        if let Some(reason) = &self.unmeasured
            && (passes || ran_nothing)
        {
            ending = Ending { exit: Exit::Undecided, reason: reason.clone() };
        }

        let exempt: Vec<&str> =
            self.verdict.exemptions.iter().map(|exemption| exemption.guarantee.as_str()).collect();
        if !exempt.is_empty() {
            ending.reason =
                format!("{}; exempt and not tested: {}", ending.reason, exempt.join(", "));
        }
        // A shard is one part of a run that was split across several jobs.
        if let Some(shard) = &self.verdict.shard {
            ending.reason = format!("{} (shard {})", ending.reason, shard.name);
        }
        ending
    }
}

/// An output format for a result of type `T`.
#[derive(Debug)]
pub struct Format<T = RunReport> {
    /// The name that `--report` and `--format` accept.
    pub name: &'static str,
    /// Renders the result. Only formats for terminals use the style.
    pub render: fn(&T, &Style) -> String,
}

/// The report as a single HTML page.
pub const HTML: Format =
    Format { name: "html", render: |run, _| html::render(run, Extras::default()) };

/// Every format; `--report` and `--format` take their values from here.
pub const FORMATS: &[Format] = &[
    Format { name: "text", render: |run, style| terminal::render(run, style, Extras::default()) },
    Format { name: "json", render: |run, _| json::verify::render(run, &[]) },
    Format { name: "junit", render: junit::render },
    HTML,
    Format { name: "messages", render: messages::render },
    Format { name: "github", render: |run, _| findings::github(&findings::annotate_run(run)) },
    Format { name: "gitlab", render: |run, _| findings::gitlab(&findings::annotate_run(run)) },
    Format { name: "sarif", render: |run, _| findings::sarif(&findings::annotate_run(run)) },
];

/// The formats for the comparison that `gate` makes.
pub const CHANGE_FORMATS: &[Format<Compared>] = &[
    Format { name: "text", render: change::text },
    Format { name: "json", render: json::gate::render },
    Format { name: "junit", render: junit::change },
    Format { name: "markdown", render: change::markdown },
    Format {
        name: "github",
        render: |change, _| findings::github(&findings::annotate_comparison(change)),
    },
    Format {
        name: "gitlab",
        render: |change, _| findings::gitlab(&findings::annotate_comparison(change)),
    },
    Format {
        name: "sarif",
        render: |change, _| findings::sarif(&findings::annotate_comparison(change)),
    },
];

/// Options and data that `verify` adds to the report of a [`RunReport`].
#[derive(Clone, Copy, Default)]
pub struct Extras<'a> {
    pub verbose: bool,
    /// The sections of the specification documents that the guarantees cite.
    pub coverage: &'a [redis_conformance_plan::spec::Coverage],
    /// The cited documents and the git revision of each set of manifests, for the header of the
    /// HTML page.
    pub origins: &'a [SystemOrigin],
    /// The Helm charts that were rendered, for the same header.
    pub charts: &'a [redis_conformance_manifest::RenderedChart],
}

impl Format {
    /// Renders the run with `extras`, which only the text, JSON and HTML formats use. The public
    /// field `render` has no parameter for them, so those three formats are picked by name here.
    pub fn render_with(&self, run: &RunReport, extras: Extras<'_>, style: &Style) -> String {
        match self.name {
            "text" => terminal::render(run, style, extras),
            "json" => json::verify::render(run, extras.coverage),
            "html" => html::render(run, extras),
            _ => (self.render)(run, style),
        }
    }

    /// Looks up a format in [`FORMATS`] by its name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        FORMATS.iter().find(|format| format.name == name)
    }
}

#[cfg(test)]
impl RunReport {
    /// Returns a run without scenarios, for tests.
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
