//! Splits what a set needs into jobs, so that the cheap ones give their answer first.

use super::{request::Request, rules::Rules, set::Set};
use crate::{
    scenario::{case::Case, selection::Choice},
    survival::Event,
    targets::Manner,
};
use std::collections::{BTreeMap, BTreeSet};

/// The kinds of jobs, in the order in which they start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JobKind {
    FileChecks,
    /// Scenarios that only look at one deployment, which they share.
    SharedScenarios,
    Scenarios,
    /// With the upgrade.
    Events,
    LongScenarios,
    CapacityEvents,
}

/// What runs together in both versions of a set.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) kind: JobKind,
    /// As `--event`.
    pub(super) events: Vec<Choice>,
    /// The fingerprints of a system's scenarios.
    pub(super) scenarios: Option<BTreeSet<String>>,
}

impl Job {
    /// All jobs of a set. Outside this machine each run may start a cluster, so there a set has
    /// only one.
    pub(super) fn all_of(set: &Set, asked: &Request<'_>) -> Vec<Self> {
        match &set.rules {
            Some(rules) => of_scenarios(set, rules, asked),
            None => of_events(set, asked),
        }
    }

    /// How many events it runs on one version of one Redis.
    pub(super) fn event_count(&self, is_single: bool) -> usize {
        let choices = if self.events.is_empty() { &[Choice::Default] } else { &self.events[..] };
        let mut events = Event::ALL.to_vec();
        events.retain(|event| {
            *event != Event::Upgrade && choices.iter().any(|choice| choice.includes(*event))
        });
        events.retain(|event| !is_single || !event.spec().needs.has_several_pods());
        events.len()
    }

    pub(super) fn has(&self, case: &Case) -> bool {
        self.scenarios.as_ref().is_some_and(|all| all.contains(&case.scenario.fingerprint()))
    }
}

fn of_events(set: &Set, asked: &Request<'_>) -> Vec<Job> {
    let mut job = Job { kind: JobKind::Events, events: asked.events.to_vec(), scenarios: None };
    let runs_defaults = asked.events.is_empty() || asked.events.contains(&Choice::Default);
    let is_named = |event: &Event| asked.events.iter().any(|choice| choice.includes(*event));
    let touched: Vec<Choice> = set
        .touched_events()
        .into_iter()
        .filter(|event| !is_named(event))
        .map(Choice::One)
        .collect();
    if touched.is_empty() || !runs_defaults || !asked.what.guarantees.is_empty() {
        return vec![job];
    }

    if asked.what.is_local {
        return vec![job, Job { kind: JobKind::CapacityEvents, events: touched, scenarios: None }];
    }
    job.events.extend(touched.into_iter().chain([Choice::Default]));
    vec![job]
}

fn of_scenarios(set: &Set, rules: &Rules, asked: &Request<'_>) -> Vec<Job> {
    let is_split = asked.what.is_local && asked.events.is_empty();
    let cases = set.cases();

    // The base may have a selected Rule under another id.
    let ids: Vec<String> =
        cases.iter().map(|case| case.guarantee.clone()).filter(|id| asked.what.takes(id)).collect();
    let followed = rules.scenarios_of(&ids);
    let mut kinds = BTreeMap::new();
    for case in cases.iter().filter(|case| {
        asked.what.takes(&case.guarantee) || followed.contains(&case.scenario.fingerprint())
    }) {
        kinds.insert(
            case.scenario.fingerprint(),
            if is_split { kind_of(case) } else { JobKind::Scenarios },
        );
    }

    // An edited Rule can be judged only with both versions of all its scenarios.
    let edited = rules.scenarios_of(&rules.changed_ids());
    let has_both_versions = set.states.iter().all(Option::is_some);
    let last_of_edited = edited
        .iter()
        .filter_map(|scenario| kinds.get(scenario).copied())
        .max()
        .filter(|_| has_both_versions);
    let mut jobs = BTreeMap::<JobKind, BTreeSet<String>>::new();
    for (scenario, kind) in kinds {
        if edited.contains(&scenario) {
            jobs.entry(last_of_edited.unwrap_or(kind)).or_default().insert(scenario);
        } else if set.has_other_content() {
            jobs.entry(kind).or_default().insert(scenario);
        }
    }
    jobs.into_iter()
        .map(|(kind, scenarios)| Job {
            kind,
            events: asked.events.to_vec(),
            scenarios: Some(scenarios),
        })
        .collect()
}

fn kind_of(case: &Case) -> JobKind {
    if case.is_long() {
        JobKind::LongScenarios
    } else if case.reads_only_files() {
        JobKind::FileChecks
    } else if case.manner() == Manner::Looks {
        JobKind::SharedScenarios
    } else {
        JobKind::Scenarios
    }
}
