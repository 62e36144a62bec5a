//! The limits of `verify`, from its flags and from the config file.
//!
//! A limit caps how long an event (such as a deleted pod) may block writes, or how many writes it
//! may lose. The config file sets limits by path, and can also `require` that data survives an
//! event.

use super::{CommandError, headings, session::RunSession};
use clap::Args;
use redis_conformance_base::time::duration;
use redis_conformance_plan::config_file::{Config, PathLimits};
use redis_conformance_report::RunReport;
use redis_conformance_verdicts::{SurvivalLimits, survival::Event};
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
pub(super) fn check(config: &Config) -> Result<(), CommandError> {
    for (path, limits) in &config.limits {
        for name in &limits.require {
            if let Err(error) = name.parse::<Event>() {
                return Err(CommandError::usage(format!(
                    "config file: limits.{}.require: unknown event {name:?}; {error}",
                    path.display()
                )));
            }
        }
    }
    Ok(())
}

impl LimitFlags {
    /// Whether the config file requires, for any path, that data survives this event.
    pub(super) fn requires(&self, config: &Config, event: Event) -> bool {
        !self.no_config_limits && config.limits.values().any(|limits| limits.requires(event.name()))
    }

    /// Whether the `limits` of the config file apply.
    pub(super) fn follows_config(&self) -> bool {
        !self.no_config_limits
    }

    /// Whether a flag or the config file limits what may be lost.
    pub(super) fn limits_loss(&self, config: &Config) -> bool {
        if self.max_loss.is_some() {
            return true;
        }
        if self.no_config_limits {
            return false;
        }
        config.limits.values().any(|limits| !limits.require.is_empty() || limits.max_loss.is_some())
    }

    /// Each limit of the command line, with its flag.
    pub(super) fn given(&self) -> impl Iterator<Item = (&'static str, Duration)> {
        [("--max-outage", self.max_outage), ("--max-loss", self.max_loss)]
            .into_iter()
            .filter_map(|(flag, limit)| Some((flag, limit?)))
    }

    /// Returns the limits for the Redis workload `redis` of a system. A flag overrides the config
    /// file. Among the entries of the config file, the strictest wins. An event is required only if
    /// `is_selected` says that the run includes it.
    pub(super) fn for_redis(
        &self,
        system: &str,
        redis: &str,
        session: &RunSession,
        config: &Config,
        is_selected: &dyn Fn(Event) -> bool,
    ) -> SurvivalLimits {
        let entries = if self.no_config_limits {
            Vec::new()
        } else {
            config_entries(system, redis, session, config)
        };

        let is_required = |event: Event| entries.iter().any(|limits| limits.requires(event.name()));
        let configured_outage = entries.iter().filter_map(|limits| limits.max_outage).min();
        let configured_loss = entries.iter().filter_map(|limits| limits.max_loss).min();
        SurvivalLimits {
            require: Event::ALL
                .iter()
                .copied()
                .filter(|&event| is_selected(event) && is_required(event))
                .collect(),
            max_outage: self.max_outage.or(configured_outage),
            max_loss: self.max_loss.or(configured_loss),
        }
    }

    /// Applies the limits to a finished run, and records the limit flags in its report. An event
    /// that the config file requires is ignored unless `is_selected` says that the run includes it.
    pub(super) fn enforce(
        &self,
        run: &mut RunReport,
        session: &RunSession,
        config: &Config,
        is_selected: impl Fn(Event) -> bool,
    ) {
        run.verdict.enforce_limits(|system, redis| {
            self.for_redis(system, redis, session, config, &is_selected)
        });

        for (flag, limit) in self.given() {
            // `chosen_by` holds the arguments for repeating the run.
            run.chosen_by.extend([flag.to_owned(), format!("{limit:?}")]);
        }
        if self.no_config_limits {
            run.chosen_by.push("--no-config-limits".to_owned());
        }
    }
}

/// Returns the `limits` of the config file that apply to this Redis.
///
/// Of several replicas that are configured alike, only one is tested, and it represents the others.
/// If `redis-a` is tested for `redis-b` too, it must also meet the limits for the path of
/// `redis-b`.
fn config_entries<'c>(
    system: &str,
    redis: &str,
    session: &RunSession,
    config: &'c Config,
) -> Vec<&'c PathLimits> {
    let subject = session.subjects.all.iter().find(|subject| subject.system.name == system);
    let representatives = subject.and_then(|subject| subject.representatives.get());
    let mut workloads = representatives
        .map_or_default(|representatives| representatives.represented_workloads(redis));
    workloads.push(redis.to_owned());

    let mut entries = Vec::new();
    for (path, limits) in &config.limits {
        if workloads.iter().any(|workload| covers(path, session, system, workload)) {
            entries.push(limits);
        }
    }
    entries
}

/// Whether the limits for `path` apply to the workload `redis`. They do if one of these is at or
/// below `path`: the tested manifests, an overlay that was skipped because it gives the same Redis,
/// or the file that defines the workload.
fn covers(path: &Path, session: &RunSession, system: &str, redis: &str) -> bool {
    for (subject, manifests) in session.subjects.all.iter().zip(&session.manifests) {
        if subject.system.name != system {
            continue;
        }

        if is_below(&subject.system.manifests, path) {
            return true;
        }
        if let Some(equal_overlays) = session.subjects.equivalent_overlays.get(system)
            && equal_overlays.iter().any(|overlay| is_below(overlay.path(), path))
        {
            return true;
        }

        let Ok(set) = manifests else { continue };
        let mut workloads = set.objects.iter().filter(|object| object.key().to_string() == redis);
        if workloads.any(|workload| is_below(&workload.place.file, path)) {
            return true;
        }
    }
    false
}

/// Whether `file` is at or below `path`. False if either does not exist.
fn is_below(file: &Path, path: &Path) -> bool {
    match (file.canonicalize(), path.canonicalize()) {
        (Ok(file), Ok(path)) => file.starts_with(path),
        _ => false,
    }
}
