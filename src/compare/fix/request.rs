//! What the user asked of `fix`.

use crate::{
    config_file::Config,
    scenario::selection::{Choice, Selection},
    verdicts::survival::Event,
};
use std::path::Path;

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

impl Request<'_> {
    /// Whether a change with these migration steps becomes part of the diff.
    pub(super) fn applies(&self, migration: &[String]) -> bool {
        migration.is_empty() || !self.write || self.with_unsafe
    }

    /// `--event`, `--require`, and the config file's limits for these manifests, which do not cover a copy.
    pub(super) fn selection(&self, manifests: &[&Path]) -> Vec<String> {
        let is_selected = |name: &&String| {
            self.events.is_empty() || self.events.iter().any(|choice| name.parse().is_ok_and(|event| choice.includes(event)))
        };
        let is_below =
            |own: &Path, path: &Path| matches!((own.canonicalize(), path.canonicalize()), (Ok(own), Ok(path)) if own.starts_with(&path));
        let covers = |path: &Path| manifests.iter().any(|own| is_below(own, path));
        let limits = || self.config.limits.iter().filter(|(path, _)| covers(path)).map(|(_, limits)| limits);
        let required =
            self.required.iter().map(ToString::to_string).chain(limits().flat_map(|limits| &limits.require).filter(is_selected).cloned());
        let times = [
            ("outage", limits().filter_map(|limits| limits.max_outage).min()),
            ("loss", limits().filter_map(|limits| limits.max_loss).min()),
        ];
        let times = times.into_iter().filter_map(|(name, time)| Some(format!("--max-{name}={}ms", time?.as_millis())));
        self.events
            .iter()
            .map(|event| format!("--event={event}"))
            .chain(required.map(|event| format!("--require={event}")))
            .chain(times)
            .collect()
    }
}
