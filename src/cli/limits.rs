//! The limits of `verify`, from its flags and from the config file.

use super::{Problem, headings, session::Session};
use crate::{
    base::time::duration,
    config_file::{Config, PathLimits},
    report::Run,
    verdicts::{Limits, survival::Event},
};
use clap::Args;
use std::{path::Path, time::Duration};

#[derive(Debug, Args)]
pub(super) struct LimitFlags {
    /// Exit with 1 if clients cannot write for longer than this, such as 15s.
    #[arg(long, value_name = "TIME", value_parser = duration, help_heading = headings::LIMITS)]
    max_outage: Option<Duration>,

    /// Exit with 1 if the writes of more than this time are lost, such as 1s.
    #[arg(long, value_name = "TIME", value_parser = duration, help_heading = headings::LIMITS)]
    max_loss: Option<Duration>,

    /// Ignore the `limits` of the config file.
    #[arg(long, help_heading = headings::LIMITS)]
    no_config_limits: bool,
}

/// Rejects unknown events in the config file.
pub(super) fn check(config: &Config) -> Result<(), Problem> {
    for (path, limits) in &config.limits {
        for name in &limits.require {
            let unknown = |known| {
                Problem::usage(format!(
                    "config file: limits.{}.require: unknown event {name:?}; {known}",
                    path.display()
                ))
            };
            name.parse::<Event>().map_err(unknown)?;
        }
    }
    Ok(())
}

impl LimitFlags {
    /// Whether the config file requires the event of any path.
    pub(super) fn requires(&self, config: &Config, event: Event) -> bool {
        !self.no_config_limits
            && config
                .limits
                .values()
                .flat_map(|limits| &limits.require)
                .any(|name| name == event.name())
    }

    /// Whether a flag or the config file limits what may be lost.
    pub(super) fn limits_loss(&self, config: &Config) -> bool {
        let mut entries = config.limits.values().filter(|_| !self.no_config_limits);
        self.max_loss.is_some()
            || entries.any(|limits| !limits.require.is_empty() || limits.max_loss.is_some())
    }

    /// Each limit of the command line, with its flag.
    pub(super) fn given(&self) -> impl Iterator<Item = (&'static str, Duration)> {
        [("--max-outage", self.max_outage), ("--max-loss", self.max_loss)]
            .into_iter()
            .filter_map(|(flag, limit)| Some((flag, limit?)))
    }

    /// The limits of one Redis, and of those that it is tested for.
    pub(super) fn of(
        &self,
        system: &str,
        redis: &str,
        session: &Session,
        config: &Config,
        selected: &dyn Fn(Event) -> bool,
    ) -> Limits {
        let sets = session
            .subjects
            .all
            .iter()
            .find(|subject| subject.system.name == system)
            .and_then(|subject| subject.sets.get());
        let mut workloads = sets.map(|sets| sets.workloads_behind(redis)).unwrap_or_default();
        workloads.push(redis.to_owned());
        let is_covered =
            |path: &Path| workloads.iter().any(|workload| covers(path, session, system, workload));

        let entries =
            config.limits.iter().filter(|(path, _)| !self.no_config_limits && is_covered(path));
        let entries: Vec<&PathLimits> = entries.map(|(_, limits)| limits).collect();
        let is_required = |event: Event| {
            entries.iter().flat_map(|limits| &limits.require).any(|name| name == event.name())
        };
        Limits {
            require: Event::ALL
                .iter()
                .copied()
                .filter(|&event| selected(event) && is_required(event))
                .collect(),
            max_outage: self
                .max_outage
                .or(entries.iter().filter_map(|limits| limits.max_outage).min()),
            max_loss: self.max_loss.or(entries.iter().filter_map(|limits| limits.max_loss).min()),
        }
    }

    /// Applies the limits to a finished run. The config file requires only the events that are
    /// `selected`.
    pub(super) fn enforce(
        &self,
        run: &mut Run,
        session: &Session,
        config: &Config,
        selected: impl Fn(Event) -> bool,
    ) {
        run.verdict.enforce(|system, redis| self.of(system, redis, session, config, &selected));
        run.chosen_by
            .extend(self.given().flat_map(|(flag, limit)| [flag.to_owned(), format!("{limit:?}")]));
        run.chosen_by.extend(self.no_config_limits.then(|| "--no-config-limits".to_owned()));
    }
}

/// Whether the tested manifests, or the file with the workload of this Redis, are at or below
/// `path`.
fn covers(path: &Path, session: &Session, system: &str, redis: &str) -> bool {
    let is_below = |file: &Path| matches!((file.canonicalize(), path.canonicalize()), (Ok(file), Ok(path)) if file.starts_with(&path));
    session
        .subjects
        .all
        .iter()
        .zip(&session.manifests)
        .filter(|(subject, _)| subject.system.name == system)
        .any(|(subject, manifests)| {
            is_below(&subject.system.manifests)
                || session
                    .subjects
                    .same
                    .get(system)
                    .is_some_and(|same| same.iter().any(|overlay| is_below(overlay.path())))
                || manifests.as_ref().is_ok_and(|set| {
                    set.objects.iter().any(|object| {
                        object.key().to_string() == redis && is_below(&object.place.file)
                    })
                })
        })
}
