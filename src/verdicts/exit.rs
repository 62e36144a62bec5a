//! Which exit code a verdict makes, and why; nothing else chooses one.

use super::{
    Fate, Guarantee, Mutation, Outcome, Standing, Verdict,
    finding::Severity,
    id_order, sorted_ids,
    survival::{self, Survival},
};
use serde::Serialize;
use std::{collections::BTreeSet, fmt, process::ExitCode};

/// Keeps a value and the doc comment beside each variant, so that help, docs, features and reports
/// say the same.
macro_rules! documented {
    ($(#[$attribute:meta])* $of:ident, $value:ident: $type:ty { $($(#[doc = $doc:literal])+ $name:ident = $literal:literal,)+ }) => {
        $(#[$attribute])*
        pub enum $of {
            $($(#[doc = $doc])+ $name,)+
        }

        impl $of {
            /// Every one, in order.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// What stands for it outside of this program.
            #[must_use]
            pub fn $value(self) -> $type {
                match self {
                    $(Self::$name => $literal,)+
                }
            }

            /// What it means, in one or two sentences.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$name => concat!($($doc),+).trim_start(),)+
                }
            }
        }
    };
}

documented! {
    /// How the process ends, by rising code; each has a row in `docs/reference/exit-codes.md`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
    #[serde(rename_all = "kebab-case")]
    Exit, code: u8 {
        /// Every guarantee that could be tested holds.
        Conformant = 0,
        /// A guarantee is violated or blocked, an exporter crashes, or the manifests have an error
        /// or cannot be applied.
        Violated = 1,
        /// The command line or the config file is wrong.
        Usage = 2,
        /// No verdict: the test itself failed, or the target or the input cannot be used.
        Unusable = 3,
        /// Not tested: a guarantee, a Redis or a limit could not be tested, or no Redis was found.
        Undecided = 4,
        /// A mutant survived: no scenario noticed the broken manifests, or nothing turns a
        /// guarantee red.
        Survived = 5,
        /// A bug in redis-conformance. Please report it.
        Bug = 70,
        /// Interrupted before all scenarios had run.
        Interrupted = 130,
    }
}

/// As in JSON: `violated`.
impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl Exit {
    /// What people read in place of its name.
    pub(crate) fn words(self) -> String {
        match self {
            Self::Undecided => "not tested".into(),
            Self::Unusable => "no verdict".into(),
            other => other.to_string(),
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// An exit code with its reason in one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// The code.
    pub exit: Exit,
    /// Why this one.
    pub reason: String,
}

impl Ending {
    /// The last line of a report: `not tested (exit 4): A-1`. `paint` colours its first words.
    pub(crate) fn line(&self, paint: impl FnOnce(String) -> String) -> String {
        let words = self.exit.words();
        let reason = self.reason.strip_prefix(&format!("{words}: ")).unwrap_or(&self.reason);
        format!("{} (exit {}): {reason}", paint(words), self.exit.code())
    }

    fn new(exit: Exit, reason: impl Into<String>) -> Self {
        Self { exit, reason: reason.into() }
    }
}

impl Verdict {
    /// The exit code that this verdict makes, and why; `strict` makes what is not proven here
    /// undecided.
    ///
    /// Precedence: interrupted, violated, broken, undecided. A bug of ours (70) is no verdict: it
    /// is caught above.
    #[must_use]
    pub fn exit(&self, strict: bool) -> Ending {
        let counts = self.counts();
        if self.interrupted {
            let tried = self
                .scenarios
                .iter()
                .filter(|scenario| !matches!(scenario.outcome, Outcome::Skipped { .. }))
                .count();
            let violated = self.named(Standing::Violated);
            let also = if violated.is_empty() {
                violated
            } else {
                format!("; already violated: {violated}")
            };
            return Ending::new(
                Exit::Interrupted,
                format!("interrupted after {}{also}", plural(tried, "scenario")),
            );
        }
        if self.scenarios.is_empty() && self.shard.as_ref().is_some_and(|shard| shard.is_empty) {
            return Ending::new(
                Exit::Conformant,
                "nothing ran here: there are more shards than tests",
            );
        }
        if self.scenarios.is_empty() {
            return Ending::new(Exit::Undecided, "nothing was selected, so nothing ran");
        }
        if self.scenarios.iter().all(|scenario| scenario.survival.is_some()) {
            return self.exit_of_survival(strict);
        }
        if let Some(reason) = self.faults() {
            return Ending::new(Exit::Violated, reason);
        }
        if counts.broken > 0 {
            return Ending::new(
                Exit::Unusable,
                format!("no verdict: the test itself failed for {}", self.named(Standing::Broken)),
            );
        }
        if counts.undecided > 0 || self.scenarios.iter().any(has_stand_in_that_does_not_start) {
            return Ending::new(Exit::Undecided, format!("not tested: {}", self.gaps()));
        }
        if let Some(reason) = self.untested() {
            return Ending::new(Exit::Undecided, reason);
        }
        // Only the checks of the manifests have run, which is too little to pass.
        let lacks_users = |outcome: &Outcome| {
            matches!(
                outcome,
                Outcome::Unsupported { capability: crate::targets::Capability::RunAsUser, .. }
            )
        };
        if self.scenarios.iter().any(|scenario| lacks_users(&scenario.outcome)) {
            return Ending::new(
                Exit::Undecided,
                format!(
                    "pods cannot run as the users that they need here; not tested: {}",
                    self.gaps()
                ),
            );
        }
        if counts.holds == 0 {
            return Ending::new(
                Exit::Undecided,
                format!("not tested: {}", self.named(Standing::NotProven)),
            );
        }
        let whole = counts.holds - counts.in_part;
        let verb = if whole == 1 { "holds" } else { "hold" };
        if counts.gaps() == 0 {
            let all = if counts.holds == 1 {
                "the one guarantee".into()
            } else {
                format!("all {} guarantees", counts.holds)
            };
            return Ending::new(Exit::Conformant, format!("{all} {verb}"));
        }
        if strict {
            return Ending::new(
                Exit::Undecided,
                format!("not tested: {}; --strict requires all", self.gaps()),
            );
        }
        let mut parts = vec![match whole {
            0 => "nothing is violated".to_owned(),
            _ => format!("{whole} of {} guarantees {verb}", counts.guarantees),
        }];
        parts.extend(
            (counts.in_part > 0)
                .then(|| format!("tested in part: {}", self.named(Standing::HoldsInPart))),
        );
        parts.extend(
            (counts.not_proven > 0)
                .then(|| format!("not tested: {}", self.named(Standing::NotProven))),
        );
        Ending::new(Exit::Conformant, parts.join("; "))
    }

    /// What is violated and what is blocked, in one sentence; `None` if the run found no fault.
    fn faults(&self) -> Option<String> {
        let (counts, blocked, named) =
            (self.counts(), self.blocked(), self.named(Standing::Violated));
        let violated = match (counts.violated - blocked, counts.guarantees) {
            (0, _) => None,
            (1, 1) => Some(format!("{named} is violated")),
            (1, all) => Some(format!("1 of {all} guarantees is violated: {named}")),
            (violated, all) => {
                Some(format!("{violated} of {all} guarantees are violated: {named}"))
            }
        };
        let verb = if blocked == 1 { "is" } else { "are" };
        let blocked = (blocked > 0).then(|| match violated {
            Some(_) => format!("{blocked} {verb} blocked"),
            None => {
                let named = ids(self.guarantees().into_iter().filter(Guarantee::is_blocked));
                format!("{} {verb} blocked by another fault: {named}", plural(blocked, "guarantee"))
            }
        });
        let bypassed = self.bypassed_fault().map(|(_, cause)| cause.text.clone());
        let repaired = (!self.build_errors().is_empty())
            .then(|| "the manifests do not deploy, so a repaired copy was tested".to_owned());
        let others: BTreeSet<&str> =
            self.other_errors().map(|reported| reported.finding.id.as_str()).collect();
        let others = (!others.is_empty())
            .then(|| format!("the manifests have errors: {}", Vec::from_iter(others).join(", ")));
        [repaired, violated, blocked, bypassed, others]
            .into_iter()
            .flatten()
            .reduce(|first, next| format!("{first}; {next}"))
    }

    /// What the first `untested` finding is about. The finding itself says why.
    fn untested(&self) -> Option<String> {
        let first = self
            .findings()
            .into_iter()
            .find(|reported| reported.finding.severity == Severity::Untested)?;
        Some(
            first
                .finding
                .text
                .split(": ")
                .next()?
                .chars()
                .take_while(|letter| !letter.is_control())
                .collect(),
        )
    }

    /// `words` followed by the names of the matching events; `None` if there are none.
    fn naming(&self, words: &str, wanted: impl Fn(Standing, &Survival) -> bool) -> Option<String> {
        let matching = self
            .rows()
            .filter(|(scenario, survival)| wanted(scenario.outcome.standing(), survival));
        let events: BTreeSet<_> = matching.map(|(_, survival)| survival.event).collect();
        (!events.is_empty()).then(|| {
            format!(
                "{words} {}",
                events.iter().map(|event| event.name()).collect::<Vec<_>>().join(", ")
            )
        })
    }

    /// The first doubt, with the events that have it.
    fn unproven(&self) -> Option<String> {
        let doubt = self.events().find_map(|(_, survival)| survival.doubt())?;
        let kept = self
            .naming("this run kept the writes at", |_, survival| survival.doubt() == Some(doubt))?;
        Some(format!("{kept}, but {doubt}"))
    }

    /// The exit code where every scenario is about an event.
    fn exit_of_survival(&self, strict: bool) -> Ending {
        use survival::Fate;
        let every = |fate| {
            self.events().next().is_some()
                && self.events().all(|(_, survival)| survival.fate == fate)
        };
        let errors: Vec<_> = self
            .findings()
            .into_iter()
            .filter(|reported| reported.finding.severity == Severity::Error)
            .collect();
        if !errors.is_empty() {
            if every(Fate::NeverStarts)
                && self.events().all(|(_, survival)| survival.acknowledged == 0)
            {
                return Ending::new(Exit::Violated, "Redis does not start");
            }
            let ids: BTreeSet<&str> =
                errors.iter().map(|reported| reported.finding.id.as_str()).collect();
            let at = self.naming(" at", |standing, survival| {
                standing == Standing::Violated && survival.fate != Fate::NotTried
            });
            let reason = format!(
                "{} ({}){}",
                plural(errors.len(), "error"),
                Vec::from_iter(ids).join(", "),
                at.unwrap_or_default()
            );
            return Ending::new(Exit::Violated, reason);
        }
        if let Some(reason) = self
            .naming("no verdict: the test itself failed for", |standing, _| {
                standing == Standing::Broken
            })
        {
            return Ending::new(Exit::Unusable, reason);
        }
        if let Some(reason) = self.untested() {
            return Ending::new(
                Exit::Undecided,
                if every(Fate::NotTried) { format!("no event ran; {reason}") } else { reason },
            );
        }
        if let Some(reason) = self.naming("not tested: --strict requires", |standing, _| {
            strict && standing == Standing::NotProven
        }) {
            return Ending::new(Exit::Undecided, reason);
        }
        let unproven = self.unproven();
        if let Some(unproven) = unproven.as_ref().filter(|_| strict) {
            return Ending::new(Exit::Undecided, format!("--strict: {unproven}"));
        }
        let down = self.naming("Redis does not recover from", |_, survival| survival.stays_down());
        let losing = self
            .events()
            .map(|(_, survival)| survival)
            .filter(|survival| survival.loses_earlier_writes());
        let lost = match losing.clone().map(|survival| survival.event).min() {
            Some(_) if losing.clone().all(|survival| survival.details.for_development) => Some(
                "writes are lost, which passes because Redis is for development or tests"
                    .to_owned(),
            ),
            Some(_)
                if losing.clone().all(|survival| {
                    survival.details.may_lose_data && survival.details.purpose.is_some()
                }) =>
            {
                Some("writes are lost, which passes because Redis is used as a cache".to_owned())
            }
            Some(event) => Some(format!(
                "writes are lost, which passes because the manifests do not promise to keep them \
                 at these events (to fail on it, add --require {event})"
            )),
            None => self
                .naming("the last writes are lost at", |_, survival| {
                    survival.lost_in_flight().is_some()
                })
                .map(|lost| {
                    format!(
                        "{lost}, which passes because the settings allow it (--max-loss sets a \
                         limit)"
                    )
                }),
        };
        let is_clean = [&lost, &down, &unproven].iter().all(|reason| reason.is_none());
        let kept = (is_clean && self.events().next().is_some())
            .then(|| "no acknowledged write is lost".to_owned());
        let untried = self.naming("not tested:", |_, survival| survival.is_untested());
        let workers = self
            .rows()
            .flat_map(|(_, row)| &row.details.workers)
            .filter_map(|result| result.listens.verdict())
            .min();
        let workers = workers.map(|all| {
            if all {
                "the tested workers listen again"
            } else {
                "a worker depends on the data of Redis"
            }
            .to_owned()
        });
        Ending::new(
            Exit::Conformant,
            [kept, lost, unproven, down, workers, untried]
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join("; "),
        )
    }

    /// The exit code that these events ask for: a loss fails, and so does an event that was not
    /// tried.
    #[must_use]
    pub(crate) fn exit_with(&self, strict: bool, required: &[survival::Event]) -> Ending {
        use survival::Fate;
        let ending = self.exit(strict);
        let all = self.required(required);
        let described = |(event, _, redis): &(survival::Event, Fate, String)| match redis.as_str() {
            "" => event.to_string(),
            redis => format!("{event} ({redis})"),
        };
        let of = |wanted: &[Fate]| {
            all.iter()
                .filter(|(_, fate, _)| wanted.contains(fate))
                .map(described)
                .collect::<Vec<_>>()
                .join(", ")
        };
        let (lost, open) = (of(&[Fate::Loses, Fate::NeverStarts]), of(&[Fate::NotTried]));
        match ending.exit {
            Exit::Conformant | Exit::Undecided | Exit::Violated | Exit::Unusable
                if !lost.is_empty() =>
            {
                Ending::new(
                    Exit::Violated,
                    format!("--require: acknowledged writes do not survive {lost}"),
                )
            }
            Exit::Conformant if !open.is_empty() => {
                let why =
                    self.unproven().map(|unproven| format!("; {unproven}")).unwrap_or_default();
                Ending::new(Exit::Undecided, format!("--require: not tested: {open}{why}"))
            }
            _ => ending,
        }
    }

    fn named(&self, standing: Standing) -> String {
        ids(self
            .guarantees()
            .into_iter()
            .filter(|guarantee| guarantee.standing == standing && !guarantee.is_blocked()))
    }

    /// Ids of the guarantees of which at least one scenario is not proven here.
    fn gaps(&self) -> String {
        let mut guarantees = self.guarantees();
        guarantees.sort_by_cached_key(|guarantee| id_order(&guarantee.id));
        let gaps = guarantees.into_iter().filter_map(|guarantee| match guarantee.standing {
            Standing::NotProven | Standing::Undecided => Some(guarantee.id),
            Standing::HoldsInPart => Some(format!("{} in part", guarantee.id)),
            _ => None,
        });
        gaps.collect::<Vec<_>>().join(", ")
    }
}

/// Unlike a fault that the target cannot inject, this leaves the deployment itself untested.
fn has_stand_in_that_does_not_start(scenario: &super::ScenarioResult) -> bool {
    let Outcome::Unsupported { capability: crate::targets::Capability::Program(image), .. } =
        &scenario.outcome
    else {
        return false;
    };
    scenario.assumed.iter().any(|record| record.subject == *image && record.explains_failure())
}

impl Mutation {
    /// Whether the unchanged manifests passed. A baseline without scenarios was left out on
    /// purpose.
    pub(crate) fn has_green_baseline(&self) -> bool {
        self.baseline.scenarios.is_empty() || self.baseline.exit(false).exit == Exit::Conformant
    }

    /// The exit code: the baseline's own where that is not conformant, 5 where a mutant survived or
    /// was stillborn, 4 where one got no verdict.
    #[must_use]
    pub fn exit(&self) -> Ending {
        if self.interrupted {
            return Ending::new(
                Exit::Interrupted,
                format!("interrupted after {}", plural(self.mutants.len(), "mutant")),
            );
        }
        if !self.has_green_baseline() {
            let baseline = self.baseline.exit(false);
            return Ending::new(
                baseline.exit,
                format!("the baseline must be green first: {}", baseline.reason),
            );
        }
        if self.mutants.is_empty() {
            return Ending::new(Exit::Undecided, "no mutant was selected, so nothing ran");
        }
        let named = |wanted: fn(&Fate) -> bool| -> Vec<String> {
            self.mutants
                .iter()
                .filter(|mutant| wanted(&mutant.fate))
                .map(|mutant| format!("{} ({})", mutant.mutant, mutant.guarantee))
                .collect()
        };
        let broken = named(|fate| matches!(fate, Fate::Broken { .. }));
        if !broken.is_empty() {
            return Ending::new(
                Exit::Unusable,
                format!("no verdict: the test itself failed for {}", broken.join(", ")),
            );
        }
        let undecided = named(|fate| matches!(fate, Fate::Undecided { .. }));
        let survivors =
            named(|fate| matches!(fate, Fate::Survived { .. } | Fate::Stillborn { .. }));
        if !survivors.is_empty() {
            return Ending::new(Exit::Survived, format!("survived: {}", survivors.join(", ")));
        }
        let killed = self.mutants.len() - undecided.len();
        if killed == 0 {
            return Ending::new(Exit::Undecided, format!("not tested: {}", undecided.join(", ")));
        }
        let others = if undecided.is_empty() {
            ", none survived".to_owned()
        } else {
            format!("; not tested: {}", undecided.join(", "))
        };
        Ending::new(Exit::Conformant, format!("{} killed{others}", plural(killed, "mutant")))
    }
}

/// `HA-2, HA-3`.
fn ids<'v>(guarantees: impl IntoIterator<Item = Guarantee<'v>>) -> String {
    let guarantees = Vec::from_iter(guarantees);
    sorted_ids(&Vec::from_iter(&guarantees)).join(", ")
}

fn plural(number: usize, word: &str) -> String {
    if number == 1 { format!("1 {word}") } else { format!("{number} {word}s") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        targets::Capability,
        verdicts::{MutantResult, Outcome, ScenarioResult},
    };
    use rstest::rstest;

    const PASSED: Outcome = Outcome::Passed;

    fn failed() -> Outcome {
        Outcome::Failed { step: "Then x".into(), message: "y".into() }
    }

    fn broken() -> Outcome {
        Outcome::Broken { step: String::new(), message: "y".into() }
    }

    fn skipped() -> Outcome {
        Outcome::Skipped { reason: "by the user".into() }
    }

    fn unsupported() -> Outcome {
        Outcome::Unsupported { capability: Capability::PowerLoss, reason: "no".into() }
    }

    fn verdict(outcomes: &[(&str, Outcome)]) -> Verdict {
        let scenarios = outcomes
            .iter()
            .map(|(id, outcome)| ScenarioResult::sample(id, outcome.clone()))
            .collect();
        Verdict { scenarios, ..Verdict::default() }
    }

    #[rstest]
    #[case::nothing(&[], false, Exit::Undecided)]
    #[case::all_hold(&[("A-1", PASSED), ("A-2", PASSED)], true, Exit::Conformant)]
    #[case::violated(&[("A-1", PASSED), ("A-2", failed())], false, Exit::Violated)]
    #[case::violated_beats_broken(&[("A-1", broken()), ("A-2", failed()), ("A-3", skipped())], false, Exit::Violated)]
    #[case::broken_beats_undecided(&[("A-1", broken()), ("A-2", skipped())], false, Exit::Unusable)]
    #[case::broken_never_counts_as_passed(&[("A-1", PASSED), ("A-1", broken())], false, Exit::Unusable)]
    #[case::skipped(&[("A-1", PASSED), ("A-2", skipped())], false, Exit::Undecided)]
    #[case::not_proven_here(&[("A-1", PASSED), ("A-2", unsupported())], false, Exit::Conformant)]
    #[case::strict(&[("A-1", PASSED), ("A-2", unsupported())], true, Exit::Undecided)]
    #[case::part_of_a_guarantee(&[("A-1", PASSED), ("A-1", unsupported())], false, Exit::Conformant)]
    #[case::part_of_a_guarantee_strict(&[("A-1", PASSED), ("A-1", unsupported())], true, Exit::Undecided)]
    #[case::nothing_proven_at_all(&[("A-1", unsupported())], false, Exit::Undecided)]
    fn a_verdict_makes_an_exit_code(
        #[case] outcomes: &[(&str, Outcome)],
        #[case] strict: bool,
        #[case] expected: Exit,
    ) {
        let ending = verdict(outcomes).exit(strict);
        assert_eq!(ending.exit, expected, "{}", ending.reason);
    }

    #[test]
    fn an_interrupted_run_says_what_was_already_violated() {
        let mut verdict = verdict(&[("A-1", failed())]);
        verdict.interrupted = true;
        let ending = verdict.exit(false);
        assert_eq!(ending.exit, Exit::Interrupted);
        assert_eq!(ending.reason, "interrupted after 1 scenario; already violated: A-1");
    }

    #[test]
    fn the_reason_names_the_guarantees() {
        let ending = verdict(&[("A-1", PASSED), ("A-2", failed()), ("A-3", failed())]).exit(false);
        assert_eq!(ending.reason, "2 of 3 guarantees are violated: A-2, A-3");
        let ending =
            verdict(&[("A-1", PASSED), ("A-1", unsupported()), ("A-2", unsupported())]).exit(false);
        assert_eq!(ending.reason, "nothing is violated; tested in part: A-1; not tested: A-2");
        let ending = verdict(&[("A-10", unsupported()), ("A-9", unsupported()), ("A-1", PASSED)])
            .exit(false);
        assert_eq!(ending.reason, "1 of 3 guarantees holds; not tested: A-9, A-10");
    }

    fn killed() -> Fate {
        Fate::Killed { scenario: "s".into(), step: "Then x".into(), message: "y".into() }
    }

    fn undecided() -> Fate {
        Fate::Undecided { reason: "no power".into() }
    }

    #[rstest]
    #[case::none(vec![], Exit::Undecided)]
    #[case::killed(vec![killed()], Exit::Conformant)]
    #[case::survived(vec![killed(), Fate::Survived { reason: "all passed".into() }], Exit::Survived)]
    #[case::stillborn_counts_as_survived(vec![Fate::Stillborn { reason: "refused".into() }], Exit::Survived)]
    #[case::broken_beats_survived(vec![Fate::Broken { message: "lost".into() }, Fate::Survived { reason: String::new() }], Exit::Unusable)]
    #[case::not_proven_here(vec![killed(), undecided()], Exit::Conformant)]
    #[case::nothing_proven(vec![undecided()], Exit::Undecided)]
    fn mutants_make_an_exit_code(#[case] fates: Vec<Fate>, #[case] expected: Exit) {
        let mutants = fates.into_iter().map(MutantResult::sample).collect();
        let mutation =
            Mutation { baseline: verdict(&[("A-1", PASSED)]), mutants, interrupted: false };
        assert_eq!(mutation.exit().exit, expected);
    }

    #[test]
    fn a_red_baseline_proves_nothing_about_mutants() {
        let mutation = Mutation {
            baseline: verdict(&[("A-1", failed())]),
            mutants: vec![MutantResult::sample(killed())],
            interrupted: false,
        };
        assert_eq!(mutation.exit().exit, Exit::Violated);
    }

    #[test]
    fn every_exit_code_has_a_meaning() {
        for exit in Exit::ALL {
            assert!(exit.meaning().ends_with('.'), "{exit}: {}", exit.meaning());
        }
    }

    #[test]
    fn the_last_line_says_what_was_lost_and_what_was_not_tried() {
        use survival::{Event, Fate};
        let kept = || Survival::sample(Event::PodDeleted, Fate::Keeps, None);
        let untried = || Survival::sample(Event::Failover, Fate::NotTried, None);
        for (events, exit, reason) in [
            (
                vec![kept(), untried()],
                Exit::Conformant,
                "no acknowledged write is lost; not tested: failover",
            ),
            (
                vec![kept().losing_in_flight(Some("replication"))],
                Exit::Conformant,
                "the last writes are lost at pod-deleted",
            ),
            (
                vec![untried()],
                Exit::Undecided,
                "no event ran; StatefulSet shop/redis was not tested",
            ),
            (
                vec![kept(), Survival { redis: "Pod a/b".into(), ..untried() }],
                Exit::Undecided,
                "Pod a/b was not tested",
            ),
            (
                vec![untried().with("crash", Severity::Error, "It crashes.")],
                Exit::Violated,
                "1 error (crash)",
            ),
        ] {
            let ending = Verdict::of_events(events).exit(false);
            assert!(ending.exit == exit && ending.reason.contains(reason), "{ending:?}");
        }
        let required = |allowed_by| {
            Verdict::of_events([kept().losing_in_flight(allowed_by)])
                .exit_with(false, &[Event::PodDeleted])
                .exit
        };
        assert_eq!(
            (required(None), required(Some("replication"))),
            (Exit::Violated, Exit::Conformant)
        );
    }
}
