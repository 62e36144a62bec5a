//! What the user asked of `fix`.

use crate::{
    config_file::Config,
    scenario::selection::{Choice, Selection},
    verdicts::survival::Event,
};
use std::{path::Path, time::Duration};

pub(crate) struct Request<'a> {
    pub(crate) what: Selection,
    pub(crate) config: Config,
    /// From `--config`.
    pub(crate) config_file: Option<&'a Path>,
    pub(crate) events: &'a [Choice],
    pub(crate) required: &'a [Event],
    pub(crate) write: bool,
    pub(crate) with_unsafe: bool,
    /// Shows progress.
    pub(crate) progress: fn(&str),
}

/// The limits that one deployment must keep.
#[derive(Clone)]
pub(super) struct Demands {
    pub(super) required: Vec<Event>,
    max_outage: Option<Duration>,
    max_loss: Option<Duration>,
}

impl Demands {
    /// The arguments of `verify`.
    pub(super) fn arguments(&self) -> Vec<String> {
        let times = [("outage", self.max_outage), ("loss", self.max_loss)];
        let times = times
            .into_iter()
            .filter_map(|(name, time)| Some(format!("--max-{name}={}ms", time?.as_millis())));
        self.required.iter().map(|event| format!("--require={event}")).chain(times).collect()
    }
}

impl Request<'_> {
    /// Whether a change with these migration steps becomes part of the diff.
    pub(super) fn applies(&self, migration: &[String]) -> bool {
        migration.is_empty() || !self.write || self.with_unsafe
    }

    /// `--require`, and the config file's limits for these manifests, which do not cover a copy.
    pub(super) fn demands(&self, manifests: &[&Path]) -> Demands {
        let is_selected = |event: &Event| {
            self.events.is_empty() || self.events.iter().any(|choice| choice.includes(*event))
        };
        let is_below = |own: &Path, path: &Path| matches!((own.canonicalize(), path.canonicalize()), (Ok(own), Ok(path)) if own.starts_with(&path));
        let covers = |path: &Path| manifests.iter().any(|own| is_below(own, path));
        let limits =
            || self.config.limits.iter().filter(|(path, _)| covers(path)).map(|(_, limits)| limits);
        // `verify` reports an unknown event of the config file.
        let configured = limits()
            .flat_map(|limits| &limits.require)
            .filter_map(|name| name.parse::<Event>().ok());
        Demands {
            required: self.required.iter().copied().chain(configured.filter(is_selected)).collect(),
            max_outage: limits().filter_map(|limits| limits.max_outage).min(),
            max_loss: limits().filter_map(|limits| limits.max_loss).min(),
        }
    }
}
