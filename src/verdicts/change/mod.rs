//! What a change of the manifests does to what they keep: two verdicts, held against each other.

mod accept;
mod coverage;
mod edits;
mod exit;
mod guarantees;
mod losses;
mod old;
mod races;
mod seen;

use super::{
    Ending, Reported, Standing, Verdict,
    finding::{Finding, Gap},
    rule_ids, survival,
};
use crate::{
    manifest::{Place, compose::in_compose_words},
    survival::{
        OLD_DO_NOT_RUN,
        events::{Fills, Master, Replacement},
    },
};
pub(crate) use coverage::NotRun;
pub(crate) use edits::{EditKind, RuleEdit};
pub(crate) use guarantees::GuaranteeRuns;
use seen::{Key, Seen, found};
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
            Self::Fate(survival::Fate::Keeps)
            | Self::Standing(Standing::Holds | Standing::HoldsInPart) => Some(0),
            Self::Fate(survival::Fate::Waits) => Some(1),
            Self::Fate(survival::Fate::Loses) | Self::Standing(Standing::Violated) => Some(2),
            Self::Fate(survival::Fate::NeverStarts) => Some(3),
            Self::Fate(survival::Fate::NotTried)
            | Self::Standing(Standing::NotProven | Standing::Undecided | Standing::Broken) => None,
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
            (None, None) if before == after && after == Found::Standing(Standing::NotProven) => {
                Self::Same
            }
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
    /// The Rules that the change adds, edits or removes.
    pub(crate) rules: Vec<RuleEdit>,
    /// A remark or a warning names something that was not tested.
    pub(crate) is_partial: bool,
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
    /// The indices of the findings that the base has too.
    pub(crate) old: BTreeSet<usize>,
    pub(crate) not_run: Vec<NotRun>,
    /// By a deployment, the others that took its results.
    pub(crate) shared: BTreeMap<String, Vec<String>>,
}

impl Changes {
    /// Holds the two verdicts about one set of manifests against each other; either may be of
    /// nothing.
    pub fn add(&mut self, system: &str, before: &Verdict, after: &Verdict) {
        self.add_events(system, before, after);
        self.add_guarantees(
            system,
            &GuaranteeRuns { before, after, replaced: &Verdict::default(), new_must_hold: false },
        );
    }

    /// The same for their events and findings alone.
    pub(crate) fn add_events(&mut self, system: &str, before: &Verdict, after: &Verdict) {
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
        let old_errors: BTreeSet<_> =
            old.iter().flat_map(|seen| seen.errors.iter().map(|id| (&seen.key.0, id))).collect();
        // An error of a Redis that is gone may have moved to one with a new name.
        let is_known = |redis: &String, id: &String| {
            old_errors.iter().any(|&(other, known)| {
                known == id && (other == redis || !is.contains(other) && !was.contains(redis))
            })
        };
        let mut unmatched: BTreeMap<&Key, &Seen> =
            old.iter().filter(|seen| !seen.inapplicable).map(|seen| (&seen.key, seen)).collect();
        let indices = self.take_findings(after);
        self.note_old(&indices, before);
        self.note_compose(system, [before, after]);
        for seen in new {
            if seen.inapplicable && !unmatched.get(&seen.key).is_some_and(|old| old.fails_over()) {
                unmatched.remove(&seen.key);
                self.remarks.push(format!(
                    "{} in {system}: {} was not tested: {}",
                    seen.key.0,
                    seen.key.2,
                    seen.why.join("; ")
                ));
            } else if !seen.inapplicable {
                let old = unmatched.remove(&seen.key);
                let before = old.map(|old| old.found);
                let turn =
                    seen.turn(before, seen.errors.iter().any(|id| !is_known(&seen.key.0, id)));
                // An isolated master gets writes for seconds, so a new cause of loss there is no
                // accident of timing.
                let is_looser = |old: &Seen| {
                    seen.has(|traits| traits.master == Some(Master::Isolated))
                        && old.observed.is_empty()
                        && !seen.observed.is_empty()
                };
                let turn =
                    if turn == Turn::Same && !seen.may_lose_data && old.is_some_and(is_looser) {
                        Turn::Worse
                    } else {
                        turn
                    };
                // A Redis that was killed at a limit never got as far as evicting.
                let is_cured = seen.has(|traits| traits.fills == Some(Fills::Memory))
                    && seen.errors.is_empty()
                    && old.is_some_and(|old| !old.errors.is_empty());
                let turn = if turn == Turn::Worse && is_cured { Turn::Better } else { turn };
                let shows =
                    |seen: &Seen, id: &str| seen.observed.iter().any(|observed| observed == id);
                let syncs_less = shows(&seen, rule_ids::APPENDFSYNC_NO)
                    && old.is_some_and(|old| shows(old, rule_ids::APPENDFSYNC_EVERYSEC));
                let turn = if turn == Turn::AsBad && syncs_less { Turn::Worse } else { turn };
                let is_broken = |(key, works): (_, &bool)| {
                    !works && old.is_some_and(|old| old.connections.get(key) == Some(&true))
                };
                let turn = if turn != Turn::Accepted && seen.connections.iter().any(is_broken) {
                    Turn::Worse
                } else {
                    turn
                };
                let turn = seen.without_luck(turn, old);
                let turn = seen
                    .turn_of_workers(old)
                    .filter(|_| turn != Turn::Accepted)
                    .map_or(turn, |own| own.min(turn));
                let mut findings: Vec<usize> =
                    seen.findings.iter().map(|index| indices[*index]).collect();
                let is_untested = seen.unstarted && Turn::BAD.contains(&turn);
                findings.extend(is_untested.then(|| self.call_untested(system, &seen, &findings)));
                self.changes.push(seen.into_change(
                    system,
                    before,
                    if is_untested { Turn::Unknown } else { turn },
                    findings,
                ));
            }
        }
        for ((redis, _, event), seen) in unmatched {
            let turn = match seen.optional && is.contains(redis) {
                true if seen.fails_over() => Turn::Worse,
                true => {
                    self.remarks.push(format!(
                        "{redis} in {system}: the event \"{event}\" no longer applies"
                    ));
                    continue;
                }
                false => Turn::Gone,
            };
            let (system, subject, what, before) =
                (system.to_owned(), redis.clone(), event.clone(), Some(seen.found));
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

    /// Adds what rolling the change out did. It is worse if it loses what a restart of the base
    /// keeps, or has an error that the base has not.
    pub(crate) fn add_upgrade(&mut self, system: &str, before: &Verdict, upgrade: &Verdict) {
        self.note_compose(system, [before, upgrade]);
        let mut upgrade = upgrade.clone();
        let without_data =
            upgrade.scenarios.extract_if(.., |scenario| scenario.has_no_data_to_keep());
        let names =
            without_data.filter_map(|scenario| scenario.survival).map(|survival| survival.redis);
        self.remarks.extend(
            names.map(|redis| format!("{redis} in {system} has no data to keep: {OLD_DO_NOT_RUN}")),
        );
        let (old, indices) = (found(before), self.take_findings(&upgrade));
        self.note_old(&indices, before);
        let (new, of_base) = (found(&upgrade), before.findings());
        for seen in new.iter().cloned() {
            // A finding of another Redis that is still there excuses nothing.
            let is_other = |subject: &String| {
                *subject != seen.key.0 && new.iter().any(|other| other.key.0 == *subject)
            };
            let known = of_base
                .iter()
                .map(|reported| &reported.finding)
                .filter(|finding| !is_other(&finding.subject));
            let known: Vec<&String> = known.map(|finding| &finding.id).collect();
            let keeps = Found::Fate(survival::Fate::Keeps);
            let is_rollout = |old: &&Seen| {
                old.has(|traits| traits.replacement == Some(Replacement::ByStrategy))
                    && old.key.0 == seen.key.0
            };
            let kept = old.iter().filter(is_rollout).any(|old| old.found == keeps);
            let is_bad = seen.for_use(seen.found).is_bad();
            let turn = match seen.found.rank() {
                _ if seen.accepted => Turn::Accepted,
                _ if seen
                    .errors
                    .iter()
                    .any(|id| !known.contains(&id) || id == rule_ids::CAUSE_UNKNOWN)
                    || kept && is_bad =>
                {
                    Turn::Worse
                }
                None => Turn::Unknown,
                _ if seen.untested => Turn::Unknown,
                _ if is_bad || !seen.errors.is_empty() => Turn::AsBad,
                _ if seen.has_new_doubt(old.iter().find(is_rollout)) => Turn::Unknown,
                _ => Turn::Same,
            };
            if turn == Turn::Same && old.is_empty() && seen.connections.values().any(|works| !works)
            {
                self.leave_out(format!(
                    "a client in {system} fails; run gate without --event to see whether it \
                     worked before"
                ));
            }
            let before =
                Some(if matches!(turn, Turn::Worse | Turn::Accepted) { keeps } else { seen.found });
            let findings = seen.findings.iter().map(|index| indices[*index]).collect();
            self.changes.push(seen.into_change(system, before, turn, findings));
        }
    }

    fn note_compose(&mut self, system: &str, verdicts: [&Verdict; 2]) {
        let is_of_compose = verdicts
            .iter()
            .flat_map(|verdict| verdict.events())
            .any(|(_, survival)| survival.details.of_compose);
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
        let system =
            causes.first().map_or(system, |index| &self.findings[*index].system).to_owned();
        let text = "Redis does not start, so nothing shows what the change does to its data. \
                    Correct the error that stops it"
            .to_owned();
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
            Self::Fate(survival::Fate::NotTried)
            | Self::Standing(Standing::NotProven | Standing::Undecided) => "not tested",
            Self::Standing(Standing::Broken) => "no verdict",
            Self::Standing(Standing::Violated) => "VIOLATED",
        })
    }
}

#[cfg(test)]
mod tests;
