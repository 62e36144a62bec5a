//! Records whether the acknowledged writes of a Redis survive each event, and why not.
//!
//! Writes *in flight* are those made during the event. Some scenarios test only workers.
//!
//! Each scenario of an event yields one [`Survival`]. For reports, these are grouped by Redis into
//! [`Survivals`], where the worst repetition stands for its event.

use super::{
    Reported, ScenarioResult, Standing, Verdict,
    doubt::Doubt,
    finding::{Finding, Severity},
    workers::WorkerResult,
};
use redis_conformance_manifest::{
    Place,
    applications::{RedisPurpose, Use, UseOrigin},
    compose::Wording,
};
pub use redis_conformance_observation::{
    capacity::{Capacity, Probe, WhenFull},
    events::Event,
    result::{Failover, Fate, InFlight, Rollback},
};
use redis_conformance_observation::{
    check::listening::ListeningResult, observation::ConnectionAttempt,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// Why something was lost or did not start: one sentence, and the line of the manifests that makes
/// it so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// The sentence, such as `the data directory /data is an emptyDir`.
    pub text: String,
    /// File, line and column; `None` where no line is responsible.
    pub place: Option<Place>,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        match &self.place {
            // A place with the column 0 is shown without a column.
            Some(place) => write!(f, " ({})", Place { column: 0, ..place.clone() }),
            None => Ok(()),
        }
    }
}

/// The effect of one event on one Redis.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Survival {
    /// The workload of the Redis, such as `StatefulSet shop/redis`. Empty if the manifests have no
    /// Redis.
    pub redis: String,
    /// The container's name.
    pub container: String,
    /// The event that was tested.
    pub event: Event,
    /// The name by which users of Docker Compose know the event. `None` unless Redis is a service
    /// of a Compose file.
    pub compose: Option<String>,
    /// The worst fate of its pods.
    pub fate: Fate,
    /// Why it was not tried.
    pub reason: Option<String>,
    /// Writes that Redis acknowledged before the event.
    pub acknowledged: usize,
    /// Those of them that are gone or changed.
    pub lost: usize,
    /// How long clients could not write, in milliseconds. Of several faults, the longest outage.
    pub down_ms: Option<u64>,
    /// Why writes were lost or Redis is down.
    pub causes: Vec<Cause>,
    /// The fate of each pod that was tried.
    pub pods: BTreeMap<String, Fate>,
    /// Further measurements, and the findings.
    pub details: Details,
}

/// A member of a replication set for which the result of another one counts.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepresentedMember {
    /// The workload, such as `StatefulSet shop/replica`.
    pub redis: String,
    /// The container's name.
    pub container: String,
}

/// The measurements and findings of one event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Details {
    /// The names and terms of its deployment.
    pub wording: Wording,
    /// Whether the workload of the Redis is a StatefulSet.
    pub is_stateful_set: bool,
    /// The file that defines the Redis, if its deployment consists of several paths and is named
    /// after a path that does not contain this file.
    pub defined_in: Option<String>,
    /// Whether an upgrade was not tried because the old manifests do not run.
    pub old_do_not_run: bool,
    /// A master and its replicas may be separate workloads. Events that concern all of them, such
    /// as a failover, are listed under only one. This is that workload, if it is not this Redis.
    pub failover_under: Option<String>,
    /// The members of the set that had no run of this event, because this result counts for them.
    pub represents: Vec<RepresentedMember>,
    /// The writes made during the event.
    pub in_flight: Option<InFlight>,
    /// Each time that a master was replaced, or should have been.
    pub failovers: Vec<Failover>,
    /// The faults of the event that were not injected, because an earlier one ended badly.
    pub faults_left_out: Option<String>,
    /// Whether the deployment ended with one writable master per shard and all replicas in sync.
    pub recovered: Option<bool>,
    /// After an upgrade, what applying the old manifests again did.
    pub rollback: Option<Rollback>,
    /// The workloads that an upgrade had to restart, because the change itself does not.
    pub restarted: Vec<String>,
    /// The measurements of an event that drives Redis to a limit.
    pub capacity: Option<Capacity>,
    /// How clients connected: `Service redis`, `the Sentinels`.
    pub clients: Option<String>,
    /// The attempts to connect as the applications do.
    pub connections: Vec<ConnectionAttempt>,
    /// The result of each application that ran.
    pub workers: Vec<WorkerResult>,
    /// Whether the scenario tested only the applications, and so says nothing about the data.
    pub only_workers: bool,
    /// The purpose of the Redis, if it is known.
    pub purpose: Option<RedisPurpose>,
    /// Whether lost data is acceptable for the purpose of this Redis.
    pub may_lose_data: bool,
    /// Whether the Redis is in a Compose project for development or tests.
    pub for_development: bool,
    /// Why the result proves nothing, even if no write was lost.
    pub doubt: Option<Doubt>,
    /// Evidence that the machine stalled. The measured times are then too long.
    pub stalled: Option<String>,
    /// The problems that the event showed.
    pub findings: Vec<Finding>,
    /// The text of the line that each finding points at, by its location and without secrets. They
    /// are filled in when the secrets are removed from a result.
    pub excerpts: BTreeMap<String, String>,
}

impl super::ScenarioResult {
    /// Whether the scenario is an upgrade from manifests that do not run.
    pub fn has_no_data_to_keep(&self) -> bool {
        self.survival.as_ref().is_some_and(|survival| survival.details.old_do_not_run)
    }
}

impl Survival {
    /// Returns the name of the Redis for messages.
    pub(crate) fn redis_name(&self) -> &str {
        if self.redis.is_empty() { "Redis" } else { &self.redis }
    }

    /// Whether the report lists this event under another Redis. See [`Details::failover_under`].
    pub(crate) fn is_listed_under_other_redis(&self, event: Event) -> bool {
        self.details.failover_under.is_some() && event.spec().needs.requires_several_pods()
    }

    /// Whether the event did not run, or an application has no result.
    pub fn is_untested(&self) -> bool {
        let workers = &self.details.workers;
        let has_no_result =
            |result: &WorkerResult| matches!(result.listens, ListeningResult::NotTested { .. });
        if self.fate != Fate::NotTried {
            return false;
        }

        // A scenario that tests only workers does not check the writes, so its fate is `NotTried`
        // even if it ran.
        !self.details.only_workers || workers.iter().any(has_no_result)
    }

    /// Returns the writes made during the event, if any of them is lost.
    pub fn lost_in_flight(&self) -> Option<&InFlight> {
        self.details.in_flight.as_ref().filter(|writes| writes.lost > 0)
    }

    /// Whether writes made before the event are lost.
    ///
    /// Some events run only if the user names them. For those, `lost` also counts the writes made
    /// during the event. If these are all that is lost, the earlier writes are kept.
    pub fn loses_earlier_writes(&self) -> bool {
        let lost_only_in_flight = self.event.is_opt_in()
            && self.lost_in_flight().is_some_and(|writes| writes.lost == self.lost);
        self.fate == Fate::Loses && !lost_only_in_flight
    }

    /// Whether the result fails `--require`: earlier writes are gone, or more writes in flight than
    /// the settings of Redis allow.
    pub fn fails_requirement(&self) -> bool {
        matches!(self.fate, Fate::Loses | Fate::NeverStarts)
            || self.lost_in_flight().is_some_and(|writes| writes.allowed_by.is_none())
    }

    /// Returns why the result does not prove that writes survive, although they did in this run.
    pub fn doubt(&self) -> Option<Doubt> {
        let kept_writes =
            matches!(self.fate, Fate::Keeps | Fate::Waits) && !self.fails_requirement();
        if kept_writes { self.details.doubt } else { None }
    }

    /// Describes the doubt, after the loss that the run has seen, if any. It has no numbers, so
    /// that the results of several runs can share one line.
    pub(super) fn describe_doubt(&self, doubt: Doubt) -> String {
        if self.lost_in_flight().is_some() {
            format!("this run lost writes acknowledged during the event, and {doubt}")
        } else {
            doubt.to_string()
        }
    }

    /// Whether the config file states that the Redis is a queue or a store, which must keep its
    /// data. That does not apply to a Redis for development, or at an event that changes the
    /// manifests, such as an upgrade.
    pub(super) fn must_keep_data(&self) -> bool {
        let stated =
            self.details.purpose.as_ref().filter(|purpose| purpose.origin == UseOrigin::Stated);
        let applies = !self.details.for_development && !self.event.changes_manifests();
        applies && stated.is_some_and(|purpose| purpose.kind != Use::Cache)
    }

    /// Whether the deployment did not start or did not recover.
    pub fn stays_down(&self) -> bool {
        self.fate == Fate::NeverStarts || self.details.recovered == Some(false)
    }

    /// Whether the outage ended only because the run force-deleted the pod from its lost node. Only
    /// a StatefulSet waits for that; a Deployment starts a new pod anyway.
    pub fn needed_forced_deletion(&self) -> bool {
        let failed_over =
            self.details.failovers.iter().any(|failover| failover.new_master.is_some());
        self.event == Event::NodeLost
            && self.details.is_stateful_set
            && self.down_ms.is_some()
            && !failed_over
    }
}

/// The results of all events on one Redis.
#[derive(Debug)]
pub struct Survivals<'v> {
    /// The manifests as the user named them.
    pub system: &'v str,
    /// The workload of the Redis, such as `StatefulSet shop/redis`.
    pub redis: &'v str,
    /// The container's name.
    pub container: &'v str,
    /// The result of each event.
    pub results: BTreeMap<Event, Outcome<'v>>,
    /// Each result that was the first or the worst of its event when it came.
    pub worst_so_far: Vec<&'v Survival>,
}

/// The result of one event over all its repetitions.
#[derive(Debug)]
pub struct Outcome<'v> {
    /// The worst fate of all pods and repetitions.
    pub fate: Fate,
    /// How long clients could not write, in milliseconds. Of several faults, the longest outage.
    pub down_ms: Option<u64>,
    /// Further measurements, without findings, excerpts and represented members.
    pub details: Details,
    /// Indices into [`Verdict::findings`], of all repetitions.
    pub findings: Vec<usize>,
    /// The worst repetition.
    pub worst: &'v Survival,
    /// How its scenario ended.
    pub standing: Standing,
}

impl Outcome<'_> {
    /// Returns the indices of the findings of this result, without the warnings that have nothing
    /// to do with the event. `reported` holds all findings of the run.
    pub fn relevant_finding_indices(&self, reported: &[Reported]) -> Vec<usize> {
        let indices = self.findings.iter().copied();
        indices.filter(|&index| self.is_relevant(&reported[index].finding)).collect()
    }

    fn is_relevant(&self, finding: &Finding) -> bool {
        if finding.severity == Severity::Error {
            return true;
        }
        // A warning that names no event is relevant only where writes were lost.
        if finding.events.is_empty() {
            return finding.severity > Severity::Warning || self.worst.fails_requirement();
        }
        finding.events.contains(&self.worst.event)
    }

    /// Returns the fate that counts for `--require`. A broken or doubtful result counts as not
    /// tried.
    fn proven_fate(&self) -> Fate {
        if self.standing == Standing::Broken {
            Fate::NotTried
        } else if self.worst.fails_requirement() {
            Fate::Loses
        } else if self.worst.doubt().is_some() {
            Fate::NotTried
        } else {
            self.fate
        }
    }
}

impl Verdict {
    /// Returns the scenarios that test the data at an event, each with its result.
    pub fn event_results(&self) -> impl Iterator<Item = (&ScenarioResult, &Survival)> + Clone {
        self.event_and_worker_results().filter(|(_, survival)| !survival.details.only_workers)
    }

    /// Like [`Self::event_results`], but includes the scenarios that test only workers.
    pub fn event_and_worker_results(
        &self,
    ) -> impl Iterator<Item = (&ScenarioResult, &Survival)> + Clone {
        self.scenarios.iter().filter_map(|scenario| Some((scenario, scenario.survival.as_deref()?)))
    }

    /// Returns the results of each Redis that events were run on, in the order of the run.
    #[must_use]
    pub fn survivals(&self) -> Vec<Survivals<'_>> {
        let results = self.event_and_worker_results();
        let (worker_results, event_results): (Vec<_>, Vec<_>) =
            results.partition(|(_, survival)| survival.details.only_workers);

        let mut groups: Vec<Survivals<'_>> = Vec::new();
        let reported = self.findings();
        // The results of workers come last, because they are added to those of their events.
        for (scenario, survival) in event_results.into_iter().chain(worker_results) {
            let system = &scenario.system;
            let mut finding_indices = Vec::new();
            for finding in self.revised_findings_of(scenario) {
                if let Some(index) =
                    reported.iter().position(|known| known.is_same_finding(system, &finding))
                {
                    finding_indices.push(index);
                }
            }

            let group = find_or_add_group(&mut groups, system, survival);
            group.add_result(survival, scenario.outcome.standing(), finding_indices);
        }
        groups
    }

    /// Returns the worst fate of each of these events, with the name of the Redis that has it. An
    /// event without a result, or with a doubt, counts as not tried. Results that belong to another
    /// shard (another part of a split run) are left out.
    pub(super) fn fates_of_required_events(&self, events: &[Event]) -> Vec<(Event, Fate, String)> {
        let groups = self.survivals();
        let mut worst_fates = Vec::new();
        for &event in events {
            let shard = self.shard.as_ref();
            let is_tried_by_other_shard = shard.is_some_and(|shard| shard.leaves_out_any(event));

            let mut fates = Vec::new();
            for group in &groups {
                let is_in_other_shard =
                    shard.is_some_and(|shard| shard.leaves_out(group.system, group.redis, event));
                let is_under_other_redis = group
                    .results
                    .values()
                    .any(|result| result.worst.is_listed_under_other_redis(event));
                if !is_in_other_shard && !is_under_other_redis {
                    let fate =
                        group.results.get(&event).map_or(Fate::NotTried, Outcome::proven_fate);
                    fates.push((fate, group.redis));
                }
            }

            match fates.into_iter().max_by_key(|(fate, _)| *fate) {
                Some((fate, redis)) => worst_fates.push((event, fate, redis.to_owned())),
                None if is_tried_by_other_shard => {}
                // No Redis has a result, so there is no name to give.
                None => worst_fates.push((event, Fate::NotTried, String::new())),
            }
        }
        worst_fates
    }
}

/// Returns the group of the Redis that `survival` is about, and adds it if it is new.
fn find_or_add_group<'g, 'v>(
    groups: &'g mut Vec<Survivals<'v>>,
    system: &'v str,
    survival: &'v Survival,
) -> &'g mut Survivals<'v> {
    let redis = survival.redis.as_str();
    let container = survival.container.as_str();
    let existing = groups.iter().position(|group| {
        group.system == system && group.redis == redis && group.container == container
    });

    let index = existing.unwrap_or_else(|| {
        let results = BTreeMap::new();
        groups.push(Survivals { system, redis, container, results, worst_so_far: Vec::new() });
        groups.len() - 1
    });
    &mut groups[index]
}

/// Orders the repetitions of an event from good to bad. Earlier fields weigh more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OutcomeRank {
    fails_requirement: bool,
    fate: Fate,
    standing: Standing,
    stays_down: bool,
    has_doubt: bool,
    has_faults_left_out: bool,
    lost_in_flight: Option<usize>,
    down_ms: Option<u64>,
}

impl OutcomeRank {
    fn new(survival: &Survival, standing: Standing) -> Self {
        Self {
            fails_requirement: survival.fails_requirement(),
            fate: survival.fate,
            standing,
            stays_down: survival.stays_down(),
            has_doubt: survival.doubt().is_some(),
            has_faults_left_out: survival.details.faults_left_out.is_some(),
            lost_in_flight: survival.lost_in_flight().map(|writes| writes.lost),
            down_ms: survival.down_ms,
        }
    }
}

impl<'v> Survivals<'v> {
    /// Adds the result of one scenario. An event may have several scenarios or repetitions, and the
    /// worst one counts.
    ///
    /// That one gets the failovers and findings of all. It also gets the longest outage of all,
    /// unless it measured no outage itself.
    fn add_result(
        &mut self,
        survival: &'v Survival,
        standing: Standing,
        mut finding_indices: Vec<usize>,
    ) {
        let previous = self.results.get_mut(&survival.event);
        if let Some(previous) = &previous {
            finding_indices.extend(&previous.findings);
        }
        finding_indices.sort_unstable();
        finding_indices.dedup();

        let mut failovers = survival.details.failovers.clone();
        let mut longest_outage = survival.down_ms;
        if let Some(previous) = previous {
            // A scenario that tests only workers never replaces the result of the event. It adds
            // its findings and its workers.
            if survival.details.only_workers {
                previous.findings = finding_indices;
                previous.details.add_workers(&survival.details.workers);
                return;
            }

            failovers = [previous.details.failovers.clone(), failovers].concat();
            longest_outage = longest_outage.max(previous.down_ms);
            let previous_rank = OutcomeRank::new(previous.worst, previous.standing);
            let is_previous_worst = previous_rank >= OutcomeRank::new(survival, standing);
            if is_previous_worst {
                previous.findings = finding_indices;
                if previous.down_ms.is_some() {
                    previous.down_ms = longest_outage;
                }
                previous.details.failovers = failovers;
                return;
            }
        }

        // This is the first or the worst result of its event.
        self.worst_so_far.push(survival);
        let details = Details {
            findings: Vec::new(),
            excerpts: BTreeMap::new(),
            represents: Vec::new(),
            failovers,
            ..survival.details.clone()
        };
        let outcome = Outcome {
            fate: survival.fate,
            down_ms: if survival.down_ms.is_some() { longest_outage } else { None },
            details,
            findings: finding_indices,
            worst: survival,
            standing,
        };
        self.results.insert(survival.event, outcome);
    }
}

// The tests of higher crates use this too.
impl Verdict {
    /// A verdict for tests, in which the events with an error failed.
    pub fn of_events(all: impl IntoIterator<Item = Survival>) -> Self {
        let scenarios = all.into_iter().map(|survival| {
            let error = survival
                .details
                .findings
                .iter()
                .find(|finding| finding.severity == Severity::Error);
            let outcome = error.map_or(super::Outcome::Passed, |error| super::Outcome::Failed {
                step: String::new(),
                message: error.text.clone(),
            });
            ScenarioResult {
                survival: Some(Box::new(survival)),
                ..ScenarioResult::sample("GEN-1", outcome)
            }
        });
        Self { scenarios: scenarios.collect(), ..Self::default() }
    }
}

// The tests of higher crates use this too.
impl Survival {
    pub fn with(mut self, id: &str, severity: Severity, text: &str) -> Self {
        let place = Some(Place { line: 23, column: 9, ..Place::of_file("redis.yaml") });
        self.details.findings.push(Finding { place, ..self.finding(id, severity, text.into()) });
        self
    }

    pub fn losing_in_flight(mut self, allowed_by: Option<&str>) -> Self {
        self.details.in_flight = Some(InFlight {
            acknowledged: 90,
            lost: 3,
            lost_ms: 12,
            allowed_by: allowed_by.map(str::to_owned),
        });
        self
    }

    /// A record for tests.
    pub fn sample(event: Event, fate: Fate, cause: Option<&str>) -> Self {
        let place = Place { line: 23, column: 9, ..Place::of_file("redis.yaml") };
        Self {
            redis: "StatefulSet shop/redis".into(),
            container: "redis".into(),
            event,
            compose: None,
            fate,
            reason: (fate == Fate::NotTried).then(|| "no power over nodes".into()),
            acknowledged: 300,
            lost: if fate == Fate::Loses { 300 } else { 0 },
            down_ms: Some(412),
            causes: cause
                .map(|text| Cause { text: text.into(), place: Some(place) })
                .into_iter()
                .collect(),
            pods: BTreeMap::from([("redis-0".into(), fate)]),
            details: Details { is_stateful_set: true, ..Details::default() },
        }
    }
}

impl Details {
    /// Merges in the results of workers. For each workload, the worst repetition counts.
    pub(super) fn add_workers(&mut self, results: &[WorkerResult]) {
        for result in results {
            match self.workers.iter_mut().find(|known| known.workload == result.workload) {
                Some(known) => known.listens = known.listens.clone().max(result.listens.clone()),
                None => self.workers.push(result.clone()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_shown_with_its_line() {
        let lost = Survival::sample(Event::PodDeleted, Fate::Loses, Some("it is an emptyDir"));
        assert_eq!(lost.causes[0].to_string(), "it is an emptyDir (redis.yaml:23)");
    }

    #[test]
    fn an_event_has_one_name() {
        for event in Event::ALL {
            assert_eq!(event.name().parse(), Ok(*event));
            assert_eq!(serde_json::to_value(event).expect("is JSON"), event.name());
        }
        assert!("pod-lost".parse::<Event>().is_err_and(|known| known.contains("pod-deleted")));
    }
}
