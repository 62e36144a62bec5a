//! Chooses the exit code of a run, with a reason in one sentence. No other module chooses one.
//!
//! There are three kinds of runs:
//!
//! * A run of *guarantees*: promises about the deployment, each tested by scenarios. The *standing*
//!   of a guarantee is its status, such as violated or not proven.
//! * A run of *events*: faults such as a killed pod. The *fate* of an event says whether the
//!   acknowledged writes survived it.
//! * A run of *mutants*: deliberate faults in the manifests, which a guarantee must notice. The
//!   *baseline* is the run of the unchanged manifests.

use super::{
    Fate, Guarantee, Mutation, Outcome, Standing, Verdict,
    finding::Severity,
    sorted_ids,
    survival::{self, Survival},
};
use redis_conformance_manifest::{Vocabulary, compose::Wording};
use serde::Serialize;
use std::{collections::BTreeSet, fmt, process::ExitCode};

/// Defines an enum whose variants each have a value, and makes that value and the variant's doc
/// comment available at run time. The help, the docs, the feature files and the reports then all
/// say the same.
macro_rules! documented {
    ($(#[$attribute:meta])* $of:ident, $value:ident: $type:ty { $($(#[doc = $doc:literal])+ $name:ident = $literal:literal,)+ }) => {
        $(#[$attribute])*
        pub enum $of {
            $($(#[doc = $doc])+ $name,)+
        }

        impl $of {
            /// All variants, in order.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Returns the value that represents it outside of this program.
            #[must_use]
            pub fn $value(self) -> $type {
                match self {
                    $(Self::$name => $literal,)+
                }
            }

            /// Returns its meaning, in one or two sentences.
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
        /// All that is promised was tested, and holds.
        Conformant = 0,
        /// A guarantee is violated or blocked, an exporter crashes, or the manifests have an error
        /// or cannot be applied.
        Violated = 1,
        /// The command line or the config file is wrong.
        Usage = 2,
        /// No verdict: the test itself failed, or the target or the input cannot be used.
        Unusable = 3,
        /// Not tested: a guarantee, Redis, connection or limit was not tested, or no Redis was
        /// found.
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

/// Writes the name that JSON reports use, such as `violated`.
impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl Exit {
    /// Returns the name that reports show.
    pub fn label(self) -> String {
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
    /// The reason for the code.
    pub reason: String,
}

impl Ending {
    pub(super) fn interrupted_after_mutants(count: usize) -> Self {
        Self::new(Exit::Interrupted, format!("interrupted after {}", plural(count, "mutant")))
    }

    /// Returns the last line of a report, such as `not tested (exit 4): A-1`. `paint` colours the
    /// label at its start.
    pub fn summary_line(&self, paint: impl FnOnce(String) -> String) -> String {
        let label = self.exit.label();
        // Some reasons begin with the label, as `not tested: A-1` does. It is shown only once.
        let reason = self.reason.strip_prefix(&format!("{label}: ")).unwrap_or(&self.reason);
        format!("{} (exit {}): {reason}", paint(label), self.exit.code())
    }

    fn new(exit: Exit, reason: impl Into<String>) -> Self {
        Self { exit, reason: reason.into() }
    }
}

impl Verdict {
    /// Returns the exit code of this verdict and the reason. With `strict`, not even a limit of the
    /// target excuses a scenario.
    ///
    /// Precedence: interrupted, violated, broken, undecided. A bug in this program (70) is not a
    /// verdict; the caller catches it.
    #[must_use]
    pub fn exit(&self, strict: bool) -> Ending {
        let counts = self.counts();
        if self.interrupted {
            return self.exit_when_interrupted();
        }
        // A run may be split into shards for several machines. One that got no test is no failure.
        if self.scenarios.is_empty() && self.shard.as_ref().is_some_and(|shard| shard.is_empty) {
            return Ending::new(
                Exit::Conformant,
                "nothing ran here: there are more shards than tests",
            );
        }
        if self.scenarios.is_empty() {
            return Ending::new(Exit::Undecided, "nothing was selected, so nothing ran");
        }
        // Only the scenario of an event has a `Survival`, the record of what became of the writes.
        let is_run_of_events = self.scenarios.iter().all(|scenario| scenario.survival.is_some());
        if is_run_of_events {
            return self.exit_for_events(strict);
        }

        if let Some(reason) = self.describe_faults() {
            return Ending::new(Exit::Violated, reason);
        }
        if counts.broken > 0 {
            return Ending::new(
                Exit::Unusable,
                format!(
                    "no verdict: the test itself failed for {}",
                    self.ids_with(Standing::Broken)
                ),
            );
        }

        if let Some(reason) = self.why_untested(strict) {
            return Ending::new(Exit::Undecided, reason);
        }
        self.exit_when_none_failed()
    }

    fn exit_when_interrupted(&self) -> Ending {
        let tried_count = self
            .scenarios
            .iter()
            .filter(|scenario| !matches!(scenario.outcome, Outcome::Skipped { .. }))
            .count();
        let violated_ids = self.ids_with(Standing::Violated);
        let violations = if violated_ids.is_empty() {
            String::new()
        } else {
            format!("; already violated: {violated_ids}")
        };
        Ending::new(
            Exit::Interrupted,
            format!("interrupted after {}{violations}", plural(tried_count, "scenario")),
        )
    }

    /// Returns the exit code of a run in which no guarantee failed, and enough was tested.
    fn exit_when_none_failed(&self) -> Ending {
        let counts = self.counts();
        // `holds` includes the guarantees that were tested only in part.
        let fully_holding = counts.holds - counts.in_part;
        let verb = if fully_holding == 1 { "holds" } else { "hold" };

        let is_fully_tested = counts.gaps() == 0;
        if is_fully_tested {
            let subject = if counts.holds == 1 {
                "the one guarantee".into()
            } else {
                format!("all {} guarantees", counts.holds)
            };
            return Ending::new(Exit::Conformant, format!("{subject} {verb}"));
        }

        let mut parts = vec![match fully_holding {
            0 => "nothing is violated".to_owned(),
            _ => format!("{fully_holding} of {} guarantees {verb}", counts.guarantees),
        }];
        if counts.in_part > 0 {
            parts.push(format!("tested in part: {}", self.ids_with(Standing::HoldsInPart)));
        }
        if counts.not_proven > 0 {
            parts.push(format!("not tested: {}", self.ids_with(Standing::NotProven)));
        }
        Ending::new(Exit::Conformant, parts.join("; "))
    }

    /// Describes all violations, blocked guarantees and errors in one sentence; `None` if the run
    /// found none.
    ///
    /// A guarantee is blocked if its scenario failed because of a fault that it is not about, such
    /// as a Redis that does not start.
    fn describe_faults(&self) -> Option<String> {
        let counts = self.counts();
        let blocked = self.blocked_count();
        // `counts` includes the blocked guarantees among the violated ones.
        let violated = counts.violated - blocked;
        let mut parts = Vec::new();

        if !self.build_errors().is_empty() {
            parts.push(
                self.wording()
                    .words()
                    .fill("the {manifests} do not deploy, so a repaired copy was tested"),
            );
        }

        if violated > 0 {
            let id_list = self.ids_with(Standing::Violated);
            parts.push(match (violated, counts.guarantees) {
                (1, 1) => format!("{id_list} is violated"),
                (1, total) => format!("1 of {total} guarantees is violated: {id_list}"),
                (_, total) => format!("{violated} of {total} guarantees are violated: {id_list}"),
            });
        }

        let verb = if blocked == 1 { "is" } else { "are" };
        if blocked > 0 && violated > 0 {
            parts.push(format!("{blocked} {verb} blocked"));
        } else if blocked > 0 {
            let id_list = join_ids(self.guarantees().into_iter().filter(Guarantee::is_blocked));
            parts.push(format!(
                "{} {verb} blocked by another fault: {id_list}",
                plural(blocked, "guarantee")
            ));
        }

        // A scenario may have passed only because the run took out a container that crashes.
        if let Some((_, cause)) = self.bypassed_crash() {
            parts.push(cause.text.clone());
        }

        let error_ids: BTreeSet<&str> =
            self.other_errors().map(|reported| reported.finding.id.as_str()).collect();
        if !error_ids.is_empty() {
            parts.push(format!(
                "the {} have errors: {}",
                self.wording().words().manifests,
                Vec::from_iter(error_ids).join(", ")
            ));
        }

        if parts.is_empty() { None } else { Some(parts.join("; ")) }
    }

    /// Returns the names and terms that all scenarios share.
    pub fn wording(&self) -> Wording {
        let unchanged = Wording::default();
        let rows = self.scenarios.iter().map(|scenario| scenario.survival.as_ref());
        Wording::shared_by(rows.map(|row| row.map_or(&unchanged, |row| &row.details.wording)))
    }

    /// Returns `prefix` followed by the names of the events that `is_wanted` accepts. `None` if
    /// there are none.
    pub(super) fn list_events(
        &self,
        prefix: &str,
        is_wanted: impl Fn(Standing, &Survival) -> bool,
    ) -> Option<String> {
        let matching = self
            .event_and_worker_results()
            .filter(|(scenario, survival)| is_wanted(scenario.outcome.standing(), survival));
        let events: BTreeSet<_> = matching.map(|(_, survival)| survival.event).collect();
        if events.is_empty() {
            return None;
        }

        let words = self.wording().words();
        let names: Vec<_> = events.iter().map(|event| event.name_in(words)).collect();
        Some(format!("{prefix} {}", names.join(", ")))
    }

    /// Describes the first doubt, with the events that have it. A doubt is a reason why an event
    /// that lost no writes still proves nothing, such as a race in the manifests that may lose
    /// writes another time.
    pub(super) fn describe_doubt(&self) -> Option<String> {
        let doubt = self.event_results().find_map(|(_, survival)| survival.doubt())?;
        let kept = self.list_events("this run kept the writes at", |_, survival| {
            survival.doubt() == Some(doubt)
        })?;
        Some(format!("{kept}, but {doubt}"))
    }

    /// Whether there are events, and all of them ended with this fate.
    pub(super) fn all_events_ended_as(&self, fate: survival::Fate) -> bool {
        self.event_results().next().is_some()
            && self.event_results().all(|(_, survival)| survival.fate == fate)
    }

    /// Returns the exit code of a run in which every scenario is about an event.
    fn exit_for_events(&self, strict: bool) -> Ending {
        if let Some(reason) = self.describe_event_errors() {
            return Ending::new(Exit::Violated, reason);
        }

        let broken = self.list_events("no verdict: the test itself failed for", |standing, _| {
            standing == Standing::Broken
        });
        if let Some(reason) = broken {
            return Ending::new(Exit::Unusable, reason);
        }

        if let Some(reason) = self.why_untested(strict) {
            return Ending::new(Exit::Undecided, reason);
        }
        Ending::new(Exit::Conformant, self.describe_passed_events())
    }

    /// Describes the errors of a run of events; `None` if there are none.
    fn describe_event_errors(&self) -> Option<String> {
        let mut errors = self.findings();
        errors.retain(|reported| reported.finding.severity == Severity::Error);
        if errors.is_empty() {
            return None;
        }

        // `NeverStarts` also covers a Redis that did not come back after the event. If it
        // acknowledged no write, it did not even start before.
        if self.all_events_ended_as(survival::Fate::NeverStarts)
            && self.event_results().all(|(_, survival)| survival.acknowledged == 0)
        {
            return Some("Redis does not start".to_owned());
        }

        let ids: BTreeSet<&str> =
            errors.iter().map(|reported| reported.finding.id.as_str()).collect();
        let at_events = self.list_events(" at", |standing, survival| {
            standing == Standing::Violated && survival.fate != survival::Fate::NotTried
        });
        Some(format!(
            "{} ({}){}",
            plural(errors.len(), "error"),
            Vec::from_iter(ids).join(", "),
            at_events.unwrap_or_default()
        ))
    }

    /// Summarizes a run of events that passes, with all its reservations.
    fn describe_passed_events(&self) -> String {
        let accepted_loss = self.describe_accepted_loss();
        let doubt = self.describe_doubt();
        let not_recovered =
            self.list_events("Redis does not recover from", |_, survival| survival.stays_down());
        let workers = self.describe_workers().map(str::to_owned);
        let untested = self.list_events("not tested:", |_, survival| survival.is_untested());

        let mut parts: Vec<String> =
            [accepted_loss, doubt, not_recovered].into_iter().flatten().collect();
        // A run that tests only workers says nothing about the writes.
        let has_tested_writes = self.event_results().next().is_some();
        if parts.is_empty() && has_tested_writes {
            parts.push("no acknowledged write is lost".to_owned());
        }
        parts.extend(workers);
        parts.extend(untested);
        parts.join("; ")
    }

    /// Explains why lost writes do not fail the run; `None` if no write was lost.
    pub(super) fn describe_accepted_loss(&self) -> Option<String> {
        let losing_results: Vec<&Survival> = self
            .event_results()
            .map(|(_, survival)| survival)
            .filter(|survival| survival.loses_earlier_writes())
            .collect();

        let first_losing_event = losing_results.iter().map(|survival| survival.event).min();
        let Some(event) = first_losing_event else {
            // All writes from before the events are kept. Some made during an event may be lost.
            let lost = self.list_events("the last writes are lost at", |_, survival| {
                survival.lost_in_flight().is_some()
            })?;
            return Some(format!(
                "{lost}, which passes because the settings allow it (--max-loss sets a limit)"
            ));
        };

        let is_for_development =
            losing_results.iter().all(|survival| survival.details.for_development);
        let is_cache = losing_results
            .iter()
            .all(|survival| survival.details.may_lose_data && survival.details.purpose.is_some());
        let reason = if is_for_development {
            "writes are lost, which passes because Redis is for development or tests".to_owned()
        } else if is_cache {
            "writes are lost, which passes because Redis is used as a cache".to_owned()
        } else {
            let words = self.wording().words();
            format!(
                "writes are lost, which passes because the {} do not promise to keep them at these \
                 events (to fail on it, add --require {})",
                words.manifests,
                event.name_in(words)
            )
        };
        Some(reason)
    }

    /// Says whether the workers (applications that wait for jobs or messages) listen to Redis again
    /// after the events. `None` if that is not known for any of them.
    fn describe_workers(&self) -> Option<&'static str> {
        let workers =
            self.event_and_worker_results().flat_map(|(_, survival)| &survival.details.workers);
        let listens_again: Vec<bool> =
            workers.filter_map(|worker| worker.listens.is_listening_again()).collect();
        if listens_again.is_empty() {
            return None;
        }

        if listens_again.iter().all(|listens| *listens) {
            Some("the tested workers listen again")
        } else {
            Some("a worker depends on the data of Redis")
        }
    }

    /// Like [`Self::exit`], but also checks the events that `--require` names. A loss at one of
    /// them fails the run, and so does a required event that was not tried.
    #[must_use]
    pub fn exit_with_required(&self, strict: bool, required: &[survival::Event]) -> Ending {
        use survival::Fate;
        let ending = self.exit(strict);
        let results = self.fates_of_required_events(required);
        let words = self.wording().words();
        let losing_events = list_required(&results, &[Fate::Loses, Fate::NeverStarts], words);
        let untested = list_required(&results, &[Fate::NotTried], words);

        match ending.exit {
            // A loss at a required event outweighs every other result except an interruption.
            Exit::Conformant | Exit::Undecided | Exit::Violated | Exit::Unusable
                if !losing_events.is_empty() =>
            {
                Ending::new(
                    Exit::Violated,
                    format!("--require: acknowledged writes do not survive {losing_events}"),
                )
            }
            Exit::Conformant if !untested.is_empty() => {
                let why = self.describe_doubt().map_or_default(|doubt| format!("; {doubt}"));
                Ending::new(Exit::Undecided, format!("--require: not tested: {untested}{why}"))
            }
            _ => self.with_seen_loss(ending),
        }
    }

    /// Lists the ids of the guarantees with this standing, except for blocked ones.
    fn ids_with(&self, standing: Standing) -> String {
        join_ids(
            self.guarantees()
                .into_iter()
                .filter(|guarantee| guarantee.standing == standing && !guarantee.is_blocked()),
        )
    }
}

/// Lists the required events that ended with one of `wanted_fates`, each with its Redis. An entry
/// of `results` is an event, its worst fate, and the name of the Redis that has this fate.
fn list_required(
    results: &[(survival::Event, survival::Fate, String)],
    wanted_fates: &[survival::Fate],
    words: &Vocabulary,
) -> String {
    let mut names = Vec::new();
    for (event, fate, redis) in results {
        if wanted_fates.contains(fate) {
            let event = event.name_in(words);
            // The name is empty if no Redis has a result for the event.
            names.push(if redis.is_empty() {
                event.to_owned()
            } else {
                format!("{event} ({redis})")
            });
        }
    }
    names.join(", ")
}

impl Mutation {
    /// Whether the unchanged manifests passed. A baseline without scenarios was left out on
    /// purpose.
    pub fn has_green_baseline(&self) -> bool {
        self.baseline.scenarios.is_empty() || self.baseline_ending().exit == Exit::Conformant
    }

    fn baseline_ending(&self) -> Ending {
        let strict = false;
        self.baseline.exit(strict)
    }

    /// Returns the exit code and its reason. If the baseline does not pass, the code is that of the
    /// baseline. It is 5 if a mutant survived or was stillborn: its manifests failed before the
    /// guarantee could be tried. It is 4 if no mutant could be tested, and 3 if the test itself
    /// failed.
    #[must_use]
    pub fn exit(&self) -> Ending {
        if self.interrupted {
            return Ending::interrupted_after_mutants(self.mutants.len());
        }
        if !self.has_green_baseline() {
            let baseline = self.baseline_ending();
            return Ending::new(
                baseline.exit,
                format!("the baseline must be green first: {}", baseline.reason),
            );
        }
        if self.mutants.is_empty() {
            return Ending::new(Exit::Undecided, "no mutant was selected, so nothing ran");
        }

        let broken = self.mutants_with(|fate| matches!(fate, Fate::Broken { .. }));
        if !broken.is_empty() {
            return Ending::new(
                Exit::Unusable,
                format!("no verdict: the test itself failed for {}", broken.join(", ")),
            );
        }

        let undecided = self.mutants_with(|fate| matches!(fate, Fate::Undecided { .. }));
        let survivors = self
            .mutants_with(|fate| matches!(fate, Fate::Survived { .. } | Fate::Stillborn { .. }));
        if !survivors.is_empty() {
            return Ending::new(Exit::Survived, format!("survived: {}", survivors.join(", ")));
        }

        // A mutant is killed if its guarantee notices it. No other fate is left here.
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

    /// Returns the mutants whose fate `is_wanted` accepts, each as `name (guarantee)`.
    fn mutants_with(&self, is_wanted: fn(&Fate) -> bool) -> Vec<String> {
        self.mutants
            .iter()
            .filter(|mutant| is_wanted(&mutant.fate))
            .map(|mutant| format!("{} ({})", mutant.mutant, mutant.guarantee))
            .collect()
    }
}

/// Lists the sorted ids of the guarantees, such as `HA-2, HA-3`.
fn join_ids<'v>(guarantees: impl IntoIterator<Item = Guarantee<'v>>) -> String {
    let guarantees = Vec::from_iter(guarantees);
    sorted_ids(&Vec::from_iter(&guarantees)).join(", ")
}

fn plural(number: usize, word: &str) -> String {
    if number == 1 { format!("1 {word}") } else { format!("{number} {word}s") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MutantResult, Outcome, ScenarioResult};
    use redis_conformance_base::capability::Capability;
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

    fn without_image() -> Outcome {
        Outcome::Unsupported { capability: Capability::Program("shop".into()), reason: "no".into() }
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
    #[case::another_guarantee_excuses_nothing(&[("A-1", PASSED), ("A-2", unsupported())], false, Exit::Undecided)]
    #[case::an_image_is_no_limit_of_the_target(&[("A-1", PASSED), ("A-1", without_image())], false, Exit::Undecided)]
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
        assert_eq!(ending.reason, "not tested: A-2");
        let in_part = verdict(&[("A-1", PASSED), ("A-1", unsupported())]);
        assert_eq!(in_part.exit(false).reason, "nothing is violated; tested in part: A-1");
        assert_eq!(in_part.exit(true).reason, "not tested: A-1 in part; --strict requires all");
        let ending = verdict(&[("A-10", unsupported()), ("A-9", unsupported()), ("A-1", PASSED)])
            .exit(false);
        assert_eq!(ending.reason, "not tested: A-9, A-10");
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
                .exit_with_required(false, &[Event::PodDeleted])
                .exit
        };
        assert_eq!(
            (required(None), required(Some("replication"))),
            (Exit::Violated, Exit::Conformant)
        );
    }
}
