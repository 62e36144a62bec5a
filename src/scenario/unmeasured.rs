//! Decides whether a run has measured what it was asked to measure. If not, it must not pass.

use super::{case::Case, selection::Subjects};
use crate::verdicts::{Verdict, survival::Event};

/// What a run was asked for, beside its scenarios.
#[derive(Default)]
pub(crate) struct Asked<'a> {
    /// A flag that sets a limit for events, such as `--max-outage`.
    pub(crate) limit: Option<&'static str>,
    /// The upgrade from older manifests is among the events.
    pub(crate) upgrade: bool,
    pub(crate) applications: Applications<'a>,
    /// Flags have left out guarantees or events.
    pub(crate) is_narrowed: bool,
    /// The filter of a test program has left out events.
    pub(crate) has_skipped_events: bool,
    /// Why other shards may split the cases differently.
    pub(crate) doubt_about_shards: Option<&'a str>,
}

/// The applications that were to run. An empty list means all.
#[derive(Clone, Copy, Default)]
pub(crate) enum Applications<'a> {
    #[default]
    None,
    OfFlag(&'a [String]),
    OfConfigFile(&'a [String]),
}

impl Asked<'_> {
    /// The first reason why something was not measured. `cases` are those of all shards: one is
    /// enough to try a thing.
    pub(crate) async fn why_unmeasured(
        &self,
        subjects: &Subjects,
        cases: &[Case],
        verdict: &Verdict,
    ) -> Option<String> {
        // The filter may have left out all that a limit applies to.
        if self.has_skipped_events {
            return None;
        }
        if !subjects.without_redis.is_empty() {
            return Some(subjects.without_redis.join("; "));
        }
        if let Some(flag) = self.limit.filter(|_| !has_events(verdict)) {
            return Some(format!(
                "{flag}: nothing was measured; it applies to the events of `verify PATH`"
            ));
        }
        if self.upgrade && !cases.iter().flat_map(Case::injected).any(Event::changes_manifests) {
            return Some("--from: no upgrade was tried; it needs a Redis in both paths".into());
        }
        if let Some(names) = self.due_applications(cases)
            && let Some(reason) = why_not_started(names, subjects, cases).await
        {
            return Some(format!("--run-applications: {reason}"));
        }
        self.doubt_about_shards.map(str::to_owned)
    }

    fn due_applications(&self, cases: &[Case]) -> Option<&[String]> {
        match self.applications {
            Applications::None => None,
            Applications::OfFlag(names) => Some(names),
            // The config file also holds for runs of other events, and of systems.
            Applications::OfConfigFile(names) => {
                (!self.is_narrowed && cases.iter().any(Case::is_generic)).then_some(names)
            }
        }
    }
}

/// Whether this shard or another one has an event.
fn has_events(verdict: &Verdict) -> bool {
    verdict.events().next().is_some()
        || verdict.shard.as_ref().is_some_and(|shard| !shard.elsewhere.is_empty())
}

async fn why_not_started(names: &[String], subjects: &Subjects, cases: &[Case]) -> Option<String> {
    let mut unknown = names.to_vec();
    let mut has_workers = false;
    for subject in &subjects.all {
        let workers = subject.workers().await;
        unknown.retain(|name| !workers.starts(name));
        has_workers |= !workers.is_empty();
    }
    match unknown.first() {
        Some(name) => Some(format!("the manifests have no application {name}")),
        None if cases.iter().any(Case::runs_applications) => None,
        None if has_workers => Some(
            "it applies to pod-deleted, container-killed, failover and node-lost of a path".into(),
        ),
        None => Some(
            "no workload has the address of a Redis; name one, such as --run-applications=worker"
                .into(),
        ),
    }
}
