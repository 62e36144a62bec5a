//! Splits the work of `gate` on one set into jobs, so that the cheap ones give their answer first.
//!
//! A scenario is identified by its fingerprint, a hash of its steps.

use super::{equal_sides, request::GateRequest, rules::RuleVersions, set::ComparedSet};
use redis_conformance_observation::events::Event;
use redis_conformance_scenario::{case::Case, selection::EventChoice};
use redis_conformance_target::{IgnoredField, Manner};
use std::collections::{BTreeMap, BTreeSet};

/// The kinds of jobs, in the order in which they start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JobKind {
    /// Scenarios that only read files.
    FileChecks,
    /// Scenarios that only observe a deployment, and so can share one.
    SharedScenarios,
    /// All other scenarios of normal length. If the scenarios are not split by kind, all of them.
    Scenarios,
    /// The upgrade between equal versions, which takes the place of their events.
    Upgrade,
    /// The selected events, including the upgrade.
    Events,
    /// Scenarios that take a long time.
    LongScenarios,
    /// Optional events that run because the change alters a setting that decides their outcome,
    /// such as `memory-full` after a change of the memory limit.
    CapacityEvents,
}

/// The events or scenarios that run together, in both versions of a set.
#[derive(Clone, Debug)]
pub(super) struct GateJob {
    pub(super) kind: JobKind,
    /// The values of `--event`. An empty list selects the default events.
    pub(super) events: Vec<EventChoice>,
    /// The fingerprints of a system's scenarios; `None` for a job of events.
    pub(super) scenarios: Option<BTreeSet<String>>,
}

impl GateJob {
    /// Returns the jobs of a set. Only runs on the local runtime are split into several jobs.
    /// Anywhere else each job might start a cluster of its own, so a set has only one.
    ///
    /// `ignored_edits` is `Some` if the versions differ only in these fields.
    pub(super) fn plan(
        set: &ComparedSet,
        request: &GateRequest<'_>,
        ignored_edits: Option<&[IgnoredField]>,
    ) -> Vec<Self> {
        match &set.rules {
            Some(rules) => scenario_jobs(set, rules, request, ignored_edits),
            None if ignored_edits.is_some() => {
                let events = vec![EventChoice::One(Event::Upgrade)];
                vec![Self { kind: JobKind::Upgrade, events, scenarios: None }]
            }
            None => event_jobs(set, request),
        }
    }

    /// Whether the values of `--event` include this one.
    pub(super) fn runs_event(&self, event: Event) -> bool {
        if self.events.is_empty() {
            EventChoice::Default.includes(event)
        } else {
            is_chosen(event, &self.events)
        }
    }

    pub(super) fn is_only_upgrade(&self) -> bool {
        !self.events.is_empty()
            && self.events.iter().all(|choice| *choice == EventChoice::One(Event::Upgrade))
    }

    /// Whether the job applies the changed manifests of this set over the running base.
    pub(super) fn runs_upgrade(&self, set: &ComparedSet) -> bool {
        let [Some(old), Some(new)] = &set.states else { return false };
        let has_redis_in_both = !old.redis_workloads.is_empty() && !new.redis_workloads.is_empty();
        if set.rules.is_some() || !has_redis_in_both || !self.runs_event(Event::Upgrade) {
            return false;
        }

        // An upgrade between equal objects shows nothing that the other events do not. But if the
        // job has no other events, the upgrade is the only test of the changed clients.
        let objects_differ = old.objects_digest != new.objects_digest
            || old.objects_before_upgrade.hashes() != new.objects_before_upgrade.hashes();
        objects_differ || self.is_only_upgrade()
    }

    /// Whether the job runs the scenario of this case.
    pub(super) fn runs_case(&self, case: &Case) -> bool {
        let Some(fingerprints) = &self.scenarios else { return false };
        fingerprints.contains(&case.scenario.fingerprint())
    }
}

fn is_chosen(event: Event, choices: &[EventChoice]) -> bool {
    choices.iter().any(|choice| choice.includes(event))
}

/// Returns the jobs for the selected events. A run of the default events also gets the optional
/// events whose settings the change alters, and those that a limit requires.
fn event_jobs(set: &ComparedSet, request: &GateRequest<'_>) -> Vec<GateJob> {
    let mut job =
        GateJob { kind: JobKind::Events, events: request.events.to_vec(), scenarios: None };

    let mut optional_events = BTreeSet::from_iter(set.affected_optional_events());
    optional_events.extend(set.required_optional_events());
    let extra_events: Vec<EventChoice> = optional_events
        .into_iter()
        .filter(|event| !is_chosen(*event, request.events))
        .map(EventChoice::One)
        .collect();
    let runs_defaults = request.events.is_empty() || request.events.contains(&EventChoice::Default);
    // With `--guarantee`, the user asks for certain Rules, and gets no events on top.
    let names_guarantees = !request.selection.guarantees.is_empty();
    if extra_events.is_empty() || !runs_defaults || names_guarantees {
        return vec![job];
    }

    if request.selection.is_local {
        let extra =
            GateJob { kind: JobKind::CapacityEvents, events: extra_events, scenarios: None };
        return vec![job, extra];
    }

    // An empty list meant the default events. With the extra ones in it, they must be named.
    job.events.extend(extra_events);
    job.events.push(EventChoice::Default);
    vec![job]
}

/// Returns one job for each kind of scenario that must run. If the content of the set is unchanged,
/// only the scenarios of edited Rules must run, and those that may read the `ignored_edits`.
fn scenario_jobs(
    set: &ComparedSet,
    rules: &RuleVersions,
    request: &GateRequest<'_>,
    ignored_edits: Option<&[IgnoredField]>,
) -> Vec<GateJob> {
    let kind_by_scenario = selected_scenarios(set, rules, request);

    // An edited Rule can be judged only with both versions of all its scenarios. So the edited
    // scenarios run together, in the last job that any of them belongs to.
    let edited_scenarios = rules.scenarios_of(&rules.changed_ids());
    let has_both_versions = set.states.iter().all(Option::is_some);
    let common_kind_of_edited = if has_both_versions {
        edited_scenarios.iter().filter_map(|scenario| kind_by_scenario.get(scenario).copied()).max()
    } else {
        None
    };

    let mut affected = set.cases();
    affected.retain(|case| ignored_edits.is_none_or(|fields| equal_sides::may_read(case, fields)));
    let affected: BTreeSet<String> =
        affected.iter().map(|case| case.scenario.fingerprint()).collect();

    let mut by_kind = BTreeMap::<JobKind, BTreeSet<String>>::new();
    for (scenario, kind) in kind_by_scenario {
        if edited_scenarios.contains(&scenario) {
            by_kind.entry(common_kind_of_edited.unwrap_or(kind)).or_default().insert(scenario);
        } else if set.content_differs() && affected.contains(&scenario) {
            by_kind.entry(kind).or_default().insert(scenario);
        }
    }

    let mut jobs = Vec::new();
    for (kind, scenarios) in by_kind {
        jobs.push(GateJob { kind, events: request.events.to_vec(), scenarios: Some(scenarios) });
    }
    jobs
}

/// Returns the fingerprint of each scenario that the user has selected, with the kind of its job.
fn selected_scenarios(
    set: &ComparedSet,
    rules: &RuleVersions,
    request: &GateRequest<'_>,
) -> BTreeMap<String, JobKind> {
    let cases = set.cases();

    // If the change renames the Rule that `--guarantee` selects, the base has its scenarios under
    // another id. They are found by their fingerprints instead.
    let mut selected_ids: Vec<String> = cases.iter().map(|case| case.guarantee.clone()).collect();
    selected_ids.retain(|id| request.selection.includes_guarantee(id));
    let scenarios_of_selected_rules = rules.scenarios_of(&selected_ids);

    let is_split_by_kind = request.selection.is_local && request.events.is_empty();
    let mut kind_by_scenario = BTreeMap::new();
    for case in &cases {
        let fingerprint = case.scenario.fingerprint();
        if request.selection.includes_guarantee(&case.guarantee)
            || scenarios_of_selected_rules.contains(&fingerprint)
        {
            let kind = if is_split_by_kind { kind_of(case) } else { JobKind::Scenarios };
            kind_by_scenario.insert(fingerprint, kind);
        }
    }
    kind_by_scenario
}

fn kind_of(case: &Case) -> JobKind {
    if case.is_long() {
        JobKind::LongScenarios
    } else if case.reads_only_files() {
        JobKind::FileChecks
    } else if case.manner() == Manner::Looks {
        // The scenario only reads from its deployment.
        JobKind::SharedScenarios
    } else {
        JobKind::Scenarios
    }
}
