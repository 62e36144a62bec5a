//! The results of events in JSON: for one scenario, and for each Redis over all its scenarios.

use super::{PlaceJson, each, finding::FindingJson};
use redis_conformance_manifest::applications::{RedisPurpose, Use, UseOrigin};
use redis_conformance_observation::{
    check::listening::ListeningResult, observation::ConnectionAttempt,
};
use redis_conformance_verdicts::{
    doubt::Doubt,
    survival::{
        Capacity, Cause, Details, Event, Failover, Fate, InFlight, Outcome, RepresentedMember,
        Rollback, Survival, Survivals,
    },
    workers::WorkerResult,
};
use serde::Serialize;
use std::{collections::BTreeMap, ops::Not};

/// The result of one scenario, with its causes and findings in full.
#[derive(Serialize)]
pub(super) struct ScenarioSurvivalJson<'a> {
    redis: &'a str,
    container: &'a str,
    event: Event,
    #[serde(flatten)]
    measured: MeasuredJson<'a, CauseJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<FindingJson<'a>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    excerpts: &'a BTreeMap<String, String>,
}

impl<'a> From<&'a Survival> for ScenarioSurvivalJson<'a> {
    fn from(survival: &'a Survival) -> Self {
        Self {
            redis: &survival.redis,
            container: &survival.container,
            event: survival.event,
            measured: MeasuredJson::new(survival, &survival.details, each(&survival.causes)),
            findings: each(&survival.details.findings),
            excerpts: &survival.details.excerpts,
        }
    }
}

/// The results of one Redis. A cause that several events share is listed once.
#[derive(Serialize)]
pub(super) struct RedisJson<'a> {
    system: &'a str,
    redis: &'a str,
    container: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    represented_by: Option<&'a str>,
    results: BTreeMap<Event, ResultJson<'a>>,
    causes: Vec<CauseJson<'a>>,
}

impl<'a> From<&'a Survivals<'a>> for RedisJson<'a> {
    fn from(group: &'a Survivals<'a>) -> Self {
        let mut causes = Vec::new();
        for cause in group.worst_so_far.iter().flat_map(|survival| &survival.causes) {
            if !causes.contains(&cause) {
                causes.push(cause);
            }
        }

        let results = group
            .results
            .iter()
            .map(|(event, outcome)| (*event, ResultJson::new(outcome, &causes)));
        Self {
            system: group.system,
            redis: group.redis,
            container: group.container,
            represented_by: None,
            results: results.collect(),
            causes: each(causes),
        }
    }
}

impl<'a> RedisJson<'a> {
    /// Returns the entry of a member of a set that had no run, with the results that count for it.
    fn represented(member: &'a RepresentedMember, tested: &'a Survivals<'a>) -> Self {
        let mut entry = Self::from(tested);
        entry
            .results
            .retain(|event, _| tested.results[event].worst.details.represents.contains(member));
        Self {
            redis: &member.redis,
            container: &member.container,
            represented_by: Some(tested.redis),
            ..entry
        }
    }
}

/// Lists each Redis that ran, and then the members of their sets that had no run of their own.
pub(super) fn of_each_member<'a>(tested: &'a [Survivals<'a>]) -> Vec<RedisJson<'a>> {
    let mut candidates = Vec::new();
    for group in tested {
        for (event, outcome) in &group.results {
            for member in &outcome.worst.details.represents {
                candidates.push((*event, group, member));
            }
        }
    }
    // A member may share the failover of its set with the master, and all other events with a
    // replica that is configured like it. It then gets the entry of that replica.
    candidates.sort_by_key(|(event, ..)| event.spec().needs.requires_several_pods());

    let mut entries: Vec<RedisJson<'a>> = each(tested);
    for (_, group, member) in candidates {
        let key = (group.system, member.redis.as_str(), member.container.as_str());
        if entries.iter().all(|entry| (entry.system, entry.redis, entry.container) != key) {
            entries.push(RedisJson::represented(member, group));
        }
    }
    entries
}

/// The result of an event over all its repetitions. Its causes and findings are positions in lists.
#[derive(Serialize)]
struct ResultJson<'a> {
    #[serde(flatten)]
    measured: MeasuredJson<'a, usize>,
    findings: &'a [usize],
}

impl<'a> ResultJson<'a> {
    fn new(outcome: &'a Outcome<'a>, all_causes: &[&Cause]) -> Self {
        let position = |cause| all_causes.iter().position(|known| *known == cause);
        let causes = outcome.worst.causes.iter().filter_map(position).collect();
        let measured = MeasuredJson {
            down_ms: outcome.down_ms,
            ..MeasuredJson::new(outcome.worst, &outcome.details, causes)
        };
        Self { measured, findings: &outcome.findings }
    }
}

/// The fields that both forms of a result have.
#[derive(Serialize)]
struct MeasuredJson<'a, CauseEntry> {
    #[serde(skip_serializing_if = "Option::is_none")]
    compose: Option<&'a str>,
    fate: Fate,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    acknowledged: usize,
    lost: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    down_ms: Option<u64>,
    causes: Vec<CauseEntry>,
    pods: &'a BTreeMap<String, Fate>,
    #[serde(skip_serializing_if = "Not::not")]
    of_compose: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    compose_names: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    scaled_services: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    defined_in: Option<&'a str>,
    #[serde(skip_serializing_if = "Not::not")]
    old_do_not_run: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    failover_under: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    represents: Vec<MemberJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_flight: Option<InFlightJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failovers: Vec<FailoverJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    faults_left_out: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    recovered: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rollback: Option<&'a Rollback>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    restarted: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    capacity: Option<&'a Capacity>,
    #[serde(skip_serializing_if = "Option::is_none")]
    clients: Option<&'a str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    connections: &'a [ConnectionAttempt],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    workers: Vec<WorkerJson<'a>>,
    #[serde(skip_serializing_if = "Not::not")]
    only_workers: bool,
    #[serde(rename = "use", skip_serializing_if = "Option::is_none")]
    purpose: Option<PurposeJson<'a>>,
    #[serde(skip_serializing_if = "Not::not")]
    may_lose_data: bool,
    #[serde(skip_serializing_if = "Not::not")]
    for_development: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    doubt: Option<Doubt>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stalled: Option<&'a str>,
}

impl<'a, CauseEntry> MeasuredJson<'a, CauseEntry> {
    fn new(survival: &'a Survival, details: &'a Details, causes: Vec<CauseEntry>) -> Self {
        Self {
            compose: survival.compose.as_deref(),
            fate: survival.fate,
            reason: survival.reason.as_deref(),
            acknowledged: survival.acknowledged,
            lost: survival.lost,
            down_ms: survival.down_ms,
            causes,
            pods: &survival.pods,
            of_compose: details.wording.of_compose,
            compose_names: &details.wording.written_names,
            scaled_services: &details.wording.scaled_services,
            defined_in: details.defined_in.as_deref(),
            old_do_not_run: details.old_do_not_run,
            failover_under: details.failover_under.as_deref(),
            represents: each(&details.represents),
            in_flight: details.in_flight.as_ref().map(Into::into),
            failovers: each(&details.failovers),
            faults_left_out: details.faults_left_out.as_deref(),
            recovered: details.recovered,
            rollback: details.rollback.as_ref(),
            restarted: &details.restarted,
            capacity: details.capacity.as_ref(),
            clients: details.clients.as_deref(),
            connections: &details.connections,
            workers: each(&details.workers),
            only_workers: details.only_workers,
            purpose: details.purpose.as_ref().map(Into::into),
            may_lose_data: details.may_lose_data,
            for_development: details.for_development,
            doubt: details.doubt,
            stalled: details.stalled.as_deref(),
        }
    }
}

#[derive(Serialize)]
struct CauseJson<'a> {
    text: &'a str,
    #[serde(flatten)]
    place: Option<PlaceJson<'a>>,
}

impl<'a> From<&'a Cause> for CauseJson<'a> {
    fn from(cause: &'a Cause) -> Self {
        Self { text: &cause.text, place: cause.place.as_ref().map(Into::into) }
    }
}

#[derive(Serialize)]
struct MemberJson<'a> {
    redis: &'a str,
    container: &'a str,
}

impl<'a> From<&'a RepresentedMember> for MemberJson<'a> {
    fn from(member: &'a RepresentedMember) -> Self {
        Self { redis: &member.redis, container: &member.container }
    }
}

#[derive(Serialize)]
struct InFlightJson<'a> {
    acknowledged: usize,
    lost: usize,
    lost_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    allowed_by: Option<&'a str>,
}

impl<'a> From<&'a InFlight> for InFlightJson<'a> {
    fn from(writes: &'a InFlight) -> Self {
        let InFlight { acknowledged, lost, lost_ms, .. } = *writes;
        Self { acknowledged, lost, lost_ms, allowed_by: writes.allowed_by.as_deref() }
    }
}

#[derive(Serialize)]
struct FailoverJson<'a> {
    fault: &'a str,
    old_master: &'a str,
    new_master: Option<&'a str>,
    down_ms: Option<u64>,
    lost: usize,
    two_masters: bool,
    rejoined: bool,
}

impl<'a> From<&'a Failover> for FailoverJson<'a> {
    fn from(failover: &'a Failover) -> Self {
        Self {
            fault: &failover.fault,
            old_master: &failover.old_master,
            new_master: failover.new_master.as_deref(),
            down_ms: failover.down_ms,
            lost: failover.lost,
            two_masters: failover.two_masters,
            rejoined: failover.rejoined,
        }
    }
}

#[derive(Serialize)]
struct PurposeJson<'a> {
    kind: Use,
    origin: UseOrigin,
    evidence: &'a str,
}

impl<'a> From<&'a RedisPurpose> for PurposeJson<'a> {
    fn from(purpose: &'a RedisPurpose) -> Self {
        Self { kind: purpose.kind, origin: purpose.origin, evidence: &purpose.evidence }
    }
}

#[derive(Serialize)]
struct WorkerJson<'a> {
    workload: &'a str,
    fault: &'a str,
    #[serde(flatten, with = "ListeningJson")]
    listens: &'a ListeningResult,
}

impl<'a> From<&'a WorkerResult> for WorkerJson<'a> {
    fn from(WorkerResult { workload, fault, listens }: &'a WorkerResult) -> Self {
        Self { workload, fault, listens }
    }
}

#[derive(Serialize)]
#[serde(remote = "ListeningResult", tag = "result", rename_all = "kebab-case")]
enum ListeningJson {
    #[serde(rename = "listens-again")]
    Again {
        after_ms: u64,
        restarts: u64,
        exit_code: Option<i32>,
    },
    NoWorker {
        reason: String,
    },
    NotTested {
        reason: String,
    },
    Exits {
        exit_code: i32,
    },
    #[serde(rename = "never-listens-again")]
    Never,
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::Verdict;
    use serde_json::json;

    fn ran(redis: &str, event: Event, represents: &[&str]) -> Survival {
        let mut survival = Survival::sample(event, Fate::Keeps, None);
        survival.redis = redis.into();
        for name in represents {
            let container = survival.container.clone();
            survival
                .details
                .represents
                .push(RepresentedMember { redis: (*name).into(), container });
        }
        survival
    }

    #[test]
    fn a_member_without_a_run_gets_the_results_of_the_one_that_is_like_it() {
        let verdict = Verdict::of_events([
            ran("master", Event::Failover, &["twin", "odd", "odd-twin"]),
            ran("master", Event::PodDeleted, &["twin"]),
            ran("odd", Event::PodDeleted, &["odd-twin"]),
        ]);
        let tested = verdict.survivals();

        let entries: Vec<_> = of_each_member(&tested)
            .iter()
            .map(|entry| (entry.redis, entry.represented_by, entry.results.len()))
            .collect();
        assert_eq!(
            entries,
            [
                ("master", None, 2),
                ("odd", None, 1),
                ("twin", Some("master"), 2),
                ("odd-twin", Some("odd"), 1)
            ]
        );
    }

    #[test]
    fn a_cause_of_several_events_is_listed_once_and_the_worst_repetition_counts() {
        let empty = Some("the data directory /data is an emptyDir");
        let verdict = Verdict::of_events([
            Survival::sample(Event::PodDeleted, Fate::Keeps, None),
            Survival::sample(Event::PodDeleted, Fate::Loses, empty),
            Survival::sample(Event::PodDeleted, Fate::Keeps, None),
            Survival::sample(Event::NodeLost, Fate::Loses, empty),
        ]);
        let tested = verdict.survivals();
        let [redis] = &tested[..] else { panic!("{tested:?}") };

        let written = json!(RedisJson::from(redis));
        assert_eq!(written["results"]["pod-deleted"]["fate"], "loses");
        assert_eq!(written["results"]["pod-deleted"]["causes"], json!([0]));
        assert_eq!(written["results"]["node-lost"]["causes"], json!([0]));
        assert_eq!(
            written["causes"],
            json!([{"text": empty, "file": "redis.yaml", "line": 23, "column": 9}])
        );
    }
}
