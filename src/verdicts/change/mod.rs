//! What a change of the manifests does to what they keep: two verdicts, held against each other.

mod accept;
mod exit;
mod races;

use super::{
    BLOCKED, Ending, Guarantee, Outcome, Reported, Standing, Verdict,
    finding::{Basis, Finding, Gap, Severity},
    rule_ids, survival,
};
use crate::{
    manifest::{
        Place,
        applications::{Origin, Use},
        compose::in_compose_words,
    },
    survival::{
        Event, OLD_DO_NOT_RUN,
        events::{Fills, Master, Needs, Replacement, Traits},
        observation::Reach,
    },
};
pub(crate) use accept::UNLESS_MIGRATED;
pub(crate) use rule_ids::VOLUME_REPLACED;
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// What one version of the manifests came to in one respect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Found {
    /// What an event does to a Redis.
    Fate(survival::Fate),
    /// How a guarantee of a document stands.
    Standing(Standing),
}

impl Found {
    /// From good to bad; `None` where nobody knows.
    fn rank(self) -> Option<u8> {
        match self {
            Self::Fate(survival::Fate::Keeps) | Self::Standing(Standing::Holds | Standing::HoldsInPart) => Some(0),
            Self::Fate(survival::Fate::Waits) => Some(1),
            Self::Fate(survival::Fate::Loses) | Self::Standing(Standing::Violated) => Some(2),
            Self::Fate(survival::Fate::NeverStarts) => Some(3),
            Self::Fate(survival::Fate::NotTried) | Self::Standing(Standing::NotProven | Standing::Undecided | Standing::Broken) => None,
        }
    }

    /// Whether writes are lost or a guarantee is broken.
    pub(crate) fn is_bad(self) -> bool {
        self.rank().is_some_and(|rank| rank >= 2)
    }
}

/// In which way something changed; the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Turn {
    /// It was better before.
    Worse,
    /// Nobody can say, as the manifests are now.
    Unknown,
    /// It is no longer in the manifests.
    Gone,
    /// It was not there before, and it is bad.
    NewAndBad,
    /// It was as bad before.
    AsBad,
    /// It is better than before.
    Better,
    /// It was not there before, and it is good.
    New,
    /// It is as good as before.
    Same,
    /// It would fail, and the user has accepted its findings.
    Accepted,
}

impl Turn {
    /// Bad, but not made worse by the change.
    const BAD: [Self; 2] = [Self::AsBad, Self::NewAndBad];
    /// Nobody can say what it does to the data.
    const OPEN: [Self; 2] = [Self::Unknown, Self::Gone];

    /// Whether it lets the change fail; `strict` lets nothing bad pass.
    #[must_use]
    pub fn fails(self, strict: bool) -> bool {
        self == Self::Worse || (strict && Self::BAD.contains(&self))
    }

    /// Whether it leaves the change undecided.
    #[must_use]
    pub fn is_open(self) -> bool {
        Self::OPEN.contains(&self)
    }

    fn of(before: Option<Found>, after: Option<Found>) -> Self {
        let (Some(before), Some(after)) = (before, after) else {
            return match after {
                None => Self::Gone,
                Some(after) if after.is_bad() => Self::NewAndBad,
                Some(after) if after.rank().is_none() => Self::Unknown,
                Some(_) => Self::New,
            };
        };
        match (before.rank(), after.rank()) {
            // What this machine cannot prove says nothing of the change.
            (None, None) if before == after && after == Found::Standing(Standing::NotProven) => Self::Same,
            (_, None) => Self::Unknown,
            (None, Some(_)) if after.is_bad() => Self::Unknown,
            (None, Some(_)) => Self::Better,
            (Some(before), Some(now)) if now > before => Self::Worse,
            (Some(before), Some(now)) if now < before => Self::Better,
            _ if after.is_bad() => Self::AsBad,
            _ => Self::Same,
        }
    }
}

/// One respect in which both versions were tried.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Change {
    /// The manifests or the system, as the user named them.
    pub system: String,
    /// `Deployment shop/redis`, or the promise's id.
    pub subject: String,
    /// `pod deleted`, or the guarantee in a sentence.
    pub what: String,
    /// In the base; `None` where it was not there.
    pub before: Option<Found>,
    /// In the change.
    pub after: Option<Found>,
    /// How one stands to the other.
    pub turn: Turn,
    /// Why it is as it is, with the lines of the manifests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub why: Vec<String>,
    /// The first of those lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// Indices into [`Changes::findings`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<usize>,
}

impl Change {
    /// Whether it is worse even without its findings.
    pub(crate) fn fate_got_worse(&self) -> bool {
        Turn::of(self.before, self.after) == Turn::Worse
    }
}

/// All of them, and what was not compared.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Changes {
    /// What differs between the manifests, a line for each difference.
    pub(crate) changed: Vec<String>,
    /// What was tried in both versions, in the order of the run.
    pub changes: Vec<Change>,
    /// What the reader must know; one sentence each.
    pub remarks: Vec<String>,
    /// Manifests that could not be read or tested, with the reason; each is undecided.
    pub undecided: Vec<String>,
    /// The findings of the changed manifests.
    pub findings: Vec<Reported>,
    /// Why the comparison could not be made.
    pub error: Option<Ending>,
    /// The systems that are Compose files.
    pub of_compose: BTreeSet<String>,
}

/// Where a thing is found again in the other version.
type Key = (String, String, String);

/// What a version came to in one respect, and why.
#[derive(Clone)]
struct Seen {
    key: Key,
    /// `None` for a guarantee.
    event: Option<Event>,
    found: Found,
    why: Vec<String>,
    place: Option<Place>,
    /// Indices into the findings of its verdict.
    findings: Vec<usize>,
    /// The fault that blocks the guarantee.
    blocker: Option<Finding>,
    /// The ids of the errors among them.
    errors: Vec<String>,
    /// The ids of the warnings among them that the run proved.
    observed: Vec<String>,
    /// Each client with the setting of a connection, and whether every try of it worked. Those that were not tried are missing.
    connections: BTreeMap<(String, String), bool>,
    /// Whether each application listens again; `None` if it was not tested.
    workers: BTreeMap<String, Option<bool>>,
    /// One of them says that something was not tested.
    untested: bool,
    /// Redis did not start at all, so no event was tried.
    unstarted: bool,
    /// The user has accepted all that the run proved.
    accepted: bool,
    /// The Redis is a stated cache.
    may_lose_data: bool,
    /// The event exists only for deployments with several pods, or runs only on request.
    optional: bool,
    /// It is optional and cannot be tried here, unlike other events of this Redis.
    inapplicable: bool,
}

impl Seen {
    /// Whether it is an event whose traits meet the condition.
    fn has(&self, condition: impl Fn(&Traits) -> bool) -> bool {
        self.event.is_some_and(|event| condition(event.traits()))
    }

    /// What counts of a result for the use of this Redis.
    fn for_use(&self, found: Found) -> Found {
        if self.may_lose_data && found == Found::Fate(survival::Fate::Loses) { Found::Fate(survival::Fate::Keeps) } else { found }
    }

    /// Whether a replica took over and clients followed it.
    fn fails_over(&self) -> bool {
        self.has(|traits| traits.master == Some(Master::Down)) && self.found == Found::Fate(survival::Fate::Keeps) && self.errors.is_empty()
    }

    /// Worse if a worker that listened again no longer does; unknown if one was not tested.
    fn turn_of_workers(&self, old: Option<&Self>) -> Option<Turn> {
        let listened = || old.iter().flat_map(|old| &old.workers).filter(|(_, listens)| **listens == Some(true));
        let is_now = |state| listened().any(|(name, _)| self.workers.get(name) == Some(&state));
        let has_none_left = listened().next().is_some() && self.workers.values().all(Option::is_none);
        let is_open = is_now(None) || has_none_left || self.untested && !self.workers.is_empty();
        if is_now(Some(false)) { Some(Turn::Worse) } else { is_open.then_some(Turn::Unknown) }
    }

    fn into_change(self, system: &str, before: Option<Found>, turn: Turn, findings: Vec<usize>) -> Change {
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
    fn turn(&self, before: Option<Found>, has_new_error: bool) -> Turn {
        let turn = match Turn::of(before, Some(self.found)) {
            Turn::Better => Turn::Better,
            _ => Turn::of(before.map(|before| self.for_use(before)), Some(self.for_use(self.found))),
        };
        // A base that was not tried or did not start could not show the error.
        let was_hidden = matches!(before, Some(Found::Fate(survival::Fate::NotTried | survival::Fate::NeverStarts)));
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
            Turn::Worse if !has_new_error && self.event.is_some_and(Event::is_on_request) => Turn::AsBad,
            Turn::Better if has_new_error && before.and_then(Found::rank).is_none() => Turn::Unknown,
            _ if has_new_error => turn,
            _ if before.is_none() => Turn::NewAndBad,
            _ if before == Some(self.found) => Turn::AsBad,
            _ => turn,
        }
    }
}

impl Changes {
    /// Holds the two verdicts about one set of manifests against each other; either may be of nothing.
    pub fn add(&mut self, system: &str, before: &Verdict, after: &Verdict) {
        let (mut old, new) = (found(before), found(after));
        // A Redis with another name is the same one where there is no other.
        let subjects = |all: &[Seen]| {
            let mut names: Vec<String> = all.iter().map(|seen| seen.key.0.clone()).collect();
            names.dedup();
            names
        };
        let (was, is) = (subjects(&old), subjects(&new));
        if let ([was], [is]) = (was.as_slice(), is.as_slice()) {
            for seen in old.iter_mut().filter(|seen| seen.key.0 == *was) {
                seen.key.0.clone_from(is);
            }
        }
        let old_errors: BTreeSet<_> = old.iter().flat_map(|seen| seen.errors.iter().map(|id| (&seen.key.0, id))).collect();
        // An error of a Redis that is gone may have moved to one with a new name.
        let is_known = |redis: &String, id: &String| {
            old_errors.iter().any(|&(other, known)| known == id && (other == redis || !is.contains(other) && !was.contains(redis)))
        };
        let mut unmatched: BTreeMap<&Key, &Seen> = old.iter().filter(|seen| !seen.inapplicable).map(|seen| (&seen.key, seen)).collect();
        let indices = self.take_findings(after);
        self.note_compose(system, [before, after]);
        for seen in new {
            if seen.inapplicable && !unmatched.get(&seen.key).is_some_and(|old| old.fails_over()) {
                unmatched.remove(&seen.key);
                self.remarks.push(format!("{} in {system}: {} was not tested: {}", seen.key.0, seen.key.2, seen.why.join("; ")));
            } else if !seen.inapplicable {
                let old = unmatched.remove(&seen.key);
                let before = old.map(|old| old.found);
                let turn = seen.turn(before, seen.errors.iter().any(|id| !is_known(&seen.key.0, id)));
                // An isolated master gets writes for seconds, so a new cause of loss there is no accident of timing.
                let is_looser = |old: &Seen| {
                    seen.has(|traits| traits.master == Some(Master::Isolated)) && old.observed.is_empty() && !seen.observed.is_empty()
                };
                let turn = if turn == Turn::Same && !seen.may_lose_data && old.is_some_and(is_looser) { Turn::Worse } else { turn };
                // A Redis that was killed at a limit never got as far as evicting.
                let is_cured = seen.has(|traits| traits.fills == Some(Fills::Memory))
                    && seen.errors.is_empty()
                    && old.is_some_and(|old| !old.errors.is_empty());
                let turn = if turn == Turn::Worse && is_cured { Turn::Better } else { turn };
                let shows = |seen: &Seen, id: &str| seen.observed.iter().any(|observed| observed == id);
                let syncs_less =
                    shows(&seen, rule_ids::APPENDFSYNC_NO) && old.is_some_and(|old| shows(old, rule_ids::APPENDFSYNC_EVERYSEC));
                let turn = if turn == Turn::AsBad && syncs_less { Turn::Worse } else { turn };
                let is_broken = |(key, works): (_, &bool)| !works && old.is_some_and(|old| old.connections.get(key) == Some(&true));
                let turn = if turn != Turn::Accepted && seen.connections.iter().any(is_broken) { Turn::Worse } else { turn };
                let turn = seen.turn_of_workers(old).filter(|_| turn != Turn::Accepted).map_or(turn, |own| own.min(turn));
                let mut findings: Vec<usize> = seen.findings.iter().map(|index| indices[*index]).collect();
                findings.extend(seen.blocker.clone().map(|blocker| self.take(Reported::new(blocker, system, None))));
                let is_untested = seen.unstarted && Turn::BAD.contains(&turn);
                findings.extend(is_untested.then(|| self.call_untested(system, &seen, &findings)));
                self.changes.push(seen.into_change(system, before, if is_untested { Turn::Unknown } else { turn }, findings));
            }
        }
        for ((redis, _, event), seen) in unmatched {
            let turn = match seen.optional && is.contains(redis) {
                true if seen.fails_over() => Turn::Worse,
                true => {
                    self.remarks.push(format!("{redis} in {system}: the event \"{event}\" no longer applies"));
                    continue;
                }
                false => Turn::Gone,
            };
            let (system, subject, what, before) = (system.to_owned(), redis.clone(), event.clone(), Some(seen.found));
            self.changes.push(Change {
                system,
                subject,
                what,
                before,
                after: None,
                turn,
                why: Vec::new(),
                place: None,
                findings: Vec::new(),
            });
        }
    }

    /// Adds what rolling the change out did. It is worse if it loses what a restart of the base keeps, or has an error that the base has not.
    pub(crate) fn add_upgrade(&mut self, system: &str, before: &Verdict, upgrade: &Verdict) {
        self.note_compose(system, [before, upgrade]);
        let mut upgrade = upgrade.clone();
        let without_data = upgrade.scenarios.extract_if(.., |scenario| scenario.has_no_data_to_keep());
        let names = without_data.filter_map(|scenario| scenario.survival).map(|survival| survival.redis);
        self.remarks.extend(names.map(|redis| format!("{redis} in {system} has no data to keep: {OLD_DO_NOT_RUN}")));
        let (old, indices) = (found(before), self.take_findings(&upgrade));
        let (new, of_base) = (found(&upgrade), before.findings());
        for seen in new.iter().cloned() {
            // A finding of another Redis that is still there excuses nothing.
            let is_other = |subject: &String| *subject != seen.key.0 && new.iter().any(|other| other.key.0 == *subject);
            let known = of_base.iter().map(|reported| &reported.finding).filter(|finding| !is_other(&finding.subject));
            let known: Vec<&String> = known.map(|finding| &finding.id).collect();
            let keeps = Found::Fate(survival::Fate::Keeps);
            let kept = old.iter().any(|old| {
                old.has(|traits| traits.replacement == Some(Replacement::ByStrategy)) && old.key.0 == seen.key.0 && old.found == keeps
            });
            let is_bad = seen.for_use(seen.found).is_bad();
            let turn = match seen.found.rank() {
                _ if seen.accepted => Turn::Accepted,
                _ if seen.errors.iter().any(|id| !known.contains(&id) || id == rule_ids::CAUSE_UNKNOWN) || kept && is_bad => Turn::Worse,
                None => Turn::Unknown,
                _ if seen.untested => Turn::Unknown,
                _ if is_bad || !seen.errors.is_empty() => Turn::AsBad,
                _ => Turn::Same,
            };
            let before = Some(if matches!(turn, Turn::Worse | Turn::Accepted) { keeps } else { seen.found });
            let findings = seen.findings.iter().map(|index| indices[*index]).collect();
            self.changes.push(seen.into_change(system, before, turn, findings));
        }
    }

    fn note_compose(&mut self, system: &str, verdicts: [&Verdict; 2]) {
        let is_of_compose = verdicts.iter().flat_map(|verdict| verdict.events()).any(|(_, survival)| survival.details.of_compose);
        self.of_compose.extend(is_of_compose.then(|| system.to_owned()));
    }

    /// A text about a system, in the words of its input.
    pub(crate) fn worded(&self, system: &str, text: &str) -> String {
        let own = self.findings.iter().filter(|reported| reported.system == system);
        let text = own.fold(text.to_owned(), |text, reported| reported.names.restore(&text));
        if self.of_compose.contains(system) { in_compose_words(&text) } else { text }
    }

    /// Adds the finding that a Redis which does not start was not tested, once. Returns its index.
    fn call_untested(&mut self, system: &str, seen: &Seen, causes: &[usize]) -> usize {
        let system = causes.first().map_or(system, |index| &self.findings[*index].system).to_owned();
        let text = "Redis does not start, so nothing shows what the change does to its data. Correct the error that stops it".to_owned();
        let finding = Finding::not_tested(seen.key.0.clone(), text, seen.place.clone());
        self.findings.iter().position(|known| known.is(&system, &finding)).unwrap_or_else(|| {
            let first = causes.first().map(|index| &self.findings[*index]);
            let of_compose = first.is_some_and(|reported| reported.of_compose);
            self.findings.push(Reported { of_compose, ..Reported::new(finding, &system, None) });
            self.findings.len() - 1
        })
    }

    /// Adds the findings of a verdict, each once, and returns their indices.
    fn take_findings(&mut self, verdict: &Verdict) -> Vec<usize> {
        verdict.findings().into_iter().map(|new| self.take(new)).collect()
    }

    fn take(&mut self, new: Reported) -> usize {
        let known = self.findings.iter().position(|known| known.is(&new.system, &new.finding));
        match known {
            Some(index) => self.findings[index].finding.merge(new.finding),
            None => self.findings.push(new),
        }
        known.unwrap_or(self.findings.len() - 1)
    }

    /// Whether another fault keeps the guarantee from being tried in the changed manifests.
    pub(crate) fn is_blocked(&self, change: &Change) -> bool {
        change.findings.iter().any(|index| self.findings[*index].finding.gap == Some(Gap::Blocked))
    }
}

/// What a verdict says of each Redis at each event, and of each guarantee of a document.
fn found(verdict: &Verdict) -> Vec<Seen> {
    let mut all = Vec::new();
    let reported = verdict.findings();
    for redis in verdict.survivals() {
        let any_tried = redis.results.values().any(|result| result.fate != survival::Fate::NotTried);
        for (event, result) in &redis.results {
            let findings = result.explained_by(&reported);
            let own = || findings.iter().map(|&index| &reported[index].finding);
            let errors = || own().filter(|finding| finding.severity == Severity::Error);
            let mut causes: Vec<_> = result.causes.iter().map(|&cause| redis.causes[cause].clone()).collect();
            if causes.is_empty() {
                causes.extend(
                    own()
                        .filter(|finding| {
                            finding.severity > Severity::Warning && result.reason.is_none() || finding.severity == Severity::Error
                        })
                        .map(|error| survival::Cause { text: error.text.clone(), place: error.place.clone() }),
                );
            }
            // The result of a stalled machine says nothing about the change.
            let is_broken = result.standing == Standing::Broken;
            let reason = result.reason.or(result.details.stalled.as_deref().filter(|_| is_broken));
            let optional = event.spec().needs.has_several_pods() || event.is_on_request() || event.spec().needs == Needs::Restore;
            let mut connections = BTreeMap::new();
            for attempt in result.details.connections.iter().filter(|attempt| attempt.result == Reach::Works || attempt.result.fails()) {
                for client in &attempt.clients {
                    *connections.entry((client.clone(), attempt.setting.clone())).or_insert(true) &= !attempt.result.fails();
                }
            }
            let proven = || own().filter(|finding| finding.basis == Basis::Observed);
            all.push(Seen {
                key: (redis.redis.to_owned(), redis.container.to_owned(), event.words()),
                found: Found::Fate(if is_broken { survival::Fate::NotTried } else { result.fate }),
                why: causes.iter().map(ToString::to_string).chain(reason.map(str::to_owned)).collect(),
                place: causes.into_iter().find_map(|cause| cause.place),
                errors: errors().map(|error| error.id.clone()).collect(),
                observed: proven().filter(|finding| finding.severity == Severity::Warning).map(|finding| finding.id.clone()).collect(),
                untested: own().any(|finding| finding.severity == Severity::Untested),
                unstarted: result.fate == survival::Fate::NeverStarts && result.acknowledged == 0,
                accepted: proven().next().is_some() && proven().all(|finding| finding.accepted.is_some()) && errors().next().is_none(),
                may_lose_data: result.details.purpose.as_ref().is_some_and(|its| (its.kind, its.origin) == (Use::Cache, Origin::Stated)),
                connections,
                workers: result.details.workers.iter().map(|one| (one.workload.clone(), one.listens.verdict())).collect(),
                blocker: None,
                findings,
                optional,
                event: Some(*event),
                inapplicable: optional && any_tried && result.fate == survival::Fate::NotTried && result.standing <= Standing::NotProven,
            });
        }
    }
    let bypassed = verdict.bypassed_fault();
    let of_documents = |guarantee: &Guarantee<'_>| guarantee.scenarios.iter().any(|scenario| scenario.survival.is_none());
    for guarantee in verdict.guarantees().into_iter().filter(of_documents) {
        let key = (guarantee.id.clone(), guarantee.feature.to_owned(), guarantee.promise.to_owned());
        let mut scenarios = guarantee.scenarios.clone();
        scenarios.sort_by_key(|scenario| (scenario.outcome == Outcome::Passed, scenario.is_blocked()));
        let place = scenarios.iter().find_map(|scenario| scenario.manifests.first().cloned());
        let bypassed = bypassed.filter(|(scenario, _)| scenario.guarantee == guarantee.id && guarantee.standing != Standing::Violated);
        let blocked = bypassed.map(|(scenario, _)| scenario).or(guarantee.blocked_by());
        let (standing, why) = match bypassed {
            Some((_, cause)) => (Standing::Violated, vec![format!("{BLOCKED}{}", cause.text)]),
            None => (guarantee.standing, reasons(&Guarantee { scenarios, ..guarantee })),
        };
        all.push(Seen {
            key,
            event: None,
            found: Found::Standing(standing),
            why,
            place,
            findings: Vec::new(),
            blocker: blocked.map(|scenario| Finding::blocker(scenario.first_line(), scenario.manifests.first().cloned())),
            errors: Vec::new(),
            observed: Vec::new(),
            connections: BTreeMap::new(),
            workers: BTreeMap::new(),
            untested: false,
            unstarted: false,
            accepted: false,
            may_lose_data: false,
            optional: false,
            inapplicable: false,
        });
    }
    all
}

/// The first reason for which a promise does not hold.
fn reasons(guarantee: &Guarantee<'_>) -> Vec<String> {
    let first_reason =
        guarantee.scenarios.iter().filter(|scenario| scenario.outcome.standing() == guarantee.standing).find_map(|scenario| {
            if scenario.outcome == Outcome::Passed {
                return None;
            }
            let blocked = if scenario.is_blocked() { BLOCKED } else { "" };
            let place = scenario.manifests.first().map(|place| format!(" ({place})")).unwrap_or_default();
            Some(format!("{blocked}{}{place}", scenario.first_line()))
        });
    first_reason.into_iter().collect()
}

/// `keeps all writes`, `violated`.
impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fate(survival::Fate::Keeps) => "keeps all writes",
            Self::Fate(survival::Fate::Waits) => "waits for its node, then keeps all writes",
            Self::Fate(survival::Fate::Loses) => "LOSES writes",
            Self::Fate(survival::Fate::NeverStarts) => "NEVER STARTS",
            Self::Standing(Standing::Holds) => "holds",
            Self::Standing(Standing::HoldsInPart) => "holds in part",
            Self::Fate(survival::Fate::NotTried) | Self::Standing(Standing::NotProven | Standing::Undecided) => "not tested",
            Self::Standing(Standing::Broken) => "no verdict",
            Self::Standing(Standing::Violated) => "VIOLATED",
        })
    }
}

#[cfg(test)]
mod tests;
