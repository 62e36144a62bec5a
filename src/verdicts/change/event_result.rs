//! The result of each event on each Redis, reduced to the facts that a comparison needs, and the
//! rules by which two such results are compared.

use super::{Change, Found, Turn};
use crate::{
    manifest::{
        Place,
        applications::{Use, UseOrigin},
    },
    survival::{
        Event,
        events::{EventNeeds, Fills, MasterFault, PodReplacement},
        observation::ConnectionOutcome,
    },
    verdicts::{
        Reported, Standing, Verdict,
        doubt::Doubt,
        finding::{Basis, Finding, Severity},
        rule_ids, survival,
    },
};
use std::collections::BTreeMap;

/// Identifies the same result in both versions.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EventKey {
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
    pub(super) why: Vec<String>,
    pub(super) place: Option<Place>,
    /// Indices into the findings of its verdict.
    pub(super) findings: Vec<usize>,
    /// The ids of the errors among them.
    pub(super) errors: Vec<String>,
    /// The ids of the warnings among them that the run proved.
    pub(super) observed: Vec<String>,
    /// Whether every attempt of each connection worked. Untested connections are missing.
    pub(super) connections: BTreeMap<ClientAndSetting, bool>,
    /// Whether each application listens again; `None` if it was not tested.
    pub(super) workers: BTreeMap<String, Option<bool>>,
    /// One of the findings says that something was not tested.
    pub(super) untested: bool,
    /// Why the kept writes prove nothing, unless the user has accepted that.
    pub(super) doubt: Option<Doubt>,
    /// A race that can lose writes is among its findings, if only as a prediction.
    has_race: bool,
    /// No write from before the event was kept.
    lost_everything: bool,
    /// Redis did not start at all, so no event was tried.
    pub(super) unstarted: bool,
    /// The user has accepted every finding that the run proved.
    pub(super) accepted: bool,
    /// The user has declared the Redis a cache.
    pub(super) may_lose_data: bool,
    /// The event exists only for deployments with several pods, or runs only on request.
    pub(super) optional: bool,
    /// It is optional and cannot be tried here, unlike other events of this Redis.
    pub(super) inapplicable: bool,
}

impl ComparedEvent {
    /// Whether the event replaces the pods by the workload's update strategy.
    pub(super) fn is_rollout(&self) -> bool {
        self.event.traits().replacement == Some(PodReplacement::ByStrategy)
    }

    /// Adjusts a result to the use of this Redis: a cache that loses writes counts as keeping them.
    pub(super) fn for_use(&self, found: Found) -> Found {
        if self.may_lose_data && found == Found::Fate(survival::Fate::Loses) {
            Found::Fate(survival::Fate::Keeps)
        } else {
            found
        }
    }

    /// Whether a replica took over and clients followed it.
    pub(super) fn fails_over(&self) -> bool {
        self.event.traits().master == Some(MasterFault::Down)
            && self.result == Found::Fate(survival::Fate::Keeps)
            && self.errors.is_empty()
    }

    /// Whether its data matters, and is in doubt for a reason that the base does not have.
    pub(super) fn has_new_doubt(&self, old: Option<&Self>) -> bool {
        // A base that did not start could not show its race.
        let is_old_race =
            old.is_some_and(|old| old.doubt == Some(Doubt::Race) || old.has_race || old.unstarted);
        match self.doubt {
            None => false,
            Some(Doubt::Race) if is_old_race => false,
            Some(_) => !self.may_lose_data,
        }
    }

    fn lost_race(&self) -> bool {
        self.errors.iter().chain(&self.observed).any(|id| rule_ids::RACES.contains(&id.as_str()))
    }

    fn has_observed(&self, rule_id: &str) -> bool {
        self.observed.iter().any(|id| id == rule_id)
    }

    /// Compares this result with that of the base. `old` is `None` if the base has none.
    pub(super) fn compare_with(&self, old: Option<&Self>, has_new_error: bool) -> Turn {
        let mut turn = self.turn_by_fate_and_errors(old.map(|old| old.result), has_new_error);
        if let Some(old) = old {
            turn = self.adjust_for_causes(turn, old);
        }
        turn = self.without_luck(turn, old);

        match self.turn_of_workers(old) {
            Some(workers_turn) if turn != Turn::Accepted => workers_turn.min(turn),
            _ => turn,
        }
    }

    /// Corrects `turn` for differences that the fates do not show.
    fn adjust_for_causes(&self, mut turn: Turn, old: &Self) -> Turn {
        let traits = self.event.traits();

        // An isolated master gets writes for seconds, so a new cause of loss there is no accident
        // of timing.
        let has_new_cause = old.observed.is_empty() && !self.observed.is_empty();
        let loses_when_isolated = traits.master == Some(MasterFault::Isolated) && has_new_cause;
        if turn == Turn::Same && !self.may_lose_data && loses_when_isolated {
            turn = Turn::Worse;
        }

        // A Redis that was killed at a limit never got as far as evicting.
        let errors_are_fixed = self.errors.is_empty() && !old.errors.is_empty();
        if turn == Turn::Worse && traits.fills == Some(Fills::Memory) && errors_are_fixed {
            turn = Turn::Better;
        }

        let syncs_less = self.has_observed(rule_ids::APPENDFSYNC_NO)
            && old.has_observed(rule_ids::APPENDFSYNC_EVERYSEC);
        if turn == Turn::AsBad && syncs_less {
            turn = Turn::Worse;
        }

        let breaks_connection = self
            .connections
            .iter()
            .any(|(connection, works)| !works && old.connections.get(connection) == Some(&true));
        if turn != Turn::Accepted && breaks_connection {
            turn = Turn::Worse;
        }
        turn
    }

    /// A lucky run does not count as an improvement.
    fn without_luck(&self, turn: Turn, old: Option<&Self>) -> Turn {
        let is_lucky = self.doubt == Some(Doubt::Race) && !self.may_lose_data;
        match turn {
            Turn::Better if is_lucky && old.is_some_and(Self::lost_race) => Turn::AsBad,
            // An unlucky run would be no worse than that.
            Turn::Better if old.is_some_and(|old| old.lost_everything) => turn,
            Turn::Same | Turn::Better | Turn::New if self.has_new_doubt(old) => Turn::Unknown,
            _ => turn,
        }
    }

    /// Worse if a worker that listened again in the base no longer does, and unknown if a worker
    /// was not tested. `None` if the workers do not affect the comparison.
    fn turn_of_workers(&self, old: Option<&Self>) -> Option<Turn> {
        let listened_before: Vec<&String> = old
            .iter()
            .flat_map(|old| &old.workers)
            .filter(|(_, listens)| **listens == Some(true))
            .map(|(name, _)| name)
            .collect();
        let any_is_now = |state: Option<bool>| {
            listened_before.iter().any(|name| self.workers.get(*name) == Some(&state))
        };
        if any_is_now(Some(false)) {
            return Some(Turn::Worse);
        }

        let has_none_left =
            !listened_before.is_empty() && self.workers.values().all(Option::is_none);
        let is_partly_untested = self.untested && !self.workers.is_empty();
        if any_is_now(None) || has_none_left || is_partly_untested {
            return Some(Turn::Unknown);
        }
        None
    }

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
            before,
            after: Some(self.result),
            turn,
            why: self.why,
            place: self.place,
            findings,
        }
    }

    /// Compares the fates. An error among the findings may overrule them.
    fn turn_by_fate_and_errors(&self, before: Option<Found>, has_new_error: bool) -> Turn {
        let turn = match Turn::between(before, Some(self.result)) {
            Turn::Better => Turn::Better,
            _ => Turn::between(
                before.map(|before| self.for_use(before)),
                Some(self.for_use(self.result)),
            ),
        };
        if self.accepted {
            return Turn::Accepted;
        }

        if self.errors.is_empty() {
            // Whether the old Redis saves before a force-deleted pod is replaced is a race.
            let is_race = self.event.traits().replacement == Some(PodReplacement::Forced)
                && self.observed == [rule_ids::PODS_OVERLAP];
            return if turn == Turn::Worse && is_race { Turn::AsBad } else { turn };
        }

        if has_new_error {
            // A base that was not tried or did not start could not show the error.
            let was_hidden = matches!(
                before,
                Some(Found::Fate(survival::Fate::NotTried | survival::Fate::NeverStarts))
            );
            if !was_hidden {
                return Turn::Worse;
            }
            let base_is_unknown = before.and_then(Found::rank).is_none();
            return if turn == Turn::Better && base_is_unknown { Turn::Unknown } else { turn };
        }

        // Whether a Redis comes back from the same error at a limit is a matter of timing.
        if turn == Turn::Worse && self.event.is_on_request() {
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
    let reported = verdict.findings();
    for redis in verdict.survivals() {
        for (event, result) in &redis.results {
            results.push(summarize(&redis, *event, result, &reported));
        }
    }
    results
}

/// Reduces the result of one event. `reported` holds all findings of the verdict.
fn summarize(
    redis: &survival::Survivals<'_>,
    event: Event,
    result: &survival::Outcome<'_>,
    reported: &[Reported],
) -> ComparedEvent {
    let indices = result.explained_by(reported);
    let findings: Vec<&Finding> = indices.iter().map(|&index| &reported[index].finding).collect();
    let proven: Vec<&Finding> =
        findings.iter().copied().filter(|finding| finding.basis == Basis::Observed).collect();
    let errors = ids_with_severity(&findings, Severity::Error);
    let all_proven_are_accepted = proven.iter().all(|finding| finding.accepted.is_some());
    let accepted = !proven.is_empty() && all_proven_are_accepted && errors.is_empty();

    let is_race_accepted =
        findings.iter().any(|finding| is_race(finding) && finding.accepted.is_some());
    let doubt = match result.worst.doubt() {
        Some(Doubt::Race) if is_race_accepted => None,
        doubt => doubt,
    };

    // The result of a stalled machine says nothing about the change.
    let is_broken = result.standing == Standing::Broken;
    let stall = if is_broken { result.details.stalled.as_deref() } else { None };
    let reason = result.reason.or(stall).map(str::to_owned);
    let reason = reason.or(doubt.map(|doubt| doubt.to_string()));
    let causes = collect_causes(redis, result, &findings);

    let optional = event.spec().needs.has_several_pods()
        || event.is_on_request()
        || event.spec().needs == EventNeeds::Restore;
    let any_tried = redis.results.values().any(|other| other.fate != survival::Fate::NotTried);
    let cannot_run =
        result.fate == survival::Fate::NotTried && result.standing <= Standing::NotProven;

    let purpose = result.details.purpose.as_ref();
    let workers = result.details.workers.iter();
    ComparedEvent {
        key: EventKey {
            redis: redis.redis.to_owned(),
            container: redis.container.to_owned(),
            event: event.words(),
        },
        event,
        result: Found::Fate(if is_broken { survival::Fate::NotTried } else { result.fate }),
        why: causes.iter().map(ToString::to_string).chain(reason).collect(),
        place: causes.into_iter().find_map(|cause| cause.place),
        findings: indices,
        errors,
        observed: ids_with_severity(&proven, Severity::Warning),
        connections: connection_results(&result.details),
        workers: workers
            .map(|worker| (worker.workload.clone(), worker.listens.verdict()))
            .collect(),
        untested: findings.iter().any(|finding| finding.severity == Severity::Untested),
        doubt,
        has_race: findings.iter().copied().any(is_race),
        lost_everything: result.lost > 0 && result.lost >= result.acknowledged,
        unstarted: result.fate == survival::Fate::NeverStarts && result.acknowledged == 0,
        accepted,
        may_lose_data: purpose.is_some_and(|purpose| {
            purpose.kind == Use::Cache && purpose.origin == UseOrigin::Stated
        }),
        optional,
        inapplicable: optional && any_tried && cannot_run,
    }
}

fn is_race(finding: &Finding) -> bool {
    rule_ids::RACES.contains(&finding.id.as_str())
}

fn ids_with_severity(findings: &[&Finding], severity: Severity) -> Vec<String> {
    findings
        .iter()
        .filter(|finding| finding.severity == severity)
        .map(|finding| finding.id.clone())
        .collect()
}

/// Returns the causes of a result. If it has none, its serious findings serve as causes.
fn collect_causes(
    redis: &survival::Survivals<'_>,
    result: &survival::Outcome<'_>,
    findings: &[&Finding],
) -> Vec<survival::Cause> {
    if !result.causes.is_empty() {
        return result.causes.iter().map(|&index| redis.causes[index].clone()).collect();
    }

    let mut causes = Vec::new();
    for finding in findings {
        let replaces_reason = finding.severity > Severity::Warning && result.reason.is_none();
        if replaces_reason || finding.severity == Severity::Error {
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
