//! Detects a run that did not measure what the user asked for. Such a run must not pass.
//!
//! For example, `--max-outage` proves nothing if no event ran. A run may be split into *shards*,
//! each of which runs a part of the cases.

use super::{case::Case, selection::Subjects};
use redis_conformance_verdicts::{Verdict, survival::Event};
use std::path::PathBuf;

/// The options of a run that require something to be measured, beyond its scenarios.
#[derive(Default)]
pub struct RunRequirements<'a> {
    /// A flag that was given and sets a limit for events, such as `--max-outage`.
    pub limit_flag: Option<&'static str>,
    /// The manifests of a system to which limits of the config file apply.
    pub limited_path: Option<PathBuf>,
    /// The events that the user has asked for by name.
    pub named_events: Vec<Event>,
    /// Whether the run must try the upgrade from the older manifests that `--from` names.
    pub needs_upgrade: bool,
    pub applications: RequestedApplications<'a>,
    /// Whether flags have limited the run to some of the guarantees or events.
    pub is_narrowed: bool,
    /// Whether the run belongs to a test program whose name filter has left out events.
    pub has_skipped_events: bool,
    /// The reason why other shards may split the cases differently, if there is one.
    pub doubt_about_shards: Option<&'a str>,
}

/// The applications that the user asked to run beside Redis, and where they were named. An empty
/// list means all.
#[derive(Clone, Copy, Default)]
pub enum RequestedApplications<'a> {
    #[default]
    None,
    FromFlag(&'a [String]),
    FromConfigFile(&'a [String]),
}

impl RunRequirements<'_> {
    /// Returns the first reason why something was not measured, or `None` if everything was.
    ///
    /// `cases` are the cases of all shards: it is enough that one shard measures a thing.
    pub async fn why_unmeasured(
        &self,
        subjects: &Subjects,
        cases: &[Case],
        verdict: &Verdict,
    ) -> Option<String> {
        if let Some(reason) = verdict.first_event_beyond_the_target(&self.named_events) {
            return Some(format!("not tested: {reason}"));
        }
        // The filter may have left out every event that a limit applies to.
        if self.has_skipped_events {
            return None;
        }
        if let Some(reason) = verdict.first_event_ruled_out(&self.named_events) {
            return Some(reason);
        }
        if !subjects.without_redis.is_empty() {
            return Some(subjects.without_redis.join("; "));
        }

        if let Some(flag) = self.limit_flag
            && !has_events(verdict)
        {
            return Some(format!(
                "{flag}: nothing was measured; it applies to the events of `verify PATH`"
            ));
        }

        if let Some(path) = self.limited_path.as_deref().map(|path| path.display())
            && !has_events(verdict)
        {
            return Some(format!(
                "the limits of {path}; test them by `verify {path}`, and pass --no-config-limits \
                 here"
            ));
        }

        if self.needs_upgrade && !has_upgrade(cases) {
            return Some("--from: no upgrade was tried; it needs a Redis in both paths".into());
        }
        let has_case = |event: Event| cases.iter().any(|case| case.is_about(event));
        if let Some(event) = self.named_events.iter().find(|event| !has_case(**event))
            && !cases.is_empty()
        {
            return Some(format!(
                "{event}: no selected scenario is about this event; leave it out"
            ));
        }

        if let Some(names) = self.required_applications(cases)
            && let Some(reason) = why_not_started(names, subjects, cases).await
        {
            return Some(format!("--run-applications: {reason}"));
        }

        self.doubt_about_shards.map(str::to_owned)
    }

    /// Returns the applications that must have run, or `None` if this run needs none.
    fn required_applications(&self, cases: &[Case]) -> Option<&[String]> {
        match self.applications {
            RequestedApplications::None => None,
            RequestedApplications::FromFlag(names) => Some(names),
            // The config file also applies to runs that have no use for applications: those of
            // selected events, and those of a system's own features. Only a full run of the generic
            // features, which `verify PATH` runs on any manifests, must start them.
            RequestedApplications::FromConfigFile(names) => {
                let is_full_generic_run = !self.is_narrowed && cases.iter().any(Case::is_generic);
                is_full_generic_run.then_some(names)
            }
        }
    }
}

/// Whether this shard or another one has an event.
fn has_events(verdict: &Verdict) -> bool {
    let other_shards_have_events =
        verdict.shard.as_ref().is_some_and(|shard| !shard.events_of_other_shards.is_empty());
    verdict.event_results().next().is_some() || other_shards_have_events
}

fn has_upgrade(cases: &[Case]) -> bool {
    cases.iter().flat_map(Case::injected_events).any(Event::changes_manifests)
}

/// Returns why the named applications are not started, or `None` if they are.
async fn why_not_started(names: &[String], subjects: &Subjects, cases: &[Case]) -> Option<String> {
    let mut unknown_names = names.to_vec();
    let mut has_applications = false;
    for subject in &subjects.all {
        let runnable_applications = subject.workers().await;
        unknown_names.retain(|name| !runnable_applications.starts_workload(name));
        has_applications |= !runnable_applications.is_empty();
    }

    if let Some(name) = unknown_names.first() {
        return Some(format!("the manifests have no application {name}"));
    }
    if cases.iter().any(Case::runs_applications) {
        return None;
    }

    let reason = if has_applications {
        "it applies to pod-deleted, container-killed, failover and node-lost of a path"
    } else {
        "no workload has the address of a Redis; name one, such as --run-applications=worker"
    };
    Some(reason.into())
}
