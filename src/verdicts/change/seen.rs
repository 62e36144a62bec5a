//! What one verdict says of each Redis at each event, in the form in which two are compared.

use super::{Change, Found, Turn};
use crate::{
    manifest::{
        Place,
        applications::{Origin, Use},
    },
    survival::{
        Event,
        events::{Master, Needs, Replacement, Traits},
        observation::Reach,
    },
    verdicts::{
        Standing, Verdict,
        doubt::Doubt,
        finding::{Basis, Severity},
        rule_ids, survival,
    },
};
use std::collections::BTreeMap;

/// Where a thing is found again in the other version.
pub(super) type Key = (String, String, String);

/// What a version came to in one respect, and why.
#[derive(Clone)]
pub(super) struct Seen {
    pub(super) key: Key,
    pub(super) event: Event,
    pub(super) found: Found,
    pub(super) why: Vec<String>,
    pub(super) place: Option<Place>,
    /// Indices into the findings of its verdict.
    pub(super) findings: Vec<usize>,
    /// The ids of the errors among them.
    pub(super) errors: Vec<String>,
    /// The ids of the warnings among them that the run proved.
    pub(super) observed: Vec<String>,
    /// Each client with the setting of a connection, and whether every try of it worked. Those that
    /// were not tried are missing.
    pub(super) connections: BTreeMap<(String, String), bool>,
    /// Whether each application listens again; `None` if it was not tested.
    pub(super) workers: BTreeMap<String, Option<bool>>,
    /// One of them says that something was not tested.
    pub(super) untested: bool,
    /// Why the kept writes prove nothing, unless the user has accepted that.
    pub(super) doubt: Option<Doubt>,
    /// A race that can lose writes is among its findings, if only as a prediction.
    has_race: bool,
    /// No write from before the event was kept.
    lost_everything: bool,
    /// Redis did not start at all, so no event was tried.
    pub(super) unstarted: bool,
    /// The user has accepted all that the run proved.
    pub(super) accepted: bool,
    /// The Redis is a stated cache.
    pub(super) may_lose_data: bool,
    /// The event exists only for deployments with several pods, or runs only on request.
    pub(super) optional: bool,
    /// It is optional and cannot be tried here, unlike other events of this Redis.
    pub(super) inapplicable: bool,
}

impl Seen {
    /// Whether it is an event whose traits meet the condition.
    pub(super) fn has(&self, condition: impl Fn(&Traits) -> bool) -> bool {
        condition(self.event.traits())
    }

    /// What counts of a result for the use of this Redis.
    pub(super) fn for_use(&self, found: Found) -> Found {
        if self.may_lose_data && found == Found::Fate(survival::Fate::Loses) {
            Found::Fate(survival::Fate::Keeps)
        } else {
            found
        }
    }

    /// Whether a replica took over and clients followed it.
    pub(super) fn fails_over(&self) -> bool {
        self.has(|traits| traits.master == Some(Master::Down))
            && self.found == Found::Fate(survival::Fate::Keeps)
            && self.errors.is_empty()
    }

    /// Whether its data matters, and is in doubt for a reason that the base does not have.
    pub(super) fn has_new_doubt(&self, old: Option<&Self>) -> bool {
        // A base that did not start could not show its race.
        let is_old_race =
            old.is_some_and(|old| old.doubt == Some(Doubt::Race) || old.has_race || old.unstarted);
        !self.may_lose_data && self.doubt.is_some_and(|doubt| doubt != Doubt::Race || !is_old_race)
    }

    fn lost_race(&self) -> bool {
        self.errors.iter().chain(&self.observed).any(|id| rule_ids::RACES.contains(&id.as_str()))
    }

    /// A lucky run does not count as an improvement.
    pub(super) fn without_luck(&self, turn: Turn, old: Option<&Self>) -> Turn {
        let is_lucky = self.doubt == Some(Doubt::Race) && !self.may_lose_data;
        match turn {
            Turn::Better if is_lucky && old.is_some_and(Self::lost_race) => Turn::AsBad,
            // An unlucky run would be no worse than that.
            Turn::Better if old.is_some_and(|old| old.lost_everything) => turn,
            Turn::Same | Turn::Better | Turn::New if self.has_new_doubt(old) => Turn::Unknown,
            _ => turn,
        }
    }

    /// Worse if a worker that listened again no longer does; unknown if one was not tested.
    pub(super) fn turn_of_workers(&self, old: Option<&Self>) -> Option<Turn> {
        let listened = || {
            old.iter().flat_map(|old| &old.workers).filter(|(_, listens)| **listens == Some(true))
        };
        let is_now = |state| listened().any(|(name, _)| self.workers.get(name) == Some(&state));
        let has_none_left =
            listened().next().is_some() && self.workers.values().all(Option::is_none);
        let is_open = is_now(None) || has_none_left || self.untested && !self.workers.is_empty();
        if is_now(Some(false)) { Some(Turn::Worse) } else { is_open.then_some(Turn::Unknown) }
    }

    pub(super) fn into_change(
        self,
        system: &str,
        before: Option<Found>,
        turn: Turn,
        findings: Vec<usize>,
    ) -> Change {
        let (subject, _, what) = self.key;
        Change {
            system: system.to_owned(),
            subject,
            what,
            before,
            after: Some(self.found),
            turn,
            why: self.why,
            place: self.place,
            findings,
        }
    }

    /// Fates decide, unless there is an error.
    pub(super) fn turn(&self, before: Option<Found>, has_new_error: bool) -> Turn {
        let turn = match Turn::of(before, Some(self.found)) {
            Turn::Better => Turn::Better,
            _ => {
                Turn::of(before.map(|before| self.for_use(before)), Some(self.for_use(self.found)))
            }
        };
        // A base that was not tried or did not start could not show the error.
        let was_hidden = matches!(
            before,
            Some(Found::Fate(survival::Fate::NotTried | survival::Fate::NeverStarts))
        );
        match turn {
            _ if self.accepted => Turn::Accepted,
            // Whether the old Redis saves before a force-deleted pod is replaced is a race.
            Turn::Worse
                if self.has(|traits| traits.replacement == Some(Replacement::Forced))
                    && self.errors.is_empty()
                    && self.observed == [rule_ids::PODS_OVERLAP] =>
            {
                Turn::AsBad
            }
            _ if self.errors.is_empty() => turn,
            _ if has_new_error && !was_hidden => Turn::Worse,
            // Whether a Redis comes back from the same error at a limit is a matter of timing.
            Turn::Worse if !has_new_error && self.event.is_on_request() => Turn::AsBad,
            Turn::Better if has_new_error && before.and_then(Found::rank).is_none() => {
                Turn::Unknown
            }
            _ if has_new_error => turn,
            _ if before.is_none() => Turn::NewAndBad,
            _ if before == Some(self.found) => Turn::AsBad,
            _ => turn,
        }
    }
}

/// What a verdict says of each Redis at each event.
pub(super) fn found(verdict: &Verdict) -> Vec<Seen> {
    let mut all = Vec::new();
    let reported = verdict.findings();
    for redis in verdict.survivals() {
        let any_tried =
            redis.results.values().any(|result| result.fate != survival::Fate::NotTried);
        for (event, result) in &redis.results {
            let findings = result.explained_by(&reported);
            let own = || findings.iter().map(|&index| &reported[index].finding);
            let errors = || own().filter(|finding| finding.severity == Severity::Error);
            let mut causes: Vec<_> =
                result.causes.iter().map(|&cause| redis.causes[cause].clone()).collect();
            if causes.is_empty() {
                causes.extend(
                    own()
                        .filter(|finding| {
                            finding.severity > Severity::Warning && result.reason.is_none()
                                || finding.severity == Severity::Error
                        })
                        .map(|error| survival::Cause {
                            text: error.text.clone(),
                            place: error.place.clone(),
                        }),
                );
            }
            // The result of a stalled machine says nothing about the change.
            let is_broken = result.standing == Standing::Broken;
            let reason = result.reason.or(result.details.stalled.as_deref().filter(|_| is_broken));
            let optional = event.spec().needs.has_several_pods()
                || event.is_on_request()
                || event.spec().needs == Needs::Restore;
            let mut connections = BTreeMap::new();
            for attempt in result
                .details
                .connections
                .iter()
                .filter(|attempt| attempt.result == Reach::Works || attempt.result.fails())
            {
                for client in &attempt.clients {
                    *connections
                        .entry((client.clone(), attempt.setting.clone()))
                        .or_insert(true) &= !attempt.result.fails();
                }
            }
            let proven = || own().filter(|finding| finding.basis == Basis::Observed);
            let is_race_accepted = own().any(|finding| {
                rule_ids::RACES.contains(&finding.id.as_str()) && finding.accepted.is_some()
            });
            let doubt =
                result.worst.doubt().filter(|doubt| *doubt != Doubt::Race || !is_race_accepted);
            let reason = reason.map(str::to_owned).or(doubt.map(|doubt| doubt.to_string()));
            all.push(Seen {
                key: (redis.redis.to_owned(), redis.container.to_owned(), event.words()),
                found: Found::Fate(if is_broken { survival::Fate::NotTried } else { result.fate }),
                why: causes.iter().map(ToString::to_string).chain(reason).collect(),
                place: causes.into_iter().find_map(|cause| cause.place),
                errors: errors().map(|error| error.id.clone()).collect(),
                observed: proven()
                    .filter(|finding| finding.severity == Severity::Warning)
                    .map(|finding| finding.id.clone())
                    .collect(),
                untested: own().any(|finding| finding.severity == Severity::Untested),
                unstarted: result.fate == survival::Fate::NeverStarts && result.acknowledged == 0,
                accepted: proven().next().is_some()
                    && proven().all(|finding| finding.accepted.is_some())
                    && errors().next().is_none(),
                may_lose_data: result
                    .details
                    .purpose
                    .as_ref()
                    .is_some_and(|its| (its.kind, its.origin) == (Use::Cache, Origin::Stated)),
                doubt,
                lost_everything: result.lost > 0 && result.lost >= result.acknowledged,
                has_race: own().any(|finding| rule_ids::RACES.contains(&finding.id.as_str())),
                connections,
                workers: result
                    .details
                    .workers
                    .iter()
                    .map(|one| (one.workload.clone(), one.listens.verdict()))
                    .collect(),
                findings,
                optional,
                event: *event,
                inapplicable: optional
                    && any_tried
                    && result.fate == survival::Fate::NotTried
                    && result.standing <= Standing::NotProven,
            });
        }
    }
    all
}
