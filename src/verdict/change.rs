//! What a change of the manifests does to what they keep: two verdicts, held against each other.

use super::{BLOCKED, Ending, Exit, Guarantee, Outcome, Reported, Standing, Verdict, finding::Severity, step_and_message, survival};
use crate::{manifest::Place, survival::events::Needs};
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
    /// How a promise of a document stands.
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

    /// Whether writes are lost or a promise is broken.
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
    /// `pod deleted`, or the promise in a sentence.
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

    /// Whether another fault keeps the guarantee from being tried in the changed manifests.
    pub(crate) fn is_blocked(&self) -> bool {
        self.why.iter().any(|why| why.starts_with(BLOCKED))
    }
}

/// All of them, and what was not compared.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Changes {
    /// What was tried in both versions, in the order of the run.
    pub changes: Vec<Change>,
    /// What the reader must know; one sentence each.
    pub remarks: Vec<String>,
    /// Manifests that could not be read or tested, with the reason; each is undecided.
    pub undecided: Vec<String>,
    /// The findings of the changed manifests.
    pub findings: Vec<Reported>,
}

/// Where a thing is found again in the other version.
type Key = (String, String, String);

/// What a version came to in one respect, and why.
struct Seen {
    key: Key,
    found: Found,
    why: Vec<String>,
    place: Option<Place>,
    /// Indices into the findings of its verdict.
    findings: Vec<usize>,
    /// The ids of the errors among them.
    errors: Vec<String>,
    /// The event exists only for deployments with several pods.
    optional: bool,
    /// It is optional and cannot be tried here, unlike other events of this Redis.
    inapplicable: bool,
}

impl Seen {
    /// Fates decide, unless there is an error.
    fn turn(&self, before: Option<Found>, has_new_error: bool) -> Turn {
        let turn = Turn::of(before, Some(self.found));
        // A base that was not tried or did not start could not show the error.
        let was_hidden = matches!(before, Some(Found::Fate(survival::Fate::NotTried | survival::Fate::NeverStarts)));
        match turn {
            _ if self.errors.is_empty() => turn,
            _ if has_new_error && !was_hidden => Turn::Worse,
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
        let change = |(subject, _, what): Key, before, after, turn| Change {
            system: system.to_owned(),
            subject,
            what,
            before,
            after,
            turn,
            why: Vec::new(),
            place: None,
            findings: Vec::new(),
        };
        for seen in new {
            let before = unmatched.remove(&seen.key).map(|old| old.found);
            if seen.inapplicable {
                self.remarks.push(format!("{} in {system}: {} was not tried: {}", seen.key.0, seen.key.2, seen.why.join("; ")));
                continue;
            }
            let turn = seen.turn(before, seen.errors.iter().any(|id| !is_known(&seen.key.0, id)));
            let findings = seen.findings.iter().map(|index| index + self.findings.len()).collect();
            self.changes.push(Change { why: seen.why, place: seen.place, findings, ..change(seen.key, before, Some(seen.found), turn) });
        }
        for (key @ (redis, _, event), seen) in unmatched {
            if seen.optional && is.contains(redis) {
                self.remarks.push(format!("{redis} in {system}: the event \"{event}\" no longer applies"));
            } else {
                self.changes.push(change(key.clone(), Some(seen.found), None, Turn::Gone));
            }
        }
        self.findings.extend(after.findings());
    }

    /// Those that turned out in one of these ways.
    pub fn turned<'c>(&'c self, turns: &'c [Turn]) -> impl Iterator<Item = &'c Change> {
        self.changes.iter().filter(|change| turns.contains(&change.turn))
    }

    /// The Redis and the promises that turned out so, each once.
    fn subjects(&self, turns: &[Turn]) -> String {
        let mut names: Vec<&str> = Vec::new();
        for change in self.turned(turns) {
            if !names.contains(&change.subject.as_str()) {
                names.push(&change.subject);
            }
        }
        names.join(", ")
    }

    /// The exit code that it makes, and why; `strict` lets nothing bad pass, whatever it was before.
    #[must_use]
    pub fn exit(&self, strict: bool) -> Ending {
        let of = |turns: &[Turn]| self.subjects(turns);
        let (worse, bad, unknown) = (of(&[Turn::Worse]), of(&Turn::BAD), of(&Turn::OPEN));
        let (exit, reason) = if !worse.is_empty() {
            (Exit::Violated, format!("worse than before: {worse}"))
        } else if strict && !bad.is_empty() {
            (Exit::Violated, format!("bad, and --strict lets nothing bad pass: {bad}"))
        } else if !unknown.is_empty() || !self.undecided.is_empty() {
            let others = self.undecided.iter().map(String::as_str);
            let all: Vec<&str> = Some(unknown.as_str()).filter(|unknown| !unknown.is_empty()).into_iter().chain(others).collect();
            (Exit::Undecided, format!("not decided: {}", all.join("; ")))
        } else if self.changes.is_empty() {
            (Exit::Conformant, "nothing that Redis needs has changed".into())
        } else {
            (Exit::Conformant, "nothing got worse".into())
        };
        Ending { exit, reason }
    }
}

/// What a verdict says of each Redis at each event, and of each promise of a document.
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
                causes.extend(errors().map(|error| survival::Cause { text: error.text.clone(), place: error.place.clone() }));
            }
            // The result of a stalled machine says nothing about the change.
            let is_broken = result.standing == Standing::Broken;
            let reason = result.reason.or(result.details.stalled.as_deref().filter(|_| is_broken));
            let optional = event.spec().needs != Needs::Any;
            all.push(Seen {
                key: (redis.redis.to_owned(), redis.container.to_owned(), event.words()),
                found: Found::Fate(if is_broken { survival::Fate::NotTried } else { result.fate }),
                why: causes.iter().map(ToString::to_string).chain(reason.map(str::to_owned)).collect(),
                place: causes.into_iter().find_map(|cause| cause.place),
                errors: errors().map(|error| error.id.clone()).collect(),
                findings,
                optional,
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
        let (standing, why) =
            match bypassed.filter(|(scenario, _)| scenario.guarantee == guarantee.id && guarantee.standing != Standing::Violated) {
                Some((_, cause)) => (Standing::Violated, vec![format!("{BLOCKED}{}", cause.text)]),
                None => (guarantee.standing, reasons(&Guarantee { scenarios, ..guarantee })),
            };
        all.push(Seen {
            key,
            found: Found::Standing(standing),
            why,
            place,
            findings: Vec::new(),
            errors: Vec::new(),
            optional: false,
            inapplicable: false,
        });
    }
    all
}

/// The first reason for which a promise does not hold.
fn reasons(guarantee: &Guarantee<'_>) -> Vec<String> {
    let told = guarantee.scenarios.iter().filter(|scenario| scenario.outcome.standing() == guarantee.standing).find_map(|scenario| {
        if scenario.outcome == Outcome::Passed {
            return None;
        }
        let words = scenario.cause.as_ref().map_or(step_and_message(&scenario.outcome).1, |cause| &cause.text);
        let blocked = if scenario.is_blocked() { BLOCKED } else { "" };
        let place = scenario.manifests.first().map(|place| format!(" ({place})")).unwrap_or_default();
        Some(format!("{blocked}{}{place}", words.lines().next().unwrap_or_default()))
    });
    told.into_iter().collect()
}

/// `keeps all writes`, `violated`.
impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fate(survival::Fate::Keeps) => "keeps all writes",
            Self::Fate(survival::Fate::Waits) => "waits for its node, then keeps all writes",
            Self::Fate(survival::Fate::Loses) => "LOSES writes",
            Self::Fate(survival::Fate::NeverStarts) => "NEVER STARTS",
            Self::Fate(survival::Fate::NotTried) => "not tried",
            Self::Standing(Standing::Holds) => "holds",
            Self::Standing(Standing::HoldsInPart) => "holds, as far as it can be proven here",
            Self::Standing(Standing::NotProven) => "not proven",
            Self::Standing(Standing::Undecided) => "not tried",
            Self::Standing(Standing::Broken) => "no verdict",
            Self::Standing(Standing::Violated) => "VIOLATED",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            ScenarioResult,
            survival::{Event, Fate, Survival},
        },
        *,
    };
    use rstest::rstest;

    fn fates(redis: &str, all: &[(Event, Fate)]) -> Verdict {
        let survival = |(event, fate): &(Event, Fate)| Survival { redis: redis.into(), ..Survival::sample(*event, *fate, None) };
        let scenarios = all
            .iter()
            .map(|one| ScenarioResult { survival: Some(Box::new(survival(one))), ..ScenarioResult::sample("GEN-1", Outcome::Passed) });
        Verdict { scenarios: scenarios.collect(), ..Verdict::default() }
    }

    fn promise(outcome: Outcome) -> Verdict {
        Verdict { scenarios: vec![ScenarioResult::sample("A-1", outcome)], ..Verdict::default() }
    }

    fn failed() -> Outcome {
        Outcome::Failed { step: "Then it holds".into(), message: "it does not".into() }
    }

    fn compared(before: &Verdict, after: &Verdict) -> Changes {
        let mut changes = Changes::default();
        changes.add("k8s", before, after);
        changes
    }

    #[rstest]
    #[case::same(Fate::Keeps, Fate::Keeps, Turn::Same, Exit::Conformant)]
    #[case::lost(Fate::Keeps, Fate::Loses, Turn::Worse, Exit::Violated)]
    #[case::waits(Fate::Keeps, Fate::Waits, Turn::Worse, Exit::Violated)]
    #[case::dead(Fate::Loses, Fate::NeverStarts, Turn::Worse, Exit::Violated)]
    #[case::mended(Fate::Loses, Fate::Keeps, Turn::Better, Exit::Conformant)]
    #[case::as_bad(Fate::Loses, Fate::Loses, Turn::AsBad, Exit::Conformant)]
    #[case::no_longer_known(Fate::Keeps, Fate::NotTried, Turn::Unknown, Exit::Undecided)]
    #[case::never_known(Fate::NotTried, Fate::NotTried, Turn::Unknown, Exit::Undecided)]
    #[case::bad_but_not_known_before(Fate::NotTried, Fate::Loses, Turn::Unknown, Exit::Undecided)]
    #[case::good_but_not_known_before(Fate::NotTried, Fate::Keeps, Turn::Better, Exit::Conformant)]
    fn a_fate_turns(#[case] before: Fate, #[case] after: Fate, #[case] turn: Turn, #[case] exit: Exit) {
        let of = |fate| fates("Deployment shop/redis", &[(Event::PodDeleted, fate)]);
        let changes = compared(&of(before), &of(after));
        assert_eq!((changes.changes[0].turn, changes.exit(false).exit), (turn, exit));
    }

    #[rstest]
    #[case::violated(Outcome::Passed, failed(), Exit::Violated)]
    #[case::violated_before(failed(), failed(), Exit::Conformant)]
    #[case::mended(failed(), Outcome::Passed, Exit::Conformant)]
    #[case::left_out(Outcome::Passed, Outcome::Skipped { reason: "left out".into() }, Exit::Undecided)]
    fn a_promise_turns(#[case] before: Outcome, #[case] after: Outcome, #[case] exit: Exit) {
        assert_eq!(compared(&promise(before), &promise(after)).exit(false).exit, exit);
    }

    #[test]
    fn what_was_bad_before_passes_unless_strict() {
        let bad = fates("Deployment shop/redis", &[(Event::PodDeleted, Fate::Loses)]);
        assert_eq!(compared(&bad, &bad).exit(true).exit, Exit::Violated);
        assert_eq!(compared(&Verdict::default(), &bad).exit(false).exit, Exit::Conformant);
        assert_eq!(compared(&Verdict::default(), &bad).exit(true).exit, Exit::Violated);
    }

    #[test]
    fn a_redis_that_is_gone_is_not_decided_and_a_renamed_one_is_the_same() {
        let keeps = |name| fates(name, &[(Event::PodDeleted, Fate::Keeps)]);
        assert_eq!(compared(&keeps("Deployment shop/a"), &Verdict::default()).exit(false).exit, Exit::Undecided);
        let renamed = compared(&keeps("Deployment shop/a"), &keeps("Deployment shop/b"));
        assert_eq!(renamed.changes.iter().map(|change| change.turn).collect::<Vec<_>>(), [Turn::Same]);
    }

    #[test]
    fn a_new_error_is_worse_and_an_event_on_one_side_is_not() {
        let kept = |event| Survival::sample(event, Fate::Keeps, None);
        let single = Verdict::of_events([kept(Event::PodDeleted)]);
        let with = |failover| Verdict::of_events([kept(Event::PodDeleted), failover]);
        let (healthy, slow) = (with(kept(Event::Failover)), with(Survival { down_ms: Some(90_000), ..kept(Event::Failover) }));
        let split = with(kept(Event::Failover).with("split", Severity::Error, "Two masters."));
        let crashed = with(Survival::sample(Event::Failover, Fate::NotTried, None).with("crash", Severity::Error, "It crashes."));
        for (before, after) in [(&single, &healthy), (&healthy, &single), (&healthy, &slow), (&split, &split), (&crashed, &crashed)] {
            assert_eq!(compared(before, after).exit(false).exit, Exit::Conformant, "{:?}", compared(before, after));
        }
        for (before, after) in [(&single, &split), (&healthy, &split), (&healthy, &crashed)] {
            assert_eq!(compared(before, after).exit(false).exit, Exit::Violated, "{:?}", compared(before, after));
        }
        assert_eq!(compared(&split, &split).exit(true).exit, Exit::Violated);
    }
}
