//! The result of each event on each Redis, reduced to the facts that a comparison needs, and the
//! rules by which two such results are compared.
//!
//! [`Found`] wraps the fate in one version. A [`Turn`] says how the two versions compare, and turns
//! sort with the worst first.

use super::{Change, Found, OpenQuestion, Turn};
use crate::{
    Reported, Standing, Verdict,
    doubt::Doubt,
    finding::{Basis, Finding, Severity},
    limits::LIMIT_NOT_MEASURED,
    rule_ids, survival,
};
use redis_conformance_manifest::{
    Place,
    applications::{Use, UseOrigin},
};
use redis_conformance_observation::{
    events::{Event, EventNeeds, FilledResource, MasterFault, PodReplacement},
    observation::ConnectionOutcome,
};
use std::collections::BTreeMap;

/// Identifies one event on one Redis, so that its results in both versions can be matched.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EventKey {
    /// The workload, such as `StatefulSet shop/redis`.
    pub(super) redis: String,
    container: String,
    /// The event in words, such as `pod deleted`.
    pub(super) event: String,
}

/// A client, and the setting that configures one of its connections.
type ClientAndSetting = (String, String);

/// The result of one event on one Redis in one version, with its reasons.
#[derive(Clone)]
pub(super) struct ComparedEvent {
    pub(super) key: EventKey,
    pub(super) event: Event,
    pub(super) result: Found,
    /// The reasons for the result, as the report shows them.
    pub(super) reasons: Vec<String>,
    /// The first line of the manifests that a cause points to.
    pub(super) place: Option<Place>,
    /// The event's findings, as indices into the findings of the verdict.
    pub(super) finding_indices: Vec<usize>,
    /// The ids of the event's findings that are errors.
    pub(super) error_ids: Vec<String>,
    /// The ids of the event's warnings that the run proved, rather than predicted.
    pub(super) observed_warning_ids: Vec<String>,
    /// For each connection, whether every attempt worked. Untested connections are missing.
    pub(super) connection_works: BTreeMap<ClientAndSetting, bool>,
    /// For each worker, whether it listens to Redis again; `None` if it was not tested. A worker is
    /// an application of the manifests that ran during the event.
    pub(super) worker_listens: BTreeMap<String, Option<bool>>,
    /// Whether one of the findings says that something was not tested.
    pub(super) has_untested_finding: bool,
    /// Why the writes may be lost in another run, although this run kept them. A race that the user
    /// has accepted is no such reason.
    pub(super) doubt: Option<Doubt>,
    /// Whether one of the findings is a race that can lose writes. A predicted race counts too.
    has_race: bool,
    /// Whether all writes from before the event were lost.
    lost_everything: bool,
    /// Whether the run showed that no volume keeps the data.
    lacks_volume: bool,
    /// The container's memory limit in bytes, if a full Redis outgrows it.
    outgrown_limit: Option<u64>,
    /// Whether writes that were made during the event are lost.
    pub(super) loses_in_flight: bool,
    /// Whether Redis did not start at all, so that no event was tried.
    pub(super) never_started: bool,
    /// Whether the user has accepted every finding that the run proved, and no error is left.
    pub(super) is_accepted: bool,
    /// Whether the user has declared the Redis a cache.
    pub(super) is_declared_cache: bool,
    /// Whether not every Redis is tested with this event: it needs several pods or a backup to
    /// restore, or runs only on request.
    pub(super) is_optional: bool,
    /// Whether the event is optional and does not fit this Redis, as a failover does not fit a
    /// single pod. It could not be tried, although other events of this Redis were.
    pub(super) is_inapplicable: bool,
    /// Whether one of its findings rests on a guess.
    has_guess: bool,
    /// The subjects of its errors.
    failing_subjects: Vec<String>,
    /// Becomes [`Change::question`]. The comparison with the base sets it.
    question: Option<OpenQuestion>,
}

impl ComparedEvent {
    /// Whether the event replaces the pods by the workload's update strategy.
    pub(super) fn is_rollout(&self) -> bool {
        self.event.traits().replacement == Some(PodReplacement::ByStrategy)
    }

    fn fills_memory(&self) -> bool {
        self.event.traits().fills == Some(FilledResource::Memory)
    }

    fn evicts(&self) -> bool {
        self.has_observed_warning(rule_ids::EVICTION_DROPS_DATA)
    }

    /// Returns the name of the Redis if this event has shown that no volume keeps its data.
    pub(super) fn redis_without_volume(&self) -> Option<String> {
        (self.event == Event::PodDeleted && self.lacks_volume).then(|| self.key.redis.clone())
    }

    /// Corrects the `turn` of an event that only the change brings up. `old_results` are the other
    /// results of the base, and `without_volume` names each Redis of the change that has no volume.
    ///
    /// A base without a memory bound is never full, and evicts nothing. If a volume keeps the data
    /// in either version, eviction is a new harm in place of unbounded growth.
    pub(super) fn adjust_for_new_event(
        &mut self,
        turn: Turn,
        old_results: &[Self],
        without_volume: &[String],
    ) -> Turn {
        let of_same_redis = || old_results.iter().filter(|old| old.key.redis == self.key.redis);
        let stays_temporary = without_volume.contains(&self.key.redis)
            && of_same_redis().any(|old| old.redis_without_volume().is_some());
        let starts_to_lose = turn == Turn::NewAndBad
            && self.fills_memory()
            && self.result == Found::Fate(survival::Fate::Loses);
        if starts_to_lose && of_same_redis().next().is_some() && !stays_temporary {
            self.question = self.evicts().then_some(OpenQuestion::NewEviction);
            Turn::Unknown
        } else {
            turn
        }
    }

    /// Returns `result`, except that a declared cache that loses writes counts as keeping them.
    pub(super) fn ignoring_cache_loss(&self, result: Found) -> Found {
        if self.is_declared_cache && result == Found::Fate(survival::Fate::Loses) {
            Found::Fate(survival::Fate::Keeps)
        } else {
            result
        }
    }

    /// Whether a replica took over and clients followed it.
    pub(super) fn shows_working_failover(&self) -> bool {
        self.event.traits().master_fault == Some(MasterFault::Down)
            && self.result == Found::Fate(survival::Fate::Keeps)
            && self.error_ids.is_empty()
    }

    /// Whether the writes may have been kept only by luck, for a reason that the base (`old`) does
    /// not have. That does not matter for a declared cache.
    pub(super) fn has_new_doubt(&self, old: Option<&Self>) -> bool {
        // A base that did not start could not show a race, so it is assumed to have had one.
        let base_may_have_race = old
            .is_some_and(|old| old.doubt == Some(Doubt::Race) || old.has_race || old.never_started);
        match self.doubt {
            None => false,
            Some(Doubt::Race) if base_may_have_race => false,
            Some(_) => !self.is_declared_cache,
        }
    }

    fn has_observed_race(&self) -> bool {
        self.error_ids
            .iter()
            .chain(&self.observed_warning_ids)
            .any(|id| rule_ids::RACES.contains(&id.as_str()))
    }

    fn has_observed_warning(&self, rule_id: &str) -> bool {
        self.observed_warning_ids.iter().any(|id| id == rule_id)
    }

    /// Compares this result with that of the base. `old` is `None` if the base has none.
    /// `has_new_error` says whether this result has an error that the base does not have.
    pub(super) fn compare_with(&mut self, old: Option<&Self>, has_new_error: bool) -> Turn {
        let mut turn = self.turn_by_fate_and_errors(old.map(|old| old.result), has_new_error);
        if let Some(old) = old {
            turn = self.adjust_for_causes(turn, old);
        }
        turn = self.discount_luck(turn, old);

        // The workers can only make the turn worse: `min` picks the worse of two turns.
        match self.turn_of_workers(old) {
            Some(workers_turn) if turn != Turn::Accepted => workers_turn.min(turn),
            _ => turn,
        }
    }

    /// Corrects `turn` for differences that the fates do not show.
    fn adjust_for_causes(&mut self, mut turn: Turn, old: &Self) -> Turn {
        let traits = self.event.traits();

        // A master that is cut off from the others goes on taking writes for seconds. So if the run
        // shows a cause of loss at that event only in the change, that is not an accident of
        // timing, and the change is worse even though the fates are equal.
        let has_new_cause =
            old.observed_warning_ids.is_empty() && !self.observed_warning_ids.is_empty();
        let loses_when_isolated =
            traits.master_fault == Some(MasterFault::Isolated) && has_new_cause;
        if turn == Turn::Same && !self.is_declared_cache && loses_when_isolated {
            turn = Turn::Worse;
        }

        // Suppose that the base is OOM-killed when its memory fills, and the change makes Redis
        // evict keys instead. One harm then replaces another, and only the user can rank them.
        let errors_are_fixed = self.error_ids.is_empty() && !old.error_ids.is_empty();
        let starts_to_evict = self.evicts() && !old.evicts();
        // Whether the kill costs the base its last writes is luck, and excuses no eviction.
        let is_new_harm = turn == Turn::Worse || (turn == Turn::AsBad && !old.lost_everything);
        if errors_are_fixed && starts_to_evict && is_new_harm {
            self.question = Some(OpenQuestion::NewEviction);
            turn = Turn::Unknown;
        }

        // Both versions lose writes, but `appendfsync no` puts more at risk than `everysec`.
        let syncs_less_often = self.has_observed_warning(rule_ids::APPENDFSYNC_NO)
            && old.has_observed_warning(rule_ids::APPENDFSYNC_EVERYSEC);
        if turn == Turn::AsBad && syncs_less_often {
            turn = Turn::Worse;
        }

        // Both versions are OOM-killed when they are full, but the base holds more data until then.
        // A better fate after the kill is luck.
        let limits = self.outgrown_limit.zip(old.outgrown_limit);
        if matches!(turn, Turn::AsBad | Turn::Better) && limits.is_some_and(|(new, old)| new < old)
        {
            turn = Turn::Worse;
        }

        let has_lost_connection = self.connection_works.iter().any(|(connection, works)| {
            !works && old.connection_works.get(connection) == Some(&true)
        });
        if matches!(turn, Turn::Accepted | Turn::Worse) || !has_lost_connection {
            return turn;
        }
        // A connection that its client certainly uses fails with an error.
        let has_new_failure =
            self.failing_subjects.iter().any(|subject| !old.failing_subjects.contains(subject));
        if self.has_guess && !has_new_failure {
            self.question = Some(OpenQuestion::GuessedConnection);
            return Turn::Unknown;
        }
        Turn::Worse
    }

    /// Corrects a good `turn` that may be due to a lucky run. Luck does not count as an
    /// improvement.
    fn discount_luck(&self, turn: Turn, old: Option<&Self>) -> Turn {
        let may_be_lucky = self.doubt == Some(Doubt::Race) && !self.is_declared_cache;
        match turn {
            // The base lost a race. The change has a race too, and may merely have won it this
            // time.
            Turn::Better if may_be_lucky && old.is_some_and(Self::has_observed_race) => Turn::AsBad,
            // Even an unlucky run could not be worse than a base that lost everything.
            Turn::Better if old.is_some_and(|old| old.lost_everything) => turn,
            Turn::Same | Turn::Better | Turn::New if self.has_new_doubt(old) => Turn::Unknown,
            _ => turn,
        }
    }

    /// Returns `Worse` if a worker listened again after the event in the base and no longer does,
    /// and `Unknown` if a worker was not tested. Returns `None` if the workers do not affect the
    /// comparison.
    fn turn_of_workers(&self, old: Option<&Self>) -> Option<Turn> {
        let listened_before: Vec<&String> = old
            .iter()
            .flat_map(|old| &old.worker_listens)
            .filter(|(_, listens)| **listens == Some(true))
            .map(|(name, _)| name)
            .collect();
        let any_stopped_listening =
            listened_before.iter().any(|name| self.worker_listens.get(*name) == Some(&Some(false)));
        if any_stopped_listening {
            return Some(Turn::Worse);
        }

        // Each of these may hide a worker that no longer listens.
        let has_newly_untested_worker =
            listened_before.iter().any(|name| self.worker_listens.get(*name) == Some(&None));
        let no_worker_is_tested_now =
            !listened_before.is_empty() && self.worker_listens.values().all(Option::is_none);
        let is_partly_untested = self.has_untested_finding && !self.worker_listens.is_empty();
        if has_newly_untested_worker || no_worker_is_tested_now || is_partly_untested {
            return Some(Turn::Unknown);
        }
        None
    }

    /// Combines this result with the base's result `before` into one entry of the comparison.
    /// `findings` holds indices into the findings of the whole comparison.
    pub(super) fn into_change(
        self,
        system: &str,
        before: Option<Found>,
        turn: Turn,
        findings: Vec<usize>,
    ) -> Change {
        Change {
            system: system.to_owned(),
            subject: self.key.redis,
            what: self.key.event,
            event: Some(self.event),
            before,
            after: Some(self.result),
            turn,
            why: self.reasons,
            place: self.place,
            findings,
            is_predicted_loss: false,
            question: self.question,
        }
    }

    /// Compares the fate in the base (`before`) with the fate in the change. An error among the
    /// findings may overrule the fates.
    fn turn_by_fate_and_errors(&self, before: Option<Found>, has_new_error: bool) -> Turn {
        // An improvement always counts. Otherwise the lost writes of a cache are ignored.
        let turn = match Turn::between(before, Some(self.result)) {
            Turn::Better => Turn::Better,
            _ => Turn::between(
                before.map(|before| self.ignoring_cache_loss(before)),
                Some(self.ignoring_cache_loss(self.result)),
            ),
        };
        if self.is_accepted {
            return Turn::Accepted;
        }

        if self.error_ids.is_empty() {
            // When a pod is force-deleted, the old Redis races to save before the new one starts.
            // If that race is the only cause, the base may simply have been lucky, so the change
            // does not count as worse.
            let is_race = self.event.traits().replacement == Some(PodReplacement::Forced)
                && self.observed_warning_ids == [rule_ids::PODS_OVERLAP];
            return if turn == Turn::Worse && is_race { Turn::AsBad } else { turn };
        }

        if has_new_error {
            // A base that was not tried or did not start could not show the error.
            let base_could_hide_error = matches!(
                before,
                Some(Found::Fate(survival::Fate::NotTried | survival::Fate::NeverStarts))
            );
            if !base_could_hide_error {
                return Turn::Worse;
            }

            // A result with an error may be better than a base that never starts. But it cannot be
            // called better than a base that was not tried.
            let base_was_not_tried = before.is_none_or(Found::is_unknown);
            return if turn == Turn::Better && base_was_not_tried { Turn::Unknown } else { turn };
        }

        // From here on, the base has all the errors that the change has.
        //
        // Events that run only on request push Redis to a limit, such as a full volume. With the
        // same error, timing decides whether it recovers, so a worse fate is no regression.
        if turn == Turn::Worse && self.event.is_opt_in() {
            return Turn::AsBad;
        }
        match before {
            None => Turn::NewAndBad,
            Some(before) if before == self.result => Turn::AsBad,
            Some(_) => turn,
        }
    }
}

/// Returns the result of each event on each Redis of a verdict.
pub(super) fn event_results(verdict: &Verdict) -> Vec<ComparedEvent> {
    let mut results = Vec::new();
    let all_findings = verdict.findings();
    for redis in verdict.survivals() {
        for (event, result) in &redis.results {
            results.push(summarize(&redis, *event, result, &all_findings));
        }
    }
    results
}

fn shows_missing_volume(finding: &Finding) -> bool {
    let ids = [rule_ids::DATA_ON_NO_VOLUME, rule_ids::DATA_ON_TEMPORARY_VOLUME];
    finding.basis == Basis::Observed && ids.contains(&finding.id.as_str())
}

/// Reduces the result of one event to the facts that a comparison needs. `all_findings` holds the
/// findings of the whole verdict.
fn summarize(
    redis: &survival::Survivals<'_>,
    event: Event,
    result: &survival::Outcome<'_>,
    all_findings: &[Reported],
) -> ComparedEvent {
    let finding_indices = result.relevant_finding_indices(all_findings);
    let findings: Vec<&Finding> =
        finding_indices.iter().map(|&index| &all_findings[index].finding).collect();
    let proven_findings: Vec<&Finding> =
        findings.iter().copied().filter(|finding| finding.basis == Basis::Observed).collect();
    let error_ids = ids_with_severity(&findings, Severity::Error);
    let all_proven_are_accepted = proven_findings.iter().all(|finding| finding.accepted.is_some());
    let is_accepted =
        !proven_findings.is_empty() && all_proven_are_accepted && error_ids.is_empty();

    let is_race_accepted =
        findings.iter().any(|finding| is_race(finding) && finding.accepted.is_some());
    let doubt = match result.worst.doubt() {
        Some(Doubt::Race) if is_race_accepted => None,
        doubt => doubt,
    };

    // `Broken` means that the test itself failed, for example because the machine stalled. Such a
    // result says nothing about the change, so it counts as not tried.
    let is_test_broken = result.standing == Standing::Broken;
    let stall_evidence = if is_test_broken { result.details.stalled.as_deref() } else { None };
    let reason_from_run = result.worst.reason.as_deref().or(stall_evidence).map(str::to_owned);
    let reason = reason_from_run.or_else(|| doubt.map(|doubt| result.worst.describe_doubt(doubt)));
    let causes = collect_causes(result, &findings, doubt);

    let is_optional = event.spec().needs.requires_several_pods()
        || event.is_opt_in()
        || event.spec().needs == EventNeeds::Restore;
    let any_tried = redis.results.values().any(|other| other.fate != survival::Fate::NotTried);
    // Standings sort with the best first. Up to `NotProven`, an event was not tried because it
    // cannot run here. The later ones mean that it was skipped on purpose, broke or failed.
    let cannot_run =
        result.fate == survival::Fate::NotTried && result.standing <= Standing::NotProven;

    let runs_out_of_memory = error_ids.iter().any(|id| id == rule_ids::OUT_OF_MEMORY);
    let capacity = result.details.capacity.as_ref();
    let memory_limit = capacity.and_then(|capacity| capacity.memory_limit_bytes);

    let purpose = result.details.purpose.as_ref();
    let workers = result.details.workers.iter();
    ComparedEvent {
        key: EventKey {
            redis: redis.redis.to_owned(),
            container: redis.container.to_owned(),
            event: event.words(),
        },
        event,
        result: Found::Fate(if is_test_broken { survival::Fate::NotTried } else { result.fate }),
        reasons: causes.iter().map(ToString::to_string).chain(reason).collect(),
        place: causes.into_iter().find_map(|cause| cause.place),
        finding_indices,
        error_ids,
        observed_warning_ids: ids_with_severity(&proven_findings, Severity::Warning),
        connection_works: connection_results(&result.details),
        worker_listens: workers
            .map(|worker| (worker.workload.clone(), worker.listens.is_listening_again()))
            .collect(),
        has_untested_finding: findings.iter().any(|finding| finding.severity == Severity::Untested),
        doubt,
        has_race: findings.iter().copied().any(is_race),
        lacks_volume: result.worst.details.findings.iter().any(shows_missing_volume),
        lost_everything: result.worst.lost > 0 && result.worst.lost >= result.worst.acknowledged,
        outgrown_limit: if runs_out_of_memory { memory_limit } else { None },
        loses_in_flight: result.worst.lost_in_flight().is_some(),
        never_started: result.fate == survival::Fate::NeverStarts && result.worst.acknowledged == 0,
        is_accepted,
        is_declared_cache: purpose.is_some_and(|purpose| {
            purpose.kind == Use::Cache && purpose.origin == UseOrigin::Stated
        }),
        is_optional,
        is_inapplicable: is_optional && any_tried && cannot_run,
        has_guess: findings.iter().any(|finding| finding.assumes.is_some()),
        failing_subjects: subjects_of_errors(&findings),
        question: None,
    }
}

fn is_race(finding: &Finding) -> bool {
    rule_ids::RACES.contains(&finding.id.as_str())
}

fn subjects_of_errors(findings: &[&Finding]) -> Vec<String> {
    let errors = findings.iter().filter(|finding| finding.severity == Severity::Error);
    errors.map(|finding| finding.subject.clone()).collect()
}

fn ids_with_severity(findings: &[&Finding], severity: Severity) -> Vec<String> {
    findings
        .iter()
        .filter(|finding| finding.severity == severity)
        .map(|finding| finding.id.clone())
        .collect()
}

/// Returns the causes of a result. If it has none, its errors serve as causes. So do its findings
/// about untested things, unless the result already says why the event was not tried, or the
/// finding only repeats the `doubt`.
fn collect_causes(
    result: &survival::Outcome<'_>,
    findings: &[&Finding],
    doubt: Option<Doubt>,
) -> Vec<survival::Cause> {
    if !result.worst.causes.is_empty() {
        return result.worst.causes.clone();
    }

    let mut causes = Vec::new();
    for finding in findings {
        let repeats_doubt = doubt.is_some() && finding.id == LIMIT_NOT_MEASURED;
        let is_cause = match finding.severity {
            Severity::Error => true,
            Severity::Untested => result.worst.reason.is_none() && !repeats_doubt,
            Severity::Warning => false,
        };
        if is_cause {
            causes
                .push(survival::Cause { text: finding.text.clone(), place: finding.place.clone() });
        }
    }
    causes
}

/// Returns, for each tested connection, whether all its attempts worked.
fn connection_results(details: &survival::Details) -> BTreeMap<ClientAndSetting, bool> {
    let mut connections = BTreeMap::new();
    for attempt in &details.connections {
        let was_tested = attempt.result == ConnectionOutcome::Works || attempt.result.fails();
        if !was_tested {
            continue;
        }
        for client in &attempt.clients {
            let connection = (client.clone(), attempt.setting.clone());
            let always_worked = connections.entry(connection).or_insert(true);
            *always_worked &= !attempt.result.fails();
        }
    }
    connections
}
