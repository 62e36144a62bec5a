//! The second stage of `gate`: plans the runs that test the edits, and the results that they owe.
//!
//! A job runs on the base, on the change, and as an upgrade from one to the other.

use super::{
    equal_sides,
    jobs::GateJob,
    judge::{accepted_reason, redis_pairs},
    request::GateRequest,
    results::SetResults,
    rules::ScenarioKey,
    set::ComparedSet,
    sharing,
    state::DeploymentState,
    version::Side,
};
use redis_conformance_manifest::{Object, Roles};
use redis_conformance_observation::events::{Event, EventNeeds};
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::protocol::RunResults;
use redis_conformance_verdicts::change::{SkippedTests, WhySkipped};
use std::collections::BTreeSet;

/// Says for each set with an edit to test how it runs, or why it does not.
#[derive(Default)]
pub(super) struct GatePlan<'s> {
    pub(super) to_run: Vec<PlannedSet<'s>>,
    pub(super) skipped: Vec<(&'s ComparedSet, SkipReason)>,
    /// The guarantees with scenarios that cannot tell the versions of their system apart.
    pub(super) needless_guarantees: Vec<(&'s ComparedSet, SkippedTests)>,
}

pub(super) struct PlannedSet<'s> {
    pub(super) set: &'s ComparedSet,
    pub(super) jobs: Vec<GateJob>,
    /// The index in [`GatePlan::to_run`] of an earlier set whose events give the same results.
    pub(super) leader: Option<usize>,
}

pub(super) enum SkipReason {
    /// The files show that the change takes away something that Redis needs to start, and no
    /// `accept` entry excuses that.
    CannotStart,
    /// `--guarantee` selects Rules, and so leaves out the events on the manifests of a system.
    Deselected,
    /// The target does not carry out what differs, and no scenario reads it.
    EqualSides,
}

/// One result that a run gives.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ResultKey {
    /// A Redis workload and the name of an event.
    Event(String, &'static str),
    Scenario(ScenarioKey),
}

impl<'s> GatePlan<'s> {
    pub(super) fn new(
        sets: &'s [ComparedSet],
        configs: &[Config; 2],
        request: &GateRequest<'_>,
    ) -> Self {
        let mut plan = Self::default();
        for set in sets.iter().filter(|set| set.needs_run()) {
            match reason_to_skip(set, configs, request) {
                Some(reason) => plan.skipped.push((set, reason)),
                None => plan.add_jobs(set, request),
            }
        }

        let sets_to_run = Vec::from_iter(plan.to_run.iter().map(|planned| planned.set));
        let leaders = sharing::leaders(&sets_to_run, configs, request.ignored_fields());
        for (index, leader) in leaders.into_iter().enumerate() {
            let kinds =
                |index: usize| Vec::from_iter(plan.to_run[index].jobs.iter().map(|job| job.kind));
            let leader = leader.filter(|leader| kinds(*leader) == kinds(index));
            plan.to_run[index].leader = leader;
        }
        plan
    }

    fn add_jobs(&mut self, set: &'s ComparedSet, request: &GateRequest<'_>) {
        let ignored_edits = equal_sides::edited_fields(set, request);
        let jobs = GateJob::plan(set, request, ignored_edits.as_deref());

        if ignored_edits.is_some() {
            let mut cases = set.cases();
            cases.retain(|case| !jobs.iter().any(|job| job.runs_case(case)));
            let mut skipped = SkippedTests::new(WhySkipped::SidesAreEqual);
            skipped.guarantees.extend(cases.into_iter().map(|case| case.guarantee));
            if !skipped.guarantees.is_empty() {
                self.needless_guarantees.push((set, skipped));
            }
            if jobs.is_empty() {
                self.skipped.push((set, SkipReason::EqualSides));
                return;
            }
        }
        self.to_run.push(PlannedSet { set, jobs, leader: None });
    }
}

fn reason_to_skip(
    set: &ComparedSet,
    configs: &[Config; 2],
    request: &GateRequest<'_>,
) -> Option<SkipReason> {
    let mut fatal_losses = set.losses.iter().filter(|loss| loss.stops_redis);
    if fatal_losses
        .any(|loss| accepted_reason(configs, &loss.finding.id, Some(&set.name)).is_none())
    {
        return Some(SkipReason::CannotStart);
    }

    let is_for_events_of_system =
        set.states.iter().flatten().any(|state| state.system_flags.is_some());
    if is_for_events_of_system && !request.selection.guarantees.is_empty() {
        return Some(SkipReason::Deselected);
    }
    None
}

impl PlannedSet<'_> {
    /// Describes the first result that the jobs owe and did not give.
    pub(super) fn missing_result(
        &self,
        results: &SetResults,
        request: &GateRequest<'_>,
    ) -> Option<String> {
        let runs = [
            (self.owed_by_version(Side::Base, request), &results.base, "before the change"),
            (self.owed_by_version(Side::Change, request), &results.change, "after the change"),
            (self.owed_by_upgrade(request), &results.upgrade, "during the change"),
        ];
        for (owed, results, when) in runs {
            match owed.difference(&keys_of(results)).next() {
                Some(ResultKey::Event(redis, event)) => {
                    return Some(format!("{event} on {redis} {when}"));
                }
                Some(ResultKey::Scenario(key)) => return Some(format!("{} {when}", key.guarantee)),
                None => {}
            }
        }
        None
    }

    /// Returns the results that any run of this version gives. Events that need a replica or a
    /// backup may come on top.
    fn owed_by_version(&self, side: Side, request: &GateRequest<'_>) -> BTreeSet<ResultKey> {
        let Some(state) = &self.set.states[side] else { return BTreeSet::new() };
        if state.has_guarantees {
            return self.owed_scenarios(state, request);
        }
        // With `--guarantee`, the run chooses the events by the ids of their Rules.
        if !request.selection.guarantees.is_empty() {
            return BTreeSet::new();
        }

        let is_of_compose = state.needed_objects.objects.iter().any(Object::is_of_compose);
        let mut events = Event::ALL.to_vec();
        events.retain(|event| matches!(event.spec().needs, EventNeeds::Any | EventNeeds::Request));
        events.retain(|event| !is_of_compose || event.in_compose().is_some());
        events.retain(|event| self.jobs.iter().any(|job| job.runs_event(*event)));

        let roles = Roles::of(&state.needed_objects);
        let workloads = roles.redis.iter().map(|redis| redis.server.id.workload.to_string());
        self.owed_events(workloads, &events)
    }

    fn owed_scenarios(
        &self,
        state: &DeploymentState,
        request: &GateRequest<'_>,
    ) -> BTreeSet<ResultKey> {
        // `--event` leaves only the scenarios with the tag of that event.
        if request.names_single_events() {
            return BTreeSet::new();
        }

        let mut cases = state.cases();
        cases.retain(|case| self.jobs.iter().any(|job| job.runs_case(case)));
        let keys = cases.iter().map(ScenarioKey::of_case);
        keys.map(ResultKey::Scenario).collect()
    }

    fn owed_by_upgrade(&self, request: &GateRequest<'_>) -> BTreeSet<ResultKey> {
        let runs_upgrade = self.jobs.iter().any(|job| job.runs_upgrade(self.set));
        if !runs_upgrade || !request.selection.guarantees.is_empty() {
            return BTreeSet::new();
        }
        let pairs = redis_pairs(self.set);
        let workloads = pairs.iter().map(|pair| pair.after.server.id.workload.to_string());
        self.owed_events(workloads, &[Event::Upgrade])
    }

    /// Returns each event on each of these workloads that the change affects.
    fn owed_events(
        &self,
        workloads: impl Iterator<Item = String>,
        events: &[Event],
    ) -> BTreeSet<ResultKey> {
        let unchanged = self.set.unchanged_redis();
        let mut owed = BTreeSet::new();
        for workload in workloads.filter(|workload| !unchanged.contains(workload)) {
            owed.extend(
                events.iter().map(|event| ResultKey::Event(workload.clone(), event.name())),
            );
        }
        owed
    }
}

fn keys_of(results: &RunResults) -> BTreeSet<ResultKey> {
    let mut keys = BTreeSet::new();
    for result in &results.scenarios {
        keys.insert(ResultKey::Scenario(ScenarioKey::of_result(result)));
        if let Some(survival) = &result.survival {
            keys.insert(ResultKey::Event(survival.redis.clone(), survival.event.name()));
        }
    }
    keys
}
