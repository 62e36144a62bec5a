//! Compares the base with the change, event by event, and judges the upgrade from one to the other.
//!
//! An upgrade applies the change to a running base.

use super::{
    Change, Changes, Found, Turn,
    event_result::{ComparedEvent, EventKey, event_results},
};
use crate::{Reported, Verdict, finding::Finding, rule_ids};
use redis_conformance_observation::result::{Fate, OLD_MANIFESTS_DO_NOT_RUN};
use std::collections::BTreeMap;

/// The Redis workloads that each version has results for.
struct RedisNames {
    before: Vec<String>,
    after: Vec<String>,
}

impl RedisNames {
    /// Renames the Redis in the results of the base, if each version has exactly one Redis. The two
    /// are then taken to be the same Redis, even if their names differ.
    fn follow_rename(&self, old_results: &mut [ComparedEvent]) {
        if let ([old_name], [new_name]) = (self.before.as_slice(), self.after.as_slice()) {
            for old in old_results.iter_mut().filter(|old| old.key.redis == *old_name) {
                old.key.redis.clone_from(new_name);
            }
        }
    }

    /// Whether `new` has an error that the same Redis has at no event of the base.
    fn has_new_error(&self, new: &ComparedEvent, old_results: &[ComparedEvent]) -> bool {
        let mut known_errors: Vec<&String> = Vec::new();
        for old in old_results {
            // If only the base has the old Redis and only the change has the new one, they may be
            // the same under two names. The errors of the old one are then not new.
            let may_be_renamed =
                !self.after.contains(&old.key.redis) && !self.before.contains(&new.key.redis);
            if old.key.redis == new.key.redis || may_be_renamed {
                known_errors.extend(&old.error_ids);
            }
        }
        new.error_ids.iter().any(|id| !known_errors.contains(&id))
    }
}

fn redis_names(results: &[ComparedEvent]) -> Vec<String> {
    let mut names: Vec<String> = results.iter().map(|result| result.key.redis.clone()).collect();
    names.dedup();
    names
}

impl Change {
    fn key(&self) -> [String; 3] {
        [self.system.clone(), self.subject.clone(), self.what.clone()]
    }
}

impl Changes {
    /// Compares the events and findings of two verdicts. `add_guarantees` compares their
    /// guarantees.
    pub fn add_events(&mut self, system: &str, before: &Verdict, after: &Verdict) {
        let mut old_results = event_results(before);
        let new_results = event_results(after);
        let names =
            RedisNames { before: redis_names(&old_results), after: redis_names(&new_results) };
        names.follow_rename(&mut old_results);

        let finding_indices = self.add_findings(after);
        self.mark_old_findings(&finding_indices, before);
        self.note_compose(system, [before, after]);

        // Each result of the change takes its counterpart out of this map. The results that remain
        // are those that only the base has.
        let mut unmatched_old: BTreeMap<&EventKey, &ComparedEvent> = old_results
            .iter()
            .filter(|old| !old.is_inapplicable)
            .map(|old| (&old.key, old))
            .collect();
        let without_volume: Vec<_> =
            new_results.iter().filter_map(ComparedEvent::redis_without_volume).collect();
        for mut new in new_results {
            if !new.is_inapplicable {
                let old = unmatched_old.remove(&new.key);
                let has_new_error = names.has_new_error(&new, &old_results);
                let turn = new.compare_with(old, has_new_error);
                let turn = new.adjust_for_new_event(turn, &old_results, &without_volume);
                self.add_compared_event(system, old, new, turn, &finding_indices);
                continue;
            }

            // The event does not apply to the change. If it showed a working failover in the base,
            // that result stays unmatched, and counts as worse below.
            let base_failed_over =
                unmatched_old.get(&new.key).is_some_and(|old| old.shows_working_failover());
            if !base_failed_over {
                unmatched_old.remove(&new.key);
                self.remarks.push(format!(
                    "{} in {system}: {} was not tested: {}",
                    new.key.redis,
                    new.key.event,
                    new.reasons.join("; ")
                ));
            }
        }

        for old in unmatched_old.into_values() {
            self.add_missing_event(system, old, &names);
        }
    }

    /// Records one compared event. `finding_indices` maps the index of a finding in the new verdict
    /// to its index in `self.findings`.
    fn add_compared_event(
        &mut self,
        system: &str,
        old: Option<&ComparedEvent>,
        new: ComparedEvent,
        mut turn: Turn,
        finding_indices: &[usize],
    ) {
        let mut findings: Vec<usize> =
            new.finding_indices.iter().map(|index| finding_indices[*index]).collect();

        // If Redis starts in neither version, the result is bad but not worse, and would pass. But
        // nothing has tested the change, so the result is unknown instead.
        if new.never_started && Turn::BAD_BUT_NOT_WORSE.contains(&turn) {
            let not_started_index = self.add_not_started_finding(system, &new, &findings);
            findings.push(not_started_index);
            turn = Turn::Unknown;
        }

        let before = old.map(|old| old.result);
        self.add_event_result(system, new, before, turn, findings);
    }

    fn add_event_result(
        &mut self,
        system: &str,
        new: ComparedEvent,
        before: Option<Found>,
        turn: Turn,
        findings: Vec<usize>,
    ) {
        let loses_in_flight = new.loses_in_flight;
        let change = new.into_change(system, before, turn, findings);
        if loses_in_flight {
            self.losing_in_flight.insert(change.key());
        }
        self.changes.push(change);
    }

    /// Whether the change loses writes that were made during the event of this result.
    pub fn loses_in_flight(&self, change: &Change) -> bool {
        self.losing_in_flight.contains(&change.key())
    }

    /// Records an event that only the base has a result for.
    ///
    /// If the Redis is still there and the event merely no longer fits it, that is only a remark.
    /// But a lost failover is worse, as when the change removes all replicas. In any other case the
    /// result counts as gone.
    fn add_missing_event(&mut self, system: &str, old: &ComparedEvent, names: &RedisNames) {
        let EventKey { redis, event, .. } = &old.key;
        let no_longer_applies = old.is_optional && names.after.contains(redis);
        if no_longer_applies && !old.shows_working_failover() {
            self.remarks
                .push(format!("{redis} in {system}: the event \"{event}\" no longer applies"));
            return;
        }

        self.changes.push(Change {
            system: system.to_owned(),
            subject: redis.clone(),
            what: event.clone(),
            event: Some(old.event),
            before: Some(old.result),
            after: None,
            turn: if no_longer_applies { Turn::Worse } else { Turn::Gone },
            why: Vec::new(),
            place: None,
            findings: Vec::new(),
            is_predicted_loss: false,
            question: None,
        });
    }

    /// Adds the results of rolling the change out. The upgrade is worse if it loses writes that a
    /// restart of the base keeps, or has an error that the base does not have.
    pub fn add_upgrade(&mut self, system: &str, before: &Verdict, upgrade: &Verdict) {
        self.note_compose(system, [before, upgrade]);

        // If the base does not run, an upgrade has no data to lose, and only gets a remark.
        let mut upgrade = upgrade.clone();
        for scenario in upgrade.scenarios.extract_if(.., |scenario| scenario.has_no_data_to_keep())
        {
            if let Some(survival) = &scenario.survival {
                let redis = &survival.redis;
                self.remarks.push(format!(
                    "{redis} in {system} has no data to keep: {OLD_MANIFESTS_DO_NOT_RUN}"
                ));
            }
        }

        let old_results = event_results(before);
        let finding_indices = self.add_findings(&upgrade);
        self.mark_old_findings(&finding_indices, before);

        let new_results = event_results(&upgrade);
        let base_findings = before.findings();
        for new in &new_results {
            let has_new_error = upgrade_has_new_error(new, &new_results, &base_findings);
            let turn = turn_of_upgrade(new, &old_results, has_new_error);

            // If only the upgrade ran, the base has no results that show whether the client worked.
            let has_failing_client = new.connection_works.values().any(|works| !works);
            if turn == Turn::Same && old_results.is_empty() && has_failing_client {
                self.note_untested(format!(
                    "a client in {system} fails; run gate without --event to see whether it \
                     worked before"
                ));
            }

            // An upgrade has only one result, but the report shows two. So make up one for the base
            // that agrees with the turn: a worse upgrade is shown against a base that keeps its
            // writes.
            let before = match turn {
                Turn::Worse | Turn::Accepted => Found::Fate(Fate::Keeps),
                _ => new.result,
            };
            let findings =
                new.finding_indices.iter().map(|index| finding_indices[*index]).collect();
            self.add_event_result(system, new.clone(), Some(before), turn, findings);
        }
    }

    /// Adds the finding that a Redis was not tested because it does not start, unless that finding
    /// exists. Returns its index. `cause_indices` points to the findings that explain `result`.
    fn add_not_started_finding(
        &mut self,
        system: &str,
        result: &ComparedEvent,
        cause_indices: &[usize],
    ) -> usize {
        let first_cause = cause_indices.first().map(|index| &self.findings[*index]);
        let system = first_cause.map_or(system, |cause| cause.system.as_str()).to_owned();
        let wording = first_cause.map_or_default(|cause| cause.wording.clone());

        let text = "Redis does not start, so nothing shows what the change does to its data. \
                    Correct the error that stops it"
            .to_owned();
        let finding = Finding::not_tested(result.key.redis.clone(), text, result.place.clone());
        if let Some(index) =
            self.findings.iter().position(|known| known.is_same_finding(&system, &finding))
        {
            return index;
        }

        self.findings.push(Reported { wording, ..Reported::new(finding, &system, None) });
        self.findings.len() - 1
    }
}

/// Whether the upgrade has an error that the base does not have, or one without a known cause.
fn upgrade_has_new_error(
    new: &ComparedEvent,
    new_results: &[ComparedEvent],
    base_findings: &[Reported],
) -> bool {
    let mut known_ids: Vec<&String> = Vec::new();
    for Reported { finding, .. } in base_findings {
        // A finding about another Redis, which the change still has, cannot explain this error.
        let is_about_other_redis = finding.subject != new.key.redis
            && new_results.iter().any(|other| other.key.redis == finding.subject);
        if !is_about_other_redis {
            known_ids.push(&finding.id);
        }
    }
    new.error_ids.iter().any(|id| !known_ids.contains(&id) || id == rule_ids::CAUSE_UNKNOWN)
}

/// Compares the upgrade of one Redis with a rollout of the same Redis in the base.
fn turn_of_upgrade(
    new: &ComparedEvent,
    old_results: &[ComparedEvent],
    has_new_error: bool,
) -> Turn {
    let old_rollouts: Vec<&ComparedEvent> = old_results
        .iter()
        .filter(|old| old.is_rollout() && old.key.redis == new.key.redis)
        .collect();
    let base_keeps_writes = old_rollouts.iter().any(|old| old.result == Found::Fate(Fate::Keeps));
    let is_bad = new.ignoring_cache_loss(new.result).is_bad();

    if new.is_accepted {
        Turn::Accepted
    } else if has_new_error || (base_keeps_writes && is_bad) {
        Turn::Worse
    } else if new.result.is_unknown() || new.has_untested_finding {
        Turn::Unknown
    } else if is_bad || !new.error_ids.is_empty() {
        Turn::AsBad
    } else if new.has_new_doubt(old_rollouts.first().copied()) {
        Turn::Unknown
    } else {
        Turn::Same
    }
}
