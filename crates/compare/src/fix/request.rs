//! The options of the `fix` command, and the limits that follow from them for each deployment.

use redis_conformance_plan::config_file::{Config, PathLimits};
use redis_conformance_scenario::selection::{EventChoice, Selection};
use redis_conformance_verdicts::survival::Event;
use std::{path::Path, time::Duration};

/// The command line and the config file of one `fix` command.
pub struct FixRequest<'a> {
    /// The paths or the system to fix.
    pub selection: Selection,
    pub config: Config,
    /// From `--config`.
    pub config_file: Option<&'a Path>,
    /// From `--event`.
    pub events: &'a [EventChoice],
    /// From `--require`.
    pub required: &'a [Event],
    /// Whether the fixes are written to the user's files.
    pub write: bool,
    /// Whether fixes that need a migration are written too.
    pub with_unsafe: bool,
    /// Prints a line of progress.
    pub progress: fn(&str),
}

/// The limits that one deployment must keep.
#[derive(Clone)]
pub(super) struct VerifyLimits {
    /// The events that the data must survive.
    pub(super) required: Vec<Event>,
    max_outage: Option<Duration>,
    max_loss: Option<Duration>,
}

impl VerifyLimits {
    /// Returns the arguments that make `verify` enforce these limits.
    pub(super) fn arguments(&self) -> Vec<String> {
        let mut arguments: Vec<String> =
            self.required.iter().map(|event| format!("--require={event}")).collect();
        for (name, limit) in [("outage", self.max_outage), ("loss", self.max_loss)] {
            if let Some(limit) = limit {
                arguments.push(format!("--max-{name}={}ms", limit.as_millis()));
            }
        }
        arguments
    }
}

impl FixRequest<'_> {
    /// Whether a change with these migration steps becomes part of the diff. One that needs a
    /// migration is left out only if the diff is written and `with_unsafe` is not set.
    pub(super) fn may_apply(&self, migration: &[String]) -> bool {
        migration.is_empty() || !self.write || self.with_unsafe
    }

    /// Combines `--require` with the config file's limits for these manifests.
    ///
    /// `verify` cannot look the limits up itself: it runs on a copy, and the config file lists the
    /// limits by the paths of the originals.
    pub(super) fn limits_for(&self, manifests: &[&Path]) -> VerifyLimits {
        let mut configured: Vec<&PathLimits> = Vec::new();
        for (path, limits) in &self.config.limits {
            if manifests.iter().any(|manifest| is_at_or_below(manifest, path)) {
                configured.push(limits);
            }
        }

        let mut required = self.required.to_vec();
        for name in configured.iter().flat_map(|limits| &limits.require) {
            // An unknown event is skipped here, because `verify` reports it.
            if let Ok(event) = name.parse::<Event>()
                && self.selects(event)
            {
                required.push(event);
            }
        }

        VerifyLimits {
            required,
            max_outage: configured.iter().filter_map(|limits| limits.max_outage).min(),
            max_loss: configured.iter().filter_map(|limits| limits.max_loss).min(),
        }
    }

    /// Whether `--event` includes this event, or was not given.
    fn selects(&self, event: Event) -> bool {
        self.events.is_empty() || self.events.iter().any(|choice| choice.includes(event))
    }
}

/// Whether `path` is `ancestor` or is within it, after resolving links. Returns `false` if either
/// does not exist.
fn is_at_or_below(path: &Path, ancestor: &Path) -> bool {
    match (path.canonicalize(), ancestor.canonicalize()) {
        (Ok(path), Ok(ancestor)) => path.starts_with(ancestor),
        _ => false,
    }
}
