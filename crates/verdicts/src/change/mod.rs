//! Compares the verdicts on two versions of the manifests: the base and the change.
//!
//! `gate` collects one [`Change`] for each event and each guarantee. The [`Turn`] of a [`Change`]
//! says whether the result got better or worse, and the turns together decide the exit code.

mod accept;
mod account;
mod coverage;
mod edits;
mod event_result;
mod events;
mod exit;
mod guarantees;
mod losses;
mod old;
mod races;
mod review;

use super::{Ending, Reported, Standing, Verdict, survival};
pub use account::{AccountedEdit, EditState};
pub use coverage::{NotRun, SkippedTests, WhySkipped};
pub use edits::{EditKind, RuleEdit};
pub use guarantees::GuaranteeRuns;
use redis_conformance_manifest::{Place, Vocabulary, compose::Wording};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
};

/// The result of one event or guarantee in one version of the manifests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// The effect of an event on a Redis.
    Fate(survival::Fate),
    /// The status of a guarantee.
    Standing(Standing),
}

impl Found {
    /// Results of this rank or a higher one are bad.
    const RANK_OF_LOSS: u8 = 2;

    /// Orders results from good (0) to bad. `None` if the result is unknown.
    fn rank(self) -> Option<u8> {
        match self {
            Self::Fate(survival::Fate::Keeps)
            | Self::Standing(Standing::Holds | Standing::HoldsInPart) => Some(0),
            Self::Fate(survival::Fate::Waits) => Some(1),
            Self::Fate(survival::Fate::Loses) | Self::Standing(Standing::Violated) => {
                Some(Self::RANK_OF_LOSS)
            }
            Self::Fate(survival::Fate::NeverStarts) => Some(3),
            Self::Fate(survival::Fate::NotTried)
            | Self::Standing(Standing::NotProven | Standing::Undecided | Standing::Broken) => None,
        }
    }

    /// Whether the result is neither good nor bad, because the test did not run or broke.
    fn is_unknown(self) -> bool {
        self.rank().is_none()
    }

    /// Whether writes are lost, Redis never starts, or a guarantee is violated.
    pub fn is_bad(self) -> bool {
        self.rank().is_some_and(|rank| rank >= Self::RANK_OF_LOSS)
    }
}

/// How a result of the change compares with that of the base. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Turn {
    /// The result was better in the base.
    Worse,
    /// The two versions could not be compared.
    Unknown,
    /// The change no longer has this Redis or guarantee.
    Gone,
    /// The base has no such result, and the new result is bad.
    NewAndBad,
    /// The result is bad, and was as bad in the base.
    AsBad,
    /// The result is better than in the base.
    Better,
    /// The base has no such result, and the new result is good.
    New,
    /// The result is as good as in the base.
    Same,
    /// The result would fail, but the user has accepted its findings.
    Accepted,
}

impl Turn {
    /// The turns of results that are bad, but that the change did not make worse.
    const BAD_BUT_NOT_WORSE: [Self; 2] = [Self::AsBad, Self::NewAndBad];
    /// The turns of results that leave the effect on the data unknown.
    const UNDECIDED: [Self; 2] = [Self::Unknown, Self::Gone];

    /// Whether this turn fails the change. With `strict`, every bad result does, even one that the
    /// base has too.
    #[must_use]
    pub fn fails(self, strict: bool) -> bool {
        self == Self::Worse || (strict && Self::BAD_BUT_NOT_WORSE.contains(&self))
    }

    /// Whether this turn leaves the change undecided.
    #[must_use]
    pub fn is_open(self) -> bool {
        Self::UNDECIDED.contains(&self)
    }

    /// Compares two results. `None` means that the version lacks the event or guarantee.
    fn between(before: Option<Found>, after: Option<Found>) -> Self {
        let (Some(before), Some(after)) = (before, after) else {
            return match after {
                None => Self::Gone,
                Some(after) if after.is_bad() => Self::NewAndBad,
                Some(after) if after.is_unknown() => Self::Unknown,
                Some(_) => Self::New,
            };
        };

        match (before.rank(), after.rank()) {
            // This machine can test the guarantee in neither version. That is not due to the
            // change, so it must not leave the change undecided.
            (None, None) if before == after && after == Found::Standing(Standing::NotProven) => {
                Self::Same
            }
            (_, None) => Self::Unknown,
            // The result of the base is unknown, and may have been just as bad.
            (None, Some(_)) if after.is_bad() => Self::Unknown,
            (None, Some(_)) => Self::Better,
            (Some(old_rank), Some(new_rank)) if new_rank > old_rank => Self::Worse,
            (Some(old_rank), Some(new_rank)) if new_rank < old_rank => Self::Better,
            _ if after.is_bad() => Self::AsBad,
            _ => Self::Same,
        }
    }
}

/// Why a result that both versions have is neither worse nor as good.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenQuestion {
    /// A full Redis starts to evict keys, where the base was killed or grew without a bound. The
    /// two harms are not ranked.
    NewEviction,
    /// A connection no longer works, and only a guess says that its client uses it.
    GuessedConnection,
    /// The change breaks a built-in guarantee, and edits this document, which makes the promise.
    EditedDocument(PathBuf),
}

impl fmt::Display for OpenQuestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NewEviction => f.write_str(
                "it starts to lose keys when it is full; accept that, or state that it is a cache",
            ),
            Self::GuessedConnection => {
                f.write_str("a workload that may be its client can no longer use it")
            }
            Self::EditedDocument(file) => {
                write!(f, "its promise changes with {}; review and accept that", file.display())
            }
        }
    }
}

/// One event or guarantee, with its result in both versions.
///
/// This is one row of the comparison, and [`Changes`] is the whole. In these docs, "the change" is
/// the new version of the manifests.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The manifests or the system, as the user named them.
    pub system: String,
    /// The Redis workload, such as `Deployment shop/redis`, or the guarantee's id.
    pub subject: String,
    /// The event, such as `pod deleted`, or the guarantee in a sentence.
    pub what: String,
    /// The event that was compared, if this is the result of one.
    pub event: Option<survival::Event>,
    /// The result in the base. `None` if the base does not have it.
    pub before: Option<Found>,
    /// The result in the change. `None` if the change does not have it.
    pub after: Option<Found>,
    /// How the two results compare.
    pub turn: Turn,
    /// The reasons for the result, with the lines of the manifests.
    pub why: Vec<String>,
    /// The first line of the manifests that the reasons point to.
    pub place: Option<Place>,
    /// Indices into [`Changes::findings`].
    pub findings: Vec<usize>,
    /// Whether the result is for a loss that the files predict, and does not come from a run.
    pub is_predicted_loss: bool,
    /// What only the team can answer, if that leaves the result undecided.
    pub question: Option<OpenQuestion>,
}

impl Change {
    /// Whether its findings say why an undecided result is undecided. For any other one, a test is
    /// missing.
    pub fn is_explained_by_findings(&self) -> bool {
        self.is_predicted_loss || self.question.is_some()
    }

    /// Whether the change loses writes at this event.
    pub fn loses_writes(&self) -> bool {
        self.after == Some(Found::Fate(survival::Fate::Loses))
    }

    /// Whether the two results alone show a regression, without regard to the findings.
    pub fn fate_got_worse(&self) -> bool {
        Turn::between(self.before, self.after) == Turn::Worse
    }
}

/// The result of a whole comparison, including the parts that could not be compared.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Changes {
    /// The edits, each with the state that its runs gave it. See [`Self::account`].
    pub edits: Vec<AccountedEdit>,
    /// The differences between the manifests, one line each.
    pub manifest_differences: Vec<String>,
    /// The Rules that the change adds, edits or removes.
    pub rule_edits: Vec<RuleEdit>,
    /// The remarks that a reviewer must see. The heading names the first.
    pub remarks_to_review: Vec<String>,
    /// The compared events and guarantees, in the order of the run.
    pub changes: Vec<Change>,
    /// Notes for the reader, one sentence each.
    pub remarks: Vec<String>,
    /// Manifests that could not be read or tested, with the reason. Any entry leaves the change
    /// undecided.
    pub undecided: Vec<String>,
    /// The findings of the changed manifests.
    pub findings: Vec<Reported>,
    /// Why the comparison could not be made.
    pub error: Option<Ending>,
    /// The systems that are Compose files.
    pub of_compose: BTreeSet<String>,
    /// The indices of the findings that the base has too.
    pub(crate) old_finding_indices: BTreeSet<usize>,
    /// The indices of the findings whose cause the base has too, of any severity.
    pub(crate) old_cause_indices: BTreeSet<usize>,
    /// The system, Redis and event of each result that loses writes made during the event.
    pub(crate) losing_in_flight: BTreeSet<[String; 3]>,
    /// For each deployment or system, the file that defines its first Redis, or else the config file.
    pub main_files: BTreeMap<PathBuf, PathBuf>,
    /// The tests that had not run when the gate ended early.
    pub not_run: Vec<NotRun>,
    /// The tests that could not have changed the answer, each with its deployment or system.
    pub skipped: Vec<(String, SkippedTests)>,
    /// For each deployment that ran, the other deployments that share its results.
    pub deployments_sharing_results: BTreeMap<String, Vec<String>>,
}

impl Changes {
    /// Compares the two verdicts on one set of manifests. Either verdict may be empty.
    pub fn add(&mut self, system: &str, before: &Verdict, after: &Verdict) {
        self.add_events(system, before, after);
        self.add_guarantees(
            system,
            &GuaranteeRuns {
                before,
                after,
                replaced: &Verdict::default(),
                new_guarantees_must_hold: false,
            },
        );
    }

    /// Records the system as a Compose file if either verdict is about one.
    fn note_compose(&mut self, system: &str, verdicts: [&Verdict; 2]) {
        let mut results = verdicts.iter().flat_map(|verdict| verdict.event_results());
        if results.any(|(_, survival)| survival.details.wording.of_compose) {
            self.of_compose.insert(system.to_owned());
        }
    }

    pub fn words(&self, system: &str) -> &'static Vocabulary {
        Vocabulary::new(self.of_compose.contains(system))
    }

    /// Returns the event of a result in the words of its system, or else the id of its guarantee.
    pub fn name_of(&self, change: &Change) -> String {
        match change.event {
            Some(event) => event.words_in(self.words(&change.system)),
            None => change.short_name().to_owned(),
        }
    }

    /// Gives the objects in a text about a system the names that the user has written.
    pub fn with_written_names(&self, system: &str, text: &str) -> String {
        let findings = self.findings.iter().filter(|reported| reported.system == system);
        let mut wording = Wording::shared_by(findings.map(|reported| &reported.wording));
        wording.of_compose = self.of_compose.contains(system);
        wording.with_written_names(text)
    }

    /// Gives the objects in the remarks the names of Compose, if all these deployments have them.
    pub fn reword_remarks<'w>(&mut self, deployments: impl IntoIterator<Item = &'w Wording>) {
        let wording = Wording::shared_by(deployments);
        if wording.of_compose {
            for remark in &mut self.remarks {
                *remark = wording.with_written_names(remark);
            }
        }
    }

    /// Adds the findings of a verdict, each once, and returns their indices.
    fn add_findings(&mut self, verdict: &Verdict) -> Vec<usize> {
        verdict.findings().into_iter().map(|new| self.add_finding(new)).collect()
    }

    /// Adds a finding, or merges it into an equal one. Returns its index.
    fn add_finding(&mut self, new: Reported) -> usize {
        let existing =
            self.findings.iter().position(|known| known.is_same_finding(&new.system, &new.finding));
        if let Some(index) = existing {
            self.findings[index].finding.merge(new.finding);
            return index;
        }

        self.findings.push(new);
        self.findings.len() - 1
    }

    /// Sorts the findings by the key of their present index. Equal ones keep their order.
    pub fn sort_findings_by_key<K: Ord>(&mut self, key: impl Fn(usize) -> K) {
        let mut findings = Vec::from_iter(self.findings.drain(..).enumerate());
        findings.sort_by_key(|(index, _)| key(*index));

        let mut new_indices = vec![0; findings.len()];
        for (old_index, finding) in findings {
            new_indices[old_index] = self.findings.len();
            self.findings.push(finding);
        }
        for change in &mut self.changes {
            change.findings = change.findings.iter().map(|index| new_indices[*index]).collect();
            change.findings.sort_unstable();
        }
        for indices in [&mut self.old_finding_indices, &mut self.old_cause_indices] {
            *indices = indices.iter().map(|index| new_indices[*index]).collect();
        }
    }

    /// Whether an unrelated fault of the changed manifests, such as a crashing container, keeps
    /// this guarantee from being tried.
    pub fn is_blocked(&self, change: &Change) -> bool {
        change.findings.iter().any(|index| self.findings[*index].finding.blocks_guarantees)
    }
}

/// Writes the result as reports show it, such as `keeps all writes` or `VIOLATED`.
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
